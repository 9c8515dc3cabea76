//! Submits the due rows that the ledger lacks. Each scan reads all due rows: a position in the
//! table would miss rows that commit out of order, and rows that are opened again. It also reads
//! the row of each unfinished invoice, because a row that has closed is not among the due ones.

use std::pin::pin;
use std::time::Duration;

use billing_client::v1::PersonReason;
use billing_env::MonoTime;
use billing_gate::EventError;
use billing_source::{BATCH_ROWS, RowState};
use billing_types::InvoiceStatus;
use billing_types::money::grouped;
use billing_types::rule;
use futures::TryStreamExt;
use futures::future::join;

use super::Source;
use super::error::SourceError;
use super::lost::LostPayments;
use super::plan::RowStep;
use super::registration::register;
use super::rows::{RowPlan, UNFINISHED};
use super::uncharged::UnchargedRows;
use super::write_back::WriteBack;

/// The pause after a scan is this many times as long as its work took, up to [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 9;
/// A scan also takes long if the machine was suspended, or the database did not answer.
const PAUSE_MAX: Duration = Duration::from_mins(10);
/// The longest rest between two batches.
const REST_MAX: Duration = Duration::from_secs(1);
/// A table may outgrow its indexes while the worker runs. After a rescan whose work took this long,
/// the worker looks for missing ones again.
const SLOW_SCAN: Duration = Duration::from_secs(30);
/// The compared payments that a worker remembers. Beyond that it forgets all of them.
const COMPARED_PAYMENTS_MAX: usize = 10_000;

/// What runs beside a scan.
#[derive(Clone, Copy)]
pub(super) enum ScanKind {
    /// Neither the charges nor the write-back have begun.
    First,
    /// Both share the thread and the connections with this scan.
    Rescan,
}

/// Lets the worker's other jobs run between the batches of a long scan.
struct ScanBreaks<'a, 'b> {
    source: &'a Source,
    write_back: &'a WriteBack<'b>,
    kind: ScanKind,
    rows_since_last: usize,
    last_ended: MonoTime,
    rested: Duration,
}

impl ScanBreaks<'_, '_> {
    /// Counts the rows that the scan has read, and takes a break after each full batch.
    async fn after(&mut self, rows: usize) {
        self.rows_since_last += rows;
        if self.rows_since_last < BATCH_ROWS {
            return;
        }
        let clock = &self.source.client.env().clock;
        match self.kind {
            // Otherwise the first booking would wait until the write-back has read the audit
            // records of all submissions. The run repeats and reports a write that fails here.
            ScanKind::First => drop(self.write_back.catch_up().await),
            // After a failure, the charges wait for the end of this scan.
            ScanKind::Rescan if self.source.health.check().is_err() => {}
            ScanKind::Rescan => {
                let rest = REST_MAX.min(clock.monotonic().since(self.last_ended));
                clock.sleep(rest).await;
                self.rested += rest;
            }
        }
        self.rows_since_last = 0;
        self.last_ended = clock.monotonic();
    }
}

/// What a scan has found among the due rows so far.
struct ScanCounts {
    /// How many more chargeable rows the scan may submit.
    wanted: u64,
    submitted: u64,
    /// The rows whose attempts are used up.
    failed: u64,
    /// `None`: this scan stores no findings.
    uncharged: Option<UnchargedRows>,
}

impl ScanCounts {
    fn note_uncharged(&mut self, planned: &RowPlan) {
        if let Some(uncharged) = &mut self.uncharged {
            uncharged.note(planned);
        }
    }
}

