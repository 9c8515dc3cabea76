package billingd;

import billingd.CopyBudget.OpenRequest;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;

/**
 * Sends copies of one request to the nodes in turn, with at most one open at each. A slow node is
 * not given up: the next node gets a copy too, if the budget allows it. Closing cancels the open
 * copies.
 */
final class Copies implements AutoCloseable {
    private static final Duration NEXT_NODE_AFTER_FAILURE = Duration.ofMillis(50);
    private static final Duration SAME_NODE_AFTER_FAILURE = Duration.ofMillis(250);
    private static final long BACK_OFF_MS_FIRST = 50;
    private static final long BACK_OFF_MS_MAX = 2_000;
    /** Stands in the queue of replies when the budget wakes this call. */
    private static final Future<Reply> WAKE_UP = CompletableFuture.completedFuture(null);

    private final List<URI> turns;
    private final CopyBudget budget;
    private final Duration silenceMax;
    private final boolean waitsForLease;
    private final Deadline copiesFrom;
    private final Function<URI, CompletableFuture<Reply>> sendCopy;
    /** Has at most one reply and one wake-up for each node. */
    private final BlockingQueue<Future<Reply>> finished = new LinkedBlockingQueue<>();

    private final Runnable waker = () -> finished.add(WAKE_UP);
    private final Map<Future<Reply>, OpenRequest> open = new HashMap<>();
    private final Map<URI, Deadline> pausedUntil = new HashMap<>();
    private final Map<URI, Integer> fullReplies = new HashMap<>();
    private Deadline sendAt = Deadline.now();
    /** Whether the next request replaces a failed one, so that it costs nothing. */
    private boolean isRetry;
    /** Whether the budget has refused the last copy. */
    private boolean isHeldBack;

    /**
     * @param silence after this time and the wait, a copy's connection counts as dead, and its node
     *     gets another
     * @param wait for how long the request asks a node to delay its answer
     * @param copiesFrom until then, only a failure causes a further request
     */
    Copies(
            List<URI> nodes,
            CopyBudget budget,
            Duration silence,
            Duration wait,
            Deadline copiesFrom,
            Function<URI, CompletableFuture<Reply>> sendCopy) {
        this.turns = new ArrayList<>(nodes);
        this.budget = budget;
        this.silenceMax = silence.plus(wait);
        this.waitsForLease = !wait.isZero();
        this.copiesFrom = copiesFrom;
        this.sendCopy = sendCopy;
    }

    /** Returns the next reply, or null at the deadline. Throws {@link Interrupted}. */
    Reply next(Deadline until) {
        while (!until.hasPassed()) {
            Threads.refuseIfInterrupted();
            Future<Reply> event = poll(Deadline.min(sendAt.remaining(), until.remaining()));
            if (event != null && event != WAKE_UP) {
                Reply reply = resultOf(event, open.remove(event));
                pausedUntil.put(reply.node(), Deadline.after(pauseAfter(reply)));
                sendAt = Deadline.after(Deadline.min(sendAt.remaining(), NEXT_NODE_AFTER_FAILURE));
                isRetry = true;
                return reply;
            }
            if (sendAt.hasPassed() || (event == WAKE_UP && isHeldBack)) {
                cancelSilentCopies();
                sendIfAllowed();
                sendAt = Deadline.after(CopyBudget.SILENCE);
            }
        }
        return null;
    }

    @Override
    public void close() {
        budget.forget(waker);
        open.keySet().forEach(reply -> reply.cancel(true));
    }

    /** Only a full node's pause grows, because a long one would slow a fail-over down. */
    private Duration pauseAfter(Reply reply) {
        if (reply.kind() != Reply.Kind.FULL) {
            return SAME_NODE_AFTER_FAILURE;
        }
        return backOff(fullReplies.merge(reply.node(), 1, Integer::sum));
    }

    /**
     * Returns the pause after a node has said so many times that it is full. The limit begins below
     * the usual pause, so a short burst delays no call further.
     */
    static Duration backOff(int fullReplies) {
        double doubledMs = BACK_OFF_MS_FIRST * Math.pow(2, fullReplies - 1);
        long limitMs = (long) Math.min(doubledMs, BACK_OFF_MS_MAX);
        long pauseMs = ThreadLocalRandom.current().nextLong(limitMs / 2, limitMs);
        return Duration.ofMillis(Math.max(pauseMs, SAME_NODE_AFTER_FAILURE.toMillis()));
    }

    private void sendIfAllowed() {
        Optional<URI> idle = turns.stream().filter(this::isIdle).findFirst();
        if (idle.isEmpty() || (!open.isEmpty() && !copiesFrom.hasPassed())) {
            return;
        }
        isHeldBack = !isRetry && !budget.tryCopy(open.values(), waitsForLease, waker);
        if (!isHeldBack) {
            isRetry = false;
            send(idle.get());
        }
    }

    private boolean isIdle(URI node) {
        Deadline pause = pausedUntil.get(node);
        return (pause == null || pause.hasPassed())
                && open.values().stream().noneMatch(copy -> copy.node().equals(node));
    }

    private void send(URI node) {
        turns.remove(node);
        turns.add(node);
        CompletableFuture<Reply> reply = sendCopy.apply(node);
        open.put(reply, new OpenRequest(node, Deadline.now()));
        reply.whenComplete((result, failure) -> finished.add(reply));
    }

    private void cancelSilentCopies() {
        open.forEach((reply, copy) -> {
            if (copy.sentAt().plus(silenceMax).hasPassed()) {
                reply.cancel(true);
            }
        });
    }

    private Future<Reply> poll(Duration wait) {
        try {
            return finished.poll(wait.toNanos(), TimeUnit.NANOSECONDS);
        } catch (InterruptedException interrupt) {
            throw Threads.keepInterrupt();
        }
    }

    private static Reply resultOf(Future<Reply> reply, OpenRequest copy) {
        try {
            return reply.get();
        } catch (ExecutionException failure) {
            return Reply.failed(copy.node(), failure.getCause(), copy.sentAt());
        } catch (CancellationException silent) {
            return Reply.failed(copy.node(), new TimeoutException("no answer"), copy.sentAt());
        } catch (InterruptedException interrupt) {
            throw Threads.keepInterrupt();
        }
    }
}
