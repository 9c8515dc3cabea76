import billingd.ChargeRequest;
import billingd.ChargeResponse;
import billingd.Charged;
import billingd.Client;
import billingd.Declined;
import billingd.SendOutcome;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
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
 *
 * <p>This provider has no search, so billingd asks a person after each network error. If yours has
 * one, send the permission's reference, and add a look-up as the README does.
 */
public final class MonthlyRun {
    private static final int THREADS = 16;
    private static final Duration WAIT_AFTER_ERROR = Duration.ofSeconds(5);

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

    interface PaymentProvider {
        /** Returns true if the customer was charged, and false if the balance was too low. */
        boolean charge(Invoice invoice)
                throws NetworkException, CustomerNotFoundException, CurrencyMismatchException;
    }

    private final ScheduledExecutorService timer = Executors.newScheduledThreadPool(THREADS);
    private final Client client;
    private final PaymentProvider provider;

    private MonthlyRun(Client client, PaymentProvider provider) {
        this.client = client;
        this.provider = provider;
    }

    public static void main(String[] files) throws InterruptedException {
        String providerUrl = System.getenv("PROVIDER_URL");
        if (providerUrl == null) {
            System.err.println("usage: PROVIDER_URL=... java MonthlyRun.java invoices/*");
            System.exit(2);
        }
        PaymentProvider provider = new HttpProvider(URI.create(providerUrl + "/charges"));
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
                .build();
        // billingd permits this only while the whole total is due.
        ChargeResponse response = client.charge(request, permission -> send(invoice));
        if (response.isPaid()) {
            System.out.println(invoice.id() + " is paid"); // Mark it so in your database.
        }
        if (response.needsPerson()) {
            System.out.println(invoice.id() + " needs a person"); // Tell somebody.
        }
        return response;
    }

    /**
     * A network error passes, because the customer may have been charged. After a final decline,
     * correct the invoice, raise its version, and call {@code retryOwnInvoice}.
     */
    private SendOutcome send(Invoice invoice) throws NetworkException {
        try {
            if (provider.charge(invoice)) {
                return new Charged();
            }
            return new Declined("insufficient_funds", Duration.ofDays(1));
        } catch (CustomerNotFoundException error) {
            return Declined.never("customer_not_found");
        } catch (CurrencyMismatchException error) {
            return Declined.never("currency_mismatch");
        }
    }

    static final class HttpProvider implements PaymentProvider {
        private static final long TIMEOUT_S = 20;

        /** This client follows no redirect, and sends a POST once. */
        private final HttpClient http =
                HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

        private final HttpRequest.Builder charges;

        HttpProvider(URI url) {
            charges = HttpRequest.newBuilder(url).header("Content-Type", "application/json");
        }

        @Override
        public boolean charge(Invoice invoice)
                throws NetworkException, CustomerNotFoundException, CurrencyMismatchException {
            JsonObject charge = new JsonObject();
            charge.addProperty("invoice_id", invoice.id());
            charge.addProperty("customer_id", invoice.customerId());
            charge.addProperty("amount_minor", invoice.totalMinor());
            charge.addProperty("currency", invoice.currency());
            HttpResponse<String> response = post(charge.toString());
            // The HTTP status alone proves nothing, because a proxy may have made it.
            JsonObject reply = JsonParser.parseString(response.body()).getAsJsonObject();
            String status = reply.has("status") ? reply.get("status").getAsString() : "";
            return switch (response.statusCode() + " " + status) {
                case "200 succeeded" -> true;
                case "402 insufficient_funds" -> false;
                case "404 customer_not_found" -> throw new CustomerNotFoundException();
                case "422 currency_mismatch" -> throw new CurrencyMismatchException();
                default -> throw new NetworkException(
                        new IOException("an unexpected reply, status " + response.statusCode()));
            };
        }

        /** Waits on a future, because the request's own time-out does not cover a stalled body. */
        private HttpResponse<String> post(String body) throws NetworkException {
            HttpRequest request = charges.copy().POST(BodyPublishers.ofString(body)).build();
            var response = http.sendAsync(request, BodyHandlers.ofString());
            try {
                return response.get(TIMEOUT_S, TimeUnit.SECONDS);
            } catch (ExecutionException | TimeoutException error) {
                throw new NetworkException(error);
            } catch (InterruptedException interrupt) {
                Thread.currentThread().interrupt();
                throw new NetworkException(interrupt);
            } finally {
                response.cancel(true);
            }
        }
    }

    static final class NetworkException extends Exception {
        private static final long serialVersionUID = 1;

        NetworkException(Throwable cause) {
            super(cause);
        }
    }

    static final class CustomerNotFoundException extends Exception {
        private static final long serialVersionUID = 1;
    }

    static final class CurrencyMismatchException extends Exception {
        private static final long serialVersionUID = 1;
    }
}
