//! Compares the user's database with the ledger, as the third side beside the provider. Writes no
//! row.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use billing_client::Client;
use billing_gate::Gate;
use billing_source::{BATCH_ROWS, Row, RowState, Source};
use billing_types::{InvoiceId, InvoiceStatus};
use futures::TryStreamExt;

use super::audit::Restore;
use super::next_step::OperatorStep;
use super::report::Finding;
use super::report::FindingKind::{BookedOnly, NotBooked, OtherAmount, ReusedId, RowLost, Unknown};
use super::steps::Steps;
use crate::source::ledger::{InLedger, StatedInvoice};
use crate::source::plan::{RowQuestion, RowStep, has_booked_payment};
use crate::source::rows::{RowPlan, RowPlanner, submit};

/// How often a row that lacks its result is read during `--wait`.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// Returns the differences between the ledger and the database, and changes neither. Compares the
/// invoices in `paid`, the PENDING and FAILED ones, all due rows, and all rows that a worker has
/// marked as paid, that other money or a share has paid lately, or whose books differ. Workers get
/// `wait` to write the results that are missing.
pub async fn compare_rows(
    (client, gate, source): (&Client, &Gate, &Source),
    paid: BTreeSet<String>,
    wait: Duration,
    steps: &Steps,
) -> Result<Vec<Finding>> {
    steps.begin("comparing rows", None);
    let mut rows = RowPlanner::new(client, source, gate);
    rows.setup.may_change_ledger = false;
    let folder = std::env::temp_dir();
    let mut differing = paid;
    let mut note = |plans: Vec<RowPlan>| {
        for planned in plans {
            match finding(&planned, gate) {
                Some(_) => differing.insert(planned.row.id),
                None => differing.remove(&planned.row.id),
            };
            steps.advance();
        }
    };
    for mut batches in [
        source.due_rows(&folder).await?,
        source.paid_rows(&folder).await?,
    ] {
        while let Some(batch) = batches.next().await? {
            note(rows.plan_rows(batch).await?);
        }
    }
    for status in [InvoiceStatus::Pending, InvoiceStatus::Failed] {
        let mut pages = pin!(rows.plan_listed(status));
        while let Some(plans) = pages.try_next().await? {
            note(plans);
        }
    }
    let mut pages = pin!(rows.plan_paid_for_comparison());
    while let Some(plans) = pages.try_next().await? {
        note(plans);
    }
    // A charge between two reads looks like a difference, so each one is read again.
    let ids: Vec<_> = differing.into_iter().collect();
    let clock = &client.env().clock;
    let began = clock.monotonic();
    loop {
        let mut found = Vec::new();
        for ids in ids.chunks(BATCH_ROWS) {
            let plans = rows.plan_ids(ids).await?;
            found.extend(findings(client, gate, &plans).await?);
        }
        let may_follow = found
            .iter()
            .any(|finding| matches!(finding.kind, NotBooked | BookedOnly));
        if !may_follow || clock.monotonic().since(began) >= wait {
            return Ok(found);
        }
        clock.sleep(POLL_EVERY).await;
    }
}

/// Returns the difference between one invoice and its row, and changes neither.
pub async fn recheck_row(
    (client, gate, source): (&Client, &Gate, &Source),
    id: &InvoiceId,
) -> Result<Vec<Finding>> {
    let mut rows = RowPlanner::new(client, source, gate);
    rows.setup.may_change_ledger = false;
    let plans = rows.plan_ids(&[id.to_string()]).await?;
    findings(client, gate, &plans).await
}

/// Returns the findings of these plans. If a row is booked with a payment that the ledger has on
/// another invoice, a restore has lost a split, and `--fix` cannot record that.
async fn findings(client: &Client, gate: &Gate, plans: &[RowPlan]) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for planned in plans {
        let Some(mut found) = finding(planned, gate) else {
            continue;
        };
        if found.next_step == Some(OperatorStep::Fix)
            && let Some(reference) = lost_booking(planned)
        {
            let mut holders = pin!(client.find_invoices(reference, ""));
            if holders.try_next().await?.is_some() {
                let reference = reference.to_owned();
                found = found.advise(OperatorStep::CheckBooking { reference });
            }
        }
        findings.push(found);
    }
    Ok(findings)
}

/// Returns the payment that the row names, if its invoice has no record of that.
fn lost_booking(RowPlan { ledger, row, .. }: &RowPlan) -> Option<&str> {
    let reference = row.reference.as_deref()?;
    let is_known = ledger
        .stated()
        .is_some_and(|invoice| invoice.knows_payment(reference));
    (!is_known).then_some(reference)
}

