package differential.scenarios;

import apache.rocketmq.v2.ClientType;
import apache.rocketmq.v2.Encoding;
import apache.rocketmq.v2.FilterExpression;
import apache.rocketmq.v2.FilterType;
import apache.rocketmq.v2.Message;
import apache.rocketmq.v2.MessageType;
import apache.rocketmq.v2.NotifyClientTerminationRequest;
import apache.rocketmq.v2.QueryAssignmentRequest;
import apache.rocketmq.v2.QueryRouteRequest;
import apache.rocketmq.v2.ReceiveMessageRequest;
import apache.rocketmq.v2.TransactionSource;
import com.google.protobuf.ByteString;
import differential.clients.Cluster;
import differential.clients.Grpc;
import differential.clients.Wait;
import java.util.Map;
import java.util.function.Consumer;
import java.util.zip.GZIPOutputStream;

/** The whole responses of the gRPC service, to right calls and to wrong ones. */
final class GrpcCalls extends Scenario {
    private final String group = name + "-group";

    GrpcCalls(Cluster cluster) {
        super(cluster, "grpc/calls");
    }

    @Override
    void run() throws Exception {
        cluster.topic(name, 1, "NORMAL");
        cluster.group(group);
        Grpc producer = grpc("producer");
        scope.record("settings/producer", producer.startProducer(name), "port");
        scope.record("heartbeat/producer", producer.heartbeat(ClientType.PRODUCER, null));
        route("route", producer, name);
        route("wrong/route-of-unknown-topic", producer, name + "-unknown");
        route("wrong/route-of-illegal-topic", producer, "a b");
        producer.send(Grpc.message(name, MessageType.NORMAL));
        remoting.stored(name, 0, 1);
        scope.parts(Map.of("sends", () -> sends(producer), "simple", this::simpleConsumer, "push", this::pushConsumer, "fifo", this::fifoConsumer,
            "gzip", () -> gzip(producer)));
    }

    private void route(String step, Grpc client, String topic) throws Exception {
        QueryRouteRequest request = QueryRouteRequest.newBuilder().setTopic(Grpc.resource(topic)).setEndpoints(client.endpoints).build();
        scope.call(step, () -> client.stub().queryRoute(request), "port");
    }

    private void sends(Grpc producer) throws Exception {
        String topic = cluster.topic(name + "-sends", 1, "NORMAL");
        scope.record("two-messages", producer.send(Grpc.message(topic, MessageType.NORMAL), Grpc.message(topic, MessageType.NORMAL)));
        scope.record("wrong/no-message", producer.send());
        scope.record("wrong/two-topics", producer.send(Grpc.message(topic, MessageType.NORMAL), Grpc.message(name + "-unknown", MessageType.NORMAL)), "offset");
        Map<String, Consumer<Message.Builder>> edits = Map.of(
            "illegal-topic", message -> message.setTopic(Grpc.resource("a b")),
            "system-topic", message -> message.setTopic(Grpc.resource("SCHEDULE_TOPIC_XXXX")),
            "no-id", message -> message.getSystemPropertiesBuilder().clearMessageId(),
            "tag", message -> message.getSystemPropertiesBuilder().setTag("a|b"),
            "key", message -> message.getSystemPropertiesBuilder().addKeys(" "),
            "system-property", message -> message.putUserProperties("UNIQ_KEY", "ID"),
            "long-properties", message -> message.putUserProperties("long", "p".repeat(33_000)),
            "empty-body", message -> message.clearBody(),
            "large-body", message -> message.setBody(ByteString.copyFrom(new byte[4 * 1024 * 1024 + 1])),
            "type-of-topic", message -> message.getSystemPropertiesBuilder().setMessageType(MessageType.FIFO).setMessageGroup("order 1"));
        for (var edit : edits.entrySet()) {
            Message.Builder message = Grpc.message(topic, MessageType.NORMAL);
            edit.getValue().accept(message);
            scope.call("wrong/send-" + edit.getKey(), () -> producer.send(message), "offset");
        }
        scope.record("wrong/end-of-no-transaction", producer.commit(topic, "ID", "ID", TransactionSource.SOURCE_CLIENT));
    }

