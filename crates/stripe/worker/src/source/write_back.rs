//! Writes results to the database. The audit log names the invoices that have changed, so this
//! covers other workers, operators and webhooks too.
//!
//! Many results come without a lease on their invoice. So the worker reads each batch from the
//! ledger under a lease on [`LEASE_ID`], and writes it with that fencing token. Leases do not
//! overlap, so a higher token always stands for a later state of the ledger. The token that a row
//! has stored is its *fence*.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use anyhow::anyhow;
use billing_client::{AcquireOptions, FencingToken, v1};
use billing_source::{BATCH_ROWS, InvoiceResult, MadeBy, Row, Stage, Written};
use billing_types::rule;
use futures::TryStreamExt;

use super::Source;
use super::error::SourceError;
use super::ledger::{InLedger, StatedInvoice, history, is_payment};
use super::lost::notice_restore;
use super::plan::{RowQuestion, RowStep, follows_readings, plan};
use super::state::SourceState;

/// The pause between two reads of the audit log.
pub const PAUSE: Duration = Duration::from_millis(500);
const LEASE_ID: &str = "billing-worker:write-back";
const AUDIT_RECORDS_PER_READ: u64 = 4_000;
/// With this many unwritten rows, the worker reads no further in the audit log.
const UNWRITTEN_MAX: usize = 10_000;
/// When the database has refused this many payments in a row, the worker stops charging.
const REFUSED_IN_A_ROW_MAX: usize = 20;
const FOREIGN_FENCE: &str =
    "cannot write its result: its fence is from another cluster; set it to 0";
/// Kinds of audit records that change nothing in a row.
const WITHOUT_RESULT: [&str; 7] = [
    "submitted",
    "acquired",
    "begun",
    "taken over",
    "object attached",
    "lease ended",
    "released",
];

/// When the ledger recorded each payment, in unix milliseconds. By invoice and reference.
type PaymentTimes = BTreeMap<(String, String), i64>;

/// Why the worker writes a result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteCause {
    /// The audit log has a new record about the invoice.
    Changed,
    /// An earlier write did not succeed.
    Unwritten,
    /// The worker has written the result, and the row does not show it.
    Vanished,
}

/// Follows the audit log, and writes the result of each changed invoice to its row.
pub struct WriteBack<'a> {
    source: &'a Source,
    state: RefCell<SourceState>,
    /// Rows that lacked their payment or failure in a scan.
    suspects: RefCell<BTreeSet<String>>,
    /// The next `catch_up` tries the unwritten rows again.
    retry_due: Cell<bool>,
    /// The write-back itself has added records to the audit log.
    has_more: Cell<bool>,
}

impl<'a> WriteBack<'a> {
    pub fn new(source: &'a Source, state: SourceState) -> Self {
        WriteBack {
            source,
            state: RefCell::new(state),
            suspects: RefCell::default(),
            retry_due: Cell::new(false),
            has_more: Cell::new(false),
        }
    }

    /// Returns the contents of the state file, which the scan shares.
    pub fn state(&self) -> &RefCell<SourceState> {
        &self.state
    }

    /// Notes a row that lacks its result, so that the next `catch_up` writes it. Ignores the row if
    /// too many are waiting. A later scan finds it again.
    pub fn suspect(&self, id: &str) {
        let mut suspects = self.suspects.borrow_mut();
        if suspects.len() + self.unwritten() < UNWRITTEN_MAX / 2 {
            suspects.insert(id.to_owned());
        }
    }

    /// Returns how many rows were locked or have refused their results.
    pub fn unwritten(&self) -> usize {
        self.state.borrow().unwritten.len()
    }

    /// Whether the database seems to refuse all payments: it has refused `REFUSED_IN_A_ROW_MAX` in
    /// a row, and a result is still unwritten.
    pub fn is_refused(&self) -> bool {
        self.state.borrow().refused_in_a_row >= REFUSED_IN_A_ROW_MAX && self.unwritten() > 0
    }

    /// Lets the next `catch_up` try the unwritten rows again.
    pub fn retry_unwritten(&self) {
        self.retry_due.set(true);
    }

