package interop;

import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/**
 * A steady load while something outside kills the leader: every message that was acknowledged must be consumed, at the very
 * queue offset of its acknowledgement. Producers send numbered messages and try a failed number again, as an application
 * does, until it is acknowledged; a push consumer reads all along. Prints RUNNING when both are under way. In an ordered load each
 * thread sends to a queue of its own, and its messages come in their order.
 */
final class Failover implements Scenario {
    private static final int QUEUES = 8;
    /** How long a number may still be tried after the end of the run, s. Above the 30 s of a default route poll. */
    private static final int LAST_TRIES_S = 60;
    private static final int DRAIN_S = 90;
    /** The share of rate x seconds that must be acknowledged: with 30 s polling half of the run may pass without a leader. */
    private static final double PLAUSIBLE = 0.2;

    /** Pauses from this length on are printed, ms. */
    private static final int MIN_PAUSE_MS = 150;
    private static final int DEFAULT_HEARTBEAT_MS = 30_000;

    /** The load ends earlier when the file $STOP_FILE appears. */
    private int seconds;
    private volatile long endNs;
    /** When each queue had its last acknowledgement, and its last delivery. */
    private final Map<String, Long> lastMs = new ConcurrentHashMap<>();
    private final int threads;
    private final double rate;
    private final int pollMs;
    private final String topic;
    private final String group;
    private final Kind kind;

    private final AtomicLong next = new AtomicLong();
    /** Position and id of each acknowledgement, to its number. */
    private final Map<String, Long> acked = new ConcurrentHashMap<>();
    private final Set<String> positions = ConcurrentHashMap.newKeySet();
    private final AtomicLong sameOffset = new AtomicLong();
    private final Map<String, AtomicLong> errors = new ConcurrentHashMap<>();
    private final AtomicLong failed = new AtomicLong();
    private final AtomicLong abandoned = new AtomicLong();
    private final AtomicLong lastAckNs = new AtomicLong();
    private final AtomicLong gapNs = new AtomicLong();
    private final Set<String> consumed = ConcurrentHashMap.newKeySet();
    private final Set<Long> numbers = ConcurrentHashMap.newKeySet();
    private final AtomicLong deliveries = new AtomicLong();
    private final AtomicLong corrupt = new AtomicLong();
    /** The last number of each thread that came. */
    private final Map<String, Long> lastOf = new ConcurrentHashMap<>();
    private final AtomicLong outOfOrder = new AtomicLong();
    private final AtomicLong lastDeliveryNs = new AtomicLong();
    private final AtomicLong deliveryGapNs = new AtomicLong();
    /** The greatest age of a message when it came. */
    private final AtomicLong oldestMs = new AtomicLong();
    /** Pauses of the consumer count for messages of this time. */
    private volatile long runningMs = Long.MAX_VALUE;
    private volatile long endMs = Long.MAX_VALUE;

    private enum Kind {
        PLAIN,
        /** The consumer owns no queue. What it does not acknowledge in time it gets again from elsewhere, so numbers count, not positions. */
        POP,
        ORDERED,
        /** Each thread sends to a queue of its own, on all sets in turn. The consumer is a plain one. Prints the pauses of each queue. */
        QUEUES
    }

    private Failover(int seconds, int threads, double rate, int pollMs, String topic, String group, Kind kind) {
        this.seconds = seconds;
        this.threads = threads;
        this.rate = rate;
        this.pollMs = pollMs;
        this.topic = topic;
        this.group = group;
        this.kind = kind;
    }

    /** SECONDS THREADS RATE POLL_MS TOPIC GROUP [pop|ordered|queues]; the rate is that of all threads together, per second. */
    static Failover parse(String[] a) {
        if (a.length != 6 && a.length != 7) {
            System.err.println("usage: failover SECONDS THREADS RATE POLL_MS TOPIC GROUP [pop|ordered|queues]");
            System.exit(2);
        }
        Kind kind = a.length == 6 ? Kind.PLAIN : Kind.valueOf(a[6].toUpperCase(Locale.ROOT));
        return new Failover(Integer.parseInt(a[0]), Integer.parseInt(a[1]), Double.parseDouble(a[2]), Integer.parseInt(a[3]), a[4], a[5], kind);
    }

