package billingd;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Function;

/** Futures that end their work when they are cancelled. A plain CompletableFuture lets it run. */
final class Futures {
    private Futures() {}

    /** Runs the work in a thread of its own, which a cancellation or a time-out interrupts. */
    static <T> CompletableFuture<T> start(Callable<T> work) {
        CompletableFuture<T> result = new CompletableFuture<>();
        Future<?> task = Threads.POOL.submit(() -> {
            try {
                result.complete(work.call());
            } catch (Exception | OutOfMemoryError failure) {
                result.completeExceptionally(failure);
            }
        });
        onFailure(result, () -> task.cancel(true));
        return result;
    }

    static <T, R> CompletableFuture<R> map(CompletableFuture<T> source, Function<T, R> convert) {
        CompletableFuture<R> result = source.thenApply(convert);
        onFailure(result, () -> source.cancel(true));
        return result;
    }

    /** Completes {@code target} as {@code source} completes. */
    static <T> void forward(CompletableFuture<T> source, CompletableFuture<T> target) {
        source.whenComplete((value, failure) -> {
            if (failure == null) {
                target.complete(value);
            } else {
                target.completeExceptionally(failure);
            }
        });
        onFailure(target, () -> source.cancel(true));
    }

    /** A cancellation is a failure too. */
    static void onFailure(CompletableFuture<?> future, Runnable action) {
        future.exceptionally(failure -> {
            action.run();
            return null;
        });
    }
}
