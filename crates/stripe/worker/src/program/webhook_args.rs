//! The flags for webhooks. The signing secret is never a flag.

use std::path::PathBuf;

use anyhow::{Context, ensure};
use billing_env::loopback_or_insecure;
use billing_gate::WebhookSecrets;

use super::secret_files;
use crate::worker::WebhookOptions;

const SECRET_VARIABLE: &str = "BILLING_WEBHOOK_SECRET";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Webhooks")]
pub struct WebhookArgs {
    /// Receive Stripe's signed events at this address, over plain HTTP behind your HTTPS proxy.
    #[arg(long, env = "BILLING_WORKER_WEBHOOK_LISTEN", value_name = "HOST:PORT")]
    webhook_listen: Option<String>,
    /// File with the endpoint's signing secrets, one per line. The worker reads it again when it
    /// changes [default: the variable BILLING_WEBHOOK_SECRET].
    #[arg(
        long,
        env = "BILLING_WORKER_WEBHOOK_SECRET_FILE",
        value_name = "FILE",
        requires = "webhook_listen"
    )]
    webhook_secret_file: Option<PathBuf>,
}

impl WebhookArgs {
    /// Reads the signing secrets, and checks the address: without `insecure` it must be a loopback
    /// address. Returns `None` without `--webhook-listen`.
    pub fn options(&self, insecure: bool) -> anyhow::Result<Option<WebhookOptions>> {
        let Some(address) = &self.webhook_listen else {
            return Ok(None);
        };
        ensure!(
            address.rfind(':').is_some_and(|colon| colon > 0) && !address.contains('/'),
            "--webhook-listen needs HOST:PORT, such as 127.0.0.1:7401"
        );
        ensure!(
            loopback_or_insecure(address, insecure).is_ok(),
            "--webhook-listen {address} would receive customers' data in plain text from other machines: listen on 127.0.0.1, or pass --insecure if you trust the network to your proxy"
        );
        let mut options = WebhookOptions::new(address, self.secrets()?);
        let file = self.webhook_secret_file.as_deref();
        options.secrets_file = secret_files::to_follow("--webhook-secret-file", file);
        Ok(Some(options))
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
