// Charges invoices once, however many copies of this program run. Needs Java 17, and no package.
// An earlier manual told users to copy this file, so a test keeps it working. New code uses proto/java.
//
//   export BILLINGD_URLS=http://127.0.0.1:8101 BILLINGD_LEDGER=NAME PROVIDER_URL=http://127.0.0.1:9000
//   java ChargeOnce.java inv-7
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.UUID;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

public class ChargeOnce {
    static final String[] NODES = System.getenv("BILLINGD_URLS").split(",");
    static final String TOKEN = System.getenv("BILLINGD_TOKEN");
    // The name that `billingctl cluster status` shows. Another ledger would permit each charge again.
    static final String LEDGER = System.getenv("BILLINGD_LEDGER");
    static final AtomicReference<String> KNOWN_LEDGER = new AtomicReference<>(LEDGER);
    static final String HOLDER = ManagementFactory.getRuntimeMXBean().getName(); // PID@HOST
    // This client follows no redirect, and sends a POST once. Never start Java with
    // jdk.httpclient.enableAllMethodRetry: it would send a charge again after a lost connection.
    static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    static volatile int lastGoodNode = 0;

    /**
     * Sends one request to the provider, with retries off, and returns the fields of the report. Once
     * it has ended, no thread or task of it may still send.
     */
    interface Send {
        Map<String, Object> once(String reference, long amountMinor) throws Exception;
    }

    /** Searches the provider for an earlier attempt, and returns the fields of the answer. */
    interface LookUp {
        Map<String, Object> find(String reference, String pendingId) throws Exception;
    }

    /** `error` is what `send` has thrown, or null. */
    record State(String reason, String message, Exception error) {}

    /**
     * Calls `send` if this process may charge the invoice now, and reports what it returns. `send`
     * should end within the lease's `ttl_ms`. Calls `lookUp` first if an earlier attempt is pending or
     * its outcome is unknown. If that throws, nothing changes. Returns the invoice's state, such as
     * "paid". Always safe to call again.
     */
    static State chargeOnce(Map<String, Object> invoice, Send send, LookUp lookUp) throws Exception {
        Answer begun = begin(invoice);
        String ticket = begun.get("look_up_ticket");
        if (ticket != null) {
            var found = new HashMap<>(lookUp.find(begun.get("reference"), begun.get("payment_id")));
            found.putAll(Map.of("key", begun.get("key"), "ticket", ticket));
            Answer state = report("answer-look-up", found, 30);
            boolean isFree = "not_before".equals(state.get("reason")) && state.number("wait_ms") == 0;
            if (!isFree) return new State(state.get("reason"), state.get("message"), null);
            begun = begin(invoice);
        }
        if ("no_permission".equals(begun.get("code"))) {
            return new State(begun.get("reason"), begun.get("message"), null);
        }
        if (begun.status != 200) throw new IOException("nothing was charged: " + begun.get("detail"));

        String key = begun.get("key");
        long leftMs = Math.min(begun.number("send_within_ms"), begun.number("expires_in_ms"));
        var report = new HashMap<String, Object>();
        Exception error = null;
        if (begun.ageMs() < 0.98 * leftMs - 100) {
            try {
                report.putAll(send.once(begun.get("reference"), begun.number("amount_minor")));
            } catch (Exception thrown) {
                // The request may have arrived. The error stays here: its text can contain a secret.
                report.putAll(Map.of("outcome", "unknown", "detail", "the application's function has thrown"));
                error = thrown;
            }
        } else {
            report.putAll(Map.of("outcome", "not_sent", "detail", "the permission came too late", "retry_in_ms", 0));
        }
        report.putAll(Map.of("key", key, "token", begun.get("token")));
        boolean interrupted = Thread.interrupted() || error instanceof InterruptedException;
        report.putIfAbsent("function_ended", !interrupted && !hasOnlyStoppedWaiting(error));
        try {
            Answer finished = report("finish", report, 300);
            return new State(finished.get("reason"), finished.get("message"), error);
        } catch (IOException | InterruptedException cause) {
            interrupted |= cause instanceof InterruptedException;
            throw new IOException(report + " is not recorded: " + cause.getMessage(), cause);
        } finally {
            if (interrupted) Thread.currentThread().interrupt();
        }
    }

    /** Whether another thread may still send, as after `Future.get` with a time-out. */
    static boolean hasOnlyStoppedWaiting(Throwable error) {
        return error instanceof TimeoutException || error instanceof InterruptedException
                || error instanceof CancellationException || error != null && hasOnlyStoppedWaiting(error.getCause());
    }

