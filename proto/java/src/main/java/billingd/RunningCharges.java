package billingd;

import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;

/** Stops a client's charges for a deployment, and waits for those that run. */
final class RunningCharges {
    /** A call of {@code charge}, a handler of {@code run}, or a report to the cluster. */
    final class Work {
        /** Null for a report. */
        private final Thread caller;

        private final CountDownLatch ended = new CountDownLatch(1);

        private Work(Thread caller) {
            this.caller = caller;
        }

        void end() {
            running.remove(this);
            ended.countDown();
        }

        boolean await(Deadline until) {
            return Threads.despiteInterrupts(() -> Threads.await(ended, until.remaining()));
        }
    }

    private final Set<Work> running = Collections.synchronizedSet(new HashSet<>());
    private final Set<Runnable> stopListeners = ConcurrentHashMap.newKeySet();
    private volatile boolean isStopped;

    /** Check {@link #isStopped} afterwards. A drain stops first, so one sees the other. */
    Work addCall() {
        return add(Thread.currentThread());
    }

    Work addReport() {
        return add(null);
    }

    void stop() {
        isStopped = true;
        stopListeners.forEach(Runnable::run);
    }

    /** Check {@link #isStopped} afterwards, because an earlier stop calls no listener. */
    void addStopListener(Runnable listener) {
        stopListeners.add(listener);
    }

    void removeStopListener(Runnable listener) {
        stopListeners.remove(listener);
    }

    boolean isStopped() {
        return isStopped;
    }

    /** Call {@link #stop} first. */
    boolean drain(Deadline until) {
        if (snapshot().stream().anyMatch(work -> work.caller == Thread.currentThread())) {
            Log.warn("drain would block a charge or a handler in its thread, so it does not wait");
            return false;
        }
        // A call can add a report just before it ends.
        while (!running.isEmpty() && !until.hasPassed()) {
            snapshot().forEach(work -> work.await(until));
        }
        return running.isEmpty();
    }

    /** Waits for the reports that have begun. Each has a time limit of its own. */
    void finishReports() {
        for (Work work : snapshot()) {
            if (work.caller == null) {
                work.await(Deadline.after(Deadline.FOREVER));
            }
        }
    }

    private List<Work> snapshot() {
        return List.copyOf(running);
    }

    private Work add(Thread caller) {
        Work work = new Work(caller);
        running.add(work);
        return work;
    }
}
