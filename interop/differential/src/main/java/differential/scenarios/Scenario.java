package differential.scenarios;

import differential.clients.Clients;
import differential.clients.Cluster;
import differential.clients.Grpc;
import differential.clients.Remoting;
import differential.observe.Scope;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** A scenario has topics, groups and clients of its own, so that it can run beside the others. It asserts nothing: it only records. */
abstract class Scenario {
    /** A message that is held back gets its first offset in a queue that all scenarios share. */
    static final String SHARED_OFFSET = "queueOffset";

    final Cluster cluster;
    final DefaultMQAdminExt admin;
    final Remoting remoting;
    final String master;
    final Scope scope;
    final Clients clients;
    final String name;

    Scenario(Cluster cluster, String subject) {
        this.cluster = cluster;
        admin = cluster.admin;
        remoting = cluster.remoting;
        master = cluster.master;
        scope = new Scope(subject, master);
        name = scope.name();
        clients = new Clients(cluster, name);
    }

    abstract void run() throws Exception;

    static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    static Message message(String topic, int number) {
        Message message = new Message(topic, "tag", "key" + number + " shared", 7, bytes("body " + number), true);
        message.putUserProperty("colour", "red");
        return message;
    }

    static MessageQueue queue(String topic, int id) {
        return new MessageQueue(topic, Cluster.SET, id);
    }

    DefaultMQProducer producer(String topic) throws Exception {
        return clients.start(new DefaultMQProducer(name + "-producer"), topic);
    }

    Grpc grpc(String role) {
        return new Grpc(cluster, name + "-" + role);
    }

    /** Labels the ids of a send result, so that the recording shows where they appear again. A batch has a list of each. */
    SendResult label(String label, SendResult result) {
        String[] ids = result.getMsgId().split(",");
        for (int i = 0; i < ids.length; i++) {
            scope.known().id(ids[i], "id of " + label + (i == 0 ? "" : " +" + i));
        }
        String[] offsetIds = String.valueOf(result.getOffsetMsgId()).split(",");
        for (int i = 0; i < offsetIds.length; i++) {
            scope.known().offsetId(offsetIds[i], label + (i == 0 ? "" : " +" + i));
        }
        return result;
    }

    <T> List<T> recordEach(String step, List<T> all, String... varying) {
        scope.record(step, all.size());
        for (int i = 0; i < all.size(); i++) {
            scope.record(step + "/" + i, all.get(i), varying);
        }
        return all;
    }

    static <T> T last(List<T> all) {
        return all.get(all.size() - 1);
    }
}
