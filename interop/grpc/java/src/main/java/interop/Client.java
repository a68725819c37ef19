package interop;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientConfigurationBuilder;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.SendReceipt;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/** One side of a test; see README.md for the arguments and the lines. */
public final class Client {
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    private static final int START_ATTEMPTS = 3;

    static synchronized void say(Object... words) {
        StringBuilder line = new StringBuilder();
        for (Object word : words) {
            line.append(line.length() == 0 ? "" : " ").append(word);
        }
        System.out.println(line);
    }

    static ClientConfiguration configuration() throws Exception {
        ClientConfigurationBuilder builder = ClientConfiguration.newBuilder()
            .setEndpoints(System.getenv("ENDPOINTS"))
            .setRequestTimeout(Duration.ofSeconds(3));
        if (System.getenv("ACCESS_KEY") != null) {
            builder.setCredentialProvider(
                new StaticSessionCredentialsProvider(System.getenv("ACCESS_KEY"), System.getenv("SECRET_KEY")));
        }
        boolean tls = !System.getenv().getOrDefault("RAFTMQ_TLS", "").matches("|false");
        try {
            // 5.0.5 and later; before, it is always TLS.
            ClientConfigurationBuilder.class.getMethod("enableSsl", boolean.class).invoke(builder, tls);
        } catch (NoSuchMethodException e) {
            // It stays on.
        }
        return builder.build();
    }

    /** A JVM loads gRPC and TLS within the 3 s of its first request, and on a busy machine that alone takes longer. */
    static <T> T start(Callable<T> build) throws Exception {
        for (int attempt = 1; ; attempt++) {
            try {
                return build.call();
            } catch (IllegalStateException e) {
                if (attempt == START_ATTEMPTS || !String.valueOf(e.getCause()).contains("DEADLINE_EXCEEDED")) {
                    throw e;
                }
                System.err.println("starting again after " + e.getCause());
            }
        }
    }

    public static void main(String[] args) throws Exception {
        AutoCloseable client = args[0].equals("produce")
            ? produce(args[1], args[2], Integer.parseInt(args[3]), Long.parseLong(args[4]))
            : consume(args[1], args[2]);
        while (System.in.read() >= 0) {
            // Until the other side of the pipe is closed.
        }
        client.close();
        System.exit(0);
    }

    static Producer produce(String kind, String topic, int count, long pause) throws Exception {
        Producer producer = start(PROVIDER.newProducerBuilder()
            .setClientConfiguration(configuration())
            .setTopics(topic)
            .setTransactionChecker(view -> number(view) % 2 == 0
                ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK)::build);
        say("ready");
        for (int i = 0; i < count; i++) {
            MessageBuilder builder = PROVIDER.newMessageBuilder()
                .setTopic(topic).setTag("t" + i % 3).setKeys("k" + i).addProperty("n", "" + i)
                .setBody(("body " + i).getBytes(StandardCharsets.UTF_8));
            if (kind.equals("fifo")) {
                builder.setMessageGroup("g" + i % 4);
            }
            long due = 0;
            if (kind.equals("delay") || kind.equals("recall")) {
                due = System.currentTimeMillis() + 3000;
                builder.setDeliveryTimestamp(due);
            }
            send(producer, kind, topic, i, due, builder.build());
            Thread.sleep(pause);
        }
        say("end");
        return producer;
    }

    static void send(Producer producer, String kind, String topic, int i, long due, Message message)
        throws Exception {
        while (true) {
            long begun = System.currentTimeMillis();
            try {
                if (kind.equals("transaction")) {
                    Transaction transaction = producer.beginTransaction();
                    producer.send(message, transaction);
                    if (i % 3 == 0) {
                        transaction.commit();
                    } else if (i % 3 == 1) {
                        transaction.rollback();
                    }
                } else {
                    SendReceipt receipt = producer.send(message);
                    if (kind.equals("recall") && i % 2 == 1) {
                        recall(producer, topic, receipt);
                    }
                }
                say("sent", i, begun, System.currentTimeMillis(), due);
                return;
            } catch (Exception e) {
                say("failed", i, System.currentTimeMillis(), e);
                Thread.sleep(50);
            }
        }
    }

    /** 5.0.8 and later. */
    static void recall(Producer producer, String topic, SendReceipt receipt) throws Exception {
        Object handle = SendReceipt.class.getMethod("getRecallHandle").invoke(receipt);
        Producer.class.getMethod("recallMessage", String.class, String.class).invoke(producer, topic, handle);
    }

    static int number(MessageView view) {
        return Integer.parseInt(text(view).split(" ")[1]);
    }

    static String text(MessageView view) {
        ByteBuffer body = view.getBody();
        return StandardCharsets.UTF_8.decode(body).toString();
    }

    static AutoCloseable consume(String topic, String group) throws Exception {
        List<Integer> attempted = Collections.synchronizedList(new java.util.ArrayList<>());
        AutoCloseable consumer = start(PROVIDER.newPushConsumerBuilder()
            .setClientConfiguration(configuration())
            .setConsumerGroup(group)
            .setSubscriptionExpressions(Collections.singletonMap(topic, FilterExpression.SUB_ALL))
            .setMessageListener(view -> {
                int i = number(view);
                boolean fails = i % 20 == 7 && !attempted.contains(i);
                attempted.add(i);
                say("got", i, view.getTag().orElse("-"), String.join(",", view.getKeys()),
                    view.getProperties().get("n"), view.getDeliveryAttempt(), System.currentTimeMillis(),
                    fails ? "fails" : "done");
                return fails ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
            })::build);
        say("ready");
        return consumer;
    }

    private Client() {
    }
}
