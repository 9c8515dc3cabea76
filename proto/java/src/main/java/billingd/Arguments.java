package billingd;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Objects;

/** Refuses wrong arguments before anything is sent. The ledger checks the rest. */
final class Arguments {
    private static final Duration WAIT_MAX = Duration.ofMinutes(1);

    private Arguments() {}

    static void require(boolean condition, String message) {
        if (!condition) {
            throw new IllegalArgumentException(message);
        }
    }

    /** Refuses half of a surrogate pair, because Java would send it as "?" and so merge two ids. */
    static String text(String name, String text) {
        Objects.requireNonNull(text, name + " is required");
        require(StandardCharsets.UTF_8.newEncoder().canEncode(text), name + " is no Unicode text");
        return text;
    }

    /** Refuses an empty name, because the cluster would take it for none. */
    static String provider(String name) {
        require(
                text("provider", name).matches("[!-~]{1,64}"),
                "provider must be 1 to 64 printable ASCII characters without spaces");
        return name;
    }

    static long amount(String name, long amount) {
        require(amount > 0, name + " must be above zero: " + amount);
        return amount;
    }

    static long notNegative(String name, long number) {
        require(number >= 0, name + " must not be negative: " + number);
        return number;
    }

    static void requireInvoice(Json fields) {
        require(fields.has("total_minor"), "totalMinor is required");
        require(fields.has("currency"), "currency is required");
        require(fields.has("customer_id"), "customerId is required");
    }

    /** A wait for events or for due invoices. */
    static void waitTime(Duration wait) {
        Objects.requireNonNull(wait, "waitTime is required");
        require(
                !wait.isNegative() && wait.compareTo(WAIT_MAX) <= 0,
                "waitTime must be from zero to a minute: " + wait);
    }

    /** Refuses zero too, because the cluster would take it for its default. */
    static Duration positive(String name, Duration time) {
        Objects.requireNonNull(time, name + " is required");
        require(Deadline.capped(time).toMillis() > 0, name + " must be at least 1 ms: " + time);
        return Deadline.capped(time);
    }
}
