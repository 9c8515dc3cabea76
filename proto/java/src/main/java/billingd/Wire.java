package billingd;

import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Objects;
import java.util.regex.Pattern;

/** Converts outcomes, news and states to and from the JSON of docs/reference/http-leases.md. */
final class Wire {
    /** The ledger keeps no more of any text, and a node refuses a huge request. */
    private static final int TEXT_LENGTH_MAX = 1024;

    private static final Pattern HALF_A_PAIR = Pattern.compile("\\p{Cs}");

    private static final long WAIT_MS_MAX = Duration.ofDays(31).toMillis();

    /** Unix seconds that are taken for milliseconds give 1970, so new news would count as old. */
    private static final Instant DATE_MIN = Instant.EPOCH.plus(Duration.ofDays(365));

    private Wire() {}

    /** Money may have moved, so this refuses no field. A {@link Failed} must come as a decline. */
    static Json outcome(SendOutcome outcome) {
        if (outcome instanceof Charged charged) {
            return charged(charged).put("outcome", "charged");
        }
        if (outcome instanceof Pending pending) {
            return pending(pending).put("outcome", "pending");
        }
        if (outcome instanceof Declined declined) {
            return decline(declined.code(), declined.retryIn(), declined.never())
                    .put("outcome", "declined");
        }
        if (outcome instanceof NotSent notSent) {
            return new Json()
                    .put("outcome", "not_sent")
                    .put("detail", text(notSent.detail()))
                    .put("retry_in_ms", waitMs(notSent.retryIn()));
        }
        if (outcome instanceof NoAnswer noAnswer) {
            return new Json().put("outcome", "no_answer").put("detail", text(noAnswer.detail()));
        }
        Unknown unknown = (Unknown) outcome;
        return new Json().put("outcome", "unknown").put("detail", text(unknown.detail()));
    }

    static Json answer(LookUpAnswer found) {
        if (found instanceof AllFound all) {
            var entries = all.found().stream().map(Wire::entry).toList();
            return new Json().put("answer", "all").put("found", entries);
        }
        if (found instanceof NoPayment) {
            return new Json().put("answer", "no_payment");
        }
        if (found instanceof Charged charged) {
            return checked(charged).put("answer", "charged");
        }
        if (found instanceof Pending pending) {
            return pending(pending).put("answer", "pending");
        }
        if (found instanceof Returned back) {
            return moneyBack(back, back.returnId(), back.amountMinor()).put("answer", "returned");
        }
        if (found instanceof Refunded back) {
            return moneyBack(back, back.refundId(), back.amountMinor()).put("answer", "refunded");
        }
        return failed((Failed) found).put("answer", "failed");
    }

    /** Throws for a wrong field, because a list that lacks a payment would permit a second one. */
    private static Json entry(Found found) {
        return status(Objects.requireNonNull(found.status(), "status is required"))
                .put("reference", text(found.reference()))
                .put("at_unix_ms", dateOf(found.status(), found.at()))
                .put("customer_id", text(found.customerId()))
                .put("purpose", found.purpose() == null ? null : purpose(found.purpose()));
    }

    static Json news(String invoiceId, PaymentEvent news, String reference, Instant at) {
        return status(news)
                .put("invoice_id", Arguments.text("invoiceId", invoiceId))
                .put("reference", text(reference))
                .put("at_unix_ms", dateOf(news, at));
    }

    static String purpose(RefundPurpose purpose) {
        return switch (purpose) {
            case GOODWILL -> "goodwill";
            case OVERPAYMENT -> "overpayment";
        };
    }

    static Json day(PaymentDay day) {
        return new Json()
                .put("first_unix_ms", day.first().toEpochMilli())
                .put("last_unix_ms", day.last().toEpochMilli());
    }

    /**
     * No look-up brings a return, a refund or a reversal of a paid invoice again, so a wrong date
     * is only logged and left out there.
     */
    private static Long dateOf(PaymentEvent news, Instant at) {
        if (at == null || at.isAfter(DATE_MIN) || news instanceof PaymentStatus) {
            return unixMs(at);
        }
        Log.warn("news is reported without its date %s: check its unit", at);
        return null;
    }

