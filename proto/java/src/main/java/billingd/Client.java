package billingd;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Objects;

/**
 * Calls the nodes of one cluster. Make one for your process, and share it between threads.
 *
 * <p>Every call is safe to repeat, and may throw {@link Refused} or {@link Unavailable}. No call
 * clears its thread's interrupt flag.
 */
public final class Client implements AutoCloseable {
    static final String NEEDS_LEDGER_NAME = "own charges need the ledger's name unless all"
            + " endpoints are on loopback, because another ledger would permit each charge again:"
            + " give the client the `ledger` that `billingctl cluster status` shows";

    private final Nodes nodes;
    private final String holder;
    /** Null if the client names none. */
    private final String provider;
    /** The fields of a Begin that a request may leave out. */
    private final Json chargeDefaults;

    private final boolean lacksLedgerName;
    private final SendLimit sends;
    private final RunningCharges running = new RunningCharges();
    private final Thread atExit = new Thread(this::finishReports, "billingd exit");
    private volatile boolean isClosed;

    /** The provider may be null. */
    Client(Nodes nodes, String holder, String provider, int maxSends, boolean lacksLedgerName) {
        this.nodes = nodes;
        this.holder = holder;
        this.provider = provider;
        this.lacksLedgerName = lacksLedgerName;
        this.sends = new SendLimit(maxSends, SendLimit.STANDSTILL_MAX);
        this.chargeDefaults = new Json().put("holder", holder).put("provider", provider);
        try {
            Runtime.getRuntime().addShutdownHook(atExit);
        } catch (IllegalStateException alreadyExiting) {
            Log.noteExit();
        }
    }

    /** Takes the URL of every node, such as {@code http://127.0.0.1:8101}, separated by commas. */
    public static ClientBuilder builder(String endpoints) {
        return builder(List.of(Arguments.text("endpoints", endpoints).split(",", -1)));
    }

    /** Takes the URL of every node. The client calls no others. */
    public static ClientBuilder builder(List<String> endpoints) {
        return new ClientBuilder(endpoints);
    }

    /**
     * Calls {@code send} if this process may charge the invoice now, and records what it returns.
     * Any number of processes may call this for the same invoice, also after any exception.
     *
     * <p>An interrupt before {@code send} leaves the invoice free. One during it means an unknown
     * outcome, unless it returns {@link Charged} or {@link Pending}. One after it does not stop the
     * report.
     *
     * <p>Any number of threads may call this at once. Those beyond {@link
     * ClientBuilder#maxSends} wait their turn.
     *
     * @throws NotReported if no node has confirmed the outcome
     * @throws Exception whatever {@code send} or the look-up has thrown, unchanged. For {@code
     *     send}, the client has reported an unknown outcome. A check's exception is only logged
     */
    public ChargeResponse charge(ChargeRequest request, ChargeFunction send) throws Exception {
        Objects.requireNonNull(request, "request");
        Objects.requireNonNull(send, "send");
        requireLedgerName();
        PostRetries.refuseIfEnabled();
        RunningCharges.Work call = running.addCall();
        try {
            Runnable release = sends.acquire();
            try {
                // A check can follow the report, so a charge with a look-up keeps its permit.
                Runnable afterSend = request.lookUp() == null ? release : () -> {};
                return new Charge(nodes, running, request, chargeDefaults, afterSend).run(send);
            } finally {
                release.run();
            }
        } finally {
            call.end();
        }
    }

    /**
     * States or corrects an invoice, so that {@link #run} gets it when it is due. Charges nothing,
     * and is refused as {@link #charge} is. A repeat changes nothing, so submit all open invoices
     * again each day.
     */
    public OwnInvoice submitOwnInvoice(SubmitRequest request) {
        requireLedgerName();
        Json fields = Objects.requireNonNull(request, "request").fields(provider);
        return Wire.invoice(call("charges/submit-own-invoice", fields));
    }

