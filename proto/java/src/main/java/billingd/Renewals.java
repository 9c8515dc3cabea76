package billingd;

import java.time.Duration;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** Renews the lease of one permission until it is stopped, or the cluster refuses a renewal. */
final class Renewals {
    private static final int RENEWALS_PER_TTL = 3;
    private static final long PAUSE_MS_MIN = 100;

    private final Nodes nodes;
    private final Json lease;
    private volatile Deadline leaseUntil;
    private Future<?> next;
    private boolean isStopped;

    Renewals(Nodes nodes, String invoiceId, Reply granted) {
        this.nodes = nodes;
        this.lease = new Json().put("id", invoiceId).put("token", granted.body().text("token"));
        this.leaseUntil = Lease.deadlineOf(granted);
    }

    boolean hasLeaseEnded() {
        return leaseUntil.hasPassed();
    }

    synchronized void scheduleNext() {
        if (!isStopped) {
            Duration pause = Deadline.part(leaseUntil.remaining(), RENEWALS_PER_TTL);
            long pauseMs = Math.max(pause.toMillis(), PAUSE_MS_MIN);
            next = nodes.renewalTimer().schedule(this::renew, pauseMs, TimeUnit.MILLISECONDS);
        }
    }

    /** Also interrupts an open renewal. */
    synchronized void stop() {
        isStopped = true;
        if (next != null) {
            next.cancel(true);
        }
    }

    /** Ends with an exception after an interrupt or a refusal, so that no renewal follows. */
    private void renew() {
        Timeout never = Timeout.of(Deadline.FOREVER);
        leaseUntil = Lease.deadlineOf(nodes.callDespiteDenials("leases/renew", lease, never));
        scheduleNext();
    }
}
