//! Records one status that a look-up has found, as news. A look-up shows the same statuses again and
//! again, so one that the ledger knows must change nothing.

use billing_account::Line;
use billing_leases::Attempt;
use billing_types::{
    AttemptNumber, ClusterTime, Detail, Found, IdempotencyKey, LostEntries, PaymentStatus,
    Reference, Rejection, ReportNews, ReportPayment, rule,
};

use crate::ledger::money::{dates_of_return, has_assumed_date};
use crate::ledger::own_charge::payment::news::{Sighting, named_attempt, record_sighting};
use crate::ledger::own_charge::payment::pending::keep_final_failure;
use crate::ledger::own_charge::payment::tracked::{
    Report, Source, attempt_of, entry_of, has_failed_before, holds_entry, is_unresolved, loss_of,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// The question that a look-up has answered.
pub(super) struct Search<'a> {
    pub key: &'a IdempotencyKey,
    pub asked_at: ClusterTime,
    /// The invoice was as at the ticket when the answer came.
    pub is_current: bool,
    /// It checks a payment after its time in flight.
    pub is_check: bool,
    /// The highest attempt number that was used when the answer came.
    pub number_last: u32,
    /// The answer, if it is a list.
    pub all: &'a [Found],
}

/// What an answer shows of the asked key. A later variant outranks an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shown {
    NoPayment,
    /// The key has a payment that the ledger knows from another attempt, or the ledger could not
    /// record all of the answer.
    Unclear,
    /// A payment that runs or has paid.
    Payment,
}

/// Returns the statuses that count, in the order in which to record them: the payments that have only
/// failed, the other payments, and the money that has gone back with what has followed, each by date.
pub(super) fn ranked(all: &[Found]) -> Vec<&Found> {
    if !rule!(ListIsRanked) {
        return all.iter().collect();
    }
    let mut ranked: Vec<&Found> = all
        .iter()
        .filter(|found| !is_outranked(found, all))
        .collect();
    ranked.sort_by_cached_key(|found| {
        let has_only_failed = statuses_of(found, all).all(|same| is_failure(&same.status));
        let follows_return = statuses_of(found, all)
            .any(|same| matches!(same.status, PaymentStatus::Returned(_)) && is_later(found, same));
        let comes_last = follows_return || is_money_back(&found.status);
        (!has_only_failed, comes_last, found.at)
    });
    ranked
}

fn statuses_of<'a>(found: &'a Found, all: &'a [Found]) -> impl Iterator<Item = &'a Found> {
    all.iter().filter(|other| other.payment == found.payment)
}

/// Whether another status of the same payment makes this one obsolete.
fn is_outranked(found: &Found, all: &[Found]) -> bool {
    use PaymentStatus::{Failed, Pending, Returned, Succeeded};
    let was_returned = statuses_of(found, all).any(|other| matches!(other.status, Returned(_)));
    statuses_of(found, all).any(|other| match (&found.status, &other.status) {
        // The provider may have presented it again.
        (Pending { .. }, Succeeded { .. }) if was_returned => is_later(other, found),
        (Succeeded { .. }, Pending { .. }) if was_returned => found.at.is_none(),
        (Pending { .. } | Failed(_), Succeeded { .. }) | (Failed(_), Pending { .. }) => {
            !is_later(found, other)
        }
        (Pending { .. }, Failed(_)) => is_later(other, found),
        _ => false,
    })
}

fn is_later(one: &Found, other: &Found) -> bool {
    other.at.is_some() && one.at > other.at
}

fn is_failure(status: &PaymentStatus) -> bool {
    matches!(status, PaymentStatus::Failed(_))
}

fn is_money_back(status: &PaymentStatus) -> bool {
    matches!(
        status,
        PaymentStatus::Returned(_) | PaymentStatus::Refunded(_) | PaymentStatus::Reversed(_)
    )
}

