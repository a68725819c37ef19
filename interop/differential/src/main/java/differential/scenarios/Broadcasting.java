package differential.scenarios;

import differential.clients.Clients;
import differential.clients.Cluster;
import differential.clients.Wait;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;

/** Remoting consumers that broadcast: two members of a group, what an administrator sees of them, and a group that must not broadcast. */
final class Broadcasting extends Scenario {
    private final String group = name + "-group";

    Broadcasting(Cluster cluster) {
        super(cluster, "broadcast/remoting");
    }

    @Override
    void run() throws Exception {
        DefaultMQProducer producer = producer(cluster.topic(name, 1));
        label("send 0", producer.send(message(name, 0)));
        remoting.stored(name, 0, 1);
        litePull();
        forbidden();
        try (Clients second = new Clients(cluster, name + "-second")) {
            BlockingQueue<MessageExt> early = member(clients, group, ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            scope.record("early/0", Wait.next("the first message", early));
            BlockingQueue<MessageExt> late = member(second, group, ConsumeFromWhere.CONSUME_FROM_LAST_OFFSET);
            Wait.until("the start of the second member", () -> !admin.getConsumerRunningInfo(group, second.id(), false).getMqTable().isEmpty());
            label("send 1", producer.send(message(name, 1)));
            MessageExt message = Wait.next("the second message", early);
            scope.record("early/1", message);
            scope.record("late/0", Wait.next("the second message", late));
            Wait.until("the offsets in both members", () -> admin.getConsumeStatus(name, group, "").values().stream()
                .filter(offsets -> offsets.containsValue(2L)).count() == 2);
            administration(message);
        }
        scope.call("one-left/members", () -> Wait.atMost(() -> remoting.api.getConsumerIdListByGroup(master, group, Wait.LIMIT_MS), ids -> ids.size() == 1));
    }

    /** Every delivery fails, which must cause no retry. */
    private BlockingQueue<MessageExt> member(Clients application, String ofGroup, ConsumeFromWhere start) throws Exception {
        BlockingQueue<MessageExt> received = new LinkedBlockingQueue<>();
        DefaultMQPushConsumer consumer = application.pushConsumer(ofGroup, name);
        consumer.setMessageModel(MessageModel.BROADCASTING);
        consumer.setConsumeFromWhere(start);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            received.addAll(messages);
            return ConsumeConcurrentlyStatus.RECONSUME_LATER;
        });
        application.start(consumer);
        return received;
    }

    private void administration(MessageExt message) throws Exception {
        // The members come in any order, and the last heartbeat decides which start is shown.
        scope.call("connections", () -> admin.examineConsumerConnectionInfo(group), "clientId", "consumeFromWhere");
        scope.call("members", () -> Set.copyOf(remoting.api.getConsumerIdListByGroup(master, group, Wait.LIMIT_MS)));
        scope.call("offsets-in-clients", () -> admin.getConsumeStatus(name, group, ""));
        scope.call("stats-of-group", () -> admin.examineConsumeStats(master, group, null, Wait.LIMIT_MS), "consumeTps");
        scope.call("stats-of-topic", () -> admin.examineConsumeStats(master, group, name, Wait.LIMIT_MS), "consumeTps");
        scope.call("topics-of-group", () -> admin.queryTopicsByConsumer(group));
        scope.call("subscription", () -> admin.querySubscription(group, name));
        scope.call("track", () -> admin.messageTrackDetail(message).stream().filter(track -> track.getConsumerGroup().equals(group)).toList());
        scope.call("assignment", () -> remoting.api.queryAssignment(master, name, group, clients.id(), "AVG", MessageModel.BROADCASTING, Wait.LIMIT_MS));
        scope.record("stored-offset", remoting.call(RequestCode.QUERY_CONSUMER_OFFSET, "consumerGroup=" + group, "topic=" + name, "queueId=0",
            "setZeroIfNotFound=false"));
        scope.record("retries", remoting.call(RequestCode.GET_MAX_OFFSET, "topic=%RETRY%" + group, "queueId=0"));
    }

    private void litePull() throws Exception {
        String lite = cluster.group(name + "-lite");
        DefaultLitePullConsumer consumer = clients.litePullConsumer(lite, MessageModel.BROADCASTING);
        consumer.subscribe(name, "*");
        recordEach("lite-pull", consumer.poll(Wait.LIMIT_MS));
        // The library needs the route of the retry topic, which RaftMQ registers after it has answered the first heartbeat.
        Wait.until("the route of the retry topic", () -> admin.examineTopicRouteInfo("%RETRY%" + lite) != null);
        scope.call("lite-pull/connections", () -> admin.examineConsumerConnectionInfo(lite));
    }

    private void forbidden() throws Exception {
        String forbidden = name + "-forbidden";
        member(clients, forbidden, ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        Wait.until("the member", () -> admin.examineConsumerConnectionInfo(forbidden) != null);
        SubscriptionGroupConfig config = new SubscriptionGroupConfig();
        config.setGroupName(forbidden);
        config.setConsumeBroadcastEnable(false);
        admin.createAndUpdateSubscriptionGroupConfig(master, config);
        for (var pull : Map.of("pull", "sysFlag=0", "pull-with-subscription", "sysFlag=4").entrySet()) {
            scope.record("forbidden/" + pull.getKey(), remoting.pull(name, "consumerGroup=" + forbidden, "maxMsgNums=1", pull.getValue()).withoutBody());
        }
    }
}
