package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

/** When the look-up runs, and what its answers do. Each test has a provider without a proof. */
class LookUpTest extends WithNode {
    /** What the provider has for the current invoice. */
    private final List<Found> payments = new CopyOnWriteArrayList<>();

    private final List<LookUp> asked = new ArrayList<>();
    private final String provider = newId();

    private LookUpAnswer search(LookUp question) {
        asked.add(question);
        return new AllFound(payments);
    }

    private SendOutcome book(Permission permission) {
        return book(permission.reference());
    }

    private Charged book(String reference) {
        Charged payment = new Charged(newId());
        payments.add(new Found(payment, reference));
        return payment;
    }

    private ChargeRequest request(SearchFunction lookUp) {
        return invoice(id).provider(provider).sendsReference(true).lookUp(SECOND, lookUp).build();
    }

    private ChargeResponse collect(ChargeFunction send) throws Exception {
        return client.charge(request(this::search), send);
    }

    /** Finds nothing before the payment, and runs {@code check} after it. */
    private ChargeRequest checkedBy(SearchFunction check) {
        return request(question -> payments.isEmpty() ? new NoPayment() : check.lookUp(question));
    }

    /** Pays an invoice that the look-up finds, and goes on to a new one. */
    private void prove() throws Exception {
        assertTrue(collect(this::book).isPaid());
        id = newId();
        payments.clear();
        asked.clear();
    }

    /** Leaves an attempt with the shortest send window, which a busy machine can use up. */
    private void attempt(ChargeFunction send) throws Exception {
        ChargeRequest request = invoice(id)
                .provider(provider)
                .sendsReference(true)
                .sendWindow(SECOND)
                .lookUp(SECOND, this::search)
                .build();
        Programs.waitUntil(
                () -> client.charge(request, send).state().reason() != ChargeReason.NOT_BEFORE);
    }

    @Test
    void theLookUpRunsBeforeTheFirstAttemptAndAfterItUntilItIsProven() throws Exception {
        List<String> invoice = List.of(id, "cus_42", "EUR");
        ChargeResponse paid = collect(permission -> {
            LookUp first = asked.get(0);
            assertEquals(invoice, List.of(first.invoiceId(), first.customerId(), first.currency()));
            assertEquals(id, permission.invoiceId());
            assertEquals("cus_42 EUR", permission.customerId() + " " + permission.currency());
            assertEquals(permission.reference(), first.reference());
            assertFalse(first.isOpen());
            return book(permission);
        });
        assertTrue(paid.isPaid());
        assertInstanceOf(Charged.class, paid.outcome());
        assertEquals(2, asked.size());
        assertNull(asked.get(1).paymentId());

        id = newId();
        payments.clear();
        assertTrue(collect(this::book).isPaid());
        assertEquals(3, asked.size());
    }

    @Test
    void aLookUpThatFailsOrGivesNoAnswerChargesNothing() throws Exception {
        ChargeRequest failing = request(question -> {
            throw new IOException("down");
        });
        assertFails(IOException.class, "down", () -> client.charge(failing, this::book));
        assertTrue(client.charge(request(question -> null), this::book).callAgainIn().isPresent());
        ChargeRequest withoutId =
                request(question -> new AllFound(List.of(new Found(new Charged(), null))));
        assertThrows(NullPointerException.class, () -> client.charge(withoutId, this::book));
        assertEquals(List.of(), payments);
        assertTrue(collect(this::book).isPaid());
    }

    @Test
    void aPaymentFromTheCheckoutPaysInSilenceOnlyWithItsCustomer() throws Exception {
        for (boolean hasCustomer : List.of(true, false)) {
            id = newId();
            payments.clear();
            Charged payment = new Charged(newId(), 4900, "EUR");
            payments.add(new Found(payment, null, Instant.now(), hasCustomer ? "cus_42" : null));
            ChargeResponse response = collect(this::pay);
            assertEquals(!hasCustomer, response.needsPerson());
            assertTrue(response.isPaid() || !hasCustomer);
        }
        assertEquals(List.of(), books);
    }

    @Test
    void aListIsAppliedInTheOrderOfItsDates() throws Exception {
        String reference = collect(permission -> new NoAnswer("reset")).state().reference();
        Instant now = Instant.now();
        payments.addAll(List.of(
                new Found(new Reversed(id, "dp_1"), reference, now.plusSeconds(120), null),
                new Found(new Returned(id, "dp_1", 4900), reference, now.plusSeconds(60), null),
                new Found(
                        new Refunded(id, "re_1", 900),
                        reference,
                        now.plusSeconds(180),
                        null,
                        RefundPurpose.GOODWILL),
                new Found(new Pending(id), reference),
                new Found(new Charged(id), reference, now, null)));
        assertTrue(collect(this::pay).isPaid());
        assertTrue(asked.get(asked.size() - 1).isOpen());
        OwnInvoice invoice = client.readOwnInvoice(id).invoice();
        assertEquals(List.of(4900L, 900L), List.of(invoice.paidMinor(), invoice.refundedMinor()));
        assertEquals(List.of(), books);
    }