    /// Writes all results up to the end of the audit log, and saves that position in the state
    /// file. Then tries the unwritten rows again if [`Self::retry_unwritten`] was called, and
    /// writes the rows that were passed to [`Self::suspect`]. On the way it checks for a restore of
    /// the database, and reports rows that differ to the ledger.
    ///
    /// Fails if `UNWRITTEN_MAX` rows are unwritten, or if the database seems to refuse all
    /// payments. Safe to cancel and to repeat.
    pub async fn catch_up(&self) -> Result<(), SourceError> {
        // The log already has the results that these rows lacked.
        let suspects = self.suspects.borrow().clone();
        while self.unwritten() < UNWRITTEN_MAX && self.follow_audit_log().await? {}
        let unwritten = self.state.borrow().unwritten.clone();
        if unwritten.len() < UNWRITTEN_MAX {
            // The position is at the end of the log, which a restore of the ledger may have cut.
            self.state.borrow_mut().audit_index_before = 0;
        }
        if self.retry_due.get() {
            self.write(&unwritten, WriteCause::Unwritten, PaymentTimes::new())
                .await?;
            self.retry_due.set(false);
        }
        if unwritten.len().max(self.unwritten()) >= UNWRITTEN_MAX {
            return Err(anyhow!("{UNWRITTEN_MAX} rows are locked or refuse their results").into());
        }
        self.write(
            &(&suspects - &unwritten),
            WriteCause::Vanished,
            PaymentTimes::new(),
        )
        .await?;
        self.suspects
            .borrow_mut()
            .retain(|id| !suspects.contains(id));
        if self.is_refused() {
            return Err(anyhow!(
                "the database has refused {REFUSED_IN_A_ROW_MAX} payments in a row"
            )
            .into());
        }
        Ok(())
    }

    /// Handles the next audit records. Returns whether there may be more.
    async fn follow_audit_log(&self) -> Result<bool, SourceError> {
        let from = self.state.borrow().audit_index;
        let mut records = pin!(
            self.source
                .client
                .read_audit_log(from, AUDIT_RECORDS_PER_READ)
        );
        if from > 0 {
            let first = records.try_next().await?;
            let mut state = self.state.borrow_mut();
            if first.is_none_or(|first| first.hash != state.audit_hash) {
                tracing::warn!(
                    "the audit log is not the one that this worker followed; reading it from its start"
                );
                state.audit_index = 0;
                return Ok(true);
            }
        }
        let mut ids = BTreeSet::new();
        let mut payments = PaymentTimes::new();
        let mut last = None;
        while let Some(record) = records.try_next().await? {
            payments.extend(payment_of(&record));
            if !WITHOUT_RESULT.contains(&&*record.what)
                && !["", LEASE_ID].contains(&&*record.invoice_id)
            {
                ids.insert(record.invoice_id);
            }
            last = Some((record.index, record.hash));
        }
        let Some((index, hash)) = last else {
            return Ok(false);
        };
        self.write(&ids, WriteCause::Changed, payments).await?;
        let mut state = self.state.borrow_mut();
        state.audit_index = index;
        state.audit_hash = hash;
        state.write(&self.source.state_file)?;
        Ok(self.has_more.take() || index + 1 >= from + AUDIT_RECORDS_PER_READ)
    }

    /// Writes the results of these invoices in batches, and updates the set of unwritten rows.
    async fn write(
        &self,
        ids: &BTreeSet<String>,
        cause: WriteCause,
        mut payments: PaymentTimes,
    ) -> Result<(), SourceError> {
        let source = self.source;
        let ids: Vec<_> = ids.iter().map(String::as_str).collect();
        for ids in ids.chunks(BATCH_ROWS) {
            source.check_admitted().await?;
            let rows = source.database.rows(ids).await?;
            notice_restore(source, &self.state).await?;
            let has_no_row = |id: &&str| rows.iter().all(|row| row.id != *id);
            let gone: Vec<_> = ids.iter().copied().filter(has_no_row).collect();
            self.report_gone(&gone, &payments).await?;
            let missed = if rows.is_empty() {
                Vec::new()
            } else {
                self.write_rows(rows, cause, &mut payments).await?
            };
            source.health.count_results(ids.len() - missed.len());
            let unwritten = &mut self.state.borrow_mut().unwritten;
            unwritten.retain(|id| ids.binary_search(&id.as_str()).is_err());
            unwritten.extend(missed);
        }
        // After new audit records, the caller saves the state together with its position.
        if cause != WriteCause::Changed && !ids.is_empty() {
            self.state.borrow().write(&source.state_file)?;
        }
        Ok(())
    }

