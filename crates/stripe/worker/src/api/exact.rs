//! Compares a call for an exact amount with the invoice's balance. Pure.
//!
//! Such a call comes from a job that uses Stripe's library. The job records the amount that it has
//! asked for as paid, so no other amount may succeed.

use billing_client::v1::EntryKind;
use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_explain::text::money;
use billing_types::{AmountMinor, AuditEvent, AuditRecord, InvoiceStatus};

use super::charge_call::Debt;
use super::checks::check_open_or_awaits_debt;
use super::error::{ApiError, CallerAdvice, Reason};

/// Warns that a review may come from a debt that was stated too low. For example, a job asks for
/// the 30 that remain after a deposit of 50. Under a debt of 30, 20 look overpaid.
const IN_REVIEW: &str = "the invoice is in review. If the call is for the rest of a larger invoice, \
    refund nothing: send the whole invoice to PUT /v1/invoices/{id}, and repeat this call";

/// Warns that a paid invoice may be only partly paid. For example, a job asks for 40, and the shop
/// has taken 40. Only the merchant's accounts show whether the invoice is 40 or 80.
const MAY_BE_DEPOSIT: &str = "other payments cover this amount, so the invoice is paid and no call \
    charges it. billingd cannot tell whether they are the whole invoice or a deposit";

/// Refuses to take a call's amount as the debt while money waits for that debt. For example, a
/// transfer of 40 waits, and a job asks for 40. A debt of 40 would be paid at once, and could never
/// be raised to 80.
const NEEDS_WHOLE_DEBT: &str = "this call does not say whether its amount is the whole invoice. \
    The debt is the invoice's amount before these entries";

/// Says what a full refund means for the call. A refund never makes an invoice due again, so no
/// retry can charge the old id beside the new one.
const REFUNDED: &str = "the payment was refunded, and billingd does not charge a refunded invoice \
    again. If the customer owes the amount once more, bill it as a new invoice";

/// Returns the debt under which the call continues: the recorded one if entries explain why the
/// call asks for another amount, and otherwise `asked`. Fails if the invoice has entries, and is in
/// REVIEW, or is PENDING or FAILED with another amount due than the call's. Also fails if only
/// payments or credits from outside wait for a debt that is not stated yet, or if the invoice is
/// PAID and the call's amount was refunded.
///
/// For example, an invoice of 80 has a deposit of 30. A call for 50 continues under the debt of 80,
/// and a call for 80 is refused. If the call for 50 has stated the debt itself, 20 are due, so it
/// is refused too.
pub fn debt_for(invoice: &InvoiceFacts, asked: Debt) -> Result<Debt, ApiError> {
    let has_entries = invoice.standing_entries().next().is_some();
    if invoice.awaits_debt() && has_entries && !has_own_payment(invoice) {
        check_open_or_awaits_debt(invoice)?;
        let why = format!("{NEEDS_WHOLE_DEBT}: {}", describe_entries(invoice));
        return Err(ApiError::new(Reason::AmountNotDue, why).advise(CallerAdvice::StateDebt));
    }
    let known = invoice.bill.as_ref().filter(|bill| {
        has_entries && bill.customer == asked.customer && bill.currency == asked.currency
    });
    let Some(known) = known else {
        return Ok(asked);
    };
    match invoice.status {
        Some(InvoiceStatus::Paid) if payment_of(invoice, asked.amount).is_none() => {
            if is_refunded(invoice, asked.amount) {
                Err(refusal(
                    invoice,
                    asked.amount,
                    Reason::PaymentReturned,
                    REFUNDED,
                ))
            } else {
                Ok(asked)
            }
        }
        Some(InvoiceStatus::Pending | InvoiceStatus::Failed)
            if invoice.sums().due != asked.amount.get() =>
        {
            let fact = "another amount is due";
            Err(refusal(invoice, asked.amount, Reason::AmountNotDue, fact))
        }
        Some(InvoiceStatus::Review) => {
            Err(refusal(invoice, asked.amount, Reason::InReview, IN_REVIEW))
        }
        _ => {
            // A newer node may have accepted an amount beyond this version's bounds.
            let amount = AmountMinor::new(known.amount.get())?;
            Ok(Debt { amount, ..asked })
        }
    }
}

/// Whether refunds have given at least this amount back, and the merchant lacks a part of the debt.
/// The refund of a second payment too many leaves the debt covered.
fn is_refunded(invoice: &InvoiceFacts, amount: AmountMinor) -> bool {
    let sums = invoice.sums();
    sums.refunded >= amount.get() && sums.paid.saturating_sub(sums.refunded) < sums.owed
}

