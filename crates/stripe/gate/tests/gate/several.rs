//! Payments whose metadata is more than a plain id: any text, a list, or one invoice out of two.

use billing_gate::{PayerPayments, Receipt};
use billing_types::InvoiceStatus as Status;

use crate::earlier::{BY_CARD, invoiced};
use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World};

pub const BY_DEBIT: &str = "confirm=true&payment_method=pm_usBankAccount_processing";

/// In place of a customer's id.
pub const GUEST: &str = "";

pub async fn pay(world: &World, customer: &str, named: &str, amount: u64, how: &str) -> String {
    let named: String = form_urlencoded::byte_serialize(named.as_bytes()).collect();
    let mut form = format!("amount={amount}&currency=eur&{how}&metadata[invoice_id]={named}");
    if customer != GUEST {
        form += &format!("&customer={customer}");
    }
    world.create("/v1/payment_intents", &form).await
}

#[tokio::test]
async fn an_id_of_any_text_is_charged_and_found_as_typed() {
    for profile in ["stripe", "stripe-charges"] {
        let (world, customer, _) = invoiced(false).await;
        let proxy = Proxy::start(&world, Script::Forward).await;
        let gate = proxy.gate(&world, profile, &customer, VISA);
        // Only the search finds a guest's payments.
        for open in ["RE 2026/17", "Nº 17", r#"a" OR "b\ &+%20"#, "inv-1, 2"] {
            let paid = format!("{open} b");
            world.submit(open);
            world.submit(&paid);
            pay(&world, GUEST, &paid, 1500, BY_CARD).await;
            world.check_paid_once(&gate, open).await;
            world.check(&gate, &paid, "charged earlier: PAID").await;
        }
    }
}

#[tokio::test]
async fn a_payment_for_two_invoices_stops_both_charges_in_either_order() {
    let too_long = format!("inv-1,{},RE 2", "x".repeat(120));
    for (named, amount) in [
        ("inv-1", 2000),
        ("inv-1,RE 2", 2000),
        ("inv-1 ", 2000),
        ("inv-1 & RE 2", 2000),
        ("unknown; inv-1; RE 2", 1500),
        (r#"["inv-1", "RE 2"]"#, 2000),
        (&too_long, 1500),
    ] {
        for order in [["inv-1", "RE 2"], ["RE 2", "inv-1"]] {
            let (world, customer, gate) = invoiced(false).await;
            world.submit_amount("RE 2", 500, "EUR");
            pay(&world, &customer, named, amount, BY_CARD).await;
            for invoice in order {
                if world.status(invoice) == Status::Pending {
                    world.run(&gate, invoice).await;
                }
            }
            let paid = world.view("inv-1").balance.paid;
            let seen = (world.total("charges"), paid, world.status("RE 2"));
            assert_eq!(seen, (1, amount, Status::Review), "{named} {order:?}");
        }
    }
}

#[tokio::test]
async fn a_listed_invoice_that_is_stated_later_is_not_charged() {
    let (world, customer, gate) = invoiced(false).await;
    pay(&world, &customer, "inv-0,inv-1", 1500, BY_CARD).await;
    world.run(&gate, "inv-1").await;
    world.submit("inv-0");
    world.run(&gate, "inv-0").await;
    world.assert_charged("inv-0", Status::Review, 0);
    let paid = ["inv-0", "inv-1"].map(|id| world.view(id).balance.paid);
    assert_eq!(paid, [0, 1500]);
}

#[tokio::test]
async fn an_event_records_a_guests_list_of_which_one_invoice_is_known() {
    let (world, _, gate) = invoiced(false).await;
    let of_another_program = pay(&world, GUEST, "shop|inv-1", 1500, BY_CARD).await;
    let _ = gate.record_payment(&world.desk, &of_another_program).await;
    assert_ne!(world.status("inv-1"), Status::Paid);
    let payment = pay(&world, GUEST, "inv-1 & later", 2000, BY_CARD).await;
    let receipt = gate.record_payment(&world.desk, &payment).await;
    assert!(matches!(receipt, Ok(Receipt::Recorded)), "{receipt:?}");
    assert_eq!(world.status("inv-1"), Status::Review);
}

#[tokio::test]
async fn the_whole_amount_after_a_deposit_may_cover_another_invoice() {
    let (world, customer, gate) = invoiced(false).await;
    world.submit_amount("inv-2", 500, "EUR");
    world.transfer("deposit", 500);
    pay(&world, &customer, "inv-1", 1500, BY_CARD).await;
    world.run(&gate, "inv-2").await;
    world.assert_charged("inv-2", Status::Review, 0);
}

#[tokio::test]
async fn a_running_debit_for_two_invoices_holds_back_the_second() {
    for named in ["inv-1", "inv-1 inv-2"] {
        let (world, customer, gate) = invoiced(false).await;
        world.submit("inv-2");
        pay(&world, &customer, named, 3000, BY_DEBIT).await;
        world.check(&gate, "inv-2", "not handled").await;
    }
}

#[tokio::test]
async fn a_charge_takes_three_round_trips_despite_payments_of_other_invoices() {
    let (world, customer, _) = invoiced(false).await;
    world.submit("17");
    pay(&world, &customer, "inv-1", 1500, BY_CARD).await;
    let unknown = pay(&world, &customer, "RE 170", 9000, BY_CARD).await;
    let proxy = Proxy::start(&world, Script::HoldUntil(4)).await;
    let gate = proxy.gate(&world, "stripe", &customer, VISA);
    world.check_paid_once(&gate, "17").await;
    assert_eq!(proxy.requests().len(), 6, "four at once, list, confirm");
    let receipt = gate.record_payment(&world.desk, &unknown).await;
    assert!(matches!(receipt, Ok(Receipt::Ignored(_))), "{receipt:?}");
}

#[tokio::test]
async fn the_last_search_for_a_payer_records_payments_and_names_a_running_one() {
    let (world, customer, gate) = invoiced(true).await;
    let bill = world.view("inv-1").bill.expect("submitted");
    let search = async |customer| {
        let seen = gate.record_payments_of(&world.desk, &bill, customer).await;
        seen.expect("listed")
    };
    assert_eq!(search("cus_unknown").await, PayerPayments::Nothing);
    assert_eq!(search(&customer).await, PayerPayments::Nothing);
    pay(&world, GUEST, "inv-1", 100, BY_CARD).await;
    pay(&world, &customer, "inv-1", 300, BY_CARD).await;
    assert_eq!(search(&customer).await, PayerPayments::Recorded);
    assert_eq!(world.view("inv-1").balance.due, 1100);
    let debit = pay(&world, &customer, "inv-1", 1100, BY_DEBIT).await;
    let running = PayerPayments::Running(debit.parse().expect("an id"));
    assert_eq!(search(&customer).await, running);
}
