package billingd;

/**
 * How a call of {@link Client#chargeOnce} has ended.
 *
 * @param outcome the recorded outcome of this call's attempt. Null: the call has got no permission
 * @param state the invoice's state afterwards
 */
public record ChargeResult(Outcome outcome, ChargeState state) {
    /** Whether the invoice is paid, by this call or before. */
    public boolean isPaid() {
        return state.reason() == ChargeReason.PAID;
    }
}