/// Fails if billingd has made no payment for the paid invoice, and the other payments have gone back
/// as refunds. The caller would otherwise take the answer for money that has arrived.
pub fn check_other_money_is_kept(
    invoice: &InvoiceFacts,
    asked: AmountMinor,
) -> Result<(), ApiError> {
    if !has_own_payment(invoice) && is_refunded(invoice, asked) {
        return Err(refusal(invoice, asked, Reason::PaymentReturned, REFUNDED));
    }
    Ok(())
}

/// Returns the recorded debt if the ledger would lower it to the call's amount.
pub fn debt_to_lower(invoice: &InvoiceFacts, asked: &Debt) -> Option<Debt> {
    let may_lower = invoice.message().order.as_ref()?.may_lower_debt;
    let known = invoice.bill.as_ref()?;
    let is_lower = known.customer == asked.customer
        && known.currency == asked.currency
        && known.amount > asked.amount;
    (may_lower && is_lower).then(|| Debt {
        amount: known.amount,
        ..asked.clone()
    })
}

/// Whether the invoice's history proves that its debt is the whole invoice, and not the rest after
/// a deposit. Each of these proves it:
///
/// - The debt was stated apart from a charge call, or was corrected.
/// - An attempt got its PaymentIntent or its payment. The search for earlier payments before that
///   has left the debt due.
///
/// Without proof, a job's first call for 40 has stated a debt of 40, even if a deposit has paid
/// another 40 of an invoice of 80.
pub fn is_whole_debt(invoice: &InvoiceFacts, history: &[AuditRecord]) -> bool {
    let is_statement = |record: &&AuditRecord| matches!(record.what, AuditEvent::Submitted { .. });
    let is_stated_apart = history.iter().rfind(is_statement).is_some_and(|stated| {
        let is_its_call = |record: &AuditRecord| {
            record.what == AuditEvent::ChargeRequested && record.at == stated.at
        };
        !history.iter().any(is_its_call)
    });
    let is_proof = |record: &AuditRecord| {
        matches!(
            record.what,
            AuditEvent::Corrected { .. } | AuditEvent::ObjectAttached { .. }
        )
    };
    is_stated_apart || has_own_payment(invoice) || history.iter().any(is_proof)
}

/// Returns the refusal of a call whose invoice is paid, but by no payment of the call's amount. It
/// sends the caller to an operator unless `is_whole`, the result of [`is_whole_debt`].
pub fn paid_otherwise(invoice: &InvoiceFacts, asked: AmountMinor, is_whole: bool) -> ApiError {
    let paid = |fact| refusal(invoice, asked, Reason::AlreadyPaid, fact);
    if is_whole {
        paid("the invoice was paid another way")
    } else {
        paid(MAY_BE_DEPOSIT).advise(CallerAdvice::AskOperator)
    }
}

/// Returns an error that states `fact`, and lists the invoice's sums and entries.
fn refusal(invoice: &InvoiceFacts, asked: AmountMinor, reason: Reason, fact: &str) -> ApiError {
    let amount = |minor: u64| money(minor.into(), invoice.currency_code());
    let why = format!(
        "{fact}. The call asks for {}, the debt of revision {} is {}, and {} are due after: {}",
        amount(asked.get()),
        invoice.revision,
        amount(invoice.bill.as_ref().map_or(0, |bill| bill.amount.get())),
        amount(invoice.sums().due),
        describe_entries(invoice)
    );
    ApiError::new(reason, why)
}

/// Lists the entries that count, as in "transfer tr-1 of 30.00 EUR, payment pi_1 of 10.00 EUR".
fn describe_entries(invoice: &InvoiceFacts) -> String {
    let describe = |entry: &EntryFacts| {
        let kind = entry.kind.as_str_name().trim_start_matches("ENTRY_KIND_");
        let amount = money(entry.amount.into(), entry.currency_code());
        format!("{} {} of {amount}", kind.to_lowercase(), entry.id)
    };
    let described: Vec<String> = invoice.standing_entries().map(describe).collect();
    described.join(", ")
}

/// Returns the newest PaymentIntent that has paid this amount, and has not all gone back. Another
/// program's payment counts only if it is for the whole debt.
///
/// For example, the shop's deposit of 30 on an invoice of 80 does not answer a job's call for 30.
pub fn payment_of(invoice: &InvoiceFacts, amount: AmountMinor) -> Option<&EntryFacts> {
    let debt = invoice.bill.as_ref()?.amount;
    invoice
        .standing_entries()
        .filter(|entry| entry.own || entry.amount == debt.get())
        .filter(|entry| entry.kind == EntryKind::Payment && entry.id.as_str().starts_with("pi_"))
        .rfind(|entry| entry.amount == amount.get() && invoice.kept_minor(entry) > 0)
}

/// Whether billingd has made a payment for the invoice, even one that was disputed or struck since.
fn has_own_payment(invoice: &InvoiceFacts) -> bool {
    invoice.entries.iter().any(|entry| entry.own)
}
