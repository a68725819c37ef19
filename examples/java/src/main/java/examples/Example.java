package examples;

import java.nio.charset.StandardCharsets;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.remoting.exception.RemotingException;
import org.apache.rocketmq.remoting.protocol.ResponseCode;

/** What the programs have in common: settings, sends that are tried again, and waiting for what was sent. */
final class Example {
    /** Part of every text that is sent: topics keep their names, so they may hold messages of earlier runs. */
    static final String RUN = Long.toString(System.currentTimeMillis(), 36);

    /** Signs requests as the user in $ACCESS_KEY and $SECRET_KEY. It is null for a cluster without users. */
    static final AclClientRPCHook USER = System.getenv("ACCESS_KEY") == null ? null
        : new AclClientRPCHook(new SessionCredentials(System.getenv("ACCESS_KEY"), System.getenv("SECRET_KEY")));

    /** Longer than a broker set needs to elect a new master. */
    private static final long RETRY_SECONDS = 30;

    /** Answers that will be others soon: there is no master, or it has too much to do. */
    private static final Set<Integer> PASSING =
        Set.of(ResponseCode.SYSTEM_ERROR, ResponseCode.SYSTEM_BUSY, ResponseCode.SERVICE_NOT_AVAILABLE);

    /** Longer than a consumer needs that joins its group at a bad moment: it looks for queues every 20 s. */
    static final long RECEIVE_SECONDS = 90;

    private Example() {}

    /** The settings of every producer and consumer. */
    static <C extends ClientConfig> C configured(C client) {
        client.setNamesrvAddr(System.getenv().getOrDefault("NAMESRV_ADDR", "127.0.0.1:9876"));
        // A client learns of a new master when it next asks the name server for the route, by default every 30 s.
        client.setPollNameServerInterval(1_000);
        return client;
    }

    static Message message(String topic, String text) {
        return new Message(topic, text.getBytes(StandardCharsets.UTF_8));
    }

    static String text(Message message) {
        return new String(message.getBody(), StandardCharsets.UTF_8);
    }

    /**
     * Sends until the cluster has the message: sends fail while a broker set elects a new master. One that failed may
     * have been stored all the same, so a message can come twice, and consumers must bear it.
     */
    static <T> T retried(Callable<T> send) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(RETRY_SECONDS);
        while (true) {
            try {
                return send.call();
            } catch (MQClientException | MQBrokerException | RemotingException e) {
                boolean refused = e instanceof MQBrokerException answer && !PASSING.contains(answer.getResponseCode());
                if (refused || System.nanoTime() > end) {
                    throw e;
                }
                Thread.sleep(100);
            }
        }
    }

    /** Starts a consumer that collects texts, for programs about something else than consuming. */
    static void collect(DefaultMQPushConsumer consumer, String topic, Collection<String> received)
        throws MQClientException {
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(message -> received.add(text(message)));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
    }

    /** Waits until everything that was sent is among what was received. */
    static void await(Collection<String> sent, Collection<String> received) throws InterruptedException {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(RECEIVE_SECONDS);
        while (!received.containsAll(sent)) {
            List<String> missing = sent.stream().filter(text -> !received.contains(text)).toList();
            check(System.nanoTime() < end, "not received within " + RECEIVE_SECONDS + " s: " + missing);
            Thread.sleep(20);
        }
    }

    /** Ends the program with a reason unless all is as it should be. */
    static void check(boolean good, String reason) {
        if (!good) {
            throw new IllegalStateException(reason);
        }
    }
}
