//! Notices that the database has lost paid rows, in a restore or a failover. The application may
//! then create their debts again under new ids, and the customer would pay twice. A *lost payment*
//! is one that the ledger has, and whose row is gone or is another debt now.

use std::cell::RefCell;
use std::collections::BTreeMap;

use anyhow::anyhow;
use billing_client::v1;
use billing_client::{AcquireOptions, Failure, FencingToken};
use billing_explain::prose::REPEAT_REASON;
use billing_source::{BATCH_ROWS, Config, Debt};
use billing_types::StopReason;
use futures::TryStreamExt;

use super::Source;
use super::error::SourceError;
use super::ledger::is_payment;
use super::plan::{RowQuestion, RowStep};
use super::released::was_stopped_as_repeat;
use super::rows::RowPlan;
use super::state::SourceState;

const AUDIT_RECORDS_PER_READ: u64 = 4_000;
/// With more lost rows, the worker charges nothing.
const LOST_MAX: usize = 10_000;

/// The lost payments for which no new row has appeared yet.
pub struct LostPayments<'a> {
    source: &'a Source,
    state: &'a RefCell<SourceState>,
    /// The ids of their invoices.
    by_debt: BTreeMap<Debt, Vec<String>>,
}

impl<'a> LostPayments<'a> {
    /// Checks for a restore of the database, and then reads the debts of all lost payments. Forgets
    /// those whose rows are back.
    pub async fn read(
        source: &'a Source,
        state: &'a RefCell<SourceState>,
    ) -> Result<Self, SourceError> {
        notice_restore(source, state).await?;
        let ids: Vec<_> = state.borrow().lost.iter().cloned().collect();
        let mut by_debt = BTreeMap::<_, Vec<_>>::new();
        for ids in ids.chunks(BATCH_ROWS) {
            for planned in source.rows().plan_ids(ids).await? {
                match lost_debt(&planned) {
                    Some(debt) => by_debt.entry(debt).or_default().push(planned.row.id),
                    None => drop(state.borrow_mut().lost.remove(&planned.row.id)),
                }
            }
        }
        Ok(LostPayments {
            source,
            state,
            by_debt,
        })
    }

    /// Cancels the invoice of a row without attempts if `debt` has the customer, amount and
    /// currency of a lost payment. Submits the row first if needed, logs the problem, and removes
    /// the lost payment from the state file. Returns whether the row must not be charged now.
    ///
    /// For example, row 4 was paid with 80 and is lost, so a new row 34 for 80 may be the same
    /// debt. Each lost payment stops one row. The worker does not cancel that row again after an
    /// operator has requeued it.
    pub async fn stop_repeat(
        &mut self,
        planned: &RowPlan,
        debt: &Debt,
    ) -> Result<bool, SourceError> {
        let source = self.source;
        let id = &*planned.row.id;
        let known = planned.ledger.stated();
        let is_new = known.is_none_or(|invoice| invoice.facts.attempts == 0);
        let Some(lost) = self
            .by_debt
            .get_mut(debt)
            .filter(|_| is_new)
            .and_then(Vec::pop)
        else {
            return Ok(false);
        };
        let is_decided = match known {
            Some(known) if known.facts.stop_reason == Some(StopReason::RowRepeated) => true,
            Some(known) => {
                known.predates_0_4() && was_stopped_as_repeat(&source.client, id).await?
            }
            None => false,
        };
        if !is_decided {
            let reason = format!("{REPEAT_REASON}: {lost}");
            match self.submit_cancelled(id, &planned.step, &reason).await {
                // Another worker has the lease. The next scan looks again.
                Err(Failure::Rejected(_)) => return Ok(true),
                cancelled => cancelled?,
            }
            source.health.ask(id, &RowQuestion::MayRepeat(reason));
        }
        let mut state = self.state.borrow_mut();
        state.lost.remove(&lost);
        state.write(&source.state_file)?;
        Ok(!is_decided)
    }

    /// Submits the row if `step` is its report, and cancels the invoice before a worker can claim
    /// it.
    async fn submit_cancelled(
        &self,
        id: &str,
        step: &RowStep,
        reason: &str,
    ) -> Result<(), Failure> {
        let Source {
            client, options, ..
        } = self.source;
        // The lease keeps every worker from claiming the invoice in between.
        let terms = AcquireOptions::default().ttl(options.session_ttl);
        let lease = client.acquire(id, &options.holder, terms).await?;
        if let RowStep::Report(report) = step {
            let name = self.source.database.source_name();
            client.report_rows(name, vec![report.clone()]).await?;
        }
        let request = v1::CancelDebtRequest::new(id, reason, v1::StopReason::RowRepeated);
        client.cancel_debt(request).await?;
        lease.release().await.map(drop)
    }
}

