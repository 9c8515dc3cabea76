package billingd;

import java.time.Duration;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/** The client's threads, and waits that keep the caller's interrupt flag. */
final class Threads {
    /** Has a thread for each open request and plain lease. None keeps the JVM alive. */
    static final ExecutorService POOL = Executors.newCachedThreadPool(Threads::daemon);

    private static final long IDLE_THREAD_LIFE_S = 60;

    private Threads() {}

    /** A timer whose idle threads end, so that it needs no shutdown. */
    static ScheduledExecutorService timer(int threadsMax) {
        var timer = new ScheduledThreadPoolExecutor(threadsMax, Threads::daemon);
        timer.setRemoveOnCancelPolicy(true);
        timer.setKeepAliveTime(IDLE_THREAD_LIFE_S, TimeUnit.SECONDS);
        timer.allowCoreThreadTimeOut(true);
        return timer;
    }

    static Thread daemon(Runnable work) {
        Thread thread = new Thread(work, "billingd");
        thread.setDaemon(true);
        return thread;
    }

    static void refuseIfInterrupted() {
        if (Thread.currentThread().isInterrupted()) {
            throw new Interrupted();
        }
    }

    /** Sets the flag again that an {@code InterruptedException} has cleared. */
    static Interrupted keepInterrupt() {
        Thread.currentThread().interrupt();
        return new Interrupted();
    }

    /** Sets the flag again if an {@code InterruptedException} has caused the failure. */
    static void keepInterrupt(Throwable failure) {
        Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
        for (var cause = failure; cause != null && seen.add(cause); cause = cause.getCause()) {
            if (cause instanceof InterruptedException) {
                Thread.currentThread().interrupt();
            }
        }
    }

    static void sleep(Duration time) {
        try {
            Thread.sleep(time.toMillis());
        } catch (InterruptedException interrupt) {
            throw keepInterrupt();
        }
    }

    static boolean await(CountDownLatch latch, Duration time) {
        try {
            return latch.await(time.toNanos(), TimeUnit.NANOSECONDS);
        } catch (InterruptedException interrupt) {
            throw keepInterrupt();
        }
    }

    /** Repeats the call after each interrupt, and sets the flag again at the end. */
    static <T> T despiteInterrupts(Supplier<T> call) {
        boolean wasInterrupted = false;
        try {
            while (true) {
                wasInterrupted |= Thread.interrupted();
                try {
                    return call.get();
                } catch (Interrupted interrupt) {
                    wasInterrupted = true;
                }
            }
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }
}
