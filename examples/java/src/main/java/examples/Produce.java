package examples;

import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;

/** Four ways to send: sync, async, one-way, and several messages as a batch. */
public final class Produce {
    private static final String TOPIC = "java-produce";
    private static final int EACH = 10;

    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Example.configured(new DefaultMQProducer("java-produce-producer", Example.USER));
        DefaultMQPushConsumer consumer =
            Example.configured(new DefaultMQPushConsumer("java-produce-consumer", Example.USER));
        try {
            producer.start();
            List<Message> sent = new ArrayList<>();

            // Sync: returns when a majority of the replicas has the message.
            Message sync = messages("sync", 1).get(0);
            SendResult result = Example.retried(() -> producer.send(sync));
            sent.add(sync);
            System.out.println("sync: " + result.getSendStatus() + " in " + result.getMessageQueue());

            // Async: returns at once, a callback gets the answer. What failed is sent again.
            Queue<Message> failed = new ConcurrentLinkedQueue<>();
            CountDownLatch answers = new CountDownLatch(EACH);
            for (Message message : messages("async", EACH)) {
                producer.send(message, new SendCallback() {
                    @Override
                    public void onSuccess(SendResult result) {
                        answers.countDown();
                    }

                    @Override
                    public void onException(Throwable e) {
                        failed.add(message);
                        answers.countDown();
                    }
                });
                sent.add(message);
            }
            answers.await();
            for (Message message : failed) {
                Example.retried(() -> producer.send(message));
            }
            System.out.println("async: " + EACH + " stored, sent again: " + failed.size());

            // One-way: nobody answers. What is sent while there is no master is lost.
            for (Message message : messages("one-way", EACH)) {
                producer.sendOneway(message);
                sent.add(message);
            }
            System.out.println("one-way: " + EACH + " sent");

            // Batch: one request for several messages of a topic.
            List<Message> batch = messages("batch", EACH);
            Example.retried(() -> producer.send(batch));
            sent.addAll(batch);
            System.out.println("batch: " + EACH + " stored");

            Set<String> received = ConcurrentHashMap.newKeySet();
            Example.collect(consumer, TOPIC, received);
            Example.await(sent.stream().map(Example::text).toList(), received);
            System.out.println("received: all " + sent.size());
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }

    private static List<Message> messages(String way, int count) {
        List<Message> messages = new ArrayList<>();
        for (int i = 1; i <= count; i++) {
            messages.add(Example.message(TOPIC, way + " " + i + " of " + Example.RUN));
        }
        return messages;
    }
}