    /**
     * Calls the handler with the id of each due invoice, in up to 16 threads, but never twice at
     * once with one id. A handler's exception is logged, and the id comes again. The call outlasts
     * a cluster that is down or too old.
     *
     * <p>It returns after {@link #stop}. It always waits for its handlers, also before it throws.
     *
     * @throws Refused for a wrong argument, another ledger or a refused token
     * @throws IllegalStateException if the client needs its {@link ClientBuilder#ledger}
     * @throws Interrupted after an interrupt, which does not reach the handlers
     */
    public void run(InvoiceHandler handler) {
        run(handler, "", Runner.HANDLERS_DEFAULT);
    }

    /** The same, for the ids that begin with {@code prefix}, in up to so many threads. */
    public void run(InvoiceHandler handler, String prefix, int maxHandlers) {
        new Runner(due(prefix, provider), running, handler, maxHandlers).run();
    }

    /** The same, for another provider than the client's. */
    public void run(InvoiceHandler handler, String prefix, int maxHandlers, String provider) {
        var due = due(prefix, Arguments.provider(provider));
        new Runner(due, running, handler, maxHandlers).run();
    }

    /**
     * Returns the ids for which {@link #charge} would be of use now, for a job queue of your own.
     * An id without such a call comes again, at growing intervals.
     *
     * @param prefix only ids that begin with this text
     * @param limit the most ids to return, from 1 to 1,000. Ask only for those you can begin now
     * @param waitTime how long to wait while no invoice is due, at most a minute. The client's
     *     time-out counts from the end of this wait, and an interrupt ends it
     */
    public List<String> dueInvoices(String prefix, int limit, Duration waitTime) {
        refuseIfClosed();
        return due(prefix, provider).ask(limit, waitTime);
    }

    /** The same, for another provider than the client's. */
    public List<String> dueInvoices(String prefix, int limit, Duration waitTime, String provider) {
        refuseIfClosed();
        return due(prefix, Arguments.provider(provider)).ask(limit, waitTime);
    }

    /** Returns up to 100 due ids, and does not wait. */
    public List<String> dueInvoices() {
        return dueInvoices("", DueInvoices.PER_CALL_DEFAULT, Duration.ZERO);
    }

    /**
     * Records news about a payment, and returns the invoice's new state. Any process may send it,
     * twice, late and in any order, also before the invoice's first charge. After an exception, let
     * the provider repeat its webhook.
     *
     * @param reference the reference or key that the provider shows, or null. With it, news also
     *     settles an unknown outcome
     * @param at the provider's time of this status, or null. Without it, a person may be asked. A
     *     time in 1970 throws, except for a return, a refund or a reversal, which then has no date
     */
    public ChargeState reportPayment(
            String invoiceId, PaymentEvent news, String reference, Instant at) {
        return reportPayment(invoiceId, news, reference, at, null);
    }

    /**
     * The same call, for a provider that shows only a day.
     *
     * @param day the day in which {@code at} lies, or null.
     */
    public ChargeState reportPayment(
            String invoiceId, PaymentEvent news, String reference, Instant at, PaymentDay day) {
        Json fields = Wire.news(invoiceId, Objects.requireNonNull(news, "news"), reference, at);
        return report(fields, day);
    }

    /**
     * Records a refund as {@link #reportPayment} does, together with what it was for.
     *
     * @param purpose null if you do not know it. A person may then be asked
     */
    public ChargeState reportRefund(
            String invoiceId,
            Refunded refund,
            RefundPurpose purpose,
            String reference,
            Instant at) {
        return reportRefund(invoiceId, refund, purpose, reference, at, null);
    }

    /**
     * The same call, for a provider that shows only a day.
     *
     * @param day the day in which {@code at} lies, or null.
     */
    public ChargeState reportRefund(
            String invoiceId,
            Refunded refund,
            RefundPurpose purpose,
            String reference,
            Instant at,
            PaymentDay day) {
        Json fields = Wire.news(invoiceId, Objects.requireNonNull(refund, "refund"), reference, at);
        if (purpose != null) {
            fields.put("purpose", Wire.purpose(purpose));
        }
        return report(fields, day);
    }

    private ChargeState report(Json news, PaymentDay day) {
        if (day != null) {
            news.put("day", Wire.day(day));
        }
        return Wire.state(call("charges/report-payment", news));
    }

    /** Records a payment that you have found at the provider for the attempt with this key. */
    public ChargeState reportCharged(String key, String paymentId) {
        return finish(key, Wire.outcome(new Charged(paymentId)));
    }

