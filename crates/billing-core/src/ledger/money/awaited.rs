//! Keeps the entries that arrive before their invoice is submitted. The ledger draws no conclusion
//! from them until an owner states the debt, which says how much is owed.
//!
//! Such an entry is *early*. [`Awaited`] names the owner and the customer that the debt is expected
//! to have.

use billing_account::{Account, Line};
use billing_types::{
    Awaited, Doubt, FactKind, Origin, RecordEntry, Reference, Rejection, Reply, invalid, rule,
};

use super::change::{append_facts, change_money};
use super::entries::{check_entry, record_entry, record_kind};
use super::journal::check_room;
use super::status::MoneyChangeCause;
use crate::ledger::own_charge::record_early_news;
use crate::ledger::record::{Context, InvoiceHandle};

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

/// Counts an early entry that is in review, because an operator says that it belongs to this
/// debt. A transfer of 30 then leaves 50 of 80 due. Refused unless the debt is stated, and the
/// entry has an amount in its currency.
pub(crate) fn confirm_early_entry(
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
    check_room(invoice)?;
    let entry = id.clone();
    append_facts(
        cx,
        invoice,
        MoneyChangeCause::Answer,
        [FactKind::Confirmed { entry }],
    )
}
