//! What people read about an own invoice that no charge has paid for days. Needs libfaketime.

use std::fs;

use anyhow::{Result, ensure};
use billing_client::ChargeOutcome;
use billing_testkit::harness::application::{Fate, TOTAL, bill};
use billing_testkit::harness::{NodeHost, TIMEOUT, faketime, wait_until};

use crate::office::{Office, ctl};
use crate::shared::needs::page;

/// "Attempt" is a word by which the web UI recognizes a worker's technical reason.
const WORDS: &str = "no <b>card</b> on file for this attempt";

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn a_missing_card_is_no_technical_problem_and_no_charge_is_feared() -> Result<()> {
    let library = faketime();
    let is_present = billing_testkit::require("libfaketime", library.is_some());
    let (true, Some(library)) = (is_present, library) else {
        return Ok(());
    };
    let clock = tempfile::NamedTempFile::new()?;
    fs::write(&clock, "-3d\n")?;
    let mut test = Office::with_options(|options| {
        options.http = true;
        options.hosts = vec![NodeHost::here([
            "env".to_owned(),
            format!("LD_PRELOAD={}", library.display()),
            format!("FAKETIME_TIMESTAMP_FILE={}", clock.path().display()),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
        ])];
    })
    .await?;
    let cluster = &mut test.cluster;
    let charge = bill("no-card", TOTAL).send_window(TIMEOUT);
    let send = |_| async { Ok(ChargeOutcome::not_sent(WORDS)) };
    cluster.client.charge_once(&charge, "app/1", send).await?;
    test.app.charge(cluster, "lost", Fate::RequestLost).await?;
    wait_until("a search counts", TIMEOUT, async || {
        let state = test.app.charge(cluster, "lost", Fate::Charged).await?;
        Ok(state.wait_ms == 0)
    })
    .await?;
    cluster.kill(1)?;
    fs::write(&clock, "+0\n")?;
    cluster.start_node(1)?;
    cluster.wait_for_agreement().await?;

    let resolve = "charge resolve lost --key local.1.lost --not-charged --evidence searched";
    ctl(&test, resolve, 0, &[])?;
    let list = "invoice list --needs-person stalled -o name";
    // The application gets time to call after "not charged".
    assert_eq!(ctl(&test, list, 0, &[])?.trim(), "no-card");
    let cause = format!("the last known cause is \"{WORDS}\"");
    ctl(&test, "invoice explain no-card", 0, &[&cause])?;
    let as_text = "&lt;b&gt;card&lt;/b&gt; on file for this attempt";
    for (path, words) in [
        ("/invoice?id=no-card", as_text),
        ("/invoice?id=no-card", "ask the customer for that"),
        ("/invoice?id=no-card", "may charge it whenever it next asks"),
        ("/invoice?id=lost", "charges it when it next asks"),
        ("/invoices?needs=stalled", as_text),
        ("/", "follow its advice"),
    ] {
        let html = page(&test.cluster, path).await?;
        ensure!(html.contains(words), "{path} lacks {words}: {html}");
        for wrong in [
            "technical problem",
            "ask the customer to pay again",
            "Ask your operator",
            "<b>",
        ] {
            ensure!(!html.contains(wrong), "{path} has {wrong}: {html}");
        }
    }
    test.cluster.stop().await
}
