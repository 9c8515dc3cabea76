//! The gate's own sum stops a charge above the total, and no right one. `inv-1` is for 1500.

use std::time::Duration;

use billing_gate::Gate;
use billing_types::{
    Act, Action, AmountMinor, Command, Currency, CustomerId, EntryKind, InvoiceStatus as Status,
    Priority, RecordEntry, Reference, ReportRow, SourceId, SplitPayment, SubmitInvoice,
};

use crate::balances::{collect, lose_dispute, pay, record, refund, retry};
use crate::earlier::invoiced;
use crate::proxy::{Proxy, Script};
use crate::transfers::pay_now;
use crate::world::{VISA, World, id};

const ABOVE: &str = "a charge of 14.00 EUR would make 18.00 EUR paid, for a total of 15.00 EUR";

fn reference(text: &str) -> Reference {
    Reference::new(text).expect("an id")
}

/// A worker reports that the row of `inv-1` asks for `open`, and lists these payments.
fn report_row(world: &World, open: u64, counted: &[&str]) {
    let submit = SubmitInvoice {
        invoice: id("inv-1"),
        customer: CustomerId::new("ana").expect("an id"),
        amount: AmountMinor::new(open).expect("an amount"),
        currency: Currency::new("EUR").expect("a currency"),
        due_at: None,
        priority: Priority::default(),
    };
    world.desk.accept(Command::ReportRow(Box::new(ReportRow {
        submit,
        source: SourceId::new("shop").expect("a name"),
        closed: false,
        void: false,
        remainder: true,
        counted: counted.iter().copied().map(reference).collect(),
    })));
}

/// A row of 1500 gets a payment of 400 and a fee of 300 between two scans, and asks for 1400.
async fn row_with_hidden_fee() -> (World, String, Gate) {
    let world = World::new().await;
    let customer = world.customer("").await;
    report_row(&world, 1500, &[]);
    world.clock.advance(Duration::from_secs(60));
    let paid = pay(&world, &customer, 400, "").await;
    record(&world, &paid).await;
    report_row(&world, 1400, &[&paid]);
    let gate = world.gate_of_customer(&customer, VISA);
    (world, customer, gate)
}

#[tokio::test]
async fn a_charge_above_a_rows_highest_amount_waits_for_its_total() {
    for profile in ["stripe", "stripe-charges"] {
        let (world, customer, _) = row_with_hidden_fee().await;
        let proxy = Proxy::start(&world, Script::Forward).await;
        let gate = proxy.gate(&world, profile, &customer, VISA);
        for _ in 0..2 {
            world.check(&gate, "inv-1", "not handled").await;
            world.assert_held("inv-1", ABOVE);
            retry(&world);
        }
        assert_eq!(world.amounts(), [400]);
        let action = Action::StateTotal {
            invoice: id("inv-1"),
            total: 1800,
            other: 0,
        };
        world.desk.accept(Command::Act(Box::new(Act {
            action,
            version: None,
            confirmed: false,
        })));
        let paid = (Status::Paid, vec![400, 1400]);
        assert_eq!(collect(&world, &gate).await, paid);
    }
}

#[tokio::test]
async fn the_ceiling_holds_without_a_search_and_for_a_payment_form() {
    let (world, customer, gate) = row_with_hidden_fee().await;
    assert_eq!(pay_now(&world, &gate, &customer).await, "not handled");
    world.assert_held("inv-1", ABOVE);
    world.check(&world.gate(VISA), "inv-1", "not handled").await;
    world.assert_held("inv-1", ABOVE);
    assert_eq!(world.amounts(), [400]);
}

#[tokio::test]
async fn a_deposit_before_the_rows_amount_does_not_count_against_it() {
    let world = World::new().await;
    let customer = world.customer("").await;
    let deposit = pay(&world, &customer, 400, "").await;
    world.clock.advance(Duration::from_secs(60));
    report_row(&world, 1100, &[&deposit]);
    let gate = world.gate_of_customer(&customer, VISA);
    let paid = (Status::Paid, vec![400, 1100]);
    assert_eq!(collect(&world, &gate).await, paid);
}

#[tokio::test]
async fn an_understated_payment_ends_an_attempt_that_was_taken_over() {
    let (world, customer, gate) = invoiced(false).await;
    let paid = pay(&world, &customer, 400, "").await;
    let mut entry = RecordEntry::new(&id("inv-1"), &reference(&paid), EntryKind::Payment);
    entry.amount = AmountMinor::new(100).ok();
    world.desk.accept(Command::RecordEntry(Box::new(entry)));
    let blind = world.gate_with("", |config| {
        config.payers = crate::world::everyone(Some(&customer), "pm_card_chargeDeclined");
        config.look_for_earlier_payments = false;
    });
    world.dies_at("before_settle", &blind, "inv-1").await;
    // The next holder cancels the object, and keeps the decline that it shows.
    let next = world.gate_of_customer(&customer, "pm_card_chargeDeclined");
    world.check(&next, "inv-1", "declined: PENDING").await;
    world.check(&gate, "inv-1", "not handled").await;
    world.assert_held("inv-1", ABOVE);
    assert_eq!(world.intents("status").await, ["succeeded", "canceled"]);

    world.transfer("the rest", 300);
    let paid = (Status::Paid, vec![400, 1100]);
    assert_eq!(collect(&world, &gate).await, paid);
}

#[tokio::test]
async fn a_loss_after_a_refund_is_charged_in_full() {
    // The refund has returned an overpayment, or was a gift.
    for (amount, due) in [(2000, 2000), (1500, 1500)] {
        let (world, customer, gate) = invoiced(false).await;
        let paid = pay(&world, &customer, amount, "").await;
        record(&world, &paid).await;
        refund(&world, &paid, 500).await;
        record(&world, &paid).await;
        world.clock.advance(Duration::from_secs(60));
        lose_dispute(&world, &paid, amount).await;
        record(&world, &paid).await;
        retry(&world);
        assert_eq!(collect(&world, &gate).await, (Status::Paid, vec![due]));
    }
}

#[tokio::test]
async fn a_share_counts_only_on_the_invoice_that_has_got_it() {
    let (world, customer, gate) = invoiced(false).await;
    world.submit("inv-2");
    let paid = pay(&world, &customer, 1000, "").await;
    record(&world, &paid).await;
    let split = SplitPayment {
        invoice: id("inv-1"),
        payment: reference(&paid),
        to: id("inv-2"),
        amount: AmountMinor::new(600).ok(),
    };
    world.desk.accept(Command::SplitPayment(split));
    for invoice in ["inv-1", "inv-2"] {
        world.check(&gate, invoice, "charged: PAID").await;
    }
    assert_eq!(world.intents("amount").await, [1000, 1100, 900]);
}
