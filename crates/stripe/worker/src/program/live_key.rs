//! Refuses a live key of another account when a command starts.

use std::time::Duration;

use anyhow::{Result, bail};
use billing_client::Client;
use billing_env::doubled;
use billing_gate::{Gate, KeyChangeError};

use crate::admission::barred;
use crate::key_proof::prove_key;

const WAIT_FIRST: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(4);

const ADVICE: &str = "The ledger has that payment under this --account name. Correct the key. \
If you have moved to a new Stripe account, give it a new name with --account or BILLING_WORKER_ACCOUNT, \
and let a worker with the old name and the old account's key finish the open attempts";

/// Fails if the key is live, and belongs to another account or cannot be checked now.
pub async fn require(client: &Client, gate: &Gate) -> Result<()> {
    if !gate.is_live() {
        return Ok(());
    }
    match prove_key(client, gate).await {
        Err(error @ KeyChangeError::OtherAccount(_)) => bail!("{error}. {ADVICE}"),
        proved => Ok(proved?),
    }
}

/// Holds the gate's requests at once if its key is live, and frees them when the future has proved
/// the key. The future returns only to say why the key is refused.
pub fn hold_until_proved(client: &Client, gate: &Gate) -> impl Future<Output = String> {
    let needs_proof = gate.is_live() && gate.is_stripe();
    gate.hold_requests(needs_proof);
    async move {
        if needs_proof && let Err(refusal) = wait_for_proof(client, gate).await {
            return format!("{refusal}. {ADVICE}");
        }
        gate.hold_requests(false);
        std::future::pending().await
    }
}

/// Tries until the cluster and the provider have answered. Fails for a key of another account. A
/// key that the provider refuses may still be replaced in its file.
async fn wait_for_proof(client: &Client, gate: &Gate) -> Result<(), KeyChangeError> {
    let mut logged = String::new();
    let mut failures = 0;
    loop {
        let why = match barred(client, gate.is_live()).await {
            Err(failure) => failure.to_string(),
            Ok(_) => match prove_key(client, gate).await {
                proved @ (Ok(()) | Err(KeyChangeError::OtherAccount(_))) => return proved,
                Err(error) => error.to_string(),
            },
        };
        if why != logged {
            tracing::warn!("charges wait until the key's account is proved: {why}");
            logged = why;
        }
        let wait = doubled(WAIT_FIRST, failures, WAIT_MAX);
        client.env().clock.sleep(wait).await;
        failures = failures.saturating_add(1);
    }
}
