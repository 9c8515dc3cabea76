//! The web UI of a node: the charge run, its invoices, and the actions of the operator.
//!
//! The web UI is a gRPC client of its own node, and calls it with the viewer's identity. So the
//! node checks the roles, and the audit log names the viewer. See docs/operate/page.md.

mod actions;
mod api;
mod download;
mod form;
mod guard;
mod perform;
mod progress;
mod routes;
mod selection;
mod sign_ins;
mod views;
mod visit;

use std::collections::BTreeMap;
use std::sync::Arc;

use billing_env::Env;
use parking_lot::Mutex;
use tokio::sync::watch;

pub use api::NodeApi;

/// Whether this node reaches each other member, by node id. A missing id means "not known yet".
pub type Reach = watch::Receiver<BTreeMap<u64, bool>>;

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
    env: Env,
    options: Options,
    sign_ins: Mutex<sign_ins::SignIns>,
    history: Mutex<progress::History>,
    /// An action holds it from its last read of the invoice until the ledger has answered. The
    /// listener's limit on connections bounds the actions that wait.
    action_lock: Arc<tokio::sync::Mutex<()>>,
}

/// Serves the web UI on all paths. Each request must have a [`billing_access::Origin`] extension.
///
/// Spawns a task that samples the invoice counts until the router is dropped.
pub fn router(node: NodeApi, reach: Reach, env: Env, options: Options) -> axum::Router {
    let site = Arc::new(Site {
        node,
        reach,
        env,
        options,
        sign_ins: Mutex::default(),
        history: Mutex::default(),
        action_lock: Arc::default(),
    });
    tokio::spawn(progress::keep_sampling(Arc::downgrade(&site)));
    axum::Router::new()
        .fallback(routes::respond)
        .with_state(site)
}
