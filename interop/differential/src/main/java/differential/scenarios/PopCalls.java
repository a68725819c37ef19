package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Remoting;
import differential.clients.Remoting.Response;
import differential.clients.Wait;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageRequestMode;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.header.PopMessageRequestHeader;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;

/** The whole responses to POP and the requests around it; POP in order, by priority, and by a push consumer. */
final class PopCalls extends Scenario {
    PopCalls(Cluster cluster) {
        super(cluster, "pop/calls");
    }

    @Override
    void run() throws Exception {
        DefaultMQProducer producer = producer(cluster.topic(name, 1));
        label("send", producer.send(message(name, 0)));
        remoting.stored(name, 0, 1);
        scope.parts(Map.of("responses", this::responses, "expired", this::expired, "ordered", this::ordered, "push", this::pushConsumer,
            "priorities", () -> priorities(producer)));
    }

    private void responses() throws Exception {
        pop("found");
        scope.record("nothing-left", remoting.rawPop(name, name + "-found"));
        pop("one-queue", "queueId=0");
        pop("no-such-tag", "exp=other", "expType=TAG");
        pop("sql", "exp=colour = 'red'", "expType=SQL92");
        pop("in-order", "order=true");
        pop("wrong/topic", "topic=" + name + "-unknown");
        pop("wrong/queue", "queueId=9");
        pop("wrong/too-many", "maxMsgNums=33");
        pop("wrong/sql", "exp=colour =", "expType=SQL92");
        pop("wrong/too-old", "bornTime=1", "pollTime=1000");

        String group = cluster.group(name + "-ack");
        List<String> queue = List.of("consumerGroup=" + group, "topic=" + name, "queueId=0", "maxMsgNums=32", "pollTime=0");
        scope.record("notification", remoting.call(RequestCode.NOTIFICATION, null, queue, "bornTime=" + System.currentTimeMillis()));
        scope.record("polling-info", remoting.call(RequestCode.POLLING_INFO, null, queue));
        scope.record("peek", remoting.call(RequestCode.PEEK_MESSAGE, null, queue).withoutBody());
        MessageExt message = last(remoting.pop(Remoting.popHeader(name, group)));
        scope.record("ack", remoting.ack(group, message));
        scope.record("ack-again", remoting.ack(group, message));
        scope.record("wrong/ack-offset", remoting.ack(group, message, "offset=9"));
        scope.record("wrong/ack-queue", remoting.ack(group, message, "queueId=9"));
        scope.record("wrong/ack-topic", remoting.ack(group, message, "topic=" + name + "-unknown"));
        scope.record("wrong/ack-receipt", remoting.ack(group, message, "extraInfo=nonsense"));
    }

    private void pop(String step, String... changed) throws Exception {
        Response response = remoting.rawPop(name, cluster.group(name + "-" + step.replace('/', '-')), changed);
        scope.record(step, response.withoutBody());
    }

    /** The message comes again because its time is over, and once more because the consumer says so. */
    private void expired() throws Exception {
        String group = cluster.group(name + "-expired");
        remoting.rawPop(name, group, "invisibleTime=1000");
        MessageExt retry = last(recordEach("expired/retry", remoting.pop(Remoting.popHeader(name, group))));
        long before = System.currentTimeMillis();
        Response changed = remoting.release(group, retry);
        long visibleAt = Long.parseLong(changed.header().get("popTime")) + Long.parseLong(changed.header().get("invisibleTime"));
        scope.record("expired/change-invisible-time", changed, "invisibleTime");
        scope.record("expired/visible-a-second-later", before <= visibleAt - 1000 && visibleAt - 1000 <= System.currentTimeMillis());
        Response again = Wait.atMost(() -> remoting.rawPop(name, group), response -> response.code() == 0);
        scope.record("expired/second-retry", again.withoutBody());
        recordEach("expired/second-retry/raw", again.messages());
        scope.call("expired/retry-topic", () -> admin.examineTopicConfig(master, "%RETRY%" + group + "_" + name));
    }

    private void ordered() throws Exception {
        String group = cluster.group(name + "-ordered", 16, true);
        PopMessageRequestHeader header = Remoting.popHeader(name, group);
        header.setOrder(true);
        MessageExt first = last(recordEach("ordered/first", remoting.pop(header)));
        scope.record("ordered/blocked", remoting.rawPop(name, group, "order=true"));
        scope.record("ordered/change-invisible-time", remoting.release(group, first), "invisibleTime");
        scope.record("ordered/ack", remoting.ack(group, last(recordEach("ordered/retry", remoting.pop(header)))));
    }

    private void pushConsumer() throws Exception {
        String group = name + "-push";
        DefaultMQPushConsumer consumer = clients.pushConsumer(group, name);
        admin.setMessageRequestMode(master, name, group, MessageRequestMode.POP, 0, Wait.LIMIT_MS);
        BlockingQueue<MessageExt> received = new LinkedBlockingQueue<>();
        consumer.setClientRebalance(false);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            received.addAll(messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        clients.start(consumer);
        scope.record("push", Wait.next("a delivery", received));
        scope.call("push/assignment", () -> remoting.api.queryAssignment(master, name, group, clients.id(), "AVG", MessageModel.CLUSTERING, Wait.LIMIT_MS));
    }

    private void priorities(DefaultMQProducer producer) throws Exception {
        String topic = scope.call("priorities/topic", () -> cluster.topic(name + "-priorities", 3, "PRIORITY"));
        if (topic == null) {
            return;
        }
        List<Integer> queues = new ArrayList<>();
        for (int priority : List.of(0, 9, 1)) {
            Message message = message(topic, priority);
            message.setPriority(priority);
            queues.add(producer.send(message, queue(topic, 0)).getMessageQueue().getQueueId());
            remoting.stored(topic, last(queues), 1);
        }
        scope.record("priorities/queues", queues);
        scope.record("priorities/order", remoting.pop(Remoting.popHeader(topic, cluster.group(topic))).stream().map(Message::getBody).toList());
    }
}
