package interop;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;

/** Keys FILE TOPIC...: sends with and without keys, reading routes every second. It creates FILE, and runs until that is deleted. */
final class Keys extends Thread {
    private static final int KEYS = 48;
    private static final long PAUSE_MS = 20;

    private final DefaultMQProducer producer = new DefaultMQProducer("keys-producer", Env.user());
    private final Map<Integer, MessageQueue> queueOf = new HashMap<>();
    private final Set<Integer> moved = new HashSet<>();
    private final Path running;
    private final String topic;
    private final boolean hasKeys;
    private long acked;
    private long failed;
    private long longestPauseMs;

    private Keys(Path running, String topic, boolean hasKeys) throws Exception {
        this.running = running;
        this.topic = topic;
        this.hasKeys = hasKeys;
        producer.setNamesrvAddr(Env.namesrv());
        producer.setInstanceName(Env.instance());
        producer.setPollNameServerInterval(1000);
        producer.start();
        // The first sends of a JVM are slow.
        int timeout = producer.getSendMsgTimeout();
        producer.setSendMsgTimeout(30_000);
        for (int key = 0; key < KEYS; key++) {
            send(key);
        }
        producer.setSendMsgTimeout(timeout);
    }

    public static void main(String[] args) {
        boolean ok = true;
        try {
            Path running = Path.of(args[0]);
            List<Keys> all = new ArrayList<>();
            for (int n = 1; n < args.length; n++) {
                all.add(new Keys(running, args[n], true));
                all.add(new Keys(running, args[n], false));
            }
            Files.createFile(running);
            all.forEach(Thread::start);
            for (Keys one : all) {
                one.join();
                ok &= one.report();
            }
        } catch (Exception e) {
            e.printStackTrace();
            ok = false;
        }
        // The client leaves threads behind that are not daemons.
        Runtime.getRuntime().halt(ok ? 0 : 1);
    }

    private void send(int key) throws Exception {
        Message message = new Message(topic, new byte[16]);
        if (!hasKeys) {
            producer.send(message);
            return;
        }
        MessageQueue queue = producer.send(message, new SelectMessageQueueByHash(), key).getMessageQueue();
        if (!queueOf.computeIfAbsent(key, first -> queue).equals(queue)) {
            moved.add(key);
        }
    }

    @Override
    public void run() {
        long last = System.nanoTime();
        for (int key = 0; Files.exists(running); key = (key + 1) % KEYS) {
            try {
                Thread.sleep(PAUSE_MS);
                send(key);
                acked++;
                long now = System.nanoTime();
                longestPauseMs = Math.max(longestPauseMs, (now - last) / 1_000_000);
                last = now;
            } catch (Exception e) {
                failed++;
                if (!hasKeys) {
                    System.err.println(e + ": " + e.getCause());
                }
            }
        }
    }

    private boolean report() {
        boolean ok = acked > failed && (hasKeys ? moved.isEmpty() : failed == 0);
        System.out.printf("%s keys topic=%s keys=%d moved_keys=%d acked=%d failed_sends=%d longest_pause_ms=%d%n",
            ok ? "PASS" : "FAIL", topic, queueOf.size(), moved.size(), acked, failed, longestPauseMs);
        return ok;
    }
}
