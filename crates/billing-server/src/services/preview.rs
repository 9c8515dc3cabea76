//! PreviewChange. Applies a command to a copy of the ledger, so a preview has no rules of its own.
//! Proposes nothing and stores nothing.

use std::collections::BTreeSet;

use billing_core::{Actor, Command, Ledger, OutOfBounds, Stamp, WithRecords};
use billing_proto::v1::preview_change_request::Change;
use billing_proto::{balance, debt, status, v1};
use tonic::Status;

use super::backend::Backend;
use super::caller::Caller;
use super::commands::LedgerRequest;
use super::failures::{disk_failed, out_of_bounds};

/// Answers PreviewChange with the effect that a command would have. Changes nothing. Refuses a
/// clerk's command that needs a stronger role, as the real call does.
pub async fn preview_change(
    backend: &Backend,
    caller: &Caller,
    request: v1::PreviewChangeRequest,
) -> Result<v1::PreviewChangeResponse, Status> {
    let wanted = request.read.unwrap_or_default();
    let ids = balance::invoice_ids(&wanted).map_err(out_of_bounds)?;
    let command = command(request.change, &|| backend.draw_id()).map_err(out_of_bounds)?;
    if let Some(name) = billing_rpc::stricter_name(&command) {
        caller.permit(name)?;
    }
    let mut command = caller.limit_checked_news(command);
    let read = backend.read(wanted.stale_ok, Ledger::clone).await?;
    let mut copy = read.value;
    let applied_index = read.applied_index;

    let mut numbers: BTreeSet<_> = copy.records_needed(&command).collect();
    numbers.extend(ids.iter().filter_map(|id| copy.archived_number(id)));
    let mut stored = Vec::new();
    if !numbers.is_empty() {
        let records = backend
            .node
            .peer_archives()
            .records(numbers)
            .await
            .map_err(disk_failed)?;
        stored.extend(
            records
                .iter()
                .map(|record| (record.number, record.record.clone())),
        );
        command = Command::WithRecords(Box::new(WithRecords { records, command }));
    }
    let show = |ledger: &Ledger, stored: &[(u64, Vec<u8>)]| {
        ids.iter()
            .filter_map(|id| {
                ledger.invoice_view(id).or_else(|| {
                    let number = ledger.archived_number(id)?;
                    ledger.archived_view(&stored.iter().find(|row| row.0 == number)?.1)
                })
            })
            .map(|view| balance::to_wire(view, applied_index))
            .collect::<Vec<_>>()
    };

    let mut response = v1::PreviewChangeResponse {
        before: show(&copy, &stored),
        ..Default::default()
    };
    let stamp = Stamp {
        base: copy.now(),
        wall: copy.wall(),
        ..Stamp::default()
    };
    let applied = copy.apply(stamp, &[(Actor::ledger(), command)]);
    if let Some(Err(rejection)) = applied.results.first() {
        return Err(status::refused(rejection));
    }
    // The same log entry can archive the invoice that it has settled.
    let archived = applied.archived.into_iter();
    stored.extend(archived.map(|invoice| (invoice.number, invoice.record)));
    response.after = show(&copy, &stored);
    Ok(response)
}

/// Reads the request as its own call does.
fn command(change: Option<Change>, draw_id: &dyn Fn() -> [u8; 16]) -> Result<Command, OutOfBounds> {
    match change {
        Some(Change::RecordEntry(request)) => request.command(draw_id),
        Some(Change::ResolveCharge(request)) => request.command(draw_id),
        Some(Change::StrikePayment(request)) => request.command(draw_id),
        Some(Change::SplitPayment(request)) => request.command(draw_id),
        Some(Change::CancelInvoice(request)) => request.command(draw_id),
        Some(Change::WithdrawInvoice(request)) => request.command(draw_id),
        Some(Change::RequeueInvoice(request)) => request.command(draw_id),
        Some(Change::RetryInvoice(request)) => request.command(draw_id),
        Some(Change::RetryWithDefaultMethod(request)) => request.command(draw_id),
        Some(Change::ForceRelease(request)) => request.command(draw_id),
        Some(Change::Act(request)) => request.command(draw_id),
        Some(Change::ReportPayment(request)) => request.command(draw_id),
        Some(Change::StateDebts(request)) => only(debt::statements(request)?),
        Some(Change::ReportRows(request)) => only(balance::rows(request)?),
        _ => Err(OutOfBounds::new("change", "set")),
    }
}

fn only<T>(
    mut items: impl Iterator<Item = (String, Result<T, OutOfBounds>)>,
) -> Result<T, OutOfBounds> {
    match (items.next(), items.next()) {
        (Some((_, item)), None) => item,
        _ => Err(OutOfBounds::new("change", "one statement or row")),
    }
}
