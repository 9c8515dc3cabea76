//! Takes later news about an own payment: finds its attempt, and passes it to its status's rule.

use billing_leases::Attempt;
use billing_types::limits::{DAY_MS, REFERENCES_TRIED};
use billing_types::{
    Addition, AttemptNumber, AuditEvent, Charged, Day, Detail, Doubt, Evidence, FencingToken,
    IdempotencyKey, PaymentStatus, QuestionPayment, Rejection, Reply, ReportNews, ReportPayment,
    Resolution, TimeRange, UnrecordedNews, invalid, rule,
};

use super::answers::note_unrecorded_news;
use super::dates::replace_assumed_date;
use super::early_news::keep_early_news;
use super::life_cycle::record_status;
use super::news_times::note_news;
use super::pending::note_pending_currency;
use super::questions::question_payment;
use super::refund_purposes::{explain_by_purpose, note_purpose};
use super::tracked::{
    Report, Source, attempt_of, entry_of, holds_entry, loss_of, track_payment, unnamed_payment_of,
};
use crate::ledger::attempt::own_key;
use crate::ledger::money::note_unchecked_from;
use crate::ledger::own_charge::state::{check_not_for_workers, give_to_application, own_reply};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, not_found};

/// Records news about a payment, and replies with what Begin would answer now.
///
/// News for an unknown invoice is kept for its first Begin. Refuses all news for an invoice that
/// workers charge. `day` is set if the provider shows only a day.
pub(crate) fn report_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    news: &ReportPayment,
    day: Option<TimeRange>,
) -> Result<Reply, Rejection> {
    check_not_for_workers(invoice)?;
    let is_by_gate = |attempt: &Attempt| attempt.terms.is_some() && attempt.own().is_none();
    if !invoice.has_own_charges() && invoice.attempts().any(is_by_gate) {
        let bound = "that of an invoice which no worker has charged";
        return Err(invalid("invoice_id", bound));
    }
    let is_success = matches!(news.status, PaymentStatus::Succeeded { .. });
    let is_early = invoice.submission.is_none();
    if is_early && !is_success && !cx.has(Addition::LaterNews) {
        return Err(not_found(&invoice.id));
    }
    let waits = is_early && cx.has(Addition::LaterNews);
    match waits.then(|| named_attempt(cx, invoice, news)) {
        // The success of an attempt that a restore has lost is money to show at once.
        Some(named) if named.is_none() || !is_success => {
            keep_early_news(cx, invoice, news, day, named)?;
        }
        Some(_) | None => record_news(cx, invoice, news, day, None)?,
    }
    note_news(cx, news);
    Ok(own_reply(cx, invoice))
}

/// Like [`report_payment`], with the purpose of a refund or the currency of a pending payment.
pub(crate) fn report_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportNews,
) -> Result<Reply, Rejection> {
    record_with_details(cx, invoice, report, |cx, invoice| {
        report_payment(cx, invoice, &report.news, report.day).map(drop)
    })?;
    Ok(own_reply(cx, invoice))
}

/// What the rules of a look-up have decided about a status that it has found.
#[derive(Clone, Copy)]
pub(crate) struct Sighting {
    pub source: Source,
    pub attempt: Option<AttemptNumber>,
    /// See [`Report::is_unstated`].
    pub is_unstated: bool,
}

/// Records a status that a look-up has found.
pub(crate) fn record_sighting(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportNews,
    sighting: Sighting,
) -> Result<(), Rejection> {
    record_with_details(cx, invoice, report, |cx, invoice| {
        record_news(cx, invoice, &report.news, None, Some(sighting))
    })
}

/// Lets `record` record the news, and adds its purpose or its currency.
fn record_with_details(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportNews,
    record: impl FnOnce(&mut Context, &mut InvoiceHandle) -> Result<(), Rejection>,
) -> Result<(), Rejection> {
    if let (PaymentStatus::Refunded(refund), Some(purpose)) = (&report.news.status, report.purpose)
        && note_purpose(invoice, &refund.id, purpose)?
    {
        record(cx, invoice)?;
        explain_by_purpose(cx, invoice, &refund.id, purpose);
        return Ok(());
    }
    record(cx, invoice)?;
    if let Some(currency) = report.pending_currency {
        note_pending_currency(invoice, &report.news.payment, currency);
    }
    Ok(())
}

