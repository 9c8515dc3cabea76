package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import billingd.testing.Node;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** A client never charges by another ledger, which would permit a paid invoice again. */
class LedgerTest extends WithNode {
    private static Node staging;

    @BeforeAll
    static void startStaging() {
        staging = Node.startNode();
    }

    @AfterAll
    static void stopStaging() {
        staging.close();
    }

    @BeforeEach
    void payInvoice() throws Exception {
        assertTrue(charge(this::pay).isPaid());
    }

    @AfterEach
    void assertPaidOnce() {
        assertEquals(List.of(4900L), books);
    }

    @Test
    void withoutANameTheMajorityDecides() throws Exception {
        try (Client mixed = patient(staging.endpoint(), node.endpoint(), relay.url()).build()) {
            assertTrue(chargeWith(mixed).isPaid());
        }
        try (var tie = patient(staging.endpoint(), relay.url()).timeout(SHORT_TIMEOUT).build()) {
            assertFails(Unavailable.class, "different ledgers", () -> chargeWith(tie));
        }
    }

    @Test
    @Timeout(180)
    void beyondLoopbackOwnChargesNeedTheName() throws Exception {
        // This spelling leads to our relay, but the client does not take it for a loopback address.
        String remote = relay.url().replace("127.0.0.1", "[::ffff:127.0.0.1]");
        String words = "need the ledger's name";
        ClientBuilder withProvider = patient(node.endpoint(), remote).provider("acme");
        assertFails(IllegalArgumentException.class, words, withProvider::build);
        try (Client unnamed = patient(remote).build()) {
            var submission = SubmitRequest.builder(id).totalMinor(4900).currency("EUR");
            List<Executable> calls = List.of(
                    () -> chargeWith(unnamed),
                    () -> unnamed.submitOwnInvoice(submission.customerId("cus_42").build()),
                    () -> unnamed.dueInvoices(),
                    () -> unnamed.dueInvoices("", 1, Duration.ZERO, "acme"),
                    () -> unnamed.run(due -> {}),
                    () -> unnamed.run(due -> {}, "", 1, "acme"));
            calls.forEach(call -> assertFails(IllegalStateException.class, words, call));
            assertNull(unnamed.holder("job"));
        }
        try (Client named = patient(remote).provider("acme").ledger(node.ledger()).build()) {
            assertTrue(chargeWith(named).isPaid());
        }
    }

    @Test
    void aBrokenEndpointDoesNotBlockTheChoice() throws Exception {
        relay.losesRepliesOf = "get";
        try (Client half = patient(relay.url(), node.endpoint()).build()) {
            assertTrue(chargeWith(half).isPaid());
        }
    }

    @Test
    void aClientDoesNotFollowToANewCluster() throws Exception {
        try (Client hasty = patient(relay.url()).timeout(SHORT_TIMEOUT).build()) {
            assertTrue(chargeWith(hasty).isPaid());
            relay.node = staging;
            assertFails(Unavailable.class, "meant for", () -> chargeWith(hasty));
            relay.node = node;
        }
    }

    @Test
    void aHugeResponseIsNoAnswer() {
        relay.paddingBytes = 100_000;
        try (Client hasty = patient(relay.url()).timeout(SHORT_TIMEOUT).build()) {
            assertFails(Unavailable.class, "status 200", () -> hasty.holder(id));
        }
    }

    @Test
    void anAnswerWithoutTheNameDoesNotCount() throws Exception {
        relay.node = staging;
        relay.dropsLedgerHeader = true;
        String ledger = node.ledger();
        try (Client named = patient(relay.url(), node.endpoint()).ledger(ledger).build()) {
            assertTrue(chargeWith(named).isPaid());
        }
    }
}
