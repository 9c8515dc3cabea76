//! Lets a worker start while its database is away, or its mapping is not confirmed. Until
//! [`Source::open`] has succeeded, with all of its checks and the operator's confirmation, the
//! worker charges only for calls of the API.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{Client, LeaseGuard, v1};
use billing_env::within;
use billing_gate::{Gate, PayerChoice, RowPayers};
use billing_source::{Config, Error, Location};
use billing_types::{Bill, InvoiceId, LedgerId};
use futures::future::BoxFuture;

use super::error::Unconfirmed;
use super::health::SourceJob;
use super::state::{SourceState, last_confirmed};
use super::{ConfirmLater, FAILED_PAUSE, Health, Source, SourceOptions};
use crate::check::ChargeCheck;
use crate::run::RunOptions;
use crate::stop::StopSignal;

/// A start that takes longer may be reading a large table, or may hang. A second connection tells.
const PROBE_AFTER: Duration = Duration::from_secs(1);
/// The database counts as away if it gives that connection no answer for this long.
const PROBE_WITHIN: Duration = Duration::from_secs(2);

/// The worker's part of the arguments of [`Source::open`].
pub(crate) struct SourceOpener {
    pub client: Client,
    pub gate: Arc<Gate>,
    pub run: RunOptions,
    pub ledger_id: Option<LedgerId>,
    pub has_payers: bool,
    pub health: Arc<Health>,
    pub only_row: Option<InvoiceId>,
    /// Calls or webhooks wait for the end of the start.
    pub has_callers: bool,
}

/// A source at the end of the worker's start.
pub(crate) enum StartedSource {
    Open(Arc<Source>),
    Away(Box<AwaitedSource>),
}

/// A source whose database was away at the worker's start, or whose mapping was not confirmed.
pub(crate) struct AwaitedSource {
    opener: SourceOpener,
    config: Config,
    state_file: PathBuf,
    confirm: ConfirmLater,
    /// The mapping that was confirmed last when the worker started.
    confirmed_at_start: Option<String>,
    poll: Duration,
    trust_row_ids: bool,
}

impl SourceOpener {
    /// Opens the source, or finds that its database is away or its mapping is not confirmed. Fails
    /// as [`Source::open`] does for any other cause, such as a wrong file or a refused login. A run
    /// that is meant to end fails for every cause.
    pub async fn start(self, options: SourceOptions) -> Result<StartedSource> {
        let runs_on = !self.run.until_empty && self.run.limit.is_none();
        let Some(confirm) = options.confirm_later.clone().filter(|_| runs_on) else {
            return self.open(options).await.map(StartedSource::Open);
        };
        let awaited = AwaitedSource {
            opener: self,
            config: options.config.clone(),
            state_file: options.state_file.clone(),
            confirm,
            confirmed_at_start: last_confirmed(&options.state_file),
            poll: options.poll,
            trust_row_ids: options.trust_row_ids,
        };
        let opened = tokio::select! {
            biased;
            opened = awaited.opener.open(options) => opened,
            silent = awaited.silence(), if awaited.opener.has_callers => Err(silent.into()),
        };
        match opened {
            Ok(source) => Ok(StartedSource::Open(source)),
            Err(error) if error.is::<Unconfirmed>() => {
                awaited.note_unconfirmed();
                Ok(StartedSource::Away(Box::new(awaited)))
            }
            Err(error) if awaited.is_away(&error) => {
                awaited.opener.health.record(SourceJob::Open, false);
                tracing::warn!(
                    "starting without the database; due invoices and retries wait for it: {error:#}"
                );
                Ok(StartedSource::Away(Box::new(awaited)))
            }
            Err(error) => Err(error),
        }
    }

    async fn open(&self, options: SourceOptions) -> Result<Arc<Source>> {
        let mut source = Source::open(
            options,
            &self.client,
            &self.gate,
            self.run.clone(),
            self.ledger_id.clone(),
            self.has_payers,
            self.health.clone(),
        )
        .await?;
        source.only_row.clone_from(&self.only_row);
        Ok(Arc::new(source))
    }
}

