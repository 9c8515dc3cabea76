//! Charges that share a search for other payments, because the rate limit delays their requests.

use std::time::Duration;

use billing_gate::Gate;
use futures::future::{abortable, join_all};
use serde_json::{Value, json};

use crate::earlier::BY_CARD;
use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World, summary};

async fn paced_gate(world: &World, proxy: &Proxy, profile: &str) -> Gate {
    let customer = world.customer("").await;
    world.gate_with("", |config| {
        proxy.configure(config, profile, &customer, VISA);
        config.rate = Some(50.0);
        config.profile.request_timeout = Duration::from_secs(120);
    })
}

async fn submit(world: &World, invoice: &str, paid_by_guest: bool) {
    world.submit(invoice);
    if paid_by_guest {
        let id: String = form_urlencoded::byte_serialize(invoice.as_bytes()).collect();
        let form = format!("amount=1500&currency=eur&metadata[invoice_id]={id}&{BY_CARD}");
        world.create("/v1/payment_intents", &form).await;
    }
}

/// Charges twelve invoices at the same time. Guests have paid two of every three.
async fn check_each_is_paid_once(profile: &str, script: Script) -> usize {
    let world = World::new().await;
    let proxy = Proxy::start(&world, script).await;
    let gate = paced_gate(&world, &proxy, profile).await;
    let invoices: Vec<_> = (0..12).map(|number| format!("inv\"{number}\\")).collect();
    for (number, invoice) in invoices.iter().enumerate() {
        submit(&world, invoice, number % 3 > 0).await;
    }
    join_all(invoices.iter().map(|invoice| world.run(&gate, invoice))).await;
    for invoice in &invoices {
        world.assert_paid_once(invoice);
    }
    assert!(!proxy.shared_searches().is_empty());
    let is_search = |request: &Value| request["url"].to_string().contains("/search?");
    proxy.requests().into_iter().filter(is_search).count()
}

#[tokio::test]
async fn waiting_charges_share_a_search_and_each_finds_its_own_guest() {
    for profile in ["stripe", "stripe-charges"] {
        let searches = check_each_is_paid_once(profile, Script::Forward).await;
        assert!(searches < 12, "{profile}: {searches}");
    }
}

#[tokio::test]
async fn a_shared_search_that_is_cut_off_hides_no_payment() {
    let cut_off = Script::Edit(|answer| {
        if answer["object"] == "search_result" && answer["data"][0].is_object() {
            let found = answer["data"].as_array_mut().expect("a list");
            let all = found.len();
            let first = found[0]["metadata"]["invoice_id"].clone();
            found.retain(|payment| payment["metadata"]["invoice_id"] == first);
            answer["has_more"] = json!(found.len() < all);
        }
    });
    check_each_is_paid_once("stripe", cut_off).await;
}

#[tokio::test]
async fn a_rejected_shared_search_does_not_mean_that_the_account_has_no_search() {
    check_each_is_paid_once("stripe", Script::RejectSharedSearches).await;
}

#[tokio::test]
async fn a_sent_search_takes_no_new_charge_and_outlives_the_charge_that_sent_it() {
    let world = World::new().await;
    let proxy = Proxy::start(&world, Script::StallSharedSearch).await;
    let gate = paced_gate(&world, &proxy, "stripe").await;
    let invoices: Vec<_> = (10..22).map(|number| format!("inv-{number}")).collect();
    for invoice in &invoices {
        submit(&world, invoice, true).await;
    }
    let (charges, handles): (Vec<_>, Vec<_>) = invoices
        .iter()
        .map(|invoice| abortable(world.run(&gate, invoice)))
        .unzip();
    let meanwhile = async {
        proxy.stalled.notified().await;
        submit(&world, "late", true).await;
        world.check(&gate, "late", "charged earlier: PAID").await;
        // The charge that has sent the search stands first in its query.
        let url = proxy.shared_searches().remove(0);
        let (first, _) = url.split_once("+OR+").expect("two clauses");
        let sender = invoices.iter().position(|invoice| first.contains(invoice));
        handles[sender.expect("an invoice")].abort();
    };
    let all = async { tokio::join!(join_all(charges), meanwhile).0 };
    let outcomes = tokio::time::timeout(Duration::from_secs(60), all)
        .await
        .expect("no charge waits for ever");
    let summaries: Vec<_> = outcomes.iter().flatten().map(summary).collect();
    assert_eq!(summaries, ["charged earlier: PAID"; 11]);
}
