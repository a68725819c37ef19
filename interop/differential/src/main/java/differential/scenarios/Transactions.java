package differential.scenarios;

import apache.rocketmq.v2.ClientType;
import apache.rocketmq.v2.MessageType;
import apache.rocketmq.v2.TransactionSource;
import differential.clients.Cluster;
import differential.clients.Grpc;
import differential.clients.Wait;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.topic.TopicValidator;

/** Transactions that are rolled back, given up, or checked over gRPC. Committed ones are a {@link Journey}. */
final class Transactions extends Scenario {
    Transactions(Cluster cluster) {
        super(cluster, "transaction/open");
    }

    @Override
    void run() throws Exception {
        scope.parts(Map.of("given-up", this::givenUp, "grpc", this::checkedOverGrpc));
    }

    private void givenUp() throws Exception {
        String topic = cluster.topic(name + "-given-up", 1);
        TransactionMQProducer producer = undecidedProducer(topic);
        scope.record("rolled-back/send", label("rolled back send", producer.sendMessageInTransaction(message(topic, 1), LocalTransactionState.ROLLBACK_MESSAGE)),
            SHARED_OFFSET);
        label("send", producer.sendMessageInTransaction(message(topic, 0), LocalTransactionState.UNKNOW));
        List<MessageExt> givenUp = Wait.atMost(() -> remoting.pull(TopicValidator.RMQ_SYS_TRANS_CHECK_MAX_TIME_TOPIC).messages().stream()
            .filter(message -> topic.equals(message.getProperty("REAL_TOPIC"))).toList(), found -> !found.isEmpty());
        recordEach("given-up/stored", givenUp, SHARED_OFFSET);
        scope.record("given-up/delivered", remoting.pull(topic).messages());
        scope.call("given-up/topic", () -> admin.examineTopicConfig(master, TopicValidator.RMQ_SYS_TRANS_CHECK_MAX_TIME_TOPIC));
    }

    private TransactionMQProducer undecidedProducer(String topic) throws Exception {
        TransactionMQProducer producer = new TransactionMQProducer(topic);
        AtomicInteger checks = new AtomicInteger();
        producer.setTransactionListener(new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(Message message, Object state) {
                return (LocalTransactionState) state;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                scope.record("given-up/check/" + checks.incrementAndGet(), message, SHARED_OFFSET);
                return LocalTransactionState.UNKNOW;
            }
        });
        return clients.start(producer, topic);
    }

    private void checkedOverGrpc() throws Exception {
        String topic = cluster.topic(name + "-grpc", 1, "TRANSACTION");
        Grpc producer = grpc("producer");
        producer.startProducer(topic);
        producer.heartbeat(ClientType.PRODUCER, null);
        Wait.until("the broker to know the producer", () -> remoting.api.getProducerConnectionList(master, topic, Wait.LIMIT_MS) != null);
        var message = Grpc.message(topic, MessageType.TRANSACTION);
        String id = message.getSystemProperties().getMessageId();
        scope.known().id(id, "id of send");
        producer.send(message);
        var check = Wait.next("a check", producer.commands);
        scope.record("grpc/check", check, "queue_offset");
        scope.record("grpc/commit",
            producer.commit(topic, id, check.getRecoverOrphanedTransactionCommand().getTransactionId(), TransactionSource.SOURCE_SERVER_CHECK));
        recordEach("grpc/delivered", remoting.stored(topic, 0, 1));
    }
}
