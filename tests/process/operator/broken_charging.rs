//! The doctor and the web UI's overview say when charging is broken as a whole, at every node.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_client::{ChargeOutcome, OwnCharge};
use billing_testkit::harness::scrape::get;
use billing_testkit::harness::{Cluster, TIMEOUT, binary, run, wait_until};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use crate::office::{Office, declined_for_a_day};

pub const ALL_IS_WELL: &str = "Nothing needs a person";

/// Calls `charge_once` once. An unknown outcome needs no person, because the key is honoured.
/// Returns whether the call got a permission.
pub async fn call(
    cluster: &Cluster,
    id: &str,
    provider: &str,
    outcome: ChargeOutcome,
) -> Result<bool> {
    let charge = OwnCharge::new(id, 4_900, "EUR", "cus-1")
        .provider(provider)
        .keys_honoured(std::time::Duration::from_hours(24));
    let send = |_| async { Ok(outcome) };
    let result = cluster.client.charge_once(&charge, "app/1", send).await?;
    Ok(result.outcome.is_some())
}

/// Leaves outcomes unknown at the provider, until the cluster withholds a permission.
pub async fn cause_outage(cluster: &Cluster, provider: &str) -> Result<()> {
    for nth in 0..30 {
        if !call(cluster, &format!("lost-{nth}"), provider, unknown()).await? {
            return Ok(());
        }
    }
    anyhow::bail!("no permission was withheld")
}

fn unknown() -> ChargeOutcome {
    ChargeOutcome::Unknown("connection refused".to_owned())
}

/// The doctor's checks when it calls only this node, one a line, as `LEVEL NAME SAID`.
pub fn doctor(cluster: &Cluster, node: usize) -> Result<String> {
    let mut doctor = Command::new(binary("billingctl")?);
    doctor.args([
        "--endpoints",
        &cluster.endpoint(node),
        "doctor",
        "-o",
        "json",
    ]);
    let printed: Value = serde_json::from_str(&run(&mut doctor)?.stdout)?;
    let line = |check: &Value| {
        let words = ["level", "check", "said"].map(|key| check[key].as_str().unwrap_or_default());
        words.join(" ") + "\n"
    };
    let checks = printed["checks"].as_array().context("no checks")?;
    Ok(checks.iter().map(line).collect())
}

/// Waits until the node's overview has `on_page`. Then checks that the doctor says `by_doctor`.
/// Returns the overview.
pub async fn expect(
    cluster: &Cluster,
    node: usize,
    on_page: &str,
    by_doctor: &[&str],
) -> Result<String> {
    let mut page = String::new();
    let shown = wait_until(on_page, TIMEOUT, async || {
        page = get(&cluster.http_address(node), "/").await?;
        Ok(page.contains(on_page))
    });
    shown.await.with_context(|| page.clone())?;
    let said = doctor(cluster, node)?;
    for words in by_doctor {
        ensure!(said.contains(words), "node {node} lacks {words}:\n{said}");
    }
    Ok(page)
}

#[tokio::test]
async fn a_run_in_which_every_charge_fails_is_not_called_finished() -> Result<()> {
    let test = Office::with_http(3).await?;
    let cluster = &test.cluster;
    let calls = stream::iter(0..400).map(async |nth| {
        // More unknown outcomes would pause the run.
        let outcome = if nth % 50 == 0 {
            unknown()
        } else {
            declined_for_a_day("do_not_honor")
        };
        call(cluster, &format!("inv-{nth}"), "", outcome).await
    });
    let permitted: Vec<bool> = calls.buffer_unordered(32).try_collect().await?;
    assert_eq!(permitted, [true; 400]);

    let finding = "charges fail among the calls that name no provider: 100 of the last 100";
    let warning = format!("WARN failing most {finding}");
    for node in 1..=3 {
        let by_doctor = [warning.as_str(), "ok withheld", "ok person"];
        let page = expect(cluster, node, finding, &by_doctor).await?;
        assert!(page.contains("<strong>0</strong> of "), "{page}");
        assert!(page.contains(" invoices paid"), "{page}");
        assert!(!page.contains(ALL_IS_WELL) && !page.contains(">100%<"));
    }
    Ok(())
}

