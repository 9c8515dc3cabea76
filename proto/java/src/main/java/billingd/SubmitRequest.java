package billingd;

import java.time.Instant;
import java.util.Objects;

/** An invoice for {@link Client#submitOwnInvoice}. Immutable, so it can be used again. */
public final class SubmitRequest {
    private final Json fields;

    private SubmitRequest(Json fields) {
        this.fields = fields;
    }

    /** One debt must always have the same id. The total, currency and customer are required too. */
    public static Builder builder(String invoiceId) {
        return new Builder(invoiceId);
    }

    /** The client's provider may be null. */
    Json fields(String clientsProvider) {
        Json all = fields.copy();
        if (!all.has("provider") && clientsProvider != null) {
            all.put("provider", clientsProvider);
        }
        return all;
    }

    /** Collects the fields of an invoice. Throws at once for a wrong one. */
    public static final class Builder {
        private final Json fields = new Json();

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

        /** As {@link ChargeRequest.Builder#version}. A lower one changes nothing. */
        public Builder version(long version) {
            fields.put("version", Arguments.notNegative("version", version));
            return this;
        }

        /**
         * No attempt begins before this time. Only a higher version moves it. Default: the recorded
         * time, or else at once.
         */
        public Builder dueAt(Instant dueAt) {
            Objects.requireNonNull(dueAt, "dueAt is required");
            fields.put("due_at_unix_ms", Wire.unixMs("dueAt", dueAt));
            return this;
        }

        /** The provider whose {@link Client#run} gets the invoice. Default: the client's. */
        public Builder provider(String provider) {
            fields.put("provider", Arguments.provider(provider));
            return this;
        }

        /** Throws {@code IllegalArgumentException} if a required field is missing. */
        public SubmitRequest build() {
            Arguments.requireInvoice(fields);
            return new SubmitRequest(fields.copy());
        }
    }
}
