//! Payments that name the invoice, and count only if a person says so. `inv-1` is for 1500.

use std::time::Duration;

use billing_gate::{Gate, Receipt};
use billing_types::InvoiceStatus as Status;

use crate::balances::{collect, pay, record, refund, retry};
use crate::earlier::invoiced;
use crate::several::GUEST;
use crate::world::{VISA, World};

const DAY: Duration = Duration::from_hours(24);

/// Submits `inv-1` so many days after a deposit of 400. Returns the deposit's id too.
async fn with_deposit(by_guest: bool, days_ago: u32) -> (World, Gate, String) {
    let world = World::new().await;
    let customer = world.customer("").await;
    let payer = if by_guest { GUEST } else { &customer };
    let deposit = pay(&world, payer, 400, "").await;
    world.clock.advance(days_ago * DAY);
    world.submit("inv-1");
    let gate = world.gate_of_customer(&customer, VISA);
    (world, gate, deposit)
}

#[tokio::test]
async fn an_old_payment_counts_only_if_a_person_records_it() {
    for (by_guest, days_ago, doubt) in [(false, 395, "over a year old"), (true, 26, "a guest")] {
        for (counts, rest) in [(true, 1100), (false, 1500)] {
            let (world, gate, deposit) = with_deposit(by_guest, days_ago).await;
            // A reconciliation decides nothing in that person's place.
            assert!(matches!(
                record(&world, &deposit).await,
                Receipt::Ignored(_)
            ));
            assert_eq!(collect(&world, &gate).await, (Status::Pending, vec![400]));
            world.assert_held("inv-1", doubt);
            world.assert_held("inv-1", &deposit);
            if counts {
                world.transfer(&deposit, 400);
            }
            retry(&world);
            assert_eq!(
                collect(&world, &gate).await,
                (Status::Paid, vec![400, rest])
            );
        }
    }
}

#[tokio::test]
async fn a_younger_deposit_needs_no_person() {
    for (by_guest, days_ago) in [(false, 335), (true, 24)] {
        let (world, gate, _) = with_deposit(by_guest, days_ago).await;
        assert_eq!(
            collect(&world, &gate).await,
            (Status::Paid, vec![400, 1100])
        );
    }
}

#[tokio::test]
async fn a_refunded_payment_pays_the_invoice_only_if_a_person_calls_the_refund_a_gift() {
    for (is_gift, at_provider) in [(true, vec![1500]), (false, vec![1500, 1500])] {
        let (world, customer, gate) = invoiced(false).await;
        let paid = pay(&world, &customer, 1500, "").await;
        refund(&world, &paid, 1500).await;
        world.check(&gate, "inv-1", "not handled").await;
        world.assert_held("inv-1", "refunded in full");
        // A late webhook or a reconciliation answers nothing.
        assert!(matches!(record(&world, &paid).await, Receipt::Ignored(_)));
        assert_eq!(world.status("inv-1"), Status::Pending);
        if is_gift {
            world.transfer(&paid, 1500);
        } else {
            retry(&world);
        }
        assert_eq!(collect(&world, &gate).await, (Status::Paid, at_provider));
        record(&world, &paid).await;
        let view = world.view("inv-1");
        assert_eq!((view.status, view.balance.refunded), (Status::Paid, 1500));
    }
}

#[tokio::test]
async fn a_reconciliation_before_the_first_attempt_lets_no_refunded_payment_pay() {
    let (world, customer, gate) = invoiced(false).await;
    let paid = pay(&world, &customer, 1500, "").await;
    refund(&world, &paid, 1500).await;
    assert!(matches!(record(&world, &paid).await, Receipt::Ignored(_)));
    world.check(&gate, "inv-1", "not handled").await;
    world.assert_held("inv-1", "refunded in full");
}

#[tokio::test]
async fn a_second_payment_after_the_refund_needs_no_person() {
    let (world, customer, gate) = invoiced(false).await;
    let wrong_card = pay(&world, &customer, 1500, "").await;
    refund(&world, &wrong_card, 1500).await;
    pay(&world, &customer, 1500, "").await;
    world.check(&gate, "inv-1", "charged earlier: PAID").await;
    assert_eq!(world.total("charges"), 2);
}
