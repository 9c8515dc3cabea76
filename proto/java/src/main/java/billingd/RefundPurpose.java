package billingd;

/**
 * What a refund was for. It is an argument of {@link Client#reportRefund}, because a further
 * component of {@link Refunded} would break the record patterns of existing programs.
 */
public enum RefundPurpose {
    /** You give all of it up. */
    GOODWILL,
    /** It returns money that is too much, or will be once you have lowered the invoice. */
    OVERPAYMENT
}
