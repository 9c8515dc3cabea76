//! Answers of today's nodes, of older ones and of newer ones, and the facts that each gives.

use billing_proto::v1::{self, EntryKind};
use billing_types::{Awaited, InvoiceStatus, Owner, ReviewReason, StopReason};

use super::InvoiceFacts;

/// A PENDING invoice of 80.00 EUR.
fn pending_80() -> v1::InvoiceBalance {
    v1::InvoiceBalance {
        invoice: Some(v1::GetInvoiceResponse {
            invoice: Some(v1::Invoice {
                invoice_id: "inv-1".into(),
                customer_id: "ana".into(),
                amount_minor: 8000,
                currency: "EUR".into(),
                ..v1::Invoice::default()
            }),
            status: v1::InvoiceStatus::Pending.into(),
            ..v1::GetInvoiceResponse::default()
        }),
        ..Default::default()
    }
}

fn entry(id: &str, kind: EntryKind, amount_minor: i64) -> v1::Entry {
    let mut entry = v1::Entry {
        entry_id: id.into(),
        ..Default::default()
    };
    entry.set_kind(kind);
    entry.amount_minor = amount_minor;
    entry
}

#[test]
fn an_unknown_id_has_no_facts() {
    let facts = InvoiceFacts::from(v1::InvoiceBalance::default());
    assert_eq!(
        format!("{facts:?}"),
        format!("{:?}", InvoiceFacts::default())
    );
    assert_eq!(facts.sums().due, 0);
}

#[test]
fn an_id_that_was_never_submitted_has_no_bill_and_may_await_one() {
    let mut message = v1::InvoiceBalance::default();
    let invoice = message.invoice.get_or_insert_default();
    invoice.invoice.get_or_insert_default().invoice_id = "inv-1".into();
    assert!(!InvoiceFacts::from(message.clone()).awaits_debt());

    message.awaits_debt = true;
    let facts = InvoiceFacts::from(message.clone());
    assert_eq!(facts.id.unwrap().as_str(), "inv-1");
    assert_eq!(facts.bill, None);
    assert_eq!(facts.awaited, Some(Awaited::default()));

    message.awaited = Some(v1::Awaited::new(v1::Owner::Api, "ana"));
    let awaited = InvoiceFacts::from(message).awaited.unwrap();
    assert_eq!(awaited.owner, Some(Owner::Api));
    assert_eq!(awaited.customer.unwrap().as_str(), "ana");
}

#[test]
fn each_sum_and_entry_keeps_its_value() {
    let mut message = pending_80();
    let balance = message.balance.get_or_insert_default();
    balance.owed_minor = 1;
    balance.credited_minor = 2;
    balance.paid_minor = 3;
    balance.refunded_minor = 4;
    balance.disputed_minor = 5;
    balance.due_minor = 6;
    balance.to_refund_minor = 7;
    balance.gap_minor = 8;
    let mut struck = entry("pi_1", EntryKind::Payment, 8000);
    struck.struck = true;
    let mut refund = entry("re_1", EntryKind::Refund, 1000);
    refund.payment_id = "wire".into();
    balance.entries = vec![struck, entry("wire", EntryKind::Transfer, 3000), refund];

    let facts = InvoiceFacts::from(message.clone());
    let sums = facts.sums();
    assert_eq!(
        [sums.owed, sums.credited, sums.paid, sums.refunded],
        [1, 2, 3, 4]
    );
    assert_eq!(
        [sums.disputed, sums.due, sums.to_refund, sums.gap],
        [5, 6, 7, 8]
    );
    let receipts: Vec<_> = facts.receipts().map(|entry| entry.amount).collect();
    assert_eq!(receipts, [3000]);
    assert!(facts.entry("pi_1").unwrap().struck);
    assert!(facts.entry("re_1").unwrap().takes_from("wire"));
    assert_eq!(facts.bill_within_bounds().unwrap().amount.get(), 8000);
    assert_eq!(facts.into_message(), message);
}

#[test]
fn each_known_enum_value_is_the_ledgers() {
    let mut message = pending_80();
    for status in InvoiceStatus::ALL {
        message.invoice.as_mut().unwrap().set_status(status.into());
        assert_eq!(InvoiceFacts::from(message.clone()).status, Some(status));
    }
    // Numbers count up from 1, so these loops also notice a value that the API has gained.
    for owner in (1..).map_while(|number| v1::Owner::try_from(number).ok()) {
        message.set_owner(owner);
        let parsed = InvoiceFacts::from(message.clone()).owner;
        assert_eq!(parsed.map(Owner::into), Some(owner));
    }
    for reason in (1..).map_while(|number| v1::StopReason::try_from(number).ok()) {
        message.set_stop_reason(reason);
        let parsed = InvoiceFacts::from(message.clone()).stop_reason;
        assert_eq!(parsed.map(StopReason::into), Some(reason));
    }
    for kind in (1..).map_while(|number| v1::NextStepKind::try_from(number).ok()) {
        message.next_step = Some(v1::NextStep::new(kind, "", 0));
        assert!(InvoiceFacts::from(message.clone()).names_step(kind));
    }
}

