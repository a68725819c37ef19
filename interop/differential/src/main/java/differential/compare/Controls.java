package differential.compare;

import differential.compare.Accepted.Reason;
import differential.compare.Accepted.Rule;
import differential.observe.Observations;
import differential.observe.Observations.Key;
import java.util.List;

/** Shows that the comparison can fail: it edits the real observations, and each edit must be noticed despite the accepted differences. */
public final class Controls {
    private static final String MESSAGE = "message/plain/pull/0";

    private record Edit(String name, Key key, String value) {}

    private static final List<Edit> EDITS = List.of(
        new Edit("a missing property", new Key(MESSAGE, "properties[KEYS]"), Observations.ABSENT),
        new Edit("an extra property", new Key(MESSAGE, "properties[CONTROL]"), "1"),
        new Edit("a changed field", new Key(MESSAGE, "flag"), "8"),
        new Edit("another message's id", new Key(MESSAGE, "getMsgId()"), "<id>"),
        new Edit("an extra subject", new Key("control/extra", "value"), "1"),
        new Edit("another value of an accepted difference", new Key("lag/pop/slow-message", "lag"), "30"));

    private Controls() {}

    public static void check(Observations older, Observations newer, Observations ours, Accepted accepted) {
        for (Edit edit : EDITS) {
            String real = ours.get(edit.key());
            ours.put(edit.key(), edit.value());
            Comparison edited = new Comparison(older, newer, ours, accepted);
            ours.put(edit.key(), real);
            if (edited.passed() || edited.open.stream().noneMatch(difference -> difference.key().equals(edit.key()))) {
                throw new IllegalStateException("the comparison has missed its control: " + edit.name());
            }
        }
        Accepted stale = new Accepted(List.of(new Reason("", "", List.of(Rule.parse(MESSAGE + " flag = 8")))));
        if (new Comparison(older, newer, newer, stale).passed()) {
            throw new IllegalStateException("the comparison has missed its control: a pattern that matches nothing");
        }
    }
}
