package examples;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/** Messages in order: those of one key go to one queue, and a queue is consumed one message after the other. */
public final class Ordered {
    private static final String TOPIC = "java-ordered";
    private static final List<String> STEPS = List.of("created", "paid", "packed", "sent");
    private static final int ORDERS = 5;

    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Example.configured(new DefaultMQProducer("java-ordered-producer", Example.USER));
        DefaultMQPushConsumer consumer =
            Example.configured(new DefaultMQPushConsumer("java-ordered-consumer", Example.USER));
        try {
            producer.start();
            List<String> sent = new ArrayList<>();
            for (String step : STEPS) {
                for (int order = 1; order <= ORDERS; order++) {
                    String key = "order " + order + " of " + Example.RUN;
                    Message message = Example.message(TOPIC, key + ": " + step);
                    // The selector takes one queue for a key. The next step is sent when this one is stored.
                    Example.retried(() -> producer.send(message, new SelectMessageQueueByHash(), key));
                    sent.add(Example.text(message));
                }
            }
            System.out.println("sent: " + STEPS.size() + " steps of " + ORDERS + " orders");

            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            consumer.subscribe(TOPIC, "*");
            List<String> received = Collections.synchronizedList(new ArrayList<>());
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                messages.forEach(message -> received.add(Example.text(message)));
                // SUSPEND_CURRENT_QUEUE_A_MOMENT: the same messages come again, and none behind them before.
                return ConsumeOrderlyStatus.SUCCESS;
            });
            consumer.start();
            Example.await(sent, received);
            for (int order = 1; order <= ORDERS; order++) {
                String key = "order " + order + " of " + Example.RUN + ": ";
                // distinct: a message can come twice
                List<String> steps = List.copyOf(received).stream()
                    .filter(text -> text.startsWith(key)).map(text -> text.substring(key.length())).distinct().toList();
                Example.check(steps.equals(STEPS), key + "came as " + steps);
            }
            System.out.println("received: every order as " + STEPS);
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
        // A consumer in order leaves a thread behind that would keep the program.
        System.exit(0);
    }
}
