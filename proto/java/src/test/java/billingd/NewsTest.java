package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import org.junit.jupiter.api.Test;

/**
 * What a provider says about a payment later, or before billingd knows the invoice. The provider's
 * books judge each story.
 */
class NewsTest extends WithNode {
    private final String paymentId = newId();
    private Instant lastEventAt = Instant.now();

    @Test
    void aWonChargebackIsNotChargedAgainAfterARetry() throws Exception {
        payFirst();
        deliver(chargeback(), win());
        assertRetryChargesNothing();
    }

    @Test
    void aChargebackThatHasOnlyTheDayOfTheWinIsListed() throws Exception {
        payFirst();
        Returned back = new Returned(paymentId, "dp_1", 4900);
        Instant midnight = Instant.parse("2026-01-09T00:00:00Z");
        client.reportPayment(id, back, null, midnight.minus(Duration.ofDays(7)));
        Instant wonAt = midnight.plus(Duration.ofHours(10));
        client.reportPayment(id, new Reversed(paymentId, "dp_1"), null, wonAt);
        assertEnd(4900, false);
        var day = new PaymentDay(midnight, Instant.parse("2026-01-09T23:59:59.999Z"));
        client.reportPayment(id, back, null, midnight, day);
        assertTrue(client.readOwnInvoice(id).invoice().needsPerson());
    }

    @Test
    void aWinMayArriveBeforeItsChargeback() throws Exception {
        payFirst();
        Runnable chargeback = chargeback();
        deliver(win(), chargeback);
        assertRetryChargesNothing();
    }

    @Test
    void aSecondChargebackUnderTheSameIdIsOwedAgain() throws Exception {
        payFirst();
        deliver(chargeback(), win(), chargeback());
        assertFalse(charge(this::pay).isPaid());
        assertEnd(0, true);
        client.retryOwnInvoice(id, "card_2");
        charge(this::pay);
        assertEnd(4900, false);
    }

    @Test
    void aFailedRefundListsItsInvoice() throws Exception {
        payFirst();
        deliver(event(new Refunded(paymentId, "re_1", 900), -900));
        assertEnd(4000, false);
        deliver(event(new Reversed(paymentId, "re_1"), 900));
        assertEnd(4900, true);
    }

    @Test
    void aRefundOfAnOverpaymentWaitsForTheLowerTotal() throws Exception {
        payFirst();
        refund(RefundPurpose.OVERPAYMENT);
        assertEnd(4000, true);
        client.charge(invoice(id).totalMinor(4000).version(2).build(), this::pay);
        assertEnd(4000, false);
    }

    @Test
    void goodwillOnALoweredInvoiceNeedsItsPurpose() throws Exception {
        payLoweredInvoice();
        refund(null);
        assertEnd(4000, true);
        client.reportRefund(
                id, new Refunded(paymentId, "re_1", 900), RefundPurpose.GOODWILL, null, null);
        assertEnd(4000, false);
    }

    @Test
    void eachIdFromSendNamesTheSamePaymentInNewsAndInALookUp() throws Exception {
        String pairAtTheCut = "x".repeat(1023 - id.length()) + "\uD83D\uDE00";
        var oddEnds = List.of("x".repeat(200), "x".repeat(300_000), "a\nb", "\uD800", pairAtTheCut);
        for (String odd : oddEnds) {
            id = newId();
            String payment = id + odd;
            charge(permission -> new Pending(payment));
            assertEquals(ChargeReason.PAID, reasonAfter(new Charged(payment)));
            client.reportPayment(id, new Charged(payment), null, null);
            client.reportPayment(id, new Refunded(payment, "re" + payment, 900), null, null);
            OwnInvoice invoice = client.readOwnInvoice(id).invoice();
            assertEquals(4900, invoice.paidMinor());
            assertEquals(900, invoice.refundedMinor());
            assertFalse(invoice.needsPerson());
        }
    }

    @Test
    void aReturnBeforeTheFirstChargeIsListed() {
        deliver(chargeback());
        assertTrue(client.readOwnInvoice(id).invoice().needsPerson());
    }

    @Test
    void aDebitFromTheCheckoutHoldsTheFirstChargeBack() throws Exception {
        deliver(event(new Pending(paymentId), 0));
        assertEquals(ChargeReason.PENDING, charge(this::pay).state().reason());
        deliver(event(new Charged(paymentId), 4900));
        assertTrue(charge(this::pay).isPaid());
        assertEnd(4900, false);
    }

    @Test
    void theRefundOfAnInvoiceFromBeforeBillingdIsKept() throws Exception {
        deliver(event(new Refunded(paymentId, "re_1", 900), -900));
        assertTrue(charge(this::pay).isPaid());
        assertEquals(List.of(-900L), books);
    }

