//! What a cancelled invoice still owes: the payments that the merchant has kept, less their
//! disputes.
//!
//! An invoice of 86 is cancelled with 33 paid, and 53 more arrive. If a bank then takes 11 of the
//! 33 back, 22 are owed, and all 53 are to be refunded. If the merchant wins, 33 are owed again.

use billing_types::legacy_entry::{Decision, Entry, KeptPayment};

use crate::ledger::record::Invoice;

/// Stores which payments make up the kept sum. Runs before each change of money, so it also
/// serves an invoice that release 3 has cancelled. If more than that sum has come already,
/// nothing shows which payments were kept, and none are named.
pub(super) fn name_kept_payments_v4(invoice: &mut Invoice) {
    let (Some(Decision::Cancelled { kept, .. }), Some(bill)) =
        (invoice.decision_v4(), &invoice.submission)
    else {
        invoice.extension.kept_payments = None;
        return;
    };
    if invoice.extension.kept_payments.is_some() {
        return;
    }
    // Release 3 has let 11 of a late payment make up for a dispute, and advised a refund of the
    // other 42. So after a dispute, refunded money has come too.
    let sums = invoice.sums_v4();
    let has_come = match sums.balance.disputed {
        0 => sums.kept,
        _ => sums.balance.paid,
    };
    if has_come > kept {
        return;
    }
    let entries = invoice.entries_v4();
    let as_kept = |payment: &Entry| {
        let worth = invoice.net_paid_v4(&entries, payment);
        let part = worth.saturating_sub(payment.refunded_excess(&entries));
        (part > 0).then(|| KeptPayment {
            id: payment.id.clone(),
            with_disputes: part + invoice.taken_from_v4(&entries, payment).1,
        })
    };
    invoice.extension.kept_payments = Some(
        entries
            .iter()
            .filter(|entry| entry.is_money_in(bill.currency) && !entry.struck)
            .filter_map(as_kept)
            .collect(),
    );
}

/// What banks have taken from the kept payments.
pub(super) fn kept_and_disputed_v4(invoice: &Invoice) -> u64 {
    let entries = invoice.entries_v4();
    let disputed = |kept: &KeptPayment| {
        let payment = entries.iter().find(|entry| entry.id == kept.id)?;
        let (refunded, disputed) = invoice.taken_from_v4(&entries, payment);
        // The balance leaves out the refunds of a struck payment. A customer who has got 33
        // back by a refund and again by a dispute must not get them a third time.
        let left_out = if payment.struck { refunded } else { 0 };
        disputed.min(kept.with_disputes).checked_sub(left_out)
    };
    invoice
        .extension
        .kept_payments
        .iter()
        .flatten()
        .filter_map(disputed)
        .sum()
}

/// Changes the kept sum by the disputes since [`kept_and_disputed_v4`] was `before`.
pub(super) fn follow_kept_disputes_v4(invoice: &mut Invoice, before: u64) {
    let now = kept_and_disputed_v4(invoice);
    if let Some(Decision::Cancelled { kept, .. }) = &mut invoice.extension.decision
        && invoice.extension.kept_payments.is_some()
    {
        *kept = (*kept + before).saturating_sub(now);
    }
}
