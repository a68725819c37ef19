package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Wait;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.trace.TraceContext;
import org.apache.rocketmq.client.trace.TraceDataEncoder;
import org.apache.rocketmq.client.trace.TraceType;
import org.apache.rocketmq.common.topic.TopicValidator;

/** The traces that clients write of a send and of its consumption, found by the id of the message. */
final class Traces extends Scenario {
    Traces(Cluster cluster) {
        super(cluster, "trace/plain");
    }

    @Override
    void run() throws Exception {
        cluster.topic(name, 1);
        DefaultMQProducer producer = new DefaultMQProducer(name + "-producer");
        producer.setEnableTrace(true);
        String id = label("send", clients.start(producer, name).send(message(name, 0))).getMsgId();
        DefaultMQPushConsumer consumer = clients.pushConsumer(name + "-push", name);
        consumer.setEnableTrace(true);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> ConsumeConcurrentlyStatus.CONSUME_SUCCESS);
        clients.start(consumer);
        for (TraceContext trace : Wait.atMost(() -> traces(id), all -> all.stream().anyMatch(one -> one.getTraceType() == TraceType.SubAfter) && all.size() >= 3)) {
            scope.record(trace.getTraceType().name(), trace, "costTime", "clientHost", "storeHost");
        }
    }

    private List<TraceContext> traces(String id) throws Exception {
        return admin.queryMessage(TopicValidator.RMQ_SYS_TRACE_TOPIC, id, 32, 0, Long.MAX_VALUE).getMessageList().stream()
            .flatMap(message -> TraceDataEncoder.decoderFromTraceDataString(new String(message.getBody(), StandardCharsets.UTF_8)).stream()).toList();
    }
}