    @Test
    void aReturnWithADateInSecondsCounts() throws Exception {
        payFirst();
        books.add(-4900L);
        Instant wrongUnit = Instant.ofEpochMilli(Instant.now().getEpochSecond());
        client.reportPayment(id, new Returned(paymentId, "dp_1", 4900), null, wrongUnit);
        assertEnd(0, true);
    }

    @Test
    void aReturnUnderThePaymentsIdIsListed() throws Exception {
        payFirst();
        deliver(event(new Returned(paymentId, paymentId, 4900), -4900));
        assertTrue(client.readOwnInvoice(id).invoice().needsPerson());
    }

    @Test
    void aLookUpsReturnCounts() throws Exception {
        loseReply(4900);
        String key = client.readOwnInvoice(id).invoice().state().key();
        books.add(-4900L);
        assertEquals(ChargeReason.NEEDS_PERSON, reasonAfter(new Returned(paymentId, "dp_1", 4900)));
        assertEquals(key, relay.awaitRequest("answer-look-up").text("key"));
        assertEnd(0, true);
    }

    @Test
    void aLookUpsRefundIsNotOwedAgain() throws Exception {
        loseReply(4900);
        books.add(-900L);
        assertEquals(ChargeReason.PAID, reasonAfter(new Refunded(paymentId, "re_1", 900)));
        assertEnd(4000, false);
    }

    @Test
    void aLookUpsNeverSendsNoFurtherRequestToTheStolenCard() throws Exception {
        proveLookUp();
        loseReply(0);
        Failed stolen = Failed.never(paymentId, "stolen_card");
        Programs.waitUntil(() -> reasonAfter(stolen) != ChargeReason.OUTCOME_UNKNOWN);
        assertEquals(ChargeReason.NEEDS_PERSON, reasonAfter(stolen));
        assertEnd(0, true);
    }

    private void payFirst() throws Exception {
        charge(permission -> {
            books.add(permission.amountMinor());
            return new Charged(paymentId);
        });
    }

    /** Lowers a total of 5400 to 4900 before the payment. */
    private void payLoweredInvoice() throws Exception {
        client.recordOwnCreditNote(id, newId(), 500, "EUR", null);
        client.charge(invoice(id).totalMinor(5400).amountMinor(4900).build(), permission -> {
            books.add(permission.amountMinor());
            return new Charged(paymentId);
        });
    }

    private void refund(RefundPurpose purpose) {
        books.add(-900L);
        client.reportRefund(id, new Refunded(paymentId, "re_1", 900), purpose, null, null);
    }

    /** Lets a look-up find the payment of another invoice. */
    private void proveLookUp() throws Exception {
        String other = newId();
        client.charge(invoice(other).build(), permission -> new NoAnswer("lost"));
        var request = invoice(other).lookUp(SECOND, attempt -> new Charged(other)).build();
        assertTrue(client.charge(request, this::pay).isPaid());
    }

    private void loseReply(long takenMinor) throws Exception {
        var request = invoice(id).sendWindow(SECOND).inFlight(SECOND).build();
        ChargeFunction send = permission -> {
            books.add(takenMinor);
            return new NoAnswer("lost");
        };
        // A busy machine can use up the send window, so that nothing is sent.
        Programs.waitUntil(() -> client.charge(request, send).outcome() instanceof NoAnswer);
    }

    private ChargeReason reasonAfter(LookUpAnswer found) throws Exception {
        var request = invoice(id).lookUp(SECOND, attempt -> found).build();
        return client.charge(request, this::pay).state().reason();
    }

    /** Moves money at the provider, and returns the webhook, which has the latest date so far. */
    private Runnable event(PaymentEvent news, long movedMinor) {
        books.add(movedMinor);
        Instant at = lastEventAt.plus(Duration.ofMinutes(10));
        lastEventAt = at;
        return () -> client.reportPayment(id, news, null, at);
    }

    private Runnable chargeback() {
        return event(new Returned(paymentId, "dp_1", 4900), -4900);
    }

    private Runnable win() {
        return event(new Reversed(paymentId, "dp_1"), 4900);
    }

    /** The provider delivers all its webhooks twice. */
    private static void deliver(Runnable... webhooks) {
        for (int round = 0; round < 2; round++) {
            for (Runnable webhook : webhooks) {
                webhook.run();
            }
        }
    }

    private void assertRetryChargesNothing() throws Exception {
        client.retryOwnInvoice(id, "card_2");
        assertTrue(charge(this::pay).isPaid());
        assertEnd(4900, false);
    }

    /** Both the provider and the ledger must have {@code heldMinor}. */
    private void assertEnd(long heldMinor, boolean needsPerson) {
        OwnInvoice invoice = client.readOwnInvoice(id).invoice();
        assertEquals(heldMinor, books.stream().mapToLong(Long::longValue).sum());
        assertEquals(heldMinor, invoice.paidMinor() - invoice.refundedMinor());
        assertEquals(needsPerson, invoice.needsPerson());
    }
}