impl Source {
    /// Scans the database once, and returns the shortest pause before the next scan. Fails at once
    /// if the cluster lets this worker change nothing. The steps are:
    ///
    /// 1. Registers the source's name in the ledger again, and creates billingd's own tables again
    ///    if a restore of the database has removed them.
    /// 2. Tells the ledger about the changed rows of unfinished invoices, and of finished ones that
    ///    need a person.
    /// 3. Submits the new due rows, and with the query `total` also the later ones. It cancels a row that may repeat a paid one which the database
    ///    has lost, and checks each due row whose invoice is PAID or CANCELLED.
    /// 4. Stores a finding for each due row that it leaves uncharged, and for each closed row
    ///    whose invoice may show too much as due. It ends the other findings.
    /// 5. Lets the write-back try its unwritten rows again.
    ///
    /// It logs the rows that need an operator, and passes the rows that lack their result to the
    /// write-back. The first scan also writes results between its batches.
    ///
    /// With `--limit` it ends after that many chargeable rows, so that a trial with a wrong mapping
    /// does not fill the ledger. With `only_row` it submits no other row, and ends at that one.
    pub(super) async fn scan(
        &self,
        write_back: &WriteBack<'_>,
        kind: ScanKind,
    ) -> Result<Duration, SourceError> {
        let clock = &self.client.env().clock;
        let began = clock.monotonic();
        self.check_admitted().await?;
        // At each scan, because a restore of the ledger may have lost the registration.
        let before = write_back.state().borrow().registered.clone();
        let now = register(&self.client, &self.database, &self.state_file, &before).await?;
        if now != before {
            let mut state = write_back.state().borrow_mut();
            state.registered = now;
            state.write(&self.state_file)?;
        }
        if let Err(error) = self.database.check_writable().await {
            // The first error says more than that of a role which may not create tables.
            let replaced = self.database.replace_lost_tables().await;
            replaced.map_err(|_| error)?;
            self.database.check_writable().await?;
        }
        let reader = self.rows();
        let mut breaks = ScanBreaks {
            source: self,
            write_back,
            kind,
            rows_since_last: 0,
            last_ended: began,
            rested: Duration::ZERO,
        };
        let mut uncharged = None;
        if self.only_row.is_none() {
            let begun = UnchargedRows::begin(&self.client, self.database.source_name()).await;
            uncharged = begun.map_err(log_unlisted).ok();
        }
        for status in UNFINISHED.into_iter().filter(|_| rule!(RowChangesReported)) {
            let mut pages = pin!(reader.plan_listed(status));
            while let Some(plans) = pages.try_next().await? {
                let rows = plans.len();
                self.compare_payers(&plans).await;
                let plans = self.act(plans, write_back).await?;
                self.close_objects_of_bad_rows(&plans).await;
                if let Some(uncharged) = &mut uncharged {
                    uncharged.note_closed_rows(&plans);
                }
                breaks.after(rows).await;
            }
        }
        let reasons = [PersonReason::Question, PersonReason::ReconcileFinding];
        for reason in reasons {
            for ids in reader
                .finished_in_question(reason)
                .await?
                .chunks(BATCH_ROWS)
            {
                self.act(reader.plan_ids(ids).await?, write_back).await?;
                breaks.after(ids.len()).await;
            }
        }
        // A trial with `--limit` leaves the later rows out of the ledger.
        let submits_early = self.database.config().has_total() && self.options.limit.is_none();
        let mut batches = if submits_early {
            self.database.owed_rows(self.state_folder()).await?
        } else {
            self.database.due_rows(self.state_folder()).await?
        };
        // After the rows, so that it knows of every restore that they show.
        let mut lost = LostPayments::read(self, write_back.state()).await?;
        let mut read = 0;
        let mut counts = ScanCounts {
            wanted: self.options.limit.unwrap_or(u64::MAX),
            submitted: 0,
            failed: 0,
            uncharged,
        };
        let mut plans = None;
        while counts.wanted > 0 {
            // The database and the worker prepare the next batch while the nodes store this one.
            let submit = async {
                match plans.take() {
                    Some(plans) => self.submit(plans, &mut lost, &mut counts, write_back).await,
                    None => Ok(()),
                }
            };
            let plan_next = async {
                let Some(rows) = batches.next().await? else {
                    return Ok(None);
                };
                read += rows.len();
                breaks.after(rows.len()).await;
                reader.plan_rows(rows).await.map(Some)
            };
            let (submitted, next) = join(submit, plan_next).await;
            submitted?;
            plans = next?;
            if plans.is_none() {
                break;
            }
        }
        if let Some(uncharged) = &counts.uncharged {
            self.check_admitted().await?;
            // At its limit, the scan leaves a batch that it has read.
            let has_read_all = plans.is_none() && self.options.limit != Some(0);
            let stored = uncharged.store(&self.client, has_read_all).await;
            stored.unwrap_or_else(log_unlisted);
        }
        if counts.submitted > 0 {
            tracing::info!(rows = counts.submitted, "submitted");
        }
        if self.health.count_failed(counts.failed) {
            tracing::warn!(
                "due rows whose attempts are used up: {}; `billingctl invoice retry ID` charges one again",
                grouped(counts.failed)
            );
        }
        write_back.retry_unwritten();
        let took = clock.monotonic().since(began);
        tracing::debug!(rows = read, took_us = took.as_micros(), "scanned");
        let work = took.saturating_sub(breaks.rested);
        if matches!(kind, ScanKind::Rescan) && work >= SLOW_SCAN {
            self.log_missing_indexes().await;
        }
        Ok(PAUSE_MAX.min(work * PAUSE_FACTOR))
    }

    /// Logs the indexes that the file's statements lack. A failure to find them stops nothing.
    pub(super) async fn log_missing_indexes(&self) {
        match self.database.missing_indexes().await {
            Ok(missing) => {
                for index in missing {
                    tracing::warn!("{index}");
                }
            }
            Err(error) => tracing::warn!("cannot look for missing indexes: {error}"),
        }
    }

