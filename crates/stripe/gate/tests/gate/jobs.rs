//! Payments of the jobs that billingd replaces: through either API, and with their own metadata.

use std::time::Duration;

use billing_gate::{Gate, LookSettings, Payer, Payers};
use billing_types::InvoiceStatus::{Paid, Review};
use billing_types::{Command, Owner, StateDebt, SubmitInvoice};
use futures::future::join_all;
use serde_json::json;

use crate::earlier::BY_CARD;
use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World, id, summary};

/// `inv-1` is Ana's. The gate reads `order_id`, and knows Ana and Ben.
async fn shop(search_lag_s: u64, rate: Option<f64>) -> (World, Gate) {
    let world =
        World::with(|settings| settings.search_lag = Duration::from_secs(search_lag_s)).await;
    world.submit("inv-1");
    let mut payers = Vec::new();
    for name in ["ana", "ben"] {
        let form = format!("id=cus_{name}");
        world.create("/_config/customers", &form).await;
        let payer = Payer {
            provider_customer: Some(format!("cus_{name}")),
            payment_method: VISA.to_owned(),
        };
        payers.push((name.parse().expect("an id"), payer));
    }
    let mut config = world.config(VISA);
    let mut settings = LookSettings::default();
    config.payers = Payers::Listed(payers.into_iter().collect());
    config.rate = rate;
    settings.invoice_key = "order_id".parse().ok();
    let gate = Gate::with_looks(world.env.clone(), config, settings).expect("a gate");
    (world, gate)
}

/// `fields`: the provider's customer, and the metadata as `key=value`.
async fn pay(world: &World, api: &str, fields: &str) -> String {
    let how = if api == "charges" {
        "source=tok_visa"
    } else {
        BY_CARD
    };
    let mut form = format!("amount=1500&currency=eur&{how}");
    for field in fields.split(' ') {
        form += &match field.split_once('=') {
            Some((key, value)) => format!("&metadata[{key}]={value}"),
            None => format!("&customer={field}"),
        };
    }
    world.create(&format!("/v1/{api}"), &form).await
}

#[tokio::test]
#[ignore = "long"]
async fn the_search_and_an_event_agree_on_which_payment_counts() {
    for (fields, counts) in [
        ("cus_ana invoice_id=inv-1", true),
        ("cus_ana order_id=inv-1 customer_id=42", true),
        ("order_id=inv-1", true),
        (
            "order_id=inv-1 customer_id=42 billingd_customer_id=ana",
            true,
        ),
        ("cus_ana invoice_id=unknown booking_id=inv-1", false),
        ("cus_ana invoice_id=inv-1 order_id=inv-2", true),
        ("cus_ana invoice_id=unknown order_id=inv-1", true),
        ("invoice_id=unknown order_id=inv-1", true),
    ] {
        for api in ["payment_intents", "charges"] {
            // Only a guest's payment needs the search.
            let lag_s = if fields.starts_with("cus_ana") {
                600
            } else {
                0
            };
            let (world, gate) = shop(lag_s, None).await;
            let payment = pay(&world, api, fields).await;
            let by_event = world.restored();
            by_event.submit("inv-2");
            world.submit("inv-2");
            gate.record_payment(&by_event.desk, &payment)
                .await
                .expect("read");
            world.run(&gate, "inv-1").await;
            let counted = [
                by_event.status("inv-1") == Paid,
                world.total("charges") == 1,
            ];
            assert_eq!(
                (world.status("inv-1"), counted),
                (Paid, [counts; 2]),
                "{api} {fields}"
            );
        }
    }
}

#[tokio::test]
async fn the_search_and_an_event_ask_about_another_customers_payment() {
    for (api, fields) in [
        ("payment_intents", "cus_ben order_id=inv-1"),
        ("charges", "cus_ben order_id=inv-1"),
        ("payment_intents", "cus_ben order_id=inv-1 customer_id=42"),
        ("charges", "order_id=inv-1 customer_id=42"),
    ] {
        let (world, gate) = shop(0, None).await;
        let payment = pay(&world, api, fields).await;
        let by_event = world.restored();
        gate.record_payment(&by_event.desk, &payment)
            .await
            .expect("read");
        world.run(&gate, "inv-1").await;
        let statuses = [&world, &by_event].map(|ledger| ledger.status("inv-1"));
        assert_eq!(statuses, [Review; 2], "{api} {fields}");
        assert_eq!(world.total("charges"), 1);
    }
}

#[tokio::test]
async fn the_rest_of_a_whole_invoice_is_not_charged_over_a_later_instalment() {
    let (world, before_switch) = shop(0, None).await;
    let part = |number: u32| {
        format!(
            "amount=750&currency=eur&customer=cus_ana&{BY_CARD}&metadata[invoice_id]=inv-1&metadata[part]={number}"
        )
    };
    let first = world.create("/v1/payment_intents", &part(1)).await;
    before_switch
        .record_payment(&world.desk, &first)
        .await
        .expect("read");
    let second = world.create("/v1/payment_intents", &part(2)).await;

    let ana = Payer {
        provider_customer: Some("cus_ana".to_owned()),
        payment_method: VISA.to_owned(),
    };
    let payers = [("ana".parse().expect("an id"), ana)];
    let mut config = world.config(VISA);
    let mut settings = LookSettings::default();
    config.payers = Payers::Listed(payers.into_iter().collect());
    settings.instalment_keys = ["part".parse().expect("a key")].into();
    let gate = Gate::with_looks(world.env.clone(), config, settings).expect("a gate");
    world.run(&gate, "inv-1").await;
    world.assert_reason("inv-1", &second);
    assert_eq!(world.amounts(), [750, 750]);
}

