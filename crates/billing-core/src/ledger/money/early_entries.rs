//! Compares the entries that have arrived before their invoice with its debt, once that is stated.

use billing_account::{Account, Line};
use billing_types::{AmountMinor, Awaited, Doubt, EntryKind, FactKind, Owner, Posting};

use super::journal::{append_by_ledger, new_fact, note_money_in};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Compares the entries that arrived early with the debt that is now stated. Gives an amount to
/// an entry for the rest, and doubts the entries that do not fit. Notes the outside payments,
/// whose excess may be meant for other invoices. `change_money` calls it once, after the first
/// statement.
pub(super) fn match_early_entries(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let Some(awaited) = invoice.change().extension.awaited.take() else {
        return;
    };
    if let Some(sized) = size_entry_for_the_rest(cx, invoice) {
        append_by_ledger(cx, invoice, sized);
    }
    let account = invoice.account();
    for line in &account.book.lines {
        let entry = line.id().clone();
        if let Some(doubt) = doubt_about_early(invoice, &account, &awaited, line) {
            append_by_ledger(cx, invoice, FactKind::Doubted { entry, doubt });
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

/// Returns what an early entry contradicts, now that the debt is stated.
///
/// For example, an application has recorded 30 for its invoice 17, and a table states its own
/// invoice 17. Only a person knows whether that is one debt.
fn doubt_about_early(
    invoice: &Invoice,
    account: &Account,
    awaited: &Awaited,
    line: &Line,
) -> Option<Doubt> {
    let submission = invoice.submission.as_ref()?;
    let owner = invoice.owner();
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
        && invoice.stated().and_then(|stated| stated.has_due_date) == Some(true)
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
    } else if line.is_from_outside() && predates_open_amount(invoice, &line.posting) {
        line.doubt.is_none().then_some(Doubt::MaybeSubtracted)
    } else {
        (line.posting.own && line.doubt.is_none()).then_some(Doubt::Unexpected)
    }
}

/// Whether the debt is an open amount, and the entry's money has moved before its statement. A
/// row that has adopted the invoice says by itself what it counts.
pub(super) fn predates_open_amount(invoice: &Invoice, entry: &Posting) -> bool {
    let dates = entry.date.zip(invoice.extension.open_amount_at);
    invoice.owner() != Some(Owner::Source)
        && dates.is_some_and(|(moved, stated_at)| moved.at < stated_at)
}
