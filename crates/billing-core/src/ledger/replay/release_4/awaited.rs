//! Keeps the entries that arrive before their invoice is submitted. The
//! ledger draws no conclusion from them until an owner states the debt, which says how much is
//! owed.
//!
//! Such an entry is *early*. A *hold* is a postponement with a typed reason. [`Awaited`] names the
//! owner and the customer that the debt is expected to have. A [`Question`] is the reason why an
//! operator must review an entry.

use billing_types::legacy_entry::{Entry, Question};
use billing_types::{Awaited, RecordEntry, Rejection, Reply, invalid, rule};

use super::entries::{record_entry_v4, record_kind_v4};
use super::follow_ups::{entries_mut_v4, open_gap_v4};
use super::rebalance::change_money_v4;
use crate::ledger::Ledger;
use crate::ledger::money::{MoneyChangeCauseV4, check_entry};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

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
        invoice.change().await_debt(awaited);
        if let Err(refused) = record_kind_v4(cx, invoice, record) {
            invoice.change().extension.awaited = before;
            return Err(refused);
        }
        let fits = before.is_none_or(|before| before.fits(awaited));
        change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |_, invoice| {
            let is_cancelled = invoice.is_given_up_v4();
            let entries = entries_mut_v4(invoice.change()).iter_mut();
            for entry in entries.filter(|entry| entry.id == record.id && !is_cancelled) {
                // A webhook may have reported the payment first, as an unexpected one.
                entry.question = (!fits).then_some(Question::OtherDebt);
            }
        });
        invoice.status_reply()
    })
}

/// Ends the invoice's wait for its debt, which has just been stated. If entries have arrived
/// before, the balance decides the status. Does nothing if the invoice did not wait.
pub(super) fn admit_early_entries_v4(cx: &mut Context, invoice: &mut InvoiceHandle) {
    match (
        invoice.extension.awaited.is_some(),
        invoice.has_entries_v4(),
    ) {
        (true, true) => change_money_v4(cx, invoice, MoneyChangeCauseV4::Answer, |_, _| {}),
        (true, false) => invoice.change().extension.awaited = None,
        (false, _) => {}
    }
}

pub(super) fn confirm_early_entry_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    entry: &Entry,
) -> Result<(), Rejection> {
    let currency = invoice.currency();
    if currency.is_none() || entry.amount.is_none() || entry.currency.or(currency) != currency {
        let bound = "that of an entry with an amount in the currency of a stated debt";
        return Err(invalid("reference", bound));
    }
    change_money_v4(cx, invoice, MoneyChangeCauseV4::Answer, |_, invoice| {
        let changed = invoice.change();
        for known in entries_mut_v4(changed).iter_mut() {
            known.question.take_if(|_| known.id == entry.id);
        }
        if entry.own {
            open_gap_v4(changed);
        }
    });
    Ok(())
}

/// Ends the review of our payments above the debt, because the owner has repeated the debt on
/// purpose. An excess is then to be refunded.
pub(super) fn confirm_debt_v4(invoice: &mut Invoice) {
    for entry in entries_mut_v4(invoice) {
        entry
            .question
            .take_if(|question| *question == Question::AboveDebt);
    }
}
