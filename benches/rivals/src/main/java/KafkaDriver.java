import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.function.Consumer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Kafka's own client, whose defaults are acks=all and idempotence. Each load has a new topic. mqcompare bounds the waits. */
public final class KafkaDriver extends Driver {
    private static final short REPLICAS = 3;
    /** Each node leads three. */
    private static final int PARTITIONS = 9;
    private static final int POLL_MS = 20;

    private Admin admin;
    private KafkaProducer<byte[], byte[]> producer;
    private String topic;

    public static void main(String[] args) {
        new KafkaDriver().serve();
    }

    @Override
    void open(String addresses, String name, int batch) throws Exception {
        topic = name + "-" + System.nanoTime();
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", addresses, "metric.reporters", "", "enable.metrics.push", false));
        admin = Admin.create(settings);
        while (admin.describeCluster().nodes().get().size() < REPLICAS) Thread.sleep(POLL_MS);
        admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, REPLICAS))).all().get();
        while (!allInSync()) Thread.sleep(POLL_MS);

        settings.put("batch.size", 256 << 10);
        settings.put("send.buffer.bytes", -1);
        // The default would add 5 ms to each single message. Messages that wait still share a request.
        if (batch == 1) settings.put("linger.ms", 0);
        producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        // A follower begins to fetch a new partition only after its current fetch, so each partition is used once before the load.
        for (int partition = 0; partition < PARTITIONS; partition++) producer.send(new ProducerRecord<>(topic, partition, null, new byte[1]));
        producer.flush();
    }

    private boolean allInSync() throws Exception {
        try {
            var partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
            return partitions.stream().allMatch(partition -> partition.isr().size() == REPLICAS);
        } catch (ExecutionException e) {
            if (e.getCause() instanceof RetriableException) return false;
            throw e;
        }
    }

    @Override
    void close() throws Exception {
        producer.close();
        admin.deleteTopics(List.of(topic)).all().get();
        admin.close();
    }

    @Override
    int messagesPerCall(int batch) {
        return 1;
    }

    @Override
    void send(byte[] body, int messages, Consumer<Throwable> done) {
        producer.send(new ProducerRecord<>(topic, body), (metadata, error) -> done.accept(error));
    }

    @Override
    void sendAndWait(byte[] body) throws Exception {
        producer.send(new ProducerRecord<>(topic, body)).get();
    }
}