    /// Submits the new rows in a batch of due rows, and takes the step for each row whose invoice
    /// is PAID or CANCELLED.
    async fn submit(
        &self,
        mut plans: Vec<RowPlan>,
        lost: &mut LostPayments<'_>,
        counts: &mut ScanCounts,
        write_back: &WriteBack<'_>,
    ) -> Result<(), SourceError> {
        self.check_admitted().await?;
        let finished = [Some(InvoiceStatus::Paid), Some(InvoiceStatus::Cancelled)];
        let finished = plans
            .extract_if(.., |planned| finished.contains(&planned.status()))
            .collect();
        plans.extend(self.act(finished, write_back).await?);
        let mut new = Vec::with_capacity(plans.len());
        for planned in plans {
            if planned.status() == Some(InvoiceStatus::Failed) {
                counts.failed += 1;
            }
            let row = &planned.row;
            let known = planned.ledger.stated();
            let is_wanted = self
                .only_row
                .as_ref()
                .is_none_or(|id| id.as_str() == row.id);
            let is_chargeable = match (&planned.step, known) {
                (RowStep::Charge(_), Some(known)) => {
                    known.has_status(InvoiceStatus::Pending) && known.facts.next_attempt_in_ms == 0
                }
                (step, known) => known.is_none() && step.changes_ledger(),
            };
            if is_chargeable && let Ok(debt) = &row.debt {
                if counts.wanted == 0 || lost.stop_repeat(&planned, debt).await? {
                    continue;
                }
                let is_deferred = known.is_some_and(|known| known.facts.deferral().is_some());
                if is_wanted && !is_deferred && self.can_pay(row, debt) {
                    counts.wanted -= 1;
                }
            }
            if is_wanted && known.is_none() {
                new.push(planned);
            } else {
                counts.note_uncharged(&planned);
            }
        }
        self.rows().carry_out(&mut new).await?;
        for planned in new {
            if planned.step.changes_ledger() {
                counts.submitted += 1;
            }
            if let RowStep::Ask(question) = &planned.step
                && !planned.row.due_later
            {
                self.health.ask(&planned.row.id, question);
            }
            counts.note_uncharged(&planned);
        }
        Ok(())
    }

    /// Compares the customer of each payment in question with its row, once. Its webhook may have
    /// reached a worker without this source, which could not tell who the payer is.
    async fn compare_payers(&self, plans: &[RowPlan]) {
        let asked: Vec<_> = plans
            .iter()
            .filter(|planned| planned.row.provider_customer.is_some())
            .filter_map(|planned| planned.ledger.stated())
            .filter(|invoice| invoice.source_name() == self.database.source_name())
            .flat_map(|invoice| &invoice.facts.entries)
            .filter(|entry| entry.is_of_other_customer() && entry.doubtful)
            .map(|entry| entry.id.clone())
            .collect();
        for payment in asked {
            if self.compared_payments.lock().contains(&payment) {
                continue;
            }
            let record = self
                .gate
                .record_payment_with(&self.client, payment.as_str(), Some(self));
            if let Err(EventError::TryLater(why)) = Box::pin(record).await {
                // The next scan tries again. A provider that is away must not hold up this one.
                tracing::warn!(%payment, why, "cannot compare the payment's customer with its row");
                return;
            }
            let mut compared = self.compared_payments.lock();
            if compared.len() >= COMPARED_PAYMENTS_MAX {
                compared.clear();
            }
            compared.insert(payment);
        }
    }

    /// Takes the steps for invoices that the ledger has: changes the ledger, logs the due rows that
    /// need an operator, and passes unbooked rows to the write-back. Returns the plans that remain.
    async fn act(
        &self,
        plans: Vec<RowPlan>,
        write_back: &WriteBack<'_>,
    ) -> Result<Vec<RowPlan>, SourceError> {
        // A charge between the two reads looks like a difference, so `follow` reads them again.
        let differs = |planned: &RowPlan| {
            planned.step.changes_ledger() || matches!(planned.step, RowStep::Ask(_))
        };
        let (differing, mut plans): (Vec<_>, Vec<_>) = plans.into_iter().partition(differs);
        plans.extend(self.follow(&RowPlan::ids(&differing)).await?.0);
        for RowPlan { row, step, .. } in &plans {
            // `reconcile` asks about the rows that no worker would charge now.
            let is_due = row.owed && !row.due_later && row.state != RowState::Failed;
            match step {
                RowStep::Ask(question) if is_due => self.health.ask(&row.id, question),
                RowStep::Book => write_back.suspect(&row.id),
                _ => {}
            }
        }
        Ok(plans)
    }
}

/// A finding that cannot be stored stops no charge. The next scan tries again.
fn log_unlisted(error: anyhow::Error) {
    tracing::warn!("cannot list the rows that need a person: {error:#}");
}