    /** Records a payment whose amount may differ from that of its attempt. */
    public ChargeState reportCharged(String key, String paymentId, long amountMinor) {
        Arguments.amount("amountMinor", amountMinor);
        return finish(key, Wire.outcome(new Charged(paymentId, amountMinor)));
    }

    /**
     * Records that the provider has no payment for this attempt, so that the next call charges.
     * Search only after the reason OUTCOME_UNKNOWN has come with a wait of zero.
     *
     * @param stoppedHolder that state's holder. It must have stopped at least the time in flight
     *     before your search. If it can still send, the customer pays twice
     * @param evidence where you have looked
     */
    public ChargeState reportNotCharged(String key, String stoppedHolder, String evidence) {
        Json found = new Json()
                .put("outcome", "not_charged")
                .put("stopped_holder", Arguments.text("stoppedHolder", stoppedHolder))
                .put("evidence", Arguments.text("evidence", evidence));
        return finish(key, found);
    }

    /** Reads an invoice. Is refused with the reason NOT_FOUND if no call has named it yet. */
    public OwnInvoiceResponse readOwnInvoice(String invoiceId) {
        Json fields = new Json().put("invoice_id", Arguments.text("invoiceId", invoiceId));
        try {
            return new OwnInvoiceResponse(call("charges/get-own-invoice", fields));
        } catch (Refused refused) {
            // This route has no code of its own for an unknown invoice.
            boolean isUnknown = refused.reason().equals("REFUSED");
            throw isUnknown ? new Refused("NOT_FOUND", refused.problem()) : refused;
        }
    }

    /**
     * Cancels the unpaid rest, also before the first charge. During a charge, the cancellation
     * counts when that ends, and a person is asked to refund a payment. Is refused for a paid
     * invoice. The audit log keeps the reason, which may be null.
     */
    public OwnInvoice cancelOwnInvoice(String invoiceId, String reason) {
        Json fields = new Json().put("reason", Wire.text(reason));
        return invoiceAfter("cancel-own-invoice", invoiceId, fields);
    }

    /**
     * Allows new attempts after a final decline or a return, and ends the wait after a decline.
     *
     * @param retryId names the cause, such as the id of the customer's new card. Each id counts
     *     once, so a late repeat starts no second round
     */
    public OwnInvoice retryOwnInvoice(String invoiceId, String retryId) {
        Json fields = new Json().put("retry_id", Arguments.text("retryId", retryId));
        return invoiceAfter("retry-own-invoice", invoiceId, fields);
    }

    /**
     * Makes the higher total of a paid invoice due, such as a late fee.
     *
     * @param amountMinor the whole open sum, which only a higher total has caused
     */
    public OwnInvoice retryOwnInvoice(String invoiceId, String retryId, long amountMinor) {
        Json fields = new Json()
                .put("retry_id", Arguments.text("retryId", retryId))
                .put("amount_minor", Arguments.amount("amountMinor", amountMinor));
        return invoiceAfter("retry-own-invoice", invoiceId, fields);
    }

    /**
     * Records money that the customer has paid another way, also before the first charge.
     *
     * @param id the bank's unique reference. A repeat with it changes nothing
     * @param at when the money arrived. Null: now
     */
    public OwnInvoice recordOwnTransfer(
            String invoiceId, String id, long amountMinor, String currency, Instant at) {
        Json fields = entry(id, amountMinor, currency, at);
        return invoiceAfter("record-own-transfer", invoiceId, fields);
    }

    /**
     * Lowers what the customer owes, by at most the unpaid rest and your goodwill refunds. The
     * total stays.
     *
     * @param id the credit note's number. A repeat with it changes nothing
     * @param at its date. Null: now
     */
    public OwnInvoice recordOwnCreditNote(
            String invoiceId, String id, long amountMinor, String currency, Instant at) {
        Json fields = entry(id, amountMinor, currency, at);
        return invoiceAfter("record-own-credit-note", invoiceId, fields);
    }

