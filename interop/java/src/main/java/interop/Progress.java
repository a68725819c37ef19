package interop;

import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;

/** Progress PRODUCERS GROUPS: see interop/progress. */
public final class Progress {
    private static final String TOPIC = "remoting";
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
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group, Env.user(), new AllocateMessageQueueAveragely());
        consumer.setInstanceName(group);
        consumer.subscribe(TOPIC, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            String set = context.getMessageQueue().getBrokerName();
            messages.forEach(message -> print("RECEIVED", group + " " + set + " " + message.getBornTimestamp()));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        Env.start(consumer);
    }

    private static void produce(String name) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer(name, Env.user());
        producer.setInstanceName(name);
        producer.start();
        new Thread(() -> {
            while (true) {
                long next = System.currentTimeMillis() + PERIOD_MS;
                try {
                    SendResult result = producer.send(new Message(TOPIC, new byte[2048]));
                    if (result.getSendStatus() == SendStatus.SEND_OK) {
                        print("SENT", name + " " + result.getMessageQueue().getBrokerName());
                    } else {
                        print("FAILED", name + " " + result.getSendStatus());
                    }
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
