//! Keeps the entries, holds and cancellations that arrive before their invoice is submitted. The
//! ledger draws no conclusion from them until an owner states the debt, which says how much is
//! owed.
//!
//! Such an entry is *early*. A *hold* is a postponement with a typed reason. [`Awaited`] names the
//! owner and the customer that the debt is expected to have. A [`Question`] is the reason why an
//! operator must review an entry.

use super::commands::withdraw_invoice_v4;
use super::entries::{record_entry_v4, record_kind_v4};
use super::rebalance::{MoneyChangeCause, change_money_v4};
use super::shares::note_money_in_v4;
use crate::command::{CancelDebt, HoldInvoice, RecordEntry};
use crate::debt::{Awaited, Owner};
use crate::entry::EntryKind;
use crate::ids::AmountMinor;
use crate::ledger::Ledger;
use crate::ledger::attempt::corrections::postpone_invoice;
use crate::ledger::attempt::payments::check_entry;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::legacy_entry::{Entry, Question};
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;
use crate::rule;

/// Records an entry that may arrive before its invoice. If the debt is not stated yet, the
/// entry waits for it. For example, the customer transfers 30 before the application states 80.
/// Then 50 is due.
///
/// The entry is marked for review if it expects another owner or customer than the earlier
/// ones. Refunds, disputes and the entries of a stated debt go to `record_entry_v4`.
pub(super) fn record_early_v4(
    ledger: &mut Ledger,
    record: &RecordEntry,
    awaited: &Awaited,
) -> Result<Reply, Rejection> {
    let known = ledger.invoice(&record.invoice);
    if known.is_some_and(|invoice| invoice.submission.is_some())
        || record.kind.payment().is_some()
        || !rule!(MoneyWaitsForDebt)
    {
        return record_entry_v4(ledger, record);
    }
    check_entry(&ledger.cx, ledger.invoice(&record.invoice), record)?;
    ledger.on_invoice_or_new(&record.invoice, record, |cx, invoice, record| {
        let before = invoice.extension.awaited.clone();
        invoice.change().await_debt_v4(awaited);
        if let Err(refused) = record_kind_v4(cx, invoice, record) {
            invoice.change().extension.awaited = before;
            return Err(refused);
        }
        let fits = before.is_none_or(|before| before.fits(awaited));
        change_money_v4(cx, invoice, MoneyChangeCause::Other, |_, invoice| {
            let is_cancelled = invoice.is_given_up_v4();
            let entries = invoice.change().entries_mut_v4().iter_mut();
            for entry in entries.filter(|entry| entry.id == record.id && !is_cancelled) {
                // A webhook may have reported the payment first, as an unexpected one.
                entry.question = (!fits).then_some(Question::OtherDebt);
            }
        });
        invoice.status_reply()
    })
}

/// Postpones an invoice like `postpone`, which ends the holder's lease, and stores a typed
/// reason. If the debt is not stated yet, notes which owner and customer it is expected to
/// have.
pub(super) fn hold_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    hold: &HoldInvoice,
) -> Result<Reply, Rejection> {
    postpone_invoice(cx, invoice, &hold.postpone)?;
    let changed = invoice.change();
    changed.extension.stop_reason = Some(hold.stop_reason);
    changed.await_debt_v4(&hold.awaited);
    invoice.status_reply()
}

/// Cancels an invoice like `withdraw_invoice_v4`, and stores the worker's reason. With
/// `even_if_unknown`, an unknown id becomes CANCELLED, and stays so when its debt is stated.
pub(super) fn cancel_debt_v4(ledger: &mut Ledger, debt: &CancelDebt) -> Result<Reply, Rejection> {
    let id = &debt.cancel.invoice;
    if debt.even_if_unknown && ledger.invoice(id).is_none_or(Invoice::is_lease_only) {
        let any = Awaited::default();
        ledger.with_invoice_or_new(id, |_, invoice| invoice.change().await_debt_v4(&any));
    }
    ledger.on_invoice(id, debt, |cx, invoice, debt| {
        // A worker's reason must not replace an operator's decision.
        let was_open = invoice.phase != Phase::Cancelled && !invoice.is_given_up_v4();
        let reply = withdraw_invoice_v4(cx, invoice, debt)?;
        if was_open {
            invoice.change().extension.stop_reason = debt.stop_reason;
        }
        Ok(reply)
    })
}

/// Ends the invoice's wait for its debt, which has just been stated. If entries have arrived
/// before, the balance decides the status. Does nothing if the invoice did not wait.
pub(super) fn admit_early_entries_v4(cx: &mut Context, invoice: &mut InvoiceHandle) {
    match (
        invoice.extension.awaited.is_some(),
        invoice.has_entries_v4(),
    ) {
        (true, true) => change_money_v4(cx, invoice, MoneyChangeCause::Answer, |_, _| {}),
        (true, false) => invoice.change().extension.awaited = None,
        (false, _) => {}
    }
}

/// Compares the entries that arrived early with the debt that is now stated. Gives an amount to
/// the entries without one, marks for review the entries that do not fit, and records an
/// unexplained shortfall. Notes the outside payments among them, whose excess may be meant for
/// other invoices. `change_money_v4` calls it once, after the first statement.
pub(super) fn match_early_entries_v4(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let changed = invoice.change();
    let Some(awaited) = changed.extension.awaited.take() else {
        return;
    };
    changed.size_entries_for_the_rest_v4();
    changed.question_early_entries_v4(&awaited);
    changed.open_gap_v4();
    for entry in invoice.entries_v4().iter() {
        note_money_in_v4(cx, invoice, entry);
    }
}

