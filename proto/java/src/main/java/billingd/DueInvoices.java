package billingd;

import java.time.Duration;
import java.util.List;

/**
 * Asks the cluster which invoices are due.
 *
 * @param provider null if the client names none
 */
record DueInvoices(Nodes nodes, String prefix, String provider) {
    static final String ROUTE = "charges/get-due-invoices";
    static final int PER_CALL_DEFAULT = 100;
    static final int PER_CALL_MAX = 1_000;

    DueInvoices {
        Arguments.text("prefix", prefix);
    }

    List<String> ask(int limit, Duration wait) {
        Arguments.require(
                limit >= 1 && limit <= PER_CALL_MAX, "limit must be from 1 to 1,000: " + limit);
        Arguments.waitTime(wait);
        Json fields = new Json().put("prefix", prefix).put("limit", (long) limit);
        if (provider != null) {
            fields.put("provider", provider);
        }
        // Each copy asks only for the rest of the wait, so a retry ends within the call's time.
        Deadline waitUntil = Deadline.after(wait);
        Nodes.Request request =
                () -> fields.copy().put("wait_ms", waitUntil.remaining().toMillis());
        Timeout timeout = Timeout.of(wait.plus(nodes.timeout()));
        return nodes.call(ROUTE, request, timeout, wait).body().texts("invoice_ids");
    }
}
