package billingd;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;

/**
 * Bounds open calls, such as those of one route, and lets further callers wait in order. A fair
 * Semaphore would send a caller to the back of its queue whenever that caller's time-out restarts.
 */
final class Lane {
    static final int OPEN_CALLS_MAX = 32;

    private final int openCallsMax;
    /** A waiter's time-out counts from this time. */
    private final Supplier<Deadline> progressAt;
    /** Why a waiter's time-out has passed. */
    private final String stalled;

    private final ReentrantLock lock = new ReentrantLock();
    /** One entry for each blocked thread, the oldest first. A thread's turn removes its entry. */
    private final Set<Condition> waiters = new LinkedHashSet<>();

    private int openCalls;
    private boolean isStopped;
    private volatile Deadline answeredAt = Deadline.now();

    Lane(Supplier<Deadline> clusterAnsweredAt) {
        this(OPEN_CALLS_MAX, clusterAnsweredAt, "no node has answered this client's other calls");
    }

    Lane(int openCallsMax, Supplier<Deadline> progressAt, String stalled) {
        this.openCallsMax = openCallsMax;
        this.progressAt = progressAt;
        this.stalled = stalled;
    }

    /**
     * Runs the call when it is its turn. Without running it, this throws {@link Interrupted},
     * {@link ClientStopped}, or {@link Unavailable} if nothing progresses for the time-out.
     */
    <T> T run(Timeout timeout, Supplier<T> call) {
        enter(timeout);
        try {
            return call.get();
        } finally {
            leave();
        }
    }

    /** Ends all waits, and admits no further call. Open calls go on. */
    void stop() {
        lock.lock();
        try {
            isStopped = true;
            waiters.forEach(Condition::signal);
        } finally {
            lock.unlock();
        }
    }

    void noteAnswer() {
        answeredAt = Deadline.now();
    }

    /** When the cluster has last answered a call of this route. */
    Deadline answeredAt() {
        return answeredAt;
    }

    void enter(Timeout timeout) {
        lock.lock();
        try {
            refuseIfStopped();
            if (openCalls < openCallsMax) {
                openCalls++;
            } else {
                awaitTurn(timeout);
            }
        } finally {
            lock.unlock();
        }
    }

    private void awaitTurn(Timeout timeout) {
        Condition turn = lock.newCondition();
        waiters.add(turn);
        try {
            while (true) {
                refuseIfStopped();
                timeout.restartAt(progressAt.get());
                boolean hasTurn = !waiters.contains(turn);
                if (hasTurn ? timeout.isTooLateToSend() : timeout.deadline().hasPassed()) {
                    throw new Unavailable(stalled + ", so nothing was sent");
                }
                if (hasTurn) {
                    return;
                }
                await(turn, timeout.deadline());
            }
        } catch (Unavailable ended) {
            // If the turn has come at the same moment, the next waiter gets it.
            if (!waiters.remove(turn)) {
                leave();
            }
            throw ended;
        }
    }

    void leave() {
        lock.lock();
        try {
            if (waiters.isEmpty()) {
                openCalls--;
            } else {
                Condition next = waiters.iterator().next();
                waiters.remove(next);
                next.signal();
            }
        } finally {
            lock.unlock();
        }
    }

    private void refuseIfStopped() {
        if (isStopped) {
            throw new ClientStopped();
        }
    }

    private static void await(Condition turn, Deadline until) {
        try {
            turn.await(until.remaining().toNanos(), TimeUnit.NANOSECONDS);
        } catch (InterruptedException interrupt) {
            throw Threads.keepInterrupt();
        }
    }
}
