package billingd;

import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletionService;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;

/**
 * Sends copies of one request to the nodes in turn, with at most one open at each. A slow node is
 * not given up: the next node gets a copy too. Closing cancels the open copies.
 */
final class Copies implements AutoCloseable {
    private static final Duration NEXT_NODE_AFTER_SILENCE = Duration.ofMillis(200);
    private static final Duration NEXT_NODE_AFTER_FAILURE = Duration.ofMillis(50);
    private static final Duration SAME_NODE_AFTER_FAILURE = Duration.ofMillis(250);

    private record Copy(URI node, Deadline sentAt) {}

    private final List<URI> turns;
    private final Duration silenceMax;
    private final Function<URI, Callable<Reply>> nextCopy;
    private final CompletionService<Reply> finished = new ExecutorCompletionService<>(Threads.POOL);
    private final Map<Future<Reply>, Copy> open = new HashMap<>();
    private final Map<URI, Deadline> pausedUntil = new HashMap<>();
    private Deadline sendAt = Deadline.now();

    /** After {@code silenceMax}, a copy's connection counts as dead, and its node gets another. */
    Copies(List<URI> nodes, Duration silenceMax, Function<URI, Callable<Reply>> nextCopy) {
        this.turns = new ArrayList<>(nodes);
        this.silenceMax = silenceMax;
        this.nextCopy = nextCopy;
    }

    /** Returns the next reply, or null at the deadline. Throws {@link Interrupted}. */
    Reply next(Deadline until) {
        while (!until.hasPassed()) {
            Threads.refuseIfInterrupted();
            Reply reply = receive(Deadline.min(sendAt.remaining(), until.remaining()));
            if (reply != null) {
                pausedUntil.put(reply.node(), Deadline.after(SAME_NODE_AFTER_FAILURE));
                sendAt = Deadline.after(Deadline.min(sendAt.remaining(), NEXT_NODE_AFTER_FAILURE));
                return reply;
            }
            if (sendAt.hasPassed()) {
                cancelSilentCopies();
                turns.stream().filter(this::isIdle).findFirst().ifPresent(this::send);
                sendAt = Deadline.after(NEXT_NODE_AFTER_SILENCE);
            }
        }
        return null;
    }

    @Override
    public void close() {
        open.keySet().forEach(reply -> reply.cancel(true));
    }

    private boolean isIdle(URI node) {
        Deadline pause = pausedUntil.get(node);
        return (pause == null || pause.hasPassed())
                && open.values().stream().noneMatch(copy -> copy.node().equals(node));
    }

    private void send(URI node) {
        turns.remove(node);
        turns.add(node);
        open.put(finished.submit(nextCopy.apply(node)), new Copy(node, Deadline.now()));
    }

    private void cancelSilentCopies() {
        open.forEach((reply, copy) -> {
            if (copy.sentAt().plus(silenceMax).hasPassed()) {
                reply.cancel(true);
            }
        });
    }

    private Reply receive(Duration wait) {
        try {
            Future<Reply> reply = finished.poll(wait.toNanos(), TimeUnit.NANOSECONDS);
            return reply == null ? null : resultOf(reply, open.remove(reply));
        } catch (InterruptedException interrupt) {
            throw Threads.keepInterrupt();
        }
    }

    private static Reply resultOf(Future<Reply> reply, Copy copy) throws InterruptedException {
        try {
            return reply.get();
        } catch (ExecutionException failure) {
            return Reply.failed(copy.node(), failure.getCause(), copy.sentAt());
        } catch (CancellationException silent) {
            return Reply.failed(copy.node(), new TimeoutException("no answer"), copy.sentAt());
        }
    }
}
