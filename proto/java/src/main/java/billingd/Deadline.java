package billingd;

import java.time.Duration;

/**
 * An instant by two clocks, which has passed when either says so. The monotonic clock stands still
 * while the machine is suspended, and the wall clock can be set back.
 */
record Deadline(long nanos, long wallMs) {
    /** Stands for any longer time, so that sums of nanoseconds cannot overflow. */
    static final Duration FOREVER = Duration.ofDays(100 * 365);

    static Deadline now() {
        return new Deadline(System.nanoTime(), System.currentTimeMillis());
    }

    static Deadline after(Duration time) {
        return now().plus(time);
    }

    /** The nearest time from zero to {@link #FOREVER}. */
    static Duration capped(Duration time) {
        return time.isNegative() ? Duration.ZERO : min(time, FOREVER);
    }

    static Duration min(Duration one, Duration other) {
        return one.compareTo(other) < 0 ? one : other;
    }

    /** A part of the capped time. {@link Duration#dividedBy} would compute with BigDecimal. */
    static Duration part(Duration time, int parts) {
        return Duration.ofNanos(capped(time).toNanos() / parts);
    }

    Deadline plus(Duration time) {
        return new Deadline(nanos + capped(time).toNanos(), wallMs + capped(time).toMillis());
    }

    /** Adds a time that the cluster has granted, less the margin of docs/internals/time.md. */
    Deadline plusUsable(Duration granted) {
        return plus(granted.minus(part(granted, 50)).minusMillis(100));
    }

    Duration remaining() {
        Deadline now = now();
        Duration byWallClock = Duration.ofMillis(wallMs - now.wallMs);
        return capped(min(Duration.ofNanos(nanos - now.nanos), byWallClock));
    }

    boolean isBefore(Deadline other) {
        return nanos - other.nanos < 0;
    }

    boolean hasPassed() {
        return nanos - System.nanoTime() <= 0 || wallMs <= System.currentTimeMillis();
    }
}
