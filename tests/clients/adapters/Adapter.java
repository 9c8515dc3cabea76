import billingd.AllFound;
import billingd.ChargeReason;
import billingd.ChargeRequest;
import billingd.ChargeState;
import billingd.Charged;
import billingd.Client;
import billingd.ClientBuilder;
import billingd.Declined;
import billingd.Failed;
import billingd.Found;
import billingd.InvoiceHandler;
import billingd.LookUp;
import billingd.LookUpAnswer;
import billingd.NoAnswer;
import billingd.PaymentEvent;
import billingd.PaymentStatus;
import billingd.Pending;
import billingd.Permission;
import billingd.Refunded;
import billingd.Returned;
import billingd.SendOutcome;
import billingd.SubmitRequest;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;

/** The suite's application for the Java client. It has no retries and no rules of its own. */
final class Adapter {
    private static final Duration RETRY_IN = Duration.ofSeconds(1);
    private static final Duration EXPECTED_IN = Duration.ofSeconds(1);
    private static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private static final Client CLIENT = connect();
    /** Held during the command {@code run}, so that the JVM does not exit before its answer. */
    private static final Object RUNNING = new Object();

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Runtime.getRuntime().addShutdownHook(new Thread(Adapter::drain));
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        Thread charging = null;
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "charge" -> {
                    String atMost = words.length > 4 ? words[4] : null;
                    charging = new Thread(
                            () -> answer(() -> charge(words[1], words[2], words[3], atMost)));
                    charging.start();
                }
                case "burst" -> burst(words[1], Integer.parseInt(words[2]), words[3]);
                case "cancel" -> charging.interrupt();
                case "news" -> answer(() -> news(words));
                case "run" -> run(words[1], words[2], Integer.parseInt(words[3]));
                case "submit" -> answer(() -> submit(words[1], words[2], Long.parseLong(words[3])));
                default -> throw new IllegalArgumentException(line);
            }
        }
        CLIENT.close();
    }

    private static Client connect() {
        ClientBuilder builder = Client.builder(System.getenv("BILLINGD_URLS"))
                .ledger(System.getenv("BILLINGD_LEDGER"));
        if (!System.getenv("PROVIDER_NAME").isEmpty()) {
            builder.provider(System.getenv("PROVIDER_NAME"));
        }
        return builder.build();
    }

    private static void drain() {
        CLIENT.drain();
        synchronized (RUNNING) {
            System.out.flush();
        }
    }

    private static ChargeState submit(String invoiceId, String totalMinor, long dueAtMs) {
        var request = SubmitRequest.builder(invoiceId)
                .totalMinor(Long.parseLong(totalMinor))
                .currency("EUR")
                .customerId("cus_42")
                .version(1);
        if (dueAtMs != 0) {
            request.dueAt(Instant.ofEpochMilli(dueAtMs));
        }
        return CLIENT.submitOwnInvoice(request.build()).state();
    }

    private static void run(String prefix, String totalMinor, int maxHandlers) {
        InvoiceHandler collect = invoiceId -> {
            System.out.println(invoiceId);
            charge(invoiceId, totalMinor, "1", totalMinor);
        };
        synchronized (RUNNING) {
            CLIENT.run(collect, prefix, maxHandlers);
            System.out.println("stopped");
        }
    }

    private static void answer(Callable<ChargeState> call) {
        try {
            System.out.println(call.call().reason().name().toLowerCase(Locale.ROOT));
        } catch (Exception error) {
            System.out.println("error " + error.toString().replace('\n', ' '));
        }
    }

    private static void burst(String prefix, int count, String totalMinor)
            throws InterruptedException {
        var started = new CountDownLatch(count);
        var paid = new AtomicInteger();
        List<Thread> threads = new ArrayList<>();
        for (int number = 0; number < count; number++) {
            String invoiceId = prefix + "-" + number;
            threads.add(new Thread(() -> {
                try {
                    started.countDown();
                    started.await();
                    ChargeState state = charge(invoiceId, totalMinor, "1", null);
                    if (state.reason() == ChargeReason.PAID) {
                        paid.incrementAndGet();
                    } else {
                        System.err.println(invoiceId + " " + state.reason());
                    }
                } catch (Exception error) {
                    System.err.println(invoiceId + " " + error);
                }
            }));
        }
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
        System.out.println("paid " + paid);
    }

    private static ChargeState charge(
            String invoiceId, String totalMinor, String version, String atMostMinor)
            throws Exception {
        var request = ChargeRequest.builder(invoiceId)
                .totalMinor(Long.parseLong(totalMinor))
                .version(Long.parseLong(version))
                .currency("EUR")
                .customerId("cus_42")
                .ttl(setting("TTL_MS"))
                .sendWindow(setting("SEND_WINDOW_MS"))
                .inFlight(setting("IN_FLIGHT_MS"))
                .sendsReference(true)
                .lookUp(Adapter::lookUp);
        if (atMostMinor != null) {
            request.atMostMinor(Long.parseLong(atMostMinor));
        }
        if (!setting("KEYS_HONOURED_MS").isZero()) {
            request.keysHonoured(setting("KEYS_HONOURED_MS"));
        }
        return CLIENT.charge(request.build(), Adapter::send).state();
    }

    private static SendOutcome send(Permission permission) throws Exception {
        var charge = new JsonObject();
        charge.addProperty("invoice_id", permission.invoiceId());
        charge.addProperty("amount_minor", permission.amountMinor());
        charge.addProperty("reference", permission.reference());
        var request = to("/charges").POST(BodyPublishers.ofString(charge.toString())).build();
        HttpResponse<String> response;
        try {
            response = HTTP.send(request, BodyHandlers.ofString());
        } catch (IOException error) {
            return new NoAnswer(error.getClass().getName());
        }
        if (response.statusCode() >= 500) {
            return new NoAnswer("status " + response.statusCode());
        }
        JsonObject reply = bodyOf(response);
        if (reply.has("code")) {
            String code = reply.get("code").getAsString();
            return reply.has("payment_id")
                    ? new Failed(reply.get("payment_id").getAsString(), code, RETRY_IN)
                    : new Declined(code, RETRY_IN);
        }
        return statusOf(reply);
    }

    private static LookUpAnswer lookUp(LookUp asked) throws Exception {
        var request = to("/payments?invoice_id=" + asked.invoiceId()).build();
        JsonObject reply = bodyOf(HTTP.send(request, BodyHandlers.ofString()));
        List<Found> all = new ArrayList<>();
        for (var payment : reply.getAsJsonArray("payments")) {
            all.add(found(payment.getAsJsonObject()));
        }
        return new AllFound(all);
    }

    private static Found found(JsonObject payment) throws IOException {
        String id = payment.get("id").getAsString();
        long amountMinor = payment.get("amount_minor").getAsLong();
        PaymentEvent event = switch (payment.get("status").getAsString()) {
            case "succeeded" -> new Charged(id, amountMinor, payment.get("currency").getAsString());
            case "returned" -> new Returned(id, "back_" + id, amountMinor);
            case "refunded" -> new Refunded(id, "back_" + id, amountMinor);
            default -> statusOf(payment);
        };
        var shown = payment.get("reference");
        String reference = shown.isJsonNull() ? null : shown.getAsString();
        return new Found(event, reference, null, payment.get("customer_id").getAsString());
    }

    private static PaymentStatus statusOf(JsonObject payment) throws IOException {
        String id = payment.get("id").getAsString();
        return switch (payment.get("status").getAsString()) {
            case "succeeded" -> new Charged(id);
            case "pending" -> new Pending(id, EXPECTED_IN);
            case "failed" -> new Failed(id, "no_funds", RETRY_IN);
            default -> throw new IOException("an unknown status");
        };
    }

    private static ChargeState news(String[] words) {
        String id = words[3];
        long amountMinor = Long.parseLong(words[5]);
        PaymentEvent news = switch (words[2]) {
            case "succeeded" -> new Charged(id, amountMinor);
            case "failed" -> new Failed(id, "no_funds", RETRY_IN);
            case "returned" -> new Returned(id, "back_" + id, amountMinor);
            case "refunded" -> new Refunded(id, "back_" + id, amountMinor);
            default -> throw new IllegalArgumentException(words[2]);
        };
        Instant at = Instant.ofEpochMilli(Long.parseLong(words[6]));
        return CLIENT.reportPayment(words[1], news, words[4], at);
    }

    private static HttpRequest.Builder to(String path) {
        return HttpRequest.newBuilder(URI.create(System.getenv("PROVIDER_URL") + path))
                .header("Content-Type", "application/json")
                .timeout(setting("PROVIDER_TIMEOUT_MS"));
    }

    private static JsonObject bodyOf(HttpResponse<String> response) throws IOException {
        if (response.statusCode() != 200 && response.statusCode() != 402) {
            throw new IOException("status " + response.statusCode());
        }
        return JsonParser.parseString(response.body()).getAsJsonObject();
    }

    private static Duration setting(String name) {
        return Duration.ofMillis(Long.parseLong(System.getenv(name)));
    }
}
