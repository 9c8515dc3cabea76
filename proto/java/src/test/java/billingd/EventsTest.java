package billingd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import billingd.testing.Node;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;

/** Pages, waits, failing nodes, a cursor that is gone, and later nodes. */
class EventsTest extends WithNode {
    private static final Duration MINUTE = Duration.ofMinutes(1);

    private String newest() {
        return client.readEvents("now").cursor();
    }

    private static Client direct(String... urls) {
        return patient(urls).ledger(node.ledger()).build();
    }

    private static Future<EventPage> startReading(Client reader, String after) {
        return Threads.POOL.submit(() -> reader.readEvents(after, 100, MINUTE));
    }

    private static InvoiceEvent first(EventPage page, String kind) {
        return page.events().stream().filter(event -> event.kind().equals(kind)).toList().get(0);
    }

    private static List<Object> valuesOf(EventEntry entry) {
        return List.of(
                entry.id(), entry.kind(), entry.amountMinor(), entry.currency(), entry.paymentId());
    }

    @Test
    void anEventHasItsEntryAndTheInvoiceAsItIsNow() throws Exception {
        String after = newest();
        charge(permission -> new Charged("pay_1"));
        client.reportPayment(id, new Returned("pay_1", "ret_1", 900), null, Instant.now());
        EventPage page = client.readEvents(after);
        List<Object> paid = List.of("pay_1", "payment", 4900L, "EUR", "");
        List<Object> returned = List.of("ret_1", "dispute", 900L, "EUR", "pay_1");
        assertEquals(paid, valuesOf(first(page, "payment").entry().orElseThrow()));
        assertEquals(returned, valuesOf(first(page, "dispute").entry().orElseThrow()));
        assertEquals("money_returned", first(page, "person_needed").reason());

        InvoiceEvent created = first(page, "created");
        assertEquals(id, created.invoiceId());
        assertTrue(created.entry().isEmpty());
        assertTrue(Duration.between(created.at(), Instant.now()).abs().toMinutes() < 5);
        EventInvoice now = created.current().orElseThrow();
        assertEquals(
                List.of(4900L, 4900L, 4000L, 900L, 900L),
                List.of(
                        now.totalMinor(), now.owedMinor(), now.paidMinor(), now.returnedMinor(),
                        now.dueMinor()));
        assertEquals(
                List.of("cus_42", "EUR", true, "money_returned"),
                List.of(now.customerId(), now.currency(), now.needsPerson(), now.personReason()));
        assertNull(now.version());
        var entries = now.entries().stream().map(EventsTest::valuesOf).toList();
        assertEquals(List.of(paid, returned), entries);
    }

    @Test
    void aPageMayBeLongerThanAnyOtherResponseAndTheNextOneContinuesIt() throws Exception {
        String after = newest();
        for (int count = 0; count < 50; count++) {
            node.client().charge(invoice(newId()).build(), this::pay);
        }
        EventPage whole = client.readEvents(after, 1000, Duration.ZERO);
        assertTrue(whole.toString().length() > 64 << 10);
        EventPage start = client.readEvents(after, 1, Duration.ZERO);
        EventPage rest = client.readEvents(start.cursor(), 1000, Duration.ZERO);
        assertTrue(start.hasMore());
        assertFalse(rest.hasMore());
        assertEquals(whole.events().size() - 1, rest.events().size());
        assertEquals(whole.events().get(1).cursor(), rest.events().get(0).cursor());
    }

    @Test
    void aWaitOutlastsTheTimeOut() {
        try (Client impatient = patient(node.endpoint()).timeout(Duration.ofSeconds(2)).build()) {
            String after = newest();
            Deadline almostOver = Deadline.after(Duration.ofMillis(2400));
            EventPage page = impatient.readEvents(after, 1, Duration.ofMillis(2500));
            assertEquals(List.of(), page.events());
            assertTrue(almostOver.hasPassed());
        }
    }

    @Test
    void anotherNodeEndsTheWaitForAFrozenOne() throws Exception {
        try (var frozen = new ScriptedNode(node.ledger());
                Client both = direct(frozen.url(), node.endpoint())) {
            Future<EventPage> reading = startReading(both, newest());
            frozen.awaitRequest();
            charge(this::pay);
            assertEquals(id, reading.get().events().get(0).invoiceId());
        }
    }

    @Test
    void aRetryKeepsItsPlaceAfterNowAndAsksOnlyForTheRestOfTheWait() throws Exception {
        try (var failing = new ScriptedNode(node.ledger());
                Client reader = direct(failing.url())) {
            Future<EventPage> reading = startReading(reader, "now");
            failing.answer(200, "{\"cursor\": \"a&b\"}");
            failing.answer(503, "no leader");
            String query = failing.answer(200, "{\"cursor\": \"c\"}");
            assertTrue(query.startsWith("after=a%26b&"), query);
            assertTrue(Long.parseLong(query.split("wait_ms=")[1]) < 59_900, query);
            assertEquals("c", reading.get().cursor());
        }
    }

    @Test
    void aCursorOfAnotherLedgerIsGone() {
        try (Node other = Node.startNode()) {
            String foreign = other.client().readEvents("").cursor();
            assertFails(CursorGone.class, "again", () -> client.readEvents(foreign, 1, MINUTE));
        }
    }

    @Test
    void wrongArgumentsAreRefused() {
        var wrong = IllegalArgumentException.class;
        assertThrows(wrong, () -> client.readEvents("", 0, Duration.ZERO));
        assertThrows(wrong, () -> client.readEvents("", 1001, Duration.ZERO));
        assertThrows(wrong, () -> client.readEvents("", 1, MINUTE.plusSeconds(1)));
        assertFails(Refused.class, "INVALID_ARGUMENT", () -> client.readEvents("&limit=1"));
    }

    @Test
    void aLaterNodeMayAddKindsAndFields() throws Exception {
        try (var later = new ScriptedNode(node.ledger());
                Client reader = direct(later.url())) {
            Future<EventPage> reading = startReading(reader, "");
            later.answer(200, """
                    {"events": [{"kind": "waived", "current": {"status": "WAIVED", "tags": []}}],
                     "total": 1}""");
            assertEquals("WAIVED", first(reading.get(), "waived").current().orElseThrow().status());
        }
    }
}
