package billingd;

import java.time.Duration;
import java.util.HashSet;
import java.util.Set;

/**
 * The right to send one request to the provider. Once your function has ended, the key, the
 * reference and the amount throw in other threads, so that a task in a queue cannot charge later.
 */
public final class Permission {
    private final Json request;
    private final Json granted;
    private final Deadline sendUntil;
    private final Thread caller = Thread.currentThread();
    private final Set<String> namesRead = new HashSet<>();
    private boolean hasEnded;

    Permission(Json request, Json granted, Deadline sentAt) {
        this.request = request;
        this.granted = granted;
        this.sendUntil = sentAt.plusUsable(granted.duration("send_within_ms"));
    }

    /** Give it to the provider too, so that your look-up finds all payments of the invoice. */
    public String invoiceId() {
        return request.text("invoice_id");
    }

    /** The customer to charge. */
    public String customerId() {
        return request.text("customer_id");
    }

    /** The ISO 4217 code of the amount. */
    public String currency() {
        return request.text("currency");
    }

    /** Names the attempt. Give it to the provider, so that you can find the payment by it. */
    public String key() {
        return name("key");
    }

    /**
     * Names the attempt in 20 capital letters and digits, for a provider that would cut the key.
     * Send it only with {@code sendsReference(true)}.
     */
    public String reference() {
        return name("reference");
    }

    /** The amount to charge. */
    public long amountMinor() {
        refuseLateUse();
        return granted.number("amount_minor");
    }

    /** The fencing token of the lease. */
    public long token() {
        return granted.number("token");
    }

    /** Whether an earlier holder may have sent the same key. Only with {@code keysHonoured}. */
    public boolean continued() {
        return granted.flag("continued");
    }

    /** The time left to send the request. Zero once your function has ended. */
    public synchronized Duration remaining() {
        if (hasEnded || sendUntil.hasPassed()) {
            return Duration.ZERO;
        }
        return sendUntil.remaining();
    }

    /**
     * True when your function starts. Check it again after slow preparations, and return {@link
     * NotSent} if it is false.
     */
    public boolean maySend() {
        return !remaining().isZero();
    }

    @Override
    public String toString() {
        return "Permission[key=%s, amountMinor=%s]"
                .formatted(granted.text("key"), granted.number("amount_minor"));
    }

    synchronized void end() {
        hasEnded = true;
    }

    synchronized boolean wasOnlyNameRead(String name) {
        return namesRead.equals(Set.of(name));
    }

    private synchronized String name(String name) {
        refuseLateUse();
        namesRead.add(name);
        return granted.text(name);
    }

    private synchronized void refuseLateUse() {
        if (hasEnded && Thread.currentThread() != caller) {
            throw new IllegalStateException("this permission has ended with its function");
        }
    }
}