#[test]
fn an_open_attempt_has_not_ended() {
    let mut message = pending_80();
    let invoice = message.invoice.as_mut().unwrap();
    invoice.attempts = 3;
    assert_eq!(InvoiceFacts::from(message.clone()).ended_attempts(), 3);

    let invoice = message.invoice.as_mut().unwrap();
    invoice.open_attempt.get_or_insert_default().number = 3;
    let facts = InvoiceFacts::from(message);
    assert_eq!(facts.ended_attempts(), 2);
    assert_eq!(facts.open_attempt.unwrap().object, None);
}

#[test]
fn an_order_is_for_one_account_in_one_mode() {
    let live = v1::ProviderAccount::new("stripe", "acct_1", true);
    let mut message = pending_80();
    message.order.get_or_insert_default().account = Some(live.clone());
    let order = InvoiceFacts::from(message).order.unwrap();
    assert!(order.is_for(&live));
    assert!(!order.is_for(&v1::ProviderAccount::new("stripe", "acct_1", false)));
    assert!(!order.is_for(&v1::ProviderAccount::new("stripe", "acct_2", true)));
}

#[test]
fn enum_values_of_a_newer_node_are_unknown_and_the_rest_is_read() {
    let mut message = pending_80();
    message.invoice.as_mut().unwrap().status = 99;
    message.owner = 99;
    message.stop_reason = 99;
    message.next_step.get_or_insert_default().kind = 99;
    let mut fee = entry("fee_1", EntryKind::Unspecified, 500);
    fee.kind = 99;
    fee.payment_id = "pi_1".into();
    message.balance.get_or_insert_default().entries = vec![fee];

    let facts = InvoiceFacts::from(message);
    assert_eq!(facts.status, None);
    assert_eq!(facts.owner, None);
    assert_eq!(facts.stop_reason, None);
    assert!(!facts.names_step(v1::NextStepKind::Refund));
    assert_eq!(facts.step().unwrap().kind, v1::NextStepKind::Unspecified);
    assert_eq!(facts.api_status(), v1::InvoiceStatus::Unspecified);
    assert_eq!(facts.entries[0].kind, EntryKind::Unspecified);
    assert!(facts.entries[0].takes_from("pi_1"));
    assert_eq!(facts.receipts().count(), 0);
    assert!(facts.bill_within_bounds().is_some());
}

#[test]
fn values_beyond_the_bounds_of_this_version_are_kept() {
    let long = "x ".repeat(200);
    let mut message = pending_80();
    let invoice = message.invoice.as_mut().unwrap();
    invoice.charge_references = vec![long.clone()];
    let bill = invoice.invoice.as_mut().unwrap();
    bill.customer_id.clone_from(&long);
    bill.amount_minor = i64::MAX;
    bill.currency = "QQQ".into();

    let facts = InvoiceFacts::from(message);
    assert_eq!(facts.payments[0].as_str(), long);
    assert_eq!(facts.bill_within_bounds(), None);
    let bill = facts.bill.unwrap();
    assert_eq!(bill.customer.as_str(), long);
    assert_eq!(bill.amount.get(), i64::MAX.cast_unsigned());
    assert_eq!(bill.currency.as_str(), "QQQ");
}

#[test]
fn a_bill_with_a_malformed_currency_is_still_a_bill() {
    let mut message = pending_80();
    let invoice = message.invoice.as_mut().unwrap();
    invoice.invoice.as_mut().unwrap().currency = "euros".into();
    let facts = InvoiceFacts::from(message);
    assert!(facts.bill.is_some());
    assert_eq!(facts.bill_within_bounds(), None);
}

#[test]
fn a_plain_answer_about_a_leased_id_names_that_id() {
    let facts = InvoiceFacts::from(v1::GetInvoiceResponse {
        lease: Some(v1::Lease {
            invoice_id: "inv-1".into(),
            ..v1::Lease::default()
        }),
        ..v1::GetInvoiceResponse::default()
    });
    assert_eq!(facts.id, None);
    assert_eq!(facts.invoice_id(), "inv-1");
    assert_eq!(facts.currency_code(), "");
}

#[test]
fn the_note_gives_neither_the_decline_nor_the_reason() {
    let mut message = pending_80();
    let invoice = message.invoice.get_or_insert_default();
    invoice.note = "paid although cancelled; refund 80.00 EUR; declined: expired_card".into();
    let read = |message: &v1::InvoiceBalance| {
        let facts = InvoiceFacts::from(message.clone());
        let code = facts.decline_code.map(|code| code.to_string());
        (facts.review_reason, code.unwrap_or_default())
    };

    // A struck payment with the reference `x; declined: expired_card` would give the same note.
    assert_eq!(read(&message), (None, String::new()));
    message.decline_code = Some("lost_card".into());
    message.set_review_reason(v1::ReviewReason::OtherSum);
    assert_eq!(
        read(&message),
        (Some(ReviewReason::OtherSum), "lost_card".into())
    );
}
