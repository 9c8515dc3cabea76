//! The HTTP side of the API: its flags and its port. `guard.rs` admits a request, `routes.rs` has the
//! JSON API and `stripe.rs` the route for Stripe's libraries. See docs/clients/http.md.

#![allow(clippy::result_large_err, reason = "a `Problem` is a whole response")]

mod bodies;
mod guard;
mod job_form;
mod metrics;
mod problem;
mod routes;
mod stripe;

use std::future::ready;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use billing_access::{Access, TokenFile};
use billing_env::loopback_or_insecure;
use billing_observe::{HttpServer, probes};
use billing_rpc::Acceptor;
use billing_tls::{Port, Tls};

pub use self::metrics::ApiMetrics;
use super::http::readiness;
use crate::api::CALLS_MAX;
use crate::worker::Handle;

/// One more connection is closed at once. Charges and cancellations that wait for the provider
/// leave 128 for other calls.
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

impl ApiArgs {
    pub fn is_on(&self) -> bool {
        self.api_listen.is_some()
    }

    /// Returns None without `--api-listen`.
    pub async fn start(
        &self,
        worker: Handle,
        metrics: ApiMetrics,
        insecure: bool,
    ) -> Result<Option<HttpServer>> {
        let (Some(address), Some(api)) = (&self.api_listen, worker.api.clone()) else {
            return Ok(None);
        };
        self.check(address, worker.gate.is_live(), insecure)?;
        let clock = worker.client.env().clock.clone();
        let mut callers = None;
        if let Some(path) = &self.api_token_hashes {
            let tokens = TokenFile::read(path);
            let tokens =
                tokens.with_context(|| format!("--api-token-hashes {}", path.display()))?;
            let access = Arc::new(Access::new(tokens, None));
            tokio::spawn(access.clone().follow(path.clone(), clock.clone()));
            callers = Some(access);
        }
        let files = self.api_cert.as_ref().zip(self.api_key.as_ref());
        // Only a token proves a caller, so the certificate may stand in for the CA of callers.
        let tls = files.map(|(cert, key)| Tls::mutual(cert, cert, key));
        let tls = tls.transpose().context("--api-cert")?;
        let scheme = if tls.is_some() { "https" } else { "http" };

        let routes = routes::router(api.clone())?;
        let gate = worker.gate.clone();
        let admit = move |request: Request, next: Next| {
            let counted = metrics.begin(&request, api.clock.clone());
            let admitted = guard::admit(callers.as_deref(), &request);
            let (api, key) = (api.clone(), gate.looks().invoice_key.clone());
            async move {
                let response = match (guard::is_for_stripe(&request), admitted) {
                    (true, admitted) => stripe::answer(&api, key.as_ref(), admitted, request).await,
                    (false, Ok(())) => next.run(request).await,
                    (false, Err(problem)) => problem.into_response(),
                };
                counted.answered(response.status().as_u16());
                response
            }
        };
        let is_ready = move || ready(readiness(&worker.tally, None));
        let router = routes.layer(from_fn(admit)).merge(probes(is_ready));
        let accept = move |listener| {
            let acceptor = Acceptor::new(listener, clock, "API", CONNECTIONS_MAX);
            acceptor.tls(tls, Port::Http).with_origins()
        };
        let server = HttpServer::start(address, CONNECTIONS_MAX, accept, router).await;
        let server = server.with_context(|| {
            format!("--api-listen {address}: give a free HOST:PORT, such as 127.0.0.1:7300")
        })?;
        tracing::info!("serving the API at {scheme}://{}", server.address());
        Ok(Some(server))
    }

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
