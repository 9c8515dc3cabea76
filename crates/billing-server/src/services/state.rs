//! The type that implements the gRPC services. Each service has its methods in a file of its own.

use std::sync::Arc;

use billing_access::Access;
use tokio::sync::{Mutex, Semaphore, watch};

use super::backend::Backend;
use super::searches::Searches;
use super::workers::AnnouncedWorkers;
use crate::readiness::Readiness;

/// One type implements all services, because that saves compile time. For each type with an
/// `#[async_trait]` method, the compiler proves anew that the whole node is `Send` and `Sync`, which
/// takes seconds.
pub struct Services {
    pub backend: Backend,
    pub searches: Searches,
    pub readiness: watch::Receiver<Readiness>,
    /// `None` on a node that checks no roles.
    pub access: Option<Arc<Access>>,
    /// Lets one collection report at a time keep a copy of the ledger.
    pub reporting: Mutex<()>,
    pub workers: AnnouncedWorkers,
    /// Has a permit for each caller that may wait for events.
    pub event_waiters: Semaphore,
    /// Likewise for due invoices.
    pub due_waiters: Semaphore,
    /// Likewise for leases. A pipeline is one call however many of its requests wait, so it needs none.
    pub lease_waiters: Semaphore,
    pub lease_waiters_max: usize,
}
