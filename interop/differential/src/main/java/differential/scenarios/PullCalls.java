package differential.scenarios;

import static org.apache.rocketmq.remoting.protocol.RequestCode.GET_CONSUMER_LIST_BY_GROUP;
import static org.apache.rocketmq.remoting.protocol.RequestCode.GET_EARLIEST_MSG_STORETIME;
import static org.apache.rocketmq.remoting.protocol.RequestCode.GET_MAX_OFFSET;
import static org.apache.rocketmq.remoting.protocol.RequestCode.GET_MIN_OFFSET;
import static org.apache.rocketmq.remoting.protocol.RequestCode.QUERY_CONSUMER_OFFSET;
import static org.apache.rocketmq.remoting.protocol.RequestCode.QUERY_MESSAGE;
import static org.apache.rocketmq.remoting.protocol.RequestCode.SEARCH_OFFSET_BY_TIMESTAMP;
import static org.apache.rocketmq.remoting.protocol.RequestCode.UPDATE_CONSUMER_OFFSET;
import static org.apache.rocketmq.remoting.protocol.RequestCode.VIEW_MESSAGE_BY_ID;

import differential.clients.Cluster;
import differential.clients.Remoting.Response;
import differential.clients.Wait;
import java.util.List;
import java.util.Set;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.body.LockBatchRequestBody;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;

/** The whole responses to pulls, and to the requests around them: offsets, queries, locks and returned messages. */
final class PullCalls extends Scenario {
    private final String group = name + "-group";

    PullCalls(Cluster cluster) {
        super(cluster, "pull/calls");
    }

    @Override
    void run() throws Exception {
        cluster.topic(name, 2);
        cluster.group(group);
        DefaultMQProducer producer = producer(name);
        for (int i = 0; i < 3; i++) {
            Message message = message(name, i);
            message.setTags("tag" + i);
            message.putUserProperty("number", Integer.toString(i));
            label("send " + i, producer.send(message, queue(name, 0)));
        }
        MessageExt first = remoting.stored(name, 0, 3).get(0);
        pulls();
        offsets();
        queries();
        scope.record("lock/free", lock("one"));
        scope.record("lock/taken", lock("other"));
        scope.record("send-back/unknown-position", remoting.sendBack(group, first, "offset=999999999999"));
        scope.record("send-back/new-group", remoting.sendBack(group + "-new", first, "delayLevel=-1"));
        scope.record("send-back/level-too-high", remoting.sendBack(group, first, "delayLevel=99"));
        recordEach("send-back/level-too-high/retry", remoting.stored("%RETRY%" + group, 0, 1));
        scope.call("send-back/retry-topic", () -> admin.examineTopicConfig(master, "%RETRY%" + group));
        scope.record("members-of-idle-group", remoting.call(GET_CONSUMER_LIST_BY_GROUP, "consumerGroup=" + group + "-idle"));
    }

    private void pulls() throws Exception {
        pull("all");
        pull("some", "maxMsgNums=2");
        pull("few-bytes", "maxMsgBytes=1");
        pull("tags", "subscription=tag0 || tag2");
        pull("no-such-tag", "subscription=other");
        pull("sql", "expressionType=SQL92", "subscription=number > 0 AND TAGS <> 'tag2'");
        pull("at-the-end", "queueOffset=3");
        pull("waiting-in-vain", "queueOffset=3", "sysFlag=6", "suspendTimeoutMillis=100");
        pull("beyond-the-end", "queueOffset=9");
        pull("empty-queue", "queueId=1");
        pull("beyond-empty-queue", "queueId=1", "queueOffset=9");
        pull("wrong/negative-offset", "queueOffset=-1");
        pull("wrong/queue", "queueId=9");
        pull("wrong/topic", "topic=" + name + "-unknown");
        pull("wrong/sql", "expressionType=SQL92", "subscription=number >");
        pull("wrong/no-subscription", "sysFlag=0", "consumerGroup=" + group + "-silent");
        admin.createAndUpdateTopicConfig(master, new TopicConfig(name + "-write-only", 1, 1, 2));
        pull("wrong/write-only-topic", "topic=" + name + "-write-only");
        SubscriptionGroupConfig disabled = new SubscriptionGroupConfig();
        disabled.setGroupName(group + "-disabled");
        disabled.setConsumeEnable(false);
        admin.createAndUpdateSubscriptionGroupConfig(master, disabled);
        pull("wrong/disabled-group", "consumerGroup=" + disabled.getGroupName());
    }

