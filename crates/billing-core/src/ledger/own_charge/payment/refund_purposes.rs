//! Takes a refund together with its purpose, from news or from a person.

use billing_types::RefundPurpose;
use billing_types::{Origin, Reference, Rejection, invalid};

use crate::ledger::money::{
    MoneyChangeCause, append_purpose, change_money, check_room, keep_purpose,
};
use crate::ledger::own_charge::state::check_is_own;
use crate::ledger::record::{Context, InvoiceHandle};

/// Keeps the purpose of a refund, before that refund is recorded. Changes no sum, because the refund
/// may still be refused. Returns whether it is recorded already, and lacks this purpose.
pub(crate) fn note_purpose(
    invoice: &mut InvoiceHandle,
    refund: &Reference,
    purpose: RefundPurpose,
) -> Result<bool, Rejection> {
    check_is_own(invoice)
        .map_err(|_| invalid("purpose", "unset: a worker charges this invoice"))?;
    check_room(invoice)?;
    let account = invoice.account();
    let is_open_to_it = account
        .book
        .refunds()
        .any(|line| line.id() == refund && !line.is_explained_by_person(&invoice.journal()));
    Ok(keep_purpose(invoice, refund, purpose)? && is_open_to_it)
}

/// Gives a recorded refund the purpose that has come after it.
pub(crate) fn explain_by_purpose(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    refund: &Reference,
    purpose: RefundPurpose,
) {
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        append_purpose(cx, invoice, refund, (purpose, Origin::Program));
    });
}