    /** Asks for a permission. If an answer was lost and none came, gives back the one that it may have had. */
    static Answer begin(Map<String, Object> invoice) throws IOException, InterruptedException {
        Map<String, Object> request =
                Map.of("invoice_id", invoice.get("invoice_id"), "request_id", UUID.randomUUID().toString());
        var fields = new HashMap<>(invoice);
        fields.putAll(request);
        fields.putAll(Map.of("holder", HOLDER, "sends_reference", true, "has_look_up", true, "repeat", false));
        Answer begun = null;
        try {
            begun = call("begin", fields, 30);
            return begun;
        } finally {
            boolean mayHidePermission = begun == null || begun.status != 200 && fields.get("repeat").equals(true);
            if (mayHidePermission) report("give-back", new HashMap<>(request), 30);
        }
    }

    /** Sends a request that is safe to repeat, and returns the invoice's state. Throws unless it is recorded. */
    static Answer report(String route, Map<String, Object> fields, int seconds)
            throws IOException, InterruptedException {
        Answer answer = call(route, fields, seconds);
        if (answer.status != 200) throw new IOException(route + " is refused: " + answer.get("detail"));
        return answer;
    }

    /** Tries one node after the other for `seconds`, and marks each further Begin as a repeat. */
    static Answer call(String route, Map<String, Object> fields, int seconds) throws IOException, InterruptedException {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(seconds);
        for (int node = lastGoodNode; ; node = (node + 1) % NODES.length) {
            String failure;
            try {
                var request = post(NODES[node] + "/v1/charges/" + route, fields);
                if (TOKEN != null) request.header("Authorization", "Bearer " + TOKEN);
                if (KNOWN_LEDGER.get() != null) request.header("Billing-Ledger", KNOWN_LEDGER.get());
                Answer answer = send(request, 3);
                if (answer.status < 429 && answer.json.startsWith("{") && isOwnLedger(answer.ledger)) {
                    lastGoodNode = node;
                    return answer;
                }
                failure = "status " + answer.status + ", " + answer.get("detail");
            } catch (ExecutionException | TimeoutException error) {
                failure = error.toString();
            }
            if (System.nanoTime() - end > 0) throw new IOException("no node has answered " + route + ": " + failure);
            fields.replace("repeat", true);
            Thread.sleep(200);
        }
    }

    /** Without the setting, stays with the ledger that has answered first. An old node names none. */
    static boolean isOwnLedger(String name) {
        if (name == null) return LEDGER == null;
        return KNOWN_LEDGER.compareAndSet(null, name) || name.equals(KNOWN_LEDGER.get());
    }

    static HttpRequest.Builder post(String url, Map<String, Object> fields) {
        var request = HttpRequest.newBuilder(URI.create(url)).header("Content-Type", "application/json");
        return request.POST(HttpRequest.BodyPublishers.ofString(toJson(fields)));
    }

    static Answer send(HttpRequest.Builder request, int seconds)
            throws ExecutionException, TimeoutException, InterruptedException {
        long sentNanos = System.nanoTime();
        long sentWallMs = System.currentTimeMillis();
        // The request's own time-out closes its connection, but does not cover the body of the response.
        request.timeout(Duration.ofSeconds(seconds));
        var pending = HTTP.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
        try {
            var response = pending.get(seconds + 1, TimeUnit.SECONDS);
            String ledger = response.headers().firstValue("Billing-Ledger").orElse(null);
            return new Answer(response.statusCode(), response.body(), ledger, sentNanos, sentWallMs);
        } finally {
            pending.cancel(true);
        }
    }

    // Java has no JSON of its own. Replace `get` and `toJson` with your library.
    record Answer(int status, String json, String ledger, long sentNanos, long sentWallMs) {
        /** Only the wall clock runs while the machine is suspended. */
        long ageMs() {
            return Math.max((System.nanoTime() - sentNanos) / 1_000_000, System.currentTimeMillis() - sentWallMs);
        }

        long number(String name) {
            return Long.parseLong(get(name));
        }

        /** Returns the first string or whole number with this name at any depth, or null. */
        String get(String name) {
            Matcher field = Pattern.compile('"' + name + "\"\\s*:\\s*(?:(\\d+|true|false)|\"((?:[^\"\\\\]|\\\\.)*+)\")").matcher(json);
            if (!field.find()) return null;
            // billingd's texts have no control characters, so it escapes only quotes and backslashes.
            return field.group(1) != null ? field.group(1) : field.group(2).replaceAll("\\\\([\"\\\\/])", "$1");
        }
    }

    static String toJson(Map<String, Object> fields) {
        var json = new StringJoiner(",", "{", "}");
        fields.forEach((name, value) -> {
            boolean isBare = value == null || value instanceof Number || value instanceof Boolean;
            String text = String.valueOf(value).replaceAll("[\"\\\\]", "\\\\$0");
            json.add('"' + name + "\":" + (isBare ? text : '"' + text + '"'));
        });
        return json.toString();
    }

