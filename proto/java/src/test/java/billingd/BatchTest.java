package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Calls that wait together share a request, and each keeps its own answer. */
class BatchTest extends WithNode {
    private static Batches batches(String url, String route) {
        Transport transport = new Transport(null, null, null, null, null);
        return new Batches(transport, URI.create(url), route, () -> "");
    }

    /** The sender needs the lock, so it finds all these calls waiting. */
    private static List<CompletableFuture<Response>> together(Batches batches, String... bodies) {
        synchronized (batches) {
            return Stream.of(bodies).map(batches::post).toList();
        }
    }

    private static <T> T resultOf(Future<T> call) throws Exception {
        return call.get(Programs.PATIENCE.toSeconds(), TimeUnit.SECONDS);
    }

    private static String acquire(String id) {
        return new Json().put("id", id).put("holder", "ana").put("ttl_ms", 300_000L).toString();
    }

    /** Charges new invoices at once, and asserts that each is paid once. */
    private void chargeMany() throws Exception {
        List<String> ids = Stream.generate(WithNode::newId).limit(16).sorted().toList();
        List<String> sent = new CopyOnWriteArrayList<>();
        List<Callable<ChargeResponse>> charges = new ArrayList<>();
        for (String one : ids) {
            charges.add(() -> client.charge(invoice(one).build(), permission -> {
                sent.add(permission.invoiceId());
                return new Charged(newId());
            }));
        }
        for (Future<ChargeResponse> charge : Threads.POOL.invokeAll(charges)) {
            assertTrue(charge.get().isPaid());
        }
        assertEquals(ids, sent.stream().sorted().toList());
    }

    @Test
    void aRefusalOfOneCallLeavesTheOthersOfItsBatchAlone() throws Exception {
        String other = newId();
        Batches batches = batches(relay.url(), "leases/acquire");
        assertEquals(200, resultOf(batches.post(acquire(id))).status());
        assertEquals(List.of(), relay.batchSizes);
        var calls = together(batches, acquire(id), "{\"id\": ", acquire(other));
        assertEquals("held_by_other", resultOf(calls.get(0)).body().text("code"));
        assertEquals(400, resultOf(calls.get(1)).status());
        assertEquals(other, resultOf(calls.get(2)).body().text("id"));
        assertEquals(node.ledger(), resultOf(calls.get(2)).ledger());
        assertEquals(List.of(3), relay.batchSizes);
    }

    @Test
    void afterTheLostAnswerToSeveralCallsEachInvoiceIsPaidOnce() throws Exception {
        for (String route : List.of("begin", "finish")) {
            relay.losesNextBatchOf.set(route);
            Programs.waitUntil(() -> {
                chargeMany();
                return relay.losesNextBatchOf.get() == null;
            });
        }
    }

    @Test
    void theCallsOfABatchThatIsTurnedAwayGoAlone() throws Exception {
        try (var old = new MockNode()) {
            old.statuses.put("batch", 404);
            for (var call : together(batches(old.url(), "leases/get"), "{}", "{}")) {
                assertEquals(200, resultOf(call).status());
            }
            assertEquals(List.of("batch", "get", "get"), old.requests());
        }
    }

    @Test
    void aCancelledCallIsNotSentAndEndsNoOtherCall() throws Exception {
        try (var slow = new MockNode()) {
            slow.heldRoute = "batch";
            slow.statuses.put("batch", 503);
            Batches batches = batches(slow.url(), "leases/get");
            synchronized (batches) {
                batches.post("{}").cancel(true);
            }
            var calls = together(batches, "{}", "{}");
            Programs.waitUntil(() -> !slow.requests("batch").isEmpty());
            calls.get(0).cancel(true);
            slow.thaw();
            assertEquals(503, resultOf(calls.get(1)).status());
            assertEquals(List.of("batch"), slow.requests());
        }
    }

    @Test
    void requestsThatHangHoldNoLaterCallUp() throws Exception {
        try (var slow = new MockNode()) {
            slow.heldRoute = "get";
            Batches batches = batches(slow.url(), "leases/get");
            for (int sent = 1; sent <= 5; sent++) {
                int expected = sent;
                var call = batches.post("{}");
                Programs.waitUntil(() -> slow.requests().size() == expected);
                assertFalse(call.isDone());
            }
        }
    }

    @Test
    void waitsForALeaseShareNoRequest() throws Exception {
        try (var slow = new MockNode();
                Client waiting = patient(slow.url()).build()) {
            slow.isLeader = true;
            slow.heldRoute = "acquire";
            LeaseRequest lease = waiting.lease(id).waitTime(Programs.PATIENCE);
            Callable<Lease> acquire = lease::acquire;
            var calls = Stream.generate(() -> Threads.POOL.submit(acquire)).limit(16).toList();
            Programs.waitUntil(() -> slow.requests("acquire").size() >= calls.size());
            assertEquals(List.of(), slow.requests("batch"));
            calls.forEach(call -> call.cancel(true));
        }
    }
}
