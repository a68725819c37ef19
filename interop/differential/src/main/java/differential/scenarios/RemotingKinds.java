package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Wait;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.compression.CompressionType;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageAccessor;
import org.apache.rocketmq.common.message.MessageClientIDSetter;
import org.apache.rocketmq.common.message.MessageExt;

/** The kinds of messages that Java's remoting producer sends. */
final class RemotingKinds {
    private static final int BATCH = 3;

    private RemotingKinds() {}

    static List<Journey> all(Cluster cluster) {
        return List.of(
            new Journey(cluster, "transaction-checked", "TRANSACTION", 1, journey -> transaction(journey, 2)),
            new Journey(cluster, "transaction", "TRANSACTION", 1, journey -> transaction(journey, 0)),
            new Journey(cluster, "delay-level", "DELAY", 1, held(message -> message.setDelayTimeLevel(2))),
            new Journey(cluster, "delay-level-99", "DELAY", 1, held(message -> message.setDelayTimeLevel(99))),
            new Journey(cluster, "timer-sec", "DELAY", 1, held(message -> message.setDelayTimeSec(2))),
            new Journey(cluster, "timer-ms", "DELAY", 1, held(message -> message.setDelayTimeMs(2000))),
            new Journey(cluster, "timer-at", "DELAY", 1, journey -> deliverIn(journey, 4000)),
            new Journey(cluster, "timer-past", "DELAY", 1, journey -> deliverIn(journey, -60_000)),
            new Journey(cluster, "batch", "NORMAL", BATCH, RemotingKinds::batch),
            new Journey(cluster, "auto-batch", "NORMAL", BATCH, RemotingKinds::autoBatch),
            new Journey(cluster, "plain", "NORMAL", 1, single(message -> message.putUserProperty("größe", "大 = x"))),
            new Journey(cluster, "one-way", "NORMAL", 1, RemotingKinds::oneWay),
            new Journey(cluster, "ordered", "FIFO", 1, single(message -> MessageAccessor.putProperty(message, "__SHARDINGKEY", "order 1"))),
            new Journey(cluster, "priority", "PRIORITY", 1, single(message -> message.setPriority(3))),
            new Journey(cluster, "zlib", "NORMAL", 1, compressed(CompressionType.ZLIB)),
            new Journey(cluster, "lz4", "NORMAL", 1, compressed(CompressionType.LZ4)),
            new Journey(cluster, "zstd", "NORMAL", 1, compressed(CompressionType.ZSTD)));
    }

    private static Journey.Sender single(Consumer<Message> edit) {
        return journey -> journey.scope.record("send", send(journey, journey.producer(journey.name), edit));
    }

    private static Journey.Sender held(Consumer<Message> edit) {
        return journey -> {
            SendResult result = send(journey, journey.producer(journey.name), edit);
            journey.scope.record("send", result, Scenario.SHARED_OFFSET);
            journey.scope.call("held", () -> journey.admin.viewMessage(journey.name, result.getOffsetMsgId()), Scenario.SHARED_OFFSET);
        };
    }

    private static SendResult send(Journey journey, DefaultMQProducer producer, Consumer<Message> edit) throws Exception {
        Message message = Scenario.message(journey.name, 0);
        edit.accept(message);
        return journey.label("send", producer.send(message, (queues, sent, argument) -> queues.get(0), null));
    }

    private static void deliverIn(Journey journey, long ms) throws Exception {
        held(message -> {
            message.setDeliverTimeMs(System.currentTimeMillis() + ms);
            journey.scope.known().time("TIMER_DELIVER_MS|delivery_timestamp$", message.getDeliverTimeMs(), message.getDeliverTimeMs(), "time as sent");
        }).send(journey);
    }

    private static Journey.Sender compressed(CompressionType type) {
        return journey -> {
            DefaultMQProducer producer = journey.producer(journey.name);
            producer.setCompressType(type);
            journey.scope.record("send", send(journey, producer, message -> message.setBody(Scenario.bytes("body ".repeat(2000)))));
        };
    }

    /** This message has no tag, key or property of its own either. */
    private static void oneWay(Journey journey) throws Exception {
        Message message = new Message(journey.name, Scenario.bytes("body 0"));
        journey.producer(journey.name).sendOneway(message);
        journey.scope.known().id(MessageClientIDSetter.getUniqID(message), "id of send");
    }

    private static void batch(Journey journey) throws Exception {
        List<Message> messages = new ArrayList<>();
        for (int i = 0; i < BATCH; i++) {
            messages.add(Scenario.message(journey.name, i));
        }
        journey.scope.record("send", journey.label("send", journey.producer(journey.name).send(messages, Wait.LIMIT_MS)));
    }

    /** The batch is sent when the last message fills it, so that its content does not depend on timing. */
    private static void autoBatch(Journey journey) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer(journey.name + "-producer");
        producer.setAutoBatch(true);
        producer.batchMaxDelayMs(Wait.LIMIT_MS);
        producer.batchMaxBytes(BATCH * Scenario.message(journey.name, 0).getBody().length - 1);
        journey.clients.start(producer, journey.name);
        List<CompletableFuture<SendResult>> results = new ArrayList<>();
        for (int i = 0; i < BATCH; i++) {
            CompletableFuture<SendResult> result = new CompletableFuture<>();
            results.add(result);
            producer.send(Scenario.message(journey.name, i), new SendCallback() {
                @Override
                public void onSuccess(SendResult sent) {
                    result.complete(sent);
                }

                @Override
                public void onException(Throwable e) {
                    result.completeExceptionally(e);
                }
            });
        }
        for (int i = 0; i < BATCH; i++) {
            journey.scope.record("send/" + i, journey.label(i == 0 ? "send" : "send +" + i, results.get(i).get(Wait.LIMIT_MS, TimeUnit.MILLISECONDS)));
        }
    }

    /** Commits at the given check, or at once with 0. */
    private static void transaction(Journey journey, int committingCheck) throws Exception {
        TransactionMQProducer producer = new TransactionMQProducer(journey.name + "-producer");
        producer.setTransactionListener(new TransactionListener() {
            private int checks;

            @Override
            public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
                journey.scope.record("local-transaction", message);
                return committingCheck == 0 ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.UNKNOW;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                if (!message.getTopic().equals(journey.name)) {
                    // RocketMQ takes a committed message that is sent on for a new transaction.
                    return LocalTransactionState.COMMIT_MESSAGE;
                }
                if (++checks <= committingCheck) {
                    journey.scope.record("check/" + checks, message, Scenario.SHARED_OFFSET);
                }
                return checks == committingCheck ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.UNKNOW;
            }
        });
        journey.clients.start(producer, journey.name);
        journey.scope.record("send", journey.label("send", producer.sendMessageInTransaction(Scenario.message(journey.name, 0), null)), Scenario.SHARED_OFFSET);
    }
}
