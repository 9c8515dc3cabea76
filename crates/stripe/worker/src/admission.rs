//! Asks the cluster whether this worker may change anything, in the ledger or in a database.

use std::fmt;
use std::time::Duration;

use anyhow::{anyhow, bail};
use billing_client::{Client, Failure, Rejection, is_denied};
use billing_types::{LedgerId, rule};

const ASK_EVERY: Duration = Duration::from_millis(500);
/// A new cluster needs a moment to allow charges.
const NEW_CLUSTER_WAIT: Duration = Duration::from_secs(5);

/// Why a worker must leave invoices and rows as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Barred {
    /// The ledger comes from a backup, and may lack payments.
    Restored,
    /// A later restore has replaced the cluster.
    Replaced,
    /// The worker is in test mode, and the ledger is live. The worker may still finish the open
    /// attempts of its account, and cancel their provider objects, such as PaymentIntents.
    TestOnLiveLedger,
    /// The nodes have started another ledger than the worker's, as when they go live.
    OtherLedger,
}

impl fmt::Display for Barred {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Barred::Restored => Rejection::ChargesNotAllowed.fmt(f),
            Barred::Replaced => f.write_str(
                "the cluster has stopped, because a later restore has replaced it: disable this worker, or name the restored cluster in --endpoints",
            ),
            Barred::OtherLedger => f.write_str("the cluster's ledger is not that of --ledger-id"),
            Barred::TestOnLiveLedger => f.write_str(
                "this ledger has charged real money, and the worker is in test mode: pass --live with a live key, or rehearse with another cluster",
            ),
        }
    }
}

impl std::error::Error for Barred {}

/// Asks the cluster whether the worker must leave invoices and rows as they are, and returns the
/// reason. `None`: the worker may change them. `live`: it charges real money.
///
/// Fails while the cluster is too old. Does not check the ledger's id. [`other_ledger`] does that.
pub async fn barred(client: &Client, live: bool) -> Result<Option<Barred>, Failure> {
    client.check_release().await?;
    let ledger = client.ledger(false).await?;
    let waits = rule!(WorkerWaitsForAllowCharges);
    Ok(if ledger.replaced_by.is_some() {
        Some(Barred::Replaced)
    } else if !ledger.charges_allowed && waits && rule!(RestoreForbidsCharges) {
        Some(Barred::Restored)
    } else {
        (ledger.live && !live).then_some(Barred::TestOnLiveLedger)
    })
}

/// Returns why the worker must leave the cluster alone, if its ledger is not `expected`.
pub async fn other_ledger(client: &Client, expected: &LedgerId) -> Result<Option<String>, Failure> {
    let found = client.ledger(false).await?.ledger_id;
    Ok((found != expected.as_str())
        .then(|| format!("the cluster has the ledger `{found}`, and --ledger-id is `{expected}`")))
}

/// Waits until the cluster has the ledger `expected`. Fails after `patience`, if one is given, and
/// at once if the cluster denies access.
pub async fn wait_for_ledger(
    client: &Client,
    expected: &LedgerId,
    patience: Option<Duration>,
) -> anyhow::Result<()> {
    let clock = &client.env().clock;
    let since = clock.monotonic();
    let mut logged = String::new();
    loop {
        let why = match other_ledger(client, expected).await {
            Ok(None) => return Ok(()),
            Ok(Some(why)) => why,
            Err(failure) if is_denied(&failure) => return Err(anyhow!(failure)),
            Err(failure) => format!("cannot read the ledger's id: {failure}"),
        };
        if patience.is_some_and(|patience| clock.monotonic().since(since) >= patience) {
            bail!(why);
        }
        if why != logged {
            tracing::warn!("waiting, and changing nothing: {why}");
            logged = why;
        }
        clock.sleep(ASK_EVERY).await;
    }
}

/// Waits until the cluster answers, is upgraded and allows charges. Returns what still bars the
/// worker. It returns [`Barred::TestOnLiveLedger`] without a wait, and fails at once if the cluster
/// denies access.
///
/// With a `patience` it waits only that long, but at least `NEW_CLUSTER_WAIT` if the cluster
/// answers. For a restored ledger, which needs an operator, it then waits only `NEW_CLUSTER_WAIT`.
pub async fn wait(
    client: &Client,
    live: bool,
    patience: Option<Duration>,
) -> Result<Option<Barred>, Failure> {
    let clock = &client.env().clock;
    let since = clock.monotonic();
    let mut logged = None;
    loop {
        let answer = barred(client, live).await;
        let waited = clock.monotonic().since(since);
        let is_over = |at_least| patience.is_some_and(|patience| waited >= patience.max(at_least));
        match &answer {
            Ok(None | Some(Barred::TestOnLiveLedger)) => return answer,
            Ok(Some(Barred::Restored | Barred::Replaced))
                if patience.is_some() && waited >= NEW_CLUSTER_WAIT =>
            {
                return answer;
            }
            Ok(Some(_)) if is_over(NEW_CLUSTER_WAIT) => return answer,
            Ok(Some(why)) if waited < ASK_EVERY || logged.replace(*why) == Some(*why) => {}
            Ok(Some(why)) => tracing::warn!("waiting, and changing nothing: {why}"),
            Err(failure) if is_denied(failure) || is_over(Duration::ZERO) => return answer,
            Err(failure) => tracing::warn!(%failure, "cannot reach the cluster; trying again"),
        }
        clock.sleep(ASK_EVERY).await;
    }
}
