//! Reads invoices and their rows for [`plan`], and takes the steps that change the ledger. Writes
//! no row. `plan/mod.rs` explains *report* and *question*.

use std::collections::BTreeMap;

use billing_client::v1;
use billing_client::{Client, Failure, Rejection};
use billing_explain::facts::InvoiceFacts;
use billing_gate::{BooksError, Gate};
use billing_source::{BATCH_ROWS, Row, Source};
use billing_types::debt::ROW_CLOSED;
use billing_types::{InvoiceId, InvoiceStatus, LedgerId};
use futures::{Stream, StreamExt, TryStreamExt};
use ring::digest::{SHA256, digest};

use super::error::SourceError;
use super::ledger::{InLedger, StatedInvoice};
use super::plan::{PlanSetup, RowQuestion, RowStep, follows_readings, open_row_report, plan};
use super::released;
use crate::admission::{Barred, barred, other_ledger};

/// One step may lead to another, as a report leads to a requeue. The next scan takes further ones.
const STEPS_MAX: usize = 2;

/// For this long `reconcile` reads the total of a finished invoice again. A transfer may follow our
/// charge.
const READ_AGAIN_FOR_MS: u64 = 90 * 24 * 60 * 60 * 1_000;

/// The statuses of the invoices whose rows each scan reads. PROCESSING and CHARGING are left out,
/// because the holder of the lease reads the row itself.
pub(super) const UNFINISHED: [InvoiceStatus; 5] = [
    InvoiceStatus::Review,
    InvoiceStatus::Pending,
    InvoiceStatus::Failed,
    InvoiceStatus::Waiting,
    InvoiceStatus::InDoubt,
];

/// Compares invoices with their rows, and tells the ledger what has changed.
#[derive(Clone, Copy)]
pub struct RowPlanner<'a> {
    client: &'a Client,
    database: &'a Source,
    /// Tells which PaymentIntent a listed charge belongs to. `None`: the caller reads no totals.
    gate: Option<&'a Gate>,
    pub setup: PlanSetup<'a>,
    /// The caller is a worker, and not `reconcile`. Only a worker requeues invoices, and only a
    /// worker changes nothing while the cluster forbids charges, as after a restore.
    pub is_worker: bool,
    /// The only ledger that a worker may change. `None`: any.
    pub ledger_id: Option<&'a LedgerId>,
}

/// A step, with the invoice and the row from which it follows.
pub struct RowPlan {
    pub ledger: InLedger,
    pub row: Row,
    pub step: RowStep,
}

impl RowPlan {
    /// Returns the ids of the rows.
    pub fn ids(plans: &[RowPlan]) -> Vec<&str> {
        plans.iter().map(|planned| &*planned.row.id).collect()
    }

    /// Returns the invoice's status. `None`: its debt is not stated, or the status is unknown.
    pub fn status(&self) -> Option<InvoiceStatus> {
        self.ledger.stated()?.facts.status
    }
}

/// Returns a hash of the database's address and of the query that selects the rows. The ledger
/// binds the source's name to it.
pub(super) fn fingerprint(source: &Source) -> String {
    let text = format!("{}\n{}", source.place(), source.selection());
    hex::encode(&digest(&SHA256, text.as_bytes()).as_ref()[..16])
}

/// Submits the rows that are owed, also while charges are not allowed. Skips a row that is invalid
/// or that the database holds back. Returns the ids that the ledger has accepted.
pub async fn submit(
    client: &Client,
    database: &Source,
    rows: impl IntoIterator<Item = Row>,
) -> Result<Vec<String>, SourceError> {
    let mut ids = Vec::new();
    let mut reports = Vec::new();
    for mut row in rows
        .into_iter()
        .filter(|row| row.owed && row.hold.is_none())
    {
        database.add_counted(&mut row).await?;
        if let Ok(debt) = &row.debt {
            reports.push(open_row_report(&row, debt, &[]));
            ids.push(row.id);
        }
    }
    let answer = client.report_rows(database.source_name(), reports).await?;
    ids.retain(|id| {
        answer
            .refused
            .iter()
            .all(|refused| refused.invoice_id != *id)
    });
    Ok(ids)
}

