import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Locale;
import java.util.Random;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.function.Consumer;

/**
 * The load that mqcompare puts on a cluster through a Java client; nats/main.go is the same in Go. Each line of the input asks for
 * one load, so that one warm JVM does them all:
 *
 * <pre>ADDRESSES PIDS TOPIC SIZE REQUESTS_IN_FLIGHT BATCH LEAD_IN_MS MEASURED_MS</pre>
 *
 * The response is one line of JSON with the keys of mqbench's report. After an error the program ends.
 */
abstract class Driver {
    /** Latencies are counted in steps of 1 %, by the logarithm of their nanoseconds. */
    private static final int STEPS = 3000;
    private static final double STEPS_PER_E = 100;
    /** The unit of times in /proc/PID/stat. */
    private static final long TICK_US = 10_000;

    /** Connects, and returns when all replicas take messages for the topic. */
    abstract void open(String addresses, String topic, int batch) throws Exception;

    /** Disconnects, and deletes the messages if the system can. */
    abstract void close() throws Exception;

    /** The messages that one call of {@link #send} takes: the whole batch, or one if the client forms batches itself. */
    abstract int messagesPerCall(int batch);

    /** Sends without waiting. The callback gets null or the error. */
    abstract void send(byte[] body, int messages, Consumer<Throwable> done) throws Exception;

    abstract void sendAndWait(byte[] body) throws Exception;

    final void serve() {
        try {
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                String[] words = line.split(" ");
                int[] numbers = Arrays.stream(words).skip(3).mapToInt(Integer::parseInt).toArray();
                open(words[0], words[2], numbers[2]);
                String report = load(words[1].split(","), numbers[0], numbers[1], numbers[2], numbers[3], numbers[4]);
                close();
                System.out.println(report);
            }
        } catch (Exception e) {
            e.printStackTrace();
            // mqcompare shows the last line as the reason.
            System.err.println(e);
            System.exit(1);
        }
        System.exit(0);
    }

    private String load(String[] servers, int size, int inFlight, int batch, int leadInMs, int measuredMs) throws Exception {
        byte[] body = new byte[size];
        new Random(1).nextBytes(body);
        int perCall = messagesPerCall(batch);
        int calls = inFlight * batch / perCall;
        Semaphore window = new Semaphore(calls);
        AtomicLongArray latencies = new AtomicLongArray(STEPS);
        AtomicLong failed = new AtomicLong();
        Runnable sendOne = () -> {
            window.acquireUninterruptibly();
            long began = System.nanoTime();
            Consumer<Throwable> done = error -> {
                if (error == null) latencies.incrementAndGet((int) Math.round(Math.log(System.nanoTime() - began + 1) * STEPS_PER_E));
                else if (failed.getAndAdd(perCall) == 0) error.printStackTrace();
                window.release();
            };
            try {
                if (inFlight * batch > 1) {
                    send(body, perCall, done);
                } else {
                    sendAndWait(body);
                    done.accept(null);
                }
            } catch (Exception e) {
                done.accept(e);
            }
        };
        repeat(sendOne, leadInMs);
        long serversBefore = cpuMicros(servers), ownBefore = cpuMicros("self"), began = System.nanoTime();
        for (int step = 0; step < STEPS; step++) latencies.set(step, 0);
        failed.set(0);
        repeat(sendOne, measuredMs);
        long[] counts = new long[STEPS];
        Arrays.setAll(counts, latencies::get);
        double seconds = (System.nanoTime() - began) / 1e9;
        double serversCpu = cpuMicros(servers) - serversBefore, ownCpu = cpuMicros("self") - ownBefore;
        long messages = Arrays.stream(counts).sum() * perCall;
        if (!window.tryAcquire(calls, 30, TimeUnit.SECONDS)) throw new IOException("some sends got no response");
        if (messages == 0) throw new IOException("no message was acknowledged");
        return String.format(Locale.ROOT,
            "{\"mode\":\"produce\",\"seconds\":%.3f,\"messages\":%d,\"messages_per_second\":%.1f,\"latency_us\":{\"p50\":%d,\"p99\":%d},"
                + "\"errors\":{%s},\"servers\":{\"cpu_us_per_message\":%.3f},\"own_cpu_us_per_message\":%.3f}",
            seconds, messages, messages / seconds, quantileMicros(counts, 0.5), quantileMicros(counts, 0.99),
            failed.get() == 0 ? "" : "\"failed sends\":" + failed.get(), serversCpu / messages, ownCpu / messages);
    }

    private static void repeat(Runnable action, int ms) {
        long end = System.nanoTime() + ms * 1_000_000L;
        while (System.nanoTime() < end) action.run();
    }

    private static long quantileMicros(long[] counts, double share) {
        double rank = Arrays.stream(counts).sum() * share;
        int step = 0;
        for (long seen = counts[0]; seen < rank; seen += counts[step]) step++;
        return Math.round(Math.exp(step / STEPS_PER_E) / 1000);
    }

    /** User and system time of these processes. */
    private static long cpuMicros(String... pids) throws IOException {
        long ticks = 0;
        for (String pid : pids) {
            String stat = Files.readString(Path.of("/proc", pid, "stat"));
            String[] fields = stat.substring(stat.lastIndexOf(')') + 2).split(" ");
            ticks += Long.parseLong(fields[11]) + Long.parseLong(fields[12]);
        }
        return ticks * TICK_US;
    }
}
