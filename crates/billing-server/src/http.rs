//! The HTTP port of a node: the health probes `/livez` and `/readyz` from the start of the process,
//! and metrics, leases and the web UI once the node runs. See docs/reference/monitoring.md.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::IntoResponse;
use billing_access::LocalUsers;
use billing_core::Ledger;
use billing_env::Env;
use billing_observe::{HttpServer, probes};
use billing_rpc::Acceptor;
use billing_tls::{Port, Tls};
use http::StatusCode;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::Status;
use tower::ServiceExt;

use crate::address::{HttpListen, port_of};
use crate::config::Config;
use crate::exit::Fatal;
use crate::http_leases;
use crate::metrics;
use crate::node::{Consistency, Node};
use crate::open_files;
use crate::readiness::{Readiness, STARTING};
use crate::server::Serving;
use crate::settings::Settings;

/// The default port is this far above the port for clients.
const PORT_OFFSET: u16 = 1_000;
/// A node whose runtime runs no task for this long is not ready.
const STALL_MAX: Duration = Duration::from_secs(2);
/// Requests that may wait for a lease at the same time. As many again may wait for events or due
/// invoices.
const WAITS_MAX: usize = 128;
const PAGE_IS_OFF: &str = "This node runs with --insecure, so it serves only /livez, /readyz and /metrics.\n\
    To get the page, and leases and charges over HTTP, start it with --http-listen HOST:PORT. \
    Without roles, every visitor can then read and change invoices.\n";

/// The HTTP port of a node, if it has one.
pub(crate) struct Http {
    server: Option<HttpServer>,
    env: Env,
    /// The operator named no address.
    by_default: bool,
    insecure: bool,
    page: billing_page::Options,
    limits: http_leases::Limits,
    started: Arc<OnceLock<StartedNode>>,
}

struct StartedNode {
    readiness: watch::Receiver<Readiness>,
    runtime: Handle,
    routes: Router,
}

impl Http {
    /// Opens the port, unless it is `off`, and answers probes. Fails only if the operator named the
    /// address. If the default address is not available, warns and goes on without the port: a node
    /// that started before it had this port must still start.
    pub(crate) async fn start(
        config: &Config,
        env: &Env,
        tls: Option<&Tls>,
        users: Option<LocalUsers>,
    ) -> Result<Http, Fatal> {
        let settings = &config.settings;
        let started = Arc::new(OnceLock::new());
        let fit = open_files::http_connections_that_fit(settings.connections_max);
        let max = fit.for_requests + fit.spare;
        let listen = async |address: &str| {
            let clock = env.clock.clone();
            let tls = tls.cloned();
            let accept = move |listener| {
                let acceptor = Acceptor::new(listener, clock, "HTTP", max);
                acceptor
                    .tls(tls, Port::Http)
                    .local_users(users, Port::Http)
                    .with_origins()
            };
            let server = HttpServer::start(address, max, accept, router(&started)).await;
            server.map_err(|error| Fatal::address("http-listen", address, &error))
        };
        let server = match &settings.http_listen {
            Some(HttpListen::Off) => None,
            Some(HttpListen::At(address)) => Some(listen(address).await?),
            None => {
                let server = match default_address(settings) {
                    Ok(address) => listen(&address).await.map_err(|why| why.to_string()),
                    Err(why) => Err(why),
                };
                server.inspect_err(|why| warn_without_port(why)).ok()
            }
        };
        if let Some(server) = &server {
            tracing::info!(http_listen = %server.address(), "serving HTTP");
            if fit.for_requests < settings.connections_max as usize {
                tracing::warn!(
                    connections_max = settings.connections_max,
                    "only {} HTTP requests at a time fit under the limit of open files: raise the limit (LimitNOFILE= in a unit), or lower connections_max",
                    fit.for_requests
                );
            }
        }
        // A wait holds a connection and a call. Waits for leases get half of each at most, and reads
        // that wait a quarter, so the rest stays free for other requests.
        let half = (fit.for_requests / 2).min(settings.calls_max as usize / 2);
        Ok(Http {
            server,
            env: env.clone(),
            by_default: settings.http_listen.is_none(),
            page: page_options(settings),
            limits: http_leases::Limits {
                requests_max: fit.for_requests,
                waits_max: half.min(WAITS_MAX),
                waiting_reads_max: half.div_ceil(2).min(WAITS_MAX),
            },
            insecure: settings.insecure && tls.is_none(),
            started,
        })
    }