#[tokio::test]
async fn a_payment_that_names_two_debts_pays_one_and_stops_the_other() {
    for (first, then) in [("inv-2", "inv-3"), ("inv-3", "inv-2")] {
        let (world, gate) = shop(0, None).await;
        let fields = "cus_ana invoice_id=inv-2 order_id=inv-3";
        pay(&world, "payment_intents", fields).await;
        for invoice in [first, then] {
            world.submit(invoice);
            world.run(&gate, invoice).await;
        }
        assert_eq!((world.status(first), world.status(then)), (Paid, Review));
        assert_eq!(world.total("charges"), 1);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn at_the_rate_limit_a_direct_charge_is_found_if_it_is_new_old_or_behind_many_others() {
    // The last count needs more pages than one charge reads.
    for (age_s, newer) in [(0, 0), (7_200, 0), (0, 110), (0, 410)] {
        let (world, gate) = shop(600, Some(200.0)).await;
        let invoices: Vec<_> = (2..14).map(|number| format!("inv-{number}")).collect();
        for invoice in &invoices {
            world.submit(invoice);
            pay(&world, "charges", &format!("cus_ana order_id={invoice}")).await;
        }
        for _ in 0..newer {
            pay(&world, "charges", "cus_ben").await;
        }
        world.clock.advance(Duration::from_secs(age_s));
        let outcomes = join_all(invoices.iter().map(|invoice| world.run(&gate, invoice))).await;
        let summaries: Vec<_> = outcomes.iter().map(summary).collect();
        assert_eq!(summaries, ["charged earlier: PAID"; 12], "{age_s} {newer}");
    }
}

#[tokio::test]
async fn a_search_with_a_further_page_makes_the_charge_wait() {
    let (world, gate) = shop(0, None).await;
    pay(&world, "payment_intents", "invoice_id=inv-1").await;
    let unpaid = "amount=1500&currency=eur&metadata[invoice_id]=inv-1";
    for _ in 0..100 {
        world.create("/v1/payment_intents", unpaid).await;
    }
    world.check(&gate, "inv-1", "not handled").await;
    world.assert_reason("inv-1", "more than 100 payments");
    assert_eq!(world.total("charges"), 1);
}

#[tokio::test]
async fn a_refused_search_makes_the_charge_wait_until_it_works() {
    let (world, gate) = shop(0, None).await;
    world.faults("refuse_search=403");
    pay(&world, "payment_intents", "order_id=inv-1").await;
    world.check(&gate, "inv-1", "not handled").await;
    world.assert_reason("inv-1", "--skip-search");
    world.faults("");
    world.check(&gate, "inv-1", "charged earlier: PAID").await;
    assert_eq!(world.total("charges"), 1);
}

#[tokio::test]
async fn a_former_payer_who_pays_after_the_change_spares_the_new_one() {
    for (api, fields, search_lag_s) in [
        ("payment_intents", "cus_ana invoice_id=inv-1", 600),
        ("charges", "cus_ana invoice_id=inv-1", 600),
        ("payment_intents", "invoice_id=inv-1 customer_id=ana", 0),
    ] {
        let (world, gate) = shop(search_lag_s, None).await;
        let bill = world.view("inv-1").bill.expect("submitted");
        let submit = SubmitInvoice {
            invoice: id("inv-1"),
            customer: "ben".parse().expect("an id"),
            amount: bill.amount,
            currency: bill.currency,
            due_at: None,
            priority: bill.priority,
        };
        let mut debt = StateDebt::new(submit, Owner::Operator);
        debt.former_customer = Some(bill.customer);
        world.desk.accept(Command::StateDebt(Box::new(debt)));
        pay(&world, api, fields).await;
        world.check(&gate, "inv-1", "charged earlier: PAID").await;
    }
}

#[tokio::test]
async fn a_refused_search_is_counted_and_a_failing_one_can_be_skipped() {
    for (status, skip_search, outcome, is_counted) in [
        (400, false, "not handled", true),
        (403, false, "not handled", true),
        (400, true, "charged: PAID", false),
        (500, false, "not handled", false),
        (500, true, "charged: PAID", false),
    ] {
        let (world, _) = shop(0, None).await;
        let proxy = Proxy::start(&world, Script::Reject("/search", status, json!({}))).await;
        let mut config = world.config(VISA);
        let mut settings = LookSettings::default();
        proxy.configure(&mut config, "stripe", "cus_ana", VISA);
        settings.skip_search = skip_search;
        let gate = Gate::with_looks(world.env.clone(), config, settings).expect("a gate");
        world.check(&gate, "inv-1", outcome).await;
        assert_eq!(gate.searches_refused() > 0, is_counted);
    }
}
