//! The refusals that follow from an invoice alone, and that several calls share. Pure.

use billing_client::v1;
use billing_explain::facts::InvoiceFacts;
use billing_explain::text::customer_name;
use billing_types::{InvoiceStatus, Money, Owner, StopReason};

use super::charge_call::Debt;
use super::error::{ApiError, CallerAdvice, Reason};

/// Whether the invoice is postponed because a payment is running at the provider, and a restore has
/// lost that payment's attempt.
pub fn waits_for_lost_payment(invoice: &InvoiceFacts) -> bool {
    invoice.next_attempt_in_ms > 0 && invoice.stop_reason == Some(StopReason::PaymentRunning)
}

/// Fails for an invoice that its application charges itself, in any status.
pub fn check_no_own_charges(invoice: &InvoiceFacts) -> Result<(), ApiError> {
    if invoice.has_own_charges() {
        let why = "an application charges this invoice itself, with Begin and Finish, so no worker \
                   charges it or offers a payment form";
        return Err(ApiError::new(Reason::OwnCharge, why));
    }
    Ok(())
}

/// Fails for an invoice that is cancelled or in review.
pub fn check_open(invoice: &InvoiceFacts) -> Result<(), ApiError> {
    match invoice.status {
        Some(InvoiceStatus::Cancelled) => {
            Err(ApiError::new(Reason::Cancelled, "the invoice is cancelled"))
        }
        Some(InvoiceStatus::Review) => {
            let why = format!("the invoice is in review: {}", invoice.note);
            Err(ApiError::new(Reason::InReview, why))
        }
        _ => Ok(()),
    }
}

/// Fails during the hour in which nothing is charged, after an operator's undo or correction has
/// made money due. An attempt that is open already goes on.
pub fn check_grace_is_over(invoice: &InvoiceFacts) -> Result<(), ApiError> {
    let journal = invoice.message().journal.as_ref();
    let grace_ms = journal.map_or(0, |journal| journal.grace_ms);
    let is_open = matches!(
        invoice.status,
        Some(InvoiceStatus::Pending | InvoiceStatus::Failed)
    );
    if grace_ms == 0 || !is_open || invoice.open_attempt.is_some() {
        return Ok(());
    }
    let why = format!(
        "nothing is charged yet: an operator has undone or corrected something on this invoice, and has {} more minutes to finish",
        grace_ms.div_ceil(60_000)
    );
    Err(ApiError {
        retry_in_ms: Some(grace_ms),
        ..ApiError::new(Reason::NotDue, why)
    })
}

/// As [`check_open`], but accepts an invoice in review whose debt is not stated yet.
///
/// For example, 30 have come for an id that was cancelled before its debt was stated. That review
/// waits for a call to state the debt.
pub fn check_open_or_awaits_debt(invoice: &InvoiceFacts) -> Result<(), ApiError> {
    if invoice.status == Some(InvoiceStatus::Review) && invoice.awaits_debt() {
        return Ok(());
    }
    check_open(invoice)
}

/// Fails if `account` is live, and the invoice has a payment or an open attempt in test mode. A
/// test run on the same ledger must not make a live worker answer "paid".
pub fn check_mode(invoice: &InvoiceFacts, account: &v1::ProviderAccount) -> Result<(), ApiError> {
    let has_test_entry = invoice.standing_entries().any(|entry| entry.test);
    let has_test_attempt = invoice
        .open_attempt
        .as_ref()
        .and_then(|attempt| attempt.account.as_ref())
        .is_some_and(|used| !used.live);
    if account.live && (has_test_entry || has_test_attempt) {
        let why = "the invoice was charged in test mode, so no money has moved";
        return Err(ApiError::new(Reason::OtherAccount, why).advise(CallerAdvice::AskOperator));
    }
    Ok(())
}

/// Fails if the ledger has another amount, currency or customer for the invoice than `debt`.
/// Succeeds if it has no debt yet. The error advises a correction only where one is safe.
pub fn check_same_debt(invoice: &InvoiceFacts, debt: &Debt) -> Result<(), ApiError> {
    let Some(known) = &invoice.bill else {
        return Ok(());
    };
    let other_customer = known.customer != debt.customer;
    let only_amount = !other_customer && known.currency == debt.currency;
    if only_amount && known.amount == debt.amount {
        return Ok(());
    }
    let has_entries = !invoice.entries.is_empty();
    let has_gap = invoice.sums().gap > 0;
    let (fact, advice) = match (invoice.owner, invoice.status) {
        (Some(Owner::Source), _) => ("comes from a table", CallerAdvice::LeaveToTable),
        // A shortfall after a restore can be a lost correction: we charged 60 of 80, and the
        // restore has lost the correction to 60.
        _ if has_gap && only_amount => ("has a gap", CallerAdvice::CorrectDebt),
        // If 80 are paid and the call says 85, only a person can tell a late fee from a call that
        // was made before a discount.
        (_, Some(InvoiceStatus::Paid)) => ("is paid", CallerAdvice::AskOperator),
        (_, Some(InvoiceStatus::Cancelled)) => ("is cancelled", CallerAdvice::AskOperator),
        // The operator's file and the application may use the same id for different invoices.
        (Some(Owner::Operator), _) if other_customer => {
            ("comes from a file", CallerAdvice::AskOperator)
        }
        _ if has_entries && !only_amount => ("has payments or credits", CallerAdvice::AskOperator),
        _ => ("is open", CallerAdvice::CorrectDebt),
    };
    let why = format!(
        "the invoice {fact}, and its debt is {} of customer {}, revision {}",
        Money::new(known.amount.get(), known.currency),
        customer_name(known.customer.as_str()),
        invoice.revision
    );
    Err(ApiError::new(Reason::InvoiceDiffers, why).advise(advice))
}