impl AwaitedSource {
    /// Tries to open the source until its database is back and its mapping is confirmed. Fails as
    /// a start does. Also fails if the operator confirms another mapping, because only a new start
    /// reads the edited settings.
    pub async fn open(&self) -> Result<Arc<Source>> {
        let opener = &self.opener;
        let mut logged = String::new();
        loop {
            opener.client.env().clock.sleep(FAILED_PAUSE).await;
            let confirmed = last_confirmed(&self.state_file);
            let is_newly_confirmed = confirmed.is_some() && confirmed != self.confirmed_at_start;
            let was_unconfirmed = opener.health.is_unconfirmed();
            // Each try would read all due rows, and print their totals.
            if was_unconfirmed && !is_newly_confirmed {
                continue;
            }
            let error = match opener.open(self.options()).await {
                Ok(source) => {
                    opener.health.record(SourceJob::Open, true);
                    opener.health.record(SourceJob::Confirm, true);
                    if was_unconfirmed {
                        tracing::info!("the mapping is confirmed");
                    } else {
                        tracing::info!("the database is back");
                    }
                    return Ok(source);
                }
                Err(error) if error.is::<Unconfirmed>() => {
                    ensure!(
                        !is_newly_confirmed,
                        "an operator has confirmed other settings than this worker has read: start it again"
                    );
                    self.note_unconfirmed();
                    continue;
                }
                Err(error) if self.is_away(&error) => format!("{error:#}"),
                Err(error) => return Err(error),
            };
            if error != logged {
                tracing::warn!("waiting for the database: {error}");
                logged = error;
            }
        }
    }

    fn note_unconfirmed(&self) {
        self.opener.health.record(SourceJob::Confirm, false);
        tracing::warn!("due invoices and retries wait: {Unconfirmed}");
    }

    fn options(&self) -> SourceOptions {
        let confirm = self.confirm.clone();
        let confirm = Box::new(move |totals: &str| confirm(totals));
        let mut options = SourceOptions::new(self.config.clone(), self.state_file.clone(), confirm);
        options.poll = self.poll;
        options.trust_row_ids = self.trust_row_ids;
        options
    }

    /// Returns only if the database leaves a new connection without an answer.
    async fn silence(&self) -> Error {
        let clock = &*self.opener.client.env().clock;
        clock.sleep(PROBE_AFTER).await;
        let probe = billing_source::Source::open(self.config.clone());
        if within(clock, PROBE_WITHIN, probe).await.is_some() {
            std::future::pending::<()>().await;
        }
        Error::Unavailable(format!("no answer within {PROBE_WITHIN:?}"))
    }

    /// Whether the error may pass without a change of the worker's settings.
    fn is_away(&self, error: &anyhow::Error) -> bool {
        match error.downcast_ref() {
            Some(Error::Setup(_)) => self.has_lost_its_file(),
            Some(error) => error.is_passing(),
            None => false,
        }
    }

    /// Whether an SQLite file is missing that the worker has used before, as when its volume is not
    /// mounted yet. Any other missing file is a wrong path.
    fn has_lost_its_file(&self) -> bool {
        let Location::Sqlite(file) = self.config.location() else {
            return false;
        };
        !file.exists()
            && canonical(file)
                .is_some_and(|file| SourceState::has_confirmed(&self.state_file, &file))
    }
}

/// Returns the canonical form of a path whose last parts may not exist.
fn canonical(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    path.ancestors().find_map(|existing| {
        let rest = path.strip_prefix(existing).ok()?;
        Some(existing.canonicalize().ok()?.join(rest))
    })
}

/// The source as charges, calls and webhooks see it. While it is empty, it allows no charge and
/// reads no row.
#[derive(Default)]
pub(crate) struct SourceSlot(OnceLock<OpenSource>);

struct OpenSource {
    source: Arc<Source>,
    check: Arc<dyn ChargeCheck>,
}

impl SourceSlot {
    /// Passes all further checks to `source`. Only the first call counts.
    pub fn fill(&self, source: &Arc<Source>, stop: StopSignal) {
        self.0.get_or_init(|| OpenSource {
            source: source.clone(),
            check: source.row_check(stop),
        });
    }
}

impl ChargeCheck for SourceSlot {
    fn source_name(&self) -> &str {
        self.0.get().map_or("", |open| open.check.source_name())
    }

    fn is_open(&self) -> bool {
        self.0.get().is_some()
    }

    fn check<'a>(
        &'a self,
        bill: &'a Bill,
        lease: &'a LeaseGuard,
    ) -> BoxFuture<'a, Option<PayerChoice>> {
        Box::pin(async move { self.0.get()?.check.check(bill, lease).await })
    }

    fn payers<'a>(
        &'a self,
        bills: &'a [&'a Bill],
    ) -> BoxFuture<'a, Result<BTreeMap<InvoiceId, PayerChoice>>> {
        Box::pin(async move {
            let open = self.0.get().context(SourceJob::Open.failure())?;
            open.check.payers(bills).await
        })
    }
}

impl RowPayers for SourceSlot {
    /// An empty slot may get any source, so an event that needs a row waits.
    fn reads(&self, source: &str) -> bool {
        self.0.get().is_none_or(|open| open.source.reads(source))
    }

    fn provider_customer<'a>(
        &'a self,
        source: &'a str,
        debt: &'a v1::Invoice,
    ) -> BoxFuture<'a, Result<Option<String>, String>> {
        Box::pin(async move {
            let open = self.0.get().ok_or(SourceJob::Open.failure())?;
            open.source.provider_customer(source, debt).await
        })
    }
}
