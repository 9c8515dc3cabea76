package billingd;

import java.time.Instant;
import java.util.Objects;

/**
 * The day of news, if the provider shows no time. Other news of that day may be earlier or later.
 *
 * @param first the first millisecond of the day in the provider's time zone
 * @param last its last millisecond
 */
public record PaymentDay(Instant first, Instant last) {
    /** Refuses null. */
    public PaymentDay {
        Objects.requireNonNull(first, "first");
        Objects.requireNonNull(last, "last");
    }
}