    @Test
    void onlyBeginNamesThePendingPayment() throws Exception {
        collect(permission -> {
            payments.add(new Found(new Pending(id), permission.reference()));
            return new Pending(id);
        });
        assertEquals(ChargeReason.PENDING, collect(this::pay).state().reason());
        assertEquals(3, asked.size());
        assertNull(asked.get(1).paymentId());
        assertEquals(id, asked.get(2).paymentId());
    }

    @Test
    void underTheCallersOwnLeaseAnOpenAttemptIsLookedUpOnce() throws Exception {
        collect(permission -> new NoAnswer("reset"));
        try (Lease lease = client.lease(id).acquire()) {
            var request = invoice(id).provider(provider).sendsReference(true).lease(lease);
            var response = client.charge(request.lookUp(SECOND, this::search).build(), this::pay);
            assertEquals(ChargeReason.OUTCOME_UNKNOWN, response.state().reason());
        }
        assertEquals(2, asked.size());
    }

    @Test
    void aCheckListsASecondPayment() throws Exception {
        prove();
        attempt(permission -> {
            book(permission); // The HTTP library has sent the request twice.
            return book(permission);
        });
        Programs.waitUntil(() -> collect(this::pay).needsPerson());
        assertNull(asked.get(asked.size() - 1).paymentId());
        assertEquals(List.of(), books);
    }

    @Test
    void aChecksExceptionIsLoggedWithoutItsTextAndChangesNoResult() throws Exception {
        List<String> logged = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("billingd");
        logger.setFilter(line -> logged.add(line.getMessage()));
        try {
            ChargeRequest request = checkedBy(question -> {
                throw new IOException("secret");
            });
            assertInstanceOf(Charged.class, client.charge(request, this::book).outcome());
            assertEquals(1, logged.size());
            Programs.waitUntil(() -> {
                assertTrue(client.charge(request, this::book).isPaid());
                return logged.size() > 1;
            });
        } finally {
            logger.setFilter(null);
        }
        assertTrue(logged.stream().allMatch(line -> line.endsWith("java.io.IOException")));
    }

    @Test
    void anInterruptPassesThroughACheck() {
        ChargeRequest request = checkedBy(question -> {
            throw new InterruptedException();
        });
        assertThrows(InterruptedException.class, () -> client.charge(request, this::book));
        assertTrue(Thread.interrupted());
        assertEquals(ChargeReason.PAID, reasonOf(id));
    }

    @Test
    void aStoppedClientMakesNoCheck() throws Exception {
        ChargeResponse response = collect(permission -> {
            client.stop();
            return book(permission);
        });
        assertTrue(response.isPaid());
        assertEquals(1, asked.size());
    }

    @Test
    void noPaymentEndsNoAnswerOnlyOnceTheLookUpIsProven() throws Exception {
        String lost = id;
        attempt(permission -> new NoAnswer("status 503"));
        Programs.waitUntil(() -> collect(this::book).state().waitTime().isZero());
        assertEquals(ChargeReason.OUTCOME_UNKNOWN, collect(this::book).state().reason());
        assertEquals(List.of(), payments);

        id = newId();
        prove();
        id = lost;
        Programs.waitUntil(() -> collect(this::book).isPaid());
        assertEquals(1, payments.size());
    }

    @Test
    void aRequestThatIsLeftInAnExecutorLeadsToNoSecondCharge() throws Exception {
        prove();
        ExecutorService pool = Executors.newSingleThreadExecutor();
        var mayLeave = new CountDownLatch(1);
        pool.execute(() -> Threads.await(mayLeave, Deadline.FOREVER));
        assertThrows(IOException.class, () -> attempt(permission -> {
            String reference = permission.reference();
            try {
                return pool.submit(() -> book(reference)).get(1, TimeUnit.MILLISECONDS);
            } catch (TimeoutException late) {
                throw new IOException("no answer");
            }
        }));
        Programs.waitUntil(() -> collect(this::pay).needsPerson() || !books.isEmpty());
        mayLeave.countDown();
        pool.shutdown();
        Programs.waitUntil(pool::isTerminated);
        assertTrue(collect(this::pay).isPaid());
        assertEquals(List.of(), books);
    }

    @Test
    void aPaymentInAnotherCurrencyNeedsAPerson() throws Exception {
        assertTrue(charge(permission -> new Charged(newId(), 4900, "USD")).needsPerson());
        id = newId();
        charge(permission -> new Pending(newId(), Duration.ofDays(1), "USD"));
        assertEquals("USD", relay.awaitRequest("finish").text("currency"));
        id = newId();
        charge(permission -> new Pending(id));
        client.reportPayment(id, new Charged(id, 4900, "USD"), null, null);
        assertTrue(client.readOwnInvoice(id).invoice().needsPerson());
    }
}
