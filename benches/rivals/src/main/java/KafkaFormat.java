import kafka.tools.StorageTool;
import org.apache.kafka.common.Uuid;

/** KafkaFormat PROPERTIES...: runs "kafka-storage format" for all nodes of a new cluster in one JVM. */
public final class KafkaFormat {
    public static void main(String[] files) {
        String cluster = Uuid.randomUuid().toString();
        for (String file : files) {
            String[] command = {"format", "--cluster-id=" + cluster, "-c", file};
            if (StorageTool.execute(command, System.err) != 0) System.exit(1);
        }
    }
}
