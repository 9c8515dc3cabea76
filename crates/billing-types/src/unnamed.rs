//! The question about payments that name no invoice, as a gate writes it into the reason of an
//! attempt. The ledger stores only these words, so they must not change. No rule of the ledger
//! depends on them.

/// The code of an attempt that a gate has ended with this question.
pub const CODE: &str = "payment_unnamed";

/// The most payments that one question names. That many of Stripe's ids fit into a reason.
pub const PAYMENTS_MAX: usize = 4;

const QUESTION: &str = "the customer has paid the amount due, and named no invoice: ";
const SEPARATOR: &str = ", ";

/// Returns the reason that asks whether one of these payments has paid the invoice.
#[must_use]
pub fn question(payments: &[&str]) -> String {
    format!("{QUESTION}{}", payments.join(SEPARATOR))
}

/// Returns the payments about which the reason asks. Empty: it is another reason.
#[must_use]
pub fn payments_in(reason: &str) -> Vec<&str> {
    match reason.strip_prefix(QUESTION) {
        Some(payments) => payments.split(SEPARATOR).collect(),
        None => Vec::new(),
    }
}
