package differential.scenarios;

import apache.rocketmq.v2.MessageType;
import apache.rocketmq.v2.RecallMessageRequest;
import differential.clients.Cluster;
import differential.clients.Grpc;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.producer.RecallMessageHandle;
import org.apache.rocketmq.remoting.protocol.RequestCode;

/** Timer messages that are recalled, over both protocols. */
final class Recalls extends Scenario {
    private static final int DELAY_MS = 12_000;

    Recalls(Cluster cluster) {
        super(cluster, "recall/timer");
    }

    @Override
    void run() throws Exception {
        cluster.topic(name, 1, "DELAY");
        DefaultMQProducer producer = producer(name);
        Grpc grpc = grpc("producer");
        grpc.startProducer(name);

        var overGrpc = Grpc.message(name, MessageType.DELAY);
        overGrpc.getSystemPropertiesBuilder().setDeliveryTimestamp(Grpc.time(System.currentTimeMillis() + DELAY_MS));
        scope.known().id(overGrpc.getSystemProperties().getMessageId(), "id of gRPC send");
        RecallMessageRequest.Builder request = RecallMessageRequest.newBuilder().setTopic(Grpc.resource(name));
        scope.record("grpc", grpc.stub().recallMessage(request.setRecallHandle(grpc.send(overGrpc).getEntries(0).getRecallHandle()).build()));

        Message recalled = message(name, 0);
        recalled.setDelayTimeMs(DELAY_MS);
        String handle = label("send", producer.send(recalled)).getRecallHandle();
        scope.call("remoting", () -> producer.recallMessage(name, handle));

        // When this later message has come, the recalled ones would have come, too.
        Message kept = message(name, 1);
        kept.setDelayTimeMs(DELAY_MS + 2000);
        label("later send", producer.send(kept));
        recordEach("delivered", remoting.stored(name, 0, 1));

        scope.record("wrong/grpc-handle", grpc.stub().recallMessage(request.setRecallHandle("nonsense").build()));
        String soon = Long.toString(System.currentTimeMillis() + 600_000);
        wrong("too-late", handle);
        wrong("handle", "nonsense");
        wrong("topic", RecallMessageHandle.HandleV1.buildHandle("other", Cluster.SET, soon, "ID"));
        wrong("broker", RecallMessageHandle.HandleV1.buildHandle(name, "other", soon, "ID"));
        wrong("unknown-message", RecallMessageHandle.HandleV1.buildHandle(name, Cluster.SET, soon, "ID"));
    }

    private void wrong(String step, String handle) throws Exception {
        scope.record("wrong/" + step, remoting.call(RequestCode.RECALL_MESSAGE, "producerGroup=raw", "topic=" + name, "recallHandle=" + handle));
    }
}
