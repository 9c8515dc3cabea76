package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import org.junit.jupiter.api.Test;

/** One mapping serves all callbacks, and the response says what to do next. */
class ResponseTest extends WithNode {
    private static PaymentStatus statusOf(String paymentId, String status) {
        return switch (status) {
            case "succeeded" -> new Charged(paymentId);
            case "pending" -> new Pending(paymentId);
            default -> new Failed(paymentId, status);
        };
    }

    /** Returns the time and the flag of a response whose state has this reason and these fields. */
    private static String advice(String reasonAndMore) {
        String body = "{'state': {'reason': " + reasonAndMore + "}}";
        var response = new ChargeResponse(null, Json.parse(body.replace('\'', '"')));
        return response.callAgainIn().orElse(null) + " " + response.needsPerson();
    }

    @Test
    void oneMappingServesTheChargeTheLookUpAndTheWebhook() throws Exception {
        assertFalse(charge(permission -> statusOf(id, "pending")).isPaid());
        var request = invoice(id).inFlight(SECOND).lookUp(attempt -> statusOf(id, "succeeded"));
        ChargeResponse paid = client.charge(request.build(), this::pay);
        assertTrue(paid.isPaid() && paid.callAgainIn().isEmpty() && !paid.needsPerson());
        var state = client.reportPayment(id, statusOf(id, "succeeded"), null, null);
        assertEquals(ChargeReason.PAID, state.reason());
        assertEquals(List.of(), books);
    }

    @Test
    void aFailureIsADeclineThatNamesItsPayment() throws Exception {
        var response = client.charge(invoice(id).build(), permission -> statusOf(id, "no_funds"));
        Json report = relay.awaitRequest("finish");
        assertEquals("declined", report.text("outcome"));
        assertEquals(id, report.text("payment_id"));
        assertFalse(report.has("retry_in_ms"));
        assertEquals(new Declined("no_funds"), response.outcome());
        assertEquals(ChargeReason.NOT_BEFORE, response.state().reason());
        assertTrue(response.state().waitTime().compareTo(Duration.ofHours(23)) > 0);
    }

    @Test
    void aMissingIdOfAFailureIsLeftOut() throws Exception {
        for (String paymentId : Arrays.asList(null, "")) {
            ChargeRequest request = invoice(newId()).build();
            var response = client.charge(request, permission -> Failed.never(paymentId, "stolen"));
            assertFalse(relay.awaitRequest("finish").has("payment_id"));
            assertTrue(response.needsPerson());
        }
    }

    @Test
    void aFailureAfterAnInterruptIsUnknown() throws Exception {
        ChargeResponse response = client.charge(invoice(id).build(), permission -> {
            Thread.currentThread().interrupt();
            return statusOf(id, "no_funds");
        });
        assertTrue(Thread.interrupted());
        assertEquals(ChargeReason.OUTCOME_UNKNOWN, response.state().reason());
        assertFalse(relay.awaitRequest("finish").has("payment_id"));
    }

    @Test
    void anUnknownOutcomeWithoutALookUpNeedsAPerson() throws Exception {
        assertFails(IOException.class, "lost", () -> charge(permission -> {
            throw new IOException("lost");
        }));
        ChargeResponse response = client.charge(invoice(id).build(), this::pay);
        assertTrue(response.needsPerson() && response.callAgainIn().isPresent());
    }

    @Test
    void theNodesAdviceIsPassedOnAndAnUnpaidInvoiceAlwaysHasSome() {
        assertEquals("PT1.5S false", advice("'held', 'call_again_in_ms': 1500"));
        assertEquals("null true", advice("'paid', 'needs_person': true"));
        assertEquals("null false", advice("'cancelled'"));
        assertEquals("PT10S false", advice("'pending'"));
        assertEquals("PT10S true", advice("'needs_person'"));
    }
}
