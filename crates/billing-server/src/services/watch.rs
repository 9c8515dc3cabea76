//! WatchLeases: sends which leases were granted and ended, from an index on, as this node applies
//! them. It reads the replicated audit log, whose indexes are the same on every node, so a client
//! can continue at any node.
//!
//! A watch keeps no queue: it reads more records when the client has taken the last ones. It ends
//! when the client has fallen too far behind, and when no majority answers this node any more,
//! since silence would then prove nothing.

use std::time::Duration;

use billing_core::{
    AuditRecord, InvoiceId, LeaseEvent, LeaseEventKind, LeaseEvents, OutOfBounds, Rejection,
};
use billing_env::MonoTime;
use billing_proto::convert::value_or_none;
use billing_proto::{status, v1};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::backend::Backend;
use super::failures::{disk_failed, out_of_bounds};

pub type Events = BoxStream<v1::WatchLeasesResponse>;

/// Records that one read of the ledger looks at.
const RECORDS_PER_READ: usize = 256;
/// Shortest time between two reads of a watch that is up to date. Under load one read then covers
/// many log entries.
const CHECK_EVERY: Duration = Duration::from_millis(10);
/// After this many records, or this long, without an event, the client is sent the index that the
/// watch has reached.
const PROGRESS_RECORDS: u64 = 1_000;
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Answers WatchLeases with a stream of lease events. The first message names the index from which
/// the watch begins, so that a client whose stream breaks at once can continue.
pub async fn serve(
    backend: &Backend,
    request: Request<v1::WatchLeasesRequest>,
) -> Result<Response<Events>, Status> {
    let request = request.into_inner();
    let invoice = value_or_none(&request.invoice_id, InvoiceId::new).map_err(out_of_bounds)?;
    let permit = backend.watchers.admit()?;
    // Subscribed before the read below, so that no applied entry is missed.
    let applied = backend.node.applied();
    // The read is linearizable: a new watch begins after every change that was acknowledged before
    // this call, and an index above `newest` exists on no node.
    let newest = backend
        .read(false, |ledger| ledger.audit_last_index())
        .await?
        .value;
    let next = match request.from_index {
        0 => newest + 1,
        from if from > newest + 1 => {
            return Err(out_of_bounds(OutOfBounds::new(
                "from_index",
                "at most one above the newest record: it is of another ledger, or of one before a restore",
            )));
        }
        from => from,
    };
    let mut watch = Watch {
        backend: backend.clone(),
        invoice,
        next,
        reported: next,
        reported_at: backend.watchers.clock.monotonic(),
        read_at: None,
        applied,
        _permit: permit,
    };
    // When the first record is already purged, the call itself is refused.
    let first = watch.read().await?;
    let mut begun = vec![progress(next)];
    begun.extend(watch.take(first));
    let parts = stream::try_unfold(watch, |mut watch| async move {
        let parts = watch.parts().await?;
        Ok::<_, Status>(Some((parts, watch)))
    });
    let messages = stream::iter([Ok(begun)])
        .chain(parts)
        .map_ok(|parts| stream::iter(parts.into_iter().map(Ok)))
        .try_flatten();
    Ok(Response::new(Box::pin(messages)))
}

struct Watch {
    backend: Backend,
    /// `None`: events of all invoices.
    invoice: Option<InvoiceId>,
    /// The index of the next record to read.
    next: u64,
    /// The `next` of the last message to the client.
    reported: u64,
    reported_at: MonoTime,
    read_at: Option<MonoTime>,
    applied: watch::Receiver<Option<u64>>,
    _permit: OwnedSemaphorePermit,
}

impl Watch {
    /// The next messages, at least one, or the error that ends the watch.
    async fn parts(&mut self) -> Result<Vec<v1::WatchLeasesResponse>, Status> {
        let stopping = self.backend.stopping();
        let node = self.backend.node.clone();
        tokio::select! {
            biased;
            () = stopping => Err(status::not_applied(
                "this node shuts down: watch on at another one, from the next index",
            )),
            parts = self.next_parts() => parts,
            why = node.cut_off() => Err(status::not_applied(why)),
        }
    }

    async fn next_parts(&mut self) -> Result<Vec<v1::WatchLeasesResponse>, Status> {
        loop {
            // Before the read, so that entries applied after it wake the wait below.
            self.applied.mark_unchanged();
            let page = self.read().await?;
            let caught_up = page.next_index == self.next;
            let parts = self.take(page);
            if !parts.is_empty() {
                return Ok(parts);
            }
            if !caught_up {
                tokio::task::yield_now().await;
                continue;
            }
            let clock = self.backend.watchers.clock.clone();
            let silent = clock.monotonic().since(self.reported_at);
            if let Some(patience) = PROGRESS_EVERY.checked_sub(silent) {
                tokio::select! {
                    biased;
                    changed = self.applied.changed() => {
                        if changed.is_err() {
                            return Err(status::not_applied("this node ends"));
                        }
                        let since = self.read_at.map(|at| clock.monotonic().since(at));
                        let early = since.and_then(|since| CHECK_EVERY.checked_sub(since));
                        clock.sleep(early.unwrap_or_default()).await;
                        continue;
                    }
                    () = clock.sleep(patience) => {}
                }
            }
            // This linearizable read fails when no majority answers this node. Without it, a client
            // could not tell a cut-off node from a cluster in which nothing happens.
            self.backend.read(false, |_| ()).await?;
            let page = self.read().await?;
            let mut parts = self.take(page);
            if parts.is_empty() {
                parts.push(self.progress());
            }
            return Ok(parts);
        }
    }

