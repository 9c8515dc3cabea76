package billingd;

import static billingd.WithNode.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.Gson;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** {@code run} and {@code dueInvoices} at a node whose answers the test writes. */
@Timeout(180)
class RunTest {
    private static final String LEDGER = "scripted";
    private static final Logger LOGGER = Logger.getLogger("billingd");
    private static final String DOWN = "{\"code\": \"unavailable\", \"detail\": \"no leader\"}";

    private final ScriptedNode node = new ScriptedNode(LEDGER);
    private final Client client = WithNode.patient(node.url()).ledger(LEDGER).build();
    private final List<String> log = new CopyOnWriteArrayList<>();
    private final List<String> started = new CopyOnWriteArrayList<>();
    private final Semaphore mayEnd = new Semaphore(0);

    RunTest() throws IOException {}

    @BeforeEach
    void readLog() {
        LOGGER.setFilter(line -> log.add(line.getMessage()));
    }

    @AfterEach
    void stop() {
        LOGGER.setFilter(null);
        mayEnd.release(100);
        client.close();
        node.close();
    }

    private void block(String id) throws InterruptedException {
        started.add(id);
        mayEnd.acquire();
    }

    /** Answers the next request with these ids, and returns that request. */
    private static Json handOut(ScriptedNode at, String... ids) throws Exception {
        return Json.parse(at.answer(200, new Gson().toJson(Map.of("invoice_ids", ids))));
    }

    private static Throwable failureOf(Future<?> call) {
        return assertThrows(ExecutionException.class, call::get).getCause();
    }

    @Test
    void runAsksForItsFreeHandlersRunsAnIdOnceAtATimeAndDrainWaits() throws Exception {
        var run = Threads.POOL.submit(() -> client.run(this::block, "", 3));
        assertEquals(3, handOut(node, "a").number("limit"));
        assertEquals(2, handOut(node, "a", "b").number("limit"));
        assertEquals(1, handOut(node, "c").number("limit"));
        Programs.waitUntil(() -> started.size() >= 3);
        Thread.sleep(200);
        assertEquals(List.of("a", "b", "c"), started.stream().sorted().toList());
        assertFalse(node.hasRequest());
        mayEnd.release();
        node.awaitRequest();
        assertFalse(client.drain(Duration.ofMillis(200)) || run.isDone());
        mayEnd.release(2);
        assertTrue(client.drain());
        // The open request asks for a wait of ten seconds, and is never answered.
        run.get(8, TimeUnit.SECONDS);
    }

    @Test
    void runLogsTheClassOfAHandlersExceptionAndAHandlerCanStopIt() throws Exception {
        InvoiceHandler handler = id -> {
            if (id.equals("a")) {
                throw new IOException("sk_live_secret");
            }
            assertFalse(client.drain());
            client.charge(WithNode.invoice(id).build(), permission -> new Charged());
        };
        var run = Threads.POOL.submit(() -> client.run(handler, "", 1));
        handOut(node, "a");
        handOut(node, "b");
        run.get();
        assertEquals("the handler of invoice a has failed with java.io.IOException", log.get(0));
        assertTrue(log.get(1).startsWith("drain would block"));
        assertEquals(2, log.size(), "ClientStopped is no failure");
    }

    @Test
    void runOutlastsAClusterThatIsTooOldOrDownAndLogsEachCauseOnce() throws Exception {
        var builder = Client.builder(node.url()).ledger(LEDGER).timeout(WithNode.SHORT_TIMEOUT);
        try (Client hasty = builder.build()) {
            Deadline firstPauses = Deadline.after(Duration.ofMillis(350));
            var run = Threads.POOL.submit(() -> hasty.run(id -> hasty.stop()));
            for (int refusals = 0; refusals < 3; refusals++) {
                node.answer(404, "{}");
            }
            assertTrue(firstPauses.hasPassed(), "no back-off");
            while (log.size() < 2) {
                node.answer(503, DOWN);
            }
            handOut(node, "a");
            run.get();
        }
        assertTrue(log.get(0).contains("needs version 0.9"), log.get(0));
        assertTrue(log.get(1).contains("no leader"), log.get(1));
        assertEquals(2, log.size());
    }

    @Test
    void runThrowsForARefusedToken() throws Exception {
        var run = Threads.POOL.submit(() -> client.run(this::block));
        node.answer(401, "{\"code\": \"unauthorized\"}");
        assertEquals("UNAUTHENTICATED", assertInstanceOf(Refused.class, failureOf(run)).reason());
    }

    @Test
    void anInterruptEndsRunOnceItsHandlersHaveEnded() throws Exception {
        var run = new FutureTask<>(() -> client.run(this::block), null);
        Thread thread = new Thread(run);
        thread.start();
        handOut(node, "a");
        Programs.waitUntil(() -> !started.isEmpty());
        thread.interrupt();
        Thread.sleep(200);
        assertFalse(run.isDone());
        mayEnd.release();
        assertInstanceOf(Interrupted.class, failureOf(run));
        assertEquals(List.of(), log);
    }

    @Test
    void aWaitGetsNoCopyButPassesANodeThatFailsOrStaysSilent() throws Exception {
        try (var frozen = new ScriptedNode(LEDGER);
                var healthy = new ScriptedNode(LEDGER);
                Client all = WithNode.patient(node.url(), frozen.url(), healthy.url())
                        .ledger(LEDGER)
                        .build()) {
            var call = Threads.POOL.submit(() -> all.dueInvoices("", 1, Duration.ofSeconds(2)));
            node.answer(503, DOWN);
            frozen.awaitRequest();
            assertEquals(0, handOut(healthy, "a").number("wait_ms"));
            assertEquals(List.of("a"), call.get());
        }
    }

    @Test
    void aThousandLongIdsFitIntoAnAnswer() throws Exception {
        var ids = IntStream.range(0, 1000).mapToObj(id -> id + "x".repeat(125)).toList();
        var call = Threads.POOL.submit(() -> client.dueInvoices("", 1000, Duration.ZERO));
        handOut(node, ids.toArray(String[]::new));
        assertEquals(ids, call.get());
    }

    @Test
    void aPermissionAboveAtMostMinorIsReportedAsNotSent() throws Exception {
        var old = Threads.POOL.submit(() -> {
            node.answer(200, """
                    {"amount_minor": 4900, "send_within_ms": 60000, "expires_in_ms": 60000}""");
            return Json.parse(node.answer(200, "{\"state\": {}}"));
        });
        ChargeRequest request = WithNode.invoice("a").atMostMinor(4899).build();
        ChargeFunction send = permission -> new Charged();
        assertFails(Refused.class, "ignored", () -> client.charge(request, send));
        assertEquals("not_sent", old.get().text("outcome"));
    }
}
