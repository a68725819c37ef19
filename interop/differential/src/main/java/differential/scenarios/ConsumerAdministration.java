package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Wait;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.regex.Pattern;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.RequestCode;

/** What a dashboard asks and does about a topic with a producer, a running consumer and a stopped one. */
final class ConsumerAdministration extends Scenario {
    private final String group = name + "-group";
    private final BlockingQueue<MessageExt> received = new LinkedBlockingQueue<>();

    ConsumerAdministration(Cluster cluster) {
        super(cluster, "admin/consumers");
    }

    @Override
    @SuppressWarnings("deprecation") // No other method makes a push consumer commit now.
    void run() throws Exception {
        DefaultMQProducer producer = producer(cluster.topic(name, 1));
        SendResult first = label("send 0", producer.send(message(name, 0)));
        label("send 1", producer.send(message(name, 1)));
        remoting.stored(name, 0, 2);
        DefaultMQPushConsumer consumer = clients.pushConsumer(group, name);
        consumer.subscribe(name, "tag || other");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            received.addAll(messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        clients.start(consumer);
        MessageExt message = Wait.next("the first message", received);
        Wait.next("the second message", received);
        Wait.until("the offsets of both topics", () -> {
            consumer.getDefaultMQPushConsumerImpl().persistConsumerOffset();
            return "2".equals(offset(group, name)) && offset(group, "%RETRY%" + group) != null;
        });
        running(message);
        scope.call("consume-directly", () -> admin.consumeMessageDirectly(group, clients.id(), name, first.getOffsetMsgId()), "spentTimeMills");
        scope.record("consume-directly/message", Wait.next("the message", received));
        stopped(message);
    }

    private String offset(String ofGroup, String topic) throws Exception {
        return remoting.call(RequestCode.QUERY_CONSUMER_OFFSET, "consumerGroup=" + ofGroup, "topic=" + topic, "queueId=0", "setZeroIfNotFound=false")
            .header().get("offset");
    }

    private void running(MessageExt message) throws Exception {
        scope.call("topic-stats", () -> admin.examineTopicStats(name), "topicPutTps");
        scope.call("consume-stats", () -> admin.examineConsumeStats(group), "consumeTps");
        scope.call("consumer-connections", () -> admin.examineConsumerConnectionInfo(group));
        scope.call("producer-connections", () -> admin.examineProducerConnectionInfo(name + "-producer", name));
        scope.call("all-producers", () -> admin.getAllProducerInfo(master).getData().get(name + "-producer"));
        scope.call("members", () -> remoting.api.getConsumerIdListByGroup(master, group, Wait.LIMIT_MS));
        scope.call("groups-of-topic", () -> admin.queryTopicConsumeByWho(name));
        scope.call("topics-of-group", () -> admin.queryTopicsByConsumer(group));
        scope.call("subscription", () -> admin.querySubscription(group, name));
        scope.call("time-span", () -> admin.queryConsumeTimeSpan(name, group));
        scope.call("consume-queue", () -> admin.queryConsumeQueue(master, name, 0, 0, 10, group));
        scope.call("track", () -> admin.messageTrackDetail(message));
        scope.call("offsets-in-client", () -> admin.getConsumeStatus(name, group, ""));
        // The rest of this response is the client's own state, which the broker only passes on.
        scope.call("running-info", () -> admin.getConsumerRunningInfo(group, clients.id(), false).getSubscriptionSet());
        // The library cannot parse RocketMQ's own response, whose keys lack quotes.
        String offsets = new String(remoting.call(RequestCode.GET_ALL_CONSUMER_OFFSET).body(), StandardCharsets.UTF_8).replaceAll("[\\s\"]", "");
        scope.record("all-offsets", Pattern.compile("[{,]" + name + "@" + group + ":(\\{.*?})").matcher(offsets).results().map(found -> found.group(1)).findFirst()
            .orElse(null));
    }

    private void stopped(MessageExt message) throws Exception {
        String idle = cluster.group(name + "-idle");
        scope.run("clone", () -> admin.cloneGroupOffset(group, idle, name, true));
        scope.record("clone/offset", offset(idle, name));
        scope.call("correction", () -> remoting.api.queryCorrectionOffset(master, name, idle, Set.of(), Wait.LIMIT_MS));
        for (long time : List.of(0L, -1L)) {
            scope.call("reset-to-" + time, () -> admin.resetOffsetByTimestamp(name, idle, time, true));
            scope.record("reset-to-" + time + "/offset", offset(idle, name));
        }
        scope.run("reset-queue", () -> admin.resetOffsetByQueueId(master, idle, name, 0, 1));
        scope.record("reset-queue/offset", offset(idle, name));
        scope.record("reset-queue/pull", remoting.pull(name, "consumerGroup=" + idle).withoutBody());
        scope.call("idle/time-span", () -> remoting.api.queryConsumeTimeSpan(master, name, idle, Wait.LIMIT_MS), "delayTime");
        scope.call("idle/track", () -> admin.messageTrackDetail(message).stream().filter(track -> track.getConsumerGroup().equals(idle)).toList());
        scope.run("delete", () -> admin.deleteSubscriptionGroup(master, idle, true));
        scope.record("delete/offset", offset(idle, name));
    }
}