    @Override
    public String run(Env env) throws Exception {
        if (kind != Kind.QUEUES) {
            Line.createTopic(env.producer(), Env.CREATE_KEY, topic, QUEUES);
            Check.until(30, () -> env.producer().fetchPublishMessageQueues(topic).size() >= QUEUES, "route of %s", topic);
        }
        DefaultMQProducer producer = new DefaultMQProducer(group + "-producer", Env.user());
        producer.setNamesrvAddr(Env.namesrv());
        producer.setInstanceName(Env.instance());
        producer.setPollNameServerInterval(pollMs);
        producer.start();
        env.closing(producer::shutdown);
        consume(env);

        long t0 = System.nanoTime();
        lastAckNs.set(t0);
        endNs = t0 + seconds * 1_000_000_000L;
        endMs = System.currentTimeMillis() + seconds * 1_000L;
        List<Thread> workers = new ArrayList<>();
        for (int i = 0; i < threads; i++) {
            int thread = i;
            Thread t = new Thread(() -> produce(producer, thread), "produce-" + i);
            t.start();
            workers.add(t);
        }
        Check.until(60, () -> acked.size() >= threads * 5 && !consumed.isEmpty(), "first messages through");
        runningMs = System.currentTimeMillis();
        System.out.println("RUNNING");
        System.out.flush();
        awaitStopFile(t0);
        for (Thread t : workers) {
            t.join();
        }
        try {
            Check.until(DRAIN_S, () -> acked.entrySet().stream().allMatch(this::arrived), "all consumed");
        } catch (Check.Failed e) {
            System.err.println("the last acknowledged messages were not consumed within " + DRAIN_S + " s");
        }
        return report();
    }

    private void awaitStopFile(long startNs) throws InterruptedException {
        String file = System.getenv("STOP_FILE");
        while (file != null && System.nanoTime() < endNs) {
            if (Files.exists(Path.of(file))) {
                endNs = System.nanoTime();
                endMs = System.currentTimeMillis();
                seconds = (int) ((endNs - startNs) / 1_000_000_000L);
            }
            Thread.sleep(100);
        }
    }

    private void notePause(String side, String broker, int queue) {
        long now = System.currentTimeMillis();
        Long before = kind == Kind.QUEUES ? lastMs.put(side + " " + broker + "/" + queue, now) : null;
        if (before != null && now - before >= MIN_PAUSE_MS) {
            System.out.println("PAUSE " + side + " " + before + " " + now + " " + broker + "/" + queue);
        }
    }

    private String report() {
        List<String> lost = acked.entrySet().stream().filter(e -> !arrived(e)).map(Map.Entry::getKey).sorted().toList();
        lost.stream().limit(20).forEach(k -> System.err.println("lost: number " + acked.get(k) + " at " + k));
        new TreeMap<>(errors).forEach((k, v) -> System.err.printf("%8d x %s%n", v.get(), k));
        String line = String.format("poll_ms=%d acked=%d consumed=%d lost=%d duplicated=%d longest_gap_ms=%d longest_delivery_gap_ms=%d oldest_ms=%d"
                + " failed_sends=%d abandoned=%d",
            pollMs, acked.size(), numbers.size(), lost.size(), deliveries.get() - numbers.size(), gapNs.get() / 1_000_000,
            deliveryGapNs.get() / 1_000_000, oldestMs.get(), failed.get(), abandoned.get());
        Check.that(lost.isEmpty(), "acknowledged messages are lost: %s", line);
        Check.that(sameOffset.get() == 0, "%d acknowledgements of one and the same queue offset: %s", sameOffset.get(), line);
        Check.that(corrupt.get() == 0, "%d messages whose body is not that of their key: %s", corrupt.get(), line);
        Check.that(outOfOrder.get() == 0, "%d messages came after later ones: %s", outOfOrder.get(), line);
        Check.that(acked.size() >= PLAUSIBLE * rate * seconds, "too few acknowledged of %.0f: %s", rate * seconds, line);
        return line;
    }

    private boolean arrived(Map.Entry<String, Long> sent) {
        return kind == Kind.POP ? numbers.contains(sent.getValue()) : consumed.contains(sent.getKey());
    }

    private void produce(DefaultMQProducer producer, int thread) {
        long due = System.nanoTime();
        while (System.nanoTime() < endNs) {
            LockSupport.parkNanos(due - System.nanoTime());
            due = Math.max(due, System.nanoTime() - 100_000_000L) + (long) (1e9 * threads / rate);
            long number = next.getAndIncrement();
            while (!attempt(producer, thread, number)) {
                if (System.nanoTime() > endNs + LAST_TRIES_S * 1_000_000_000L) {
                    abandoned.incrementAndGet();
                    break;
                }
                LockSupport.parkNanos(ThreadLocalRandom.current().nextLong(10_000_000L, 100_000_000L));
            }
        }
    }

