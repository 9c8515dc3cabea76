//! Some flags make the worker correct invoices, for which the nodes may require a token. The first
//! correction may come days later, so the worker checks at its start that it has one.

use std::time::Duration;

use anyhow::ensure;
use billing_client::Client;
use billing_env::within;

/// A worker must also start while the cluster is down. The nodes check each later call anyway.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Fails if the nodes check roles and treat this worker as an anonymous caller, who may charge but
/// not correct invoices. `flag` is only for the message. Checks no role of a token, and succeeds if
/// the cluster does not answer within `ANSWER_WITHIN`.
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
