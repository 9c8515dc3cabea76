package billingd;

/** Why an invoice may not be charged now. */
public enum ChargeReason {
    /** A reason that this client does not know. Read the message. */
    UNSPECIFIED,
    /** The invoice is paid, or overpaid. */
    PAID,
    /** Another caller holds the lease. */
    HELD,
    /** Call again after the state's wait. */
    NOT_BEFORE,
    /** An attempt may have charged the customer. */
    OUTCOME_UNKNOWN,
    /** The invoice was declined for good, or an operator must answer a question about its money. */
    NEEDS_PERSON,
    /** The invoice is cancelled. */
    CANCELLED,
    /**
     * The provider seems to be down, or an operator has paused charges, or has not allowed them yet
     * after a restore.
     */
    PAUSED,
    /** Another amount is due than {@code amountMinor}, or more than {@code atMostMinor}. */
    OTHER_AMOUNT,
    /** The provider has accepted a payment, and has not decided yet. */
    PENDING,
    /** Another call has stated a higher version. Read your invoice again. */
    OUTDATED
}
