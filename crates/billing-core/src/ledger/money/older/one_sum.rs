//! Lets the waiting version of an own invoice of release 7 count, when the invoice gets the one
//! sum. Until then, that version overrides its balance.

use billing_types::FactKind;

use crate::ledger::attempt::{pin_amounts, store_submission};
use crate::ledger::money::journal::append_by_ledger;
use crate::ledger::money::waivers::{add_waiver, explain_refunds};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Lets the total of a waiting version count, and returns whether there was one.
pub(crate) fn count_waiting_total(cx: &mut Context, invoice: &mut InvoiceHandle) -> bool {
    invoice.assert_is_older();
    let Some((submit, recorded)) = invoice.next_total().zip(invoice.submission.clone()) else {
        return false;
    };
    pin_amounts(invoice.change(), recorded.amount);
    let amount = submit.amount;
    append_by_ledger(cx, invoice, FactKind::Debt { amount });
    store_submission(cx, invoice, &submit);
    if invoice
        .next_debt()
        .is_some_and(|next| next.customer == recorded.customer)
    {
        invoice.end_next_debt();
    }
    true
}

/// Lets the total of a version count that a person has accepted, and returns whether there was one.
/// That person has billed or refunded the difference, so it changes no open sum.
pub(crate) fn count_accepted_version(cx: &mut Context, invoice: &mut InvoiceHandle) -> bool {
    let open = open_sum(invoice);
    if !count_waiting_total(cx, invoice) {
        return false;
    }
    let new = invoice.account();
    explain_refunds(cx, invoice, &new, &new.purposes.most);
    add_waiver(cx, invoice, open_sum(invoice) - open);
    true
}

fn open_sum(invoice: &Invoice) -> i64 {
    invoice.account().sums.own.map_or(0, |own| own.open)
}
