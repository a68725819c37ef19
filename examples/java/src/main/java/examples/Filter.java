package examples;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/** Two groups that want only a part of a topic: one chooses by tags, one by an SQL92 expression on properties. */
public final class Filter {
    private static final String TOPIC = "java-filter";

    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Example.configured(new DefaultMQProducer("java-filter-producer", Example.USER));
        DefaultMQPushConsumer byTag = Example.configured(new DefaultMQPushConsumer("java-filter-by-tag", Example.USER));
        DefaultMQPushConsumer bySql = Example.configured(new DefaultMQPushConsumer("java-filter-by-sql", Example.USER));
        try {
            producer.start();
            String apple = send(producer, "apple", 3);
            String pear = send(producer, "pear", 12);
            String plum = send(producer, "plum", 20);
            System.out.println("sent: an apple for 3, a pear for 12, a plum for 20");

            Set<String> tagged = consume(byTag, MessageSelector.byTag("apple || pear"));
            Set<String> costly = consume(bySql, MessageSelector.bySql("price > 10 AND TAGS <> 'plum'"));
            Example.await(List.of(apple, pear), tagged);
            Example.await(List.of(pear), costly);
            Thread.sleep(1_000);
            Example.check(!tagged.contains(plum), "a plum came to who wants apples and pears");
            Example.check(!costly.contains(apple) && !costly.contains(plum), "the SQL92 expression let too much pass");
            System.out.println("received: apple and pear by tag, pear by price");
        } finally {
            byTag.shutdown();
            bySql.shutdown();
            producer.shutdown();
        }
    }

    private static String send(DefaultMQProducer producer, String fruit, int price) throws Exception {
        Message message = Example.message(TOPIC, fruit + " of " + Example.RUN);
        message.setTags(fruit);
        message.putUserProperty("price", String.valueOf(price));
        Example.retried(() -> producer.send(message));
        return Example.text(message);
    }

    private static Set<String> consume(DefaultMQPushConsumer consumer, MessageSelector selector)
        throws MQClientException {
        Set<String> received = ConcurrentHashMap.newKeySet();
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(TOPIC, selector);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(message -> received.add(Example.text(message)));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        try {
            consumer.start();
        } catch (MQClientException e) {
            throw new IllegalStateException("the brokers must have enablePropertyFilter=true for SQL92", e);
        }
        return received;
    }
}
