package differential.scenarios;

import apache.rocketmq.v2.ClientType;
import apache.rocketmq.v2.Message;
import differential.clients.Cluster;
import differential.clients.Grpc;
import differential.clients.Remoting;
import differential.clients.Wait;
import java.util.ArrayList;
import java.util.List;
import org.apache.rocketmq.client.producer.DefaultMQProducer;

/** Another group reads a dead letter that has used up all its tries, and a program parks messages among dead letters. */
final class DeadLetters extends Scenario {
    DeadLetters(Cluster cluster) {
        super(cluster, "dead-letter/used-up");
    }

    @Override
    void run() throws Exception {
        cluster.topic(name, 1);
        String group = cluster.group(name + "-billing");
        String letters = "%DLQ%" + group;
        remoting.send(name, bytes("body 0"), "reconsumeTimes=16", "properties=UNIQ_KEY\u0001ID\u0002");
        scope.record("send-back", remoting.sendBack(group, last(remoting.stored(name, 0, 1)), "delayLevel=-1"));
        recordEach("pull", remoting.stored(letters, 0, 1));
        scope.call("topic", () -> admin.examineTopicConfig(master, letters));
        Wait.until("the route", () -> admin.examineTopicRouteInfo(letters) != null);

        recordEach("pop", remoting.pop(Remoting.popHeader(letters, cluster.group(name + "-pop"))));
        Grpc repair = grpc("repair");
        repair.startConsumer(ClientType.SIMPLE_CONSUMER, letters, cluster.group(name + "-repair"));
        List<Message> received = new ArrayList<>();
        // RocketMQ moves it on to the dead letters of this group, without a delivery.
        Wait.until("a delivery or a move", () -> {
            repair.receiveOnce(Grpc.receiveRequest(letters, name + "-repair")).stream().filter(one -> one.hasMessage())
                .forEach(one -> received.add(one.getMessage()));
            return !received.isEmpty() || !remoting.pull("%DLQ%" + name + "-repair").messages().isEmpty();
        });
        recordEach("grpc", received);

        DefaultMQProducer producer = producer(letters);
        scope.call("parked-batch/send", () -> label("send", producer.send(List.of(message(letters, 0), message(letters, 1)), queue(letters, 0))));
        // RocketMQ responds to a send before it has added the messages to their queue.
        remoting.stored(letters, 0, 3);
        recordEach("parked-batch/pull", remoting.pull(letters, "queueOffset=1").messages());
    }
}
