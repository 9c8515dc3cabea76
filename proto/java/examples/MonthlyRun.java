import billingd.AllFound;
import billingd.ChargeRequest;
import billingd.ChargeResponse;
import billingd.Charged;
import billingd.Client;
import billingd.Declined;
import billingd.Failed;
import billingd.Found;
import billingd.LookUp;
import billingd.NoAnswer;
import billingd.NotSent;
import billingd.PaymentStatus;
import billingd.Pending;
import billingd.Permission;
import billingd.SendOutcome;
import com.google.gson.FieldNamingPolicy;
import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonObject;
import java.io.IOException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * A monthly run that goes on until each invoice is paid or cancelled. Any number of instances may
 * run it at the same time.
 *
 * <p>Set BILLINGD_URLS, BILLINGD_LEDGER and PROVIDER_URL, put the jars of billingd and Gson on the
 * CLASSPATH, and run {@code java MonthlyRun.java invoices/*}. These files stand for your database.
 * Each has an invoice's id as its name, and a line such as {@code cus_42,4900,EUR,1}.
 */
public final class MonthlyRun {
    private static final int THREADS = 16;
    private static final Duration WAIT_AFTER_ERROR = Duration.ofSeconds(5);
    /** The longest time until the provider's search shows a payment. */
    private static final Duration IN_FLIGHT = Duration.ofHours(36);

    /** The version rises with each change, such as a late fee or a corrected customer. */
    record Invoice(String id, String customerId, long totalMinor, String currency, long version) {
        static Invoice read(Path file) throws IOException {
            String[] row = Files.readString(file).strip().split(",", -1);
            if (row.length != 4) {
                throw new IOException(file + " must have four fields");
            }
            String id = file.getFileName().toString();
            return new Invoice(id, row[0], Long.parseLong(row[1]), row[2], Long.parseLong(row[3]));
        }
    }

    private final ScheduledExecutorService timer = Executors.newScheduledThreadPool(THREADS);
    private final Client client;
    private final Provider provider;

    private MonthlyRun(Client client, Provider provider) {
        this.client = client;
        this.provider = provider;
    }

    public static void main(String[] files) throws InterruptedException {
        String providerUrl = System.getenv("PROVIDER_URL");
        if (providerUrl == null) {
            System.err.println("usage: PROVIDER_URL=... java MonthlyRun.java invoices/*");
            System.exit(2);
        }
        Provider provider = new Provider(providerUrl);
        try (Client client = Client.builder(System.getenv("BILLINGD_URLS"))
                .ledger(System.getenv("BILLINGD_LEDGER"))
                .provider("acme") // billingd pauses charges while this provider is down.
                .build()) {
            // On SIGTERM, the running charges end and are reported, and no other starts.
            Runtime.getRuntime().addShutdownHook(new Thread(client::drain));
            new MonthlyRun(client, provider).collectAll(files);
        }
    }

    private void collectAll(String[] files) throws InterruptedException {
        var open = new CountDownLatch(files.length);
        for (String file : files) {
            timer.execute(() -> collect(Path.of(file), open));
        }
        open.await();
        timer.shutdown();
    }

    private void collect(Path file, CountDownLatch open) {
        Optional<Duration> wait;
        try {
            // The invoice may have changed since the last call.
            wait = charge(Invoice.read(file)).callAgainIn();
        } catch (Exception error) {
            System.err.println(file.getFileName() + " " + error);
            wait = Optional.of(WAIT_AFTER_ERROR);
        }
        if (wait.isPresent()) {
            timer.schedule(() -> collect(file, open), wait.get().toMillis(), TimeUnit.MILLISECONDS);
        } else {
            open.countDown();
        }
    }

    private ChargeResponse charge(Invoice invoice) throws Exception {
        ChargeRequest request = ChargeRequest.builder(invoice.id())
                .totalMinor(invoice.totalMinor())
                .currency(invoice.currency())
                .customerId(invoice.customerId())
                .version(invoice.version())
                .sendsReference(true)
                .lookUp(IN_FLIGHT, provider::lookUp)
                .build();
        ChargeResponse response = client.charge(request, provider::send);
        if (response.isPaid()) {
            System.out.println(invoice.id() + " is paid"); // Mark it so in your database.
        }
        if (response.needsPerson()) {
            System.out.println(invoice.id() + " needs a person"); // Tell somebody.
        }
        return response;
    }

    /** A payment or a refusal, as the provider sends it. */
    record Payment(
            String id,
            String status,
            String code,
            String reference,
            String customerId,
            Long amountMinor,
            String currency,
            String statusAt) {
        PaymentStatus toStatus() {
            return switch (status) {
                case "succeeded" -> new Charged(id, amountMinor, currency);
                case "pending" -> new Pending(id, null, currency);
                case "failed" -> new Failed(id, code);
                default -> throw new IllegalStateException("an unexpected status: " + status);
            };
        }

        Found toFound() {
            Instant at = statusAt == null ? null : Instant.parse(statusAt);
            return new Found(toStatus(), reference, at, customerId);
        }
    }

    record Search(List<Payment> payments) {}

    static final class Provider {
        private static final Duration TIMEOUT = Duration.ofSeconds(20);
        private static final Gson JSON = new GsonBuilder()
                .setFieldNamingPolicy(FieldNamingPolicy.LOWER_CASE_WITH_UNDERSCORES)
                .create();

        /** This client follows no redirect, and sends a POST once. */
        private final HttpClient http =
                HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

        private final String url;

        Provider(String url) {
            this.url = url;
        }

        /** Sends one request. Any exception that passes means that it may still leave. */
        SendOutcome send(Permission permission) throws Exception {
            JsonObject charge = new JsonObject();
            charge.addProperty("invoice_id", permission.invoiceId());
            charge.addProperty("customer_id", permission.customerId());
            charge.addProperty("amount_minor", permission.amountMinor());
            charge.addProperty("currency", permission.currency());
            charge.addProperty("reference", permission.reference());
            try {
                var body = BodyPublishers.ofString(charge.toString());
                return outcomeOf(call(request("/charges").POST(body)));
            } catch (ExecutionException failed) {
                // HttpClient has ended this very request, which may have charged.
                return new NoAnswer(failed.getCause().getClass().getName());
            }
        }

        /** After a final decline, correct the invoice, and call {@code retryOwnInvoice}. */
        private static SendOutcome outcomeOf(HttpResponse<String> response) throws IOException {
            int status = response.statusCode();
            if (status >= 500) {
                return new NoAnswer("status " + status);
            }
            if (status == 429) {
                return new NotSent("rate limit"); // This provider documents that it is no charge.
            }
            Payment reply = JSON.fromJson(response.body(), Payment.class);
            if (status == 200) {
                return reply.toStatus();
            }
            // The HTTP status alone proves no decline, because a proxy may have made it.
            return switch (status + " " + reply.status()) {
                case "402 insufficient_funds" -> new Declined(reply.status(), Duration.ofDays(1));
                case "404 customer_not_found", "422 currency_mismatch" ->
                        Declined.never(reply.status());
                default -> throw new IOException("an unexpected reply, status " + status);
            };
        }

        /** Searches for the invoice's exact id. Read all pages, if your provider has them. */
        AllFound lookUp(LookUp asked) throws Exception {
            String id = URLEncoder.encode(asked.invoiceId(), StandardCharsets.UTF_8);
            HttpResponse<String> response = call(request("/payments?invoice_id=" + id));
            if (response.statusCode() != 200) {
                throw new IOException("the search has failed with status " + response.statusCode());
            }
            List<Payment> payments = JSON.fromJson(response.body(), Search.class).payments();
            return new AllFound(payments.stream().map(Payment::toFound).toList());
        }

        private HttpRequest.Builder request(String path) {
            return HttpRequest.newBuilder(URI.create(url + path))
                    .header("Content-Type", "application/json")
                    .timeout(TIMEOUT);
        }

        /** Waits on a future, because the request's own time-out does not cover a stalled body. */
        private HttpResponse<String> call(HttpRequest.Builder request)
                throws ExecutionException, InterruptedException, TimeoutException {
            var response = http.sendAsync(request.build(), BodyHandlers.ofString());
            try {
                return response.get(2 * TIMEOUT.toSeconds(), TimeUnit.SECONDS);
            } finally {
                response.cancel(true);
            }
        }
    }
}
