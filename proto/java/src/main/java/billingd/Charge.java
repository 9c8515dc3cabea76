package billingd;

import java.util.HashSet;
import java.util.Optional;
import java.util.Set;

/**
 * One call of {@code charge}: the look-ups that the cluster asks for, and at most one attempt.
 * The cluster decides what an answer proves: see docs/internals/look-ups.md.
 */
record Charge(
        Nodes nodes,
        RunningCharges running,
        ChargeRequest request,
        Json defaults,
        Runnable afterSend) {
    /** How often Begin gets a new request id because another copy has used the last one up. */
    private static final int REISSUES_MAX = 3;
    /** After so many, the call returns its refusal, and the next call goes on. */
    private static final int LOOK_UPS_MAX = 32;

    ChargeResponse run(ChargeFunction send) throws Exception {
        Set<String> openKeysAsked = new HashSet<>();
        for (int lookUps = 0; ; lookUps++) {
            Begin.Answer answer = begin();
            if (answer.granted() != null) {
                return attempt(answer.granted(), send);
            }
            Json refusal = answer.refusal();
            if (!asksForLookUp(refusal) || lookUps >= LOOK_UPS_MAX) {
                return new ChargeResponse(null, refusal);
            }
            ChargeState state = Wire.state(refusal);
            if (state.reason() != ChargeReason.NOT_BEFORE && !LookUp.isOpen(state)) {
                return new ChargeResponse(null, checkPayment(refusal));
            }
            // Under the caller's own lease, Begin also follows an answer that has changed nothing.
            if (LookUp.isOpen(state) && !openKeysAsked.add(state.key())) {
                return new ChargeResponse(null, refusal);
            }
            String pendingId = state.reason() == ChargeReason.PENDING ? state.paymentId() : "";
            Optional<Json> after = lookUp(refusal, pendingId);
            if (after.isEmpty() || !mayBeFree(Wire.state(after.get()))) {
                return new ChargeResponse(null, after.orElse(refusal));
            }
        }
    }

    private ChargeResponse attempt(Reply granted, ChargeFunction send) throws Exception {
        Attempt attempt = new Attempt(nodes, running, request, request.fields(defaults), granted);
        Json finished = attempt.run(send, afterSend);
        boolean isEnding = running.isStopped() || Thread.currentThread().isInterrupted();
        boolean mayCheck = asksForLookUp(finished) && !isEnding;
        return new ChargeResponse(attempt.outcome(), mayCheck ? checkPayment(finished) : finished);
    }

    private Begin.Answer begin() {
        Json fields = request.fields(defaults);
        for (int reissues = 0; ; reissues++) {
            if (running.isStopped()) {
                throw new ClientStopped();
            }
            if (request.lease() != null) {
                request.lease().check();
            }
            try {
                return new Begin(nodes, running, request, fields).ask();
            } catch (Refused refused) {
                boolean isUsedUp =
                        refused.reason().equals("LEASE_ENDED") && request.lease() == null;
                if (!isUsedUp || reissues >= REISSUES_MAX) {
                    throw refused;
                }
            }
        }
    }

    private boolean asksForLookUp(Json body) {
        return request.lookUp() != null && !ticketOf(body).isEmpty();
    }

    private static String ticketOf(Json body) {
        return body.object("state").text("look_up_ticket");
    }

    /**
     * Looks up a payment that the cluster knows, and returns the body with the invoice's state. The
     * look-up does not get the payment's id, because it is to prove its search. Its exceptions pass
     * only after an interrupt.
     */
    private Json checkPayment(Json asked) throws Exception {
        try {
            return lookUp(asked, "").orElse(asked);
        } catch (Exception | Error failure) {
            if (Thread.currentThread().isInterrupted() || failure instanceof VirtualMachineError) {
                throw failure;
            }
            // Only the class's name, because an exception's text can contain a secret.
            String name = failure.getClass().getName();
            Log.warn("the check of attempt %s has failed with %s", Wire.state(asked).key(), name);
            return asked;
        }
    }

    /** Returns the body with the invoice's new state. Empty: the look-up has given no answer. */
    private Optional<Json> lookUp(Json asked, String pendingId) throws Exception {
        String key = Wire.state(asked).key();
        LookUpAnswer found;
        try {
            found = request.lookUp().lookUp(new LookUp(request.fields(defaults), asked, pendingId));
        } catch (Exception failure) {
            Threads.keepInterrupt(failure);
            throw failure;
        }
        if (found == null) {
            Log.warn("the look-up of attempt %s has returned null, not an answer", key);
            return Optional.empty();
        }
        // After an interrupt this sends nothing, so a search that was cut short does not count.
        Json answer = Wire.answer(found).put("key", key).put("ticket", ticketOf(asked));
        return Optional.of(nodes.call("charges/answer-look-up", answer));
    }

    /** Under the caller's own lease, the state is HELD, and only Begin can say more. */
    private boolean mayBeFree(ChargeState state) {
        if (request.lease() != null && state.reason() == ChargeReason.HELD) {
            return true;
        }
        return state.reason() == ChargeReason.NOT_BEFORE && state.waitTime().isZero();
    }
}