    /// Serves the metrics, the leases and the web UI of a node that has started. On the default
    /// address there are two exceptions. If a member needs that port, this closes it. With
    /// `--insecure` and no TLS, it serves neither leases nor the web UI.
    pub(crate) fn serve(&mut self, serving: &Serving) {
        let Some(server) = &self.server else { return };
        // The membership may have nodes that the settings do not list.
        let members = serving.node().status_without_hash().members;
        let addresses = members.iter().flat_map(|node| [&node.client, &node.raft]);
        if self.by_default
            && let Err(why) = check_unused(server.address().port(), addresses)
        {
            warn_without_port(&why);
            self.server = None;
            return;
        }
        // The firewall in front of such a cluster may not cover a port that an upgrade opens.
        let ledger_routes = if self.insecure && self.by_default {
            Router::new().fallback((StatusCode::NOT_FOUND, PAGE_IS_OFF))
        } else {
            let reach = serving.node().watch_reach();
            let count = invoice_counter(serving.node().clone());
            let page = match billing_page::PageThread::start() {
                Ok(thread) => billing_page::router(
                    serving.api(),
                    reach,
                    count,
                    self.env.clone(),
                    self.page.clone(),
                    thread,
                ),
                Err(error) => {
                    tracing::error!(%error, "the web UI is off, because its thread cannot start");
                    Router::new()
                }
            };
            http_leases::router(serving, self.page.clone(), self.limits).merge(page)
        };
        self.started.get_or_init(|| StartedNode {
            readiness: serving.readiness(),
            runtime: Handle::current(),
            routes: metrics::router(serving).merge(ledger_routes),
        });
    }

    /// Closes the port, after the responses in flight.
    pub(crate) async fn finish(self) {
        if let Some(server) = self.server {
            server.finish().await;
        }
    }
}

/// Counts in a copy of the ledger and on a thread of its own, so that no log entry waits for it.
fn invoice_counter(node: Node) -> billing_page::CountInvoices {
    Box::new(move |wall| {
        let node = node.clone();
        Box::pin(async move {
            let stopping = || Status::unavailable("this node is stopping");
            let read = node.read(Consistency::Stale, Ledger::clone).await;
            let (ledger, _) = read.map_err(|_| stopping())?;
            let counted = tokio::task::spawn_blocking(move || ledger.workload(wall));
            counted.await.map_err(|_| stopping())
        })
    })
}

fn page_options(settings: &Settings) -> billing_page::Options {
    let mut addresses = vec![settings.listen.clone()];
    addresses.extend(settings.peers.iter().map(|peer| peer.client.clone()));
    if let Some(HttpListen::At(address)) = &settings.http_listen {
        addresses.push(address.clone());
    }
    billing_page::Options {
        tls: settings.tls.is_on(),
        addresses,
    }
}

fn router(started: &Arc<OnceLock<StartedNode>>) -> Router {
    let probed = started.clone();
    let started = started.clone();
    let router =
        probes(move || readiness(probed.clone())).fallback(move |request: Request| async move {
            match started.get() {
                Some(node) => node.routes.clone().oneshot(request).await.into_response(),
                None => (StatusCode::SERVICE_UNAVAILABLE, STARTING).into_response(),
            }
        });
    // Without this, axum builds the service of a handler anew for each request.
    router.with_state(())
}

async fn readiness(started: Arc<OnceLock<StartedNode>>) -> Readiness {
    let node = started.get().ok_or(STARTING)?;
    (*node.readiness.borrow())?;
    // A stalled runtime cannot update the readiness.
    let ran = tokio::time::timeout(STALL_MAX, node.runtime.spawn(async {})).await;
    ran.map(drop).map_err(|_| "the node is stalled")
}

fn default_address(settings: &Settings) -> Result<String, String> {
    let (host, port) = settings.listen.rsplit_once(':').unwrap_or_default();
    let shifted = match port.parse::<u16>() {
        Ok(0) => return Ok(format!("{host}:0")),
        port => port.ok().and_then(|port| port.checked_add(PORT_OFFSET)),
    };
    let port = shifted.ok_or(format!("the client port + {PORT_OFFSET} is above 65535"))?;
    let peers = settings.peers.iter();
    check_unused(port, peers.flat_map(|peer| [&peer.client, &peer.raft]))?;
    Ok(format!("{host}:{port}"))
}

/// Fails when a member needs `port`. Ignores the hosts, since two names may mean one machine.
fn check_unused<'a>(
    port: u16,
    mut members: impl Iterator<Item = &'a String>,
) -> Result<(), String> {
    match members.find(|address| port_of(address).parse() == Ok(port)) {
        Some(address) => Err(format!("port {port} belongs to the member at {address}")),
        None => Ok(()),
    }
}

fn warn_without_port(why: &str) {
    tracing::warn!(
        why,
        "this node serves no probes, metrics or page: set --http-listen to HOST:PORT or to `off`"
    );
}
