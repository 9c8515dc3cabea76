package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** Submissions and due invoices at a real node, and the amounts that a caller need not know. */
@Timeout(180)
class DueTest extends WithNode {
    private static final Duration MINUTE = Duration.ofMinutes(1);

    private static SubmitRequest.Builder submission(String id) {
        return SubmitRequest.builder(id).totalMinor(4900).currency("EUR").customerId("cus_42");
    }

    @Test
    void runChargesASubmittedInvoiceAndComesBackAfterADecline() {
        var sends = new AtomicInteger();
        ChargeFunction send = permission ->
                sends.incrementAndGet() == 1 ? new Declined("no_funds", SECOND) : pay(permission);
        try (Client named = patient(node.endpoint()).provider("acme").build()) {
            assertEquals(4900, named.submitOwnInvoice(submission(id).build()).dueMinor());
            named.run(due -> {
                if (named.charge(invoice(due).build(), send).isPaid()) {
                    named.stop();
                }
            });
        }
        assertEquals(2, sends.get());
        assertEquals(List.of(4900L), books);
    }

    @Test
    void anInvoiceIsDueForItsProviderAndPrefixAndNotBeforeItsTime() {
        try (Client named = patient(node.endpoint()).provider("one").build()) {
            named.submitOwnInvoice(submission(id + "/a").build());
            named.submitOwnInvoice(submission(id + "/b").provider("two").build());
            named.submitOwnInvoice(submission(newId()).build());
            Instant tomorrow = Instant.now().plus(Duration.ofDays(1));
            var later = named.submitOwnInvoice(submission(id + "/c").dueAt(tomorrow).build());
            assertTrue(later.state().waitTime().toHours() >= 23);
            assertEquals(List.of(id + "/a"), named.dueInvoices(id, 100, MINUTE));
            assertEquals(List.of(id + "/b"), named.dueInvoices(id, 100, MINUTE, "two"));
            SubmitRequest other = submission(id + "/a").totalMinor(1).build();
            assertFails(Refused.class, "must be 4900", () -> named.submitOwnInvoice(other));
        }
    }

    @Test
    void aTotalOfZeroIsPaidAtOnce() throws Exception {
        OwnInvoice free = client.submitOwnInvoice(submission(newId()).totalMinor(0).build());
        assertEquals(ChargeReason.PAID, free.state().reason());
        assertTrue(client.charge(invoice(id).totalMinor(0).build(), this::pay).isPaid());
        assertEquals(List.of(), books);
    }

    @Test
    void atMostMinorPermitsWhatIsDueAndNeverMore() throws Exception {
        client.recordOwnTransfer(id, id, 900, "EUR", null);
        for (long atMost : List.of(3999L, 0L, -900L)) {
            var response = client.charge(invoice(id).atMostMinor(atMost).build(), this::pay);
            assertEquals(ChargeReason.OTHER_AMOUNT, response.state().reason());
        }
        assertTrue(client.charge(invoice(id).atMostMinor(4900).build(), this::pay).isPaid());
        assertEquals(List.of(4000L), books);
    }

    @Test
    void aRetryWithAnAmountMakesALateFeeDue() throws Exception {
        client.charge(invoice(id).version(1).build(), this::pay);
        client.submitOwnInvoice(submission(id).totalMinor(5400).version(2).build());
        client.retryOwnInvoice(id, "fee", 500);
        client.charge(invoice(id).totalMinor(5400).atMostMinor(5400).version(2).build(), this::pay);
        assertEquals(List.of(4900L, 500L), books);
    }

    @Test
    void runThrowsAtOnceForAnotherLedger() {
        try (Client stranger = patient(node.endpoint()).ledger("other.0123456789abcdef").build()) {
            assertFails(Refused.class, "OTHER_LEDGER", () -> stranger.run(due -> {}));
        }
    }

    @Test
    void wrongArgumentsAreRefusedBeforeAnythingIsSent() {
        Map<String, Executable> cases = Map.of(
                "totalMinor is required", () -> SubmitRequest.builder(id).build(),
                "totalMinor must", () -> submission(id).totalMinor(-1),
                "dueAt must", () -> submission(id).dueAt(Instant.EPOCH),
                "exclude", () -> invoice(id).amountMinor(1).atMostMinor(0).build(),
                "amountMinor must", () -> client.retryOwnInvoice(id, "fee", 0),
                "limit must", () -> client.dueInvoices("", 1001, SECOND),
                "waitTime must", () -> client.dueInvoices("", 1, MINUTE.plus(SECOND)),
                "maxHandlers must", () -> client.run(due -> {}, "", 0),
                "provider must", () -> client.run(due -> {}, "", 1, ""),
                "maxSends must", () -> patient(relay.url()).maxSends(0));
        cases.forEach((words, call) -> assertFails(IllegalArgumentException.class, words, call));
    }
}
