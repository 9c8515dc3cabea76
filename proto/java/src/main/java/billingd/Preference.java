package billingd;

import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/**
 * Decides which endpoint a call asks first: the leader, because a follower only forwards to it, or
 * else a node that answers. The search for the leader sends reads of its own, so that no call waits
 * for a frozen node on its behalf.
 */
final class Preference {
    private static final Duration SEARCH_EVERY = Duration.ofSeconds(1);

    private final List<URI> endpoints;
    private final Function<URI, CompletableFuture<Reply>> read;
    private volatile List<URI> order;
    private Deadline nextSearch = Deadline.now();

    /** {@code read} asks one node for something that changes nothing. */
    Preference(List<URI> endpoints, Function<URI, CompletableFuture<Reply>> read) {
        this.endpoints = endpoints;
        this.read = read;
        this.order = endpoints;
    }

    /** The endpoints, in the order in which a new call asks them. */
    List<URI> order() {
        return order;
    }

    void noteAnswer(Reply answer, boolean wasAskedFirst) {
        boolean isFollower = answer.role() == Response.Role.FOLLOWER;
        // A follower's answer to an earlier call must not undo a search that has ended meanwhile.
        if (!isFollower || !wasAskedFirst) {
            prefer(answer.node());
        }
        if (isFollower && answer.node().equals(order.get(0)) && takeTurnToSearch()) {
            endpoints.stream().filter(node -> !node.equals(answer.node())).forEach(this::ask);
        }
    }

    private void prefer(URI node) {
        if (!node.equals(order.get(0))) {
            List<URI> turns = new ArrayList<>(endpoints);
            Collections.rotate(turns, -endpoints.indexOf(node));
            order = turns;
        }
    }

    private synchronized boolean takeTurnToSearch() {
        if (!nextSearch.hasPassed()) {
            return false;
        }
        nextSearch = Deadline.after(SEARCH_EVERY);
        return true;
    }

    /** Only an answer counts, because a node that is cut off may still call itself the leader. */
    private void ask(URI node) {
        read.apply(node)
                .orTimeout(SEARCH_EVERY.toMillis(), TimeUnit.MILLISECONDS)
                .thenAccept(reply -> {
                    boolean isAnswer = reply.kind() == Reply.Kind.ANSWERED;
                    if (isAnswer && reply.role() == Response.Role.LEADER) {
                        prefer(node);
                    }
                });
    }
}