/// Records the news. If the ledger cannot record money that has gone back, or a payment that a
/// look-up has found, it lists the invoice instead: each repeat would fail alike.
fn record_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    news: &ReportPayment,
    day: Option<TimeRange>,
    sighting: Option<Sighting>,
) -> Result<(), Rejection> {
    let Err(why) = try_news(cx, invoice, news, day, sighting) else {
        return Ok(());
    };
    let unrecorded = UnrecordedNews {
        payment: news.payment.clone(),
        status: news.status.clone(),
        dated: day.or(news.at.map(TimeRange::at)),
        is_checked: false,
    };
    let is_listed = match news.status {
        PaymentStatus::Returned(_) | PaymentStatus::Refunded(_) | PaymentStatus::Reversed(_) => {
            cx.has(Addition::LaterNews)
        }
        PaymentStatus::Succeeded { .. } | PaymentStatus::Pending { .. } => sighting.is_some(),
        PaymentStatus::Failed(_) => false,
    };
    if !is_listed {
        return Err(why);
    }
    if rule!(UnrecordedNewsIsListed) {
        note_unrecorded_news(cx, invoice, unrecorded, &why);
    }
    Ok(())
}

fn try_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    news: &ReportPayment,
    day: Option<TimeRange>,
    sighting: Option<Sighting>,
) -> Result<(), Rejection> {
    let payment = &invoice.first_id_of(&news.payment).clone();
    let named = named_attempt(cx, invoice, news);
    let is_own = |number: &AttemptNumber| invoice.attempt(*number).and_then(Attempt::own).is_some();
    let mut attempt = attempt_of(invoice, payment).or(named.filter(is_own));
    if !rule!(NewsNamesItsPayment) {
        attempt = invoice
            .unresolved_attempt()
            .map(|newest| newest.number)
            .or(attempt);
    }
    let mut report = Report {
        payment,
        attempt,
        source: if news.is_checked && !(news.at.is_some() && cx.has(Addition::OnePath)) {
            Source::Person
        } else {
            Source::News
        },
        // A date far ahead is a mistake, and would make all further news look late.
        at: news.at.filter(|at| {
            *at <= cx.wall_latest().plus(DAY_MS) && !may_be_misdated(cx, invoice, news)
        }),
        day,
        is_implied: false,
        is_foreign: news.reference.is_some() && named.is_none() && attempt.is_none(),
        is_unstated: false,
    };
    if let Some(sighting) = sighting {
        report.source = sighting.source;
        report.attempt = sighting.attempt;
        report.is_foreign = false;
        report.is_unstated = sighting.is_unstated;
    }
    // The news may be about a payment that was reported without its id, or about another one.
    let is_new = attempt.is_none() && !invoice.has_charge(&entry_of(invoice, payment));
    let unnamed = invoice
        .attempts()
        .filter(|_| is_new && !matches!(news.status, PaymentStatus::Pending { .. }))
        .find_map(|attempt| unnamed_payment_of(invoice, Some(attempt.number)));
    let next_record = cx.audit.last_index() + 1;
    cx.act.day = report.at.filter(|_| day.is_some()).map(Day::of);
    record_status(cx, invoice, report, &news.status)?;
    // After a second presentation, a success may have the date of either.
    let is_first = invoice
        .tracked(payment)
        .is_none_or(|known| known.repeats == 0);
    if is_first && matches!(news.status, PaymentStatus::Succeeded { .. }) {
        let entry = entry_of(invoice, payment);
        replace_assumed_date(cx, invoice, &entry, &report);
    }
    // News may come before the invoice's first Begin.
    if is_new && !invoice.has_own_charges() && invoice.has_charge(payment) {
        give_to_application(invoice);
        note_unchecked_from(cx, next_record);
    }
    if let Some(entry) = unnamed {
        question_payment(cx, invoice, entry, Doubt::MayHaveOtherId);
    }
    if let Some(evidence) = news.evidence.as_ref().filter(|_| news.is_checked) {
        audit_check(cx, invoice, news, evidence, attempt);
    }
    // A restore has lost this attempt, and the provider knows its key.
    if let Some(number) = named.filter(|number| number.get() > invoice.slot.number_last()) {
        invoice.change().slot.use_up_number(number);
    }
    Ok(())
}

