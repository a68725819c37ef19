package differential.clients;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Predicate;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;

/** Scenarios wait for conditions, never for a fixed time. */
public final class Wait {
    /** The limit of every call and every wait. */
    public static final int LIMIT_MS = 30_000;
    private static final int PAUSE_MS = 200;

    private Wait() {}

    /** Repeats the call until its result is wanted. At the limit it returns the last result, or throws the last refusal. */
    public static <T> T atMost(Callable<T> call, Predicate<T> wanted) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(LIMIT_MS);
        while (System.nanoTime() < deadline) {
            try {
                T result = call.call();
                if (wanted.test(result)) {
                    return result;
                }
            } catch (MQClientException | MQBrokerException notYet) {
                // The last call, below, reports it.
            }
            Thread.sleep(PAUSE_MS);
        }
        return call.call();
    }

    public static void until(String what, Callable<Boolean> condition) throws Exception {
        if (!atMost(condition, met -> met)) {
            throw new TimeoutException("waited in vain for " + what);
        }
    }

    public static <T> T next(String what, BlockingQueue<T> queue) throws Exception {
        T next = queue.poll(LIMIT_MS, TimeUnit.MILLISECONDS);
        if (next == null) {
            throw new TimeoutException("waited in vain for " + what);
        }
        return next;
    }
}
