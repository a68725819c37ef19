package differential.scenarios;

import differential.clients.Cluster;
import differential.clients.Remoting;
import differential.clients.Wait;
import java.util.List;
import org.apache.rocketmq.common.message.MessageExt;

/** The lag of a group that pops, while one slow message is in flight, waits for its retry, and is finished. */
final class PopLag extends Lag {
    PopLag(Cluster cluster) {
        super(cluster, "lag/pop");
    }

    @Override
    void run() throws Exception {
        fillTopic();
        String group = cluster.group(name + "-group");
        List<MessageExt> popped = popAll(group);
        recordLag("all-in-flight", group);
        for (MessageExt message : popped.subList(1, MESSAGES)) {
            remoting.ack(group, message);
        }
        recordLag("slow-message", group);
        remoting.release(group, popped.get(0));
        remoting.stored("%RETRY%" + group + "_" + name, 0, 1);
        recordLag("waiting-retry", group);
        MessageExt retry = last(popAll(group));
        recordLag("retry-in-flight", group);
        remoting.ack(group, retry);
        recordLag("finished", group);
    }

    /** RocketMQ may respond to a pop before it has moved the offset. */
    private List<MessageExt> popAll(String group) throws Exception {
        List<MessageExt> popped = remoting.pop(Remoting.popHeader(name, group));
        Wait.until("the offsets of the pop", () -> admin.examineConsumeStats(master, group, null, Wait.LIMIT_MS).getOffsetTable().values().stream()
            .allMatch(row -> row.getPullOffset() == row.getBrokerOffset()));
        return popped;
    }
}
