package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;

/** The client uses no cluster before version 0.8, and goes on once that cluster is upgraded. */
class OldNodeTest extends WithNode {
    private static final String TOO_OLD = "has changed nothing: upgrade all its nodes";

    @Test
    void anOldNodeGetsNoCallUntilItIsUpgradedAndIsThenNotCheckedAgain() throws Exception {
        try (var old = new MockNode();
                Client waiting = patient(old.url()).ledger(MockNode.LEDGER).build()) {
            old.statuses.put("events", 404);
            Refused refused = assertFails(Refused.class, TOO_OLD, () -> chargeWith(waiting));
            assertEquals("UNIMPLEMENTED", refused.reason());
            assertFails(Refused.class, TOO_OLD, () -> waiting.lease(id).acquire());
            assertEquals(List.of("events", "events"), old.requests());
            old.statuses.clear();
            assertTrue(chargeWith(waiting).isPaid() && chargeWith(waiting).isPaid());
            assertEquals(List.of("events", "events", "events", "begin", "begin"), old.requests());
        }
    }

    @Test
    void aClientThatSearchesItsLedgerRefusesOldNodesToo() throws Exception {
        try (var one = new MockNode();
                var other = new MockNode();
                Client searching = patient(one.url(), other.url()).build()) {
            one.statuses.put("events", 404);
            other.statuses.put("events", 404);
            assertFails(Refused.class, TOO_OLD, () -> chargeWith(searching));
            assertEquals(List.of(), one.requests("begin"));
            assertEquals(List.of(), other.requests("begin"));
        }
    }

    @Test
    void anUnfinishedUpgradeIsNotRemembered() throws Exception {
        try (var starting = new MockNode();
                Client hasty = patient(starting.url()).timeout(SHORT_TIMEOUT).build()) {
            starting.statuses.put("events", 503);
            assertFails(Unavailable.class, "status 503", () -> chargeWith(hasty));
            assertEquals(List.of(), starting.requests("begin"));
            starting.statuses.clear();
            assertTrue(chargeWith(hasty).isPaid());
        }
    }

    @Test
    void aRouteThatANodeLacksIsRefusedAndNothingIsGivenBack() throws Exception {
        try (var lacking = new MockNode()) {
            lacking.statuses.put("begin", 404);
            try (Client newer = patient(lacking.url()).build()) {
                assertFails(Refused.class, TOO_OLD, () -> chargeWith(newer));
            }
            assertEquals(List.of("events", "begin"), lacking.requests());
        }
    }
}