/// Records the status if it is news, and returns what it shows of the asked key. `is_for_key`: it is
/// the look-up's only answer, and so has that key.
pub(super) fn record_found(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    search: &Search<'_>,
    found: &Found,
    is_for_key: bool,
) -> Result<Shown, Rejection> {
    let payment = &invoice.first_id_of(&found.payment).clone();
    let report = news_of(invoice, search, found, is_for_key);
    let named = named_attempt(cx, invoice, &report.news);
    let is_own = |number: &AttemptNumber| invoice.attempt(*number).and_then(Attempt::own).is_some();
    let attempt = attempt_of(invoice, payment).or(named.filter(is_own));
    let is_failure = is_failure(&found.status);
    let lost = named
        .filter(|number| number.get() > search.number_last)
        .filter(|_| !is_failure || rule!(KnownReferenceIsUsedUp));

    if let Some(source) = source_of(invoice, search, found, attempt, lost.is_some()) {
        // Money of a lost attempt counts like a payment from elsewhere, because its amount is unknown.
        let has_no_money = is_failure || matches!(found.status, PaymentStatus::Pending { .. });
        let sighting = Sighting {
            source,
            attempt: attempt.or(lost.filter(|_| has_no_money)),
            is_unstated: attempt.or(named).is_none() && !states_debt(invoice, found),
        };
        record_sighting(cx, invoice, &report, sighting)?;
    } else if let PaymentStatus::Failed(failure) = &found.status {
        let report = Report::new(payment, attempt, Source::LookUp(search.asked_at));
        keep_final_failure(cx, invoice, report, failure);
    }
    if let Some(number) = lost {
        invoice.change().slot.use_up_number(number);
        if !is_failure && rule!(LostEntriesAreShown) {
            note_lost_entries(cx, invoice, number);
        }
    }
    let asked = search.key.number;
    // Some searches show a returned payment as failed.
    if is_failure && invoice.payment_of_attempt(asked) != Some(&entry_of(invoice, payment)) {
        Ok(Shown::NoPayment)
    } else if attempt.or(named) == Some(asked) {
        Ok(Shown::Payment)
    } else if named == Some(asked) && is_unresolved(invoice, named) {
        Ok(Shown::Unclear)
    } else {
        Ok(Shown::NoPayment)
    }
}

/// Builds the news of a status. The only answer has the asked key, unless no attempt has that key
/// and the payment is known. A search by the invoice's id would else use up one number after another.
fn news_of(invoice: &Invoice, search: &Search<'_>, found: &Found, is_for_key: bool) -> ReportNews {
    let has_begun = search.key.number.get() <= search.number_last;
    let reference = if is_for_key && (has_begun || !is_known(invoice, &found.payment)) {
        Detail::new(&search.key.to_string()).ok()
    } else {
        found.reference.clone()
    };
    // A payment that is presented again may keep the date of its first presentation.
    let is_pending = matches!(found.status, PaymentStatus::Pending { .. });
    ReportNews {
        news: ReportPayment {
            invoice: invoice.id.clone(),
            payment: found.payment.clone(),
            reference,
            at: found.at.filter(|_| !is_pending),
            is_checked: false,
            evidence: None,
            status: found.status.clone(),
        },
        day: None,
        purpose: found.purpose,
        pending_currency: found.pending_currency,
    }
}

fn is_known(invoice: &Invoice, id: &Reference) -> bool {
    let id = invoice.first_id_of(id);
    let mut failed = invoice.extension.failed_ids.iter().flatten();
    invoice.has_charge(&entry_of(invoice, id))
        || invoice.tracked(id).is_some()
        || failed.any(|failed| failed == id)
}