    /** This is no {@link Journey}, because RocketMQ's remoting clients cannot read what its proxy stores. */
    private void gzip(Grpc producer) throws Exception {
        String topic = cluster.topic(name + "-gzip", 1, "NORMAL");
        Message.Builder message = Grpc.message(topic, MessageType.NORMAL);
        ByteString.Output packed = ByteString.newOutput();
        try (GZIPOutputStream out = new GZIPOutputStream(packed)) {
            message.getBody().writeTo(out);
        }
        message.setBody(packed.toByteString()).getSystemPropertiesBuilder().setBodyEncoding(Encoding.GZIP);
        scope.record("gzip/send", producer.send(message));
        Grpc consumer = grpc("gzip");
        consumer.startConsumer(ClientType.SIMPLE_CONSUMER, topic, cluster.group(topic));
        Wait.until("the message", () -> remoting.pull(topic).code() == 0);
        recordEach("gzip/pull", remoting.pull(topic).messages());
        recordEach("gzip/receive", consumer.receiveOnce(Grpc.receiveRequest(topic, topic)));
    }

    private void simpleConsumer() throws Exception {
        Grpc consumer = grpc("simple");
        scope.record("settings/simple-consumer", consumer.startConsumer(ClientType.SIMPLE_CONSUMER, name, group), "port");
        scope.record("heartbeat/consumer", consumer.heartbeat(ClientType.SIMPLE_CONSUMER, group));
        var responses = recordEach("receive", consumer.receiveOnce(Grpc.receiveRequest(name, group)));
        Message message = responses.stream().filter(one -> one.hasMessage()).findFirst().orElseThrow().getMessage();
        scope.record("ack", consumer.ack(group, message));
        Message.Builder forged = message.toBuilder();
        forged.getSystemPropertiesBuilder().setReceiptHandle("nonsense");
        scope.record("wrong/ack-handle", consumer.ack(group, forged.build()));
        scope.record("wrong/change-handle", consumer.release(group, forged.build()));
        scope.record("wrong/dead-letter-handle", consumer.giveUp(group, forged.build()));
        receive("nothing-left", consumer, request -> {});
        receive("wrong/receive-topic", consumer, request -> request.getMessageQueueBuilder().setTopic(Grpc.resource(name + "-unknown")));
        receive("wrong/receive-group", consumer, request -> request.setGroup(Grpc.resource("a b")));
        receive("wrong/receive-invisible-time", consumer, request -> request.setInvisibleDuration(Grpc.seconds(100_000)));
        receive("wrong/receive-sql", consumer, request -> request.setFilterExpression(FilterExpression.newBuilder().setType(FilterType.SQL).setExpression("a >")));
        scope.call("connection", () -> admin.examineConsumerConnectionInfo(group, master));
        scope.record("termination", consumer.stub().notifyClientTermination(NotifyClientTerminationRequest.newBuilder().setGroup(Grpc.resource(group)).build()));
    }

    private void receive(String step, Grpc consumer, Consumer<ReceiveMessageRequest.Builder> edit) throws Exception {
        ReceiveMessageRequest.Builder request = Grpc.receiveRequest(name, group);
        edit.accept(request);
        scope.call(step, () -> consumer.receiveOnce(request));
    }

    private void pushConsumer() throws Exception {
        Grpc consumer = grpc("push");
        String pushGroup = cluster.group(group + "-push");
        scope.record("settings/push-consumer", consumer.startConsumer(ClientType.PUSH_CONSUMER, name, pushGroup), "port");
        assignment("assignment", consumer, pushGroup);
        Message message = last(consumer.receive(name, pushGroup));
        scope.record("change-invisible-time", consumer.release(pushGroup, message));
        scope.record("dead-letter", consumer.giveUp(pushGroup, last(consumer.receive(name, pushGroup))));
    }

    private void fifoConsumer() throws Exception {
        Grpc consumer = grpc("fifo");
        String fifoGroup = cluster.group(group + "-fifo", 3, true);
        scope.record("settings/fifo-consumer", consumer.startConsumer(ClientType.PUSH_CONSUMER, name, fifoGroup), "port");
        assignment("fifo/assignment", consumer, fifoGroup);
        consumer.release(fifoGroup, last(recordEach("fifo/first", consumer.receive(name, fifoGroup))));
        recordEach("fifo/retry", consumer.receive(name, fifoGroup));
    }

    private void assignment(String step, Grpc consumer, String ofGroup) {
        scope.record(step, consumer.stub().queryAssignment(QueryAssignmentRequest.newBuilder().setTopic(Grpc.resource(name))
            .setGroup(Grpc.resource(ofGroup)).setEndpoints(consumer.endpoints).build()), "port");
    }
}
