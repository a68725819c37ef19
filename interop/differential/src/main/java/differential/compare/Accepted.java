package differential.compare;

import differential.observe.Observations;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;

/** The accepted differences. The head of accepted.txt describes the format. */
public record Accepted(List<Reason> reasons) {
    public record Reason(String section, String text, List<Rule> rules) {}

    public record Rule(String line, Pattern subject, Pattern field, String expected, Pattern value) {
        static Rule parse(String line) {
            String[] sides = line.split(" = ", 2);
            String[] key = sides[0].split(" +");
            if (sides.length != 2 || key.length != 2) {
                throw new IllegalArgumentException("expected SUBJECT FIELD = VALUE: " + line);
            }
            return new Rule(line, glob(key[0]), glob(key[1]), sides[1], glob(sides[1]));
        }

        boolean covers(Difference difference) {
            if (!subject.matcher(difference.key().subject()).matches() || !field.matcher(difference.key().field()).matches()) {
                return false;
            }
            return switch (expected) {
                case "(as 5.3.3)" -> difference.ours().equals(difference.older());
                case "(added)" -> difference.newer().equals(Observations.ABSENT);
                case Observations.ABSENT -> difference.ours().equals(Observations.ABSENT);
                default -> !difference.ours().equals(Observations.ABSENT) && value.matcher(difference.ours()).matches();
            };
        }
    }

    public List<Rule> rules() {
        return reasons.stream().flatMap(reason -> reason.rules().stream()).toList();
    }

    public static Accepted read(Path file) throws IOException {
        List<Reason> reasons = new ArrayList<>();
        String section = "";
        for (String line : Files.readAllLines(file)) {
            int last = reasons.size() - 1;
            if (line.startsWith("== ")) {
                section = line.substring(3);
            } else if (line.startsWith("- ")) {
                reasons.add(new Reason(section, line, new ArrayList<>()));
            } else if (line.startsWith("    ") && last >= 0) {
                reasons.get(last).rules().add(Rule.parse(line.strip()));
            } else if (line.startsWith("  ") && last >= 0) {
                reasons.set(last, new Reason(section, reasons.get(last).text() + "\n" + line, reasons.get(last).rules()));
            } else if (!line.isEmpty() && !line.startsWith("#")) {
                throw new IllegalArgumentException(file + " has a line of no known kind: " + line);
            }
        }
        for (Reason reason : reasons) {
            if (reason.rules().isEmpty()) {
                throw new IllegalArgumentException(file + " has a reason without a pattern: " + reason.text());
            }
        }
        return new Accepted(reasons);
    }

    private static Pattern glob(String glob) {
        StringBuilder regex = new StringBuilder();
        int depth = 0;
        for (char c : glob.toCharArray()) {
            depth += c == '{' ? 1 : c == '}' ? -1 : 0;
            regex.append(switch (c) {
                case '*' -> ".*";
                case '{' -> "(?:";
                case '}' -> ")";
                case ',' -> depth > 0 ? "|" : ",";
                default -> Character.isLetterOrDigit(c) ? String.valueOf(c) : "\\" + c;
            });
        }
        return Pattern.compile(regex.toString());
    }
}
