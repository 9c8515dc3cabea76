// Charges invoices once, however many copies of this program run. Needs Java 17, and no package.
// Copy all but `charge` and `main`. docs/reference/http-leases.md explains it.
//
//   BILLINGD_URLS=http://127.0.0.1:8101 PROVIDER_URL=http://127.0.0.1:9000 java ChargeOnce.java inv-7
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.HashMap;
import java.util.Map;
import java.util.StringJoiner;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

public class ChargeOnce {
    static final String[] NODES = System.getenv("BILLINGD_URLS").split(",");
    static final String TOKEN = System.getenv("BILLINGD_TOKEN");
    static final String HOLDER = ManagementFactory.getRuntimeMXBean().getName(); // PID@HOST
    // This client follows no redirect, and sends a POST once. Never start Java with
    // jdk.httpclient.enableAllMethodRetry: it would send a charge again after a lost connection.
    static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    static volatile int lastGoodNode = 0;

    /** Sends one request to the provider, with retries off, and returns the fields of the report. */
    interface Send {
        Map<String, Object> once(String key, long amountMinor) throws Exception;
    }

    /** `error` is what `send` has thrown, or null. */
    record State(String reason, String message, Exception error) {}

    /**
     * Calls `send` if this process may charge the invoice now, and reports what it returns. `send`
     * should end within the lease's `ttl_ms`. Returns the invoice's state, such as "paid". Always
     * safe to call again.
     */
    static State chargeOnce(Map<String, Object> invoice, Send send) throws IOException, InterruptedException {
        var begin = new HashMap<>(invoice);
        begin.putAll(Map.of("holder", HOLDER, "request_id", UUID.randomUUID().toString(), "repeat", false));
        Answer begun = call("begin", begin, 30);
        if ("no_permission".equals(begun.get("code"))) return new State(begun.get("reason"), begun.get("message"), null);
        if (begun.status != 200) throw new IOException("nothing was charged: " + begun.get("detail"));

        String key = begun.get("key");
        long leftMs = Math.min(begun.number("send_within_ms"), begun.number("expires_in_ms"));
        var report = new HashMap<String, Object>();
        Exception error = null;
        if (begun.ageMs() < 0.98 * leftMs - 100) {
            try {
                report.putAll(send.once(key, begun.number("amount_minor")));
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
        try {
            Answer finished = call("finish", report, 300);
            if (finished.status != 200) throw new IOException(finished.get("detail"));
            return new State(finished.get("reason"), finished.get("message"), error);
        } catch (IOException | InterruptedException cause) {
            interrupted |= cause instanceof InterruptedException;
            throw new IOException(report + " is not recorded: " + cause.getMessage(), cause);
        } finally {
            if (interrupted) Thread.currentThread().interrupt();
        }
    }

    /** Tries one node after the other for `seconds`, and marks each further Begin as a repeat. */
    static Answer call(String route, Map<String, Object> fields, int seconds) throws IOException, InterruptedException {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(seconds);
        for (int node = lastGoodNode; ; node = (node + 1) % NODES.length) {
            String failure;
            try {
                Answer answer = post(NODES[node] + "/v1/charges/" + route, TOKEN, fields, 3);
                if (answer.status < 429 && answer.json.startsWith("{")) {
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

    static Answer post(String url, String token, Map<String, Object> fields, int seconds)
            throws ExecutionException, TimeoutException, InterruptedException {
        var request = HttpRequest.newBuilder(URI.create(url)).header("Content-Type", "application/json");
        if (token != null) request.header("Authorization", "Bearer " + token);
        request.POST(HttpRequest.BodyPublishers.ofString(toJson(fields)));
        long sentNanos = System.nanoTime();
        long sentWallMs = System.currentTimeMillis();
        // The request's own time-out would not cover the body of the response.
        var pending = HTTP.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
        try {
            var response = pending.get(seconds, TimeUnit.SECONDS);
            return new Answer(response.statusCode(), response.body(), sentNanos, sentWallMs);
        } finally {
            pending.cancel(true);
        }
    }

    // Java has no JSON of its own. Replace `get` and `toJson` with your library.
    record Answer(int status, String json, long sentNanos, long sentWallMs) {
        /** Only the wall clock runs while the machine is suspended. */
        long ageMs() {
            return Math.max((System.nanoTime() - sentNanos) / 1_000_000, System.currentTimeMillis() - sentWallMs);
        }

        long number(String name) {
            return Long.parseLong(get(name));
        }

        /** Returns the first string or whole number with this name at any depth, or null. */
        String get(String name) {
            Matcher field = Pattern.compile('"' + name + "\"\\s*:\\s*(?:(\\d+)|\"((?:[^\"\\\\]|\\\\.)*+)\")").matcher(json);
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

    /** Your call to the provider. Report a decline only if its answer says that it has not charged. */
    static Map<String, Object> charge(String invoiceId, String key, long amountMinor) throws Exception {
        Map<String, Object> fields = Map.of("invoice_id", invoiceId, "amount_minor", amountMinor, "reference", key);
        Answer answer = post(System.getenv("PROVIDER_URL") + "/charges", null, fields, 20);
        // `get` suits only flat answers. Read a real provider's answer with a JSON library.
        String id = answer.get("id");
        String code = answer.get("code");
        if (answer.status == 200 && id != null) return Map.of("outcome", "charged", "payment_id", id);
        if (answer.status == 402 && code != null) return Map.of("outcome", "declined", "code", code);
        return Map.of("outcome", "unknown", "detail", "status " + answer.status);
    }

    public static void main(String[] invoiceIds) throws InterruptedException {
        long ttlMs = Long.parseLong(System.getenv().getOrDefault("TTL_MS", "30000"));
        for (String id : invoiceIds) {
            Map<String, Object> invoice =
                    Map.of("invoice_id", id, "total_minor", 4900, "currency", "EUR", "customer_id", "cus_42", "ttl_ms", ttlMs);
            try {
                State state = chargeOnce(invoice, (key, amountMinor) -> charge(id, key, amountMinor));
                System.out.println(id + " " + state.reason + ": " + state.message);
            } catch (IOException error) {
                System.out.println(id + " error: " + error.getMessage());
            }
        }
    }
}
