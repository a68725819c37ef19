package differential.scenarios;

import apache.rocketmq.v2.Message;
import apache.rocketmq.v2.MessageType;
import apache.rocketmq.v2.SendMessageResponse;
import apache.rocketmq.v2.TransactionSource;
import differential.clients.Cluster;
import differential.clients.Grpc;
import java.util.List;

/** The kinds of messages that a gRPC producer sends. */
final class GrpcKinds {
    private interface Edit {
        void apply(Journey journey, Message.Builder message);
    }

    private GrpcKinds() {}

    static List<Journey> all(Cluster cluster) {
        return List.of(
            kind(cluster, "grpc-transaction", MessageType.TRANSACTION, (journey, message) -> {}),
            kind(cluster, "grpc-delay", MessageType.DELAY, GrpcKinds::delay),
            kind(cluster, "grpc-normal", MessageType.NORMAL, (journey, message) -> message.getSystemPropertiesBuilder().setTraceContext("00-trace-span-01")),
            kind(cluster, "grpc-fifo", MessageType.FIFO, (journey, message) -> message.getSystemPropertiesBuilder().setMessageGroup("order 1")));
    }

    private static Journey kind(Cluster cluster, String kind, MessageType type, Edit edit) {
        return new Journey(cluster, kind, type.name(), 1, journey -> {
            Grpc producer = journey.grpc("producer");
            producer.startProducer(journey.name);
            Message.Builder message = Grpc.message(journey.name, type);
            edit.apply(journey, message);
            String id = message.getSystemProperties().getMessageId();
            journey.scope.known().id(id, "id of send");
            SendMessageResponse response = producer.send(message);
            if (type == MessageType.DELAY || type == MessageType.TRANSACTION) {
                // The offset is in a shared queue. If it happened to be 0, protobuf would leave the field out.
                journey.scope.record("send", response.toBuilder().setEntries(0, response.getEntries(0).toBuilder().setOffset(1)).build(), "offset");
            } else {
                journey.scope.record("send", response);
            }
            if (type == MessageType.TRANSACTION) {
                journey.scope.record("commit", producer.commit(journey.name, id, response.getEntries(0).getTransactionId(), TransactionSource.SOURCE_CLIENT));
            }
        });
    }

    private static void delay(Journey journey, Message.Builder message) {
        long time = System.currentTimeMillis() + 5000;
        message.getSystemPropertiesBuilder().setDeliveryTimestamp(Grpc.time(time));
        journey.scope.known().time("TIMER_DELIVER_MS|delivery_timestamp$", time, time, "time as sent");
    }
}
