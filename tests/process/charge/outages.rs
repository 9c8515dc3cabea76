//! What an operator sees of the providers that applications name, and what the tools do with those
//! names.

use anyhow::{Context, Result, ensure};
use billing_client::v1::ChargeReason;
use billing_client::{ChargeError, ChargeOutcome, ChargeResult, Client, Failure, OwnCharge};
use billing_testkit::harness::Cluster;
use billing_testkit::harness::scrape::value;
use billing_testkit::harness::steps::billingctl;
use billing_testkit::http::Request;
use serde_json::json;

use super::charge_script::{CHARGED, NOT_RUN, Shop, TAKE};
use crate::office::{Office, ctl, declined_for_a_day};

/// Calls `charge_once` once, with a function that returns `outcome`.
async fn call(
    cluster: &Cluster,
    id: &str,
    provider: &str,
    outcome: ChargeOutcome,
) -> Result<ChargeResult, ChargeError> {
    let charge = OwnCharge::new(id, 4_900, "EUR", "cus-1").provider(provider);
    let send = |_| async { Ok(outcome) };
    cluster.client.charge_once(&charge, "app/1", send).await
}

fn charged(id: &str) -> ChargeOutcome {
    ChargeOutcome::charged(&format!("pay-{id}"))
}

/// Leaves ten outcomes unknown, and begins a probe. `during_probe` runs before that is reported.
async fn with_outage<T>(
    cluster: &Cluster,
    provider: &str,
    during_probe: impl Future<Output = Result<T>>,
) -> Result<T> {
    let unknown = || ChargeOutcome::Unknown("connection refused".to_owned());
    for nth in 0..10 {
        call(cluster, &format!("lost-{nth}"), provider, unknown()).await?;
    }
    let probe = OwnCharge::new("probe", 4_900, "EUR", "cus-1").provider(provider);
    let mut seen = None;
    let send = async |_| {
        seen = Some(during_probe.await);
        Ok(unknown())
    };
    cluster.client.charge_once(&probe, "app/1", send).await?;
    seen.context("the first probe has not come at once")?
}

