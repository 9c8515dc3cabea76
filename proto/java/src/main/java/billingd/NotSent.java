package billingd;

import java.time.Duration;

/**
 * You have not called your HTTP library, and will not. No exception of that library proves this. A
 * rate limit that the provider documents as not charging counts too.
 *
 * @param detail why, for the audit log
 * @param retryIn the wait before the next attempt. Null: ten seconds
 */
public record NotSent(String detail, Duration retryIn) implements SendOutcome {
    /** With the default wait. */
    public NotSent(String detail) {
        this(detail, null);
    }
}