    /**
     * Your call to the provider. Report a decline only if its answer says that it has not charged. Let
     * every exception of the HTTP client pass: even after a connection error, the request may have arrived.
     */
    static Map<String, Object> charge(String invoiceId, String reference, long amountMinor) throws Exception {
        Map<String, Object> fields =
                Map.of("invoice_id", invoiceId, "amount_minor", amountMinor, "reference", reference);
        Answer answer = send(post(System.getenv("PROVIDER_URL") + "/charges", fields), 20);
        // `get` suits only flat answers. Read a real provider's answer with a JSON library.
        String id = answer.get("id");
        String code = answer.get("code");
        if (answer.status == 200 && id != null) return Map.of("outcome", "charged", "payment_id", id);
        if (answer.status == 202 && id != null) return Map.of("outcome", "pending", "payment_id", id);
        if (answer.status == 402 && code != null) return Map.of("outcome", "declined", "code", code);
        return Map.of("outcome", "unknown", "detail", "status " + answer.status);
    }

    /** Your search at the provider. Only an empty list means "no payment", and any doubt must throw. */
    static Map<String, Object> lookUp(String reference, String pendingId) throws Exception {
        var url = URI.create(System.getenv("PROVIDER_URL") + "/payments?reference=" + reference);
        Answer answer = send(HttpRequest.newBuilder(url), 20);
        Matcher list = Pattern.compile("\"payments\"\\s*:\\s*\\[(.*)]", Pattern.DOTALL).matcher(answer.json);
        if (answer.status != 200 || !list.find()) throw new IOException("the search has failed");
        if (list.group(1).isBlank()) return Map.of("answer", "no_payment");
        List<Answer> payments = Pattern.compile("}\\s*,").splitAsStream(list.group(1))
                .map(json -> new Answer(200, json, null, 0, 0)).toList();
        for (Answer paid : payments) {
            if ("succeeded".equals(paid.get("status"))) {
                return Map.of("answer", "charged", "payment_id", paid.get("id"));
            }
        }
        for (Answer open : payments) {
            // Only a final failure counts.
            if ("pending".equals(open.get("status")) || "true".equals(open.get("will_retry"))) {
                return Map.of("answer", "pending", "payment_id", open.get("id"));
            }
        }
        Answer failed = payments.get(0);
        for (Answer payment : payments) {
            if (!"failed".equals(payment.get("status"))) throw new IOException("a payment has an unknown status");
            if (payment.get("id").equals(pendingId)) failed = payment;
        }
        return Map.of("answer", "failed", "payment_id", failed.get("id"));
    }

    /**
     * Your webhook handler calls this once it has checked the provider's signature. If it throws, answer
     * with an error, so that the provider repeats the event. No look-up sees a return or a refund.
     */
    static String onWebhook(String json) throws IOException, InterruptedException {
        Answer event = new Answer(200, json, null, 0, 0);
        var news = new HashMap<String, Object>();
        // `status` is succeeded, pending, failed, returned or refunded. `id` is that of a return or a refund.
        // A failed debit that the provider will retry is pending.
        for (String name : List.of("invoice_id", "payment_id", "reference", "status", "code", "id")) {
            news.put(name, event.get(name));
        }
        for (String name : List.of("at_unix_ms", "amount_minor")) {
            if (event.get(name) != null) news.put(name, event.number(name));
        }
        return report("report-payment", news, 10).get("reason");
    }

    public static void main(String[] args) throws IOException, InterruptedException {
        if (args.length == 2 && args[0].equals("--webhook")) {
            System.out.println(onWebhook(args[1]));
            return;
        }
        for (String id : args) {
            Map<String, Object> invoice = Map.of(
                    "invoice_id", id, "total_minor", 4900, "currency", "EUR", "customer_id", "cus_42",
                    "ttl_ms", setting("TTL_MS", 30_000),
                    // The longest time until your provider's search shows a payment.
                    "in_flight_ms", setting("IN_FLIGHT_MS", 36 * 3_600_000),
                    "send_window_ms", setting("SEND_WINDOW_MS", 60_000));
            try {
                Send send = (reference, amountMinor) -> charge(id, reference, amountMinor);
                State state = chargeOnce(invoice, send, ChargeOnce::lookUp);
                System.out.println(id + " " + state.reason + ": " + state.message);
            } catch (Exception error) {
                System.out.println(id + " error: " + error.getMessage());
            }
        }
    }

    static long setting(String name, long otherwise) {
        return System.getenv(name) == null ? otherwise : Long.parseLong(System.getenv(name));
    }
}
