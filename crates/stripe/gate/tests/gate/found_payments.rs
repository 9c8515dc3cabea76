//! Payments that a finding of `reconcile` names, or whose text may mean the invoice. `inv-1` is for
//! 1500.

use std::time::Duration;

use billing_gate::{Gate, LookSettings, Payer, Payers};
use billing_types::finding::{ComparedSide, Finding, FindingKey, FindingSubject};
use billing_types::{Command, Detail, InvoiceStatus as Status, Reference, WallTime};

use crate::earlier::{BY_CARD, invoiced};
use crate::several::{BY_DEBIT, GUEST, pay};
use crate::world::{VISA, World, id};

fn report_finding(world: &World, gate: &Gate, invoice: &str, payment: &str) {
    let account = (&gate.provider_account()).try_into().expect("an account");
    let finding = Finding {
        key: FindingKey {
            side: ComparedSide::Provider(account),
            subject: FindingSubject::Invoice(id(invoice)),
        },
        payments: vec![Reference::new(payment).expect("an id")],
        detail: Detail::new("the ledger lacks it").expect("a text"),
        since: WallTime(0),
    };
    world.desk.accept(Command::ReportFinding(Box::new(finding)));
}

#[tokio::test]
async fn a_guests_list_in_a_finding_stops_both_invoices() {
    for first in ["inv-1", "inv-2"] {
        let (world, _, gate) = invoiced(false).await;
        world.submit("inv-2");
        let paid = pay(&world, GUEST, "inv-1,inv-2", 3000, BY_CARD).await;
        report_finding(&world, &gate, first, &paid);
        world.run(&gate, first).await;
        let statuses = ["inv-1", "inv-2"].map(|invoice| world.status(invoice));
        assert_eq!((statuses, world.total("charges")), ([Status::Review; 2], 1));
    }
}

#[tokio::test]
async fn a_payment_in_a_finding_counts_without_a_search_unless_it_pays_another_ledgers_debt() {
    let of_ledger =
        format!("{BY_CARD}&metadata[customer_id]=ben&metadata[idempotency_key]=pilot.1.inv-1");
    for (how, outcome) in [
        (BY_CARD, "charged earlier: PAID"),
        (BY_DEBIT, "not handled"),
        (&of_ledger, "charged: PAID"),
    ] {
        let world = World::with_invoice().await;
        let gate = world.gate(VISA);
        let paid = pay(&world, GUEST, "inv-1", 1500, how).await;
        report_finding(&world, &gate, "inv-1", &paid);
        world.check(&gate, "inv-1", outcome).await;
    }
}

#[tokio::test]
async fn a_text_that_may_mean_the_invoice_asks_until_it_is_recorded_or_changed() {
    for (is_guest, text) in [(false, "inv-1 later"), (true, "shop|inv-1")] {
        for is_meant in [false, true] {
            let (world, customer, gate) = invoiced(false).await;
            let payer = if is_guest { GUEST } else { &customer };
            let paid = pay(&world, payer, text, 400, BY_CARD).await;
            if is_guest {
                report_finding(&world, &gate, "inv-1", &paid);
            }
            world.check(&gate, "inv-1", "not handled").await;
            world.assert_held("inv-1", &paid);
            if is_meant {
                world.transfer(&paid, 400);
            } else {
                let path = format!("/v1/payment_intents/{paid}");
                world.create(&path, "metadata[invoice_id]=other").await;
            }
            world.check(&gate, "inv-1", "charged: PAID").await;
            assert_eq!(world.amounts(), [if is_meant { 1100 } else { 1500 }]);
        }
    }
}

#[tokio::test]
async fn the_newest_payments_show_a_guests_payment_that_the_search_misses() {
    for (text, amount, status, charges) in [
        ("inv-1", 1500, Status::Paid, 1),
        ("inv-2,inv-1", 3000, Status::Review, 1),
        ("inv-1,inv-3", 3000, Status::Review, 1),
        ("shop|inv-1", 100, Status::Paid, 2),
    ] {
        let world = World::with(|settings| settings.search_lag = Duration::from_secs(600)).await;
        let customer = world.customer("").await;
        world.submit("inv-1");
        world.submit("inv-2");
        let mut config = world.config(VISA);
        config.payers = Payers::Everyone(Payer {
            provider_customer: Some(customer),
            payment_method: VISA.to_owned(),
        });
        let looks = LookSettings {
            read_newest_payments: true,
            ..LookSettings::default()
        };
        let gate = Gate::with_looks(world.env.clone(), config, looks).expect("a gate");
        pay(&world, GUEST, text, amount, BY_CARD).await;
        world.run(&gate, "inv-1").await;
        assert_eq!(
            (world.status("inv-1"), world.total("charges")),
            (status, charges)
        );
    }
}
