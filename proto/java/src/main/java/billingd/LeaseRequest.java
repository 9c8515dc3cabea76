package billingd;

import java.time.Duration;
import java.util.Objects;
import java.util.UUID;

/** The settings of a lease, and the wait for it. {@link Client#lease} makes one. */
public final class LeaseRequest {
    /** The longest wait of one request. A longer wait joins the queue again. */
    private static final Duration WAIT_MAX = Duration.ofMinutes(5);

    private static final Duration PAUSE = Duration.ofMillis(500);
    private static final Duration RECOVER_GRANT_FOR = Duration.ofSeconds(2);

    /** Notes when its first copy leaves, because any copy may be the one that gets the lease. */
    private static final class Acquire implements Nodes.Request {
        private final Json fields;
        /** Null while the request waits its turn. */
        private Deadline firstSentAt;

        Acquire(Json fields) {
            this.fields = fields;
        }

        @Override
        public Json nextCopy() {
            if (firstSentAt == null) {
                firstSentAt = Deadline.now();
            }
            return fields;
        }
    }

    private final Nodes nodes;
    private final String id;
    private final String holder;
    private final Runnable refuseIfClosed;
    private Duration ttl = Duration.ofSeconds(30);
    private Duration waitTime = Duration.ZERO;
    private Runnable onLost = () -> {};

    LeaseRequest(Nodes nodes, String id, String holder, Runnable refuseIfClosed) {
        this.nodes = nodes;
        this.id = id;
        this.holder = holder;
        this.refuseIfClosed = refuseIfClosed;
    }

    /** For how long the lease outlasts this process, from 1 to 300 seconds. Default: 30. */
    public LeaseRequest ttl(Duration ttl) {
        this.ttl = Arguments.positive("ttl", ttl);
        return this;
    }

    /** How long to wait while the lease is held or the cluster is down. Default: zero. */
    public LeaseRequest waitTime(Duration waitTime) {
        this.waitTime = Deadline.capped(waitTime);
        return this;
    }

    /** Runs once, in another thread, if the lease is lost. */
    public LeaseRequest onLost(Runnable onLost) {
        this.onLost = Objects.requireNonNull(onLost, "onLost");
        return this;
    }

    /**
     * Takes the lease, and renews it until it is closed. It is not reentrant. Throws {@link
     * HeldByOther}, {@link Refused} or {@link Unavailable}.
     */
    public Lease acquire() {
        Deadline waitUntil = Deadline.after(waitTime);
        while (true) {
            refuseIfClosed.run();
            Threads.refuseIfInterrupted();
            Duration wait = waitUntil.remaining();
            try {
                return ask(Deadline.min(wait, WAIT_MAX));
            } catch (Refused refused) {
                boolean mayPass = switch (refused.reason()) {
                    case "HELD_BY_OTHER" -> wait.compareTo(WAIT_MAX) > 0;
                    case "GRANTS_NOT_YET", "REFUSED" -> !waitUntil.hasPassed();
                    // A broken connection has withdrawn the request, or its lease ended unseen.
                    case "LEASE_ENDED" -> !waitUntil.plus(nodes.timeout()).hasPassed();
                    default -> false;
                };
                if (!mayPass) {
                    throw refused;
                }
                Threads.sleep(Deadline.min(PAUSE, waitUntil.remaining()));
            } catch (Unavailable unavailable) {
                if (waitUntil.hasPassed()) {
                    throw unavailable;
                }
            }
        }
    }

    private Lease ask(Duration wait) {
        Json request = new Json()
                .put("id", id)
                .put("holder", holder)
                .put("ttl_ms", ttl.toMillis())
                .put("wait_ms", wait.toMillis())
                .put("request_id", UUID.randomUUID().toString());
        Acquire acquire = new Acquire(request);
        Timeout limit = Timeout.of(wait.plus(nodes.timeout()));
        try {
            Json granted = nodes.call("leases/acquire", acquire, limit, wait).body();
            Deadline validUntil = acquire.firstSentAt.plusUsable(ttl);
            // The instant of the grant is unknown, so after a wait only a renewal gives a deadline.
            while (validUntil.remaining().compareTo(ttl.dividedBy(2)) < 0) {
                Json proof = Lease.proof(granted);
                Reply renewed = nodes.callDespiteDenials("leases/renew", proof, limit);
                validUntil = Lease.deadlineOf(renewed);
            }
            Lease lease = new Lease(nodes, granted, validUntil, onLost);
            Threads.POOL.execute(() -> lease.renewUntilEnded(refuseIfClosed));
            return lease;
        } catch (Interrupted interrupted) {
            if (acquire.firstSentAt != null) {
                releaseUnseenGrant(request);
            }
            throw interrupted;
        }
    }

    /** A release needs the token, which only a repeat of the request can bring. */
    private void releaseUnseenGrant(Json request) {
        boolean mayQueue = request.number("wait_ms") > 0;
        Timeout limit = Timeout.of(mayQueue ? RECOVER_GRANT_FOR : nodes.timeout());
        try {
            Threads.despiteInterrupts(() -> {
                Reply granted = nodes.call("leases/acquire", () -> request, limit, Duration.ZERO);
                return nodes.call("leases/release", Lease.proof(granted.body()));
            });
        } catch (Refused | Unavailable notGranted) {
            // If the cluster has granted the lease after all, it ends with its TTL.
        }
    }
}