    private static Json status(PaymentEvent news) {
        Objects.requireNonNull(news.paymentId(), "paymentId is required");
        if (news instanceof Charged charged) {
            return checked(charged).put("status", "succeeded");
        }
        if (news instanceof Pending pending) {
            return pending(pending).put("status", "pending");
        }
        if (news instanceof Failed failed) {
            return failed(failed).put("status", "failed");
        }
        if (news instanceof Returned back) {
            return moneyBack(back, back.returnId(), back.amountMinor()).put("status", "returned");
        }
        if (news instanceof Reversed reversed) {
            return payment(reversed)
                    .put("id", requiredId("reversedId", reversed.reversedId()))
                    .put("status", "reversed");
        }
        Refunded back = (Refunded) news;
        return moneyBack(back, back.refundId(), back.amountMinor()).put("status", "refunded");
    }

    /** Reads the field "state" of a response. */
    static ChargeState state(Json response) {
        Json state = response.object("state");
        ChargeReason reason = Arrays.stream(ChargeReason.values())
                .filter(known -> known.name().equalsIgnoreCase(state.text("reason")))
                .findAny()
                .orElse(ChargeReason.UNSPECIFIED);
        return new ChargeState(
                reason,
                state.text("message"),
                state.duration("wait_ms"),
                state.text("holder"),
                state.text("key"),
                state.text("reference"),
                state.text("payment_id"),
                state.number("due_minor"),
                state.number("total_minor"));
    }

    static OwnInvoice invoice(Json invoice) {
        return new OwnInvoice(
                invoice.text("invoice_id"),
                state(invoice),
                invoice.number("total_minor"),
                invoice.text("currency"),
                invoice.text("customer_id"),
                invoice.has("version") ? invoice.number("version") : null,
                invoice.number("credited_minor"),
                invoice.number("paid_minor"),
                invoice.number("refunded_minor"),
                invoice.number("returned_minor"),
                invoice.number("due_minor"),
                invoice.flag("needs_person"));
    }

    /** Shortens a provider's text, and replaces broken Unicode. */
    static String text(String text) {
        if (text == null) {
            return null;
        }
        return HALF_A_PAIR.matcher(shortened(text)).replaceAll("\uFFFD");
    }

    /**
     * Shortens the id of a payment, a return or a refund. Half a surrogate pair becomes its escape,
     * because a node takes an id with a replacement character for none, and then refuses news about
     * it. Returns null for an id that is missing or empty.
     */
    static String id(String id) {
        if (id == null || id.isEmpty()) {
            return null;
        }
        return HALF_A_PAIR
                .matcher(shortened(id))
                .replaceAll(half -> "\\\\u" + Integer.toHexString(half.group().charAt(0)));
    }

    private static String requiredId(String name, String id) {
        return id(Objects.requireNonNull(id, name + " is required"));
    }

    private static String shortened(String text) {
        return text.substring(0, Math.min(text.length(), TEXT_LENGTH_MAX));
    }

    static Long unixMs(Instant at) {
        return unixMs("at", at);
    }

    static Long unixMs(String name, Instant at) {
        if (at == null) {
            return null;
        }
        Arguments.require(at.isAfter(DATE_MIN), name + " must be after 1970: check its unit");
        return at.toEpochMilli();
    }

    private static Json charged(Charged charged) {
        return payment(charged)
                .put("amount_minor", charged.amountMinor())
                .put("currency", text(charged.currency()));
    }

    private static Json checked(Charged charged) {
        if (charged.amountMinor() != null) {
            Arguments.amount("amountMinor", charged.amountMinor());
        }
        return charged(charged);
    }

    private static Json pending(Pending pending) {
        return payment(pending)
                .put("expected_in_ms", waitMs(pending.expectedIn()))
                .put("currency", text(pending.currency()));
    }

    private static Json failed(Failed failed) {
        return decline(failed.code(), failed.retryIn(), failed.never())
                .put("payment_id", id(failed.paymentId()));
    }

    private static Json decline(String code, Duration retryIn, boolean never) {
        return new Json()
                .put("code", text(code))
                .put("retry_in_ms", waitMs(retryIn))
                .put("never", never);
    }

    private static Json moneyBack(PaymentEvent news, String id, long amountMinor) {
        return payment(news)
                .put("id", requiredId("the id of the return or the refund", id))
                .put("amount_minor", Arguments.amount("amountMinor", amountMinor));
    }

    private static Json payment(PaymentEvent news) {
        return new Json().put("payment_id", id(news.paymentId()));
    }

    private static Long waitMs(Duration wait) {
        if (wait == null) {
            return null;
        }
        return Math.max(1, Math.min(Deadline.capped(wait).toMillis(), WAIT_MS_MAX));
    }
}
