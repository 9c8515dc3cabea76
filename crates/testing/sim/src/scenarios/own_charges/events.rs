//! Counts the events that the runs must contain, because a run without them proves little.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use billing_core::{AuditEvent, FencingToken};
use parking_lot::Mutex;

use super::holders::is_of_lock;
use crate::record::RunRecord;
use crate::replay::SeenRecord;

macro_rules! events {
    ($($(#[$doc:meta])+ $group:ident { $($name:ident,)* })*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Event {
            $($($name,)*)*
        }

        $($(#[$doc])+ pub const $group: &[Event] = &[$(Event::$name,)*];)*
    };
}

events! {
    /// The events of `own_charges`, which its variants have too.
    ALWAYS {
        KilledAfterChargeWithKeys,
        KilledAfterChargeWithoutKeys,
        PermissionFromRepeatedBegin,
        PermissionUnderAcquiredLease,
        PermissionGivenBack,
        PermissionWithoutJob,
        PermissionWithLimit,
        SubmittedAgain,
        ContinuedWithKey,
        SentAfterWindow,
        LateReport,
        UnknownAfterNotCharged,
        FunctionFailed,
        FunctionPanicked,
        FunctionCancelled,
        RequestLeftLate,
        NoAnswer,
        NotSent,
        LibraryHidRequest,
        KeyKept,
        UnsentKeyLookedUp,
        Declined,
        DeclineNamedPayment,
        Pending,
        FailureEndedAttempt,
        RetriedByProvider,
        PresentedAgain,
        Returned,
        Refunded,
        DisputeWon,
        ReturnedAgain,
        RefundFailed,
        PaymentAtCheckout,
        OldInvoiceRefunded,
        WebhookRepeated,
        WebhookOvertaken,
        LookUpRaised,
        LookUpAnsweredLate,
        LookUpFoundCharge,
        LookUpFoundPending,
        LookUpFoundFailure,
        LookUpFoundFinalFailure,
        LookUpFoundReturn,
        LookUpFoundRefund,
        LookUpListed,
        LookUpLagged,
        LookUpWasBlind,
        LookUpEndedAttempt,
        CheckMissedPayment,
        ListedAfterADay,
        ListedAfterFaults,
        ApplicationFoundCharge,
        ApplicationFoundNothing,
        OperatorFoundCharge,
        OperatorFoundNothing,
        OperatorCheckedPayment,
        OperatorRetried,
        OperatorJoinedIds,
        OperatorFoundReversal,
        OperatorFoundNoReversal,
        OperatorCheckedFailedRefund,
        OutdatedCallRefused,
        FeeCameDuringAttempt,
        FeeCameAfterPayment,
        CancelledBeforeBegin,
        CancelledDuringCharge,
        ApplicationRetried,
        PlainLeaseGranted,
        PlainLeaseReleased,
        PlainLeaseLost,
    }
    /// The events that only `own_charges_changes` has.
    WITH_CHANGES {
        MemberAdded,
        MemberRemoved,
    }
    /// The events that only `own_charges_restores` has.
    WITH_RESTORE {
        InvoiceLost,
        PaymentLost,
        RunningDebitLost,
        ReturnLost,
        OpenAttemptRestored,
        LeftToList,
        LeftToSearchByReference,
        LateFeeWaived,
        PermittedAfterRestore,
    }
}

/// Clones share their counts.
#[derive(Clone)]
pub struct Events {
    record: RunRecord,
    counts: Arc<Mutex<BTreeMap<Event, u64>>>,
}

impl Events {
    pub fn new(record: RunRecord) -> Events {
        Events {
            record,
            counts: Arc::default(),
        }
    }

    /// Counts the event of an invoice, a lease or a node, and adds it to the trace.
    pub fn count(&self, event: Event, subject: &str) {
        *self.counts.lock().entry(event).or_default() += 1;
        self.record.note(format_args!("{subject}: {event:?}"));
    }

    /// Counts the events that only the audit log shows.
    pub fn count_audited(&self, records: &[SeenRecord]) {
        let mut ended_leases = BTreeSet::new();
        let mut begun = BTreeSet::new();
        let mut resolved = BTreeSet::new();
        for seen in records {
            let record = &seen.record;
            let has_no_token = record.token == FencingToken::NONE;
            let event = match &record.what {
                AuditEvent::Acquired { .. } if is_of_lock(seen) => Some(Event::PlainLeaseGranted),
                AuditEvent::Released { .. } if is_of_lock(seen) => Some(Event::PlainLeaseReleased),
                AuditEvent::LeaseExpired { .. } | AuditEvent::SessionLost { .. }
                    if is_of_lock(seen) =>
                {
                    Some(Event::PlainLeaseLost)
                }
                AuditEvent::LeaseExpired { .. }
                | AuditEvent::SessionLost { .. }
                | AuditEvent::ForceReleased { .. } => {
                    ended_leases.insert(record.token.0);
                    None
                }
                AuditEvent::Resolved { .. } => {
                    resolved.insert(&record.key);
                    None
                }
                AuditEvent::Begun => (!begun.insert(&record.key)).then_some(Event::KeyKept),
                AuditEvent::NotCharged {
                    reason: Some(reason),
                    ..
                } if reason.as_str().contains("not reached") => Some(Event::PermissionGivenBack),
                AuditEvent::NotCharged { proven: true, .. } if has_no_token => {
                    Some(Event::FailureEndedAttempt)
                }
                AuditEvent::Charged { .. } | AuditEvent::NotCharged { .. } => ended_leases
                    .contains(&record.token.0)
                    .then_some(Event::LateReport),
                AuditEvent::Unknown { .. } if has_no_token => Some(Event::UnsentKeyLookedUp),
                AuditEvent::Unknown { .. } => resolved
                    .contains(&record.key)
                    .then_some(Event::UnknownAfterNotCharged),
                AuditEvent::LookedUpNone { counts: true } => Some(Event::LookUpEndedAttempt),
                _ if is_miss(seen) => Some(Event::CheckMissedPayment),
                _ => None,
            };
            if let Some((event, invoice)) = event.zip(record.invoice.as_ref()) {
                self.count(event, invoice.as_str());
            }
        }
    }

    /// Adds the counts of these events to the trace, where `tests/smoke.rs` reads them.
    pub fn note_counts(&self, events: &[Event]) {
        for event in events {
            let count = self.counts.lock().get(event).copied().unwrap_or(0);
            self.record.note(format_args!("counted {event:?}: {count}"));
        }
    }
}

/// Whether the record says that a check has missed its payment.
fn is_miss(seen: &SeenRecord) -> bool {
    missed_attempt(seen).is_some()
}

/// Returns the number of the attempt whose payment a check has missed, if the record says so.
pub fn missed_attempt(seen: &SeenRecord) -> Option<u32> {
    let AuditEvent::Postponed { reason } = &seen.record.what else {
        return None;
    };
    let (_, number) = reason
        .as_str()
        .split_once("has missed the payment of attempt ")?;
    number.parse().ok()
}
