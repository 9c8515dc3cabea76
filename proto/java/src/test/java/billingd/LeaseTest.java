package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

/** A block holds a plain lease, and learns when it has lost it. */
class LeaseTest extends WithNode {
    private static final Duration TTL = Duration.ofSeconds(6);

    private void releaseByForce() throws Exception {
        Programs.billingctl(
                "--endpoints=" + node.grpcEndpoint(),
                "lease", "force-release", id, "--reason=a test");
    }

    @Test
    void aLeaseOutlastsItsTtlAndThenGoesToTheWaiter() throws Exception {
        try (Client other = patient(node.endpoint(), relay.url()).holder("ben").build()) {
            Lease first = client.lease(id).ttl(TTL).acquire();
            assertThrows(HeldByOther.class, other.lease(id)::acquire);
            var forever = other.lease(id).ttl(TTL).waitTime(ChronoUnit.FOREVER.getDuration());
            Future<Lease> waiter = Threads.POOL.submit(forever::acquire);
            try (first) {
                assertFalse(first.waitLost(TTL.plus(SECOND)));
                assertEquals(first.token(), client.holder(id).token());
            }
            assertThrows(LeaseLost.class, first::check);
            try (Lease second = waiter.get()) {
                second.check();
                assertTrue(second.token() > first.token());
                assertEquals("ben", client.holder(id).name());
                Thread.currentThread().interrupt();
            }
            assertTrue(Thread.interrupted());
            assertNull(client.holder(id));
        }
    }

    @Test
    void aLeaseWithoutAnsweredRenewalsIsLost() throws Exception {
        var losses = new AtomicInteger();
        Lease lease = client.lease(id).ttl(TTL).onLost(losses::incrementAndGet).acquire();
        relay.losesRepliesOf = "renew";
        Programs.waitUntil(() -> losses.get() > 0);
        assertFails(LeaseLost.class, "not renewed", lease::close);
        ChargeRequest request = invoice(id).lease(lease).build();
        assertThrows(LeaseLost.class, () -> client.charge(request, this::pay));
        assertEquals(1, losses.get());
    }

    @Test
    void aForcedReleaseShowsAtTheNextRenewalOrAtTheEnd() throws Exception {
        Lease renewed = client.lease(id).ttl(TTL).acquire();
        releaseByForce();
        assertTrue(renewed.waitLost(Programs.PATIENCE));
        assertFails(LeaseLost.class, "LEASE_ENDED", renewed::close);
        Lease unaware = client.lease(id).ttl(Duration.ofMinutes(5)).acquire();
        releaseByForce();
        assertFails(LeaseLost.class, "before its release", unaware::close);
    }

    @Test
    void anInterruptedAcquireLeavesNoLease() throws Exception {
        relay.losesRepliesOf = "acquire";
        var acquiring = new FutureTask<>(client.lease(id)::acquire);
        Thread thread = new Thread(acquiring);
        thread.start();
        relay.awaitRequest("acquire");
        thread.interrupt();
        relay.losesRepliesOf = "";
        assertFails(ExecutionException.class, "billingd.Interrupted", acquiring::get);
        assertNull(client.holder(id));
    }

    @Test
    void aChargeUnderALeaseLooksUpSendsAndEndsItWithoutALoss() throws Exception {
        var request = invoice(id)
                .inFlight(SECOND)
                .keysHonoured(Duration.ofDays(1))
                .lookUp(attempt -> new NoPayment());
        client.charge(request.build(), permission -> null);
        String key = relay.awaitRequest("finish").text("key");
        try (Lease lease = client.lease(id).acquire()) {
            assertEquals(new OpenAttempt(key, 1), lease.openAttempt());
            assertThrows(IllegalArgumentException.class, () -> invoice("other").lease(lease));
            Programs.waitUntil(() -> client.charge(request.lease(lease).build(), permission -> {
                assertTrue(permission.continued());
                assertEquals(lease.token(), permission.token());
                return pay(permission);
            }).isPaid());
            assertTrue(lease.lost());
        }
    }

    @Test
    void aDeadlineHasPassedWhenEitherClockSaysSo() {
        Deadline now = Deadline.now();
        Deadline later = now.plusUsable(Duration.ofSeconds(1000));
        assertEquals(979_900, later.wallMs() - now.wallMs());
        assertFalse(later.hasPassed());
        assertTrue(new Deadline(later.nanos(), now.wallMs()).hasPassed());
        assertTrue(new Deadline(now.nanos(), later.wallMs()).hasPassed());
    }
}