/// Brings the ledger in step with the rows of the findings `NotBooked`, `RowLost` and
/// `OtherAmount`: the rows that are gone, lack their payment, or have other sums. No worker looks at the closed rows of paid invoices again, and
/// a restore of the database may have undone the booking.
pub async fn fix_rows(
    (client, gate, source): (&Client, &Gate, &Source),
    findings: &[Finding],
) -> Result<()> {
    let mut rows = RowPlanner::new(client, source, gate);
    rows.setup.was_written = true;
    let ids: Vec<_> = findings
        .iter()
        .filter(|finding| matches!(finding.kind, NotBooked | RowLost | OtherAmount))
        .filter_map(|finding| Some(finding.invoice_id.as_ref()?.as_str()))
        .collect();
    for ids in ids.chunks(BATCH_ROWS) {
        rows.follow(ids).await?;
    }
    Ok(())
}

/// Submits the due rows that were marked as failed after the backup, and that the restored ledger
/// lacks. A worker would take them for the failures of another ledger, and leave them alone.
/// Returns a finding for each submitted row.
pub async fn submit_lost_failures(
    client: &Client,
    source: &Source,
    restore: &Restore,
) -> Result<Vec<Finding>> {
    let mut batches = source.due_rows(&std::env::temp_dir()).await?;
    let mut fixed = Vec::new();
    while let Some(mut lost) = batches.next().await? {
        lost.retain(|row| {
            row.state == RowState::Failed
                && row
                    .fence
                    .is_some_and(|fence| fence.0 > restore.backup_token)
        });
        let mut plans = RowPlanner::without_books(client, source)
            .plan_rows(lost)
            .await?;
        plans.retain(|planned| planned.step == RowStep::Ask(RowQuestion::FailedElsewhere));
        let lost: Vec<_> = plans.into_iter().map(|planned| planned.row).collect();
        for id in submit(client, source, lost).await? {
            let detail = "submitted it again: it had failed after the backup".to_owned();
            let id = InvoiceId::new(&id).ok();
            fixed.push(Finding::new(Unknown, id, Vec::new(), detail));
        }
    }
    Ok(fixed)
}

