package billingd;

/**
 * One call of {@code charge}: a look-up if the cluster asks for it, and at most one attempt.
 * The cluster decides what an answer proves: see docs/internals/own-payments.md.
 */
record Charge(Nodes nodes, RunningCharges running, ChargeRequest request, Json defaults) {
    /** How often Begin gets a new request id because another copy has used the last one up. */
    private static final int REISSUES_MAX = 3;

    ChargeResponse run(ChargeFunction send) throws Exception {
        Begin.Answer answer = begin();
        if (request.lookUp() != null && !answer.lookUpTicket().isEmpty()) {
            Json after = lookUp(answer.refusal(), answer.lookUpTicket());
            if (!mayBeFree(Wire.state(after))) {
                return new ChargeResponse(null, after);
            }
            answer = begin();
        }
        if (answer.granted() == null) {
            return new ChargeResponse(null, answer.refusal());
        }
        return new Attempt(nodes, running, request, answer.granted()).run(send);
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

    /** Returns the body with the invoice's state after the look-up. */
    private Json lookUp(Json refusal, String ticket) throws Exception {
        ChargeState asked = Wire.state(refusal);
        LookUpAnswer found;
        try {
            found = request.lookUp().lookUp(new LookUp(asked, request.sendsReference()));
        } catch (Exception failure) {
            Failures.keepInterrupt(failure);
            throw failure;
        }
        if (found == null) {
            Log.warn("the look-up of attempt %s has returned null, not an answer", asked.key());
            return refusal;
        }
        // After an interrupt this sends nothing, so a search that was cut short does not count.
        Json answer = Wire.answer(found).put("key", asked.key()).put("ticket", ticket);
        return nodes.call("charges/answer-look-up", answer);
    }

    /** Under the caller's own lease, the state is HELD, and only Begin can say more. */
    private boolean mayBeFree(ChargeState state) {
        if (request.lease() != null && state.reason() == ChargeReason.HELD) {
            return true;
        }
        return state.reason() == ChargeReason.NOT_BEFORE && state.waitTime().isZero();
    }
}
