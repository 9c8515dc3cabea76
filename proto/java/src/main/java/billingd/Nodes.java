package billingd;

import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Gets the first answer to a request from the nodes of one ledger. Every node forwards to the
 * leader, and every request here is safe to repeat. Another ledger would permit each charge again,
 * so each request names the client's, and each answer must.
 */
final class Nodes {
    private static final Duration PAUSE_AFTER_DENIAL = Duration.ofMillis(500);
    /** The longest body that a node reads, except at {@link #REPORT_ROUTES}. */
    private static final int REQUEST_BYTES_MAX = 4 << 10;

    private static final int REPORT_BYTES_MAX = 256 << 10;
    private static final Set<String> REPORT_ROUTES =
            Set.of("charges/finish", "charges/answer-look-up");

    /** Makes the copies of one request, in the caller's thread. */
    interface Request {
        Json nextCopy();

        /** One of the copies has certainly not been applied. */
        default void noteTurnedAway() {}
    }

    private record Destination(URI node, String route) {}

    private final List<URI> endpoints;
    private final Transport transport;
    private final Duration timeout;
    /** Null until the name is known. It never changes afterwards. */
    private final AtomicReference<String> ledger;

    private final CopyBudget budget;
    /** Each route has its own, so that no report or renewal waits behind a Begin. */
    private final Map<String, Lane> lanes = new ConcurrentHashMap<>();

    private final Preference preference;
    private final Map<Destination, Batches> batches = new ConcurrentHashMap<>();
    /** The nodes whose last answer has stated their role. A node of version 0.8 takes no batch. */
    private final Set<URI> takeBatches = ConcurrentHashMap.newKeySet();

    private final ScheduledExecutorService renewalTimer = Threads.timer(Lane.OPEN_CALLS_MAX);
    private volatile boolean isChecked;
    private volatile Deadline answeredAt = Deadline.now();

    Nodes(List<URI> endpoints, Transport transport, Duration timeout, String ledger) {
        this.endpoints = endpoints;
        this.transport = transport;
        this.timeout = timeout;
        this.ledger = new AtomicReference<>(ledger);
        this.budget = new CopyBudget(endpoints);
        this.preference = new Preference(endpoints, node -> send(node, Events.ROUTE, noEvents(), false));
    }

    Duration timeout() {
        return timeout;
    }

    /** Renews the leases of all running charges, with a thread for each open renewal. */
    ScheduledExecutorService renewalTimer() {
        return renewalTimer;
    }

    Lane lane(String route) {
        return lanes.computeIfAbsent(route, unused -> new Lane(() -> answeredAt));
    }

    Json call(String route, Json body) {
        return call(route, () -> body, Timeout.of(timeout), Duration.ZERO).body();
    }

    /** Repeats a denied call too, because new credentials may arrive in time. */
    Reply callDespiteDenials(String route, Json body, Timeout limit) {
        while (true) {
            try {
                return call(route, () -> body, limit, Duration.ZERO);
            } catch (Refused refused) {
                if (!refused.isDenial()) {
                    throw refused;
                }
                Threads.sleep(Deadline.min(PAUSE_AFTER_DENIAL, limit.deadline().remaining()));
                if (limit.deadline().hasPassed()) {
                    throw new Unavailable(refused.getMessage());
                }
            }
        }
    }

    /**
     * Waits its turn in the route's lane, and then calls {@link #callNow}. A request that waits for
     * a lease, events or due invoices takes no place there, because it could keep it for minutes.
     */
    Reply call(String route, Request request, Timeout limit, Duration wait) {
        if (!wait.isZero()) {
            return callNow(route, request, limit, wait);
        }
        return lane(route).run(limit, () -> callNow(route, request, limit, wait));
    }

    /**
     * Returns the answer, or throws {@link Refused} or {@link Unavailable}. A denial counts only
     * when no node is left that may serve the call.
     *
     * @param wait for how long the request asks a node to delay its answer
     */
    Reply callNow(String route, Request request, Timeout limit, Duration wait) {
        // No node before version 0.9 has the route of due invoices, so it needs only the ledger.
        boolean needsCheck = !route.equals(DueInvoices.ROUTE) || ledger.get() == null;
        if (!isChecked && needsCheck) {
            checkCluster(limit);
            isChecked = true;
        }
        return firstAnswer(route, request, limit, wait);
    }

