//! Finds what a person must look at whatever the status of the invoice is. Changes nothing.

use std::collections::BTreeMap;

use billing_account::{Account, early_returns, keeps_nothing};
use billing_types::order::UncheckedRepeats;
use billing_types::own_payment::EarlyNews;
use billing_types::{PaymentStatus, PersonReason, ReportPayment, rule};

use crate::ledger::money::{has_open_news, step_outside_review};
use crate::ledger::record::{Invoice, Phase};

/// Returns why a person must look at the invoice in any status, even if it is PAID. A review
/// comes first, unless it only waits for the dispute.
pub(crate) fn open_matter(invoice: &Invoice) -> Option<PersonReason> {
    let repeats = repeats_to_check(invoice);
    let finding = invoice
        .extension
        .has_finding
        .filter(|()| !matches!(invoice.phase, Phase::Review(_)));
    let failed_refunds = invoice.extension.failed_refunds.as_ref();
    let has_unrecorded = has_open_news(invoice);
    let account = invoice.has_journal().then(|| invoice.account());
    let sum = account.as_ref().and_then(|account| account.sums.own);
    let is_overpaid = sum.is_some_and(|sum| sum.open < 0);
    let is_one_too_many = invoice.has_pending_payment() && (invoice.is_settled() || is_overpaid);
    has_unrecorded
        .then_some(PersonReason::UnrecordedNews)
        .or(account
            .as_ref()
            .and_then(|account| money_matter(invoice, account)))
        .or(asks_about_early_news(invoice).then_some(PersonReason::Question))
        .or(is_one_too_many.then_some(PersonReason::PendingPayment))
        .or(asks_about_version(invoice).then_some(PersonReason::InvoiceChanged))
        .or(invoice
            .asks_about_look_up()
            .then_some(PersonReason::NoPaymentFound))
        .or(repeats.map(|_| PersonReason::RepeatDiffers))
        .or(finding.map(|()| PersonReason::ReconcileFinding))
        .or(failed_refunds.map(|_| PersonReason::RefundFailed))
        .or(has_late_return(invoice).then_some(PersonReason::LateReturn))
        .or(account.and_then(|account| open_sum_matter(invoice, &account)))
}

/// Returns the reason for the open sum of a PAID or CANCELLED own invoice. Both have one advice.
fn open_sum_matter(invoice: &Invoice, account: &Account) -> Option<PersonReason> {
    let is_open = invoice.is_settled() && account.sums.uncollected() > 0;
    if !is_open || !rule!(PaidInvoiceChangeIsListed) {
        None
    } else if invoice.phase == Phase::Cancelled && account.has_lost_money() {
        Some(PersonReason::LateReturn)
    } else {
        Some(PersonReason::InvoiceChanged)
    }
}

fn money_matter(invoice: &Invoice, account: &Account) -> Option<PersonReason> {
    let is_asked = matches!(invoice.phase, Phase::Review(_))
        && !account.awaits_dispute()
        && !asks_only_about_version(invoice);
    // A FAILED invoice is listed for its own reason.
    let asks_total = invoice.phase != Phase::Failed && asks_for_total(invoice, account);
    let is_asked_early =
        !matches!(invoice.phase, Phase::Review(_)) && step_outside_review(account).is_some();
    if is_asked || asks_total || is_asked_early || account.balance.gap > 0 {
        Some(PersonReason::Question)
    } else if !account.book.open_disputes.is_empty() {
        Some(PersonReason::OpenDispute)
    } else {
        None
    }
}

/// Whether a CANCELLED invoice still lacks money that it had kept, and no person has given that
/// money up.
pub(crate) fn has_late_return(invoice: &Invoice) -> bool {
    invoice.phase == Phase::Cancelled
        && invoice.extension.kept_before_return.is_some_and(|kept| {
            let account = invoice.account();
            account.is_cancelled_by_operator()
                && account.balance.owed < kept.min(account.sums.whole)
        })
}

pub(crate) fn repeats_to_check(invoice: &Invoice) -> Option<&UncheckedRepeats> {
    invoice.extension.repeats.as_ref()?.unchecked.as_ref()
}

/// Whether the question about a version waits until the review has ended, as in release 7.
fn defers_version_question(invoice: &Invoice) -> bool {
    matches!(invoice.phase, Phase::Review(_)) && !invoice.has_one_sum()
}

/// Whether the kept news must not wait for a Begin. It has named an attempt that a restore has
/// lost, a return of money that may be owed, or a payment of a cancelled invoice, for which no Begin
/// will come.
fn asks_about_early_news(invoice: &Invoice) -> bool {
    let Some(kept) = &invoice.extension.early_news else {
        return false;
    };
    let is_paid = || kept.iter().any(|early| has_money_left(&early.news, kept));
    let heard_at = invoice.extension.early_return_at;
    let is_returned = || heard_at.is_some_and(|at| !early_returns(kept, at).is_empty());
    invoice.slot.number_last() > 0
        || if invoice.phase == Phase::Cancelled {
            is_paid()
        } else {
            is_returned()
        }
}

/// Whether this is a success, and the kept news does not show that all of its amount was refunded.
fn has_money_left(news: &ReportPayment, kept: &[EarlyNews]) -> bool {
    let PaymentStatus::Succeeded { amount, .. } = news.status else {
        return false;
    };
    let mut refunds = BTreeMap::new();
    for other in kept
        .iter()
        .filter(|other| other.news.payment == news.payment)
    {
        match &other.news.status {
            PaymentStatus::Refunded(back) => {
                refunds.insert(&back.id, back.amount.get());
            }
            PaymentStatus::Returned(_) | PaymentStatus::Reversed(_) => return true,
            PaymentStatus::Succeeded { .. }
            | PaymentStatus::Pending { .. }
            | PaymentStatus::Failed(_) => {}
        }
    }
    amount.is_none_or(|amount| amount.get() != refunds.values().sum::<u64>())
}

/// Whether a person must decide about a version that does not count. While a payment runs, that
/// question comes after all others: see [`awaits_payment_for_version`].
pub(crate) fn asks_about_version(invoice: &Invoice) -> bool {
    invoice.next_debt().is_some()
        && !defers_version_question(invoice)
        && match invoice.phase {
            Phase::Paid => !invoice.is_version_accepted() && rule!(PaidInvoiceChangeIsListed),
            Phase::Ready | Phase::Failed => !invoice.may_be_charged(),
            Phase::Cancelled => !invoice.is_cancelled(),
            Phase::Review(_) => !invoice.is_version_accepted(),
        }
}

/// Whether a version is the only question besides an excess, whose sum the answer may change.
pub(crate) fn asks_only_about_version(invoice: &Invoice) -> bool {
    asks_about_version(invoice)
        && invoice.unresolved_attempt().is_none()
        && invoice.share_question().is_none()
        && invoice.account().questions.is_empty()
}

/// Whether a version names another customer or currency than the running payment is for.
pub(crate) fn awaits_payment_for_version(invoice: &Invoice) -> bool {
    invoice.next_debt().is_some() && invoice.has_one_sum() && !invoice.is_cancelled()
}

/// Whether a person must state the total: a worker has found no plain history, or the books have
/// differed for an hour.
pub(crate) fn asks_for_total(invoice: &Invoice, account: &Account) -> bool {
    invoice.books().is_some_and(|books| {
        let is_decided = account.book.total.is_some() || keeps_nothing(&account.book);
        !is_decided || (books.has_lasted && invoice.books_differ(account))
    })
}
