package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.api.function.Executable;

/** The application changes its invoice, and resolves an unknown outcome. */
class InvoiceTest extends WithNode {
    @Test
    void aLateFeeNeedsAHigherVersionAndAFinalDeclineARetry() throws Exception {
        ChargeRequest old = invoice(id).version(0).build();
        client.charge(old, permission -> Declined.never("expired_card"));
        var raised = invoice(id).totalMinor(5400);
        Executable withoutVersion = () -> client.charge(raised.build(), this::pay);
        var refused = assertFails(Refused.class, "INVALID_ARGUMENT", withoutVersion);
        assertEquals(4900, refused.state().totalMinor());
        ChargeRequest fee = raised.version(Long.MAX_VALUE).build();
        assertEquals(ChargeReason.NEEDS_PERSON, client.charge(fee, this::pay).state().reason());
        assertEquals(Long.MAX_VALUE, client.retryOwnInvoice(id, "card_2").version());
        assertEquals(ChargeReason.OUTDATED, client.charge(old, this::pay).state().reason());
        assertTrue(client.charge(fee, this::pay).isPaid());
        assertEquals(List.of(5400L), books);
    }

    @Test
    void eachKindOfMoneyHasItsOwnSum() throws Exception {
        id = "2027/\"Müller\" \\ ?&#💶";
        client.recordOwnCreditNote(id, "CN-12", 900, "EUR", null);
        client.recordOwnTransfer(id, "bank-4711", 1500, "EUR", Instant.now());
        assertEquals(2500, charge(this::pay).state().dueMinor());
        ChargeRequest rest = invoice(id).amountMinor(2500).build();
        client.charge(rest, permission -> new Charged("pay_1"));
        client.reportPayment(id, new Refunded("pay_1", "re_1", 100), null, null);
        var state = client.reportPayment(id, new Returned("pay_1", "rt_1", 200), null, null);
        assertEquals(
                new OwnInvoice(
                        id, state, 4900, "EUR", "cus_42", null, 900, 3800, 100, 200, 200, true),
                client.readOwnInvoice(id).invoice());
    }

    @Test
    void aLowerTotalAfterThePaymentIsTheSumToRefund() throws Exception {
        String paymentId = client.charge(invoice(id).version(1).build(), this::pay)
                .state()
                .paymentId();
        ChargeRequest lowered = invoice(id).totalMinor(4000).version(2).build();
        assertTrue(client.charge(lowered, this::pay).isPaid());
        OwnInvoiceResponse read = client.readOwnInvoice(id);
        assertEquals(900, read.toRefundMinor());
        assertEquals(4900, read.invoice().paidMinor());
        client.reportPayment(id, new Refunded(paymentId, "re_" + id, 900), null, Instant.now());
        assertEquals(0, client.readOwnInvoice(id).toRefundMinor());
    }

    @Test
    void aCancellationHoldsBeforeTheFirstCharge() throws Exception {
        client.cancelOwnInvoice(id, null);
        assertEquals(ChargeReason.CANCELLED, charge(this::pay).state().reason());
    }

    @Test
    void aDeclineWaitsAsLongAsItSays() throws Exception {
        ChargeState state = charge(permission -> new Declined("", Duration.ofDays(1))).state();
        assertEquals(Duration.ofDays(1), state.waitTime());
    }

    @Test
    void newsWithTheReferenceSettlesAnUnknownOutcome() throws Exception {
        String reference = charge(permission -> new Unknown("")).state().reference();
        var pending = client.reportPayment(id, new Pending("debit_1"), reference, Instant.now());
        assertEquals(ChargeReason.PENDING, pending.reason());
        var failed = client.reportPayment(id, Failed.never("debit_1", "closed"), reference, null);
        assertEquals(ChargeReason.NEEDS_PERSON, failed.reason());
    }

    @Test
    void notChargedFreesTheInvoiceAfterItsWait() throws Exception {
        var request = invoice(id).holder("ana").sendWindow(SECOND).inFlight(SECOND).build();
        Programs.waitUntil(
                () -> client.charge(request, permission -> null).outcome() instanceof Unknown);
        Programs.waitUntil(() -> client.readOwnInvoice(id).invoice().state().waitTime().isZero());
        ChargeState state = client.readOwnInvoice(id).invoice().state();
        assertEquals("ana", state.holder());
        client.reportNotCharged(state.key(), state.holder(), "the provider's dashboard");
        assertOtherInstanceCollects();
    }

    @Test
    void wrongArgumentsAreRefusedBeforeAnythingIsSent() {
        Instant wrongUnit = Instant.ofEpochMilli(Instant.now().getEpochSecond());
        Map<String, Executable> cases = Map.of(
                "totalMinor is required", () -> ChargeRequest.builder(id).build(),
                "amountMinor must", () -> invoice(id).amountMinor(0),
                "version must", () -> invoice(id).version(-1),
                "keysHonoured must", () -> invoice(id).keysHonoured(Duration.ofNanos(1)),
                "lookUp needs inFlight", () -> invoice(id).lookUp(attempt -> null).build(),
                "1970", () -> client.reportPayment(id, new Pending("debit_1"), null, wrongUnit),
                "no Unicode", () -> invoice("inv-\uD800"),
                "above zero", () -> client.reportPayment(id, new Charged("pay_1", 0), null, null));
        cases.forEach((words, call) -> assertFails(IllegalArgumentException.class, words, call));
        assertThrows(NullPointerException.class, () -> charge(null));
        System.setProperty("jdk.httpclient.enableAllMethodRetry", "");
        try {
            assertFails(IllegalStateException.class, "would repeat", () -> charge(this::pay));
        } finally {
            System.clearProperty("jdk.httpclient.enableAllMethodRetry");
        }
        assertFails(Refused.class, "NOT_FOUND", () -> client.readOwnInvoice(id));
        assertFails(Refused.class, "TOO_LARGE", () -> client.readOwnInvoice("x".repeat(5000)));
    }

    @Test
    void anIdOrATextOfAMegabyteIsRefusedInEachCall() {
        String huge = "x".repeat(1 << 20);
        var submission = SubmitRequest.builder(huge).totalMinor(4900).currency("EUR");
        List<Executable> calls = List.of(
                () -> client.charge(invoice(huge).build(), this::pay),
                () -> client.charge(invoice(id).customerId(huge).build(), this::pay),
                () -> client.submitOwnInvoice(submission.customerId("cus_42").build()),
                () -> client.run(due -> {}, huge, 1),
                () -> client.dueInvoices(huge, 1, SECOND),
                () -> client.reportPayment(huge, new Charged("pay_1"), null, null),
                () -> client.reportCharged(huge, "pay_1"),
                () -> client.readOwnInvoice(huge),
                () -> client.retryOwnInvoice(id, huge),
                () -> client.readEvents(huge),
                () -> client.lease(huge).waitTime(Programs.PATIENCE).acquire(),
                () -> client.holder(huge));
        calls.forEach(call -> assertFails(Refused.class, "TOO_LARGE: an id or a text", call));
    }

    @Test
    void theJdksOwnFileCanTurnRetriesOnToo(@TempDir Path folder) throws Exception {
        Path file = folder.resolve("net.properties");
        assertFalse(PostRetries.areEnabled(PostRetries.read(file)));
        Files.writeString(file, "jdk.httpclient.enableAllMethodRetry=true");
        assertTrue(PostRetries.areEnabled(PostRetries.read(file)));
    }
}
