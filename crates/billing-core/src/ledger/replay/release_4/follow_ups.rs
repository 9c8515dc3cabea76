//! The steps that `change_money_v4` takes after each change, for early entries, rows and shares.

use billing_types::debt::Sharing;
use billing_types::legacy_entry::{Entry, Question};
use billing_types::{AmountMinor, Awaited, EntryKind, Owner, Reference, rule};

use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Compares the entries that arrived early with the debt that is now stated. Gives an amount to
/// the entries without one, marks for review the entries that do not fit, and records an
/// unexplained shortfall. Notes the outside payments among them, whose excess may be meant for
/// other invoices. `change_money_v4` calls it once, after the first statement.
pub(super) fn match_early_entries_v4(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let changed = invoice.change();
    let Some(awaited) = changed.extension.awaited.take() else {
        return;
    };
    size_entries_for_the_rest_v4(changed);
    question_early_entries_v4(changed, &awaited);
    open_gap_v4(changed);
    for entry in invoice.entries_v4().iter() {
        note_money_in_v4(cx, invoice, entry);
    }
}

/// Sets the first early entry that has no amount to what the other entries leave unpaid. For
/// example, "the rest was transferred" came after a payment of 30. For a debt of 80 that
/// transfer is 50.
fn size_entries_for_the_rest_v4(invoice: &mut Invoice) {
    let is_rest = |entry: &Entry| entry.amount.is_none() && !entry.struck && !entry.own;
    let mut others = invoice.clone();
    entries_mut_v4(&mut others).retain(|entry| !is_rest(entry));
    let mut rest = AmountMinor::new(others.sums_v4().lacking()).ok();
    for entry in entries_mut_v4(invoice)
        .iter_mut()
        .filter(|entry| is_rest(entry))
    {
        entry.amount = rest.take();
    }
}

/// Marks for review each early entry that may belong to another debt, or exceeds this one.
///
/// For example, an application has recorded 30 for its invoice 17, and a table states its own
/// invoice 17. Only a person knows whether that is one debt.
fn question_early_entries_v4(invoice: &mut Invoice, awaited: &Awaited) {
    let Some(submission) = invoice.submission.clone() else {
        return;
    };
    let owner = invoice.owner();
    let customer = Some(submission.customer);
    let is_expected = awaited.fits(&Awaited {
        owner,
        customer,
        provider_customer: None,
    });
    // A row's amount may count a credit note already.
    let takes_credit =
        owner != Some(Owner::Source) && invoice.balance_v4().credited <= submission.amount.get();
    let entries = invoice.entries_v4().into_owned();
    for (nth, entry) in entries.iter().enumerate() {
        // No worker charges a row before it is due. So an earlier payment of ours means that a
        // restored table has given the id to a new debt.
        let is_older = owner == Some(Owner::Source)
            && invoice.stated().and_then(|stated| stated.has_due_date) == Some(true)
            && entry.own
            && !invoice.is_counted_v4(&entry.id)
            && entry
                .at
                .is_some_and(|at| at.plus(1_000) < submission.due_at);
        let fits = is_expected
            && !is_older
            && (entry.amount.is_some() || entry.own)
            && entry
                .currency
                .is_none_or(|named| named == submission.currency)
            && (entry.kind != EntryKind::CreditNote || takes_credit);
        if entry.kind.payment().is_none() && !fits {
            entries_mut_v4(invoice)[nth].question = Some(Question::OtherDebt);
        } else if is_above_debt_v4(invoice, entry) {
            entries_mut_v4(invoice)[nth].question = Some(Question::AboveDebt);
        }
    }
}

/// Whether this entry is a payment of ours for more than the debt explains. An operator must
/// then look at it before anything is refunded.
///
/// For example, we charged 55 after a deposit of 30, and the debt says 80. A restore may have
/// lost its correction to 85, so the 5 may not be an excess. The same holds for our payment of
/// a cancelled invoice, whose requeue may be lost.
pub(super) fn is_above_debt_v4(invoice: &Invoice, entry: &Entry) -> bool {
    if !entry.own {
        return false;
    }
    let (Some(stated), Some(submission)) = (invoice.extension.stated, &invoice.submission) else {
        return false;
    };
    let amount = invoice.amount_of_v4(entry);
    if stated.owner == Owner::Source {
        return amount > submission.amount.get().max(invoice.sums_v4().whole);
    }
    let mut before = invoice.clone();
    entries_mut_v4(&mut before).retain(|other| other.id != entry.id && other.at <= entry.at);
    invoice.is_given_up_v4()
        || (amount != submission.amount.get() && amount > before.sums_v4().lacking())
}

