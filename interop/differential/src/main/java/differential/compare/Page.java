package differential.compare;

/** The list of accepted differences in docs/compatibility.md. */
public final class Page {
    private static final String BEGIN = "<!-- generated: differences -->\n";
    private static final String END = "<!-- end -->";

    private Page() {}

    public static String withList(String page, Accepted accepted) {
        int begin = page.indexOf(BEGIN);
        int end = page.indexOf(END, begin);
        if (begin < 0 || end < 0) {
            throw new IllegalArgumentException("the page has no part " + BEGIN.strip());
        }
        StringBuilder list = new StringBuilder();
        String section = "";
        for (Accepted.Reason reason : accepted.reasons()) {
            if (!reason.section().equals(section)) {
                section = reason.section();
                list.append(list.isEmpty() ? "" : "\n").append("### ").append(section).append("\n\n");
            }
            list.append(reason.text()).append('\n');
        }
        return page.substring(0, begin) + BEGIN + list + page.substring(end);
    }
}
