package examples;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQPushConsumerLifecycleListener;
import org.springframework.stereotype.Component;

/** Gets each message of the topic; an exception brings it back later. */
@Component
@RocketMQMessageListener(
    topic = Sender.TOPIC,
    consumerGroup = "spring-consumer",
    // A listener does not read rocketmq.consumer.tls-enable.
    tlsEnable = "${tls.enable:false}",
    consumeFromWhere = ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET)
public class Listener implements RocketMQListener<String>, RocketMQPushConsumerLifecycleListener {
    /** A message can come twice; a set does not mind. */
    final Set<String> received = ConcurrentHashMap.newKeySet();

    @Override
    public void onMessage(String text) {
        received.add(text);
    }

    @Override
    public void prepareStart(DefaultMQPushConsumer consumer) {
        consumer.setPollNameServerInterval(1_000);
    }
}
