package differential.scenarios;

import apache.rocketmq.v2.ClientType;
import differential.clients.Cluster;
import differential.clients.Grpc;
import differential.clients.Remoting;
import differential.clients.Wait;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageAccessor;
import org.apache.rocketmq.common.message.MessageClientExt;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.RequestCode;

/**
 * Sends one kind of message, and consumes it in every way. The last message of the send fails, so that it is also seen as a retry and
 * as a dead letter. Each form in which it arrives is sent on with all its properties, as a bridge does.
 */
final class Journey extends Scenario {
    /** Each form is sent on to a topic of its own, so that offsets do not depend on timing. */
    private static final List<String> FORMS = List.of("pull", "push", "push-retry", "push-dead", "orderly-dead", "pop", "pop-retry", "grpc-dead");

    interface Sender {
        void send(Journey journey) throws Exception;
    }

    private final String messageType;
    private final int count;
    private final Sender sender;
    private DefaultMQProducer bridge;
    private volatile boolean firstPopIsPast;

    Journey(Cluster cluster, String kind, String messageType, int count, Sender sender) {
        super(cluster, "message/" + kind);
        this.messageType = messageType;
        this.count = count;
        this.sender = sender;
    }

    @Override
    void run() throws Exception {
        if (scope.call("topic", () -> cluster.topic(name, 1, messageType)) == null) {
            return;
        }
        admin.createAndUpdateTopicConfigList(master, FORMS.stream().map(form -> new TopicConfig(name + "-from-" + form, 1, 1, 6)).toList());
        long begin = System.currentTimeMillis();
        sender.send(this);
        scope.known().time("bornTimestamp|born_timestamp", begin, System.currentTimeMillis(), "time of send");
        MessageExt stored = last(remoting.stored(name, 0, count));
        scope.known().offsetId(((MessageClientExt) stored).getOffsetMsgId(), "the stored message");
        bridge = clients.start(new DefaultMQProducer(name + "-bridge"), name);
        scope.parts(Map.of("read", () -> read(stored), "push", this::push, "orderly", this::orderly, "pop", this::pop, "grpc", this::receive));
    }

    @SuppressWarnings("deprecation") // Applications still use the pull consumer.
    private void read(MessageExt stored) throws Exception {
        var puller = clients.pullConsumer(cluster.group(name + "-pull"));
        List<MessageExt> pulled = recordEach("pull", puller.pull(queue(name, 0), "*", 0, 32, Wait.LIMIT_MS).getMsgFoundList());
        DefaultLitePullConsumer lite = clients.litePullConsumer(cluster.group(name + "-lite"));
        lite.assign(List.of(queue(name, 0)));
        recordEach("lite-pull", lite.poll(Wait.LIMIT_MS));
        recordEach("peek", remoting.call(RequestCode.PEEK_MESSAGE, "topic=" + name, "consumerGroup=" + name + "-pull", "queueId=0", "maxMsgNums=32").messages());
        scope.call("by-offset-id", () -> admin.viewMessage(name, ((MessageClientExt) stored).getOffsetMsgId()));
        scope.call("by-unique-key", () -> Wait.atMost(() -> admin.queryMessage(Cluster.NAME, name, stored.getMsgId()), found -> found != null));
        if (stored.getKeys() != null) {
            String key = stored.getKeys().split(" ")[0];
            recordEach("by-key", Wait.atMost(() -> admin.queryMessage(name, key, 32, 0, Long.MAX_VALUE), found -> true).getMessageList());
        }
        sendOn("pull", last(pulled));
    }

