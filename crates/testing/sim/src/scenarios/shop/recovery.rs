//! The shop's cluster loses all disks, and the operator follows docs/stripe/backup.md.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use billing_client::Client;
use billing_client::v1::{EntryKind, InvoiceBalance, NextStepKind};
use billing_core::AuditEvent;
use billing_explain::choices::choices;
use billing_explain::facts::InvoiceFacts;
use billing_worker::reconcile::{Finding, OperatorStep};

use super::advice::InvoiceReview;
use super::books::Payment;
use super::debt::{Debt, Way};
use super::operator::{self, Request};
use super::state::Shop;
use crate::profile::DAY;
use crate::properties::broken;
use crate::scenarios::restore::{backup_length, lose_all, restore};
use crate::scenarios::steps::until_done;

/// Destroys the cluster and restores it from the backup. The workers start again at once, as under
/// systemd, and must change no invoice yet. The operator runs `recover`, repeats the lost
/// corrections and requests, and allows charges. Then the shop sends every debt again. Call it
/// without faults.
///
/// `requests_kept`: how many of the operator's requests the backup is sure to contain. `in_haste`:
/// the operator repeats the transfers of invoices that billingd has collected, and their refunds,
/// only after charges have begun. The operator also forgets the requests of which the provider
/// shows a sign, until billingd asks.
pub fn restore_cluster(
    shop: &mut Shop,
    backup: &[u8],
    requests_kept: usize,
    in_haste: bool,
) -> Result<()> {
    let kept = backup_length(backup)?;
    let kept_len = usize::try_from(kept)?;
    let is_known = |shop: &Shop| shop.world.records().len() >= kept_len;
    shop.wait_until("the backup is of what is known", is_known)?;
    shop.reconciliations
        .drain(..)
        .for_each(|reconciliation| reconciliation.abort());
    shop.application.hang_up();
    lose_all(shop.world)?;
    shop.observe()?;
    let signed = debts_with_signs(shop, kept_len);
    let lost = shop.world.records()[kept_len..]
        .iter()
        .flat_map(|seen| &seen.record.invoice);
    shop.lost.extend(lost.map(ToString::to_string));
    shop.note_restore();
    shop.mend_workers()?;
    shop.run_briefly()?;
    shop.skip(DAY)?;

    restore(shop.world, backup, kept, 0)?;
    shop.forget_lost_records();
    shop.workers.are_barred = true;
    shop.wait_until("the ledger is restored", |shop| {
        shop.world.records().len() > kept_len && shop.world.current_leader().is_some()
    })?;
    shop.run_briefly()?;
    shop.skip(DAY / 24)?;
    shop.work()?;
    workers_have_waited(shop, kept_len)?;
    let mut requests = shop.operator.made.split_off(requests_kept);
    let has_splits = requests.iter().any(|(_, request)| {
        matches!(
            request,
            Request::Split { .. } | Request::DecideVoidRow { .. }
        )
    });
    let mut findings = Vec::new();
    let is_ready = recover(shop, &mut findings)? && !has_splits;
    repeat_corrections(shop)?;
    ensure!(
        is_ready || recover(shop, &mut findings)?,
        "recover does not get ready"
    );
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
    let is_forgettable = |request: &Request| {
        matches!(
            request,
            Request::Record { .. } | Request::MarkPaid { .. } | Request::Cancel
        )
    };
    let forgotten: Vec<_> = requests
        .extract_if(.., |(id, request)| {
            in_haste && signed.contains(id) && is_forgettable(request)
        })
        .collect();
    repeat(shop, requests)?;
    check_bookings(shop, &findings)?;
    let started_before: Vec<_> = forgotten.iter().map(|(id, _)| started(shop, id)).collect();
    let allow = async |client: Client| client.allow_charges("recovered").await;
    let job = shop
        .world
        .start_as_operator(move |client| until_done(client, allow))?;
    shop.done("charges are allowed", job)?;
    shop.workers.are_barred = false;
    for debt in 0..shop.debts.len() {
        shop.debts[debt].needs_call = shop.debts[debt].way == Way::Api;
        shop.state(debt)?;
    }
    if in_haste {
        shop.work()?;
        shop.work()?;
    }
    repeat(shop, late)?;
    nothing_is_charged(shop, &forgotten, started_before)?;
    repeat(shop, forgotten)?;
    answer_lost_changes(shop)
}

