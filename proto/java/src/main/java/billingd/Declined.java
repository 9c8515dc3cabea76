package billingd;

import java.time.Duration;

/**
 * The provider has refused the charge without making a payment. Otherwise see {@link Failed}.
 *
 * @param code the provider's code, such as {@code insufficient_funds}
 * @param retryIn the wait, of at most 31 days. Null: 1, 1, 2, 2, 2, 3 and 3 days in turn
 * @param never no further attempt follows, and the invoice needs a person
 */
public record Declined(String code, Duration retryIn, boolean never) implements SendOutcome {
    /** A decline with the default wait. */
    public Declined(String code) {
        this(code, null, false);
    }

    /** A decline with your own wait. */
    public Declined(String code, Duration retryIn) {
        this(code, retryIn, false);
    }

    /** A final decline, for example of a stolen card. */
    public static Declined never(String code) {
        return new Declined(code, null, true);
    }
}
