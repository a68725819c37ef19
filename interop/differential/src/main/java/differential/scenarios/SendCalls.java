package differential.scenarios;

import apache.rocketmq.v2.ClientType;
import differential.clients.Cluster;
import differential.clients.Grpc;
import differential.clients.Remoting.Response;
import differential.clients.Wait;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.remoting.protocol.RequestCode;

/** Unusual and wrong sends, with the whole response and what is stored. */
final class SendCalls extends Scenario {
    private static final int MAX_MESSAGE_SIZE = 4 * 1024 * 1024;

    SendCalls(Cluster cluster) {
        super(cluster, "send/calls");
    }

    @Override
    void run() throws Exception {
        cluster.topic(name, 1);
        stored("no-properties");
        stored("commit-flag", "sysFlag=8", properties("UNIQ_KEY=ID"));
        stored("multi-tags-flag", "sysFlag=2");
        stored("reconsume-times", "reconsumeTimes=3");
        stored("any-queue", "queueId=-1");
        stored("no-wait", properties("WAIT=false"));
        stored("delay-level-0", properties("DELAY=0"));
        stored("delay-level-negative", properties("DELAY=-1"));
        stored("delay-level-and-timer", properties("DELAY=1", "TIMER_DELAY_SEC=3600"));
        stored("start-deliver-time", properties("__STARTDELIVERTIME=1"));
        stored("brokers-properties", properties("CLUSTER=other", "MSG_REGION=other", "TRACE_ON=false", "POP_CK=1", "REAL_TOPIC=other", "MIN_OFFSET=9"));
        scope.parts(Map.of("wrong", this::wrong, "large", this::largeWhenUnpacked, "new-topic", this::newTopic, "batch-queue", this::batchQueue));
    }

    private static String properties(String... pairs) {
        return "properties=" + String.join("\u0002", pairs).replace('=', '\u0001') + "\u0002";
    }

    private void stored(String step, String... changed) throws Exception {
        String topic = cluster.topic(name + "-" + step, 1);
        Response response = remoting.send(topic, bytes("body 0"), changed);
        scope.record(step, response, SHARED_OFFSET);
        if (response.code() == 0) {
            scope.known().offsetId(response.header().get("msgId"), "send");
            recordEach(step + "/stored", remoting.stored(topic, 0, 1));
        }
    }

    private void wrong() throws Exception {
        admin.createAndUpdateTopicConfig(master, new TopicConfig(name + "-read-only", 1, 1, 4));
        wrong("read-only-topic", "topic=" + name + "-read-only");
        wrong("unknown-topic", "topic=" + name + "-unknown", "defaultTopic=none");
        wrong("topic-with-blank", "topic=a b");
        wrong("long-topic", "topic=" + "t".repeat(128));
        wrong("system-topic", "topic=SCHEDULE_TOPIC_XXXX");
        wrong("half-topic", "topic=RMQ_SYS_TRANS_HALF_TOPIC");
        wrong("queue", "queueId=9");
        wrong("queue-is-no-number", "queueId=x");
        wrong("long-properties", properties("long=" + "p".repeat(33_000)));
        wrong("timer-too-far", properties("TIMER_DELAY_SEC=999999999"));
        wrong("timer-is-no-number", properties("TIMER_DELAY_SEC=x"));
        wrong("delay-level-is-no-number", properties("DELAY=x"));
        wrong("rollback-flag", "sysFlag=12");
        scope.record("wrong/empty-body", remoting.send(name, new byte[0]), SHARED_OFFSET);
        scope.record("wrong/large-body", remoting.send(name, new byte[MAX_MESSAGE_SIZE + 1]));
        byte[] batch = MessageDecoder.encodeMessages(List.of(message(name, 0), message(name, 1)));
        scope.record("wrong/batch-of-retries", remoting.send("%RETRY%" + cluster.group(name + "-group"), batch, "batch=true"));
        scope.record("wrong/delayed-batch", remoting.send(name, batch, "batch=true", properties("DELAY=1")));
        scope.record("wrong/cut-batch", remoting.send(name, bytes("no batch"), "batch=true"));
        scope.record("wrong/end-of-no-transaction", remoting.call(RequestCode.END_TRANSACTION, "producerGroup=raw", "tranStateTableOffset=0",
            "commitLogOffset=999999999999", "commitOrRollback=8", "msgId=ID"));
        scope.record("wrong/request-code", remoting.call(9999));
    }

    private void wrong(String step, String... changed) throws Exception {
        scope.record("wrong/" + step, remoting.send(name, bytes("body 0"), changed), SHARED_OFFSET);
    }

    /** The broker's limit is for the stored body, and a gRPC consumer cannot unpack what a remoting producer has packed. */
    private void largeWhenUnpacked() throws Exception {
        String topic = cluster.topic(name + "-large", 1);
        DefaultMQProducer producer = new DefaultMQProducer(name + "-large");
        producer.setMaxMessageSize(2 * MAX_MESSAGE_SIZE);
        Message message = message(topic, 0);
        message.setBody(bytes("body ".repeat(MAX_MESSAGE_SIZE / 4)));
        scope.record("large/send", label("send", clients.start(producer, topic).send(message)));
        Grpc consumer = grpc("consumer");
        consumer.startConsumer(ClientType.SIMPLE_CONSUMER, topic, cluster.group(name + "-large"));
        recordEach("large/grpc", consumer.receive(topic, name + "-large"));
    }

    private void newTopic() throws Exception {
        scope.record("new-topic", remoting.send(name + "-new", bytes("body 0")));
        scope.call("new-topic/config", () -> Wait.atMost(() -> admin.examineTopicConfig(master, name + "-new"), config -> true));
    }

    private void batchQueue() throws Exception {
        String topic = cluster.topic(name + "-batch-queue", 1, Map.of("+queue.type", "BatchCQ"));
        scope.call("batch-queue/send", () -> label("send", producer(topic).send(List.of(message(topic, 0), message(topic, 1)), Wait.LIMIT_MS)));
        var consumer = clients.litePullConsumer(cluster.group(name + "-batch-queue"));
        consumer.assign(List.of(queue(topic, 0)));
        recordEach("batch-queue/lite-pull", consumer.poll(Wait.LIMIT_MS));
    }
}
