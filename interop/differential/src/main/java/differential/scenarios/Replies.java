package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Wait;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageAccessor;
import org.apache.rocketmq.common.message.MessageConst;
import org.apache.rocketmq.common.message.MessageExt;

/** A request, its reply, and a reply for a client that has gone. */
final class Replies extends Scenario {
    Replies(Cluster cluster) {
        super(cluster, "reply/request");
    }

    @Override
    void run() throws Exception {
        cluster.topic(name, 1);
        DefaultMQProducer producer = producer(name);
        DefaultMQPushConsumer consumer = clients.pushConsumer(name + "-server", name);
        BlockingQueue<MessageExt> requests = new LinkedBlockingQueue<>();
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            requests.addAll(messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        clients.start(consumer);
        scope.parts(Map.of(
            "client", () -> scope.call("reply", () -> producer.request(message(name, 0), queue(name, 0), Wait.LIMIT_MS)),
            "server", () -> reply(producer, Wait.next("the request", requests))));
    }

    private void reply(DefaultMQProducer producer, MessageExt request) throws Exception {
        scope.record("request", request);
        scope.known().id(request.getMsgId(), "id of request");
        scope.known().id(request.getProperty(MessageConst.PROPERTY_CORRELATION_ID), "correlation id of request");
        Message reply = MessageUtil.createReplyMessage(request, bytes("reply"));
        scope.call("send", () -> label("reply", producer.send(reply, queue(reply.getTopic(), 0))));
        recordEach("stored", remoting.stored(reply.getTopic(), 0, 1));

        Message orphan = MessageUtil.createReplyMessage(request, bytes("reply"));
        MessageAccessor.putProperty(orphan, MessageConst.PROPERTY_MESSAGE_REPLY_TO_CLIENT, "gone");
        scope.call("client-has-gone", () -> producer.send(orphan, queue(orphan.getTopic(), 0)));
    }
}
