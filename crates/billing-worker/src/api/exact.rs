//! Compares a call for an exact amount with the invoice's balance. Such a caller books the amount
//! that it asked for, so no other amount may succeed. Pure.

use billing_client::v1::{self, EntryKind, InvoiceStatus};
use billing_core::AmountMinor;

use super::error::{ApiError, Reason};
use super::next_step::{Debt, due_minor, status, submitted};

/// A job asks for the 30 that remain after a deposit of 50. Under a debt of 30, 20 look overpaid.
const IN_REVIEW: &str = "the invoice is in review. If the call is for the rest of a larger invoice, \
    refund nothing: send the whole invoice to PUT /v1/invoices/{id}, and have an operator retry it";

/// The debt under which the call goes on.
///
/// An invoice of 80 has a deposit of 30. A call for 50 goes on under the debt of 80, and a call for
/// 80 is refused. If the call for 50 has stated the debt itself, 20 are due, so it is refused too.
pub fn debt_for(state: &v1::InvoiceBalance, asked: Debt) -> Result<Debt, ApiError> {
    let wanted = asked.to_invoice();
    let known = submitted(state)
        .filter(|it| it.customer_id == wanted.customer_id && it.currency == wanted.currency);
    let Some(known) = known.filter(|_| entries(state).next().is_some()) else {
        return Ok(asked);
    };
    let (reason, fact) = match status(state) {
        InvoiceStatus::Paid if payment_of(state, asked.amount).is_none() => {
            if known.amount_minor != wanted.amount_minor {
                return Ok(asked);
            }
            (Reason::AlreadyPaid, "the invoice was paid another way")
        }
        InvoiceStatus::Pending | InvoiceStatus::Failed
            if due_minor(state) != wanted.amount_minor =>
        {
            (Reason::AmountNotDue, "another amount is due")
        }
        InvoiceStatus::Review => (Reason::InReview, IN_REVIEW),
        _ => {
            let amount = AmountMinor::new(known.amount_minor.unsigned_abs())?;
            return Ok(Debt { amount, ..asked });
        }
    };
    let named = entries(state).map(|entry| {
        let kind = entry.kind().as_str_name().trim_start_matches("ENTRY_KIND_");
        format!(
            "{} {} of {}",
            kind.to_lowercase(),
            entry.entry_id,
            entry.amount_minor
        )
    });
    let why = format!(
        "{fact}. In minor units, the call asks for {}, the debt of revision {} is {}, and {} are due after: {}",
        wanted.amount_minor,
        state.revision,
        known.amount_minor,
        due_minor(state),
        Vec::from_iter(named).join(", ")
    );
    Err(ApiError::new(reason, why))
}

/// The newest PaymentIntent that has paid this amount. Another program's payment counts only if it
/// is for the whole debt: the shop's deposit of 30 on an invoice of 80 is no job's payment of 30.
pub fn payment_of(state: &v1::InvoiceBalance, amount: AmountMinor) -> Option<&str> {
    let debt_minor = submitted(state)?.amount_minor;
    entries(state)
        .filter(|it| it.own || it.amount_minor == debt_minor)
        .filter(|it| it.kind() == EntryKind::Payment && it.entry_id.starts_with("pi_"))
        .rfind(|it| it.amount_minor == amount.get().cast_signed())
        .map(|it| it.entry_id.as_str())
}

fn entries(state: &v1::InvoiceBalance) -> impl DoubleEndedIterator<Item = &v1::Entry> {
    let all = state.balance.iter().flat_map(|balance| &balance.entries);
    all.filter(|entry| !entry.struck)
}
