//! Converts the invoices in memory whose sums an upgrade can change. Any other one, also in the
//! archive, converts when its money next changes.

use billing_types::InvoiceId;

use crate::ledger::Ledger;
use crate::ledger::money::{
    MoneyChangeCause, change_money, follow_one_sum, is_read_alike, open_journal, review_reason,
};
use crate::ledger::record::Phase;

/// Converts the unsettled invoices that have money or a cancellation, in the order of their ids.
/// An invoice with a new question goes to REVIEW, and its open attempt is withdrawn.
pub(super) fn convert_unsettled(ledger: &mut Ledger) {
    let mut ids: Vec<InvoiceId> = ledger
        .invoices
        .values()
        .filter(|invoice| !invoice.is_settled() && !invoice.has_journal() && invoice.has_money_v4())
        .map(|invoice| invoice.id.clone())
        .collect();
    ids.sort_unstable();
    for id in ids {
        ledger.with_existing_invoice(&id, |cx, invoice| {
            open_journal(invoice.change());
            let is_asked = review_reason(invoice, &invoice.account()).is_some();
            if is_asked && !matches!(invoice.phase, Phase::Review(_)) {
                change_money(cx, invoice, MoneyChangeCause::Other, |_, _| {});
            }
        });
    }
    ledger.cx.effects.sharing.clear();
    ledger.cx.effects.newly_due.clear();
}

/// Converts the own invoices in memory whose sums can differ, in the order of their ids.
pub(crate) fn convert_own_invoices(ledger: &mut Ledger) {
    let mut ids: Vec<InvoiceId> = ledger
        .invoices
        .values()
        .filter(|invoice| invoice.has_own_charges() && !is_read_alike(invoice))
        .map(|invoice| invoice.id.clone())
        .collect();
    ids.sort_unstable();
    for id in ids {
        ledger.with_existing_invoice(&id, follow_one_sum);
    }
}
