package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Wait;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.TopicFilterType;
import org.apache.rocketmq.remoting.protocol.subscription.CustomizedRetryPolicy;
import org.apache.rocketmq.remoting.protocol.subscription.GroupRetryPolicyType;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;

/** Topics, groups and values of the name server are created, read, changed and deleted. */
final class Metadata extends Scenario {
    Metadata(Cluster cluster) {
        super(cluster, "admin/metadata");
    }

    @Override
    void run() throws Exception {
        topics();
        groups();
        scope.run("value/put", () -> admin.createAndUpdateKvConfig(name, "key", "value"));
        scope.call("value/get", () -> admin.getKVConfig(name, "key"));
        scope.call("value/list", () -> admin.getKVListByNamespace(name));
        scope.run("value/delete", () -> admin.deleteKvConfig(name, "key"));
        scope.call("value/deleted", () -> admin.getKVConfig(name, "key"));
    }

    private void topics() throws Exception {
        TopicConfig config = new TopicConfig(name, 3, 2, 6, 0);
        config.setOrder(true);
        config.setTopicFilterType(TopicFilterType.MULTI_TAG);
        config.setAttributes(new HashMap<>(Map.of("+message.type", "FIFO")));
        scope.run("topic/create", () -> admin.createAndUpdateTopicConfig(master, config));
        scope.call("topic/config", () -> admin.examineTopicConfig(master, name));
        scope.call("topic/listed", () -> admin.getAllTopicConfig(master, Wait.LIMIT_MS).getTopicConfigTable().get(name));
        scope.call("topic/route", () -> Wait.atMost(() -> admin.examineTopicRouteInfo(name), route -> true));
        scope.call("topic/clusters", () -> admin.getTopicClusterList(name));
        scope.call("topic/empty-stats", () -> admin.examineTopicStats(name), "topicPutTps");

        scope.run("topic/change", () -> admin.createAndUpdateTopicConfig(master, new TopicConfig(name, 4, 4, 4)));
        scope.call("topic/changed", () -> admin.examineTopicConfig(master, name));
        scope.run("topic/create-list", () -> admin.createAndUpdateTopicConfigList(master, List.of(new TopicConfig(name + "-listed"))));
        scope.call("topic/of-list", () -> admin.examineTopicConfig(master, name + "-listed"));
        scope.run("topic/delete", () -> admin.deleteTopicInBroker(Set.of(master), name));
        scope.call("topic/deleted", () -> admin.examineTopicConfig(master, name));
        scope.run("topic/delete-route", () -> admin.deleteTopicInNameServer(Set.of(cluster.namesrv), name));
    }

    private void groups() throws Exception {
        SubscriptionGroupConfig config = new SubscriptionGroupConfig();
        config.setGroupName(name);
        config.setRetryQueueNums(2);
        config.setRetryMaxTimes(5);
        config.setConsumeBroadcastEnable(false);
        config.setConsumeMessageOrderly(true);
        config.setConsumeTimeoutMinute(7);
        config.setGroupSysFlag(1);
        config.getGroupRetryPolicy().setType(GroupRetryPolicyType.CUSTOMIZED);
        CustomizedRetryPolicy policy = new CustomizedRetryPolicy();
        policy.setNext(new long[] {1000, 2000});
        config.getGroupRetryPolicy().setCustomizedRetryPolicy(policy);
        scope.run("group/create", () -> admin.createAndUpdateSubscriptionGroupConfig(master, config));
        scope.call("group/config", () -> remoting.api.getSubscriptionGroupConfig(master, name, Wait.LIMIT_MS));
        scope.call("group/listed", () -> admin.getAllSubscriptionGroup(master, Wait.LIMIT_MS).getSubscriptionGroupTable().get(name));
        config.setGroupName(name + "-listed");
        scope.run("group/create-list", () -> admin.createAndUpdateSubscriptionGroupConfigList(master, List.of(config)));
        scope.call("group/of-list", () -> remoting.api.getSubscriptionGroupConfig(master, name + "-listed", Wait.LIMIT_MS));
        scope.run("group/delete", () -> admin.deleteSubscriptionGroup(master, name, true));
        scope.call("group/deleted", () -> admin.getAllSubscriptionGroup(master, Wait.LIMIT_MS).getSubscriptionGroupTable().get(name));
    }
}
