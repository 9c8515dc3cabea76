//! A run of invoices, one after the other, through an outage of the provider.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use billing_testkit::harness::own_charges::TOTAL_MINOR;
use tokio::time::sleep;

use crate::instance::Instance;
use crate::provider::Provider;

const INVOICES: usize = 20;
/// Ten unknown outcomes begin the pause, and the first probe follows at once.
const REQUESTS_BEFORE_FIRST_WAIT: usize = 11;
/// Each later wait for a probe is longer.
const FIRST_WAIT: Duration = Duration::from_secs(2);
const PASS_EVERY: Duration = Duration::from_secs(1);

pub fn invoice_ids(prefix: &str) -> Vec<String> {
    (0..INVOICES)
        .map(|number| format!("{prefix}-{number}"))
        .collect()
}

/// Calls once for each invoice while the provider is down. Fails unless the cluster has withheld
/// all attempts but the first ten and the probes.
pub async fn run_is_paused(
    instance: &mut Instance,
    prefix: &str,
    provider: &Provider,
) -> Result<()> {
    let started = Instant::now();
    let mut paused = 0;
    for id in invoice_ids(prefix) {
        if charge(instance, &id).await? == "paused" {
            paused += 1;
        }
    }
    let later_probes = (started.elapsed().as_secs() / FIRST_WAIT.as_secs() + 1).ilog2();
    let requests_max = REQUESTS_BEFORE_FIRST_WAIT + usize::try_from(later_probes)?;
    let requests = provider.state().requests;
    ensure!(
        requests <= requests_max && paused > 0,
        "the provider has got {requests} requests, and {paused} calls have answered `paused`"
    );
    Ok(())
}

/// Goes through the unpaid invoices until none is left. The step's time limit ends the wait.
pub async fn run_is_paid(instance: &mut Instance, prefix: &str) -> Result<()> {
    let mut unpaid = invoice_ids(prefix);
    loop {
        for id in std::mem::take(&mut unpaid) {
            if charge(instance, &id).await? != "paid" {
                unpaid.push(id);
            }
        }
        if unpaid.is_empty() {
            return Ok(());
        }
        sleep(PASS_EVERY).await;
    }
}

async fn charge(instance: &mut Instance, id: &str) -> Result<String> {
    instance
        .tell(&format!("charge {id} {TOTAL_MINOR} 1"))
        .await?;
    instance.answer().await
}