/// Returns the debts for which the provider shows that the lost log has changed something:
/// billingd's newest PaymentIntent is cancelled, and the backup does not know that. Leaves out the
/// debts whose requests depend on each other, as a split or an undo does.
fn debts_with_signs(shop: &Shop, kept: usize) -> BTreeSet<String> {
    let is_lost = |intent: &str| {
        shop.world.records()[kept..].iter().any(|seen| {
            matches!(&seen.record.what, AuditEvent::ObjectCancelled { object } if object.as_str() == intent)
        })
    };
    let has_sign = |debt: &&Debt| {
        let newest = shop.payments.of(&debt.id).rfind(|payment| payment.ours);
        newest.is_some_and(|newest| is_lost(&newest.id))
    };
    shop.debts
        .iter()
        .filter(|debt| debt.sibling.is_none() && !debt.had_mistake)
        .filter(has_sign)
        .map(|debt| debt.id.clone())
        .collect()
}

/// The property `lost_changes_wait`: for days, billingd starts no payment for an invoice whose
/// request the operator has forgotten. `before`: the payments that each one had at the restore.
fn nothing_is_charged(
    shop: &mut Shop,
    forgotten: &[(String, Request)],
    before: Vec<usize>,
) -> Result<()> {
    if forgotten.is_empty() {
        return Ok(());
    }
    for _ in 0..2 {
        shop.skip(2 * DAY)?;
        shop.work()?;
    }
    for ((id, request), before) in forgotten.iter().zip(before) {
        if started(shop, id) > before {
            let what = format!("it was charged, although a restore has lost {request:?}");
            return Err(broken("lost_changes_wait", Some(id), what));
        }
    }
    shop.count("forgotten repeat", forgotten.len() as u64);
    Ok(())
}

/// Counts billingd's PaymentIntents for the invoice that have been confirmed.
fn started(shop: &Shop, invoice: &str) -> usize {
    let payments = shop.payments.of(invoice);
    payments
        .filter(|payment| payment.ours && payment.was_confirmed)
        .count()
}

/// Answers each invoice that asks about a lost change. The operator has repeated every request, and
/// the workers have read the rows.
fn answer_lost_changes(shop: &mut Shop) -> Result<()> {
    shop.wait_for_operator()?;
    let has_sign = |invoice: &InvoiceBalance| {
        let journal = invoice.journal.as_ref();
        journal.is_some_and(|journal| journal.lost_change.is_some())
    };
    if !shop.read_invoices()?.iter().flatten().any(has_sign) {
        return Ok(());
    }
    shop.work()?;
    for (debt, in_ledger) in shop.read_invoices()?.into_iter().enumerate() {
        let state = InvoiceFacts::from(in_ledger.unwrap_or_default());
        let mut review = InvoiceReview { shop, debt };
        if state.names_step(NextStepKind::CheckLostChange)
            && let Some(choice) = review.choose(choices(&state))?
        {
            review.take_choice(choice)?;
            shop.wait_for_operator()?;
            shop.debts[debt].needs_call = shop.debts[debt].way == Way::Api;
            shop.state(debt)?;
        }
    }
    Ok(())
}