/// Reads the rows with these ids, and submits, corrects, closes or cancels their invoices to match,
/// also while charges are not allowed. Writes no row.
pub async fn report(
    client: &Client,
    database: &Source,
    gate: &Gate,
    ids: &[&str],
) -> anyhow::Result<()> {
    for ids in ids.chunks(BATCH_ROWS) {
        RowPlanner::new(client, database, gate).follow(ids).await?;
    }
    Ok(())
}

/// Parses a node's answer, and returns it with the invoice's id.
fn in_ledger(message: v1::InvoiceBalance) -> (String, InLedger) {
    let facts = InvoiceFacts::from(message);
    let id = facts
        .id
        .as_ref()
        .map(InvoiceId::to_string)
        .unwrap_or_default();
    let mut ledger = InLedger::new(facts);
    if let InLedger::Stated(invoice) = &mut ledger {
        released::complete(invoice);
    }
    (id, ledger)
}

/// Whether the invoice is finished, and its journal has not grown for [`READ_AGAIN_FOR_MS`].
pub fn is_history(invoice: &StatedInvoice, now_ms: u64) -> bool {
    let changed_at = invoice.facts.books().and_then(|books| books.changed_at);
    let is_old = changed_at.is_some_and(|at| now_ms.saturating_sub(at.0) > READ_AGAIN_FOR_MS);
    invoice.is_settled() && is_old && invoice.facts.named_step.is_none()
}

impl<'a> RowPlanner<'a> {
    /// Returns a planner that may change the ledger.
    pub fn new(client: &'a Client, database: &'a Source, gate: &'a Gate) -> Self {
        let mut planner = Self::without_books(client, database);
        planner.gate = Some(gate);
        planner.setup.live = gate.is_live();
        planner.setup.compares_books = true;
        planner
    }

    /// Returns a planner that reads no totals, for a caller that only looks at rows.
    pub fn without_books(client: &'a Client, database: &'a Source) -> Self {
        let setup = PlanSetup {
            name: database.source_name(),
            former_name: database.config().former_name(),
            lists_payments: database.config().lists_payments(),
            marks_failures: database.marks_failures(),
            accepted_rises: database.accepted_rises(),
            has_total: database.config().has_total(),
            may_change_ledger: true,
            ..PlanSetup::default()
        };
        RowPlanner {
            client,
            database,
            gate: None,
            setup,
            is_worker: false,
            ledger_id: None,
        }
    }

    /// Reads what the ledger has under these ids, in their order.
    pub async fn read_ledger(&self, ids: &[&str]) -> Result<Vec<InLedger>, SourceError> {
        Ok(self
            .client
            .get_balances(ids, false)
            .await?
            .into_iter()
            .map(|answer| answer.map_or(InLedger::Nothing, |message| in_ledger(message).1))
            .collect())
    }

    /// Reads the invoices of these rows, and returns one plan for each row. Rows with an invalid id
    /// come last.
    pub async fn plan_rows(&self, rows: Vec<Row>) -> Result<Vec<RowPlan>, SourceError> {
        let has_valid_id = |row: &Row| InvoiceId::new(&row.id).is_ok();
        let (rows, unusable): (Vec<_>, Vec<_>) = rows.into_iter().partition(has_valid_id);
        let ids: Vec<_> = rows.iter().map(|row| &*row.id).collect();
        let ledgers = self.read_ledger(&ids).await?;
        let mut plans = self
            .plan_pairs(ledgers.into_iter().zip(rows).collect())
            .await?;
        for mut row in unusable {
            row.debt = row.debt.and(Err("its id is not valid".to_owned()));
            plans.push(self.plan_one(InLedger::Nothing, row).await?);
        }
        Ok(plans)
    }

    /// Reads the invoices with these ids and then their rows, and returns one plan for each id, in
    /// order of id. An id that the database lacks gets [`Row::missing`].
    pub async fn plan_ids(&self, ids: &[impl AsRef<str>]) -> Result<Vec<RowPlan>, SourceError> {
        let ids: Vec<_> = ids.iter().map(AsRef::as_ref).collect();
        let invoices = self.read_ledger(&ids).await?;
        let invoices: BTreeMap<_, _> = ids.into_iter().map(String::from).zip(invoices).collect();
        self.plan_invoices(invoices).await
    }

