package billingd;

/**
 * An attempt that has no outcome. It may have charged the customer.
 *
 * @param key the key of its permission
 * @param number counts the attempts of the invoice from 1
 */
public record OpenAttempt(String key, long number) {}
