package billingd;

import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * The exclusive right to work on one id, for a try-with-resources block. Nothing interrupts the
 * block: if the lease was lost meanwhile, its end throws {@link LeaseLost}. A loss is final.
 */
public final class Lease implements AutoCloseable {
    private static final int RENEWALS_PER_TTL = 4;
    /** Timers stand still while the machine is suspended, so waits read the clock this often. */
    private static final Duration CHECK_EVERY = Duration.ofMillis(250);

    private final Nodes nodes;
    private final Json granted;
    private final Runnable onLost;
    private final CountDownLatch ended = new CountDownLatch(1);
    private final AtomicBoolean isReleased = new AtomicBoolean();
    /** Not the lease itself, because the application may synchronize on that. */
    private final Object lock = new Object();

    private Deadline validUntil;
    /** Why the lease has ended. Null: it has not. */
    private volatile String why;

    private volatile boolean isLoss;

    Lease(Nodes nodes, Json granted, Deadline validUntil, Runnable onLost) {
        this.nodes = nodes;
        this.granted = granted;
        this.validUntil = validUntil;
        this.onLost = onLost;
    }

    /** The invoice, or any other id, that this lease is on. */
    public String invoiceId() {
        return granted.text("id");
    }

    /** The fencing token. Send it with each write; the receiver refuses any below its highest. */
    public long token() {
        return granted.number("token");
    }

    /** The invoice's attempt without an outcome, or null. Null is no permission to charge. */
    public OpenAttempt openAttempt() {
        Json open = granted.object("open_attempt");
        return open.isEmpty() ? null : new OpenAttempt(open.text("key"), open.number("number"));
    }

    /** For how long the lease is valid without a further renewal. Zero: it has ended. */
    public Duration remaining() {
        synchronized (lock) {
            Duration left = validUntil.remaining();
            if (left.isZero()) {
                loseIfHeld("not renewed in time");
            }
            return why == null ? left : Duration.ZERO;
        }
    }

    /** Whether the lease has ended. Needs no network, and is right even after a long pause. */
    public boolean lost() {
        return remaining().isZero();
    }

    /** Throws {@link LeaseLost} if the lease has ended. Call it before each step of the work. */
    public void check() {
        if (lost()) {
            throw new LeaseLost(invoiceId(), why);
        }
    }

    /** Waits until the lease is lost or released. False: the time has passed first. */
    public boolean waitLost(Duration timeout) {
        Deadline until = Deadline.after(timeout);
        while (!lost() && !until.hasPassed()) {
            Threads.await(ended, Deadline.min(until.remaining(), CHECK_EVERY));
        }
        return lost();
    }

    /**
     * Ends the lease, also in an interrupted thread. Throws {@link LeaseLost} if it was lost
     * before. If no node answers within the client's time-out, the lease ends with its TTL.
     */
    public void release() {
        endWithoutLoss("released by this process");
        if (isReleased.compareAndSet(false, true)) {
            try {
                Json released = Threads.despiteInterrupts(
                        () -> nodes.call("leases/release", proof(granted)));
                // A slow release can find the lease expired, although the work has ended in time.
                if (released.flag("lost") && !isLoss && !validUntil.hasPassed()) {
                    lose("the cluster had ended it before its release");
                }
            } catch (Refused | Unavailable error) {
                Log.warn("a lease on %s may stand until its TTL ends: %s", invoiceId(), error);
            }
        }
        if (isLoss) {
            check();
        }
    }

    /** The same as {@link #release}. */
    @Override
    public void close() {
        release();
    }

    /** The body of a renewal or a release. */
    static Json proof(Json granted) {
        return new Json().put("id", granted.text("id")).put("token", granted.text("token"));
    }

    /** Until when this process may rely on the lease of a renewal or a permission. */
    static Deadline deadlineOf(Reply reply) {
        return reply.sentAt().plusUsable(reply.body().duration("expires_in_ms"));
    }

    void renewUntilEnded(Runnable refuseIfClosed) {
        try {
            while (!waitLost(remaining().dividedBy(RENEWALS_PER_TTL))) {
                refuseIfClosed.run();
                Timeout limit = Timeout.fixed(validUntil);
                Reply reply = nodes.callDespiteDenials("leases/renew", proof(granted), limit);
                synchronized (lock) {
                    if (!lost()) {
                        validUntil = deadlineOf(reply);
                    }
                }
            }
        } catch (RuntimeException error) {
            loseIfHeld("not renewed: " + error.getMessage());
        }
    }

    void endWithoutLoss(String reason) {
        synchronized (lock) {
            if (!lost()) {
                why = reason;
                ended.countDown();
            }
        }
    }

    private void loseIfHeld(String reason) {
        synchronized (lock) {
            if (why == null) {
                lose(reason);
            }
        }
    }

    private void lose(String reason) {
        why = reason;
        isLoss = true;
        ended.countDown();
        Threads.POOL.execute(onLost);
    }
}