    /// Lists all invoices with this status, and yields their plans in batches.
    pub fn plan_listed(
        self,
        status: InvoiceStatus,
    ) -> impl Stream<Item = Result<Vec<RowPlan>, SourceError>> + Send + 'a {
        self.plan_listed_if(status, |_| true)
    }

    /// Yields the plans of the PAID invoices that have only other money or shares of another
    /// invoice's payment, or whose books differ, and are no history yet. The provider does not name
    /// them, and the table of results need not mark their rows as paid.
    pub fn plan_paid_for_comparison(
        self,
    ) -> impl Stream<Item = Result<Vec<RowPlan>, SourceError>> + Send + 'a {
        let now_ms = self.client.env().clock.wall_ms();
        self.plan_listed_if(InvoiceStatus::Paid, move |ledger| {
            ledger.stated().is_some_and(|invoice| {
                let facts = &invoice.facts;
                let shares = facts.receipts().filter(|entry| entry.split_from.is_some());
                let lacks_own_entry = shares.count() == facts.payments.len();
                (lacks_own_entry || invoice.has_differing_books()) && !is_history(invoice, now_ms)
            })
        })
    }

    /// Returns the ids of this source's finished invoices that follow readings, and need a person for
    /// this reason. No other list of a scan has them once their rows are closed.
    pub async fn finished_in_question(
        &self,
        reason: v1::PersonReason,
    ) -> Result<Vec<String>, SourceError> {
        let mut request = v1::ListCollectionRequest::default();
        request.set_reason(reason);
        request.page_size = BATCH_ROWS as u32;
        let mut ids = Vec::new();
        loop {
            let page = self.client.list_collection(request.clone()).await?;
            for (id, ledger) in page.invoices.into_iter().map(in_ledger) {
                let is_followed = |invoice: &StatedInvoice| {
                    invoice.is_settled()
                        && invoice.source_name() == self.setup.name
                        && follows_readings(&self.setup, invoice)
                };
                ids.extend(ledger.stated().is_some_and(is_followed).then_some(id));
            }
            if page.next_page_token.is_empty() {
                return Ok(ids);
            }
            request.page_token = page.next_page_token;
        }
    }

    fn plan_listed_if(
        self,
        status: InvoiceStatus,
        is_wanted: impl Fn(&InLedger) -> bool + Send + 'a,
    ) -> impl Stream<Item = Result<Vec<RowPlan>, SourceError>> + Send + 'a {
        let mut request = v1::ListBalancesRequest::default();
        let list = request.list.get_or_insert_default();
        list.set_status(status.into());
        list.page_size = BATCH_ROWS as u32;
        let invoices = self.client.balances(request).map_ok(in_ledger);
        invoices
            .try_filter(move |(_, ledger)| std::future::ready(is_wanted(ledger)))
            .try_chunks(BATCH_ROWS)
            .then(move |page| async move {
                let page = page.map_err(|error| error.1)?;
                self.plan_invoices(page.into_iter().collect::<BTreeMap<_, _>>())
                    .await
            })
    }

    /// Reads the rows of these invoices, and returns the plans. Each row is read after its invoice,
    /// so that no report rests on a row that is older than the invoice.
    async fn plan_invoices(
        &self,
        invoices: BTreeMap<String, InLedger>,
    ) -> Result<Vec<RowPlan>, SourceError> {
        let ids: Vec<_> = invoices.keys().map(String::as_str).collect();
        let mut rows: BTreeMap<_, _> = self
            .database
            .rows(&ids)
            .await?
            .into_iter()
            .map(|row| (row.id.clone(), row))
            .collect();
        let pair = |(id, ledger): (String, InLedger)| {
            (
                ledger,
                rows.remove(&id).unwrap_or_else(|| Row::missing(&id)),
            )
        };
        self.plan_pairs(invoices.into_iter().map(pair).collect())
            .await
    }

    /// Returns the plan for each invoice and its row. Reads the books of those rows that need them.
    async fn plan_pairs(
        &self,
        mut pairs: Vec<(InLedger, Row)>,
    ) -> Result<Vec<RowPlan>, SourceError> {
        let is_new = |(ledger, row): &(InLedger, Row)| match ledger {
            InLedger::Nothing => row.owed && row.debt.is_ok(),
            InLedger::Awaiting(..) if row.owed => row.debt.is_ok(),
            InLedger::Awaiting(..) => !row.has_no_trace(),
            InLedger::Stated(_) => false,
        };
        let now_ms = self.client.env().clock.wall_ms();
        let reads_books = |pair: &(InLedger, Row)| {
            let is_followed = |invoice| {
                follows_readings(&self.setup, invoice)
                    && (pair.1.owed || !is_history(invoice, now_ms))
            };
            self.setup.compares_books
                && (pair.0.stated().is_some_and(is_followed)
                    || (is_new(pair) && self.setup.has_total))
        };
        let has_books: Vec<_> = pairs.iter().map(reads_books).collect();
        let mut with_books = Vec::new();
        let mut new = Vec::new();
        for ((ledger, row), has_books) in pairs.iter_mut().zip(&has_books) {
            if *has_books {
                with_books.push(row);
            } else if row.owed && ledger.stated().is_none() {
                new.push(row);
            }
        }
        self.database.read_books(with_books).await?;
        self.database.prefetch_payments(new).await?;
        let mut plans = Vec::new();
        for ((ledger, row), has_books) in pairs.into_iter().zip(has_books) {
            let mut planner = *self;
            planner.setup.compares_books = has_books;
            plans.push(planner.plan_one(ledger, row).await?);
        }
        Ok(plans)
    }

    /// Lets the row list each charge under the id of its PaymentIntent, as the ledger does.
    async fn rename_charges(&self, ledger: &InLedger, row: &mut Row) -> Result<(), BooksError> {
        let Some(gate) = self.gate else {
            return Ok(());
        };
        for listed in row.counted.clone() {
            let is_known = ledger
                .stated()
                .is_some_and(|invoice| invoice.knows_payment(&listed));
            if !is_known && let Some(object) = gate.object_of_charge(&listed).await? {
                row.rename_payment(&listed, object.as_str());
            }
        }
        Ok(())
    }

    /// Returns the plan for one row. Reads those further facts from the ledger and the database
    /// that this case needs.
    async fn plan_one(
        mut self,
        mut ledger: InLedger,
        mut row: Row,
    ) -> Result<RowPlan, SourceError> {
        if row.owed
            && let InLedger::Stated(invoice) = &mut ledger
        {
            released::read_cancellation(self.client, &row.id, invoice).await?;
        }
        if matches!(ledger, InLedger::Awaiting(..)) && !row.owed && !row.has_no_trace() {
            let sources = self.client.ledger(false).await?.sources;
            self.setup.is_only_source = sources.iter().all(|known| known.name == self.setup.name);
        }
        if let Some(former) = self.setup.former_name
            && ledger
                .stated()
                .is_some_and(|invoice| invoice.source_name() == former)
        {
            let sources = self.client.ledger(false).await?.sources;
            let own = fingerprint(self.database);
            self.setup.has_former_rows = sources
                .iter()
                .any(|known| known.name == former && known.identity == own);
        }
        if self.setup.compares_books {
            let step = match self.rename_charges(&ledger, &mut row).await {
                Ok(()) => plan(&self.setup, &ledger, &row),
                Err(error @ BooksError::Rejected(_)) => {
                    RowStep::Ask(RowQuestion::Unusable(error.to_string()))
                }
                Err(error) => {
                    tracing::warn!(invoice = row.id, %error, "cannot look up a charge that the row lists");
                    RowStep::Wait
                }
            };
            return Ok(RowPlan { ledger, row, step });
        }
        // The row's list of payments costs further queries, so it is read only where it can change
        // the step. That includes each new row: its 50 may count a deposit of 30, which would later
        // look like 30 too much.
        let mut step = plan(&self.setup, &ledger, &row);
        let is_plain = ledger
            .stated()
            .is_some_and(|invoice| match invoice.facts.status {
                Some(InvoiceStatus::Paid) => {
                    step == RowStep::Nothing && !invoice.has_loss() && !invoice.has_typed_money()
                }
                _ => invoice.facts.entries.is_empty() && !step.changes_ledger(),
            });
        if !is_plain && step != RowStep::NotOurs && !row.has_no_trace() {
            self.database.add_counted(&mut row).await?;
            step = plan(&self.setup, &ledger, &row);
        }
        // A worker may have booked a return, and so opened the row, since it was read.
        if !row.owed && row.returns.values().any(|is_undone| *is_undone) {
            let again = self.database.rows(&[&row.id]).await?;
            if again.iter().any(|row| row.owed) {
                step = RowStep::Nothing;
            }
        }
        Ok(RowPlan { ledger, row, step })
    }

    /// Brings the ledger in step with the rows of these ids: plans each row and takes its step, at
    /// most `STEPS_MAX` times. Returns the last plans, none of which changes the ledger, and
    /// whether the ledger has changed.
    pub async fn follow(mut self, ids: &[&str]) -> Result<(Vec<RowPlan>, bool), SourceError> {
        let mut ids: Vec<_> = ids.iter().map(|id| (*id).to_owned()).collect();
        let mut done = Vec::new();
        let mut has_changed = false;
        let mut steps = 0;
        while !ids.is_empty() {
            self.setup.may_change_ledger = steps < STEPS_MAX;
            steps += 1;
            let mut plans = self.plan_ids(&ids).await?;
            has_changed |= self.carry_out(&mut plans).await?;
            done.extend(plans.extract_if(.., |planned| !planned.step.changes_ledger()));
            ids = plans.into_iter().map(|planned| planned.row.id).collect();
        }
        Ok((done, has_changed))
    }

    /// Fails with [`Barred`] unless the cluster has the right ledger and lets a worker change it.
    pub async fn check_admitted(&self) -> Result<(), SourceError> {
        if let Some(expected) = self.ledger_id
            && other_ledger(self.client, expected).await?.is_some()
        {
            return Err(Barred::OtherLedger.into());
        }
        match barred(self.client, self.setup.live).await? {
            Some(barred) => Err(barred.into()),
            None => Ok(()),
        }
    }

    /// Sends the plans' reports and cancellations to the ledger, and in a worker also their
    /// requeues. Returns whether the ledger has changed. A worker fails first if the cluster lets
    /// it change nothing.
    ///
    /// Ignores a refused cancellation or requeue. After a refused report, that plan's step becomes
    /// [`RowStep::Ask`], or [`RowStep::Nothing`] if the invoice is leased.
    pub async fn carry_out(&self, plans: &mut [RowPlan]) -> Result<bool, SourceError> {
        let client = self.client;
        // The cluster may have been restored or replaced since the invoices were read.
        if self.is_worker && plans.iter().any(|planned| planned.step.changes_ledger()) {
            self.check_admitted().await?;
        }
        let mut reports = Vec::new();
        let mut has_changed = false;
        for RowPlan { row, step, .. } in &*plans {
            let answer = match step {
                RowStep::Report(report) => {
                    reports.push(report.clone());
                    continue;
                }
                RowStep::Cancel => {
                    tracing::info!(invoice = row.id, "cancelling: {ROW_CLOSED}");
                    let request =
                        v1::CancelDebtRequest::new(&row.id, ROW_CLOSED, v1::StopReason::RowClosed);
                    client.cancel_debt(request).await
                }
                RowStep::Requeue if self.is_worker => {
                    let reason = "its row in the database is open and due again";
                    client.requeue_invoice(&row.id, reason).await
                }
                _ => continue,
            };
            has_changed |= match answer {
                // The invoice has changed since it was read.
                Err(Failure::Rejected(_)) => false,
                answer => answer.map(|_| true)?,
            };
        }
        let answer = client.report_rows(self.setup.name, reports).await?;
        for refused in answer.refused {
            if let Some(planned) = plans
                .iter_mut()
                .find(|planned| planned.row.id == refused.invoice_id)
            {
                planned.step = match refused.rejection.map(Rejection::try_from) {
                    // The lease holder compares the row itself.
                    Some(Ok(Rejection::HeldByOther { .. })) => RowStep::Nothing,
                    _ => RowStep::Ask(RowQuestion::Unusable(refused.reason)),
                };
            }
        }
        Ok(has_changed || answer.submitted > 0)
    }
}
