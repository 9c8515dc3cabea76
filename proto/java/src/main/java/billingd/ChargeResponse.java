package billingd;

import java.time.Duration;
import java.util.Optional;

/** How a call of {@link Client#charge} has ended, and what to do next. */
public final class ChargeResponse {
    /**
     * An unpaid invoice always gets a time, or its caller would ask without a pause. A node of
     * version 0.8 sends none while it waits for older members, and no route shows that.
     */
    private static final Duration CALL_AGAIN_IN_DEFAULT = Duration.ofSeconds(10);

    private final SendOutcome outcome;
    private final ChargeState state;
    private final Duration callAgainIn;
    private final boolean needsPerson;

    /** Reads the field "state" of a response or a refusal. */
    ChargeResponse(SendOutcome outcome, Json response) {
        Json fields = response.object("state");
        Duration named = fields.duration("call_again_in_ms");
        this.outcome = outcome;
        this.state = Wire.state(response);
        this.callAgainIn = named.isZero() ? CALL_AGAIN_IN_DEFAULT : named;
        this.needsPerson =
                fields.flag("needs_person") || state.reason() == ChargeReason.NEEDS_PERSON;
    }

    /** Whether the invoice is paid or overpaid, by this call or before. */
    public boolean isPaid() {
        return state.reason() == ChargeReason.PAID;
    }

    /** Whether the invoice is listed for a person. A paid invoice can be listed too. */
    public boolean needsPerson() {
        return needsPerson;
    }

    /**
     * When to call again, if you do not use {@link Client#run}: in an hour at most. Empty: the
     * invoice is paid or cancelled.
     */
    public Optional<Duration> callAgainIn() {
        boolean isDone = isPaid() || state.reason() == ChargeReason.CANCELLED;
        return isDone ? Optional.empty() : Optional.of(callAgainIn);
    }

    /** The invoice's state after the call, with a reason and a message for your log. */
    public ChargeState state() {
        return state;
    }

    /**
     * The recorded outcome of this call's attempt, in which {@link Failed} is a {@link Declined}.
     * Null: the call has got no permission.
     */
    public SendOutcome outcome() {
        return outcome;
    }

    @Override
    public String toString() {
        return "ChargeResponse[outcome=%s, state=%s, callAgainIn=%s, needsPerson=%s]"
                .formatted(outcome, state, callAgainIn().orElse(null), needsPerson);
    }
}
