//! Keeps the entries, holds and cancellations that arrive before their invoice is submitted. The
//! ledger draws no conclusion from them until an owner states the debt, which says how much is
//! owed.
//!
//! Such an entry is *early*. A *hold* is a postponement with a typed reason. [`Awaited`] names the
//! owner and the customer that the debt is expected to have.

use billing_account::{Account, Line};

use super::decisions::{append_facts, withdraw_invoice};
use super::entries::{record_entry, record_kind};
use super::status::{MoneyChangeCause, append_from, change_money, new_fact};
use crate::command::{CancelDebt, HoldInvoice, RecordEntry};
use crate::debt::{Awaited, Owner, StopReason};
use crate::entry::EntryKind;
use crate::ids::{AmountMinor, Reference};
use crate::journal::{Doubt, FactKind, Origin};
use crate::ledger::attempt::corrections::postpone_invoice;
use crate::ledger::attempt::payments::check_entry;
use crate::ledger::own_charge::early_news::record_early_news;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::ledger::sharing::candidates::note_money_in;
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;
use crate::rule;

/// Records an entry that may arrive before its invoice. If the debt is not stated yet, the
/// entry waits for it. For example, the customer transfers 30 before the application states 80.
/// Then 50 is due.
///
/// The entry is marked for review if it expects another owner or customer than the earlier
/// ones. Refunds, disputes and the entries of a stated debt go to `record_entry`.
pub(crate) fn record_early(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
    awaited: &Awaited,
) -> Result<Reply, Rejection> {
    if invoice.submission.is_some() || record.kind.payment().is_some() || !rule!(MoneyWaitsForDebt)
    {
        return record_entry(cx, invoice, record);
    }
    check_entry(cx, Some(invoice), record)?;
    let before = invoice.extension.awaited.clone();
    let is_new = invoice.account().book.line(&record.id).is_none();
    invoice.change().await_debt(awaited);
    if let Err(refused) = record_kind(cx, invoice, record) {
        invoice.change().extension.awaited = before;
        return Err(refused);
    }
    let fits = before.is_none_or(|before| before.fits(awaited));
    let account = invoice.account();
    let doubt = account.book.line(&record.id).and_then(|line| line.doubt);
    let entry = record.id.clone();
    let fact = match doubt {
        _ if account.is_given_up() => None,
        Some((Doubt::OtherDebt, _)) => None,
        _ if !fits && (is_new || doubt.is_some()) => Some(FactKind::Doubted {
            entry,
            doubt: Doubt::OtherDebt,
        }),
        // A webhook has reported the payment first, as an unexpected one.
        Some(_) => Some(FactKind::Confirmed { entry }),
        None => None,
    };
    cx.origin = Origin::Ledger;
    append_facts(cx, invoice, MoneyChangeCause::Other, fact)
}

/// Postpones an invoice like `postpone`, which ends the holder's lease, and stores a typed
/// reason. If the debt is not stated yet, notes which owner and customer it is expected to
/// have.
pub(crate) fn hold_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    hold: &HoldInvoice,
) -> Result<Reply, Rejection> {
    postpone_invoice(cx, invoice, &hold.postpone)?;
    let changed = invoice.change();
    changed.extension.stop_reason = Some(hold.stop_reason);
    changed.await_debt(&hold.awaited);
    invoice.status_reply()
}

/// Refuses a new charge with `NotDue` while the invoice is postponed because a payment from
/// before a restore is still running. For example, while such a debit of 80 is running, a call
/// must not take 80 from a card.
pub(crate) fn check_no_running_payment(cx: &Context, invoice: &Invoice) -> Result<(), Rejection> {
    let due_in_ms = cx.scalars.now.ms_until(invoice.next_try);
    if invoice.extension.stop_reason == Some(StopReason::PaymentRunning) && due_in_ms > 0 {
        let invoice = invoice.id.clone();
        return Err(Rejection::NotDue { invoice, due_in_ms });
    }
    Ok(())
}

/// Cancels an invoice like `withdraw_invoice`, and stores the worker's reason. With
/// `even_if_unknown`, an unknown id becomes CANCELLED, and stays so when its debt is stated.
pub(crate) fn cancel_debt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &CancelDebt,
) -> Result<Reply, Rejection> {
    if debt.even_if_unknown && invoice.is_lease_only() {
        invoice.change().await_debt(&Awaited::default());
    }
    invoice.check_is_invoice()?;
    // A worker's reason must not replace an operator's decision.
    let was_open = invoice.phase != Phase::Cancelled && !invoice.account().is_given_up();
    let reply = withdraw_invoice(cx, invoice, debt)?;
    if was_open && !invoice.ignores_cancellation(debt) {
        invoice.change().extension.stop_reason = debt.stop_reason;
    }
    Ok(reply)
}

