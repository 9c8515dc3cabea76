//! Why a scan or a write-back has failed. The worker treats each cause in its own way.

use billing_client::Failure;

use crate::admission::Barred;

/// Why the worker could not bring the ledger and the database in step.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The worker may change nothing at present. It leaves the job undone, and that is no failure.
    #[error(transparent)]
    Barred(#[from] Barred),
    /// Only an operator can end this, so the run ends.
    #[error(transparent)]
    NameTaken(#[from] NameTaken),
    /// The worker tries again, unless the cluster has denied it access.
    #[error(transparent)]
    Cluster(#[from] Failure),
    /// The worker tries again.
    #[error(transparent)]
    Database(#[from] billing_source::Error),
    /// Any other cause, such as a state file that cannot be written. The worker tries again.
    #[error(transparent)]
    Other(#[from] anyhow::Error),
}

/// The ledger has registered the name of this source for another database or query.
#[derive(Debug, thiserror::Error)]
#[error(
    "the ledger knows the source {name:?} with another database or query. \
    Is this database a copy, as for staging? Change nothing in billing.toml, and give its worker a cluster of its own and a test key. \
    Are these other invoices, as of a second seller? Set `name` in billing.toml to a new one, and if this file has charged before, add former_name = {name:?}. \
    Are they the same invoices, after a move, a restore, an edit, pg_upgrade or a new MySQL container? Add fingerprints = [{fingerprint:?}] once no worker uses the old database, and remove the old one's fingerprint. \
    After pg_upgrade, that lasts until the next one. \
    Each new MySQL container has a new host name, and so a new fingerprint: first give it a fixed one that no copy has (`hostname:` in Compose), and then add the fingerprint that the worker prints"
)]
pub struct NameTaken {
    pub(super) name: String,
    pub(super) fingerprint: String,
}

/// The mapping needs a confirmation, and the worker cannot ask an operator. A worker that is not
/// meant to end waits for the confirmation.
#[derive(Debug, thiserror::Error)]
#[error(
    "nothing was submitted: this mapping is not confirmed yet, and the worker cannot ask on a terminal; \
    check the totals, then run `charge-one` with this worker's settings on a terminal, or pass --yes"
)]
pub struct Unconfirmed;
