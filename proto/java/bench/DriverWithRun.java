import billingd.AllFound;
import billingd.Charged;
import billingd.Client;
import billingd.Found;
import billingd.SubmitRequest;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;

/** Adds the call {@code run}, which the last release's client lacks. */
public final class DriverWithRun extends Driver {
    private static final Duration IN_FLIGHT = Duration.ofHours(1);

    private final String endpoints;

    private DriverWithRun(String endpoints) {
        super(endpoints);
        this.endpoints = endpoints;
    }

    public static void main(String[] arguments) throws Exception {
        new DriverWithRun(arguments[0]).serve();
    }

    @Override
    void turn(String call, int callers, List<Invoice> invoices) throws Exception {
        super.turn(call, callers, invoices);
        if (call.equals("run")) {
            collectAll(callers, invoices);
        }
    }

    @Override
    boolean call(String call, Invoice invoice) throws Exception {
        if (!call.equals("run")) {
            return super.call(call, invoice);
        }
        var request = SubmitRequest.builder(invoice.id())
                .totalMinor(TOTAL_MINOR)
                .currency(CURRENCY)
                .customerId(invoice.customer());
        return client.submitOwnInvoice(request.build()).dueMinor() == TOTAL_MINOR;
    }

    /** Returns when it has charged each invoice. A stopped client stays so, so this has its own. */
    private void collectAll(int callers, List<Invoice> invoices) {
        var unpaid =
                invoices.stream().collect(Collectors.toConcurrentMap(Invoice::id, each -> each));
        try (Client runner = Client.builder(endpoints).build()) {
            runner.run(id -> {
                collect(runner, unpaid.get(id));
                unpaid.remove(id);
                if (unpaid.isEmpty()) {
                    runner.stop();
                }
            }, "", callers);
        }
    }

    private static void collect(Client runner, Invoice invoice) throws Exception {
        var payments = new CopyOnWriteArrayList<Found>();
        var request = invoice.request().lookUp(IN_FLIGHT, asked -> new AllFound(payments)).build();
        var response = runner.charge(request, permission -> {
            var charged = new Charged(invoice.payment());
            payments.add(new Found(charged, permission.key()));
            return charged;
        });
        if (!response.isPaid() || payments.size() != 1) {
            throw new IllegalStateException("run: a wrong answer for " + invoice.id());
        }
    }
}
