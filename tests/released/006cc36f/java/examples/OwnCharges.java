import billingd.ChargeReason;
import billingd.ChargeRequest;
import billingd.Charged;
import billingd.Client;
import billingd.HeldByOther;
import billingd.Lease;
import billingd.LookUpFunction;
import billingd.Outcome;
import billingd.Pending;
import billingd.Permission;
import billingd.Refunded;
import billingd.Returned;
import billingd.SendFunction;
import billingd.Unknown;
import billingd.testing.Node;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/**
 * A program written against the Java client of 0.7. It must keep compiling and working, with that
 * client and with every later one. It starts the node that BILLINGD_PROGRAM names.
 */
final class OwnCharges {
    /** The provider's books: the invoice and the amount of each request. */
    private final List<String> sent = new ArrayList<>();

    private final Client client;

    private OwnCharges(Client client) {
        this.client = client;
    }

    public static void main(String[] arguments) throws Exception {
        try (Node node = Node.startNode();
                Client client =
                        Client.builder(node.endpoint()).timeout(Duration.ofMinutes(1)).build()) {
            OwnCharges program = new OwnCharges(client);
            program.runTheMonth();
            program.followADebit();
            program.lookUpALostReply();
            program.holdALease();
            List<String> owed = List.of("month 4900", "debit 4900", "debit 4900", "lost 4900");
            expect(owed, program.sent);
        }
        System.out.println("each invoice was charged as owed");
    }

    private static void expect(Object expected, Object found) {
        if (!expected.equals(found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    /** Has no default, so it compiles only while it names every reason. */
    private static String nextStep(ChargeReason reason) {
        return switch (reason) {
            case PAID, CANCELLED -> "nothing";
            case HELD, NOT_BEFORE, PAUSED, PENDING, OUTCOME_UNKNOWN -> "wait";
            case OTHER_AMOUNT, OUTDATED -> "read again";
            case NEEDS_PERSON, UNSPECIFIED -> "ask";
        };
    }

    private static ChargeRequest.Builder request(String id) {
        return ChargeRequest.builder(id).totalMinor(4900).currency("EUR").customerId("cus_1");
    }

    private String charge(ChargeRequest.Builder builder, Outcome outcome) throws Exception {
        ChargeRequest request = builder.build();
        SendFunction send = new SendFunction() {
            @Override
            public Outcome send(Permission permission) {
                sent.add(request.invoiceId() + " " + permission.amountMinor());
                return outcome;
            }
        };
        return nextStep(client.chargeOnce(request, send).state().reason());
    }

    private void runTheMonth() {
        var pending = List.of(MonthlyRun.Invoice.parse("month,cus_1,4900,EUR,1"));
        MonthlyRun.PaymentProvider provider =
                invoice -> sent.add(invoice.id() + " " + invoice.totalMinor());
        expect(true, MonthlyRun.chargeAll(client, provider, pending));
        expect(true, MonthlyRun.chargeAll(client, provider, pending));
        expect(4900L, client.getOwnInvoice("month").paidMinor());
    }

    private void followADebit() throws Exception {
        expect("wait", charge(request("debit"), new Pending("pay_1")));
        expect("wait", charge(request("debit"), new Charged("twice")));
        client.reportPayment("debit", new Charged("pay_1"), null, null);
        expect("nothing", charge(request("debit"), new Charged("twice")));
        client.reportPayment("debit", new Returned("pay_1", "back_1", 4900), null, null);
        expect("ask", charge(request("debit"), new Charged("twice")));
        client.retryOwnInvoice("debit", "card_2");
        expect("nothing", charge(request("debit"), new Charged("pay_2", 4900)));
        client.reportPayment("debit", new Refunded("pay_2", "re_1", 900), null, null);
        expect(900L, client.getOwnInvoice("debit").refundedMinor());
    }

    private void lookUpALostReply() throws Exception {
        LookUpFunction lookUp = attempt -> new Charged("pay_3");
        ChargeRequest.Builder lost = request("lost")
                .sendsReference(true)
                .inFlight(Duration.ofMinutes(1))
                .lookUp(lookUp);
        charge(lost, new Unknown("a time-out"));
        expect("nothing", charge(lost, new Charged("twice")));
        expect("pay_3", client.getOwnInvoice("lost").state().paymentId());
    }

    private void holdALease() {
        try (Lease lease = client.lease("report").ttl(Duration.ofMinutes(2)).acquire()) {
            expect(lease.token(), client.holder("report").token());
            try (Lease second = client.lease("report").acquire()) {
                throw new AssertionError("a second lease has the token " + second.token());
            } catch (HeldByOther expected) {
                lease.check();
            }
        }
    }
}
