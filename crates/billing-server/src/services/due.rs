//! Answers GetDueInvoices, and lets its caller wait for the first invoice.

use std::time::Duration;

use billing_core::due_queue::DueRequest;
use billing_core::limits::{PAGE_MAX, TEXT_BYTES_MAX};
use billing_core::{InvoiceId, OutOfBounds, ProviderId};
use billing_proto::{status, v1};
use tonic::Status;

use super::failures::{call_failed, out_of_bounds};
use super::state::Services;

/// The callers that may wait at one node. A further one gets RESOURCE_EXHAUSTED.
pub const DUE_WAITERS_MAX: usize = 1_024;
const WAIT_MS_MAX: u64 = 60_000;
const LIMIT_DEFAULT: usize = 100;
/// The pause before a waiting caller asks again. Under load, one question then covers many log entries.
const ASK_EVERY: Duration = Duration::from_millis(50);

pub async fn due_invoices(
    services: &Services,
    request: v1::GetDueInvoicesRequest,
) -> Result<Vec<InvoiceId>, Status> {
    let (request, wait) = request_and_wait(request).map_err(out_of_bounds)?;
    let node = &services.backend.node;
    // Subscribed before the first question, so that no applied entry is missed.
    let mut applied = node.applied();
    let mut due = node.take_due(&request).await.map_err(call_failed)?;
    if wait.is_zero() || !due.ids.is_empty() {
        return Ok(due.ids);
    }

    let full = |_| status::queue_full("callers that wait for due invoices", DUE_WAITERS_MAX);
    let _permit = services.due_waiters.try_acquire().map_err(full)?;
    let mut time_up = node.sleep(wait);
    let stops = || status::not_applied("this node shuts down: ask another one");
    while due.ids.is_empty() {
        tokio::select! {
            biased;
            () = services.backend.stopping() => return Err(stops()),
            why = node.cut_off() => return Err(status::not_applied(why)),
            () = &mut time_up => break,
            changed = applied.changed() => changed.map_err(|_| stops())?,
            () = node.sleep(Duration::from_millis(due.quiet_ms).min(wait)) => {}
        }
        node.sleep(ASK_EVERY).await;
        applied.mark_unchanged();
        due = node.take_due(&request).await.map_err(call_failed)?;
    }
    Ok(due.ids)
}

fn request_and_wait(
    request: v1::GetDueInvoicesRequest,
) -> Result<(DueRequest, Duration), OutOfBounds> {
    let limit = match request.limit as usize {
        0 => LIMIT_DEFAULT,
        limit @ ..=PAGE_MAX => limit,
        _ => return Err(OutOfBounds::new("limit", "at most 1000")),
    };
    if request.wait_ms > WAIT_MS_MAX {
        return Err(OutOfBounds::new("wait_ms", "at most 60000"));
    }
    if request.prefix.len() > TEXT_BYTES_MAX {
        return Err(OutOfBounds::new("prefix", "at most 128 bytes"));
    }
    let provider = (!request.provider.is_empty()).then(|| ProviderId::new(&request.provider));
    let wanted = DueRequest {
        provider: provider.transpose()?,
        prefix: request.prefix,
        limit,
    };
    Ok((wanted, Duration::from_millis(request.wait_ms)))
}