/// Records as the gap, which is never charged, the amount still unpaid after our newest
/// payment.
///
/// Each payment of ours took all that was due then. If we charged 6 and the debt is 10, a
/// restore has lost a transfer or credit note of 4. Those 4 are the gap.
pub(super) fn open_gap_v4(invoice: &mut Invoice) {
    let entries = invoice.entries_v4();
    let Some(last) = entries
        .iter()
        .filter(|entry| {
            let is_mistake = entry.struck && invoice.taken_from_v4(&entries, entry).1 == 0;
            entry.own && !is_mistake && entry.question != Some(Question::OtherDebt)
        })
        .max_by_key(|entry| entry.at)
        .filter(|_| rule!(GapNeverCharged))
    else {
        return;
    };
    // That payment has made up for the disputes before it. The others are owed again.
    let lost_since = entries
        .iter()
        .filter(|entry| match &entry.kind {
            EntryKind::Dispute { payment } => {
                !entry.struck && (*payment == last.id || entry.at > last.at)
            }
            _ => false,
        })
        .map(|entry| invoice.amount_of_v4(entry))
        .sum();
    invoice.extension.gap =
        AmountMinor::new(invoice.sums_v4().lacking().saturating_sub(lost_since)).ok();
}

/// Lowers the gap, the unexplained shortfall, to the amount still unpaid, and never raises it.
/// A transfer of 3 leaves 1 of a gap of 4. A later dispute does not widen it again.
pub(super) fn narrow_gap_v4(invoice: &mut Invoice) {
    if let Some(gap) = invoice.extension.gap {
        invoice.extension.gap = AmountMinor::new(gap.get().min(invoice.sums_v4().lacking())).ok();
    }
}

/// The stored entries. The first call stores what followed from the fields of release 2, so a
/// rule must make it before it changes a payment, the phase or an attempt.
pub(super) fn entries_mut_v4(invoice: &mut Invoice) -> &mut Vec<Entry> {
    if !invoice.has_entries_v4() {
        invoice.extension.decision = invoice.decision_v4();
        invoice.extension.entries = Some(invoice.entries_v4().into_owned());
    }
    invoice.extension.entries.get_or_insert_default()
}

/// Returns the payment that this entry disputes, if billingd has not made that payment and the
/// dispute is not struck.
pub(super) fn outside_payment_disputed_by_v4<'a>(
    invoice: &Invoice,
    entry: &'a Entry,
) -> Option<&'a Reference> {
    let EntryKind::Dispute { payment } = &entry.kind else {
        return None;
    };
    let is_outside = invoice
        .entries_v4()
        .iter()
        .any(|entry| entry.id == *payment && !entry.own);
    (is_outside && !entry.struck).then_some(payment)
}

/// Marks the dispute of another program's payment for review if the sums of a closed row may
/// include it already. Clears the mark otherwise.
///
/// For example, a row of 80 is paid, and then asks for 50 again, which a transfer pays. Only
/// now does the ledger hear of a dispute of 50. The row's sums exceed the stated debt, so they
/// may include it.
pub(super) fn question_disputes_of_paid_row_v4(invoice: &mut Invoice) {
    if !invoice.has_closed_row() || invoice.is_of_release_3() {
        return;
    }
    let sums = invoice.sums_v4();
    let stated = invoice.submission.as_ref();
    let is_unclear = sums.balance.due > 0
        && stated.is_some_and(|submission| submission.amount.get() < sums.whole);
    for (nth, entry) in invoice.entries_v4().into_owned().iter().enumerate() {
        if let Some(payment) = outside_payment_disputed_by_v4(invoice, entry) {
            let mut row = invoice.extension.row.iter();
            let is_asked =
                is_unclear && !entry.loss_counted && row.any(|row| row.counted.contains(payment));
            entries_mut_v4(invoice)[nth].question = is_asked.then_some(Question::Uncounted);
        }
    }
}

/// Notes a transfer or another program's payment for `follow_shared_payments_v4`, because it may
/// overpay its invoice. Ignores other entries.
pub(super) fn note_money_in_v4(cx: &mut Context, invoice: &Invoice, entry: &Entry) {
    if entry.is_from_outside() {
        let payment = (invoice.id.clone(), entry.id.clone());
        cx.effects.money_in.push(payment);
    }
}

/// Notes for `follow_shared_payments_v4` that the money of an invoice with shared payments has
/// changed.
pub(super) fn note_shared_change_v4(cx: &mut Context, invoice: &Invoice) {
    if let Some(sharing) = &invoice.extension.sharing {
        let holders = sharing
            .received
            .iter()
            .chain(&sharing.questions)
            .map(|payment| &payment.0)
            .chain([&invoice.id]);
        cx.effects.sharing.extend(holders.cloned());
    }
}

/// Ends the invoice's wait for shares of other invoices' payments once nothing is unpaid. For
/// example, a transfer of 50 has paid this invoice of 50 meanwhile.
pub(super) fn end_idle_share_questions_v4(invoice: &mut Invoice) {
    if invoice.share_question().is_some() && invoice.sums_v4().lacking() == 0 {
        let id = invoice.id.clone();
        change_sharing_v4(invoice, |sharing| {
            sharing.questions.retain(|(holder, _)| *holder == id)
        });
    }
}

pub(super) fn change_sharing_v4(invoice: &mut Invoice, change: impl FnOnce(&mut Sharing)) {
    let sharing = invoice.extension.sharing.get_or_insert_default();
    change(sharing);
    sharing.was_failed &= !sharing.questions.is_empty();
    invoice
        .extension
        .sharing
        .take_if(|sharing| **sharing == Sharing::default());
}
