package interop.mqadmin;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** Runs the steps against one cluster and writes the record. */
final class Run {
    /** How long a step that waits for an effect asks for it. */
    private static final long EFFECT_LIMIT_NS = 60_000_000_000L;

    private Run() {}

    /** @param theirs  what each step did against RocketMQ; empty while that is recorded */
    static boolean all(Path stepsFile, Path record, List<Result> theirs) throws Exception {
        List<Step> steps = Step.read(stepsFile);
        Set<String> named = new HashSet<>();
        steps.forEach(s -> named.add(s.command().toLowerCase()));
        List<String> forgotten = new ArrayList<>();
        Commands.fresh().forEach(c -> {
            if (!named.contains(c.commandName().toLowerCase())) {
                forgotten.add(c.commandName());
            }
        });
        if (!forgotten.isEmpty()) {
            System.err.println("no step runs " + forgotten);
            return false;
        }
        String namesrv = System.getenv("NAMESRV_ADDR");
        Path dir = Files.createTempDirectory("mqadmin");
        Path made = dir.resolve("made");
        List<String> rows = new ArrayList<>();
        try (Fixtures fixtures = new Fixtures(namesrv, dir)) {
            Steps runner = new Steps(namesrv);
            fixtures.variables().put("made", made.toString());
            // A sub-command that has differed from RocketMQ's already will not have the same effect.
            Set<String> different = new HashSet<>();
            for (Step s : steps) {
                Thread.sleep(s.pause() * 1_000L);
                Result expected = rows.size() < theirs.size() ? theirs.get(rows.size()) : null;
                boolean awaited = s.pause() > 0 && expected != null && !different.contains(s.command());
                long start = System.nanoTime();
                Result result = once(s, fixtures, runner, made);
                while (awaited && !Compare.differences(result, expected).isEmpty() && System.nanoTime() - start < EFFECT_LIMIT_NS) {
                    Thread.sleep(500);
                    result = once(s, fixtures, runner, made);
                }
                if (expected != null && !Compare.differences(result, expected).isEmpty()) {
                    different.add(s.command());
                }
                rows.add(result.row());
                System.err.printf("%5.1f s  %-30s %s%n", (System.nanoTime() - start) / 1e9, result.end(), result.line());
            }
        }
        Files.write(record, rows);
        return true;
    }

    private static Result once(Step s, Fixtures fixtures, Steps runner, Path made) throws Exception {
        Files.createDirectories(made);
        List<String> words = s.filled(fixtures.variables());
        Steps.Ran ran = s.name().startsWith("@") ? new Steps.Ran("ok", "", fixtures.act(words)) : runner.run(words, s.endless());
        String printed = ran.printed() + "\n" + contents(made);
        List<String> output = s.any() ? List.of() : Text.normalised(printed, fixtures.names(), s.shape());
        List<String> end = Text.normalised(ran.end(), fixtures.names(), false);
        return new Result(s.command(), String.join(" ", s.words()), String.join(" ", end), ran.codes(), output);
    }

    /** The text of the files that a step wrote, which are removed. */
    static String contents(Path dir) throws IOException {
        StringBuilder text = new StringBuilder();
        List<Path> all;
        try (var walk = Files.walk(dir)) {
            all = walk.sorted(Comparator.reverseOrder()).toList();
        }
        for (Path p : all) {
            if (Files.isRegularFile(p)) {
                text.append("file ").append(dir.relativize(p)).append('\n').append(Files.readString(p)).append('\n');
            }
            Files.delete(p);
        }
        return text.toString();
    }
}
