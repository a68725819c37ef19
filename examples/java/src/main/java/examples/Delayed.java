package examples;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;

/** Messages for later: by delay level, at a time of their own, and one that is taken back before its time. */
public final class Delayed {
    private static final String TOPIC = "java-delayed";
    /** Clocks of two machines differ. */
    private static final long TOLERANCE_MS = 1_000;

    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Example.configured(new DefaultMQProducer("java-delayed-producer", Example.USER));
        DefaultMQPushConsumer consumer =
            Example.configured(new DefaultMQPushConsumer("java-delayed-consumer", Example.USER));
        try {
            producer.start();
            long start = System.currentTimeMillis();

            // Levels are 1 s, 5 s, 10 s, 30 s, 1 min and so on to 2 h: messageDelayLevel of the broker.
            Message level = Example.message(TOPIC, "level 2 of " + Example.RUN);
            level.setDelayTimeLevel(2);
            Example.retried(() -> producer.send(level));

            // Any time up to three days ahead: timerMaxDelaySec of the broker. setDelayTimeMs counts from now.
            Message timed = Example.message(TOPIC, "timed of " + Example.RUN);
            timed.setDeliverTimeMs(start + 3_000);
            Example.retried(() -> producer.send(timed));

            Message recalled = Example.message(TOPIC, "recalled of " + Example.RUN);
            recalled.setDeliverTimeMs(start + 4_000);
            SendResult result = Example.retried(() -> producer.send(recalled));
            recall(producer, result.getRecallHandle());
            System.out.println("sent: one for 5 s later, one for 3 s, one for 4 s that was taken back");

            Set<String> received = ConcurrentHashMap.newKeySet();
            Example.collect(consumer, TOPIC, received);
            expect(timed, start + 3_000, received);
            expect(level, start + 5_000, received);
            Thread.sleep(1_000);
            Example.check(!received.contains(Example.text(recalled)), "a message came that was taken back");
            System.out.println("received: those two, in their time");
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }

    private static void recall(DefaultMQProducer producer, String handle) throws Exception {
        try {
            Example.retried(() -> producer.recallMessage(TOPIC, handle));
        } catch (MQBrokerException e) {
            throw new IllegalStateException("the brokers must have recallMessageEnable=true", e);
        }
    }

    private static void expect(Message message, long dueMs, Set<String> received) throws InterruptedException {
        Example.await(List.of(Example.text(message)), received);
        long early = dueMs - System.currentTimeMillis();
        Example.check(early < TOLERANCE_MS, Example.text(message) + " came " + early + " ms early");
    }
}
