package billingd;

import java.io.InterruptedIOException;
import java.net.SocketTimeoutException;
import java.net.http.HttpTimeoutException;
import java.nio.channels.ClosedByInterruptException;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.TimeoutException;
import java.util.regex.Pattern;

/** Reads an exception of the application's function, with its causes and suppressed exceptions. */
final class Failures {
    /** "504 Gateway Timeout" is an answer to the request. */
    private static final Pattern TIME_OUT =
            Pattern.compile("(?i)(?<!gateway.?)timed?.?out|deadline");

    private Failures() {}

    /**
     * Whether the function has stopped waiting for work that may still send. A socket's time-out
     * ends the request itself, but a future's time-out or an interrupt stops no other thread.
     */
    static boolean mayLeaveWork(Throwable failure) {
        Set<Throwable> chain = chain(failure);
        if (chain.stream().anyMatch(Failures::isAbandonedWait)) {
            return true;
        }
        // A wait for a latch, a queue or a process only returns false, so its caller throws an
        // exception of its own.
        return chain.stream().noneMatch(Failures::isNetworkTimeOut)
                && chain.stream().anyMatch(error -> TIME_OUT.matcher(error.toString()).find());
    }

    /** Sets the interrupt flag again if the function has thrown because of an interrupt. */
    static void keepInterrupt(Throwable failure) {
        if (chain(failure).stream().anyMatch(InterruptedException.class::isInstance)) {
            Thread.currentThread().interrupt();
        }
    }

    private static boolean isNetworkTimeOut(Throwable error) {
        return error instanceof SocketTimeoutException || error instanceof HttpTimeoutException;
    }

    private static boolean isAbandonedWait(Throwable error) {
        if (isNetworkTimeOut(error)) {
            return false;
        }
        return error instanceof TimeoutException
                || error instanceof CancellationException
                || error instanceof InterruptedException
                || error instanceof InterruptedIOException
                || error instanceof ClosedByInterruptException
                || error instanceof Error;
    }

    private static Set<Throwable> chain(Throwable failure) {
        Set<Throwable> chain = Collections.newSetFromMap(new IdentityHashMap<>());
        collect(failure, chain);
        return chain;
    }

    private static void collect(Throwable error, Set<Throwable> chain) {
        if (error != null && chain.add(error)) {
            collect(error.getCause(), chain);
            for (Throwable suppressed : error.getSuppressed()) {
                collect(suppressed, chain);
            }
        }
    }
}
