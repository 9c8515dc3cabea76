//! Checks at a worker's start that it has the role for the corrections that a flag makes. Its first
//! correction may come days later.

use std::time::Duration;

use anyhow::ensure;
use billing_client::Client;
use billing_env::within;

/// A worker must also start while the cluster is down. The nodes check each later call anyway.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Fails if the nodes let this worker charge, but refuse the corrections that `flag` makes.
pub async fn require_for(flag: &str, client: &Client) -> anyhow::Result<()> {
    let Some(Ok(caller)) = within(&*client.env().clock, ANSWER_WITHIN, client.identity()).await
    else {
        return Ok(());
    };
    let is_anonymous_gate =
        caller.roles_checked && caller.name.is_empty() && !caller.roles.is_empty();
    ensure!(
        !is_anonymous_gate,
        "{flag} needs a token, because the nodes run with --operator-token. Run `billingctl token \
         create --hashes HASHES --name worker --roles worker,gate > TOKEN`, start the nodes with \
         --token-hashes HASHES, and pass --token-file TOKEN"
    );
    Ok(())
}
