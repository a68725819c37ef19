package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Wait;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.IntStream;
import org.apache.rocketmq.remoting.protocol.admin.ConsumeStats;

/** What the consume statistics of a group (208) and of a broker (317) say. */
abstract class Lag extends Scenario {
    static final int MESSAGES = 30;

    Lag(Cluster cluster, String subject) {
        super(cluster, subject);
    }

    void fillTopic() throws Exception {
        cluster.topic(name, 1);
        producer(name).send(IntStream.range(0, MESSAGES).mapToObj(i -> message(name, i)).toList(), Wait.LIMIT_MS);
        remoting.stored(name, 0, MESSAGES);
    }

    void recordLag(String step, String group) throws Exception {
        ConsumeStats stats = admin.examineConsumeStats(master, group, null, Wait.LIMIT_MS);
        scope.record(step, Map.of("lag", stats.computeTotalDiff(), "inflight", stats.computeInflightTotalDiff()));
        scope.record(step + "/of-group", stats, "consumeTps");
        scope.record(step + "/of-topic", admin.examineConsumeStats(master, group, name, Wait.LIMIT_MS), "consumeTps");
        // The order of a group's topics in this response is that of a hash table.
        ConsumeStats ofBroker = new ConsumeStats();
        admin.fetchConsumeStatsInBroker(master, false, Wait.LIMIT_MS).getConsumeStatsList().stream().map(groups -> groups.get(group))
            .filter(Objects::nonNull).flatMap(List::stream).forEach(topic -> ofBroker.getOffsetTable().putAll(topic.getOffsetTable()));
        scope.record(step + "/of-broker", ofBroker.getOffsetTable());
    }
}