/// Checks that the database still has the last payment that this worker wrote. If not, searches for
/// all lost payments, logs them, and records them in the state file.
///
/// If the results are columns of the user's table, and it has no paid row left, the worker assumes
/// instead that the application archives paid rows. Fails if more than `LOST_MAX` payments are
/// lost.
///
/// Call it before each write of results, because that write replaces the payment to check.
pub async fn notice_restore(
    source: &Source,
    state: &RefCell<SourceState>,
) -> Result<(), SourceError> {
    let Some((id, token)) = state.borrow().last_payment.clone() else {
        return Ok(());
    };
    let row = source.database.rows(&[&id]).await?.pop();
    let is_archived = row.is_none() && state.borrow().archives_paid_rows;
    if is_archived || row.iter().any(|row| row.fence >= Some(FencingToken(token))) {
        return Ok(());
    }
    let audit_index = state
        .borrow()
        .audit_index
        .max(state.borrow().audit_index_before);
    let (lost, has_paid_rows) = search_backwards(source, audit_index).await?;
    let mut state = state.borrow_mut();
    // Result columns leave the table with their row. billingd's own tables keep theirs.
    if !has_paid_rows && row.is_none() && matches!(source.database.config(), Config::Columns(_)) {
        tracing::warn!(
            "the table has no paid row left; the worker assumes that the application removes them"
        );
        state.archives_paid_rows = true;
    } else {
        tracing::warn!(
            "the database has lost the result of row {id:?}, as after a restore; `billing-worker reconcile --since 30d --source FILE` lists all differences"
        );
        if state.lost.len() + lost.len() > LOST_MAX {
            return Err(SourceError::Other(anyhow!(
                "the database has lost more than {LOST_MAX} paid rows: repair it, then delete {}",
                source.state_file.display()
            )));
        }
        for (id, debt) in lost {
            let problem =
                format!("the ledger has received {debt} for it, but the database has lost the row");
            source.health.report(&id, &problem);
            state.lost.insert(id);
        }
    }
    state
        .last_payment
        .take_if(|last_payment| *last_payment == (id, token));
    Ok(state.write(&source.state_file)?)
}

/// Returns the lost payments up to the audit record `last`, and whether any paid invoice that it
/// has looked at still has a row. A restore loses the newest payments, so the search ends when the
/// database shows an older one.
async fn search_backwards(
    source: &Source,
    mut last: u64,
) -> Result<(BTreeMap<String, Debt>, bool), SourceError> {
    let mut lost = BTreeMap::new();
    let mut has_paid_rows = false;
    while last > 0 && lost.len() <= LOST_MAX {
        let first = last.saturating_sub(AUDIT_RECORDS_PER_READ) + 1;
        let records: Vec<_> = source
            .client
            .read_audit_log(first, last - first + 1)
            .try_collect()
            .await?;
        let ids: Vec<_> = records
            .iter()
            .filter(|record| record.index <= last && is_payment(record))
            .map(|record| &*record.invoice_id)
            .collect();
        let mut has_survived = false;
        for batch in ids.chunks(BATCH_ROWS) {
            for planned in source.rows().plan_ids(batch).await? {
                let row = &planned.row;
                has_survived |= row.id == ids[0] && row.fence.is_some() && row.reference.is_some();
                // A row whose payment was struck has a fence and no reference.
                has_paid_rows |=
                    row.reference.is_some() || (row.fence.is_none() && !row.has_no_trace());
                lost.extend(lost_debt(&planned).map(|debt| (row.id.clone(), debt)));
            }
        }
        if has_survived || records.first().is_some_and(|record| record.index > first) {
            break;
        }
        last = first - 1;
    }
    Ok((lost, has_paid_rows))
}

/// Returns the debt of a paid invoice if its row is gone, or is another debt now.
fn lost_debt(RowPlan { ledger, row, step }: &RowPlan) -> Option<Debt> {
    let paid = ledger
        .stated()
        .filter(|invoice| !invoice.facts.payments.is_empty())?;
    let is_other = |debt: &Debt| *debt != paid.debt_with_amount(paid.row_open);
    let is_lost = match step {
        RowStep::NotOurs => false,
        RowStep::Ask(question) if question.is_other_debt() => true,
        _ => row.has_no_trace() || (!row.owed && row.debt.iter().any(is_other)),
    };
    // A new row is compared by its open amount.
    let debt = match paid.facts.row_total() {
        Some(_) => paid.debt_with_amount(paid.row_open),
        None => paid.debt.clone(),
    };
    (is_lost && !paid.is_payment_named_in(row)).then_some(debt)
}
