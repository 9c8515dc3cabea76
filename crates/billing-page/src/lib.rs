//! The web UI of a node: the charge run, its invoices, and the actions of the operator.
//!
//! The web UI is a gRPC client of its own node, and calls it with the viewer's identity. So the
//! node checks the roles, and the audit log names the viewer. See docs/reference/web-ui.md.

mod actions;
mod api;
mod download;
mod error;
mod form;
mod guard;
mod needs;
mod offers;
mod perform;
mod period;
mod preview;
mod progress;
mod request;
mod routes;
mod row;
mod selection;
mod sign_ins;
mod split;
mod thread;
mod views;
mod visit;
mod warnings;
mod words;

use std::collections::BTreeMap;
use std::sync::Arc;

use billing_env::Env;
use billing_types::{WallTime, Workload};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;

pub use api::NodeApi;
pub use guard::check_host;
pub use thread::PageThread;

/// Whether this node reaches each other member, by node id. A missing id means "not known yet".
pub type Reach = watch::Receiver<BTreeMap<u64, bool>>;

/// Counts the invoices in the node's own copy of the ledger, at the given time. No gRPC call says
/// how many invoices are due.
pub type CountInvoices =
    Box<dyn Fn(WallTime) -> BoxFuture<'static, Result<Workload, Status>> + Send + Sync>;

/// How browsers reach the web UI.
#[derive(Clone)]
pub struct Options {
    /// Whether the listener uses TLS.
    pub tls: bool,
    /// The configured addresses, as `host:port`. Without TLS, the web UI answers only under their
    /// host names, `localhost` and IP addresses.
    pub addresses: Vec<String>,
}

/// The state that all requests share.
struct Site {
    node: NodeApi,
    reach: Reach,
    count_invoices: CountInvoices,
    env: Env,
    options: Options,
    thread: PageThread,
    sign_ins: Mutex<sign_ins::SignIns>,
    history: Mutex<progress::History>,
    last_report: needs::LastReport,
    /// An action holds it from its last read of the invoice until the ledger has answered. The
    /// listener's limit on connections bounds the actions that wait.
    action_lock: Arc<tokio::sync::Mutex<()>>,
}

impl Site {
    /// Counts the invoices now. Checks no role, so the caller must have read the node's status in
    /// the viewer's name.
    async fn workload(&self) -> Result<Workload, Status> {
        (self.count_invoices)(WallTime(self.env.clock.wall_ms())).await
    }
}

/// Serves the web UI on all paths. Each request must have a [`billing_access::Origin`] extension.
///
/// Spawns a task that samples the invoice counts until the router is dropped.
pub fn router(
    node: NodeApi,
    reach: Reach,
    count_invoices: CountInvoices,
    env: Env,
    options: Options,
    thread: PageThread,
) -> axum::Router {
    let site = Arc::new(Site {
        node,
        reach,
        count_invoices,
        env,
        options,
        thread,
        sign_ins: Mutex::default(),
        history: Mutex::default(),
        last_report: needs::LastReport::default(),
        action_lock: Arc::default(),
    });
    tokio::spawn(progress::keep_sampling(Arc::downgrade(&site)));
    axum::Router::new()
        .fallback(routes::respond)
        .with_state(site)
}
