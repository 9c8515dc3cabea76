import billingd.AllFound;
import billingd.ChargeReason;
import billingd.ChargeRequest;
import billingd.ChargeResponse;
import billingd.ChargeState;
import billingd.Charged;
import billingd.Client;
import billingd.Declined;
import billingd.Failed;
import billingd.Found;
import billingd.LookUp;
import billingd.NoAnswer;
import billingd.NotSent;
import billingd.OwnInvoice;
import billingd.PaymentStatus;
import billingd.Pending;
import billingd.Permission;
import billingd.SendOutcome;
import billingd.SubmitRequest;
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
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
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
 * CLASSPATH, and run {@code java MonthlyRun.java invoices/*}. That folder stands for your database.
 * Each file has an invoice's id as its name, and a line such as {@code cus_42,4900,EUR,1}.
 */
public final class MonthlyRun {
    /**
     * A repeat makes up for a lost submission, and shows what another instance has collected. Once
     * a day is enough for a service, but this program wants to end soon.
     */
    private static final Duration SUBMIT_EVERY = Duration.ofSeconds(10);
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

    private final Client client;
    private final Provider provider;
    private final Path folder;
    private final Set<String> openIds = ConcurrentHashMap.newKeySet();

    private MonthlyRun(Client client, Provider provider, String[] files) {
        this.client = client;
        this.provider = provider;
        this.folder = Path.of(files[0]).toAbsolutePath().getParent();
        for (String file : files) {
            openIds.add(Path.of(file).getFileName().toString());
        }
    }

    public static void main(String[] files) {
        String providerUrl = System.getenv("PROVIDER_URL");
        if (providerUrl == null || files.length == 0) {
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
            new MonthlyRun(client, provider, files).collectAll();
        }
    }

    private void collectAll() {
        ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
        Runnable submitAll = () -> openIds.forEach(this::submit);
        timer.scheduleWithFixedDelay(submitAll, 0, SUBMIT_EVERY.toSeconds(), TimeUnit.SECONDS);
        try {
            client.run(this::collect);
        } finally {
            timer.shutdown();
        }
    }

    private void submit(String id) {
        try {
            Invoice invoice = Invoice.read(folder.resolve(id));
            OwnInvoice recorded = client.submitOwnInvoice(SubmitRequest.builder(id)
                    .totalMinor(invoice.totalMinor())
                    .currency(invoice.currency())
                    .customerId(invoice.customerId())
                    .version(invoice.version())
                    .build());
            store(id, recorded.state(), recorded.needsPerson());
        } catch (IOException | RuntimeException error) {
            System.err.println(id + " " + error); // The next round submits it again.
        }
    }

    /** Reads the invoice for each call, because it may have changed. */
    private void collect(String id) throws Exception {
        Invoice invoice = Invoice.read(folder.resolve(id));
        ChargeRequest request = ChargeRequest.builder(id)
                .totalMinor(invoice.totalMinor())
                // Subtract the transfers and credit notes that your own code has booked.
                .atMostMinor(invoice.totalMinor())
                .currency(invoice.currency())
                .customerId(invoice.customerId())
                .version(invoice.version())
                .sendsReference(true)
                .lookUp(IN_FLIGHT, provider::lookUp)
                .build();
        ChargeResponse response = client.charge(request, provider::send);
        store(id, response.state(), response.needsPerson());
    }

    private void store(String id, ChargeState state, boolean needsPerson) {
        if (state.reason() == ChargeReason.PAID && openIds.remove(id)) {
            System.out.println(id + " is paid"); // Mark it so in your database.
        }
        if (state.reason() == ChargeReason.CANCELLED) {
            openIds.remove(id);
        }
        if (needsPerson) {
            System.out.println(id + " needs a person"); // Tell somebody.
        }
        if (openIds.isEmpty()) {
            client.stop();
        }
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
                case "402 insufficient_funds" -> new Declined(reply.status());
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