/// States each debt that was corrected, or that a split or a move needs. The other debts can
/// wait.
fn repeat_corrections(shop: &mut Shop) -> Result<()> {
    for (nth, in_ledger) in shop.read_invoices()?.into_iter().enumerate() {
        // No worker reports the row that has got a share or a void row's money before charges are
        // allowed, or once it is paid.
        let debt = &shop.debts[nth];
        let giver = debt.sibling.map(|giver| &shop.debts[giver]);
        let has_moved_money = giver.is_some_and(|giver| giver.moved.values().any(|sum| *sum > 0));
        if has_moved_money && debt.way == Way::Row && in_ledger.is_none() {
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

/// Repeats the lost requests. The totals come last, and from today's books.
fn repeat(shop: &mut Shop, requests: Vec<(String, Request)>) -> Result<()> {
    use Request::{Confirm, ForceRelease, ReportFromOtherTable, Retry, StateTotal, Submit};
    let mut with_total = BTreeSet::new();
    let mut with_lower_share = BTreeSet::new();
    for (invoice, request) in requests {
        let debt = shop.debt_of(&invoice).context("an unknown invoice")?;
        match request {
            Retry | ForceRelease | Submit(_) | ReportFromOtherTable(_) => {}
            StateTotal { .. } => {
                with_total.insert(debt);
            }
            // More of the payment stays on this invoice than when it was confirmed, so billingd must
            // ask again.
            Confirm { .. } if with_lower_share.contains(&debt) => {}
            // `billingctl` refuses to confirm a transfer that the ledger lacks.
            Confirm { ref entry, .. } if shop.payments.find(entry).is_none() => {
                shop.wait_for_operator()?;
                if has_entry(shop.read_invoices()?[debt].as_ref(), entry) {
                    shop.ask(debt, request);
                }
            }
            request => {
                let moved = shop.debts[debt].moved.clone();
                let request = with_todays_share(shop, debt, request)?;
                if shop.debts[debt].moved != moved {
                    with_lower_share.insert(debt);
                }
                shop.ask(debt, request);
            }
        }
    }
    shop.wait_for_operator()?;
    for debt in with_total {
        InvoiceReview { shop, debt }.state_total_unasked()?;
    }
    shop.wait_for_operator()
}

/// Lowers a split to what the other invoice's own money leaves open, because the ledger refuses
/// more. For example, an invoice of 50 had got a share of 50, and its debit of 30 has succeeded
/// since.
fn with_todays_share(shop: &mut Shop, from: usize, mut request: Request) -> Result<Request> {
    let Request::Split {
        payment,
        to,
        amount,
    } = &mut request
    else {
        return Ok(request);
    };
    let other = shop.debt_of(to).context("an unknown invoice")?;
    let taker = &shop.debts[other];
    let transfers = taker
        .transfers
        .iter()
        .filter(|(id, _)| *id != payment && taker.booked.contains(*id))
        .map(|(_, amount)| *amount);
    let own: u64 = shop
        .payments
        .of(to)
        .map(Payment::kept)
        .chain(transfers)
        .sum();
    let open = shop.debts[other].total.saturating_sub(own);
    if own > 0 && open < *amount && shop.debts[from].moved.get(payment) == Some(amount) {
        *amount = open;
        shop.debts[from].moved.insert(payment.clone(), open);
        shop.debts[other].transfers.insert(payment.clone(), open);
    }
    Ok(request)
}

/// Checks each booking that `recover` has listed, unless a repeated request has brought its entry
/// back.
fn check_bookings(shop: &mut Shop, findings: &[Finding]) -> Result<()> {
    for finding in findings {
        let id = finding.invoice_id.as_ref().map(|id| id.as_str());
        let debt = shop
            .debts
            .iter()
            .position(|debt| Some(debt.id.as_str()) == id);
        if let Some(OperatorStep::CheckBooking { reference }) = &finding.next_step
            && let Some(debt) = debt
            && !has_entry(shop.read_invoices()?[debt].as_ref(), reference)
        {
            InvoiceReview { shop, debt }.check_booking(reference)?;
            shop.wait_for_operator()?;
        }
    }
    Ok(())
}

fn has_entry(invoice: Option<&InvoiceBalance>, id: &str) -> bool {
    let balance = invoice.and_then(|invoice| invoice.balance.as_ref());
    balance.is_some_and(|balance| balance.entries.iter().any(|entry| entry.entry_id == id))
}

/// Since the restore, only the ledger's own time-outs have changed an invoice.
fn workers_have_waited(shop: &Shop, kept: usize) -> Result<()> {
    let by_worker = shop.world.records()[kept..]
        .iter()
        .map(|seen| &seen.record)
        .filter(|record| record.person_needed().is_none() && record.decision().is_none())
        .filter(|record| record.noted_change().is_none())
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

/// Runs `billing-worker recover` for each seller, and replaces `findings` with its own. False: it
/// first needs a lost change of payer.
fn recover(shop: &mut Shop, findings: &mut Vec<Finding>) -> Result<bool> {
    findings.clear();
    let mut is_ready = true;
    for seller in shop.sellers() {
        let gate = shop.operator.gate(&shop.debts, true)?;
        let source = shop.source("recover", seller);
        let job = shop
            .world
            .start_as_operator(|client| operator::recover(client, gate, source))?;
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
        findings.extend(recovery.report.findings);
    }
    Ok(is_ready)
}
