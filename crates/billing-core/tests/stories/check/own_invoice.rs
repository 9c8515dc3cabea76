//! Reads an application's changes of its invoice, and puts their answers into words.

use super::commands::{amount, submission};
use super::*;

/// Reads `changes inv-7` with `cancel`, `retry card-2`, `retry fee of 5`, `transfer T1 of 30`,
/// `credit C1 of 30` or `submit of 80 version 2 due 1d via psp`.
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
        "retry" => match after(words, "of") {
            Some(sum) => OwnChange::ChargeRise {
                id: id(),
                amount: amount(sum),
            },
            None => OwnChange::Retry { id: id() },
        },
        "submit" => {
            let debt = submission(words);
            OwnChange::Submit(Box::new(OwnSubmission {
                debt: OwnDebt {
                    customer: debt.customer,
                    total: debt.amount,
                    currency: debt.currency,
                },
                version: after(words, "version").map(|number| number.parse().unwrap()),
                due_at: debt.due_at,
                provider: after(words, "via").map(|name| ProviderId::new(name).unwrap()),
            }))
        }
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

impl Play {
    /// An invoice as its application sees it.
    pub fn own_invoice(&self, id: &str) -> OwnInvoiceView {
        let id = invoice(id);
        let number = self.ledger.archived_number(&id);
        let record = number.map(|number| self.archive[&number].as_slice());
        self.ledger.own_invoice(&id, record).unwrap()
    }

    /// Returns the invoice's case and its open sum, with the waivers, and what the application
    /// may refund. Checks that the lines add up.
    pub(super) fn sum(&self, id: &str) -> String {
        let own = self.view(id).and_then(|view| view.collection?.own_charge);
        let sum = own.and_then(|own| own.sum).expect("a sum");
        let owed =
            sum.total.cast_signed() - (sum.credited + sum.goodwill).cast_signed() - sum.given_up;
        let held = (sum.payments + sum.transfers + sum.shares_received).cast_signed()
            - (sum.shares_given + sum.returned + sum.refunded).cast_signed();
        assert_eq!(owed - held, sum.open, "{sum:?}");
        let OwnChargeState::WithNextCall { to_refund, .. } = self.own_invoice(id).state else {
            panic!("the state has no sum to refund");
        };
        let lines = [
            ("given up", sum.given_up),
            ("goodwill", sum.goodwill.cast_signed()),
            ("refund", to_refund.cast_signed()),
        ];
        let mut seen = format!("{}, open {}", self.case(id), sum.open);
        for (name, amount) in lines.into_iter().filter(|(_, amount)| *amount != 0) {
            seen += &format!(", {name} {amount}");
        }
        seen
    }
}