#[tokio::test]
async fn an_outage_is_shown_with_the_providers_name_as_text_until_a_probe_succeeds() -> Result<()> {
    let test = Office::with_http(3).await?;
    let cluster = &test.cluster;
    let provider = "<b>\"pay\"&co";
    for nth in 0..20 {
        let id = format!("paid-{nth}");
        assert!(call(cluster, &id, provider, ChargeOutcome::charged(&id)).await?);
    }
    cause_outage(cluster, provider).await?;
    let on_page = r"Permissions are withheld at provider &quot;&lt;b&gt;\&quot;pay\&quot;&amp;co";
    let by_doctor = r#"WARN withheld permissions are withheld at provider "<b>\"pay\"&co" since 2"#;
    for node in 1..=3 {
        let page = expect(cluster, node, on_page, &[by_doctor, "ok failing"]).await?;
        assert!(page.contains("The run waits for a provider."), "{page}");
        assert!(!page.contains(ALL_IS_WELL) && !page.contains("<b>"));
    }

    wait_until("a probe is permitted", TIMEOUT, async || {
        call(cluster, "probe", provider, ChargeOutcome::charged("pay_1")).await
    })
    .await?;
    for node in 1..=3 {
        let page = expect(cluster, node, ALL_IS_WELL, &["ok withheld"]).await?;
        assert!(!page.contains("Charging needs attention"));
        assert!(page.contains(" invoices have an unknown outcome"), "{page}");
    }
    Ok(())
}

#[tokio::test]
async fn silence_is_noticed_although_the_ledger_does_not_change() -> Result<()> {
    let test = Office::with_options(|options| {
        options.nodes = 3;
        options.http = true;
        options.flags.push("--silence-max=2s".to_owned());
    })
    .await?;
    let cluster = &test.cluster;
    let never = "has called for more than 2s: no call to charge is recorded yet";
    expect(cluster, 1, never, &["WARN calls", never]).await?;

    wait_until("a call ends the warning", TIMEOUT, async || {
        call(cluster, "inv-1", "", ChargeOutcome::charged("pay_1")).await?;
        let page = get(&cluster.http_address(1), "/").await?;
        Ok(page.contains(ALL_IS_WELL))
    })
    .await?;
    let silent = "has called for more than 2s: the last call to charge was at 2";
    for node in 1..=3 {
        let page = expect(cluster, node, silent, &["WARN calls", silent]).await?;
        assert!(!page.contains(ALL_IS_WELL));
    }
    Ok(())
}

#[tokio::test]
async fn the_default_period_counts_from_the_first_call() -> Result<()> {
    let test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    assert!(!doctor(cluster, 1)?.contains("--silence-max"));
    call(cluster, "inv-1", "", ChargeOutcome::charged("pay_1")).await?;
    let by_doctor = [
        "ok calls the last call to charge was at 2",
        "--silence-max is 35d",
    ];
    let page = expect(cluster, 1, "The last call to charge was at 2", &by_doctor).await?;
    assert!(page.contains(ALL_IS_WELL), "{page}");
    Ok(())
}

#[tokio::test]
async fn the_period_can_be_switched_off() -> Result<()> {
    let test = Office::with_options(|options| {
        options.http = true;
        options.flags.push("--silence-max=off".to_owned());
    })
    .await?;
    let cluster = &test.cluster;
    call(cluster, "inv-1", "", ChargeOutcome::charged("pay_1")).await?;
    expect(
        cluster,
        1,
        ALL_IS_WELL,
        &["ok calls", "no --silence-max is in force"],
    )
    .await?;
    let metrics = get(&cluster.http_address(1), "/metrics").await?;
    assert!(!metrics.contains("billingd_application_silence_max_seconds"));
    Ok(())
}