/// Returns as whose word the status counts, or None if it is no news. The table in
/// docs/internals/look-ups.md has the same rows.
fn source_of(
    invoice: &Invoice,
    search: &Search<'_>,
    found: &Found,
    attempt: Option<AttemptNumber>,
    is_lost: bool,
) -> Option<Source> {
    let id = invoice.first_id_of(&found.payment);
    let entry = entry_of(invoice, id);
    let is_recorded = invoice.has_charge(&entry);
    let is_awaited = invoice.is_pending(id) || is_unresolved(invoice, attempt);
    let is_lost_money = loss_of(invoice, id).is_some();
    let look_up = Source::LookUp(search.asked_at);
    let is_news = match &found.status {
        PaymentStatus::Succeeded { .. } if !is_recorded => true,
        PaymentStatus::Succeeded { .. }
            if is_lost_money && is_success_after_loss(invoice, search, found) =>
        {
            true
        }
        PaymentStatus::Succeeded { .. } if is_lost_money && found.at.is_some() => false,
        PaymentStatus::Succeeded { .. } if is_awaited => search.is_current,
        PaymentStatus::Succeeded { .. } if found.at.is_some() => search.is_check,
        PaymentStatus::Succeeded { .. } => !rule!(UndatedSuccessIsNoNews),

        PaymentStatus::Pending { .. } if !is_recorded && invoice.tracked(id).is_none() => true,
        PaymentStatus::Pending { .. } if is_awaited => search.is_current,
        // The payment has ended, so the search lags, or the provider has presented it again.
        PaymentStatus::Pending { .. } => {
            let may_block = invoice.unresolved_attempt().is_none() && !holds_entry(invoice, &entry);
            return (search.is_current && may_block).then_some(Source::News);
        }

        PaymentStatus::Failed(_) if invoice.is_pending(id) => search.is_current,
        PaymentStatus::Failed(_) if holds_entry(invoice, &entry) => {
            let paid_at = invoice.account().book.line(&entry).and_then(Line::at);
            (search.is_check || found.at > paid_at) && !has_failed_before(invoice, id)
        }
        PaymentStatus::Failed(_) => is_lost,

        PaymentStatus::Returned(back) | PaymentStatus::Refunded(back) => {
            let is_new = invoice.account().book.line(&back.id).is_none();
            let is_open = is_unresolved(invoice, attempt);
            return (is_new || is_open || found.at.is_some()).then_some(Source::News);
        }
        PaymentStatus::Reversed(back) => {
            let is_new = dates_of_return(invoice, back).reversed.is_none();
            return (is_new || found.at.is_some()).then_some(Source::News);
        }
    };
    is_news.then_some(look_up)
}

/// Whether the success of a returned or struck payment may be money that the ledger does not count.
/// Where no date tells, it is so once, and a person's answer then holds.
fn is_success_after_loss(invoice: &Invoice, search: &Search<'_>, found: &Found) -> bool {
    let id = invoice.first_id_of(&found.payment);
    let entry = entry_of(invoice, id);
    let was_asked = invoice.tracked(id).is_some_and(|known| known.repeats > 0);
    let account = invoice.account();
    if account.book.is_void(&entry) && !was_asked {
        return true;
    }
    let is_return = |same: &&Found| matches!(same.status, PaymentStatus::Returned(_));
    let shown: Vec<&Found> = statuses_of(found, search.all).filter(is_return).collect();
    let is_dated = |line: &&Line| line.is_dispute() && !has_assumed_date(invoice, &account, line);
    let recorded = account.book.returns_of(&entry).filter(is_dated);
    let dates = recorded
        .map(Line::at)
        .chain(shown.iter().map(|back| back.at));
    match dates.max().flatten() {
        Some(returned_at) => found.at > Some(returned_at),
        None if shown.is_empty() && !was_asked => found.at.is_some(),
        None => found.at > account.book.line(&entry).and_then(Line::at),
    }
}

/// Whether this is a success that states the invoice's customer, its currency and the amount due.
fn states_debt(invoice: &Invoice, found: &Found) -> bool {
    let (PaymentStatus::Succeeded { amount, currency }, Some(debt)) =
        (&found.status, invoice.debt())
    else {
        return false;
    };
    let is_stated = found.customer.as_ref() == Some(&debt.customer)
        && *currency == Some(debt.currency)
        && amount.is_some_and(|amount| amount.get() == invoice.balance().due);
    is_stated || !rule!(OtherPaymentMustBeStated)
}

fn note_lost_entries(cx: &mut Context, invoice: &Invoice, number: AttemptNumber) {
    let words =
        format!("the provider has a payment of attempt {number}, which the ledger had lost");
    cx.audit_decision(&invoice.id, &words);
    cx.extension.lost_entries = Some(Box::new(LostEntries {
        invoice: invoice.id.clone(),
        found_at: cx.wall_earliest(),
    }));
}