    /// Reads the next records, from memory or else from the archive. Fails with IndexPurged when
    /// the client has fallen too far behind.
    async fn read(&mut self) -> Result<LeaseEvents, Status> {
        let next = self.next;
        let lag_max = self.backend.watchers.lag_max;
        self.read_at = Some(self.backend.watchers.clock.monotonic());
        let page = self
            .backend
            .read(true, move |ledger| {
                let newest = ledger.audit_last_index();
                check_lag(next, newest, lag_max)?;
                Ok(ledger.lease_events(next, RECORDS_PER_READ))
            })
            .await?;
        match page.value.map_err(|refused| status::refused(&refused))? {
            Ok(events) => Ok(events),
            Err(not_in_memory) => {
                let archived = self.read_archived().await?;
                archived.ok_or_else(|| status::refused(&not_in_memory))
            }
        }
    }

    /// Reads the next records up to the end of their archived chunk. `None`: the archive lacks the
    /// next record, so events would be missing.
    async fn read_archived(&self) -> Result<Option<LeaseEvents>, Status> {
        let chunk = self.backend.node.archivist().audit(self.next).await;
        let Some((_, records)) = chunk.map_err(disk_failed)? else {
            return Ok(None);
        };
        if records.first().map(|first| first.index) != Some(self.next) {
            return Ok(None);
        }
        Ok(Some(LeaseEvents {
            events: records
                .iter()
                .filter_map(AuditRecord::lease_event)
                .collect(),
            next_index: self.next + records.len() as u64,
            oldest_index: self.next,
        }))
    }

    /// Turns a page of records into messages for the client.
    fn take(&mut self, page: LeaseEvents) -> Vec<v1::WatchLeasesResponse> {
        self.next = page.next_index;
        let mut parts: Vec<v1::WatchLeasesResponse> = page
            .events
            .into_iter()
            .filter(|event| {
                self.invoice
                    .as_ref()
                    .is_none_or(|invoice| *invoice == event.invoice)
            })
            .map(event_message)
            .collect();
        if !parts.is_empty() {
            self.note_reported();
        } else if self.next - self.reported >= PROGRESS_RECORDS {
            parts.push(self.progress());
        }
        parts
    }

    fn progress(&mut self) -> v1::WatchLeasesResponse {
        self.note_reported();
        progress(self.next)
    }

    fn note_reported(&mut self) {
        self.reported = self.next;
        self.reported_at = self.backend.watchers.clock.monotonic();
    }
}

/// Refuses a watcher that is more than `lag_max` records behind: the audit log is not kept for slow
/// clients.
fn check_lag(next: u64, newest: u64, lag_max: u64) -> Result<(), Rejection> {
    let oldest = (newest + 1).saturating_sub(lag_max);
    if next < oldest {
        return Err(Rejection::IndexPurged {
            requested: next,
            oldest,
        });
    }
    Ok(())
}

fn progress(next_index: u64) -> v1::WatchLeasesResponse {
    v1::WatchLeasesResponse {
        part: Some(v1::watch_leases_response::Part::Progress(
            v1::WatchProgress { next_index },
        )),
    }
}

fn event_message(event: LeaseEvent) -> v1::WatchLeasesResponse {
    let kind = match event.kind {
        LeaseEventKind::Granted => v1::LeaseEventKind::Granted,
        LeaseEventKind::Ended => v1::LeaseEventKind::Ended,
    };
    let event = v1::LeaseEvent {
        index: event.index,
        kind: kind.into(),
        invoice_id: event.invoice.to_string(),
        token: event.token.0,
        holder: event.holder.to_string(),
        cluster_time_ms: event.at.0,
        what: event.what.to_owned(),
    };
    v1::WatchLeasesResponse {
        part: Some(v1::watch_leases_response::Part::Event(event)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watcher_may_lag_by_the_bound_and_no_more() {
        assert_eq!(check_lag(1, 0, 10), Ok(()), "the log is empty");
        assert_eq!(check_lag(1, 10, 10), Ok(()));
        assert_eq!(
            check_lag(1, 11, 10),
            Err(Rejection::IndexPurged {
                requested: 1,
                oldest: 2
            })
        );
        assert_eq!(check_lag(12, 11, 10), Ok(()), "up to date");
    }
}