    /// Logs each new payment whose invoice has no row. Ignores older payments, because the
    /// application may have archived their rows.
    async fn report_gone(&self, ids: &[&str], payments: &PaymentTimes) -> Result<(), SourceError> {
        let mut gone = Vec::new();
        for ((id, _), at_ms) in payments {
            let state = self.state.borrow();
            if *at_ms >= state.since_ms && !state.archives_paid_rows && ids.contains(&&**id) {
                gone.push(Row::missing(id));
            }
        }
        for planned in self.source.rows().plan_rows(gone).await? {
            if let RowStep::Ask(question) = &planned.step {
                self.source.health.ask(&planned.row.id, question);
            }
        }
        Ok(())
    }

    /// Writes the present result of each row's invoice, unless the plan forbids it. Returns the ids
    /// of the rows that must be tried again.
    async fn write_rows(
        &self,
        rows: Vec<Row>,
        cause: WriteCause,
        payments: &mut PaymentTimes,
    ) -> Result<Vec<String>, SourceError> {
        let source = self.source;
        let ids: Vec<_> = rows.iter().map(|row| &*row.id).collect();
        let (token, invoices) = self.read_under_lease(&ids).await?;
        let now_ms = source.client.env().clock.wall_ms();
        let mut results = Vec::new();
        let mut are_new = Vec::new();
        let mut setup = source.rows().setup;
        setup.may_change_ledger = false;
        setup.compares_books = false;
        let mut to_read_again = Vec::new();
        for (row, ledger) in rows.into_iter().zip(invoices) {
            let Some(recorded) = ledger.stated() else {
                continue;
            };
            let Some(mut result) = recorded.result(now_ms) else {
                continue;
            };
            result.struck = recorded.struck_in(&row);
            // Only our own payment leaves the row's other money as it is.
            let has_only_ours = recorded
                .facts
                .entries
                .iter()
                .all(|entry| entry.own && !entry.struck);
            let is_in_question = recorded
                .facts
                .books()
                .is_some_and(|books| books.differs || books.needs_total);
            if follows_readings(&setup, recorded) && (is_in_question || !has_only_ours) {
                self.skip_payments_in_row(recorded, &row, &mut result)
                    .await?;
                to_read_again.push(row.id.clone());
            }
            setup.was_written = cause == WriteCause::Vanished;
            let named = result.payment().map(|payment| payment.reference.clone());
            if let Some(reference) = named.filter(|_| !recorded.is_payment_named_in(&row)) {
                let key = (row.id.clone(), reference);
                if !payments.contains_key(&key) {
                    let records = history(&source.client, &row.id).await?;
                    payments.extend(records.iter().filter_map(payment_of));
                }
                let at_ms = payments.get(&key).copied();
                setup.was_written |= at_ms.unwrap_or(0) < self.state.borrow().since_ms;
                // An earlier release has stored no date.
                for payment in &mut result.payments {
                    payment.paid_at_s = payment.paid_at_s.or(at_ms.map(|ms| ms / 1_000));
                }
            }
            // The row was closed before it got this transfer, perhaps by another one.
            let may_be_twice = recorded.has_typed_money() && !row.owed && !setup.was_written;
            if may_be_twice && setup.lists_payments && !follows_readings(&setup, recorded) {
                to_read_again.push(row.id.clone());
            }
            match plan(&setup, &ledger, &row) {
                RowStep::NotOurs => {}
                RowStep::Ask(why) if why.bars_result() => source.health.ask(&row.id, &why),
                // The scan has read the row before its payment was written.
                RowStep::Nothing if cause == WriteCause::Vanished && !recorded.has_loss() => {}
                // The row was read before the lease, so this cluster has not granted its token.
                _ if row.fence >= Some(token) => source.health.report(&row.id, FOREIGN_FENCE),
                _ => {
                    // An older payment may have been booked under another mapping.
                    are_new.push(!setup.was_written || row.fence == Some(FencingToken(0)));
                    results.push((row, result));
                }
            }
        }
        let answers = source.database.write(token, &results).await?;
        let mut missed = Vec::new();
        let mut later = Vec::new();
        let mut differing = Vec::new();
        for (((row, result), answer), is_new) in results.iter().zip(&answers).zip(are_new) {
            let is_unbooked = is_new && matches!(answer, Written::Mismatch(_));
            if result.stage == Stage::Review || (result.stage == Stage::Paid && is_unbooked) {
                differing.push(&*row.id);
            }
            let mut state = self.state.borrow_mut();
            let is_paid = result.stage == Stage::Paid;
            if is_paid && matches!(answer, Written::Done | Written::Mismatch(_)) {
                state.refused_in_a_row = 0;
                state.last_payment = Some((row.id.clone(), token.0));
            }
            match answer {
                Written::Done | Written::Skipped => {}
                Written::Mismatch(why) => source.health.report(&row.id, why),
                Written::Later => later.push(&*row.id),
                Written::Refused(why) => {
                    let problem = format!("cannot write its result: {why}");
                    source.health.report(&row.id, problem);
                    if is_paid && cause != WriteCause::Unwritten {
                        state.refused_in_a_row += 1;
                    }
                    missed.push(row.id.clone());
                }
            }
        }
        differing.extend(to_read_again.iter().map(String::as_str));
        if rule!(RowChangesReported) {
            self.report_rows(&differing).await?;
        }
        if !later.is_empty() {
            for row in source.database.rows(&later).await? {
                if row.fence < Some(token) {
                    missed.push(row.id);
                } else if row.reference.is_some() {
                    // Another worker has written a newer result.
                    self.state.borrow_mut().last_payment = Some((row.id, token.0));
                }
            }
        }
        Ok(missed)
    }

