package billingd;

import java.time.Duration;
import java.util.UUID;

/**
 * Asks for a permission under one random request id. Gives back any permission that has not reached
 * the caller, because its invoice would otherwise need a person.
 */
final class Begin implements Nodes.Request {
    static final String ROUTE = "charges/begin";

    /** For how long the client tries to give a permission back: the default TTL. */
    private static final Duration GIVE_BACK_FOR = Duration.ofSeconds(30);

    /** Has either the reply with a permission, or the body with the state that refuses one. */
    record Answer(Reply granted, Json refusal) {}

    private final Nodes nodes;
    private final RunningCharges running;
    private final ChargeRequest request;
    private final Json fields;
    private int copiesSent;
    /** The copies that may have got a permission without our knowledge. */
    private int copiesInDoubt;

    Begin(Nodes nodes, RunningCharges running, ChargeRequest request, Json fields) {
        this.nodes = nodes;
        this.running = running;
        this.request = request;
        this.fields = fields.copy().put("request_id", UUID.randomUUID().toString());
    }

    @Override
    public Json nextCopy() {
        copiesSent++;
        copiesInDoubt++;
        return fields.copy().put("repeat", copiesSent > 1);
    }

    @Override
    public void noteTurnedAway() {
        copiesInDoubt--;
    }

    private boolean mayHidePermission() {
        return copiesInDoubt > 0;
    }

    Answer ask() {
        try {
            Timeout limit = Timeout.of(nodes.timeout());
            Reply granted = nodes.lane(ROUTE).run(limit, () -> askPastOwnLease(limit));
            copiesInDoubt = 0;
            return new Answer(granted, null);
        } catch (Refused refused) {
            return afterRefusal(refused);
        } finally {
            if (mayHidePermission()) {
                giveBackInBackground();
            }
        }
    }

    /** A repeat may overtake the first copy, which then finds this request's own lease. */
    private Reply askPastOwnLease(Timeout limit) {
        try {
            return call(limit);
        } catch (Refused refused) {
            if (reasonOf(refused) != ChargeReason.HELD || !mayHidePermission()) {
                throw refused;
            }
        }
        return call(limit);
    }

    private Reply call(Timeout limit) {
        try {
            return nodes.callNow(ROUTE, this, limit, Duration.ZERO);
        } catch (Refused refused) {
            if (!refused.isDenial()) {
                copiesInDoubt--;
            }
            throw refused;
        }
    }

    /** Another copy than the refused one may have got a permission, whose time has ended since. */
    private Answer afterRefusal(Refused refused) {
        ChargeReason reason = reasonOf(refused);
        if (reason == ChargeReason.PAID || reason == ChargeReason.CANCELLED) {
            copiesInDoubt = 0;
        }
        if (mayHidePermission() && !refused.isDenial()) {
            Json given = giveBack(nodes.timeout());
            copiesInDoubt = 0;
            if (given.has("state")) {
                return new Answer(null, given);
            }
        }
        if (reason == null) {
            throw refused;
        }
        return new Answer(null, refused.problem());
    }

    /** Returns null if the cluster has refused the request itself, and not a permission. */
    private static ChargeReason reasonOf(Refused refused) {
        return refused.reason().equals("NO_PERMISSION") ? refused.state().reason() : null;
    }

    /** The response has a state only if a copy had got a permission. */
    private Json giveBack(Duration limit) {
        Json back = new Json()
                .put("invoice_id", request.invoiceId())
                .put("request_id", fields.text("request_id"));
        try {
            Timeout timeout = Timeout.of(limit);
            Json given = nodes.callDespiteDenials("charges/give-back", back, timeout).body();
            if (given.has("state")) {
                request.endLease();
            }
            return given;
        } catch (Refused invalid) {
            return new Json();
        }
    }

    private void giveBackInBackground() {
        RunningCharges.Work report = running.addReport();
        Runnable giveBack = () -> {
            try {
                giveBack(GIVE_BACK_FOR);
            } catch (Unavailable error) {
                Log.warn(
                        "nothing was sent for %s, but it may be listed with an unknown outcome: %s",
                        request.invoiceId(), error.getMessage());
            } finally {
                report.end();
            }
        };
        try {
            Threads.POOL.execute(giveBack);
        } catch (OutOfMemoryError noThread) {
            report.end();
            throw noThread;
        }
        // After an interrupt, the process may be killed as soon as this thread has ended.
        if (Thread.currentThread().isInterrupted()) {
            report.await(Deadline.after(nodes.timeout()));
        }
    }
}
