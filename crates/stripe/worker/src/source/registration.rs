//! Keeps two sources from sharing a name. Otherwise each would take the other's invoices for closed
//! rows, or book the other's payment of 80 on its own row with that id.
//!
//! The ledger *registers* each source's name with a *fingerprint*: a hash of the database's address
//! and of the query that selects the rows.

use std::path::Path;
use std::pin::pin;

use billing_client::{Client, v1};
use billing_source::{RowState, Source};
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};

use super::error::{NameTaken, SourceError};
use super::ledger::StatedInvoice;
use super::rows::{RowPlan, RowPlanner, UNFINISHED, fingerprint};

/// The fingerprint that a worker has last registered, and from where. With it, the worker may keep
/// the source's name after an edit of its query.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Registration {
    identity: String,
    /// Database, table and state file. A copy of the folder for a second seller has another place.
    place: String,
    /// Tells the database from a copy at the same place, as on a cloned machine. `None`: version
    /// 0.4 has written the state file.
    #[serde(default)]
    instance: Option<String>,
}

/// Fails if the ledger has registered the source's name for another fingerprint, unless
/// `fingerprints` in billing.toml has the source's own. So a copy of that file which selects other
/// rows is refused again.
pub fn check_name(source: &Source, known: &[v1::RegisteredSource]) -> Result<(), NameTaken> {
    let name = source.source_name().to_owned();
    let fingerprint = fingerprint(source);
    let is_other = |registered: &v1::RegisteredSource| {
        registered.name == name && registered.identity != fingerprint
    };
    if known.iter().any(is_other) && !source.config().fingerprints().contains(&fingerprint) {
        return Err(NameTaken { name, fingerprint });
    }
    Ok(())
}

/// Binds the source's name to its fingerprint in the ledger, or fails with [`NameTaken`]. Returns
/// what the worker must remember, and pass as `before` the next time. Also registers the
/// `former_name` of billing.toml, and whether it has the query `payments`.
///
/// The worker that has made the present registration may replace it after an edit of its query,
/// unless the new query hides an unfinished invoice. Another database at the same address is no
/// edit: it may be a copy, whose open rows the original has since closed.
pub async fn register(
    client: &Client,
    source: &Source,
    state_file: &Path,
    before: &Option<Registration>,
) -> Result<Option<Registration>, SourceError> {
    let ledger = client.ledger(false).await?;
    let name = source.source_name();
    let known = ledger
        .sources
        .iter()
        .find(|registered| registered.name == name);
    let mut wanted = known.cloned().unwrap_or_default();
    let now = Registration {
        identity: fingerprint(source),
        place: format!("{} {} {state_file:?}", source.place(), source.name()),
        instance: Some(source.instance().to_owned()),
    };
    let is_edited = |remembered: &Registration| {
        remembered.identity == wanted.identity
            && remembered.place == now.place
            && (remembered.instance.is_none() || remembered.instance == now.instance)
    };
    if !before.iter().any(is_edited)
        || (now.identity != wanted.identity && hides_invoices(client, source).await?)
    {
        check_name(source, &ledger.sources)?;
    }
    let mut request = v1::RegisterSourceRequest::default();
    request.replaces_identity.clone_from(&wanted.identity);
    let is_unchanged = |remembered: &Registration| {
        remembered.identity == now.identity && remembered.place == now.place
    };
    // Only once, or two workers with two addresses of one database would take turns at each scan.
    if known.is_none() || !before.iter().any(is_unchanged) {
        wanted.name = name.to_owned();
        wanted.identity = now.identity.clone();
    }
    if let Some(former_name) = source.config().former_name() {
        wanted.former_name = former_name.to_owned();
    }
    wanted.lists_payments = source.config().lists_payments();
    if known != Some(&wanted) {
        request.source = Some(wanted);
        client.register_source(request).await?;
    }
    Ok(Some(now))
}

/// Whether the query omits the row of an unfinished invoice. For example, after an edit from
/// `seller = 1` to `seller = 2`, the first seller's open 40 look void, and the worker would cancel
/// them.
async fn hides_invoices(client: &Client, source: &Source) -> Result<bool, SourceError> {
    let is_hidden = |RowPlan { ledger, row, .. }: &RowPlan| {
        let is_open = |invoice: &StatedInvoice| {
            invoice.source_name() == source.source_name() && !invoice.facts.row_closed
        };
        let has_ended = matches!(row.state, RowState::Paid | RowState::Failed);
        ledger.stated().is_some_and(is_open) && !row.owed && !has_ended
    };
    for status in UNFINISHED {
        let mut pages = pin!(RowPlanner::without_books(client, source).plan_listed(status));
        while let Some(plans) = pages.try_next().await? {
            if plans.iter().any(is_hidden) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
