package billingd;

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Limits the charges that ask for a permission, send or look up. An outage of the provider leaves
 * each of them unknown, and each needs one of the application's connections.
 */
final class SendLimit {
    /** Ends a deadlock, in which every {@code send} waits for another thread that waits here. */
    static final Duration STANDSTILL_MAX = Duration.ofMinutes(5);

    private final Lane lane;
    private final Duration standstillMax;
    private final Set<Thread> holders = ConcurrentHashMap.newKeySet();
    private volatile Deadline releasedAt = Deadline.now();

    SendLimit(int maxSends, Duration standstillMax) {
        String stalled = "maxSends charges have run for five minutes, and none has ended";
        this.lane = new Lane(maxSends, () -> releasedAt, stalled);
        this.standstillMax = standstillMax;
    }

    /**
     * Waits in order for a permit, and throws as {@link Lane#run} does. Returns a function that
     * releases the permit, which the same thread calls once or more.
     */
    Runnable acquire() {
        Thread caller = Thread.currentThread();
        if (holders.contains(caller)) {
            // A charge inside `send` or a look-up would wait for the permit of its own caller.
            return () -> {};
        }
        lane.enter(Timeout.of(standstillMax));
        holders.add(caller);
        return () -> {
            if (holders.remove(caller)) {
                releasedAt = Deadline.now();
                lane.leave();
            }
        };
    }

    /** Ends all waits. */
    void stop() {
        lane.stop();
    }
}
