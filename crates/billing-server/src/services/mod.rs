//! The gRPC services of `billing.v1`. They check the bounds of each request, pass it to the node
//! through [`Backend`], and turn the result into a response, a refusal, or an error that says
//! whether anything happened.

mod abandoned;
mod archived;
mod audit;
mod backend;
mod backup;
mod balance;
mod batch;
pub(crate) mod caller;
mod charge;
mod charge_stream;
mod clerk_news;
mod cluster;
mod collection;
mod commands;
mod crossed_news;
mod debt;
mod due;
mod event;
mod event_page;
mod expired;
mod failures;
mod find_ids;
mod history;
mod holder;
mod invoice;
mod journal;
mod lease;
mod list_filter;
mod membership;
mod newest;
mod node;
mod own_charge;
mod ownership;
pub(crate) mod page;
mod pipeline;
mod preview;
mod reads;
mod replacement;
mod report;
mod searches;
mod state;
mod submission;
mod time_left;
mod tokens;
mod watch;
mod watchers;
mod workers;

use std::sync::Arc;

use billing_access::Access;
use tokio::sync::{Mutex, Semaphore, watch::Receiver};
use tonic::service::RoutesBuilder;

use crate::readiness::Readiness;

pub use backend::Backend;

pub use searches::Searches;
pub use submission::REFUSALS_LISTED_MAX;
pub use watchers::Watchers;

/// The services of `billing.v1`.
pub fn routes(
    backend: &Backend,
    searches: Searches,
    readiness: Receiver<Readiness>,
    access: Option<Arc<Access>>,
    lease_waiters_max: usize,
) -> RoutesBuilder {
    let services = Arc::new(state::Services {
        backend: backend.clone(),
        searches,
        readiness,
        access,
        reporting: Mutex::default(),
        workers: Default::default(),
        due_waiters: Semaphore::new(due::DUE_WAITERS_MAX),
        event_waiters: Semaphore::new(event::EVENT_WAITERS_MAX),
        lease_waiters: Semaphore::new(lease_waiters_max),
        lease_waiters_max,
    });
    billing_rpc::client_routes(billing_rpc::ClientServices {
        leases: services.clone(),
        invoices: services.clone(),
        charges: services.clone(),
        own_charges: services.clone(),
        charge_streams: services.clone(),
        own_payments: services.clone(),
        own_invoices: services.clone(),
        events: services.clone(),
        balances: services.clone(),
        debts: services.clone(),
        journals: services.clone(),
        collections: services.clone(),
        holders: services.clone(),
        reports: services.clone(),
        searches: services.clone(),
        node: services.clone(),
        replacement: services.clone(),
        cluster: services,
    })
}
