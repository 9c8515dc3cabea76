//! PaymentIntents that wait for a bank transfer. `inv-1` is for 1500.

use std::time::Duration;

use billing_gate::Gate;
use billing_types::{Command, InvoiceStatus, OpenCustomerAttempt};

use crate::earlier::invoiced;
use crate::world::{World, id, summary};

const TRANSFER: &str = "payment_method=pm_sandbox_bankTransfer";
const DAY: Duration = Duration::from_hours(24);

/// Returns the object of the form, or the outcome.
pub async fn pay_now(world: &World, gate: &Gate, customer: &str) -> String {
    let invoice = id("inv-1");
    let terms = gate.customer_terms().into();
    let open = OpenCustomerAttempt { invoice, terms };
    world.desk.accept(Command::OpenCustomerAttempt(open));
    let held = world.try_lease("inv-1").expect("free");
    let form = gate
        .offer_to_customer(&world.desk, &held, &held.bill, Some(customer), "")
        .await
        .inspect(|_| world.release(&held));
    form.map_or_else(|outcome| summary(&outcome), |form| form.object.to_string())
}

async fn end_after(days: u32, world: &World, gate: &Gate) -> String {
    world.clock.advance(days * DAY);
    let held = world.lease("inv-1");
    let attempt = held.known.as_ref().expect("an open attempt");
    let ended = gate.end_customer_attempt(&world.desk, &held, &held.bill, attempt);
    summary(&ended.await)
}

#[tokio::test]
async fn a_transfer_has_a_week_from_its_choice_and_a_part_payment_has_no_end() {
    for part_paid in [false, true] {
        let (world, customer, gate) = invoiced(true).await;
        world.clock.advance(20 * DAY);
        let object = pay_now(&world, &gate, &customer).await;
        let confirm = format!("/v1/payment_intents/{object}/confirm");
        world.create(&confirm, TRANSFER).await;
        assert_eq!(end_after(6, &world, &gate).await, "pending: WAITING");
        let mut expected = [&object, "cancelled: PENDING"];
        if part_paid {
            let bank = format!("/_config/transfer/{object}");
            world.create(&bank, "amount=500").await;
            expected = ["pending: WAITING"; 2];
        }
        assert_eq!(pay_now(&world, &gate, &customer).await, expected[0]);
        world.transfer("t-1", 100);
        assert_eq!(end_after(0, &world, &gate).await, "pending: WAITING");
        assert_eq!(end_after(2, &world, &gate).await, expected[1]);
    }
}

#[tokio::test]
async fn the_shops_transfer_holds_the_charge_back_until_the_shop_cancels_it() {
    let (world, customer, gate) = invoiced(false).await;
    let form = format!("confirm=true&{TRANSFER}");
    let object = world.shop_payment(&customer, &form).await;
    for days in [0, 8, 400] {
        world.clock.advance(days * DAY);
        world.check(&gate, "inv-1", "not handled").await;
        world.assert_charged("inv-1", InvoiceStatus::Pending, 0);
    }
    let cancel = format!("/v1/payment_intents/{object}/cancel");
    world.create(&cancel, "").await;
    world.check_paid_once(&gate, "inv-1").await;
}
