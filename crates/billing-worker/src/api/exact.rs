//! Compares a call for an exact amount with the invoice's balance. Such a caller books the amount
//! that it asked for, so no other amount may succeed. Pure.

use billing_client::v1::{self, EntryKind, InvoiceStatus};
use billing_core::{AmountMinor, AuditRecord, What};

use super::error::{ApiError, NextStep, Reason};
use super::next_step::{Debt, check_callable, due_minor, status, submitted};

/// A job asks for the 30 that remain after a deposit of 50. Under a debt of 30, 20 look overpaid.
const IN_REVIEW: &str = "the invoice is in review. If the call is for the rest of a larger invoice, \
    refund nothing: send the whole invoice to PUT /v1/invoices/{id}, and repeat this call";

/// A job asks for 40, and the shop has taken 40. Only the books show whether the invoice is 40 or 80.
const MAY_BE_DEPOSIT: &str = "other payments cover this amount, so the invoice is paid and no call \
    charges it. billingd cannot tell whether they are the whole invoice or a deposit";

/// A transfer of 40 waits, and a job asks for 40. A debt of 40 would be paid, and is never raised to 80.
const NEEDS_WHOLE_DEBT: &str = "this call does not say whether its amount is the whole invoice. \
    The debt is the invoice's amount before these entries, in minor units";

/// The debt under which the call goes on.
///
/// An invoice of 80 has a deposit of 30. A call for 50 goes on under the debt of 80, and a call for
/// 80 is refused. If the call for 50 has stated the debt itself, 20 are due, so it is refused too.
pub fn debt_for(state: &v1::InvoiceBalance, asked: Debt) -> Result<Debt, ApiError> {
    if state.awaits_debt && entries(state).next().is_some() && !has_own_payment(state) {
        check_callable(state)?;
        let why = format!("{NEEDS_WHOLE_DEBT}: {}", named_entries(state));
        return Err(ApiError::new(Reason::AmountNotDue, why).advise(NextStep::StateDebt));
    }
    let wanted = asked.to_invoice();
    let known = submitted(state)
        .filter(|it| it.customer_id == wanted.customer_id && it.currency == wanted.currency);
    let Some(known) = known.filter(|_| entries(state).next().is_some()) else {
        return Ok(asked);
    };
    match status(state) {
        InvoiceStatus::Paid if payment_of(state, asked.amount).is_none() => Ok(asked),
        InvoiceStatus::Pending | InvoiceStatus::Failed
            if due_minor(state) != wanted.amount_minor =>
        {
            let fact = "another amount is due";
            Err(refusal(state, asked.amount, Reason::AmountNotDue, fact))
        }
        InvoiceStatus::Review => Err(refusal(state, asked.amount, Reason::InReview, IN_REVIEW)),
        _ => {
            let amount = AmountMinor::new(known.amount_minor.unsigned_abs())?;
            Ok(Debt { amount, ..asked })
        }
    }
}

/// Whether the invoice's history shows that its debt is no rest after a deposit.
///
/// A job's first call for 40 states a debt of 40, also if a deposit has paid another 40 of 80. The
/// debt is the whole invoice if it was stated apart from a charge call, or corrected. It is also
/// owed in full if an attempt got its object or its payment, because the look before that has left
/// it due.
pub fn is_whole_debt(state: &v1::InvoiceBalance, history: &[AuditRecord]) -> bool {
    let is_statement = |it: &&AuditRecord| matches!(it.what, What::Submitted { .. });
    let is_stated_apart = history.iter().rfind(is_statement).is_some_and(|stated| {
        let is_its_call = |it: &AuditRecord| it.what == What::ChargeRequested && it.at == stated.at;
        !history.iter().any(is_its_call)
    });
    let is_proof = |it: &AuditRecord| {
        matches!(
            it.what,
            What::Corrected { .. } | What::ObjectAttached { .. }
        )
    };
    is_stated_apart || has_own_payment(state) || history.iter().any(is_proof)
}

/// The refusal of a call whose invoice is paid, but not by a payment that the call may book.
pub fn paid_otherwise(state: &v1::InvoiceBalance, asked: AmountMinor, is_whole: bool) -> ApiError {
    let paid = |fact| refusal(state, asked, Reason::AlreadyPaid, fact);
    match is_whole {
        true => paid("the invoice was paid another way"),
        false => paid(MAY_BE_DEPOSIT).advise(NextStep::AskOperator),
    }
}

/// Names the sums and all entries.
fn refusal(state: &v1::InvoiceBalance, asked: AmountMinor, reason: Reason, fact: &str) -> ApiError {
    let why = format!(
        "{fact}. In minor units, the call asks for {}, the debt of revision {} is {}, and {} are due after: {}",
        asked.get(),
        state.revision,
        submitted(state).map_or(0, |it| it.amount_minor),
        due_minor(state),
        named_entries(state)
    );
    ApiError::new(reason, why)
}

fn named_entries(state: &v1::InvoiceBalance) -> String {
    let named = entries(state).map(|entry| {
        let kind = entry.kind().as_str_name().trim_start_matches("ENTRY_KIND_");
        format!(
            "{} {} of {}",
            kind.to_lowercase(),
            entry.entry_id,
            entry.amount_minor
        )
    });
    Vec::from_iter(named).join(", ")
}

/// The newest PaymentIntent that has paid this amount. Another program's payment counts only if it
/// is for the whole debt: the shop's deposit of 30 on an invoice of 80 is no job's payment of 30.
pub fn payment_of(state: &v1::InvoiceBalance, amount: AmountMinor) -> Option<&v1::Entry> {
    let debt_minor = submitted(state)?.amount_minor;
    entries(state)
        .filter(|it| it.own || it.amount_minor == debt_minor)
        .filter(|it| it.kind() == EntryKind::Payment && it.entry_id.starts_with("pi_"))
        .rfind(|it| it.amount_minor == amount.get().cast_signed())
}

/// Also one that was disputed or struck since.
fn has_own_payment(state: &v1::InvoiceBalance) -> bool {
    let mut all = state.balance.iter().flat_map(|balance| &balance.entries);
    all.any(|entry| entry.own)
}

fn entries(state: &v1::InvoiceBalance) -> impl DoubleEndedIterator<Item = &v1::Entry> {
    let all = state.balance.iter().flat_map(|balance| &balance.entries);
    all.filter(|entry| !entry.struck)
}
