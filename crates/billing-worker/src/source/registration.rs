//! Keeps two sources from sharing a default name. Each would take the other's invoices for closed
//! rows, or book the other's payment of 80 on its own row with that id.

use std::path::Path;

use anyhow::{Result, ensure};
use billing_client::{Client, v1};
use billing_core::release::DEBTS;
use billing_source::Source;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

/// The ledger knows the default name of this source as that of other rows.
#[derive(Debug, thiserror::Error)]
#[error(
    "the ledger knows the source {0:?} with another database or another query. Set `name` in billing.toml. For the same invoices after a move or an edit, write name = {0:?}. For another seller or database, choose a new name; if this file has charged before, also write former_name = {0:?}"
)]
pub struct NameTaken(String);

/// What a worker remembers of its registration, so that an edited query keeps the name.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Registered {
    identity: String,
    /// The database and the state file. A copy of the folder for a second seller has another place.
    place: String,
}

fn identity(source: &Source) -> String {
    let text = format!("{}\n{}", source.place(), source.selection());
    hex::encode(&digest(&SHA256, text.as_bytes()).as_ref()[..16])
}

/// Binds the source's name to its rows, or fails with [`NameTaken`]. Returns the next `before`.
pub async fn register(
    client: &Client,
    source: &Source,
    state_file: &Path,
    before: &Option<Registered>,
) -> Result<Option<Registered>> {
    let (ledger, name) = (client.ledger(false).await?, source.source_name());
    if ledger.release < DEBTS {
        return Ok(before.clone());
    }
    let known = ledger.sources.iter().find(|it| it.name == name);
    let place = format!("{} {}", source.place(), state_file.display());
    let mut wanted = v1::RegisteredSource::default();
    (wanted.name, wanted.identity) = (name.to_owned(), identity(source));
    wanted.former_name = source.config().former_name().unwrap_or_default().to_owned();
    let now = Registered {
        identity: wanted.identity.clone(),
        place,
    };
    if let Some(known) = known {
        let is_edited = |it: &Registered| it.identity == known.identity && it.place == now.place;
        if known.identity != now.identity && !before.iter().any(is_edited) {
            // With `name`, the user has said that these are the same invoices.
            ensure!(source.config().name().is_some(), NameTaken(name.to_owned()));
            if before.as_ref() != Some(&now) {
                tracing::warn!(
                    "this file takes the invoices that another database or query has under `name` = {name:?}"
                );
            }
            wanted.identity.clone_from(&known.identity);
        }
        if wanted.former_name.is_empty() {
            wanted.former_name.clone_from(&known.former_name);
        }
    }
    if known != Some(&wanted) {
        let mut request = v1::RegisterSourceRequest::default();
        request.replaces_identity = known.map(|it| it.identity.clone()).unwrap_or_default();
        request.source = Some(wanted);
        client.register_source(request).await?;
    }
    Ok(Some(now))
}

/// The same test for a comparison. One that fixes nothing may read a replica, so it only warns.
pub async fn check(client: &Client, source: &Source, fixes: bool) -> Result<()> {
    let (ledger, name) = (client.ledger(false).await?, source.source_name());
    let known = ledger.sources.iter().find(|it| it.name == name);
    if source.config().name().is_none() && known.is_some_and(|it| it.identity != identity(source)) {
        let taken = NameTaken(name.to_owned());
        ensure!(!fixes, taken);
        tracing::warn!("{taken}");
    }
    Ok(())
}