    /**
     * Finds the ledger, and throws if its nodes are older than version 0.8. No route names a
     * version, but those nodes have no events.
     */
    private void checkCluster(Timeout limit) {
        if (ledger.get() == null && endpoints.size() > 1) {
            ledger.compareAndSet(null, chooseLedger(limit.deadline()));
        }
        firstAnswer(Events.ROUTE, Nodes::noEvents, limit, Duration.ZERO);
    }

    /** A cheap read that every client may make. */
    private static Json noEvents() {
        return new Json().put("after", "now");
    }

    private Reply firstAnswer(String route, Request request, Timeout limit, Duration wait) {
        Map<URI, Reply> replies = new HashMap<>();
        URI askedFirst = preference.order().get(0);
        try (Copies copies = copies(route, request, budget, wait)) {
            while (true) {
                Reply reply = copies.next(limit.deadline());
                if (reply == null) {
                    throw unavailable(replies);
                }
                switch (reply.kind()) {
                    case ANSWERED -> {
                        noteAnswer(route, reply, askedFirst);
                        return reply;
                    }
                    case REFUSED -> {
                        noteAnswer(route, reply, askedFirst);
                        throw Refused.of(reply.body());
                    }
                    case FULL -> {
                        request.noteTurnedAway();
                        // While the cluster serves other calls of this route, this one only waits
                        // its turn.
                        limit.restartAt(lane(route).answeredAt());
                    }
                    case DENIED, UNREACHABLE -> request.noteTurnedAway();
                    case UNKNOWN -> {}
                }
                replies.put(reply.node(), reply);
                refuseIfDenied(replies.values());
                // `run` survives Unavailable, and would ask the nodes of another ledger for good.
                long strangers = replies.values().stream().filter(Reply::hasOtherLedger).count();
                if (route.equals(DueInvoices.ROUTE) && strangers >= majority()) {
                    throw Refused.of(reply.body());
                }
            }
        }
    }

    private void noteAnswer(String route, Reply answer, URI askedFirst) {
        preference.noteAnswer(answer, answer.node().equals(askedFirst));
        if (answer.role() == Response.Role.UNSTATED) {
            takeBatches.remove(answer.node());
        } else {
            takeBatches.add(answer.node());
        }
        answeredAt = Deadline.now();
        lane(route).noteAnswer();
        budget.noteAnswer(answer);
    }

    /**
     * Returns the ledger that most endpoints name. Without a majority, it waits for the silent ones
     * for half of the time, and then takes a ledger only if no endpoint names another.
     */
    private String chooseLedger(Deadline until) {
        Deadline patience = Deadline.after(until.remaining().dividedBy(2));
        Map<URI, Reply> replies = new HashMap<>();
        Map<URI, String> names = new HashMap<>();
        Json anyRead = new Json().put("id", "ledger");
        // This read needs several nodes anyway, so it spends none of the client's tokens.
        CopyBudget ownBudget = new CopyBudget(endpoints);
        try (Copies copies = copies("leases/get", () -> anyRead, ownBudget, Duration.ZERO)) {
            while (!until.hasPassed()) {
                boolean isUnanimous = Set.copyOf(names.values()).size() == 1;
                if (isUnanimous && (replies.size() == endpoints.size() || patience.hasPassed())) {
                    return names.values().iterator().next();
                }
                Reply reply = copies.next(isUnanimous ? patience : until);
                if (reply == null) {
                    continue;
                }
                replies.put(reply.node(), reply);
                refuseIfDenied(replies.values());
                if (!reply.ledger().isEmpty()) {
                    names.put(reply.node(), reply.ledger());
                }
                if (Collections.frequency(names.values(), reply.ledger()) >= majority()) {
                    return reply.ledger();
                }
            }
        }
        if (!names.isEmpty()) {
            throw new Unavailable("the endpoints have different ledgers: " + names);
        }
        boolean isReached = replies.values().stream().anyMatch(reply -> !reply.isTurnedAway());
        String hint = isReached ? " (are they nodes of version 0.8 or later?)" : "";
        throw new Unavailable(
                "no node names its ledger" + hint + ": " + unavailable(replies).getMessage());
    }