/// Returns the finding that follows from a row's plan. `None`: the database has the invoice's money
/// right, even if its row is not charged. Workers list such a row: see [`RowQuestion::listing`].
fn finding(planned: &RowPlan, gate: &Gate) -> Option<Finding> {
    let RowPlan { ledger, row, step } = planned;
    let invoice = ledger.stated();
    let mut references = invoice.map(StatedInvoice::payment_ids).unwrap_or_default();
    if references.is_empty() {
        references.extend(row.reference.clone());
    }
    let is_paid = invoice.is_some_and(|invoice| invoice.has_status(InvoiceStatus::Paid));
    let found = |kind, detail: String, step| {
        let id = InvoiceId::new(&row.id).ok()?;
        Some(Finding::new(kind, Some(id), references.clone(), detail).advise(step))
    };
    let question = match step {
        RowStep::Ask(question) => question,
        // `on_paid` runs only once for a payment.
        RowStep::Book if is_paid && references.iter().any(|id| row.returns.contains_key(id)) => {
            let detail = "a returned payment counts again, but the row is open".to_owned();
            return found(NotBooked, detail, OperatorStep::BookPayment);
        }
        RowStep::Book
            if is_paid
                && references
                    .iter()
                    .any(|id| row.handled.contains(id) && !row.booked.contains(id)) =>
        {
            let detail = "the row was closed when its payment came, and is open again".to_owned();
            return found(NotBooked, detail, OperatorStep::BookPayment);
        }
        RowStep::Book if is_paid => {
            let debt = &invoice?.debt;
            let detail = format!("paid as an invoice of {debt}, but the row is open");
            return found(NotBooked, detail, OperatorStep::RunWorker);
        }
        RowStep::Book if row.state == RowState::Paid => &RowQuestion::LossNotInRow,
        // Other money has paid the invoice, so a worker has nothing to book.
        RowStep::Nothing if is_paid && row.owed && invoice?.has_differing_books() => {
            &RowQuestion::differs_although_paid(invoice?)
        }
        RowStep::Nothing if is_paid && names_only_lost_payment(invoice?, row) => {
            let lost = row.reference.as_ref()?;
            let detail =
                format!("the row is paid, but names {lost}, which has gone back or is void");
            return found(BookedOnly, detail, OperatorStep::ReplaceReference);
        }
        // A file without `on_paid` still returns the rows that an earlier ledger has paid.
        _ if matches!(ledger, InLedger::Nothing) && has_booked_payment(row) => {
            &RowQuestion::LedgerLacksPayment
        }
        _ => return None,
    };
    // Any other reference is that of a transfer, or the application's own.
    let lost = lost_booking(planned);
    let is_at_provider = match lost {
        Some(id) => gate.is_payment_id(id),
        None => references.iter().any(|id| gate.is_payment_id(id)),
    };
    let (kind, next_step) = match question {
        RowQuestion::OtherOwner | RowQuestion::OtherSource(_) => return None,
        _ if question.is_other_debt() && invoice?.has_attempt_or_entry() => {
            (ReusedId, OperatorStep::CorrectRow)
        }
        _ if *step == RowStep::Book => (BookedOnly, OperatorStep::RunWorker),
        RowQuestion::MayBeSubmitted(_) => (ReusedId, OperatorStep::IdentifyRow),
        RowQuestion::PaidRowGone(_) => (RowLost, OperatorStep::RestoreRow),
        RowQuestion::RowGone => (RowLost, OperatorStep::CancelInvoice),
        RowQuestion::ClosedWithoutPayment(_) => (NotBooked, OperatorStep::BookPayment),
        RowQuestion::VoidWithoutPayment(_) if invoice?.has_open_dispute() => {
            (NotBooked, OperatorStep::Wait)
        }
        RowQuestion::VoidWithoutPayment(_) => (NotBooked, OperatorStep::CheckVoidRow),
        RowQuestion::VoidWithPayment(_) => (NotBooked, OperatorStep::DecideVoidRow),
        // The ledger asks only after the attempt.
        RowQuestion::Raised(_) if invoice?.facts.open_attempt.is_some() => return None,
        RowQuestion::Raised(_) => {
            let mut finding = found(OtherAmount, question.to_string(), step_for_rise(invoice?))?;
            // The invoice's entries decide which checks come before the answer.
            if matches!(finding.next_step, Some(OperatorStep::Ledger { .. })) {
                finding.advice = Some(billing_explain::advice_for(&invoice?.facts));
            }
            return Some(finding);
        }
        RowQuestion::OpenAlthoughPaid => (NotBooked, OperatorStep::BookPayment),
        RowQuestion::DiffersAlthoughPaid(_) => (OtherAmount, OperatorStep::StateTotal),
        RowQuestion::SumsChanged => (OtherAmount, OperatorStep::Fix),
        RowQuestion::LossNotInRow => (BookedOnly, OperatorStep::ReopenRow),
        RowQuestion::CorrectionNotInRow(..) => {
            let facts = &invoice?.facts;
            let step = OperatorStep::AskForRest {
                due_minor: facts.sums().due,
                currency: facts.currency_code().to_owned(),
            };
            (BookedOnly, step)
        }
        RowQuestion::Rehearsal if has_booked_payment(row) => (BookedOnly, OperatorStep::ReopenRow),
        RowQuestion::LedgerLacksPayment if is_at_provider => (BookedOnly, OperatorStep::Fix),
        // A restore has lost the transfer, and perhaps the undo of that.
        RowQuestion::LedgerLacksPayment if lost.is_some() => {
            let reference = lost?.to_owned();
            (BookedOnly, OperatorStep::CheckBooking { reference })
        }
        RowQuestion::Overpaid { .. } | RowQuestion::PaymentLost(_) => {
            (NotBooked, OperatorStep::RunWorker)
        }
        _ if is_paid => (NotBooked, OperatorStep::RunWorker),
        _ => return None,
    };
    found(kind, question.to_string(), next_step)
}

/// Whether a worker has marked the row as paid with a payment that no longer counts, and will not
/// change that. With a list of bookings, the worker takes the payment out by itself, but not again
/// after a restore of the database. So it is enough that the query `payments` still returns it.
fn names_only_lost_payment(invoice: &StatedInvoice, row: &Row) -> bool {
    let has_its_line = row.reference.iter().any(|id| row.lines.contains(id));
    has_booked_payment(row)
        && (row.booked.is_empty() || has_its_line)
        && row.returns.is_empty()
        && row.names_any(&invoice.struck_in(row))
        && !invoice.is_payment_named_in(row)
}

/// Returns the ledger's step once a worker has reported the rise of this invoice's row.
fn step_for_rise(invoice: &StatedInvoice) -> OperatorStep {
    let facts = &invoice.facts;
    match (facts.rise(), facts.message().next_step.clone()) {
        (Some(_), Some(step)) => OperatorStep::Ledger {
            step,
            currency: facts.currency_code().to_owned(),
        },
        _ => OperatorStep::RunWorker,
    }
}
