package billingd;

import static billingd.Lane.OPEN_CALLS_MAX;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import billingd.CopyBudget.OpenRequest;
import java.io.IOException;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.LongSupplier;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** More callers make a run slower, and never make it fail. */
class CrowdTest {
    private static final Duration PATIENCE = Programs.PATIENCE;

    private final MockNode first = new MockNode();
    private final MockNode second = new MockNode();

    CrowdTest() throws IOException {}

    @AfterEach
    void stopNodes() {
        first.close();
        second.close();
    }

    private static Client clientOf(MockNode... nodes) {
        List<String> urls = Stream.of(nodes).map(MockNode::url).toList();
        return Client.builder(urls).ledger(MockNode.LEDGER).timeout(PATIENCE).build();
    }

    private static ChargeResponse charge(Client client) throws Exception {
        return client.charge(WithNode.invoice("inv").build(), permission -> new Charged());
    }

    private static <T> List<Future<T>> start(int count, Callable<T> call) {
        return IntStream.range(0, count).mapToObj(number -> Threads.POOL.submit(call)).toList();
    }

    private static <T> T resultOf(Future<T> call) throws Exception {
        return call.get(PATIENCE.toSeconds(), TimeUnit.SECONDS);
    }

    private static Throwable failureOf(Future<?> call) {
        return assertThrows(ExecutionException.class, () -> resultOf(call)).getCause();
    }

    private static void assertAllPaid(List<Future<ChargeResponse>> calls) throws Exception {
        for (Future<ChargeResponse> call : calls) {
            assertTrue(resultOf(call).isPaid());
        }
    }

    /** Returns when the new thread waits. */
    private static Thread startWaiter(Runnable call) throws Exception {
        Thread thread = new Thread(call);
        thread.start();
        Programs.waitUntil(() -> thread.getState() == Thread.State.TIMED_WAITING);
        return thread;
    }

    private List<Future<ChargeResponse>> fillLaneOfBegins(Client client) throws Exception {
        first.heldRoute = "begin";
        var open = start(OPEN_CALLS_MAX, () -> charge(client));
        Programs.waitUntil(() -> first.requests("begin").size() == OPEN_CALLS_MAX);
        return open;
    }

    /** Takes all places, and returns a latch for each that frees it. */
    private static List<CountDownLatch> fill(Lane lane) throws InterruptedException {
        var entered = new CountDownLatch(OPEN_CALLS_MAX);
        var places = Stream.generate(() -> new CountDownLatch(1)).limit(OPEN_CALLS_MAX).toList();
        for (CountDownLatch place : places) {
            Threads.POOL.execute(() -> lane.run(Timeout.of(PATIENCE), () -> {
                entered.countDown();
                return Threads.await(place, PATIENCE);
            }));
        }
        entered.await();
        return places;
    }

    @Test
    void furtherBeginsWaitAndOtherRoutesDoNot() throws Exception {
        try (Client client = clientOf(first)) {
            var open = fillLaneOfBegins(client);
            var waiting = new FutureTask<>(() -> charge(client));
            startWaiter(waiting);
            client.reportCharged("key", "pay_1");
            assertEquals(OPEN_CALLS_MAX, first.requests("begin").size());
            first.thaw();
            assertAllPaid(open);
            assertTrue(resultOf(waiting).isPaid());
        }
    }

    @Test
    void anInterruptOrAStopEndsTheWaitAndNothingIsSent() throws Exception {
        try (Client client = clientOf(first)) {
            var open = fillLaneOfBegins(client);
            var interrupted = new FutureTask<>(() -> charge(client));
            startWaiter(interrupted).interrupt();
            assertInstanceOf(Interrupted.class, failureOf(interrupted));
            var stopped = new FutureTask<>(() -> charge(client));
            startWaiter(stopped);
            assertFalse(client.drain(Duration.ZERO));
            assertInstanceOf(ClientStopped.class, failureOf(stopped));
            first.thaw();
            assertAllPaid(open);
        }
        assertEquals(OPEN_CALLS_MAX, first.requests("begin").size());
        assertEquals(List.of(), first.requests("give-back"));
    }