    private void push() throws Exception {
        DefaultMQPushConsumer consumer = clients.pushConsumer(name + "-push", name);
        BlockingQueue<Message> failed = new LinkedBlockingQueue<>();
        AtomicInteger deliveries = new AtomicInteger();
        consumer.setMaxReconsumeTimes(2);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            int delivery = deliveries.getAndIncrement();
            scope.record(delivery < count ? "push/" + delivery : "push-retry/" + (delivery - count), messages.get(0));
            if (delivery < count - 1) {
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            }
            failed.add(copy(messages.get(0)));
            return ConsumeConcurrentlyStatus.RECONSUME_LATER;
        });
        clients.start(consumer);
        sendOn("push", Wait.next("a delivery", failed));
        sendOn("push-retry", Wait.next("a retry", failed));
        deadLetter("push");
    }

    private void orderly() throws Exception {
        DefaultMQPushConsumer consumer = clients.pushConsumer(name + "-orderly", name);
        AtomicInteger deliveries = new AtomicInteger();
        consumer.setMaxReconsumeTimes(1);
        consumer.setSuspendCurrentQueueTimeMillis(10);
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            int delivery = deliveries.getAndIncrement();
            scope.record(delivery < count ? "orderly/" + delivery : "orderly-retry/" + (delivery - count), messages.get(0));
            return delivery < count - 1 ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT;
        });
        clients.start(consumer);
        deadLetter("orderly");
    }

    private void pop() throws Exception {
        String group = cluster.group(name + "-pop");
        List<MessageExt> popped = recordEach("pop", remoting.pop(Remoting.popHeader(name, group)));
        for (MessageExt message : popped.subList(0, popped.size() - 1)) {
            remoting.ack(group, message);
        }
        long firstPop = Long.parseLong(last(popped).getProperty("1ST_POP_TIME"));
        scope.known().time("1ST_POP_TIME", firstPop, firstPop, "time of the first pop");
        Wait.until("a later time than that of the pop", () -> System.currentTimeMillis() > firstPop);
        firstPopIsPast = true;
        remoting.release(group, last(popped));
        sendOn("pop", last(popped));
        sendOn("pop-retry", last(recordEach("pop-retry", remoting.pop(Remoting.popHeader(name, group)))));
    }

    private void receive() throws Exception {
        String group = cluster.group(name + "-grpc");
        Grpc consumer = grpc("consumer");
        consumer.startConsumer(ClientType.SIMPLE_CONSUMER, name, group);
        // A pop in the same millisecond would be recorded with the name of the other group's time.
        Wait.until("the first pop of the remoting group", () -> firstPopIsPast);
        var received = recordEach("grpc", consumer.receive(name, group));
        received.subList(0, received.size() - 1).forEach(message -> consumer.ack(group, message));
        consumer.release(group, last(received));
        consumer.giveUp(group, last(recordEach("grpc-retry", consumer.receive(name, group))));
        deadLetter("grpc");
    }

    private void deadLetter(String way) throws Exception {
        sendOn(way + "-dead", last(recordEach(way + "-dead", remoting.stored("%DLQ%" + name + "-" + way, 0, 1))));
    }

    private static Message copy(Message received) {
        Message copy = new Message(received.getTopic(), received.getBody());
        copy.setFlag(received.getFlag());
        MessageAccessor.setProperties(copy, new HashMap<>(received.getProperties()));
        return copy;
    }

    /** A message that is stored at once keeps the position of its send result. That tells a delay without a clock. */
    private void sendOn(String form, Message received) throws Exception {
        Message copy = copy(received);
        copy.setTopic(name + "-from-" + form);
        SendResult result = scope.call("sent-on/" + form + "/send", () -> bridge.send(copy, queue(copy.getTopic(), 0)), SHARED_OFFSET);
        if (result != null) {
            scope.known().offsetId(result.getOffsetMsgId(), "second send");
            List<MessageExt> arrived = remoting.stored(copy.getTopic(), 0, 1);
            boolean atOnce = arrived.stream().anyMatch(message -> ((MessageClientExt) message).getOffsetMsgId().equals(result.getOffsetMsgId()));
            scope.record("sent-on/" + form + "/arrives", arrived.isEmpty() ? "never" : atOnce ? "at once" : "after it was held back");
            arrived.stream().findFirst().ifPresent(message -> scope.record("sent-on/" + form + "/message", message));
        }
    }
}
