package billingd;

import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** One call of {@link Client#run}. Keeps no queue: an id that is dropped here comes again. */
final class Runner {
    static final int HANDLERS_DEFAULT = 16;

    /** A frozen node holds the run up for this long. */
    private static final Duration WAIT = Duration.ofSeconds(10);

    private static final long BACK_OFF_MS_FIRST = 250;
    private static final long BACK_OFF_MS_MAX = 10_000;
    /** Only a change of the program or its settings ends these refusals. */
    private static final Set<String> LASTING_REFUSALS = Set.of(
            "INVALID_ARGUMENT",
            "TOO_LARGE",
            "OTHER_LEDGER",
            "UNAUTHENTICATED",
            "PERMISSION_DENIED");

    private final DueInvoices due;
    private final RunningCharges running;
    private final InvoiceHandler handler;
    private final int maxHandlers;
    private final Set<String> runningIds = ConcurrentHashMap.newKeySet();
    /** Unlike the shared pool's threads, these have the caller's context class loader. */
    private final ExecutorService threads = Executors.newCachedThreadPool(Threads::daemon);

    Runner(DueInvoices due, RunningCharges running, InvoiceHandler handler, int maxHandlers) {
        Arguments.require(maxHandlers > 0, "maxHandlers must be above zero: " + maxHandlers);
        this.due = due;
        this.running = running;
        this.handler = Objects.requireNonNull(handler, "handler");
        this.maxHandlers = maxHandlers;
    }

    void run() {
        Runnable waker = this::wake;
        running.addStopListener(waker);
        try {
            while (awaitUnlessStopped(() -> runningIds.size() < maxHandlers)) {
                int free = maxHandlers - runningIds.size();
                askUntilAnswered(Math.min(free, DueInvoices.PER_CALL_MAX)).forEach(this::start);
            }
        } finally {
            running.removeStopListener(waker);
            threads.shutdown();
            Threads.despiteInterrupts(() -> await(runningIds::isEmpty, Deadline.FOREVER));
        }
    }

    /** Returns no ids once the client is stopped. */
    private List<String> askUntilAnswered(int limit) {
        Set<String> causesLogged = new HashSet<>();
        long pauseMs = BACK_OFF_MS_FIRST;
        while (!running.isStopped()) {
            try {
                return ask(limit);
            } catch (Interrupted interrupt) {
                throw interrupt;
            } catch (Refused | Unavailable error) {
                String cause = error instanceof Refused refused ? refused.reason() : "unavailable";
                if (LASTING_REFUSALS.contains(cause)) {
                    throw error;
                }
                if (causesLogged.add(cause)) {
                    Log.warn("run gets no invoices, and keeps asking: %s", error.getMessage());
                }
            }
            // The jitter keeps the instances from returning together.
            long jitteredMs = ThreadLocalRandom.current().nextLong(pauseMs / 2, pauseMs);
            await(running::isStopped, Duration.ofMillis(jitteredMs));
            pauseMs = Math.min(2 * pauseMs, BACK_OFF_MS_MAX);
        }
        return List.of();
    }

    /** Asks in another thread, so that a stop need not interrupt the caller's. */
    private List<String> ask(int limit) {
        var call = new FutureTask<>(() -> due.ask(limit, WAIT));
        Threads.POOL.execute(() -> {
            call.run();
            wake();
        });
        try {
            return awaitUnlessStopped(call::isDone) ? call.get() : List.of();
        } catch (ExecutionException failed) {
            if (failed.getCause() instanceof Error error) {
                throw error;
            }
            throw (RuntimeException) failed.getCause();
        } catch (InterruptedException interrupt) {
            throw Threads.keepInterrupt();
        } finally {
            call.cancel(true);
        }
    }

    private void start(String id) {
        if (!runningIds.add(id)) {
            return;
        }
        try {
            threads.execute(() -> handle(id));
        } catch (OutOfMemoryError noThread) {
            runningIds.remove(id);
            throw noThread;
        }
    }

    private void handle(String id) {
        RunningCharges.Work work = running.addCall();
        try {
            if (!running.isStopped()) {
                handler.handle(id);
            }
        } catch (Throwable failure) {
            if (!(failure instanceof ClientStopped && running.isStopped())) {
                // Only the class's name of any other exception, because its text can hold a secret.
                boolean isOurs = failure instanceof BillingdException;
                String why = isOurs ? failure.toString() : failure.getClass().getName();
                Log.warn("the handler of invoice %s has failed with %s", id, why);
            }
        } finally {
            work.end();
            runningIds.remove(id);
            wake();
        }
    }

    /** False: the client is stopped. */
    private boolean awaitUnlessStopped(BooleanSupplier condition) {
        await(() -> running.isStopped() || condition.getAsBoolean(), Deadline.FOREVER);
        return !running.isStopped();
    }

    /** Call {@link #wake} after each change that a condition reads. False: the time is over. */
    private synchronized boolean await(BooleanSupplier condition, Duration time) {
        Deadline until = Deadline.after(time);
        try {
            while (!condition.getAsBoolean() && !until.hasPassed()) {
                TimeUnit.NANOSECONDS.timedWait(this, until.remaining().toNanos());
            }
            return condition.getAsBoolean();
        } catch (InterruptedException interrupt) {
            throw Threads.keepInterrupt();
        }
    }

    private synchronized void wake() {
        notifyAll();
    }
}
