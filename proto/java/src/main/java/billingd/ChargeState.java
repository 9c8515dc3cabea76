package billingd;

import java.time.Duration;

/**
 * Why the invoice may not be charged now. A field is empty or zero with other reasons than its own.
 *
 * @param reason the reason, for programs
 * @param message the reason and the next step, for people
 * @param waitTime HELD: until the lease ends. NOT_BEFORE: until the next attempt may begin.
 *     OUTCOME_UNKNOWN: until a look-up can show that nothing was charged. PAUSED: until the next
 *     probe of a provider that seems to be down
 * @param holder HELD: the holder of the lease. OUTCOME_UNKNOWN: all that have got a permission
 * @param key OUTCOME_UNKNOWN and PENDING: the key of the attempt
 * @param reference the reference of that key
 * @param paymentId PAID: the id of the first payment. PENDING: the id of the pending payment
 * @param dueMinor OTHER_AMOUNT: what is due
 * @param totalMinor the recorded total, if the invoice has a version, and in {@link Refused#state}
 */
public record ChargeState(
        ChargeReason reason,
        String message,
        Duration waitTime,
        String holder,
        String key,
        String reference,
        String paymentId,
        long dueMinor,
        long totalMinor) {}
