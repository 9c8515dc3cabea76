//! Builds what clients see of an invoice's own charges. Changes nothing.

use std::collections::BTreeSet;

use billing_leases::Attempt;
use billing_types::own_charge::OwnAttempt;
use billing_types::{
    Addition, Doubt, DoubtedPaymentView, EntryKind, LostPaymentView, OwnAttemptView, OwnChargeView,
    PendingPaymentView, Reference,
};

use crate::ledger::attempt::own_key;
use crate::ledger::collection::{asks_about_version, standing_refusals};
use crate::ledger::money::{dates_of_return, has_assumed_date, open_unrecorded_news};
use crate::ledger::own_charge::payment::tracked::{entry_of, holds_entry, unnamed_payment_of};
use crate::ledger::own_charge::permission::look_up::in_flight_until_wall;
use crate::ledger::own_charge::permission::proof::is_believed;
use crate::ledger::record::{Context, Invoice};

/// Returns what clients see of the invoice's own charges, or None if it has none.
pub(crate) fn own_charge_view(cx: &Context, invoice: &Invoice) -> Option<OwnChargeView> {
    // A debt that was stated without a Begin has none yet, but people must see the refusals.
    let is_refused = invoice.waits_for_order() && standing_refusals(invoice).is_some();
    if !invoice.has_own_charges() && !is_refused {
        return None;
    }
    let attempts = invoice.attempts().filter(|attempt| attempt.own().is_some());
    let open = attempts.clone().find(|attempt| attempt.is_unresolved());
    let newest = open.or(attempts.clone().next_back());
    let own = newest.and_then(Attempt::own);
    let paid = attempts.clone().rev().find_map(|attempt| {
        attempt
            .own()
            .zip(invoice.payment_of_attempt(attempt.number))
    });
    let mut view = OwnChargeView::new(own.map(OwnAttempt::holder_names).unwrap_or_default());
    view.has_keys = own.is_some_and(|own| own.continued_until.is_some());
    view.payment_id = paid.and_then(|(own, payment)| own.provider_id_of(payment).cloned());
    view.running_holders = open.map(Attempt::running_holder_names).unwrap_or_default();
    view.holders_ended = open.is_some_and(Attempt::have_holders_ended);
    view.has_look_up = newest.is_some_and(Attempt::has_look_up);
    view.is_look_up_unproven =
        open.is_some_and(|open| open.has_look_up() && !is_believed(cx, open));
    view.provider = newest.and_then(|attempt| attempt.extension.provider.clone()?);
    view.sends_reference = newest.is_some_and(Attempt::sends_reference);
    view.in_flight_until = open.map(|attempt| in_flight_until_wall(cx, attempt));
    view.attempts = attempts
        .map(|attempt| attempt_view(cx, invoice, attempt))
        .collect();
    view.pending = pending_views(cx, invoice);
    view.lost = lost_views(cx, invoice);
    view.doubted = doubted_views(invoice);
    view.next_debt = invoice.next_debt().cloned();
    if invoice.has_one_sum() {
        view.sum = invoice.account().sums.own;
        let is_asked = asks_about_version(invoice) || invoice.is_open();
        view.next_debt.take_if(|_| !is_asked);
    }
    view.refused_begins = standing_refusals(invoice).cloned();
    view.questions = question_views(invoice);
    let joined = invoice.joined_payments().into_iter();
    view.joined = joined
        .map(|(second, kept)| (second.clone(), kept.clone()))
        .collect();
    view.unrecorded = open_unrecorded_news(invoice);
    view.crossed = invoice.open_crossed_news().cloned().collect();
    if cx.has(Addition::LaterNews) {
        show_dates(invoice, &mut view);
    }
    Some(view)
}

fn attempt_view(cx: &Context, invoice: &Invoice, attempt: &Attempt) -> OwnAttemptView {
    let number = Some(attempt.number);
    let pending = invoice
        .pending_payments()
        .filter(|(payment, _)| payment.attempt == number)
        .map(|(payment, _)| &payment.id);
    let paid = invoice
        .payment_of_attempt(attempt.number)
        .filter(|_| unnamed_payment_of(invoice, number).is_none())
        .map(|entry| invoice.provider_id_of(entry));
    let payments: Vec<Reference> = paid.into_iter().chain(pending).cloned().collect();
    OwnAttemptView::new(
        own_key(cx, invoice, attempt.number),
        attempt.began_at(),
        payments,
    )
}

fn pending_views(cx: &Context, invoice: &Invoice) -> Vec<PendingPaymentView> {
    let payments = invoice.pending_payments();
    payments
        .map(|(payment, pending)| {
            let mut view = PendingPaymentView::new(payment.id.clone(), pending.since);
            view.key = payment.attempt.map(|number| own_key(cx, invoice, number));
            view.expected_at = pending.expected_at;
            view.is_again = pending.is_again;
            view.is_unclear = pending.is_unclear;
            view.dated = payment.dated;
            view
        })
        .collect()
}

fn lost_views(cx: &Context, invoice: &Invoice) -> Vec<LostPaymentView> {
    let payments = invoice.tracked_payments().iter();
    payments
        .filter(|payment| payment.pending.is_none())
        .filter(|payment| !holds_entry(invoice, &entry_of(invoice, &payment.id)))
        .filter(|payment| {
            payment.failure.is_some() || invoice.is_returned(&entry_of(invoice, &payment.id))
        })
        .map(|payment| {
            LostPaymentView::new(
                payment.id.clone(),
                payment.attempt.map(|number| own_key(cx, invoice, number)),
            )
        })
        .collect()
}

/// Adds the dates by which a reader can tell whether dated news would change anything.
fn show_dates(invoice: &Invoice, view: &mut OwnChargeView) {
    let account = invoice.account();
    for line in &account.book.lines {
        if line.kind().payment().is_some() {
            view.return_dates.push(dates_of_return(invoice, line.id()));
        } else if *line.kind() == EntryKind::Payment && has_assumed_date(invoice, &account, line) {
            let tracked = invoice.tracked(invoice.provider_id_of(line.id()));
            let status_at = tracked.and_then(|payment| payment.dated);
            view.assumed_dates.push((line.id().clone(), status_at));
        }
    }
    let reported = invoice.extension.return_dates.iter().flatten();
    let unrecorded = reported.filter(|dates| account.book.line(&dates.id).is_none());
    view.return_dates.extend(unrecorded.cloned());
}

/// Returns each entry that is in question for a doubt.
fn question_views(invoice: &Invoice) -> Vec<(Reference, Doubt)> {
    if invoice.is_settled() {
        return Vec::new();
    }
    let account = invoice.account();
    let with_doubt = |(entry, _): &(Reference, _)| {
        let (doubt, _) = account.book.line(entry)?.doubt?;
        Some((entry.clone(), doubt))
    };
    let mut views: Vec<_> = account.questions.iter().filter_map(with_doubt).collect();
    // A refund may also be asked about for its purpose.
    let mut seen = BTreeSet::new();
    views.retain(|(entry, _)| seen.insert(entry.clone()));
    views
}

fn doubted_views(invoice: &Invoice) -> Vec<DoubtedPaymentView> {
    invoice
        .tracked_payments()
        .iter()
        .filter(|payment| payment.repeats > 0 || payment.other_invoice.is_some())
        .map(|payment| {
            DoubtedPaymentView::new(
                entry_of(invoice, &payment.id),
                payment.id.clone(),
                payment.other_invoice.clone(),
            )
        })
        .collect()
}
