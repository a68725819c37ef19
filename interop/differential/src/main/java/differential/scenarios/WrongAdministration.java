package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Wait;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.remoting.protocol.RequestCode;

/** Requests of administrators about what does not exist, or with values that are not allowed. */
final class WrongAdministration extends Scenario {
    private static final List<String> ABOUT_A_TOPIC = List.of("GET_TOPIC_CONFIG", "GET_TOPIC_STATS_INFO", "QUERY_TOPIC_CONSUME_BY_WHO", "QUERY_CONSUME_QUEUE",
        "QUERY_CONSUME_TIME_SPAN", "INVOKE_BROKER_TO_RESET_OFFSET", "GET_CONSUME_STATS", "DELETE_TOPIC_IN_BROKER");
    private static final List<String> ABOUT_A_GROUP = List.of("GET_CONSUME_STATS", "GET_CONSUMER_CONNECTION_LIST", "GET_PRODUCER_CONNECTION_LIST",
        "GET_CONSUMER_RUNNING_INFO", "INVOKE_BROKER_TO_GET_CONSUMER_STATUS", "INVOKE_BROKER_TO_RESET_OFFSET", "QUERY_TOPICS_BY_CONSUMER",
        "QUERY_SUBSCRIPTION_BY_CONSUMER", "UNREGISTER_CLIENT", "GET_SUBSCRIPTIONGROUP_CONFIG", "DELETE_SUBSCRIPTIONGROUP");

    WrongAdministration(Cluster cluster) {
        super(cluster, "admin/wrong");
    }

    @Override
    void run() throws Exception {
        cluster.topic(name, 1);
        cluster.group(name);
        for (String request : ABOUT_A_TOPIC) {
            ask("unknown-topic/", request, name + "-unknown", name);
        }
        for (String request : ABOUT_A_GROUP) {
            ask("unknown-group/", request, name, name + "-" + request);
        }
        createTopic("blank", "topic=a b");
        createTopic("long-name", "topic=" + "t".repeat(128));
        createTopic("system-topic", "topic=SCHEDULE_TOPIC_XXXX");
        createTopic("permission", "perm=9");
        createTopic("unknown-attribute", "attributes=+unknown=1");
        createTopic("attribute-value", "attributes=+message.type=OTHER");
        createTopic("fixed-attribute", "topic=" + name, "attributes=+queue.type=BatchCQ");
        for (var group : Map.of("blank", "a b", "121-characters", "g".repeat(121), "256-characters", "g".repeat(256)).entrySet()) {
            scope.call("create-group/" + group.getKey(), () -> cluster.group(group.getValue()) != null);
        }
        scope.record("delete-system-topic", remoting.call(RequestCode.DELETE_TOPIC_IN_BROKER, "topic=SCHEDULE_TOPIC_XXXX"));
        scope.call("reset-beyond-the-end", () -> remoting.api.invokeBrokerToResetOffset(master, name, name, 0, 0, 9L, Wait.LIMIT_MS));
        scope.call("unknown-route", () -> admin.examineTopicRouteInfo(name + "-unknown"));
        scope.call("unknown-cluster", () -> admin.fetchTopicsByCLuster("unknown"));
        scope.call("unknown-namespace", () -> admin.getKVListByNamespace("unknown"));
        scope.call("unknown-set", () -> admin.wipeWritePermOfBroker(cluster.namesrv, "unknown"));
    }

    private void ask(String step, String request, String topic, String group) throws Exception {
        scope.record(step + request, remoting.call(RequestCode.class.getField(request).getInt(null), "topic=" + topic, "group=" + group,
            "groupName=" + group, "consumerGroup=" + group, "producerGroup=" + group, "clientId=unknown", "clientID=unknown", "jstackEnable=false",
            "queueId=0", "index=0", "count=1", "timestamp=0", "isForce=true").withoutBody());
    }

    private void createTopic(String step, String... changed) throws Exception {
        scope.record("create-topic/" + step, remoting.call(RequestCode.UPDATE_AND_CREATE_TOPIC, null, List.of("topic=" + name + "-" + step,
            "defaultTopic=TBW102", "readQueueNums=1", "writeQueueNums=1", "perm=6", "topicFilterType=SINGLE_TAG", "order=false"), changed));
    }
}
