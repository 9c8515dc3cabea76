package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import billingd.testing.Node;
import billingd.testing.NodeNotStarted;
import java.nio.file.Files;
import org.junit.jupiter.api.Test;

/** The helper that starts a node for an application's tests. */
class NodeTest {
    @Test
    void aNodeChargesAndLeavesNothingBehind() throws Exception {
        long children = ProcessHandle.current().children().count();
        Node node = Node.startNode("--ledger-id=shop");
        try (node) {
            ChargeRequest request = WithNode.invoice("inv-1").build();
            assertTrue(node.client().chargeOnce(request, permission -> new Charged()).isPaid());
            assertTrue(node.ledger().startsWith("shop."));
        }
        assertFalse(Files.exists(node.log().getParent()));
        assertEquals(children, ProcessHandle.current().children().count());
    }

    @Test
    void aNodeThatExitsSaysWhy() {
        WithNode.assertFails(NodeNotStarted.class, "--colour", () -> Node.startNode("--colour"));
    }
}
