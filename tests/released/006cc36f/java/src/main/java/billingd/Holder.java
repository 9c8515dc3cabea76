package billingd;

import java.time.Duration;

/**
 * The client that held a lease when the cluster was asked.
 *
 * @param name the name that it has given
 * @param token its fencing token
 * @param expiresIn the time until the lease ends, unless its holder renews it
 */
public record Holder(String name, long token, Duration expiresIn) {}
