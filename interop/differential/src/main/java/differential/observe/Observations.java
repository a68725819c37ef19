package differential.observe;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.TreeSet;

/**
 * The fields of everything that a run has seen, by subject, and their file. Most subjects resemble another one, so the file
 * has only what differs:
 *
 * <pre>
 * message/delay-level/pull like message/plain/pull
 *   properties[DELAY] = 1
 * </pre>
 */
public final class Observations {
    public static final String ABSENT = "(absent)";
    private static final String LIKE = " like ";

    public record Key(String subject, String field) {}

    private final SortedMap<String, Map<String, String>> subjects = new TreeMap<>();

    public String get(Key key) {
        return subjects.getOrDefault(key.subject(), Map.of()).getOrDefault(key.field(), ABSENT);
    }

    public void put(Key key, String value) {
        Map<String, String> fields = subjects.computeIfAbsent(key.subject(), subject -> new TreeMap<>());
        if (value.equals(ABSENT)) {
            fields.remove(key.field());
        } else {
            fields.put(key.field(), value);
        }
    }

    public List<Key> keys() {
        List<Key> keys = new ArrayList<>();
        subjects.forEach((subject, fields) -> fields.keySet().forEach(field -> keys.add(new Key(subject, field))));
        return keys;
    }

    public static Observations read(Path file) throws IOException {
        return parse(Files.readAllLines(file));
    }

    /** Writes the file, after checking that it reads back whole. */
    public void write(Path file) throws IOException {
        List<String> lines = lines();
        if (!parse(lines).subjects.equals(subjects)) {
            throw new IllegalStateException("the observations do not survive their file format");
        }
        Files.write(file, lines);
    }

    private static Observations parse(List<String> lines) {
        Observations all = new Observations();
        String subject = null;
        for (String line : lines) {
            if (line.startsWith(" ")) {
                String[] pair = line.stripLeading().split(" = ", 2);
                all.put(new Key(subject, pair[0]), pair[1]);
            } else {
                String[] names = line.split(LIKE);
                subject = names[0];
                all.subjects.put(subject, new TreeMap<>(names.length == 1 ? Map.of() : all.subjects.get(names[1])));
            }
        }
        return all;
    }

    private List<String> lines() {
        List<String> lines = new ArrayList<>();
        subjects.forEach((subject, fields) -> {
            String head = subject;
            Set<String> shown = fields.keySet();
            // A model has to save more than half of the lines, or unrelated subjects would be tied together.
            int fewest = fields.size() > 3 ? (fields.size() + 1) / 2 : 0;
            for (Map.Entry<String, Map<String, String>> model : subjects.headMap(subject).entrySet()) {
                if (Math.abs(model.getValue().size() - fields.size()) < fewest) {
                    Set<String> differing = differing(fields, model.getValue());
                    if (differing.size() < fewest) {
                        head = subject + LIKE + model.getKey();
                        shown = differing;
                        fewest = differing.size();
                    }
                }
            }
            lines.add(head);
            shown.forEach(field -> lines.add("  " + field + " = " + fields.getOrDefault(field, ABSENT)));
        });
        return lines;
    }

    private static Set<String> differing(Map<String, String> one, Map<String, String> other) {
        Set<String> fields = new TreeSet<>();
        one.forEach((field, value) -> {
            if (!value.equals(other.get(field))) {
                fields.add(field);
            }
        });
        other.keySet().stream().filter(field -> !one.containsKey(field)).forEach(fields::add);
        return fields;
    }
}