/// Ends the invoice's wait for its debt, which has just been stated. If entries have arrived
/// before, the balance decides the status. Then records the news that has waited for the debt.
pub(crate) fn admit_early_entries(cx: &mut Context, invoice: &mut InvoiceHandle) {
    match (invoice.extension.awaited.is_some(), invoice.has_balance()) {
        (true, true) => change_money(cx, invoice, MoneyChangeCause::Answer, |_, _| {}),
        (true, false) => invoice.change().extension.awaited = None,
        (false, _) => {}
    }
    record_early_news(cx, invoice);
}

/// Compares the entries that arrived early with the debt that is now stated. Gives an amount to
/// an entry for the rest, and doubts the entries that do not fit. Notes the outside payments,
/// whose excess may be meant for other invoices. `change_money` calls it once, after the first
/// statement.
pub(super) fn match_early_entries(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let Some(awaited) = invoice.change().extension.awaited.take() else {
        return;
    };
    if let Some(sized) = size_entry_for_the_rest(cx, invoice) {
        append_from(cx, Origin::Ledger, invoice, sized);
    }
    let account = invoice.account();
    for line in &account.book.lines {
        let entry = line.id().clone();
        if let Some(doubt) = invoice.doubt_about_early(&account, &awaited, line) {
            append_from(
                cx,
                Origin::Ledger,
                invoice,
                FactKind::Doubted { entry, doubt },
            );
        }
        if line.is_from_outside() {
            note_money_in(cx, invoice, line.id());
        }
    }
}

/// Returns the fact that sets the first early entry without an amount to what the other entries
/// leave unpaid. For example, "the rest was transferred" came after a payment of 30. For a debt
/// of 80 that transfer is 50.
fn size_entry_for_the_rest(cx: &Context, invoice: &Invoice) -> Option<FactKind> {
    let account = invoice.account();
    let mut rests = account
        .book
        .lines
        .iter()
        .filter(|line| line.posting.amount.is_none() && line.counts && !line.posting.own);
    let without = rests.clone().map(|line| {
        let entry = line.id().clone();
        new_fact(cx, invoice, FactKind::Retracted { entry })
    });
    let lacking = invoice.account_after(without).sums.lacking();
    let first = rests.next()?;
    Some(FactKind::Corrected {
        entry: first.id().clone(),
        amount: AmountMinor::new(lacking).ok()?,
        date: first.posting.date,
    })
}

/// Counts an early entry that is in review, because an operator says that it belongs to this
/// debt. A transfer of 30 then leaves 50 of 80 due. Refused unless the debt is stated, and the
/// entry has an amount in its currency.
pub(super) fn confirm_early_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    id: &Reference,
) -> Result<Reply, Rejection> {
    let book = &account.book;
    let fits = |line: &Line| line.posting.amount.is_some() && book.has_currency(line);
    if book.debt().is_none() || !book.line(id).is_some_and(fits) {
        let bound = "that of an entry with an amount in the currency of a stated debt";
        return Err(invalid("reference", bound));
    }
    invoice.check_room()?;
    let entry = id.clone();
    append_facts(
        cx,
        invoice,
        MoneyChangeCause::Answer,
        [FactKind::Confirmed { entry }],
    )
}

impl Invoice {
    /// Whether an entry, a hold or a cancellation has arrived for this id, and waits for the debt
    /// to be stated.
    pub(crate) fn awaits_debt(&self) -> bool {
        self.extension.awaited.is_some()
    }

    /// Notes which owner and customer the debt is expected to have, unless it is stated already.
    /// The first value of each stays.
    pub(crate) fn await_debt(&mut self, awaited: &Awaited) {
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

    /// Returns what an early entry contradicts, now that the debt is stated.
    ///
    /// For example, an application has recorded 30 for its invoice 17, and a table states its own
    /// invoice 17. Only a person knows whether that is one debt.
    fn doubt_about_early(
        &self,
        account: &Account,
        awaited: &Awaited,
        line: &Line,
    ) -> Option<Doubt> {
        let submission = self.submission.as_ref()?;
        let owner = self.owner();
        let is_expected = awaited.fits(&Awaited {
            owner,
            customer: Some(submission.customer.clone()),
            provider_customer: None,
        });
        // A row's amount may count a credit note already.
        let takes_credit =
            owner != Some(Owner::Source) && account.balance.credited <= submission.amount.get();
        // No worker charges a row before it is due. So an earlier payment of ours means that a
        // restored table has given the id to a new debt.
        let is_older = owner == Some(Owner::Source)
            && self.stated().and_then(|stated| stated.has_due_date) == Some(true)
            && line.posting.own
            && !account.is_listed(line.id())
            && line
                .at()
                .is_some_and(|at| at.plus(1_000) < submission.due_at);
        let fits = is_expected
            && !is_older
            && (line.posting.amount.is_some() || line.posting.own)
            && account.book.has_currency(line)
            && (*line.kind() != EntryKind::CreditNote || takes_credit);
        if line.kind().payment().is_none() && !fits {
            Some(Doubt::OtherDebt)
        } else if line.is_from_outside() && self.predates_open_amount(&line.posting) {
            line.doubt.is_none().then_some(Doubt::MaybeSubtracted)
        } else {
            (line.posting.own && line.doubt.is_none()).then_some(Doubt::Unexpected)
        }
    }
}
