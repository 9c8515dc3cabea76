package billingd;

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
        Node node = Node.startNode("--ledger-id=shop");
        String folder = node.log().getParent().toString();
        ProcessHandle process;
        try (node) {
            process = ProcessHandle.current().children()
                    .filter(child -> child.info().commandLine().orElse("").contains(folder))
                    .findAny()
                    .orElseThrow();
            ChargeRequest request = WithNode.invoice("inv-1").build();
            assertTrue(node.client().charge(request, permission -> new Charged()).isPaid());
            assertTrue(node.ledger().startsWith("shop."));
        }
        assertFalse(Files.exists(node.log().getParent()));
        assertFalse(process.isAlive());
    }

    @Test
    void aNodeThatExitsSaysWhy() {
        WithNode.assertFails(NodeNotStarted.class, "--colour", () -> Node.startNode("--colour"));
    }

    @Test
    void aMissingProgramSaysHowToGetIt() throws Exception {
        ProcessBuilder java = Programs.java(WithNode.CLASS_PATH, PrintsWhyNot.class.getName());
        java.environment().put("BILLINGD_PROGRAM", "no-such-billingd");
        String printed = Programs.run(java, 0);
        String advice = "(?s).*no-such-billingd.*release.*tar -xzf billingd-bin-.*CI.*BILLINGD_PROGRAM.*";
        assertTrue(printed.matches(advice), printed);
    }

    /** Runs in a JVM of its own, because a test cannot change its environment. */
    static final class PrintsWhyNot {
        public static void main(String[] arguments) {
            try {
                Node.startNode().close();
            } catch (NodeNotStarted error) {
                System.out.println(error.getMessage());
            }
        }
    }
}
