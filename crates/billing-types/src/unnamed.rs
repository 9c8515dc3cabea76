//! The questions about payments that name no invoice, or name it and may not count, as a gate writes
//! them into the reason of an attempt. The ledger stores only these words, so they must not change.
//! No rule of the ledger depends on them.

/// The code of an attempt that a gate has ended with such a question.
pub const CODE: &str = "payment_unnamed";

/// The most payments that one question names. That many of Stripe's ids fit into a reason.
pub const PAYMENTS_MAX: usize = 4;

const QUESTION: &str = "the customer has paid the amount due, and named no invoice: ";
const DOUBTFUL_PAYMENT: &str = "a payment names this invoice, but ";
const SEPARATOR: &str = ", ";

/// Returns the reason that asks whether one of these payments has paid the invoice.
#[must_use]
pub fn question(payments: &[&str]) -> String {
    format!("{QUESTION}{}", payments.join(SEPARATOR))
}

/// Returns the payments of a [`question`]. Empty: it is another reason.
#[must_use]
pub fn payments_in(reason: &str) -> Vec<&str> {
    match reason.strip_prefix(QUESTION) {
        Some(payments) => payments.split(SEPARATOR).collect(),
        None => Vec::new(),
    }
}

/// Returns the reason that asks whether this payment counts. `doubt` continues the sentence.
#[must_use]
pub fn doubtful_payment_question(payment: &str, doubt: &str) -> String {
    format!("{DOUBTFUL_PAYMENT}{doubt}: {payment}")
}

/// Returns the payment of a [`doubtful_payment_question`]. None: it is another reason.
#[must_use]
pub fn doubtful_payment(reason: &str) -> Option<&str> {
    let (_, payment) = reason.strip_prefix(DOUBTFUL_PAYMENT)?.split_once(": ")?;
    Some(payment)
}

/// Returns the payments about which the reason asks, whether they name the invoice or none.
#[must_use]
pub fn payments_in_question(reason: &str) -> Vec<&str> {
    doubtful_payment(reason).map_or_else(|| payments_in(reason), |payment| vec![payment])
}