    @Test
    void waitersOutlastTheirTimeOutInOrderWhileTheClusterAnswers() throws Exception {
        // This cluster's last answer is so new that no stall of the machine can matter.
        Lane lane = new Lane(() -> Deadline.after(Duration.ofMillis(100)));
        var places = fill(lane);
        List<Integer> order = new CopyOnWriteArrayList<>();
        List<Future<Boolean>> waiters = new ArrayList<>();
        for (int number : List.of(1, 2, 3, 4)) {
            Timeout timeout = Timeout.of(Duration.ofMillis(1));
            var waiter = new FutureTask<>(() -> lane.run(timeout, () -> order.add(number)));
            startWaiter(waiter);
            waiters.add(waiter);
        }
        places.get(0).countDown();
        for (Future<Boolean> waiter : waiters) {
            resultOf(waiter);
        }
        assertEquals(List.of(1, 2, 3, 4), order);
        places.forEach(CountDownLatch::countDown);
    }

    @Test
    void aWaiterFailsUnsentIfTheClusterIsSilent() throws Exception {
        Deadline answeredAt = Deadline.now();
        Lane lane = new Lane(() -> answeredAt);
        var places = fill(lane);
        Timeout timeout = Timeout.of(Duration.ofMillis(100));
        WithNode.assertFails(
                Unavailable.class, "nothing was sent", () -> lane.run(timeout, () -> 1));
        places.forEach(CountDownLatch::countDown);
        assertEquals(1, lane.run(Timeout.of(PATIENCE), () -> 1));
    }

    @Test
    void aWaiterWhoseTurnComesTooLateForAnAnswerSendsNothing() throws Exception {
        Deadline answeredAt = Deadline.now();
        Lane lane = new Lane(() -> answeredAt);
        var places = fill(lane);
        Timeout timeout = Timeout.of(Duration.ofSeconds(2));
        Deadline until = timeout.deadline();
        AtomicInteger requests = new AtomicInteger();
        var waiter = Threads.POOL.submit(() -> lane.run(timeout, requests::incrementAndGet));
        Programs.waitUntil(() -> until.remaining().toMillis() < 190);
        places.forEach(CountDownLatch::countDown);
        assertInstanceOf(Unavailable.class, failureOf(waiter));
        assertEquals(0, requests.get());
    }

    @Test
    void aSlowClusterGetsFewCopies() throws Exception {
        second.heldRoute = "begin";
        long startedAt = System.nanoTime();
        try (Client client = clientOf(first, second)) {
            var open = fillLaneOfBegins(client);
            // The first ten copies empty the budget, and each further one takes half a second.
            Programs.waitUntil(() -> second.requests("begin").size() >= 13);
            int copies = second.requests("begin").size();
            double seconds = (System.nanoTime() - startedAt) / 1e9;
            assertTrue(copies <= 10 + 2 * seconds, copies + " copies in " + seconds + " s");
            first.thaw();
            assertAllPaid(open);
        }
    }

    @Test
    void aFrozenNodeHoldsNoCallUp() throws Exception {
        first.heldRoute = "begin";
        try (Client client = clientOf(first, second)) {
            assertAllPaid(start(3 * OPEN_CALLS_MAX, () -> charge(client)));
        }
        assertEquals(3 * OPEN_CALLS_MAX, second.requests("begin").size());
    }