#[tokio::test]
async fn the_metrics_count_by_provider_and_the_last_call_survives_a_restart() -> Result<()> {
    const NAME: &str = r#"a"b\c"#;
    const LABEL: &str = r#"provider="a\"b\\c""#;
    const LAST_CALL: &str = "last_call_timestamp_seconds";
    let mut test = Office::with_http(1).await?;
    let cluster = &mut test.cluster;
    let address = cluster.http_address(1);
    ensure!(value(&address, LAST_CALL).await.is_err(), "no call yet");

    call(cluster, "paid", "bank", charged("paid")).await?;
    call(cluster, "paid", "bank", charged("again")).await?;
    call(cluster, "empty", "bank", declined_for_a_day("R01")).await?;
    call(cluster, "empty", "bank", charged("empty")).await?;
    call(cluster, "no-card", "", ChargeOutcome::not_sent("no card")).await?;
    let withheld = async { Ok(call(cluster, "next", NAME, charged("next")).await?) };
    with_outage(cluster, NAME, withheld).await?;

    let bank = r#"provider="bank""#;
    let unnamed = r#"provider="unnamed""#;
    for (metric, provider, label, expected) in [
        ("own_permissions_total", bank, "", 2),
        ("own_charges_total", bank, r#",outcome="charged""#, 1),
        ("own_charges_total", bank, r#",outcome="declined""#, 1),
        ("own_charges_total", bank, r#",outcome="unknown""#, 0),
        ("own_refusals_total", bank, r#",reason="paid""#, 1),
        ("own_refusals_total", bank, r#",reason="not_before""#, 1),
        ("provider_withheld", bank, "", 0),
        ("provider_failing", bank, "", 0),
        ("own_charges_total", unnamed, r#",outcome="not_sent""#, 1),
        ("own_permissions_total", LABEL, "", 11),
        ("own_charges_total", LABEL, r#",outcome="unknown""#, 11),
        ("own_refusals_total", LABEL, r#",reason="withheld""#, 1),
        ("provider_withheld", LABEL, "", 1),
        ("provider_failing", LABEL, "", 1),
    ] {
        let series = format!("{metric}{{{provider}{label}}}");
        let found = value(&address, &series).await?;
        assert_eq!(found as u64, expected, "{series}");
    }

    let last_call = value(&address, LAST_CALL).await?;
    cluster.kill(1)?;
    cluster.start_node(1)?;
    cluster.wait_for_agreement().await?;
    let after_restart = value(&address, LAST_CALL).await?;
    assert_eq!(after_restart.to_bits(), last_call.to_bits());
    // A replay of the log counts nothing again.
    let replayed = value(&address, &format!("own_permissions_total{{{bank}}}")).await;
    assert_eq!(replayed.unwrap_or_default() as u64, 0);
    cluster.stop().await
}

#[tokio::test]
async fn a_name_that_is_too_long_or_has_a_space_is_refused_and_records_nothing() -> Result<()> {
    let mut test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    for name in ["x".repeat(65), "my bank".to_owned()] {
        let refused = call(cluster, "inv", &name, charged("inv")).await;
        let Err(ChargeError::NotBegun(failure @ Failure::Rejected(_))) = refused else {
            anyhow::bail!("{name} gets {refused:?}");
        };
        let words = "provider must be 1";
        ensure!(failure.to_string().contains(words), "{failure}");

        let body = json!({
            "invoice_id": "inv", "total_minor": 4_900, "currency": "EUR", "customer_id": "cus-1",
            "holder": "app/1", "request_id": "3f2c9a51-7be4-4d08-9c63-d51e08a7f4b2", "provider": name,
        });
        let request = Request::new("POST /v1/charges/begin").json(&body);
        let response = request.send(&cluster.http_address(1)).await?.to_string();
        ensure!(
            response.starts_with("400") && response.contains(words),
            "{response}"
        );
    }
    assert_eq!(ctl(&test, "invoice list -o name", 0, &[])?, "");
    let longest = call(cluster, "inv", &"x".repeat(64), charged("inv")).await?;
    ensure!(longest.is_paid(), "{longest:?}");
    test.cluster.stop().await
}

#[tokio::test]
async fn charge_run_starts_no_script_during_an_outage_of_its_provider() -> Result<()> {
    let shop = Shop::start(1).await?;
    let script = format!("{TAKE}; {CHARGED}");
    let words = [NOT_RUN, "charges at cards are paused", "call again in"];
    with_outage(&shop.cluster, "cards", async {
        shop.expect("a --provider cards", &script, 1, &words)
            .await?;
        shop.expect("b --provider bank", &script, 0, &[]).await?;
        shop.expect("b --provider cards", &script, 0, &[NOT_RUN, "is paid"])
            .await?;
        shop.expect("c", &script, 0, &[]).await
    })
    .await?;
    assert_eq!(shop.read("books"), "b 4900\nc 4900\n");
    billingctl(&shop.cluster, "invoice get a", 0, &["49.00"]).await?;
    Ok(())
}

#[tokio::test]
async fn an_operator_pauses_a_provider_by_the_name_that_the_application_states() -> Result<()> {
    let mut test = Office::start().await?;
    let cluster = &test.cluster;
    call(cluster, "first", "cards", charged("first")).await?;
    let misspelt = "cluster pause-provider crads --reason fraud";
    ctl(&test, misspelt, 1, &["--force"])?;
    ctl(&test, "cluster pause-provider cards --reason fraud", 0, &[])?;

    let paused = call(cluster, "inv", "cards", charged("inv")).await?.state;
    assert_eq!((paused.reason(), paused.wait_ms), (ChargeReason::Paused, 0));
    ensure!(paused.message.contains("fraud"), "{paused:?}");
    let other = call(cluster, "debit", "bank", charged("debit")).await?;
    ensure!(other.is_paid(), "{other:?}");

    // The client's setting holds unless the charge names another provider.
    let builder = Client::builder().endpoints(cluster.client.endpoints());
    let client = builder.provider("cards").build()?;
    let charge = OwnCharge::new("set", 4_900, "EUR", "cus-1");
    for (charge, reason) in [
        (charge.clone(), ChargeReason::Paused),
        (charge.provider("bank"), ChargeReason::Paid),
    ] {
        let send = |_| async { Ok(charged("set")) };
        let result = client.charge_once(&charge, "app/1", send).await?;
        assert_eq!(result.state.reason(), reason);
    }

    ctl(&test, "cluster resume-provider cards --reason over", 0, &[])?;
    let resumed = call(cluster, "inv", "cards", charged("inv")).await?;
    ensure!(resumed.is_paid(), "{resumed:?}");
    test.cluster.stop().await
}