/// Whether a person says that returned money is back, while a retry may charge it again. The date
/// may be that of the payment's creation. Without it, the ledger asks.
fn may_be_misdated(cx: &Context, invoice: &Invoice, news: &ReportPayment) -> bool {
    let is_back = matches!(
        news.status,
        PaymentStatus::Succeeded { .. } | PaymentStatus::Reversed(_)
    );
    cx.has(Addition::OnePath)
        && news.is_checked
        && is_back
        && !invoice.awaits_retry()
        && loss_of(invoice, invoice.first_id_of(&news.payment)).is_some()
}

/// Audits where a person has seen the payment's status. Older workers cannot read a new kind of
/// record, so that of a pending payment has only words.
fn audit_check(
    cx: &mut Context,
    invoice: &Invoice,
    news: &ReportPayment,
    evidence: &Evidence,
    attempt: Option<AttemptNumber>,
) {
    let evidence = evidence.clone();
    let what = match news.status {
        PaymentStatus::Succeeded { amount, currency } => AuditEvent::Resolved {
            verdict: Resolution::Charged(Charged {
                reference: news.payment.clone(),
                amount,
                currency,
            }),
            evidence,
        },
        PaymentStatus::Failed(_) => AuditEvent::Resolved {
            verdict: Resolution::NotCharged,
            evidence,
        },
        PaymentStatus::Pending { .. } => {
            let payment = &news.payment;
            let words = format!("a person saw payment {payment} still running: \"{evidence}\"");
            return cx.audit_decision(&invoice.id, &words);
        }
        // The journal's entry for a return or a refund shows who has reported it.
        PaymentStatus::Returned(_) | PaymentStatus::Refunded(_) | PaymentStatus::Reversed(_) => {
            return;
        }
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, attempt);
}

/// Returns the number of the attempt whose reference or key the news has. It may be one that the
/// invoice has dropped, or that a restore has lost.
pub(crate) fn named_attempt(
    cx: &Context,
    invoice: &Invoice,
    news: &ReportPayment,
) -> Option<AttemptNumber> {
    let text = news.reference.as_ref()?;
    let last = u64::from(invoice.slot.number_last());
    let earlier = (last.saturating_sub(REFERENCES_TRIED)..=last).rev();
    let key = IdempotencyKey::parse(text.as_str()).ok();
    earlier
        .chain(last + 1..=last + REFERENCES_TRIED)
        .filter_map(|number| AttemptNumber::new(number).ok())
        .find(|number| {
            let own = own_key(cx, invoice, *number);
            match &key {
                Some(key) => *key == own,
                None => own.reference().eq_ignore_ascii_case(text.as_str()),
            }
        })
}

/// Records the kept news in its order of arrival, once the debt is stated.
pub(crate) fn record_early_news(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.extension.early_news.is_none() || invoice.submission.is_none() {
        return;
    }
    let kept = invoice.change().extension.early_news.take();
    invoice.change().extension.early_return_at = None;
    for early in kept.iter().flatten().filter(|_| rule!(EarlyNewsCounts)) {
        // The limit on early news is below those of an invoice, so none of it is refused.
        let _ = record_news(cx, invoice, &early.news, early.day, None);
    }
}

/// Puts the invoice into REVIEW, because another invoice has a payment with the same id. Changes
/// nothing if it has asked before, or the payment no longer counts.
pub(crate) fn question_shared_id(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    question: &QuestionPayment,
) -> Result<Reply, Rejection> {
    let id = &question.payment;
    let entry = entry_of(invoice, id);
    let known = invoice.tracked(id);
    if holds_entry(invoice, &entry) && known.is_none_or(|payment| payment.other_invoice.is_none()) {
        let other = &question.other_invoice;
        let changed = invoice.change();
        track_payment(changed, id)?.other_invoice = Some(other.clone());
        let why = format!("invoice {other} has a payment with the same id {id}");
        changed.notes_mut().reason = Detail::new(&why).ok();
        question_payment(cx, invoice, entry, Doubt::SharedId);
    }
    invoice.status_reply()
}