    /// If the row asks for exactly our payments, or for those and the typed transfers, marks the rest
    /// as counted. The row then has it under other texts. For example, it has a transfer of 30 as
    /// "4711", and asks for our 50.
    async fn skip_payments_in_row(
        &self,
        invoice: &StatedInvoice,
        row: &Row,
        result: &mut InvoiceResult,
    ) -> Result<(), SourceError> {
        let (Stage::Paid, Ok(debt)) = (result.stage, &row.debt) else {
            return Ok(());
        };
        let mut listing = row.clone();
        self.source.database.add_counted(&mut listing).await?;
        let unbooked = invoice.unbooked_in(&listing);
        let lacks_only_ours = debt.amount.get() == unbooked.ours;
        let lacks_typed_too = debt.amount.get() == unbooked.ours + unbooked.typed;
        for payment in &mut result.payments {
            payment.is_counted |= match payment.made_by {
                MadeBy::Billingd => false,
                MadeBy::Operator => lacks_only_ours,
                MadeBy::OtherProgram => lacks_only_ours || lacks_typed_too,
            };
        }
        Ok(())
    }

    /// Tells the ledger about rows that have not taken a new payment, and about rows that may end
    /// a review.
    async fn report_rows(&self, ids: &[&str]) -> Result<(), SourceError> {
        let (plans, has_changed) = self.source.follow(ids).await?;
        // The new result of a changed invoice follows at once.
        self.has_more.set(has_changed || self.has_more.get());
        for planned in plans {
            if let RowStep::Ask(question) = &planned.step
                && (planned.row.owed || matches!(question, RowQuestion::Overpaid { .. }))
            {
                self.source.health.ask(&planned.row.id, question);
            }
        }
        Ok(())
    }

    /// Reads the invoices under the lease on [`LEASE_ID`], and returns them with its fencing token.
    async fn read_under_lease(
        &self,
        ids: &[&str],
    ) -> Result<(FencingToken, Vec<InLedger>), SourceError> {
        let Source {
            client, options, ..
        } = self.source;
        let terms = AcquireOptions::wait(options.session_ttl).ttl(options.session_ttl);
        let lease = client.acquire(LEASE_ID, &options.holder, terms).await?;
        let token = lease.token();
        let recorded = self.source.rows().read_ledger(ids).await?;
        self.source.check_admitted().await?;
        // The cluster's answer proves that the lease outlasted the reads. No clock is trusted.
        if !lease.release().await? {
            return Err(anyhow!("the lease on {LEASE_ID} ended early").into());
        }
        Ok((token, recorded))
    }
}

/// Returns the item for [`PaymentTimes`] if the record is that of a payment.
fn payment_of(record: &v1::AuditRecord) -> Option<((String, String), i64)> {
    let time = record.wall_time.filter(|_| is_payment(record))?;
    let at_ms = time.seconds * 1_000 + i64::from(time.nanos / 1_000_000);
    Some(((record.invoice_id.clone(), record.detail.clone()), at_ms))
}
