package examples;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** A lite pull consumer: the application asks for messages when it has time, and says when it is done with them. */
public final class Pull {
    private static final String TOPIC = "java-pull";
    private static final int MESSAGES = 20;

    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Example.configured(new DefaultMQProducer("java-pull-producer", Example.USER));
        DefaultLitePullConsumer consumer =
            Example.configured(new DefaultLitePullConsumer("java-pull-consumer", Example.USER));
        try {
            producer.start();
            List<String> sent = new ArrayList<>();
            for (int i = 1; i <= MESSAGES; i++) {
                Message message = Example.message(TOPIC, "hello " + i + " of " + Example.RUN);
                Example.retried(() -> producer.send(message));
                sent.add(Example.text(message));
            }
            System.out.println("sent: " + sent.size());

            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            consumer.subscribe(TOPIC, "*");
            consumer.setAutoCommit(false);
            consumer.start();
            Set<String> received = new HashSet<>();
            long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(Example.RECEIVE_SECONDS);
            while (!received.containsAll(sent)) {
                Example.check(System.nanoTime() < end, "received only " + received.size() + " messages");
                List<MessageExt> messages = consumer.poll(1_000);
                messages.forEach(message -> received.add(Example.text(message)));
                // After the work: had this program died before, the messages would come again.
                consumer.commit();
            }
            System.out.println("received: all " + sent.size());
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }
}
