package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Wait;
import differential.observe.Fields;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.remoting.protocol.RequestCode;
import org.apache.rocketmq.remoting.protocol.admin.ConsumeStats;
import org.apache.rocketmq.remoting.protocol.body.ConsumeStatsList;

/** What a cluster lists before anybody has used it. */
final class NewCluster extends Scenario {
    NewCluster(Cluster cluster) {
        super(cluster, "cluster/new");
    }

    @Override
    void run() throws Exception {
        scope.call("sets", admin::examineBrokerClusterInfo);
        list("topics", admin.fetchAllTopicList());
        list("topics-of-cluster", admin.fetchTopicsByCLuster(Cluster.NAME));
        list("topic-configs", admin.getAllTopicConfig(master, Wait.LIMIT_MS));
        list("group-configs", admin.getAllSubscriptionGroup(master, Wait.LIMIT_MS));
        scope.call("system-topics", () -> remoting.api.getSystemTopicListFromBroker(master, Wait.LIMIT_MS));
        scope.call("unit-topics", () -> remoting.api.getUnitTopicList(true, Wait.LIMIT_MS));
        scope.call("default-route", () -> admin.examineTopicRouteInfo("TBW102"));
        ConsumeStatsList stats = admin.fetchConsumeStatsInBroker(master, true, Wait.LIMIT_MS);
        // The groups come in the order of a hash table.
        Map<String, List<ConsumeStats>> groups = new HashMap<>();
        stats.getConsumeStatsList().forEach(groups::putAll);
        stats.setConsumeStatsList(List.of(groups));
        list("consume-stats", stats);
        scope.call("request-modes", () -> remoting.call(RequestCode.GET_ALL_MESSAGE_REQUEST_MODE));
        scope.call("offsets", () -> remoting.call(RequestCode.GET_ALL_CONSUMER_OFFSET).withoutBody());
        // RocketMQ's first message has the position 0, which elsewhere means "none". No scenario shall get it.
        remoting.send(cluster.topic(name, 1), bytes("first"));
    }

    /** Leaves out what RocketMQ's proxy creates for itself, at some time after its start. */
    private void list(String step, Object list) {
        Map<String, String> fields = Fields.of(list);
        fields.keySet().removeIf(path -> path.contains("DefaultHeartBeatSyncerTopic"));
        scope.record(step, fields, "counter", "stateVersion");
    }
}
