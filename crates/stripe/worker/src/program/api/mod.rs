//! The HTTP side of the API: its flags and its port. `guard.rs` checks the caller, `routes.rs` has
//! the JSON API, and `stripe.rs` answers Stripe's libraries. See docs/stripe/http.md.

#![allow(clippy::result_large_err, reason = "a `Problem` is a whole response")]

mod bodies;
mod guard;
mod json_body;
mod metrics;
mod payment_intent_form;
mod problem;
mod request_body;
mod routes;
mod stripe;
#[cfg(test)]
mod tests;

use std::future::ready;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use billing_access::{Access, LocalUsers, TokenFile};
use billing_env::{Net, RealNet, loopback_or_insecure};
use billing_gate::MetadataKey;
use billing_observe::{HttpServer, probes};
use billing_rpc::Acceptor;
use billing_tls::{Port, Tls};

use self::guard::Caller;
pub use self::metrics::ApiMetrics;
use super::http::readiness;
use crate::api::{Api, CALLS_MAX};
use crate::worker::Handle;

/// The most open connections. The server closes one more at once. Charges and cancellations that
/// wait for the provider can take `CALLS_MAX` each, which leaves 128 for other calls.
const CONNECTIONS_MAX: usize = 2 * CALLS_MAX + 128;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "HTTP API")]
pub struct ApiArgs {
    /// Serve the HTTP API for applications at this address, such as 127.0.0.1:7300.
    #[arg(long, env = "BILLING_WORKER_API_LISTEN", value_name = "HOST:PORT", conflicts_with_all = ["until_empty", "limit"])]
    api_listen: Option<String>,
    /// Accept only the tokens in this file of `billingctl token create`. Needed with --live, and for
    /// callers on other machines.
    #[arg(
        long,
        env = "BILLING_WORKER_API_TOKEN_HASHES",
        value_name = "FILE",
        requires = "api_listen"
    )]
    api_token_hashes: Option<PathBuf>,
    /// Serve the API over TLS, with the certificate in this PEM file.
    #[arg(long, env = "BILLING_WORKER_API_CERT", value_name = "FILE", requires_all = ["api_listen", "api_key"])]
    api_cert: Option<PathBuf>,
    /// The private key of --api-cert.
    #[arg(
        long,
        env = "BILLING_WORKER_API_KEY",
        value_name = "FILE",
        requires = "api_cert"
    )]
    api_key: Option<PathBuf>,
}

/// The running API.
pub struct ApiServer {
    pub server: HttpServer,
    /// The tokens that it accepts. `None`: it needs none.
    pub callers: Option<Arc<Access>>,
}

impl ApiArgs {
    /// Whether the worker serves the API.
    pub fn is_on(&self) -> bool {
        self.api_listen.is_some()
    }

    /// Starts the API's server with `/livez` and `/readyz`, and a task that reads the token file
    /// again when it changes. Returns `None` without `--api-listen`.
    ///
    /// Fails if the flags would allow live or remote calls without a token, or would let tokens
    /// cross the network in plain text without `insecure`.
    pub async fn start(
        &self,
        worker: Handle,
        metrics: ApiMetrics,
        insecure: bool,
    ) -> Result<Option<ApiServer>> {
        let Some(address) = &self.api_listen else {
            return Ok(None);
        };
        let Some(api) = worker.api.clone() else {
            return Ok(None);
        };
        self.check(address, worker.gate.is_live(), insecure)?;
        let clock = worker.client.env().clock.clone();
        let mut callers = None;
        if let Some(path) = &self.api_token_hashes {
            let tokens = TokenFile::read(path)
                .with_context(|| format!("--api-token-hashes {}", path.display()))?;
            let access = Arc::new(Access::new(tokens, None));
            tokio::spawn(access.clone().follow(path.clone(), clock.clone()));
            callers = Some(access);
        }
        // Only a token proves a caller, so the certificate may stand in for the CA of callers.
        let tls = self
            .api_cert
            .as_ref()
            .zip(self.api_key.as_ref())
            .map(|(cert, key)| Tls::mutual(cert, cert, key))
            .transpose()
            .context("--api-cert")?;
        let scheme = if tls.is_some() { "https" } else { "http" };

        let mut users = None;
        if callers.is_none() && tls.is_none() && !insecure {
            users = Some(local_users().await.context(
                "this system does not tell which Unix user calls the API, as Linux does: pass \
                 --api-token-hashes, or trust every user with --insecure",
            )?);
        }

        let invoice_key = worker.gate.looks().invoice_key.clone();
        let is_ready = move || ready(readiness(&worker.tally, None));
        let router = router(api, callers.clone(), invoice_key, metrics)?.merge(probes(is_ready));
        let accept = move |listener| {
            Acceptor::new(listener, clock, "API", CONNECTIONS_MAX)
                .tls(tls, Port::Http)
                .local_users(users, Port::Http)
                .with_origins()
        };
        let server = HttpServer::start(address, CONNECTIONS_MAX, accept, router)
            .await
            .with_context(|| {
                format!("--api-listen {address}: give a free HOST:PORT, such as 127.0.0.1:7300")
            })?;
        tracing::info!("serving the API at {scheme}://{}", server.address());
        Ok(Some(ApiServer { server, callers }))
    }

    /// Fails if the flags would allow live or remote calls without a token, or let tokens cross the
    /// network in plain text without `--insecure`.
    fn check(&self, address: &str, live: bool, insecure: bool) -> Result<()> {
        const CREATE: &str = "run `billingctl token create --hashes FILE --name shop --roles application`, and pass --api-token-hashes FILE";
        let is_local = loopback_or_insecure(address, false).is_ok();
        let has_tokens = self.api_token_hashes.is_some();
        ensure!(
            has_tokens || !live,
            "--api-listen with --live needs tokens: {CREATE}"
        );
        ensure!(
            has_tokens || is_local,
            "--api-listen {address} would let other machines charge without a token: listen on 127.0.0.1, or {CREATE}"
        );
        ensure!(
            is_local || insecure || self.api_cert.is_some(),
            "--api-listen {address} would receive tokens in plain text: pass --api-cert and --api-key, or --insecure if you trust the network"
        );
        Ok(())
    }
}

/// Returns this process's user and root, once the system has told the owner of a socket.
async fn local_users() -> std::io::Result<LocalUsers> {
    let listener = RealNet.listen("127.0.0.1:0").await?;
    LocalUsers::new(listener.local_addr()?).await
}

/// Returns the whole API. It counts each request and identifies its caller. Then it passes the
/// request to `stripe.rs` or to a route of the JSON API, which check the caller's role.
fn router(
    api: Api,
    access: Option<Arc<Access>>,
    invoice_key: Option<MetadataKey>,
    metrics: ApiMetrics,
) -> Result<Router> {
    let routes = routes::router(api.clone())?;
    let dispatch = move |mut request: Request, next: Next| {
        let counted = metrics.begin(&request, api.clock.clone());
        let caller = Caller::identify(access.as_deref(), &request);
        let api = api.clone();
        let invoice_key = invoice_key.clone();
        async move {
            let response = if stripe::is_for_stripe(&request) {
                stripe::answer(&api, invoice_key.as_ref(), caller, request).await
            } else {
                match caller {
                    Ok(caller) => {
                        request.extensions_mut().insert(caller);
                        next.run(request).await
                    }
                    Err(problem) => problem.into_response(),
                }
            };
            counted.answered(response.status().as_u16());
            response
        }
    };
    Ok(routes.layer(from_fn(dispatch)))
}