    private boolean attempt(DefaultMQProducer producer, int thread, long number) {
        try {
            Message m = new Message(topic, "failover", "n" + number, body(number));
            m.putUserProperty("thread", String.valueOf(thread));
            SendResult r = kind == Kind.ORDERED || kind == Kind.QUEUES
                ? producer.send(m, (queues, message, arg) -> queueOf(queues, thread), null) : producer.send(m);
            if (r.getSendStatus() != SendStatus.SEND_OK) {
                failure("status " + r.getSendStatus());
                return false;
            }
            String position = r.getMessageQueue().getBrokerName() + "/" + r.getMessageQueue().getQueueId() + "/" + r.getQueueOffset();
            if (!positions.add(position)) {
                sameOffset.incrementAndGet();
            }
            notePause("producer", r.getMessageQueue().getBrokerName(), r.getMessageQueue().getQueueId());
            acked.put(position + "/" + r.getMsgId(), number);
            long now = System.nanoTime();
            long before = lastAckNs.getAndSet(now);
            gapNs.accumulateAndGet(now - before, Math::max);
            return true;
        } catch (Exception e) {
            failure(e.getClass().getSimpleName() + ": " + String.valueOf(e.getMessage()).lines().findFirst().orElse("").replaceAll("[0-9]+", "#"));
            return false;
        }
    }

    private MessageQueue queueOf(List<MessageQueue> queues, int thread) {
        if (kind == Kind.QUEUES) {
            return queues.stream().sorted().toList().get(thread % queues.size());
        }
        return queues.stream().filter(q -> q.getQueueId() == thread % QUEUES).min(Comparator.naturalOrder()).orElseThrow();
    }

    private void failure(String what) {
        failed.incrementAndGet();
        errors.computeIfAbsent(what.substring(0, Math.min(160, what.length())), k -> new AtomicLong()).incrementAndGet();
    }

    private static byte[] body(long number) {
        return ("number " + number + " " + "x".repeat(100)).getBytes(StandardCharsets.UTF_8);
    }

    private void consume(Env env) throws Exception {
        DefaultMQPushConsumer c = env.push(group);
        if (kind == Kind.POP) {
            DefaultMQAdminExt admin = env.admin();
            for (MessageQueue q : env.queues(topic)) {
                String broker = env.masterOf(admin, q);
                Line.createGroup(admin, broker, group);
                Line.popMode(admin, broker, topic, group);
            }
            Line.serverRebalance(c);
        }
        if (kind == Kind.QUEUES) {
            c.setHeartbeatBrokerInterval(DEFAULT_HEARTBEAT_MS);
        }
        c.setPollNameServerInterval(pollMs);
        c.subscribe(topic, "*");
        if (kind == Kind.ORDERED) {
            c.registerMessageListener((MessageListenerOrderly) (msgs, context) -> {
                msgs.forEach(this::take);
                return ConsumeOrderlyStatus.SUCCESS;
            });
        } else {
            c.registerMessageListener((MessageListenerConcurrently) (msgs, context) -> {
                msgs.forEach(this::take);
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
        }
        Env.start(c);
    }

    private void take(MessageExt m) {
        notePause("consumer", m.getBrokerName(), m.getQueueId());
        long now = System.nanoTime();
        long before = lastDeliveryNs.getAndSet(now);
        boolean counts = m.getBornTimestamp() >= runningMs && m.getBornTimestamp() < endMs;
        if (counts) {
            deliveryGapNs.accumulateAndGet(now - before, Math::max);
        }
        String[] words = Seen.body(m).split(" ");
        if (!("n" + words[1]).equals(m.getKeys())) {
            corrupt.incrementAndGet();
        }
        long number = Long.parseLong(words[1]);
        if (numbers.add(number)) {
            if (counts) {
                oldestMs.accumulateAndGet(System.currentTimeMillis() - m.getBornTimestamp(), Math::max);
            }
            Long last = lastOf.put(m.getUserProperty("thread"), number);
            if (kind == Kind.ORDERED && last != null && last > number) {
                outOfOrder.incrementAndGet();
            }
        }
        consumed.add(m.getBrokerName() + "/" + m.getQueueId() + "/" + m.getQueueOffset() + "/" + m.getMsgId());
        deliveries.incrementAndGet();
    }
}