    /**
     * Reads the changes of invoices after a cursor, whoever has made them. Store the page's cursor
     * together with its effects, and pass it to the next call. After {@link Unavailable}, call
     * again with the same cursor.
     *
     * @param after the cursor of a page or an event. Empty: begin with the oldest event. {@code
     *     "now"}: begin after the newest one
     * @param limit the most events to return, from 1 to 1,000
     * @param waitTime how long to wait while no event follows the cursor, at most a minute. The
     *     client's time-out counts from the end of this wait, and an interrupt ends it
     * @throws CursorGone if the cursor is too old, or from before a restore
     */
    public EventPage readEvents(String after, int limit, Duration waitTime) {
        refuseIfClosed();
        return Events.read(nodes, after, limit, waitTime);
    }

    /** Reads up to 100 events, and does not wait. */
    public EventPage readEvents(String after) {
        return readEvents(after, Events.PER_PAGE_DEFAULT, Duration.ZERO);
    }

    /**
     * Prepares a lease on any id, as in {@code try (var lease = client.lease(id).acquire())}. A
     * lease alone does not keep a customer from paying twice: use {@link #charge} for that.
     */
    public LeaseRequest lease(String id) {
        return new LeaseRequest(nodes, Arguments.text("id", id), holder, this::refuseIfClosed);
    }

    /** Who holds the lease. Null: it is free. Either may have changed when this returns. */
    public Holder holder(String id) {
        Json request = new Json().put("id", Arguments.text("id", id));
        Json lease = call("leases/get", request).object("lease");
        if (lease.isEmpty()) {
            return null;
        }
        return new Holder(
                lease.text("holder"), lease.number("token"), lease.duration("expires_in_ms"));
    }

    /**
     * Returns at once, ends {@link #run}, and lets no further charge start: {@link #charge} throws
     * {@link ClientStopped}, also in threads that wait their turn. Running charges, handlers, news
     * and leases go on.
     */
    public void stop() {
        running.stop();
        sends.stop();
        nodes.lane(Begin.ROUTE).stop();
    }

    /** Whether the client was stopped, drained or closed. */
    public boolean isStopped() {
        return running.isStopped();
    }

    /**
     * Stops the client, and waits for its handlers, charges and reports, also in an interrupted
     * thread. Call it in your shutdown hook.
     *
     * @return false if some still run after the time-out, or if one runs in this very thread
     */
    public boolean drain(Duration timeout) {
        Deadline until = Deadline.after(timeout);
        stop();
        return running.drain(until);
    }

    /** Drains the client without a time limit. */
    public boolean drain() {
        return drain(Deadline.FOREVER);
    }

    /** Drains the client, and refuses all later calls. A lease is lost at its next renewal. */
    @Override
    public void close() {
        boolean isDrained = drain();
        isClosed = true;
        try {
            if (isDrained) {
                Runtime.getRuntime().removeShutdownHook(atExit);
            }
        } catch (IllegalStateException alreadyExiting) {
            // The hook finds nothing to wait for.
        }
    }

    private void finishReports() {
        Log.noteExit();
        running.finishReports();
    }

    private DueInvoices due(String prefix, String provider) {
        requireLedgerName();
        return new DueInvoices(nodes, prefix, provider);
    }

    private void requireLedgerName() {
        if (lacksLedgerName) {
            throw new IllegalStateException(NEEDS_LEDGER_NAME);
        }
    }

    private void refuseIfClosed() {
        if (isClosed) {
            throw new IllegalStateException("the client is closed");
        }
    }

    private Json call(String route, Json fields) {
        refuseIfClosed();
        return nodes.call(route, fields);
    }

    private ChargeState finish(String key, Json outcome) {
        return Wire.state(call("charges/finish", outcome.put("key", Arguments.text("key", key))));
    }

    private OwnInvoice invoiceAfter(String route, String invoiceId, Json fields) {
        fields.put("invoice_id", Arguments.text("invoiceId", invoiceId));
        return Wire.invoice(call("charges/" + route, fields));
    }

    private static Json entry(String id, long amountMinor, String currency, Instant at) {
        return new Json()
                .put("id", Arguments.text("id", id))
                .put("amount_minor", Arguments.amount("amountMinor", amountMinor))
                .put("currency", Arguments.text("currency", currency))
                .put("at_unix_ms", Wire.unixMs(at));
    }
}
