package billingd;

import java.io.IOException;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * Sends the waiting calls of one route to one node in one request. Each route has its own batches,
 * so that no report or renewal waits for a Begin.
 *
 * <p>A call never waits for a later one. It leaves at once unless {@link #OPEN_REQUESTS} are open,
 * and else when one of them ends, or after {@link #HOLD_MS_MAX} if they are slow.
 */
final class Batches {
    static final String ROUTE = "batch";
    /** {@link #CALLS_MAX} such bodies, at three bytes a character, fit into a node's 256 KiB. */
    static final int BODY_LENGTH_MAX = 2048;

    private static final int CALLS_MAX = 32;
    private static final int OPEN_REQUESTS = 2;
    private static final long HOLD_MS_MAX = 5;
    /** A node of version 0.8 or a proxy has refused the batch itself, and no call has run. */
    private static final Set<Integer> TURNED_AWAY = Set.of(400, 401, 403, 404, 405, 413);

    private record Call(String body, CompletableFuture<Response> response) {}

    /** The lock of {@link Batches} guards its fields. */
    private static final class Batch {
        /** The calls that are not cancelled. */
        final List<Call> calls = new ArrayList<>();

        Future<?> sender;
    }

    private final Transport transport;
    private final URI node;
    private final String route;
    private final Supplier<String> ledger;
    private final Semaphore places = new Semaphore(OPEN_REQUESTS);
    /** The batch that has not left yet, or null. */
    private Batch unsent;

    Batches(Transport transport, URI node, String route, Supplier<String> ledger) {
        this.transport = transport;
        this.node = node;
        this.route = route;
        this.ledger = ledger;
    }

    /** Cancelling the result hangs up, once no other call needs the request. */
    synchronized CompletableFuture<Response> post(String body) {
        if (unsent == null || unsent.calls.size() >= CALLS_MAX) {
            Batch started = new Batch();
            started.sender = Threads.POOL.submit(() -> sendInTurn(started));
            unsent = started;
        }
        Batch batch = unsent;
        Call call = new Call(body, new CompletableFuture<>());
        batch.calls.add(call);
        Futures.onFailure(call.response(), () -> withdraw(batch, call));
        return call.response();
    }

    private synchronized void withdraw(Batch batch, Call call) {
        batch.calls.remove(call);
        if (batch.calls.isEmpty()) {
            close(batch);
            batch.sender.cancel(true);
        }
    }

    /** Lets no further call join, and returns the calls. */
    private synchronized List<Call> close(Batch batch) {
        if (unsent == batch) {
            unsent = null;
        }
        return List.copyOf(batch.calls);
    }

    private void sendInTurn(Batch batch) {
        boolean hasPlace = false;
        try {
            hasPlace = places.tryAcquire(HOLD_MS_MAX, TimeUnit.MILLISECONDS);
            List<Call> calls = close(batch);
            if (calls.size() == 1) {
                calls.get(0).response().complete(postAlone(calls.get(0)));
            } else if (calls.size() > 1) {
                sendTogether(calls);
            }
        } catch (IOException | InterruptedException | RuntimeException | OutOfMemoryError failure) {
            close(batch).forEach(call -> call.response().completeExceptionally(failure));
        } finally {
            if (hasPlace) {
                places.release();
            }
        }
    }

    private void sendTogether(List<Call> calls) throws IOException, InterruptedException {
        List<Json> entries = new ArrayList<>();
        calls.forEach(call -> entries.add(new Json().put("route", route).put("body", call.body())));
        String body = new Json().put("calls", entries).toString();
        int bytesMax = calls.size() * Transport.RESPONSE_BYTES_MAX;
        Response whole = transport.post(node, ROUTE, ledger.get(), body, bytesMax);
        if (TURNED_AWAY.contains(whole.status())) {
            for (Call call : calls) {
                if (!call.response().isDone()) {
                    Futures.forward(Futures.start(() -> postAlone(call)), call.response());
                }
            }
            return;
        }
        if (whole.status() != 200) {
            calls.forEach(call -> call.response().complete(whole));
            return;
        }
        List<Response> answers = whole.answers();
        if (answers.size() != calls.size()) {
            throw new IOException("the batch's answer is damaged");
        }
        for (int index = 0; index < calls.size(); index++) {
            calls.get(index).response().complete(answers.get(index));
        }
    }

    private Response postAlone(Call call) throws IOException, InterruptedException {
        return transport.post(node, route, ledger.get(), call.body(), Transport.RESPONSE_BYTES_MAX);
    }
}