    @Test
    void anOvertakenRequestIsWokenAndItsCopyIsFree() {
        URI frozen = URI.create("http://127.0.0.1:1");
        URI healthy = URI.create("http://127.0.0.1:2");
        CopyBudget budget = new CopyBudget(List.of(frozen, healthy));
        Deadline sentAt = Deadline.now();
        var open = List.of(new OpenRequest(frozen, sentAt));
        var wakeUps = new AtomicInteger();
        Runnable waker = wakeUps::incrementAndGet;
        LongSupplier copiesOfHundred = () -> IntStream.range(0, 100)
                .filter(number -> budget.tryCopy(open, false, waker))
                .count();

        budget.noteAnswer(answer(healthy, sentAt.plus(Duration.ofMillis(199))));
        assertTrue(copiesOfHundred.getAsLong() < 100);
        assertEquals(0, wakeUps.get());
        budget.noteAnswer(answer(healthy, sentAt.plus(PATIENCE)));
        assertEquals(1, wakeUps.get());
        assertEquals(100, copiesOfHundred.getAsLong());
        budget.noteAnswer(answer(frozen, sentAt));
        assertTrue(copiesOfHundred.getAsLong() < 100);
    }

    @Test
    void aSlowAnswerOvertakesOnlyANodeThatStaysSilent() throws Exception {
        URI follower = URI.create("http://127.0.0.1:1");
        URI leader = URI.create("http://127.0.0.1:2");
        CopyBudget budget = new CopyBudget(List.of(follower, leader));
        Deadline sentAt = Deadline.now();
        var open = List.of(new OpenRequest(follower, sentAt));
        Deadline copySentAt = sentAt.plus(Duration.ofMillis(201));
        Programs.waitUntil(copySentAt.plus(CopyBudget.SILENCE)::hasPassed);
        Deadline earliest = Deadline.after(CopyBudget.SILENCE);
        budget.noteAnswer(answer(leader, copySentAt));
        Programs.waitUntil(() ->
                IntStream.range(0, 100).allMatch(copy -> budget.tryCopy(open, false, () -> {})));
        assertTrue(earliest.hasPassed());
    }

    private static Reply answer(URI node, Deadline sentAt) {
        return new Reply(
                node, Reply.Kind.ANSWERED, "", Response.Role.UNSTATED, new Json(), "", sentAt);
    }

    @Test
    void aCallBacksOffFromAFullNodeAndOutlastsItsTimeOutWhileOthersAreServed() throws Exception {
        first.fullFor = "late";
        Duration timeout = WithNode.SHORT_TIMEOUT;
        try (Client client = Client.builder(first.url()).timeout(timeout).build()) {
            ChargeRequest late = WithNode.invoice("late").build();
            var call = Threads.POOL.submit(() -> client.charge(late, permission -> new Charged()));
            Deadline until = Deadline.after(timeout.plusMillis(500));
            Programs.waitUntil(() -> charge(client).isPaid() && until.hasPassed());
            int refusals = first.requests(MockNode.TURNED_AWAY).size();
            first.fullFor = null;
            assertTrue(resultOf(call).isPaid());
            // The shortest pauses are four of 0.25 seconds, 0.4, 0.8, and then one second each.
            double seconds = timeout.toSeconds() + (System.nanoTime() - until.nanos()) / 1e9;
            assertTrue(refusals > 0 && refusals <= seconds + 6, refusals + " in " + seconds + " s");
        }
    }

    @Test
    void theFirstPausesStayShort() {
        for (int replies = 1; replies <= 3; replies++) {
            assertEquals(Duration.ofMillis(250), Copies.backOff(replies));
        }
        for (int replies : List.of(7, 64, Integer.MAX_VALUE)) {
            long pauseMs = Copies.backOff(replies).toMillis();
            assertTrue(pauseMs >= 1000 && pauseMs <= 2000, pauseMs + " ms");
        }
    }

    @Test
    void aWaitForALeaseTakesNoPlace() throws Exception {
        first.heldRoute = "acquire";
        try (Client client = clientOf(first)) {
            int count = OPEN_CALLS_MAX + 1;
            var calls = start(count, () -> client.lease("id").waitTime(PATIENCE).acquire());
            Programs.waitUntil(() -> first.requests("acquire").size() == count);
            assertNull(client.holder("id"));
            calls.forEach(call -> call.cancel(true));
        }
    }
}
