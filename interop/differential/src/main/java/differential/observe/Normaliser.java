package differential.observe;

import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;

/**
 * Replaces what must vary between runs: ids, addresses, times, sizes and positions in the log. Where a scenario knows a value,
 * such as the id in a send result, the replacement says which value it is.
 */
public final class Normaliser {
    private static final Pattern ID = Pattern.compile("[0-9A-F]{32,}");
    private static final Pattern UUID = Pattern.compile("\\p{XDigit}{8}(-\\p{XDigit}{4}){3}-\\p{XDigit}{12}");
    private static final Pattern ADDRESS = Pattern.compile("/?(\\d+\\.\\d+\\.\\d+\\.\\d+(:\\d+)?)");
    private static final Pattern TIME = Pattern.compile("(?<!\\d)\\d{13}(?!\\d)");
    private static final Pattern POSITION = Pattern.compile("(.*\\.)?(commitLogOffset|preparedTransactionOffset|physicOffset)");
    private static final Pattern SIZE = Pattern.compile("(.*\\.)?(storeSize|physicSize)");
    /** The broker spreads pops over these queues. The number 999 stays, because it marks an ordered pop. */
    private static final Pattern REVIVE_QUEUE = Pattern.compile("^(\\d+ \\d+ \\d+) \\d ");
    private static final long NEAR_MS = TimeUnit.DAYS.toMillis(30);

    private record Span(Pattern field, long first, long last, String label) {}

    private final String name;
    private final String master;
    private final Map<String, String> ids = new ConcurrentHashMap<>();
    private final Map<String, String> positions = new ConcurrentHashMap<>();
    private final List<Span> spans = new CopyOnWriteArrayList<>();

    Normaliser(String name, String master) {
        this.name = name;
        this.master = master;
    }

    /** An id keeps the first label that it gets. */
    public void id(String id, String label) {
        ids.putIfAbsent(id, "<" + label + ">");
    }

    public void offsetId(String id, String label) {
        if (id.matches("[0-9A-F]{32}")) {
            id(id, "offset id of " + label);
            positions.putIfAbsent(Long.toString(position(id)), "<position of " + label + ">");
        }
    }

    public static long position(String offsetId) {
        return Long.parseUnsignedLong(offsetId.substring(offsetId.length() - 16), 16);
    }

    /** Unrelated times are often equal, so a time gets its label only in the fields that the expression finds. */
    public void time(String fields, long first, long last, String label) {
        spans.add(new Span(Pattern.compile(fields), first, last, "<" + label + ">"));
    }

    String field(String field) {
        return text("", field).replace(' ', '_');
    }

    String value(String field, String value) {
        if (POSITION.matcher(field).matches() && value.matches("[1-9]\\d*")) {
            return positions.getOrDefault(value, "<position>");
        } else if (SIZE.matcher(field).matches() && value.matches("[1-9]\\d*")) {
            return "<size>";
        } else if (field.endsWith("reviveQid]") && value.length() == 1) {
            return "<queue>";
        } else if (field.endsWith("receipt_handle")) {
            // The protocol calls it opaque.
            return value.isEmpty() ? "\"\"" : "<handle>";
        } else if (field.matches(".*recall(Handle|_handle)]?") && value.startsWith("djEg")) {
            return "base64 of " + text(field, new String(Base64.getUrlDecoder().decode(value), StandardCharsets.UTF_8));
        }
        String text = text(field, REVIVE_QUEUE.matcher(value).replaceFirst("$1 <queue> "));
        return text.isEmpty() || !text.equals(text.strip()) ? '"' + text + '"' : text;
    }

    private String text(String field, String raw) {
        String text = ID.matcher(raw.replace(name, "<name>")).replaceAll(id -> ids.getOrDefault(id.group(), "<id>"));
        text = UUID.matcher(text).replaceAll(id -> ids.getOrDefault(id.group(), "<uuid>"));
        text = ADDRESS.matcher(text).replaceAll(found -> found.group(1).equals(master) ? "<master>" : found.group(2) == null ? "<ip>" : "<address>");
        text = TIME.matcher(text).replaceAll(time -> time(field, Long.parseLong(time.group())));
        // RocketMQ's remarks name lines of the JDK.
        return text.replaceAll("\\.java:\\d+", ".java").replaceAll("\\p{Cntrl}", "?");
    }

    private String time(String field, long time) {
        for (Span span : spans) {
            if (span.first() <= time && time <= span.last() && span.field().matcher(field).find()) {
                return span.label();
            }
        }
        return Math.abs(time - System.currentTimeMillis()) < NEAR_MS ? "<time>" : Long.toString(time);
    }
}
