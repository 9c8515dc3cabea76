package billingd;

import java.time.Duration;
import java.util.HashSet;
import java.util.Set;

/**
 * The right to send one request to the provider. Once your function has ended, the key, the
 * reference and the amount throw in other threads, so that a task in a queue cannot charge later.
 */
public final class Permission {
    private final Json granted;
    private final Deadline sendUntil;
    private final Thread caller = Thread.currentThread();
    private final Set<Thread> otherReaders = new HashSet<>();
    private final Set<String> namesRead = new HashSet<>();
    private boolean hasEnded;

    Permission(Json granted, Deadline sentAt) {
        this.granted = granted;
        this.sendUntil = sentAt.plusUsable(granted.duration("send_within_ms"));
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
        noteReader();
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
        noteReader();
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

    /** Whether another thread that has read this permission is still alive. */
    synchronized boolean isInUse() {
        return otherReaders.stream().anyMatch(Thread::isAlive);
    }

    synchronized boolean wasOnlyNameRead(String name) {
        return namesRead.equals(Set.of(name));
    }

    private synchronized String name(String name) {
        noteReader();
        namesRead.add(name);
        return granted.text(name);
    }

    private synchronized void noteReader() {
        if (Thread.currentThread() == caller) {
            return;
        }
        if (hasEnded) {
            throw new IllegalStateException("this permission has ended with its function");
        }
        otherReaders.add(Thread.currentThread());
    }
}
