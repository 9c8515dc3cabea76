//! After the faults, every invoice that workers charge becomes PAID, FAILED, CANCELLED or REVIEW.
//! An invoice may also wait for its next attempt after a retryable decline, because that can take
//! hours.

use billing_core::AuditEvent;

use super::{FinalState, Property, PropertyResult};
use crate::replay::{Replay, SeenRecord};

#[derive(Default)]
pub struct EveryInvoiceEnds;

impl Property for EveryInvoiceEnds {
    fn end(&mut self, end: &FinalState<'_>) -> PropertyResult {
        for invoice in end.invoices.keys() {
            if is_under_way(end.replay, end.records, invoice) {
                return Err((Some(invoice.clone()), "it has not ended".to_owned()));
            }
        }
        Ok(())
    }
}

/// Whether the invoice still needs work: it is not PAID, FAILED, CANCELLED or in REVIEW, and does
/// not just wait for a retry. Also true if no record mentions it yet.
pub fn is_under_way(replay: &Replay, records: &[SeenRecord], invoice: &str) -> bool {
    let closed = replay.invoice(invoice).is_some_and(|known| known.closed);
    !closed && !waits_for_its_next_try(replay, records, invoice)
}

/// Whether nothing is open and the last news about money was a result after which the invoice may
/// be tried again.
fn waits_for_its_next_try(replay: &Replay, records: &[SeenRecord], invoice: &str) -> bool {
    let known = replay.invoice(invoice);
    let idle = known.is_some_and(|known| known.attempt.is_none() && known.lease.is_none());
    let last = records.iter().rev().find_map(|seen| {
        let own = seen.is_of(invoice);
        let about_money = matches!(
            seen.record.what,
            AuditEvent::Begun
                | AuditEvent::Declined { .. }
                | AuditEvent::NotCharged { .. }
                | AuditEvent::Postponed { .. }
                | AuditEvent::LookedUpNone { .. }
                | AuditEvent::Charged { .. }
        );
        (own && about_money).then_some(&seen.record.what)
    });
    let retryable = matches!(
        last,
        Some(
            AuditEvent::Declined {
                retryable: true,
                proven: true,
                ..
            } | AuditEvent::NotCharged {
                retry_in: Some(_),
                proven: true,
                ..
            } | AuditEvent::Postponed { .. }
                | AuditEvent::LookedUpNone { counts: true }
        )
    );
    idle && retryable
}