    private Copies copies(String route, Request request, CopyBudget paidFrom, Duration wait) {
        // The due ids that the leader hands to a second copy would come late.
        Deadline copiesFrom = route.equals(DueInvoices.ROUTE)
                ? Deadline.after(wait.plus(CopyBudget.SILENCE))
                : Deadline.now();
        // A retry goes alone, because a proxy may fail every batch.
        AtomicBoolean isFirst = new AtomicBoolean(true);
        return new Copies(
                preference.order(),
                paidFrom,
                Deadline.part(timeout, 2),
                wait,
                copiesFrom,
                node -> send(node, route, request.nextCopy(), isFirst.getAndSet(false)));
    }

    /** A node closes the connection while such a request arrives, so its refusal can get lost. */
    private static void refuseIfTooLarge(String route, String body) {
        int bytesMax = REPORT_ROUTES.contains(route) ? REPORT_BYTES_MAX : REQUEST_BYTES_MAX;
        if (body.getBytes(StandardCharsets.UTF_8).length > bytesMax) {
            String why = "an id or a text is too long: this request has at most %d bytes";
            throw new Refused("TOO_LARGE", new Json().put("detail", why.formatted(bytesMax)));
        }
    }

    /** Cancelling the result hangs up. */
    private CompletableFuture<Reply> send(URI node, String route, Json fields, boolean mayShare) {
        Deadline sentAt = Deadline.now();
        return Futures.map(request(node, route, fields, mayShare), response -> {
            if (endpoints.size() == 1 && !response.ledger().isEmpty()) {
                ledger.compareAndSet(null, response.ledger());
            }
            return Reply.of(node, route, response, ledgerOrEmpty(), sentAt);
        });
    }

    private CompletableFuture<Response> request(URI node, String route, Json fields, boolean mayShare) {
        String body = fields.toString();
        refuseIfTooLarge(route, body);
        if (route.equals(Events.ROUTE)) {
            return Futures.start(() -> transport.get(node, route, ledgerOrEmpty(), fields));
        }
        boolean isList = route.equals(DueInvoices.ROUTE);
        // A call that waits at the node would hold up the others of its batch.
        boolean isShort = mayShare && !isList && fields.number("wait_ms") == 0;
        if (isShort && body.length() <= Batches.BODY_LENGTH_MAX && takeBatches.contains(node)) {
            return batchesFor(node, route).post(body);
        }
        int bytesMax = isList ? Transport.LIST_BYTES_MAX : Transport.RESPONSE_BYTES_MAX;
        return Futures.start(() -> transport.post(node, route, ledgerOrEmpty(), body, bytesMax));
    }

    private Batches batchesFor(URI node, String route) {
        return batches.computeIfAbsent(
                new Destination(node, route),
                unused -> new Batches(transport, node, route, this::ledgerOrEmpty));
    }

    private String ledgerOrEmpty() {
        return Objects.requireNonNullElse(ledger.get(), "");
    }

    private int majority() {
        return endpoints.size() / 2 + 1;
    }

    /** Throws a denial if there is one, and all nodes have turned the client away. */
    private void refuseIfDenied(Collection<Reply> replies) {
        if (replies.stream().filter(Reply::isTurnedAway).count() < endpoints.size()) {
            return;
        }
        for (Reply reply : replies) {
            if (reply.kind() == Reply.Kind.DENIED) {
                throw Refused.of(reply.body());
            }
        }
    }

    private Unavailable unavailable(Map<URI, Reply> replies) {
        List<String> errors = new ArrayList<>();
        for (URI node : endpoints) {
            Reply reply = replies.get(node);
            errors.add(node + ": " + (reply == null ? "no answer" : reply.why()));
        }
        return new Unavailable(String.join("; ", errors));
    }
}
