package billingd;

import java.time.Duration;

/** The time limit of one call. Only the caller's thread uses it. */
final class Timeout {
    private static final Duration RESERVE_MAX = Duration.ofMillis(200);

    /** Null: the deadline never moves. */
    private final Duration length;

    private final Duration reserve;
    private Deadline deadline;

    private Timeout(Duration length, Deadline deadline) {
        this.length = length;
        this.reserve = Deadline.min(RESERVE_MAX, Deadline.part(deadline.remaining(), 10));
        this.deadline = deadline;
    }

    /** A limit that restarts with each answer to another call, while this call waits its turn. */
    static Timeout of(Duration length) {
        return new Timeout(length, Deadline.after(length));
    }

    static Timeout fixed(Deadline deadline) {
        return new Timeout(null, deadline);
    }

    Deadline deadline() {
        return deadline;
    }

    /** Whether a request that left now would probably be applied after its caller has given up. */
    boolean isTooLateToSend() {
        return deadline.remaining().compareTo(reserve) <= 0;
    }

    /** Counts the time from {@code answeredAt}, unless that shortens it. */
    void restartAt(Deadline answeredAt) {
        if (length != null && deadline.isBefore(answeredAt.plus(length))) {
            deadline = answeredAt.plus(length);
        }
    }
}
