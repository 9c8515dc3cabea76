//! Tells an operator how to answer a worker's question about a payment that the ledger lacks.

use crate::facts::InvoiceFacts;
use crate::text::{flag, id_argument, quoted};

/// Returns both answers to the question about payments that name no invoice.
pub fn unnamed_payment_step(state: &InvoiceFacts, charge_again: &str) -> String {
    let payments = state.unnamed_payments();
    let reference = match payments.as_slice() {
        [only] => flag("--reference", only),
        _ => flag("--reference", "PAYMENT"),
    };
    let record = if state.source.is_some() {
        "book it only in your application, with its id as the reference".to_owned()
    } else {
        let id = id_argument(state.invoice_id());
        format!("billingctl invoice paid {id} {reference}")
    };
    format!(
        "look {} up at the provider; if such a payment pays what is still open: \
         {record}; only if it is for something else, or is deducted already: {charge_again}",
        payments.join(", ")
    )
}

/// Returns both answers to the question about a payment that names the invoice and may not count.
pub fn doubtful_payment_step(state: &InvoiceFacts, charge_again: &str) -> String {
    let payment = state.payments_in_question().concat();
    let record = if state.source.is_some() {
        "see that your application has it, with its id as the reference".to_owned()
    } else {
        let id = id_argument(state.invoice_id());
        let reference = quoted(&payment);
        format!("billingctl invoice paid {id} --reference {reference} --amount AMOUNT")
    };
    format!(
        "look {payment} up at the provider; if it was paid for this invoice, and any refund of it \
         was a gift: {record}; then, if money is still owed: {charge_again}"
    )
}
