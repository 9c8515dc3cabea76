package billingd;

import java.time.Duration;
import java.util.List;
import java.util.Objects;

/** An invoice, and how to charge it. Immutable, so it can be used again and by several threads. */
public final class ChargeRequest {
    private final Json fields;
    private final SearchFunction lookUp;
    private final Lease lease;
    private final Duration reportFor;

    private ChargeRequest(Builder builder) {
        this.fields = builder.fields.copy().put("has_look_up", builder.lookUp != null);
        this.lookUp = builder.lookUp;
        this.lease = builder.lease;
        this.reportFor = builder.reportFor;
    }

    /** One debt must always have the same id. The total, currency and customer are required too. */
    public static Builder builder(String invoiceId) {
        return new Builder(invoiceId);
    }

    /** Your id of the invoice. */
    public String invoiceId() {
        return fields.text("invoice_id");
    }

    /** Returns the fields of a Begin, with the client's settings where this request has none. */
    Json fields(Json defaults) {
        Json all = fields.copy();
        for (String name : List.of("holder", "provider")) {
            if (!all.has(name) && defaults.has(name)) {
                all.put(name, defaults.text(name));
            }
        }
        return all;
    }

    boolean sendsReference() {
        return fields.flag("sends_reference");
    }

    boolean allows(long amountMinor) {
        return !fields.has("at_most_minor") || amountMinor <= fields.number("at_most_minor");
    }

    SearchFunction lookUp() {
        return lookUp;
    }

    Lease lease() {
        return lease;
    }

    Duration reportFor() {
        return reportFor;
    }

    void endLease() {
        if (lease != null) {
            lease.endWithoutLoss("the report of its charge has ended it");
        }
    }

    /** Collects the settings of a charge. Throws at once for a wrong one. */
    public static final class Builder {
        private final Json fields = new Json();
        private SearchFunction lookUp;
        private Lease lease;
        private Duration reportFor = Duration.ofMinutes(5);

        private Builder(String invoiceId) {
            fields.put("invoice_id", Arguments.text("invoiceId", invoiceId));
        }

        /** The whole invoice in the currency's minor unit. One of zero is paid at once. */
        public Builder totalMinor(long totalMinor) {
            fields.put("total_minor", Arguments.notNegative("totalMinor", totalMinor));
            return this;
        }

        /** The ISO 4217 code in upper case. */
        public Builder currency(String currency) {
            fields.put("currency", Arguments.text("currency", currency));
            return this;
        }

        /** Your id of the customer. */
        public Builder customerId(String customerId) {
            fields.put("customer_id", Arguments.text("customerId", customerId));
            return this;
        }

        /** What to charge, if less than the total is due. It must be exactly what is due. */
        public Builder amountMinor(long amountMinor) {
            fields.put("amount_minor", Arguments.amount("amountMinor", amountMinor));
            return this;
        }

        /**
         * In place of {@link #amountMinor}: the total, less the transfers and credit notes that
         * your own code has booked. It may be zero or less. The permission is for what is due, if
         * that is no more. Otherwise the reason is OTHER_AMOUNT.
         */
        public Builder atMostMinor(long atMostMinor) {
            fields.put("at_most_minor", atMostMinor);
            return this;
        }

        /**
         * A number that you raise with each change of the invoice. A higher one corrects the total,
         * and also the customer and the currency while no money is recorded. A lower one gets the
         * reason OUTDATED. Without it, other values than the recorded ones are refused.
         */
        public Builder version(long version) {
            fields.put("version", Arguments.notNegative("version", version));
            return this;
        }

        /** The name that operators see. Default: the client's. */
        public Builder holder(String holder) {
            fields.put("holder", Arguments.text("holder", holder));
            return this;
        }

        /** Your name for the payment provider that you call. Default: the client's. */
        public Builder provider(String provider) {
            fields.put("provider", Arguments.provider(provider));
            return this;
        }

        /** For how long the lease outlasts this process, from 1 to 300 seconds. Default: 30. */
        public Builder ttl(Duration ttl) {
            fields.put("ttl_ms", Arguments.positive("ttl", ttl).toMillis());
            return this;
        }

        /** For how long after the permission you may send. Default: a minute. */
        public Builder sendWindow(Duration sendWindow) {
            fields.put("send_window_ms", Arguments.positive("sendWindow", sendWindow).toMillis());
            return this;
        }

        /**
         * The longest time from sending until the provider's records show the charge. Default: five
         * minutes. Required with a look-up, because a provider's search can lag by 36 hours.
         */
        public Builder inFlight(Duration inFlight) {
            fields.put("in_flight_ms", Arguments.positive("inFlight", inFlight).toMillis());
            return this;
        }

        /**
         * For how long the provider promises to honour an idempotency key. Set it only if you send
         * the key or the reference as one. The next caller then continues an unknown attempt.
         */
        public Builder keysHonoured(Duration time) {
            fields.put("keys_honoured_ms", Arguments.positive("keysHonoured", time).toMillis());
            return this;
        }

        /**
         * Whether you give the provider {@link Permission#reference} in place of the key. Only a
         * caller with the same setting continues the attempt or looks it up.
         */
        public Builder sendsReference(boolean sendsReference) {
            fields.put("sends_reference", sendsReference);
            return this;
        }

        /**
         * Searches the provider for the invoice's payments: before each attempt, while one is open,
         * and to check a new payment. While it fails, nothing is charged.
         *
         * @param inFlight the longest time from sending until the search shows a payment
         */
        public Builder lookUp(Duration inFlight, SearchFunction lookUp) {
            return lookUp(lookUp).inFlight(inFlight);
        }

        /** The same, if you call {@link #inFlight} yourself. */
        public Builder lookUp(SearchFunction lookUp) {
            this.lookUp = Objects.requireNonNull(lookUp, "lookUp");
            return this;
        }

        /** A lease on the invoice that you hold already. The report of the outcome ends it. */
        public Builder lease(Lease lease) {
            String invoiceId = fields.text("invoice_id");
            Arguments.require(
                    lease.invoiceId().equals(invoiceId),
                    "the lease is on " + lease.invoiceId() + ", and not on " + invoiceId);
            fields.put("token", Long.toString(lease.token()));
            this.lease = lease;
            return this;
        }

        /** For how long the report is repeated while no node takes it. Default: five minutes. */
        public Builder reportFor(Duration reportFor) {
            this.reportFor = Arguments.positive("reportFor", reportFor);
            return this;
        }

        /** Throws {@code IllegalArgumentException} if a required setting is missing. */
        public ChargeRequest build() {
            Arguments.requireInvoice(fields);
            Arguments.require(
                    !fields.has("amount_minor") || !fields.has("at_most_minor"),
                    "amountMinor and atMostMinor exclude each other");
            Arguments.require(
                    lookUp == null || fields.has("in_flight_ms"),
                    "lookUp needs inFlight: the longest time until the search shows a payment");
            return new ChargeRequest(this);
        }
    }
}
