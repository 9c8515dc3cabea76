import billingd.ChargeReason;
import billingd.ChargeRequest;
import billingd.ChargeResult;
import billingd.ChargeState;
import billingd.Charged;
import billingd.Client;
import billingd.Declined;
import billingd.Failed;
import billingd.LookUp;
import billingd.LookUpOutcome;
import billingd.NoPayment;
import billingd.NotSent;
import billingd.Outcome;
import billingd.PaymentNews;
import billingd.Pending;
import billingd.Permission;
import billingd.Refunded;
import billingd.Returned;
import billingd.SendFunction;
import billingd.Unknown;
import billingd.testing.Node;
import java.time.Duration;
import java.util.List;

/**
 * A program for the Java client 0.7 in the language of Java 21: switches without a default, record
 * patterns, and each way to write a function. tests/releases/java-21 compiles and runs it.
 */
final class Patterns {
    private static final class Provider implements SendFunction {
        @Override
        public Outcome send(Permission permission) {
            return new Declined("no_funds", Duration.ofDays(1), false);
        }
    }

    private Patterns() {}

    public static void main(String[] arguments) throws Exception {
        try (Node node = Node.startNode()) {
            Client client = node.client();
            ChargeResult lambda = client.chargeOnce(request("a"), permission -> new Charged("p_1"));
            expect("charged p_1 PAID", describe(lambda));
            ChargeResult method = client.chargeOnce(request("b"), Patterns::debit);
            expect("pending p_2 PENDING", describe(method));
            ChargeResult object = client.chargeOnce(request("c"), new Provider());
            expect("declined no_funds NOT_BEFORE", describe(object));
            ChargeRequest.Builder debit = builder("b").inFlight(Duration.ofHours(1));
            debit.lookUp(attempt -> new Pending(attempt.paymentId()));
            ChargeResult running = client.chargeOnce(debit.build(), Patterns::debit);
            expect(ChargeReason.PENDING, running.state().reason());
            debit.lookUp(Patterns::find);
            expect(true, client.chargeOnce(debit.build(), Patterns::debit).isPaid());
            PaymentNews returned = new Returned("p_2", "r_1", 4900);
            ChargeState owed = client.reportPayment("b", returned, null, null);
            expect(ChargeReason.NEEDS_PERSON, owed.reason());
        }
        var state = new ChargeState(ChargeReason.HELD, "", Duration.ZERO, "", "", "", "", 0, 0);
        expect("unknown why HELD", describe(new ChargeResult(new Unknown("why"), state)));
        List<LookUpOutcome> found =
                List.of(new Charged(), new Pending("p"), new Failed("p", "c"), new NoPayment());
        expect(List.of(1, 2, 3, 4), found.stream().map(Patterns::numberOfAnswer).toList());
        List<PaymentNews> news = List.of(
                new Charged(),
                new Pending("p"),
                new Failed("p", "c"),
                new Returned("p", "r", 1),
                new Refunded("p", "r", 1));
        expect(List.of(1, 2, 3, 4, 5), news.stream().map(Patterns::numberOfNews).toList());
        System.out.println("each pattern has matched");
    }

    private static ChargeRequest request(String id) {
        return builder(id).build();
    }

    private static ChargeRequest.Builder builder(String id) {
        return ChargeRequest.builder(id).totalMinor(4900).currency("EUR").customerId("c");
    }

    private static LookUpOutcome find(LookUp attempt) {
        return new Charged(attempt.paymentId());
    }

    private static Pending debit(Permission permission) {
        return new Pending("p_2", null);
    }

    private static String describe(ChargeResult result) {
        return switch (result) {
            case ChargeResult(
                    Outcome outcome,
                    ChargeState(
                            var reason, var message, var waitTime, var holder, var key,
                            var reference, var paymentId, long dueMinor, long totalMinor)) ->
                    describe(outcome) + " " + reason;
        };
    }

    private static String describe(Outcome outcome) {
        return switch (outcome) {
            case Charged(String id, Long amountMinor) -> "charged " + id;
            case Pending(String id, Duration expectedIn) -> "pending " + id;
            case Declined(String code, Duration retryIn, boolean never) -> "declined " + code;
            case NotSent(String detail, Duration retryIn) -> "not sent " + detail;
            case Unknown(String detail) -> "unknown " + detail;
        };
    }

    private static int numberOfAnswer(LookUpOutcome found) {
        return switch (found) {
            case Charged charged -> 1;
            case Pending pending -> 2;
            case Failed(String id, String code, Duration retryIn, boolean never) -> 3;
            case NoPayment() -> 4;
        };
    }

    private static int numberOfNews(PaymentNews news) {
        return switch (news) {
            case Charged charged -> 1;
            case Pending pending -> 2;
            case Failed failed -> 3;
            case Returned(String id, String returnId, long amountMinor) -> 4;
            case Refunded(String id, String refundId, long amountMinor) -> 5;
        };
    }

    private static void expect(Object expected, Object actual) {
        if (!expected.equals(actual)) {
            throw new AssertionError("expected " + expected + ", but got " + actual);
        }
    }
}
