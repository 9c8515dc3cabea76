//! Reads an application's changes of its invoice, and puts their answers into words.

use super::commands::amount;
use super::*;

/// Reads `changes inv-7` with `cancel`, `retry card-2`, `transfer T1 of 30` or `credit C1 of 30`.
pub(super) fn change(words: &[&str]) -> Command {
    let id = || Reference::new(words[3]).unwrap();
    let entry = || OwnEntry {
        id: id(),
        amount: amount(after(words, "of").unwrap()),
        currency: Currency::new(after(words, "in").unwrap_or("EUR")).unwrap(),
        at: None,
    };
    let change = match words[2] {
        "cancel" => OwnChange::Cancel { reason: None },
        "retry" => OwnChange::Retry { id: id() },
        "transfer" => OwnChange::Transfer(entry()),
        "credit" => OwnChange::CreditNote(entry()),
        other => panic!("unknown change: {other}"),
    };
    let invoice = invoice(words[1]);
    Command::ChangeOwnInvoice(Box::new(ChangeOwnInvoice { invoice, change }))
}

pub(super) fn in_words(invoice: &OwnInvoiceView) -> String {
    let state = own_charge::state_in_words(&invoice.state);
    format!("{state}; {} due", invoice.due)
}
