//! Reloads the provider's key and the webhooks' signing secrets when their files change. While a
//! file is missing or refused, the previous secret stays in use. Logs no secret.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use billing_client::{Client, Failure, v1};
use billing_env::{Clock, MonoTime, Readings, Stable, doubled};
use billing_explain::facts::InvoiceFacts;
use billing_gate::{AccountEvidence, Gate, KeyChangeError, SecretKey, WebhookSecrets};

use crate::admission::barred;
use crate::key_proof::recorded_payments;
use crate::tally::Tally;

const READ_EVERY: Duration = Duration::from_millis(500);
/// The worker ignores the rest of a longer file.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The first wait before the worker checks a key again. It doubles each time.
const WAIT_FIRST: Duration = Duration::from_secs(1);
/// The longest wait while the provider or the cluster does not answer.
const UNCHECKED_WAIT_MAX: Duration = Duration::from_secs(10);
/// The longest wait after a refusal. An operator may give the key a missing permission, and Stripe
/// limits the reads of an account.
const REFUSED_WAIT_MAX: Duration = Duration::from_hours(1);
/// How many invoices the worker reads to end their waits.
const INVOICES_READ_MAX: usize = 10_000;

/// Which files have contents that the worker does not use.
#[derive(Debug, Default)]
pub struct SecretsHealth {
    is_key_refused: AtomicBool,
    is_webhook_secret_refused: AtomicBool,
}

impl SecretsHealth {
    /// Returns each secret's label in the metrics, and whether its file is refused.
    pub fn refused(&self) -> [(&'static str, bool); 2] {
        [
            ("provider_key", &self.is_key_refused),
            ("webhook_secret", &self.is_webhook_secret_refused),
        ]
        .map(|(label, is_refused)| (label, is_refused.load(Ordering::Relaxed)))
    }
}

/// The text of a file, or why it cannot be read.
type Contents = Result<String, String>;

/// A file with a secret, which the worker polls.
struct SecretFile {
    path: PathBuf,
    readings: Readings<Contents>,
}

impl SecretFile {
    fn new(path: PathBuf) -> SecretFile {
        let readings = Readings::default();
        SecretFile { path, readings }
    }

    /// Waits until two readings in a row agree, and returns them.
    async fn next_stable(&mut self, clock: &dyn Clock) -> Stable<Contents> {
        loop {
            clock.sleep(READ_EVERY).await;
            let path = self.path.clone();
            // On another thread, so that a slow file system delays no keep-alive.
            let read = tokio::task::spawn_blocking(move || read_text(&path)).await;
            let contents = read
                .unwrap_or_else(|error| Err(error.into()))
                .map_err(|error| format!("cannot read the file: {error}"));
            if let Some(stable) = self.readings.note(contents) {
                return stable;
            }
        }
    }
}

fn read_text(path: &Path) -> std::io::Result<String> {
    std::io::read_to_string(billing_env::open_regular_file(path)?.take(FILE_BYTES_MAX))
}

/// Replaces `secrets` after each change of their file. Never returns.
pub async fn follow_webhook_secrets(
    path: PathBuf,
    secrets: WebhookSecrets,
    clock: Arc<dyn Clock>,
    health: Arc<SecretsHealth>,
) {
    let mut file = SecretFile::new(path);
    loop {
        let Stable { contents, is_new } = file.next_stable(&*clock).await;
        if !is_new {
            continue;
        }
        let read =
            contents.and_then(|text| WebhookSecrets::new(&text).map_err(|bad| bad.to_string()));
        health
            .is_webhook_secret_refused
            .store(read.is_err(), Ordering::Relaxed);
        match read {
            Ok(new) => {
                secrets.replace(&new);
                tracing::info!("webhook secrets loaded");
            }
            Err(why) => {
                tracing::error!(%why, "the previous webhook secrets stay in use: correct --webhook-secret-file");
            }
        }
    }
}

/// Gives the gate the key in its file, after each change.
pub struct KeyFollower {
    pub client: Client,
    pub gate: Arc<Gate>,
    pub tally: Arc<Tally>,
    pub health: Arc<SecretsHealth>,
}

/// Why the worker does not use the key in its file.
struct KeyRefusal {
    why: String,
    /// The longest wait before the next check.
    wait_max: Duration,
}

impl KeyRefusal {
    fn lasting(why: impl ToString) -> KeyRefusal {
        KeyRefusal {
            why: why.to_string(),
            wait_max: REFUSED_WAIT_MAX,
        }
    }
}

impl From<KeyChangeError> for KeyRefusal {
    fn from(error: KeyChangeError) -> KeyRefusal {
        let wait_max = match error {
            KeyChangeError::Unchecked(_) => UNCHECKED_WAIT_MAX,
            _ => REFUSED_WAIT_MAX,
        };
        let why = error.to_string();
        KeyRefusal { why, wait_max }
    }
}

impl KeyFollower {
    /// Polls the file, and checks a refused key again after growing waits. Never returns.
    pub async fn follow(self, path: PathBuf) {
        let clock = &*self.client.env().clock;
        let mut file = SecretFile::new(path);
        let mut evidence = self.first_evidence().await;
        let mut failures = 0;
        let mut check_at = MonoTime(0);
        let mut logged_wait_max = None;
        loop {
            let Stable { contents, is_new } = file.next_stable(clock).await;
            if is_new {
                failures = 0;
                logged_wait_max = None;
            } else if failures == 0 || clock.monotonic() < check_at {
                continue;
            }
            let result = self.use_key(contents, &mut evidence).await;
            self.health
                .is_key_refused
                .store(result.is_err(), Ordering::Relaxed);
            let Err(KeyRefusal { why, wait_max }) = result else {
                failures = 0;
                continue;
            };
            // Once for each file, and again when a key that could not be checked is refused.
            if logged_wait_max.replace(wait_max) != Some(wait_max) {
                tracing::error!(%why, "the previous key stays in use: correct --provider-key-file before the next start");
            }
            check_at = clock.monotonic() + doubled(WAIT_FIRST, failures, wait_max);
            failures += 1;
        }
    }

