//! An invoice whose customer's id is a percent-encoded name, with a record of each kind that has an
//! amount, a name or a time.

use billing_core::{
    AmountMinor, AuditEvent, Charged, Currency, EntryKind, Finality, Rejection, Resolution,
    RetryInMs, ReviewReason, WallTime,
};
use billing_proto::v1;

use super::{chain, invoice_id};

pub const INVOICE: &str = "inv-named";
pub const CUSTOMER: &str = "M%C3%BCller%20&%20S%C3%B6hne";
pub const REASON: &str = "customer M%C3%BCller%20&%20S%C3%B6hne has no payment method";

fn parsed<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().expect("the script's texts are within bounds")
}

pub fn history() -> Vec<v1::AuditRecord> {
    let amount = AmountMinor::new(4_900).expect("a sum");
    let [yen, dinar] = ["JPY", "KWD"].map(|code| Currency::new(code).expect("a currency"));
    let events = [
        // No earlier record states a currency.
        AuditEvent::RowChanged { open: 4_900 },
        AuditEvent::Submitted {
            customer: parsed(CUSTOMER),
            amount,
            currency: yen,
        },
        AuditEvent::RowChanged { open: 4_900 },
        AuditEvent::Corrected {
            customer: parsed(CUSTOMER),
            amount,
            currency: dinar,
        },
        AuditEvent::Postponed {
            reason: parsed(REASON),
        },
        AuditEvent::NotCharged {
            code: parsed("no_funds"),
            reason: Some(parsed("wait 9 s)")),
            finality: Finality::SoleSend,
            proven: true,
            retry_in: RetryInMs::new(90_000_000).ok(),
            counted: true,
        },
        AuditEvent::Pending {
            expected_by: WallTime(1_796_083_200_000),
        },
        AuditEvent::Resolved {
            verdict: Resolution::Charged(Charged {
                reference: parsed("pi_1"),
                amount: Some(amount),
                currency: Some(dinar),
            }),
            evidence: parsed("dashboard"),
        },
        AuditEvent::EntryRecorded {
            id: parsed("t1"),
            kind: EntryKind::Transfer,
            amount: 3_000,
            currency: Some(dinar),
        },
        AuditEvent::PutInReview {
            reason: ReviewReason::SecondCharge,
        },
        AuditEvent::PaymentSplit {
            payment: parsed("t1"),
            to: invoice_id("inv-8"),
            amount: 2_000,
        },
        AuditEvent::EntryRecorded {
            id: parsed("re_1"),
            kind: EntryKind::Refund {
                payment: parsed("pi_1"),
            },
            amount: 1_000,
            currency: None,
        },
    ];
    chain(INVOICE, events.map(|event| (event, None)).into_iter(), None)
}

/// The refusal of an id that was submitted before with another customer or due date.
pub fn conflict(id: &str) -> Option<Rejection> {
    let (field, recorded, presented) = match id {
        "inv-other-customer" => ("customer_id", CUSTOMER, "cus-0042"),
        "inv-other-date" => ("due_at", "1796083200000", "1798761600000"),
        _ => return None,
    };
    Some(Rejection::SubmittedOtherwise {
        invoice: invoice_id(id),
        field: field.into(),
        recorded: recorded.into(),
        presented: presented.into(),
    })
}