/// Counts an early entry that is in review, because an operator says that it belongs to this
/// debt. A transfer of 30 then leaves 50 of 80 due. Refused unless the debt is stated, and the
/// entry has an amount in its currency.
pub(super) fn confirm_early_entry_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    entry: &Entry,
) -> Result<(), Rejection> {
    let currency = invoice
        .submission
        .as_ref()
        .map(|submission| submission.currency);
    if currency.is_none() || entry.amount.is_none() || entry.currency.or(currency) != currency {
        let bound = "that of an entry with an amount in the currency of a stated debt";
        return Err(invalid("reference", bound));
    }
    change_money_v4(cx, invoice, MoneyChangeCause::Answer, |_, invoice| {
        let changed = invoice.change();
        for known in changed.entries_mut_v4().iter_mut() {
            known.question.take_if(|_| known.id == entry.id);
        }
        if entry.own {
            changed.open_gap_v4();
        }
    });
    Ok(())
}

impl Invoice {
    /// Notes which owner and customer the debt is expected to have, unless it is stated already.
    /// The first value of each stays.
    fn await_debt_v4(&mut self, awaited: &Awaited) {
        if self.submission.is_none() {
            let known = self.extension.awaited.get_or_insert_default();
            known.owner = known.owner.or(awaited.owner);
            if known.customer.is_none() {
                known.customer.clone_from(&awaited.customer);
                known
                    .provider_customer
                    .clone_from(&awaited.provider_customer);
            }
        }
    }

    /// Sets the first early entry that has no amount to what the other entries leave unpaid. For
    /// example, "the rest was transferred" came after a payment of 30. For a debt of 80 that
    /// transfer is 50.
    fn size_entries_for_the_rest_v4(&mut self) {
        let is_rest = |entry: &Entry| entry.amount.is_none() && !entry.struck && !entry.own;
        let mut others = self.clone();
        others.entries_mut_v4().retain(|entry| !is_rest(entry));
        let mut rest = AmountMinor::new(others.sums_v4().lacking()).ok();
        for entry in self
            .entries_mut_v4()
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
    fn question_early_entries_v4(&mut self, awaited: &Awaited) {
        let Some(submission) = self.submission.clone() else {
            return;
        };
        let owner = self.owner();
        let customer = Some(submission.customer);
        let is_expected = awaited.fits(&Awaited {
            owner,
            customer,
            provider_customer: None,
        });
        // A row's amount may count a credit note already.
        let takes_credit =
            owner != Some(Owner::Source) && self.balance_v4().credited <= submission.amount.get();
        let entries = self.entries_v4().into_owned();
        for (nth, entry) in entries.iter().enumerate() {
            // No worker charges a row before it is due. So an earlier payment of ours means that a
            // restored table has given the id to a new debt.
            let is_older = owner == Some(Owner::Source)
                && self.stated().and_then(|stated| stated.has_due_date) == Some(true)
                && entry.own
                && !self.is_counted_v4(&entry.id)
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
                self.entries_mut_v4()[nth].question = Some(Question::OtherDebt);
            } else if self.is_above_debt_v4(entry) {
                self.entries_mut_v4()[nth].question = Some(Question::AboveDebt);
            }
        }
    }

    /// Whether this entry is a payment of ours for more than the debt explains. An operator must
    /// then look at it before anything is refunded.
    ///
    /// For example, we charged 55 after a deposit of 30, and the debt says 80. A restore may have
    /// lost its correction to 85, so the 5 may not be an excess. The same holds for our payment of
    /// a cancelled invoice, whose requeue may be lost.
    pub(super) fn is_above_debt_v4(&self, entry: &Entry) -> bool {
        if !entry.own {
            return false;
        }
        let (Some(stated), Some(submission)) = (self.extension.stated, &self.submission) else {
            return false;
        };
        let amount = self.amount_of_v4(entry);
        if stated.owner == Owner::Source {
            return amount > submission.amount.get().max(self.sums_v4().whole);
        }
        let mut before = self.clone();
        before
            .entries_mut_v4()
            .retain(|other| other.id != entry.id && other.at <= entry.at);
        self.is_given_up_v4()
            || (amount != submission.amount.get() && amount > before.sums_v4().lacking())
    }

    /// Ends the review of our payments above the debt, because the owner has repeated the debt on
    /// purpose. An excess is then to be refunded.
    pub(super) fn confirm_debt_v4(&mut self) {
        for entry in self.entries_mut_v4() {
            entry
                .question
                .take_if(|question| *question == Question::AboveDebt);
        }
    }

    /// Records as the gap, which is never charged, the amount still unpaid after our newest
    /// payment.
    ///
    /// Each payment of ours took all that was due then. If we charged 6 and the debt is 10, a
    /// restore has lost a transfer or credit note of 4. Those 4 are the gap.
    fn open_gap_v4(&mut self) {
        let entries = self.entries_v4();
        let Some(last) = entries
            .iter()
            .filter(|entry| {
                let is_mistake = entry.struck && self.taken_from_v4(&entries, entry).1 == 0;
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
            .map(|entry| self.amount_of_v4(entry))
            .sum();
        self.extension.gap =
            AmountMinor::new(self.sums_v4().lacking().saturating_sub(lost_since)).ok();
    }

    /// Lowers the gap, the unexplained shortfall, to the amount still unpaid, and never raises it.
    /// A transfer of 3 leaves 1 of a gap of 4. A later dispute does not widen it again.
    pub(super) fn narrow_gap_v4(&mut self) {
        if let Some(gap) = self.extension.gap {
            self.extension.gap = AmountMinor::new(gap.get().min(self.sums_v4().lacking())).ok();
        }
    }
}
