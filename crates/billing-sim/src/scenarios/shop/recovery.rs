//! The shop's cluster loses all disks, and the operator follows docs/operate/backup.md.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{Client, v1::EntryKind};
use billing_core::AuditEvent;
use billing_worker::reconcile::OperatorStep;

use super::debt::Way;
use super::operator::{self, Request};
use super::state::{Shop, VISIT};
use crate::profile::DAY;
use crate::properties::broken;
use crate::scenarios::restore::{backup_length, lose_all, restore};
use crate::scenarios::steps::until_done;

/// Destroys the cluster and restores it from the backup. The workers start again at once, as under
/// systemd, and must change no invoice yet. The operator runs `recover`, repeats the lost
/// corrections and requests, and allows charges. Then the shop sends every debt again. The other
/// faults pause meanwhile.
///
/// `requests_kept`: how many of the operator's requests the backup is sure to contain. `in_haste`:
/// the operator repeats the transfers of invoices that billingd has collected, and their refunds,
/// only after charges have begun.
pub fn restore_cluster(
    shop: &mut Shop,
    backup: &[u8],
    requests_kept: usize,
    in_haste: bool,
) -> Result<()> {
    let fault_kinds = std::mem::take(&mut shop.fault_kinds);
    shop.end_faults()?;
    let kept = backup_length(backup)?;
    let kept_len = usize::try_from(kept)?;
    let is_known = |shop: &Shop| shop.world.records().len() >= kept_len;
    shop.wait_until("the backup is of what is known", is_known)?;
    shop.reconciliations
        .drain(..)
        .for_each(|reconciliation| reconciliation.abort());
    shop.application.hang_up();
    lose_all(shop.world)?;
    let lost = shop.world.records()[kept_len..]
        .iter()
        .flat_map(|seen| &seen.record.invoice);
    shop.lost.extend(lost.map(ToString::to_string));
    shop.mend_workers()?;
    shop.run_for(Duration::from_millis(200))?;
    shop.skip(DAY, false)?;

    restore(shop.world, backup, kept, 0)?;
    shop.wait_until("the ledger is restored", |shop| {
        shop.world.records().len() > kept_len && shop.world.current_leader().is_some()
    })?;
    shop.run_for(Duration::from_millis(500))?;
    shop.skip(DAY / 24, false)?;
    shop.run_for(VISIT)?;
    workers_have_waited(shop, kept_len)?;
    let mut requests = shop.operator.made.split_off(requests_kept);
    let has_splits = (requests.iter()).any(|(_, request)| {
        matches!(
            request,
            Request::Split { .. } | Request::DecideVoidRow { .. }
        )
    });
    let is_ready = recover(shop)? && !has_splits;
    repeat_corrections(shop)?;
    ensure!(is_ready || recover(shop)?, "recover does not get ready");
    let is_collected = |id: &str| {
        shop.payments
            .of(id)
            .any(|payment| payment.ours && payment.has_succeeded() && !payment.disputed)
    };
    let late: Vec<_> = requests
        .extract_if(.., |(id, request)| {
            let is_of_transfer = match request {
                Request::Record { kind, .. } => *kind == EntryKind::Transfer,
                Request::Refunded { payment, .. } => shop.payments.find(payment).is_none(),
                _ => false,
            };
            in_haste && is_collected(id) && is_of_transfer
        })
        .collect();
    repeat(shop, requests)?;
    let allow = async |client: Client| client.allow_charges("recovered").await;
    let job = (shop.world).start_as_operator(move |client| until_done(client, allow))?;
    shop.done("charges are allowed", job)?;
    for debt in 0..shop.debts.len() {
        shop.debts[debt].needs_call = shop.debts[debt].way == Way::Api;
        shop.state(debt)?;
    }
    if in_haste {
        shop.run_for(2 * VISIT)?;
    }
    repeat(shop, late)?;
    shop.fault_kinds = fault_kinds;
    Ok(())
}

/// States each debt that was corrected, or that a split or a move needs. The other debts can
/// wait.
fn repeat_corrections(shop: &mut Shop) -> Result<()> {
    for (nth, in_ledger) in shop.read_invoices()?.into_iter().enumerate() {
        // No worker reports the copy of a void row before charges are allowed, or once it is paid.
        let void = shop.debts[nth].sibling.map(|void| &shop.debts[void]);
        let has_moved_money =
            void.is_some_and(|void| void.was_reissued && void.moved.values().any(|sum| *sum > 0));
        if has_moved_money && in_ledger.is_none() {
            let mut invoice = shop.invoice(nth);
            invoice.amount_minor = shop.debts[nth].total.cast_signed();
            shop.ask(nth, Request::Submit(invoice));
        }
        let debt = &mut shop.debts[nth];
        debt.wanted = debt.accepted;
        if debt.accepted > 0 || debt.sibling.is_some() {
            shop.restate(nth, in_ledger.map_or(0, |state| state.revision))?;
        }
    }
    shop.wait_for_operator()?;
    shop.wait_until("the debts are stated", |shop| {
        !shop.application.is_stating()
    })
}

fn repeat(shop: &mut Shop, requests: Vec<(String, Request)>) -> Result<()> {
    use Request::{ForceRelease, ReportFromOtherTable, Retry, Submit};
    for (invoice, request) in requests {
        if !matches!(
            request,
            Retry | ForceRelease | Submit(_) | ReportFromOtherTable(_)
        ) {
            shop.operator.ask(&invoice, request);
        }
    }
    shop.wait_for_operator()
}

/// Since the restore, only the ledger's own time-outs have changed an invoice.
fn workers_have_waited(shop: &Shop, kept: usize) -> Result<()> {
    let by_worker = shop.world.records()[kept..]
        .iter()
        .map(|seen| &seen.record)
        .filter(|record| record.person_needed().is_none())
        .find(|record| {
            matches!(
                record.what,
                AuditEvent::Submitted { .. }
                    | AuditEvent::RowChanged { .. }
                    | AuditEvent::InvoiceCancelled { .. }
                    | AuditEvent::WithdrawalAsked { .. }
                    | AuditEvent::Requeued { .. }
                    | AuditEvent::Charged { .. }
                    | AuditEvent::EntryRecorded { .. }
                    | AuditEvent::ObjectCancelled { .. }
                    | AuditEvent::Postponed { .. }
            )
        });
    let Some(record) = by_worker else {
        return Ok(());
    };
    let invoice = record.invoice.as_ref().map(|id| id.as_str());
    let what = format!("{}, before charges were allowed", record.what);
    Err(broken("workers_wait_after_restore", invoice, what))
}

/// Runs `billing-worker recover` for each seller. False: it first needs a lost change of payer.
fn recover(shop: &mut Shop) -> Result<bool> {
    let mut is_ready = true;
    for seller in shop.sellers() {
        let gate = shop.operator.gate(&shop.debts, true)?;
        let source = shop.source("recover", seller);
        let job =
            (shop.world).start_as_operator(|client| operator::recover(client, gate, source))?;
        let recovery = shop.done("recover ends", job)??;
        operator::note_report(&shop.world.record, &recovery.report);
        let has_step = recovery
            .report
            .findings
            .iter()
            .flat_map(|finding| &finding.next_step)
            .any(|next_step| *next_step == OperatorStep::RepeatCorrection);
        ensure!(recovery.ready || has_step, "recover is stuck: {recovery}");
        is_ready &= recovery.ready;
    }
    Ok(is_ready)
}
