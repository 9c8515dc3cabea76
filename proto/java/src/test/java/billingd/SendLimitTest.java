package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A client runs only so many {@code send} functions at once. */
@Timeout(180)
class SendLimitTest extends WithNode {
    private final CountDownLatch mayEnd = new CountDownLatch(1);
    private final List<String> sent = new CopyOnWriteArrayList<>();
    private final List<Thread> threads = new ArrayList<>();

    @AfterEach
    void endSends() {
        mayEnd.countDown();
    }

    /** Returns when the new thread waits for something. */
    private Future<ChargeResponse> start(Client by, String name) throws Exception {
        var call = new FutureTask<>(() -> by.charge(invoice(id + name).build(), permission -> {
            sent.add(name);
            Threads.await(mayEnd, Programs.PATIENCE);
            return new Charged();
        }));
        Thread thread = new Thread(call);
        threads.add(thread);
        thread.start();
        Programs.waitUntil(() -> thread.getState() == Thread.State.TIMED_WAITING);
        return call;
    }

    private static Throwable failureOf(Future<?> call) {
        return assertThrows(ExecutionException.class, call::get).getCause();
    }

    @Test
    void sixtyFourSendsRunAndAnInterruptOrAStopEndsTheWaitBeforeBegin() throws Exception {
        for (int number = 0; number < 64; number++) {
            start(client, "/" + number);
        }
        Programs.waitUntil(() -> sent.size() == 64);
        var stopped = start(client, "stopped");
        var interrupted = start(client, "interrupted");
        threads.get(65).interrupt();
        assertInstanceOf(Interrupted.class, failureOf(interrupted));
        assertFails(Refused.class, "NOT_FOUND", () -> client.readOwnInvoice(id + "stopped"));
        client.stop();
        assertInstanceOf(ClientStopped.class, failureOf(stopped));
    }

    @Test
    void callersWaitInOrderBeyondTheirTimeOutAndForNoReport() throws Exception {
        try (Client one = patient(relay.url()).timeout(SHORT_TIMEOUT).maxSends(1).build()) {
            var calls = List.of(start(one, "a"), start(one, "b"), start(one, "c"));
            Thread.sleep(SHORT_TIMEOUT.plus(SECOND).toMillis());
            relay.losesRepliesOf = "finish";
            mayEnd.countDown();
            Programs.waitUntil(() -> sent.size() == 3);
            relay.losesRepliesOf = "";
            for (Future<ChargeResponse> call : calls) {
                assertTrue(call.get().isPaid());
            }
            assertEquals(List.of("a", "b", "c"), sent);
        }
    }

    @Test
    void aCheckCountsTowardsTheLimit() throws Exception {
        var checkBegins = new CountDownLatch(1);
        SearchFunction lookUp = asked -> {
            if (!books.isEmpty()) {
                checkBegins.countDown();
                Threads.await(mayEnd, Programs.PATIENCE);
            }
            return new NoPayment();
        };
        ChargeRequest checked = invoice(id).provider(newId()).lookUp(SECOND, lookUp).build();
        try (Client one = patient(node.endpoint()).maxSends(1).build()) {
            var first = Threads.POOL.submit(() -> one.charge(checked, this::pay));
            checkBegins.await();
            var second = start(one, "second");
            // A whole charge of another client takes longer than the second one needs to begin.
            client.charge(invoice(newId()).build(), this::pay);
            List<String> sentDuringCheck = List.copyOf(sent);
            mayEnd.countDown();
            assertEquals(List.of(), sentDuringCheck);
            assertTrue(first.get().isPaid() && second.get().isPaid());
        }
    }

    @Test
    void aChargeInsideSendDoesNotWaitAndARefusalFreesItsPermit() throws Exception {
        try (Client one = patient(node.endpoint()).maxSends(1).build()) {
            ChargeRequest wrong = invoice(newId()).currency("euros").build();
            var refused = Threads.POOL.submit(() -> one.charge(wrong, this::pay));
            assertInstanceOf(Refused.class, failureOf(refused));
            one.charge(invoice(newId()).build(), permission -> {
                assertTrue(chargeWith(one).isPaid());
                return pay(permission);
            });
            assertEquals(List.of(4900L, 4900L), books);
        }
    }

    @Test
    void aWaitEndsIfNoSendEndsForLong() {
        var limit = new SendLimit(1, Duration.ofMillis(100));
        limit.acquire();
        assertInstanceOf(Unavailable.class, failureOf(Threads.POOL.submit(limit::acquire)));
    }
}
