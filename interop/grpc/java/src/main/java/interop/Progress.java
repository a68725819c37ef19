package interop;

import java.util.Collections;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.java.impl.producer.SendReceiptImpl;
import org.apache.rocketmq.client.java.message.MessageViewImpl;

/** Progress PRODUCERS GROUPS: see interop/progress. */
public final class Progress {
    private static final String TOPIC = "grpc";
    private static final long PERIOD_MS = 125;

    private Progress() {}

    public static void main(String[] args) {
        // Other threads would keep the process alive, and an orderly end waits for sick brokers.
        try {
            for (int nth = 0; nth < Integer.parseInt(args[1]); nth++) {
                consume(TOPIC + "-group-" + nth);
            }
            for (int nth = 0; nth < Integer.parseInt(args[0]); nth++) {
                produce(TOPIC + "-producer-" + nth);
            }
            System.in.read();
            Runtime.getRuntime().halt(0);
        } catch (Throwable e) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    private static void print(String event, String text) {
        System.out.println(event + " " + System.currentTimeMillis() + " " + text);
    }

    private static void consume(String group) throws Exception {
        Client.start(Client.PROVIDER.newPushConsumerBuilder()
            .setClientConfiguration(Client.configuration())
            .setConsumerGroup(group)
            .setSubscriptionExpressions(Collections.singletonMap(TOPIC, FilterExpression.SUB_ALL))
            .setMessageListener(message -> {
                String set = ((MessageViewImpl) message).getMessageQueue().getBroker().getName();
                print("RECEIVED", group + " " + set + " " + message.getBornTimestamp());
                return ConsumeResult.SUCCESS;
            })::build);
    }

    private static void produce(String name) throws Exception {
        Producer producer = Client.start(
            Client.PROVIDER.newProducerBuilder().setClientConfiguration(Client.configuration()).setTopics(TOPIC)::build);
        new Thread(() -> {
            while (true) {
                long next = System.currentTimeMillis() + PERIOD_MS;
                try {
                    Message message = Client.PROVIDER.newMessageBuilder().setTopic(TOPIC).setBody(new byte[2048]).build();
                    SendReceiptImpl receipt = (SendReceiptImpl) producer.send(message);
                    print("SENT", name + " " + receipt.getMessageQueue().getBroker().getName());
                } catch (Exception e) {
                    print("FAILED", name + " " + e);
                }
                while (System.currentTimeMillis() < next) {
                    LockSupport.parkUntil(next);
                }
            }
        }).start();
    }
}
