package examples;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** A push consumer: the client pulls, and calls a listener with what comes. */
public final class Push {
    private static final String TOPIC = "java-push";
    private static final int MESSAGES = 20;

    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Example.configured(new DefaultMQProducer("java-push-producer", Example.USER));
        DefaultMQPushConsumer consumer =
            Example.configured(new DefaultMQPushConsumer("java-push-consumer", Example.USER));
        try {
            // The first message makes the topic, so the producer comes first.
            producer.start();
            List<String> sent = new ArrayList<>();
            for (int i = 1; i <= MESSAGES; i++) {
                Message message = Example.message(TOPIC, "hello " + i + " of " + Example.RUN);
                Example.retried(() -> producer.send(message));
                sent.add(Example.text(message));
            }
            System.out.println("sent: " + sent.size());

            // Where a new group begins. One that was here before goes on where it stopped.
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            consumer.subscribe(TOPIC, "*");
            Set<String> received = ConcurrentHashMap.newKeySet();
            // Called by many threads at a time. A message can come twice; this set does not mind.
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                for (MessageExt message : messages) {
                    received.add(Example.text(message));
                }
                // RECONSUME_LATER, or an exception: these messages come again, the first time after 10 s.
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
            consumer.start();
            Example.await(sent, received);
            System.out.println("received: all " + sent.size());
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }
}
