package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

/** A deployment stops an instance, and no invoice needs a person afterwards. */
class StoppingTest extends WithNode {
    /** Charges in a pool. At the end of stdin, it calls shutdownNow and exits without a drain. */
    static final class Instance {
        public static void main(String[] arguments) throws Exception {
            Client client = patient(arguments[0]).build();
            ExecutorService pool = Executors.newSingleThreadExecutor();
            ChargeRequest request = invoice(arguments[1]).build();
            pool.submit(() -> client.charge(request, permission -> new Charged()));
            System.in.read();
            pool.shutdownNow();
            pool.awaitTermination(Programs.PATIENCE.toSeconds(), TimeUnit.SECONDS);
            System.exit(0);
        }
    }

    private Process startInstance() throws IOException {
        return Programs.java(CLASS_PATH, Instance.class.getName(), relay.url(), id).start();
    }

    @Test
    void shutdownNowInsideBeginGivesThePermissionBack() throws Exception {
        relay.losesRepliesOf = "begin";
        Process instance = startInstance();
        relay.awaitRequest("begin");
        instance.getOutputStream().close();
        assertEquals(0, Programs.exitCode(instance));
        assertOtherInstanceCollects();
    }

    @Test
    void theExitWaitsForAReportThatHasBegun() throws Exception {
        relay.losesRepliesOf = "finish";
        Process instance = startInstance();
        relay.awaitRequest("finish");
        instance.toHandle().destroy();
        assertFalse(instance.waitFor(2, TimeUnit.SECONDS));
        relay.losesRepliesOf = "";
        assertEquals(128 + 15, Programs.exitCode(instance));
    }

    @Test
    void anInterruptedThreadSendsNothing() {
        Thread.currentThread().interrupt();
        assertThrows(Interrupted.class, () -> charge(this::pay));
        assertTrue(Thread.interrupted());
        assertFails(Refused.class, "NOT_FOUND", () -> client.readOwnInvoice(id));
    }

    @Test
    void closeWaitsUntilABeginWithoutAnAnswerIsGivenBack() throws Exception {
        relay.losesRepliesOf = "begin";
        try (Client hasty = patient(relay.url()).timeout(SHORT_TIMEOUT).build()) {
            assertThrows(Unavailable.class, () -> chargeWith(hasty));
        }
        relay.awaitRequest("begin");
        assertOtherInstanceCollects();
    }

    @Test
    void aPermissionThatArrivesAfterTheStopIsNotUsed() throws Exception {
        relay.losesRepliesOf = "begin";
        var charging = Threads.POOL.submit(() -> charge(this::pay));
        relay.awaitRequest("begin");
        assertFalse(client.drain(Duration.ZERO));
        relay.losesRepliesOf = "";
        Thread.currentThread().interrupt();
        assertTrue(client.drain());
        assertTrue(Thread.interrupted());
        assertInstanceOf(NotSent.class, charging.get().outcome());
        assertThrows(ClientStopped.class, () -> charge(this::pay));
        assertNull(client.holder(id));
        assertOtherInstanceCollects();
    }

    @Test
    void aFunctionThatClosesItsClientIsStillReported() throws Exception {
        ChargeResponse result = charge(permission -> {
            assertFalse(client.drain());
            client.close();
            return pay(permission);
        });
        assertTrue(result.isPaid());
        assertFails(IllegalStateException.class, "closed", () -> client.readOwnInvoice(id));
    }
}
