package billingd;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;

/** The provider's name, as a setting of the client and of a request. */
class OutageTest extends WithNode {
    /** Ten unknown outcomes and the first probe, with room for further probes on a slow machine. */
    private static final int CALLS_UNTIL_PAUSED_MAX = 16;

    private static ChargeResponse failUntilPaused(Client named) throws Exception {
        for (int calls = 0; calls < CALLS_UNTIL_PAUSED_MAX; calls++) {
            var response = named.charge(invoice(newId()).build(), unused -> new Unknown("down"));
            if (response.state().reason() == ChargeReason.PAUSED) {
                return response;
            }
        }
        throw new AssertionError("no pause");
    }

    @Test
    void theClientsProviderIsPausedAndARequestCanNameAnother() throws Exception {
        try (Client named = patient(node.endpoint()).provider("acme").build()) {
            ChargeResponse paused = failUntilPaused(named);
            assertTrue(paused.state().message().contains("acme"), paused.state().message());
            assertFalse(paused.state().waitTime().isZero());
            assertTrue(paused.callAgainIn().isPresent());
            assertTrue(named.charge(invoice(id).provider("other").build(), this::pay).isPaid());
        }
    }

    @Test
    void withoutANameTheRequestHasNoSuchField() throws Exception {
        charge(this::pay);
        assertFalse(relay.awaitRequest("begin").toString().contains("provider"));
    }

    @Test
    void aWrongNameIsRefusedAtOnce() {
        for (String name : List.of("", "two words", "\u00e9", "x".repeat(65))) {
            assertThrows(IllegalArgumentException.class, () -> patient(relay.url()).provider(name));
            assertThrows(IllegalArgumentException.class, () -> invoice(id).provider(name));
        }
    }
}
