import billingd.ChargeRequest;
import billingd.Charged;
import billingd.Client;
import billingd.Declined;
import billingd.Outcome;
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
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * A monthly run over pending invoices. Any number of instances may run it at the same time. Repeat
 * it daily, because billingd starts no retry by itself.
 *
 * <p>Set BILLINGD_URLS, BILLINGD_LEDGER and PROVIDER_URL, put the jars of billingd and Gson on the
 * CLASSPATH, and run {@code java MonthlyRun.java pending.csv}. That file stands for your database,
 * and has lines such as {@code inv-7,cus_42,4900,EUR,1}.
 *
 * <p>This provider has no search, so billingd asks a person after each network error. If yours has
 * one, send the permission's reference, and add a look-up as the README does.
 */
public final class MonthlyRun {
    /** The version rises with each change, such as a late fee or a corrected customer. */
    record Invoice(String id, String customerId, long totalMinor, String currency, long version) {
        static Invoice parse(String line) {
            String[] row = line.split(",", -1);
            if (row.length != 5) {
                throw new IllegalArgumentException("a line must have five fields: " + line);
            }
            long totalMinor = Long.parseLong(row[2]);
            return new Invoice(row[0], row[1], totalMinor, row[3], Long.parseLong(row[4]));
        }
    }

    interface PaymentProvider {
        /** Returns true if the customer was charged, and false if the balance was too low. */
        boolean charge(Invoice invoice)
                throws NetworkException, CustomerNotFoundException, CurrencyMismatchException;
    }

    private MonthlyRun() {}

    public static void main(String[] arguments) throws IOException {
        String providerUrl = System.getenv("PROVIDER_URL");
        if (arguments.length != 1 || providerUrl == null) {
            System.err.println("usage: PROVIDER_URL=... java MonthlyRun.java pending.csv");
            System.exit(2);
        }
        List<Invoice> pending =
                Files.readAllLines(Path.of(arguments[0])).stream().map(Invoice::parse).toList();
        PaymentProvider provider = new HttpProvider(URI.create(providerUrl + "/charges"));
        try (Client client = Client.builder(System.getenv("BILLINGD_URLS"))
                .ledger(System.getenv("BILLINGD_LEDGER"))
                .build()) {
            // On SIGTERM, the running charge ends and is reported, and no other starts.
            Runtime.getRuntime().addShutdownHook(new Thread(client::drain));
            if (!chargeAll(client, provider, pending)) {
                System.exit(1);
            }
        }
    }

    /** Returns false after an error or a stop, because billingd may not know those invoices. */
    static boolean chargeAll(Client client, PaymentProvider provider, List<Invoice> pending) {
        boolean isComplete = true;
        for (Invoice invoice : pending) {
            if (client.isStopped() || Thread.currentThread().isInterrupted()) {
                return false;
            }
            try {
                ChargeRequest request = ChargeRequest.builder(invoice.id())
                        .totalMinor(invoice.totalMinor())
                        .currency(invoice.currency())
                        .customerId(invoice.customerId())
                        .version(invoice.version())
                        .build();
                // billingd permits this only while the whole total is due.
                var result = client.chargeOnce(request, permission -> send(provider, invoice));
                // If result.isPaid(), mark the invoice as paid in your database here.
                System.out.println(invoice.id() + " " + result.state().reason());
            } catch (Exception error) {
                System.err.println(invoice.id() + " " + error);
                isComplete = false;
            }
        }
        return isComplete;
    }

    /**
     * A network error passes, because the customer may have been charged. After a final decline,
     * correct the invoice, raise its version, and call {@code retryOwnInvoice}.
     */
    static Outcome send(PaymentProvider provider, Invoice invoice) throws NetworkException {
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
