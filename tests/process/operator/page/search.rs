//! The web UI's search and `billingctl invoice find` find an invoice by what its provider's
//! dashboard shows. Needs no browser.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{ChargeOutcome, PaymentFailure, PaymentNews};
use billing_core::IdempotencyKey;
use billing_testkit::harness::application::{TOTAL, bill};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{Cluster, TIMEOUT, wait_until};
use billing_testkit::http::Request;

use crate::office::Office;
use crate::shared::needs::page;

/// Calls until the application has sent a request with this outcome.
async fn charge(cluster: &Cluster, id: &str, outcome: ChargeOutcome) -> Result<()> {
    let charge = bill(id, TOTAL).send_window(TIMEOUT).sends_reference();
    wait_until("a permission", TIMEOUT, async || {
        let send = |_| async { Ok(outcome.clone()) };
        let result = cluster.client.charge_once(&charge, "app/1", send).await?;
        Ok(result.outcome.is_some())
    })
    .await
}

/// Returns the address to which the search box leads.
async fn search(cluster: &Cluster, text: &str) -> Result<String> {
    let request = Request::new(&format!("GET /search?q={text}"));
    let response = request.send(&cluster.http_address(1)).await?;
    let address = response.header("location").context("no redirect")?;
    Ok(address.to_owned())
}

/// Returns the ids that `billingctl invoice find` prints.
async fn find(cluster: &Cluster, text: &str) -> Result<Vec<String>> {
    let ids = billingctl(cluster, &format!("invoice find {text} -o name"), 0, &[]).await?;
    Ok(ids.lines().map(str::to_owned).collect())
}

#[tokio::test]
async fn the_search_finds_references_and_payments_that_do_not_count() -> Result<()> {
    let mut test = Office::with_http(1).await?;
    let cluster = &mut test.cluster;
    let declined = ChargeOutcome::Declined {
        code: "no_funds".to_owned(),
        retry_in: Some(Duration::from_secs(1)),
    };
    charge(cluster, "running", declined).await?;
    for (id, payment) in [("failed", "debit_78"), ("running", "debit_77")] {
        charge(cluster, id, ChargeOutcome::pending(payment, TIMEOUT)).await?;
    }
    charge(cluster, "back", ChargeOutcome::charged("debit_79")).await?;
    let at_once = ChargeOutcome::PaymentFailed {
        payment_id: "tr_1".to_owned(),
        failure: PaymentFailure::new("no_funds").retry_in(Duration::from_secs(1)),
    };
    charge(cluster, "later", at_once).await?;
    charge(cluster, "later", ChargeOutcome::charged("tr_2")).await?;
    for news in [
        PaymentNews::failed("failed", "debit_78", PaymentFailure::new("no_funds")),
        PaymentNews::returned("back", "debit_79", "ret_1", TOTAL),
        PaymentNews::pending("early", "debit_80", None),
    ] {
        cluster.client.report_payment(news).await?;
    }
    let earlier = IdempotencyKey::parse("local.1.running")?.reference();
    let newest = IdempotencyKey::parse("local.2.running")?.reference();
    for (text, id) in [
        ("debit_77", "running"),
        (&newest, "running"),
        (&earlier, "running"),
        (&earlier.to_lowercase(), "running"),
        ("local.2.running", "running"),
        ("debit_78", "failed"),
        ("debit_79", "back"),
        ("tr_1", "later"),
    ] {
        let address = format!("/invoice?id={id}&q={text}");
        assert_eq!(search(cluster, text).await?, address);
        assert_eq!(find(cluster, text).await?, [id], "{text}");
    }
    for text in ["debit_80", "other.2.running"] {
        let address = format!("/invoices?name={text}");
        assert_eq!(search(cluster, text).await?, address);
        assert!(find(cluster, text).await?.is_empty(), "{text}");
    }
    // The slower search serves several matches, and a node that indexes its archive.
    for (text, id) in [
        ("it_77", "running"),
        (&newest, "running"),
        ("it_78", "failed"),
        ("r_1", "later"),
    ] {
        let list = page(cluster, &format!("/invoices?q={text}")).await?;
        ensure!(
            list.contains(&format!("/invoice?id={id}")),
            "{text}: {list}"
        );
        assert_eq!(find(cluster, text).await?, [id], "{text}");
    }
    cluster.stop().await
}
