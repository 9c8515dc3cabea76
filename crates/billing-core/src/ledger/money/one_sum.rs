//! Marks the journal of an own invoice, from where on it has one sum. See
//! docs/internals/own-sum.md.

use billing_account::{Account, Question};
use billing_types::{EntryKind, Fact, FactKind, Origin};

use super::additions::{lacks_one_sum, lacks_plain_sum, sum_marker};
use super::journal::{append_by_ledger, new_fact, open_journal};
use super::older::one_sum::{count_accepted_version, count_waiting_total};
use super::waivers::{add_waiver, explain_refunds};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Gives an own invoice the one sum, if it lacks that. The caller must then decide its status.
pub(super) fn adopt_one_sum(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if !lacks_one_sum(cx, invoice) {
        if lacks_plain_sum(cx, invoice) {
            push_marker(cx, invoice);
        }
        return;
    }
    let old = (!is_read_alike(invoice)).then(|| invoice.account());
    push_marker(cx, invoice);
    let Some(old) = old else {
        return;
    };
    if old.book.cancellation.is_some() || old.book.accepted.is_some() {
        waive_earlier_decision(cx, invoice, &old);
    }
    // After a return, an accepted version has stopped all charges.
    let is_stopped = invoice.is_version_accepted() && count_accepted_version(cx, invoice);
    let permitted = if is_stopped { 0 } else { old.balance.due };
    if invoice.balance().due > permitted {
        let changed = FactKind::RulesChanged {
            due: permitted,
            to_refund: old.balance.to_refund,
        };
        append_by_ledger(cx, invoice, changed);
    }
}

fn push_marker(cx: &Context, invoice: &mut InvoiceHandle) {
    let marker = Fact {
        origin: Origin::Ledger,
        recorded_at: None,
        ..new_fact(cx, invoice, sum_marker(cx))
    };
    open_journal(invoice.change()).push(marker);
}

/// Records what a cancellation or an accepted sum from before the one sum has given up. An
/// application may cancel its invoice before the first Begin, or take one over from an operator.
fn waive_earlier_decision(cx: &mut Context, invoice: &mut InvoiceHandle, old: &Account) {
    // A cancellation gave up any later total.
    if old.book.cancellation.is_some() && invoice.next_debt().is_some() {
        count_waiting_total(cx, invoice);
    }
    // The waiver has no place among the earlier facts, so their refunds must not depend on it.
    if old.asked(Question::RefundPurpose).next().is_none() {
        // Gifts above the whole debt are what a later credit note has explained.
        let gifts = old
            .balance
            .refunded
            .saturating_sub(old.purposes.by_dates.total());
        let new = invoice.account();
        let returned = if gifts > old.sums.whole {
            &new.purposes.most
        } else {
            &old.purposes.by_dates
        };
        explain_refunds(cx, invoice, old, returned);
    }
    let kept = invoice.change().extension.kept_before_return.take();
    let kept = kept.map_or(0, |kept| kept.min(old.sums.whole));
    let whole = invoice.account().sums.whole;
    let mut owed = old.balance.owed.max(kept);
    // Only a person keeps an excess.
    if old.book.accepted.is_none() {
        owed = owed.min(whole);
    }
    add_waiver(cx, invoice, whole.cast_signed() - owed.cast_signed());
}

/// Whether the invoice has no question, no waiting version, and no fact that the sums of a
/// worker's invoice read in another way.
pub(crate) fn is_read_alike(invoice: &Invoice) -> bool {
    let is_alike = |fact: &Fact| match &fact.kind {
        FactKind::Cancelled { .. } | FactKind::Accepted { .. } => false,
        FactKind::Entry(posting) => !matches!(posting.kind, EntryKind::Refund { .. }),
        _ => true,
    };
    !matches!(invoice.phase, Phase::Review(_))
        && invoice.next_debt().is_none()
        && invoice.extension.journal.iter().flatten().all(is_alike)
}
