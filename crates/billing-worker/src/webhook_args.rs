//! The flags for webhooks, and the start of their server. The signing secret is never a flag.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, ensure};
use billing_client::Client;
use billing_env::loopback_or_insecure;
use billing_gate::{EventRecorder, Gate, WebhookSecrets};
use billing_worker::{RunOptions, Stopper, serve_webhooks};
use tokio::task::JoinHandle;

const SECRET_VARIABLE: &str = "BILLING_WEBHOOK_SECRET";

#[derive(Debug, clap::Args)]
pub struct WebhookArgs {
    /// Receive Stripe's signed events at this address, over plain HTTP behind your HTTPS proxy.
    #[arg(
        long,
        env = "BILLING_WORKER_WEBHOOK_LISTEN",
        value_name = "HOST:PORT",
        help_heading = "Webhooks"
    )]
    webhook_listen: Option<String>,
    /// File with the endpoint's signing secrets, one per line [default: the variable
    /// BILLING_WEBHOOK_SECRET].
    #[arg(
        long,
        env = "BILLING_WORKER_WEBHOOK_SECRET_FILE",
        value_name = "FILE",
        requires = "webhook_listen",
        help_heading = "Webhooks"
    )]
    webhook_secret_file: Option<PathBuf>,
}

/// The running server for webhooks.
pub struct RunningWebhooks {
    stopper: Stopper,
    server: JoinHandle<()>,
}

impl RunningWebhooks {
    /// Returns when the events that have arrived are answered.
    pub async fn stop(self) {
        self.stopper.stop();
        if let Err(error) = self.server.await {
            tracing::error!(%error, "the server for webhooks panicked");
        }
    }
}

impl WebhookArgs {
    /// Returns None without `--webhook-listen`.
    pub async fn start(
        &self,
        client: &Client,
        gate: &Arc<Gate>,
        options: &RunOptions,
        insecure: bool,
    ) -> anyhow::Result<Option<RunningWebhooks>> {
        let Some(address) = &self.webhook_listen else {
            return Ok(None);
        };
        ensure!(
            gate.is_stripe(),
            "--webhook-listen reads Stripe's events, and --provider names another API"
        );
        ensure!(
            address.rfind(':').is_some_and(|colon| colon > 0) && !address.contains('/'),
            "--webhook-listen needs HOST:PORT, such as 127.0.0.1:7401"
        );
        ensure!(
            loopback_or_insecure(address, insecure).is_ok(),
            "--webhook-listen {address} would receive customers' data in plain text from other machines: listen on 127.0.0.1, or pass --insecure if you trust the network to your proxy"
        );
        let recorder = EventRecorder {
            gate: gate.clone(),
            client: client.clone(),
            secrets: self.secrets()?,
            holder: options.holder.clone(),
            lease_ttl: options.session_ttl,
        };
        crate::identity::require_for("--webhook-listen", client).await?;
        let listener = client.env().net.listen(address).await;
        let listener = listener.with_context(|| format!("--webhook-listen {address}"))?;
        tracing::info!("receiving webhooks at http://{}", listener.local_addr()?);
        let (stopper, stop) = Stopper::new();
        let server = tokio::spawn(serve_webhooks(listener, recorder, stop));
        Ok(Some(RunningWebhooks { stopper, server }))
    }

    fn secrets(&self) -> anyhow::Result<WebhookSecrets> {
        let Some(path) = &self.webhook_secret_file else {
            let text = std::env::var(SECRET_VARIABLE).ok().with_context(|| {
                format!("no signing secret: set {SECRET_VARIABLE} or pass --webhook-secret-file")
            })?;
            return WebhookSecrets::new(&text).context(SECRET_VARIABLE);
        };
        // The errors omit the path, because an operator may have passed the secret in its place.
        let text =
            billing_env::read_small_text(path).context("cannot read --webhook-secret-file")?;
        WebhookSecrets::new(&text).context("--webhook-secret-file")
    }
}