    /// Asks about the account as soon as the provider answers, because the key may be revoked
    /// before its file changes.
    async fn first_evidence(&self) -> AccountEvidence {
        loop {
            match self.gate.account_evidence().await {
                Err(KeyChangeError::Unchecked(_)) => {}
                answer => return answer.unwrap_or_default(),
            }
            self.client.env().clock.sleep(WAIT_FIRST).await;
        }
    }

    /// Makes the gate use the key in `contents`, unless it does so already. After a change, the
    /// charges that the previous key has held up go on.
    async fn use_key(
        &self,
        contents: Contents,
        evidence: &mut AccountEvidence,
    ) -> Result<(), KeyRefusal> {
        let text = contents.map_err(KeyRefusal::lasting)?;
        let key = if self.gate.is_stripe() {
            SecretKey::new(&text)
        } else {
            SecretKey::of_any_provider(&text)
        };
        let key = key.map_err(KeyRefusal::lasting)?;
        if self.gate.has_key(&key) {
            return Ok(());
        }
        let recorded = async {
            recorded_payments(&self.client, &self.gate)
                .await
                .map(|payments| payments.into_iter().next())
                .map_err(|error| format!("{error:#}"))
        };
        *evidence = self.gate.change_key(key, evidence, recorded).await?;
        tracing::info!("provider key reloaded");
        self.tally.account.clear();
        if let Err(failure) = self.end_waits().await {
            tracing::info!(%failure, "cannot retry the held invoices now; workers charge them after their usual wait");
        }
        Ok(())
    }

    /// Ends the wait of the invoices that were postponed because the provider refused a key.
    async fn end_waits(&self) -> Result<(), Failure> {
        let client = &self.client;
        if barred(client, self.gate.is_live()).await?.is_some() {
            return Ok(());
        }
        let mut request = v1::ListCollectionRequest::default();
        request.set_reason(v1::PersonReason::AccountRefused);
        let mut read = 0;
        while read < INVOICES_READ_MAX {
            let page = client.list_collection(request.clone()).await?;
            read += page.invoices.len();
            for invoice in page.invoices.into_iter().map(InvoiceFacts::from) {
                self.end_wait(invoice.invoice_id()).await?;
            }
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
        Ok(())
    }

    /// Reads the invoice again first. Another worker may have tried it since the list was read, and
    /// the wait after a decline must stay.
    async fn end_wait(&self, id: &str) -> Result<(), Failure> {
        let invoice = InvoiceFacts::from(self.client.get_balance(id, false).await?);
        if invoice.unpaid_cause() != v1::UnpaidCause::AccountRefused
            || invoice.next_attempt_in_ms == 0
        {
            return Ok(());
        }
        match self
            .client
            .retry_waiting_invoice(id, "the key changed")
            .await
        {
            Ok(_) | Err(Failure::Rejected(_)) => Ok(()),
            Err(failure) => Err(failure),
        }
    }
}
