package billingd;

import java.net.URI;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/**
 * Decides whether a call may send a copy to a further node because its nodes are silent. Without a
 * limit, a slow cluster would get three times the work. The limit is a token bucket, as in gRPC's
 * retry throttling.
 *
 * <p>A frozen node must not hold calls up, so a copy is free if the silent request is overtaken:
 * another node has answered a request that left at least {@link #SILENCE} later, and the silent
 * node has answered nothing since that one left. A slow answer counts only after a further {@link
 * #SILENCE}, because a slow cluster commits old and new requests in one batch, and their answers
 * then arrive in any order.
 */
final class CopyBudget {
    /** For how long a node may be silent before the next one gets a copy. */
    static final Duration SILENCE = Duration.ofMillis(200);

    private static final double TOKENS_MAX = 10;
    private static final double TOKENS_PER_ANSWER = 0.1;
    private static final double TOKENS_PER_SECOND = 2;

    /** A request that a node has not answered yet. */
    record OpenRequest(URI node, Deadline sentAt) {}

    private static final class NodeState {
        /** Wakes the calls that are held back because this node is not overtaken. */
        final Set<Runnable> wakers = new HashSet<>();

        Deadline answeredAt = Deadline.now();
        /** When the newest request left that has overtaken this node. Null: none has. */
        Deadline overtakerSentAt;
        /** From when that counts. */
        Deadline overtakenFrom;

        void noteOwnAnswer() {
            answeredAt = Deadline.now();
            overtakerSentAt = null;
            overtakenFrom = null;
        }

        void noteOtherAnswer(Deadline sentAt) {
            if (!answeredAt.isBefore(sentAt)) {
                return;
            }
            if (overtakerSentAt == null || overtakerSentAt.isBefore(sentAt)) {
                overtakerSentAt = sentAt;
            }
            boolean wasSlow = sentAt.plus(SILENCE).hasPassed();
            if (!wasSlow) {
                overtakenFrom = Deadline.now();
            } else if (overtakenFrom == null) {
                overtakenFrom = Deadline.after(SILENCE);
            }
            wakers.forEach(Runnable::run);
            wakers.clear();
        }

        boolean isOvertaken(Deadline sentAt) {
            return overtakerSentAt != null
                    && sentAt.plus(SILENCE).isBefore(overtakerSentAt)
                    && overtakenFrom.hasPassed();
        }
    }

    private final Map<URI, NodeState> nodes = new HashMap<>();
    private double tokens = TOKENS_MAX;
    private long refilledAtNanos = System.nanoTime();

    CopyBudget(Collection<URI> endpoints) {
        endpoints.forEach(endpoint -> nodes.put(endpoint, new NodeState()));
    }

    /**
     * Pays for a copy. If it returns false, {@code waker} runs when the copy may have become free.
     *
     * @param waitsForLease such a call is silent on a healthy node too, so it must leave half of
     *     the tokens to the other calls
     */
    synchronized boolean tryCopy(
            Collection<OpenRequest> open, boolean waitsForLease, Runnable waker) {
        var awaited = open.stream().filter(request -> !isOvertaken(request)).findAny();
        if (awaited.isEmpty()) {
            return true;
        }
        long now = System.nanoTime();
        addTokens((now - refilledAtNanos) / 1e9 * TOKENS_PER_SECOND);
        refilledAtNanos = now;
        double reserve = waitsForLease ? TOKENS_MAX / 2 : 0;
        if (tokens >= reserve + 1) {
            tokens--;
            return true;
        }
        nodes.get(awaited.get().node()).wakers.add(waker);
        return false;
    }

    synchronized void noteAnswer(Reply answer) {
        addTokens(TOKENS_PER_ANSWER);
        nodes.forEach((node, state) -> {
            if (node.equals(answer.node())) {
                state.noteOwnAnswer();
            } else {
                state.noteOtherAnswer(answer.sentAt());
            }
        });
    }

    synchronized void forget(Runnable waker) {
        nodes.values().forEach(node -> node.wakers.remove(waker));
    }

    private boolean isOvertaken(OpenRequest request) {
        return nodes.get(request.node()).isOvertaken(request.sentAt());
    }

    private void addTokens(double gained) {
        tokens = Math.min(tokens + gained, TOKENS_MAX);
    }
}
