package billingd;

import java.time.Duration;

/** Reads the cluster's events, a page at a time. Keeps no cursor: the application stores it. */
final class Events {
    static final String ROUTE = "events";
    static final int PER_PAGE_DEFAULT = 100;

    private static final int PER_PAGE_MAX = 1_000;

    private Events() {}

    static EventPage read(Nodes nodes, String after, int limit, Duration wait) {
        Arguments.text("after", after);
        Arguments.require(
                limit >= 1 && limit <= PER_PAGE_MAX, "limit must be from 1 to 1,000: " + limit);
        Arguments.waitTime(wait);
        if (after.equals("now") && !wait.isZero()) {
            // A retry with "now" would skip the events since the first request.
            return read(nodes, read(nodes, after, limit, Duration.ZERO).cursor(), limit, wait);
        }
        // Each copy asks only for the rest of the wait, so a retry ends within the call's time.
        Deadline waitUntil = Deadline.after(wait);
        Nodes.Request request = () -> new Json()
                .put("after", after)
                .put("limit", (long) limit)
                .put("wait_ms", waitUntil.remaining().toMillis());
        Timeout timeout = Timeout.of(wait.plus(nodes.timeout()));
        return new EventPage(nodes.call(ROUTE, request, timeout, wait).body());
    }
}
