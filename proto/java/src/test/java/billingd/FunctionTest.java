package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.ConnectException;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** What the client reports for each way in which the application's functions can end. */
class FunctionTest extends WithNode {
    /** So many unknown outcomes would pause a shared provider. */
    @Override
    ChargeResponse charge(ChargeFunction send) throws Exception {
        return client.charge(invoice(id).provider(id).build(), send);
    }

    private void assertReported(String outcome, boolean hasEnded) throws Exception {
        Json report = relay.awaitRequest("finish");
        assertTrue(report.text("key").endsWith(id));
        assertEquals(outcome, report.text("outcome"), report.toString());
        assertEquals(hasEnded, report.flag("function_ended"), report.toString());
        assertFalse(report.toString().contains("secret"));
        id = newId();
    }

    private void chargeThrowing(Exception error) {
        assertSame(error, assertThrows(Exception.class, () -> charge(permission -> {
            throw error;
        })));
    }

    @Test
    void onlyAReturnedOutcomeEndsTheRequest() throws Exception {
        charge(permission -> new NoAnswer("status 503"));
        assertReported("no_answer", true);
        charge(permission -> new NotSent("rate limit"));
        assertReported("not_sent", true);
        chargeThrowing(new ConnectException("secret"));
        assertReported("unknown", false);
        assertThrows(StackOverflowError.class, () -> charge(permission -> {
            throw new StackOverflowError();
        }));
        assertReported("unknown", false);
        charge(permission -> new Unknown("a catch block has hidden the cause"));
        assertReported("unknown", false);
        charge(permission -> null);
        assertReported("unknown", false);
    }

    @Test
    void anInterruptIsKeptAndOnlyAPaymentCountsAfterIt() throws Exception {
        chargeThrowing(new IOException(new InterruptedException()));
        assertTrue(Thread.interrupted());
        assertReported("unknown", false);
        for (SendOutcome outcome :
                List.of(new NotSent(""), new NoAnswer(""), new Declined(""), new Charged())) {
            charge(permission -> {
                Thread.currentThread().interrupt();
                return outcome;
            });
            assertTrue(Thread.interrupted());
            boolean isPayment = outcome instanceof Charged;
            assertReported(isPayment ? "charged" : "unknown", isPayment);
        }
    }

    @Test
    void anotherThreadCannotUseThePermissionLater() throws Exception {
        ExecutorService pool = Executors.newSingleThreadExecutor();
        var kept = new AtomicReference<Permission>();
        assertThrows(IOException.class, () -> charge(permission -> {
            kept.set(permission);
            pool.submit(permission::key).get();
            throw new IOException();
        }));
        assertReported("unknown", false);
        assertFalse(kept.get().maySend());
        assertFails(ExecutionException.class, "ended", pool.submit(kept.get()::amountMinor)::get);
        pool.shutdown();
    }

    @Test
    void aLookUpNeverSearchesForANameThatWasNotSent() throws Exception {
        for (boolean sendsReference : List.of(true, false)) {
            var builder = invoice(id).sendsReference(sendsReference).inFlight(SECOND);
            client.charge(
                    builder.build(),
                    granted -> new NoAnswer(sendsReference ? granted.key() : granted.reference()));
            ChargeRequest request = builder
                    .lookUp(asked -> new Charged(sendsReference ? asked.key() : asked.reference()))
                    .build();
            assertReported("unknown", false);
            Executable again = () -> client.charge(request, this::pay);
            assertFails(IllegalStateException.class, "sendsReference", again);
        }
    }

    @Test
    void aLookUpThatReturnsNullOrIsInterruptedChangesNothing() throws Exception {
        charge(permission -> new Pending("debit_1"));
        var request = invoice(id).provider(id).inFlight(SECOND).lookUp(attempt -> null);
        assertNull(client.charge(request.build(), this::pay).outcome());
        request.lookUp(attempt -> {
            assertEquals("debit_1", attempt.paymentId());
            Thread.currentThread().interrupt();
            return new Failed(attempt.paymentId(), "interrupted");
        });
        assertThrows(Interrupted.class, () -> client.charge(request.build(), this::pay));
        assertTrue(Thread.interrupted());
        assertEquals(ChargeReason.PENDING, client.readOwnInvoice(id).invoice().state().reason());
    }

    @Test
    void noFieldOfAnOutcomeLosesItsReport() throws Exception {
        Map<SendOutcome, ChargeReason> cases = Map.of(
                new Charged("x".repeat(1_000_000)), ChargeReason.PAID,
                new Charged("half \uD800 \"\n"), ChargeReason.PAID,
                new Charged("pay_0", 0), ChargeReason.OUTCOME_UNKNOWN,
                new Pending(null), ChargeReason.OUTCOME_UNKNOWN,
                new Pending("debit_2", Duration.ofDays(-1)), ChargeReason.PENDING,
                new Declined(null, ChronoUnit.FOREVER.getDuration()), ChargeReason.NOT_BEFORE,
                new NotSent(null, Duration.ZERO), ChargeReason.NOT_BEFORE);
        for (var one : cases.entrySet()) {
            id = newId();
            assertEquals(one.getValue(), charge(permission -> one.getKey()).state().reason());
        }
    }

    @Test
    void anUnconfirmedReportKeepsTheKeyAndTheOutcome() throws Exception {
        relay.losesRepliesOf = "finish";
        ChargeRequest first = invoice(id).reportFor(SECOND).build();
        var lost = assertThrows(NotReported.class, () -> client.charge(first, this::pay));
        ChargeRequest second = invoice(newId()).reportFor(SECOND).build();
        var thrown = assertThrows(IOException.class, () -> client.charge(second, permission -> {
            throw new IOException();
        }));
        assertInstanceOf(NotReported.class, thrown.getSuppressed()[0]);
        relay.losesRepliesOf = "";
        String paymentId = ((Charged) lost.outcome()).paymentId();
        assertEquals(paymentId, client.reportCharged(lost.key(), paymentId).paymentId());
    }

    @Test
    void aFullCommonPoolDelaysNoCharge() throws Exception {
        var done = new CountDownLatch(1);
        for (int worker = 0; worker < ForkJoinPool.getCommonPoolParallelism(); worker++) {
            ForkJoinPool.commonPool().execute(() -> Threads.await(done, Deadline.FOREVER));
        }
        try {
            assertTrue(charge(this::pay).isPaid());
        } finally {
            done.countDown();
        }
    }
}