    private void pull(String step, String... changed) throws Exception {
        Response response = remoting.pull(name, changed);
        scope.record(step, response.withoutBody());
        scope.record(step + "/bodies", response.messages().stream().map(Message::getBody).toList());
    }

    private void offsets() throws Exception {
        offset("max", GET_MAX_OFFSET);
        offset("min", GET_MIN_OFFSET);
        offset("max-of-unknown-topic", GET_MAX_OFFSET, "topic=unknown");
        offset("min-of-unknown-topic", GET_MIN_OFFSET, "topic=unknown");
        offset("earliest", GET_EARLIEST_MSG_STORETIME);
        offset("earliest-of-empty-queue", GET_EARLIEST_MSG_STORETIME, "queueId=1");
        for (String boundary : List.of("LOWER", "UPPER")) {
            offset("before-all-" + boundary, SEARCH_OFFSET_BY_TIMESTAMP, "timestamp=1", "boundaryType=" + boundary);
            offset("after-all-" + boundary, SEARCH_OFFSET_BY_TIMESTAMP, "timestamp=" + Long.MAX_VALUE, "boundaryType=" + boundary);
        }
        offset("not-committed", QUERY_CONSUMER_OFFSET);
        offset("not-committed-without-zero", QUERY_CONSUMER_OFFSET, "setZeroIfNotFound=false");
        offset("commit", UPDATE_CONSUMER_OFFSET, "commitOffset=2");
        offset("committed", QUERY_CONSUMER_OFFSET);
        offset("commit-beyond-the-end", UPDATE_CONSUMER_OFFSET, "commitOffset=9");
        offset("committed-beyond-the-end", QUERY_CONSUMER_OFFSET);
        offset("commit-in-unknown-topic", UPDATE_CONSUMER_OFFSET, "commitOffset=1", "topic=unknown");
        offset("commit-of-unknown-group", UPDATE_CONSUMER_OFFSET, "commitOffset=1", "consumerGroup=" + group + "-unknown");
    }

    private void offset(String step, int code, String... changed) throws Exception {
        scope.record("offset/" + step, remoting.call(code, null, List.of("consumerGroup=" + group, "topic=" + name, "queueId=0"), changed));
    }

    private void queries() throws Exception {
        Wait.until("the index", () -> query("key=shared").messages().size() == 3);
        scope.record("query/all", query("key=shared").withoutBody(), "indexLastUpdatePhyoffset");
        scope.record("query/all/bodies", query("key=shared").messages().stream().map(Message::getBody).toList());
        scope.record("query/two/bodies", query("key=shared", "maxNum=2").messages().stream().map(Message::getBody).toList());
        scope.record("query/unknown-key", query("key=unknown"), "indexLastUpdatePhyoffset");
        scope.record("query/too-early", query("key=shared", "endTimestamp=1"), "indexLastUpdatePhyoffset");
        scope.record("query/unknown-position", remoting.call(VIEW_MESSAGE_BY_ID, "topic=" + name, "offset=999999999999"));
    }

    private Response query(String... changed) throws Exception {
        return remoting.call(QUERY_MESSAGE, null, List.of("topic=" + name, "maxNum=32", "beginTimestamp=0", "endTimestamp=" + Long.MAX_VALUE), changed);
    }

    private Object lock(String client) throws Exception {
        LockBatchRequestBody request = new LockBatchRequestBody();
        request.setConsumerGroup(group);
        request.setClientId(client);
        request.setMqSet(Set.of(queue(name, 0)));
        return remoting.api.lockBatchMQ(master, request, Wait.LIMIT_MS);
    }
}
