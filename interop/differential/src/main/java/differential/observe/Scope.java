package differential.observe;

import io.grpc.StatusRuntimeException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;

/** What one scenario observes. Values are normalised at the end, when all ids are known. */
public final class Scope {
    /** The field of a step that could not go on. No recording has it. */
    public static final String FAILED = "failed";

    public interface Task {
        void run() throws Exception;
    }

    private final String subject;
    private final Normaliser known;
    private final Map<String, Map<String, String>> steps = new ConcurrentHashMap<>();

    public Scope(String subject, String master) {
        this.subject = subject;
        this.known = new Normaliser(name(), master);
    }

    /** The beginning of the names of all topics and groups of this scenario. */
    public String name() {
        return subject.replace('/', '-');
    }

    public Normaliser known() {
        return known;
    }

    /** Records all fields of the object. Those named in {@code varying} depend on timing or on other scenarios: only their presence counts. */
    public void record(String step, Object object, String... varying) {
        Map<String, String> fields = Fields.of(object);
        Set<String> masked = Set.of(varying);
        fields.replaceAll((path, value) -> masked.contains(path.replaceAll(".*[.\\[]|]$", "")) ? "<varies>" : value);
        if (steps.put(step, fields.isEmpty() ? Map.of("value", "(nothing)") : fields) != null) {
            throw new IllegalStateException("two steps are named " + step);
        }
    }

    /** Records the result of the call, or the refusal that it throws. Returns null after a refusal. */
    public <T> T call(String step, Callable<T> call, String... varying) throws Exception {
        try {
            T result = call.call();
            record(step, result, varying);
            return result;
        } catch (MQBrokerException e) {
            record(step, new Refusal("MQBrokerException", e.getResponseCode(), e.getErrorMessage()));
        } catch (MQClientException e) {
            record(step, new Refusal("MQClientException", e.getResponseCode(), e.getErrorMessage()));
        } catch (StatusRuntimeException e) {
            record(step, new Refusal("StatusRuntimeException", e.getStatus().getCode().value(), e.getStatus().getDescription()));
        }
        return null;
    }

    /** The same for a call without a result. */
    public void run(String step, Task task) throws Exception {
        call(step, () -> {
            task.run();
            return "done";
        });
    }

    private record Refusal(String exception, int code, String remark) {}

    /** Runs a part of the scenario. Its failure is recorded, and does not keep the other parts from running. */
    public void part(String name, Task task) {
        try {
            task.run();
        } catch (Exception | Error e) {
            System.err.println(subject + "/" + name + " failed:");
            e.printStackTrace();
            steps.put(name + "-part", Map.of(FAILED, e.getClass().getName()));
        }
    }

    /** Runs parts side by side, and waits for all of them. */
    public void parts(Map<String, Task> tasks) throws InterruptedException {
        List<Thread> threads = new ArrayList<>();
        tasks.forEach((name, task) -> threads.add(new Thread(() -> part(name, task))));
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
    }

    public void addTo(Observations all) {
        steps.forEach((step, fields) -> fields.forEach((field, value) ->
            all.put(new Observations.Key(subject + "/" + step, known.field(field)), known.value(field, value))));
    }
}
