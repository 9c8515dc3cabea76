//! The worker's HTTP port: probes and metrics. It shows only counts, and changes nothing. See
//! docs/reference/monitoring.md.

use std::future::ready;

use anyhow::Context;
use axum::routing::get;
use billing_gate::{Gate, Slowed};
use billing_observe::{HttpServer, Scrape, plain_connections, probes};

use super::api::ApiMetrics;
use crate::secrets::SecretsHealth;
use crate::source::Health;
use crate::tally::{RunPhase, Tally};
use crate::worker::Handle;

const CONNECTIONS_MAX: usize = 64;

#[derive(Debug, clap::Args)]
pub struct HttpArgs {
    /// Serve /metrics, /livez and /readyz at this address, over plain HTTP and to every caller.
    #[arg(
        long,
        env = "BILLING_WORKER_HTTP_LISTEN",
        default_value = "off",
        value_name = "HOST:PORT",
        help_heading = "Monitoring"
    )]
    http_listen: String,
}

impl HttpArgs {
    /// Starts the server for probes and metrics. Returns `None` without `--http-listen`.
    pub async fn start(
        &self,
        worker: Handle,
        calls: ApiMetrics,
    ) -> anyhow::Result<Option<HttpServer>> {
        let address = &self.http_listen;
        if address == "off" {
            return Ok(None);
        }
        let Handle {
            client,
            gate,
            tally,
            source,
            secrets,
            api,
            ..
        } = worker;
        let started_unix_ms = client.env().clock.wall_ms();
        let tls = client.tls().cloned();
        let probed = tally.clone();
        let probed_source = source.clone();
        let metrics = move || {
            let mut scrape = Scrape::of_process(started_unix_ms);
            add_run(&mut scrape, &tally, source.as_deref());
            add_gate(&mut scrape, &gate);
            add_secrets(&mut scrape, &secrets);
            if let Some(api) = &api {
                calls.add_to(&mut scrape, api);
            }
            if let Some(source) = &source {
                add_source(&mut scrape, source);
            }
            if let Some(tls) = &tls {
                scrape.certificates(tls.certificate_expires_unix(), tls.authority_expires_unix());
            }
            ready(scrape)
        };
        let is_ready = move || ready(readiness(&probed, probed_source.as_deref()));
        let router = probes(is_ready).route("/metrics", get(metrics));
        let server = HttpServer::start(address, CONNECTIONS_MAX, plain_connections, router)
            .await
            .with_context(|| {
                format!("--http-listen {address}: give a free HOST:PORT, such as 127.0.0.1:8401")
            })?;
        tracing::info!("serving metrics at http://{}/metrics", server.address());
        Ok(Some(server))
    }
}

/// The answer of `/readyz`. The error says why the worker cannot charge now.
pub fn readiness(tally: &Tally, source: Option<&Health>) -> Result<(), &'static str> {
    source.map_or(Ok(()), Health::check)?;
    match tally.phase() {
        _ if tally.account.is_refused() => Err("the provider refuses the key or the account"),
        RunPhase::Starting => Err("the worker is starting"),
        RunPhase::CheckingProvider => Err("the worker has not reached the provider yet"),
        RunPhase::WaitingForCluster => Err("the worker has no session: it waits for the cluster"),
        RunPhase::OpeningSession => Err("the worker has no session with the cluster"),
        RunPhase::Working => Ok(()),
        RunPhase::Ending => Err("the worker is shutting down"),
    }
}

fn add_run(scrape: &mut Scrape, tally: &Tally, source: Option<&Health>) {
    let version = vec![("version", billing_env::VERSION.to_owned())];
    scrape.info(
        "billingd_worker_build_info",
        "The worker's version",
        version,
    );
    scrape.gauge(
        "billingd_worker_ready",
        "1 while the worker has a session, and its source and provider account work",
        readiness(tally, source).is_ok(),
    );
    let totals = tally.totals();
    scrape.counters(
        "billingd_worker_outcomes_total",
        "Charges by their outcome",
        "outcome",
        [
            ("charged", totals.charged - totals.earlier),
            ("earlier", totals.earlier),
            ("declined", totals.declined),
            ("rejected", totals.rejected),
            ("pending", totals.pending),
            ("in_doubt", totals.in_doubt),
            ("unsettled", totals.unsettled),
            ("refused", totals.refused),
            ("lease_lost", totals.lease_lost),
            ("not_begun", totals.not_begun),
            ("postponed", totals.postponed),
        ],
    );
    scrape.counter(
        "billingd_worker_sessions_lost_total",
        "Sessions that the worker has lost",
        totals.sessions_lost,
    );
    scrape.counter(
        "billingd_worker_account_errors_total",
        "Times that the provider has refused the key or the account",
        tally.account.errors(),
    );
}

fn add_source(scrape: &mut Scrape, source: &Health) {
    scrape.gauge(
        "billingd_worker_source_up",
        "1 while the worker can read the due rows and write their results",
        source.check().is_ok(),
    );
    scrape.gauge(
        "billingd_worker_source_problems",
        "Problems with rows that the worker has met during its last scan",
        source.problems() as f64,
    );
}

fn add_secrets(scrape: &mut Scrape, secrets: &SecretsHealth) {
    scrape.gauges(
        "billingd_worker_secret_file_refused",
        "1 while the worker keeps a previous secret, because it cannot use the secret's file",
        "secret",
        secrets.refused(),
    );
}

fn add_gate(scrape: &mut Scrape, gate: &Gate) {
    let metrics = gate.metrics();
    scrape.counters(
        "billingd_gate_requests_total",
        "Requests to the provider by their answer",
        "answer",
        metrics.answers.iter(),
    );
    scrape.add(
        "billingd_gate_request_duration_seconds",
        "Time from the send of a request until its response or time-out",
        metrics.request_seconds.clone(),
    );
    scrape.add(
        "billingd_gate_wait_seconds_total",
        "Time that requests have waited for the rate limit or a pause",
        metrics.wait_seconds.clone(),
    );
    scrape.counter(
        "billingd_gate_searches_refused_total",
        "Searches for other payments that the provider has refused",
        gate.searches_refused(),
    );
    if let Some(rate) = gate.rate_limit() {
        scrape.gauge(
            "billingd_gate_rate_limit_per_second",
            "Requests a second that the gate sends at most",
            rate,
        );
    }
    let pause = match gate.slowed() {
        Some(Slowed::Paused { left, .. }) => left.as_secs_f64(),
        Some(Slowed::ByRate) | None => 0.0,
    };
    scrape.gauge(
        "billingd_gate_pause_seconds",
        "Time until the gate sends again after a 429 or a failure",
        pause,
    );
    scrape.counters(
        "billingd_gate_webhooks_total",
        "Webhook events by their result",
        "result",
        metrics.webhooks.iter(),
    );
}
