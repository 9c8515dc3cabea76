import billingd.ChargeReason;
import billingd.ChargeRequest;
import billingd.Charged;
import billingd.Client;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Makes the calls that {@code billing-bench own-charges} asks for, with a thread for each caller.
 * docs/internals/benchmarks.md has the protocol. This must also compile with the last release's
 * client, so {@code run} is in DriverWithRun.
 */
public class Driver {
    static final long TOTAL_MINOR = 4900;
    static final String CURRENCY = "EUR";
    private static final int PAGE_EVENTS = 100;

    record Invoice(String id, String customer, String payment) {
        static Invoice parse(String word) {
            String[] ids = word.split(",");
            return new Invoice(ids[0], ids[1], ids[2]);
        }

        ChargeRequest.Builder request() {
            return ChargeRequest.builder(id)
                    .totalMinor(TOTAL_MINOR)
                    .currency(CURRENCY)
                    .customerId(customer);
        }
    }

    final Client client;
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private String cursor = "";

    Driver(String endpoints) {
        client = Client.builder(endpoints).build();
    }

    public static void main(String[] arguments) throws Exception {
        new Driver(arguments[0]).serve();
    }

    final void serve() throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (client) {
            System.out.println("ready");
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                String[] words = line.split(" ");
                var invoices = Arrays.stream(words).skip(2).map(Invoice::parse).toList();
                turn(words[0], Integer.parseInt(words[1]), invoices);
                System.out.println("ready");
            }
        } finally {
            threads.shutdownNow();
        }
    }

    void turn(String call, int callers, List<Invoice> invoices) throws Exception {
        var left = new ConcurrentLinkedQueue<>(invoices);
        Callable<Void> caller = () -> {
            for (Invoice invoice = left.poll(); invoice != null; invoice = left.poll()) {
                if (!call(call, invoice)) {
                    throw new IllegalStateException(call + ": a wrong answer for " + invoice.id());
                }
            }
            return null;
        };
        for (var ended : threads.invokeAll(Collections.nCopies(callers, caller))) {
            ended.get();
        }
    }

    /** Returns whether the answer is right. */
    boolean call(String call, Invoice invoice) throws Exception {
        return switch (call) {
            case "charge" -> charge(invoice, true);
            case "repeat" -> charge(invoice, false);
            case "news" -> report(invoice);
            case "read" -> client.readOwnInvoice(invoice.id()).invoice().paidMinor() == TOTAL_MINOR;
            case "events" -> readEvents();
            default -> throw new IllegalArgumentException(call);
        };
    }

    private boolean charge(Invoice invoice, boolean isNew) throws Exception {
        var request = invoice.request().build();
        var response = client.charge(request, permission -> new Charged(invoice.payment()));
        return response.isPaid() && (response.outcome() != null) == isNew;
    }

    private boolean report(Invoice invoice) {
        var state = client.reportPayment(invoice.id(), new Charged(invoice.payment()), null, null);
        return state.reason() == ChargeReason.PAID;
    }

    private boolean readEvents() {
        var page = client.readEvents(cursor, PAGE_EVENTS, Duration.ZERO);
        cursor = page.hasMore() ? page.cursor() : "";
        return page.events().size() == PAGE_EVENTS || !page.hasMore();
    }
}
