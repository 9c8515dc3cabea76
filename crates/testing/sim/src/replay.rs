//! Rebuilds the state before each audit record from the records alone: lease, open attempt,
//! provider object. It is written from the rules and shares no code with the ledger, so that a
//! mistake in one of them shows.

use std::collections::BTreeMap;
use std::time::Duration;

use billing_core::{
    ActionKind, AuditEvent, AuditRecord, ClusterTime, EntryKind, FencingToken, IdempotencyKey,
    InvoiceId, ObjectId, SessionId,
};

use crate::clock::true_wall_ms;

/// Wall clocks that are off in the simulation are off by more than this. A correct stamp is never
/// this old when it is first seen.
const AHEAD_MS: u64 = 10_000;

/// An audit record, and between which two moments the first node applied it.
#[derive(Debug, Clone)]
pub struct SeenRecord {
    pub not_before: Duration,
    pub at: Duration,
    pub record: AuditRecord,
}

impl SeenRecord {
    /// Whether the record is about this invoice.
    pub fn is_of(&self, invoice: &str) -> bool {
        let id = self.record.invoice.as_ref();
        id.is_some_and(|id| id.as_str() == invoice)
    }
}

/// A lease that has not ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    pub token: u64,
    pub session: SessionId,
    pub granted_at: ClusterTime,
    pub granted_wall_ms: u64,
}

/// An attempt that is open, or was declined without proof that the decline is final.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    pub key: IdempotencyKey,
    pub token: u64,
    /// The tokens under which it was begun or continued before.
    pub earlier_tokens: Vec<u64>,
    pub begun_at: ClusterTime,
    /// The earlier one of the stamp and the true time, because a deadline may be counted from
    /// either. `None`: the stamp was far ahead of the true time, and then the deadline depends on
    /// the node that was asked.
    pub begun_wall_ms: Option<u64>,
    pub taken_over: bool,
    /// No attempt that a restore lost can have used this key.
    pub key_is_new: bool,
    /// An operator withdrew the invoice, or the amount due has changed. No request may be sent
    /// under this attempt.
    pub withdrawn: bool,
    /// The provider has said that its payment is under way.
    pub was_pending: bool,
    /// It has not reported a failure since.
    pub is_pending: bool,
}

/// One invoice, according to the records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Invoice {
    pub lease: Option<Lease>,
    pub attempt: Option<Attempt>,
    /// The attempts that have ended with an outcome.
    ended: Vec<Attempt>,
    /// Those of them whose holder has reported unknown since. They open again.
    contradicted: Vec<Attempt>,
    pub object: Option<ObjectId>,
    /// The payments and transfers that count.
    pub charges: Vec<String>,
    /// The payments and transfers that no longer count. An undo, a correction or a won dispute can
    /// bring one back.
    struck: Vec<String>,
    /// The payment of each lost dispute, by the dispute's id.
    disputed: BTreeMap<String, String>,
    /// When a bank has last taken money back.
    disputed_at: Option<ClusterTime>,
    /// The attempts whose payment a bank has returned. Their outcome is known, so a holder's late
    /// "unknown" does not open them again.
    returned: Vec<IdempotencyKey>,
    /// When an operator has last undone or corrected something.
    mended_at: Option<ClusterTime>,
    /// When an undo or a correction has reopened the invoice. An operator's retry or requeue clears
    /// it.
    pub reopened_by_undo_at: Option<ClusterTime>,
    /// PAID, FAILED, REVIEW or CANCELLED: no lease is granted.
    pub closed: bool,
}

impl Invoice {
    /// The recorded provider object (PaymentIntent), unless it has been paid. The rest of an
    /// invoice needs a new one.
    pub fn unpaid_object(&self) -> Option<&ObjectId> {
        let is_paid =
            |object: &ObjectId| self.charges.iter().any(|charge| charge == object.as_str());
        self.object.as_ref().filter(|object| !is_paid(object))
    }

    /// Returns the open attempt, and the attempts that have ended with an outcome.
    pub fn attempts(&self) -> impl Iterator<Item = &Attempt> {
        self.attempt
            .iter()
            .chain(&self.contradicted)
            .chain(&self.ended)
    }

    /// The open attempt, or else the contradicted one that this record names. On an invoice that is
    /// in REVIEW already, that opens again without a record.
    pub fn open_attempt_for(&self, record: &AuditRecord) -> Option<&Attempt> {
        let is_named = |attempt: &&Attempt| Some(&attempt.key) == record.key.as_ref();
        self.attempt
            .as_ref()
            .or_else(|| self.contradicted.iter().find(is_named))
    }

    fn end_attempt(&mut self) {
        self.ended.extend(self.attempt.take());
    }

    /// Lets a struck payment count again. `entry` is that payment, or its lost dispute.
    fn count_again(&mut self, entry: &str) {
        let payment = self.disputed.get(entry).map_or(entry, String::as_str);
        let returning = self.struck.extract_if(.., |struck| struck == payment);
        self.charges.extend(returning);
    }
}

/// An audit record and the state before it.
pub struct RecordStep<'a> {
    pub record: &'a AuditRecord,
    /// When `World` first saw it applied on a node, in true time.
    pub seen: Duration,
    pub before: &'a Invoice,
    pub token_last: u64,
    pub charges_allowed: bool,
}

#[derive(Default)]
pub struct Replay {
    invoices: BTreeMap<InvoiceId, Invoice>,
    token_last: u64,
    charges_allowed: bool,
    /// Keys are forgotten after a month. No run is that long, so this never becomes false again.
    restored: bool,
}

impl Replay {
    pub fn invoices(&self) -> &BTreeMap<InvoiceId, Invoice> {
        &self.invoices
    }

    /// The invoice's state after the records so far. `None`: no record is about this invoice.
    pub fn invoice(&self, id: &str) -> Option<&Invoice> {
        self.invoices.get(&InvoiceId::new(id).ok()?)
    }

    /// Passes the record and the state before it to `inspect`, then applies it.
    pub fn step<T>(
        &mut self,
        record: &AuditRecord,
        seen: Duration,
        inspect: impl FnOnce(&RecordStep<'_>) -> T,
    ) -> T {
        let nothing = Invoice::default();
        let before = match &record.invoice {
            Some(id) => self.invoices.get(id).unwrap_or(&nothing),
            None => &nothing,
        };
        let inspected = inspect(&RecordStep {
            record,
            seen,
            before,
            token_last: self.token_last,
            charges_allowed: self.charges_allowed,
        });
        self.apply(record, seen);
        inspected
    }

    fn apply(&mut self, record: &AuditRecord, seen: Duration) {
        match &record.what {
            AuditEvent::Bootstrapped {
                no_prior_charges, ..
            } => {
                self.charges_allowed = *no_prior_charges;
                self.restored = !no_prior_charges;
            }
            AuditEvent::Restored { .. } => {
                self.restored = true;
                self.charges_allowed = false;
                self.token_last = self.token_last.max(record.token.0);
            }
            AuditEvent::ChargesAllowed { .. } => self.charges_allowed = true,
            _ => {}
        }
        let Some(id) = &record.invoice else { return };
        let begun = record.key.clone().map(|key| Attempt {
            key,
            token: record.token.0,
            earlier_tokens: Vec::new(),
            begun_at: record.at,
            begun_wall_ms: Some(record.wall.0)
                .filter(|&wall| wall < true_wall_ms(seen) + AHEAD_MS)
                .map(|wall| wall.min(true_wall_ms(seen))),
            taken_over: false,
            key_is_new: !self.restored,
            withdrawn: false,
            was_pending: false,
            is_pending: false,
        });
        let invoice = self.invoices.entry(id.clone()).or_default();
        if invoice.attempt.is_none() {
            invoice.attempt = take_named(&mut invoice.contradicted, record);
        }
        let own = record.key.is_some()
            && record.key.as_ref() == invoice.attempt.as_ref().map(|attempt| &attempt.key);
        let is_returned = record
            .key
            .as_ref()
            .is_some_and(|key| invoice.returned.contains(key));
        match &record.what {
            AuditEvent::Acquired { session, .. } => {
                self.token_last = self.token_last.max(record.token.0);
                invoice.lease = Some(Lease {
                    token: record.token.0,
                    session: *session,
                    granted_at: record.at,
                    granted_wall_ms: record.wall.0,
                });
            }
            AuditEvent::Released { .. }
            | AuditEvent::LeaseExpired { .. }
            | AuditEvent::SessionLost { .. }
            | AuditEvent::ForceReleased { .. }
            | AuditEvent::LeaseEnded { .. } => invoice.lease = None,
            AuditEvent::Begun => {
                invoice.attempt = begun;
                // An own attempt that was not sent opens again with its key.
                if let Some(unsent) = take_named(&mut invoice.ended, record)
                    && let Some(attempt) = &mut invoice.attempt
                {
                    attempt.earlier_tokens = unsent.earlier_tokens;
                    attempt.earlier_tokens.push(unsent.token);
                }
            }
            AuditEvent::TakenOver => {
                if let Some(attempt) = &mut invoice.attempt {
                    attempt.taken_over = true;
                    attempt.earlier_tokens.push(attempt.token);
                    attempt.token = record.token.0;
                }
            }
            AuditEvent::ObjectAttached { object } => invoice.object = Some(object.clone()),
            AuditEvent::ObjectCancelled { object } => {
                if invoice.object.as_ref() == Some(object) {
                    invoice.object = None;
                }
                invoice.attempt = None;
            }
            AuditEvent::Charged { reference } => {
                invoice.charges.push(reference.as_str().to_owned());
                // A return without a reference can come before news names the payment's attempt.
                if invoice
                    .disputed
                    .values()
                    .any(|lost| lost == reference.as_str())
                {
                    invoice.returned.extend(record.key.clone());
                }
                if own {
                    invoice.end_attempt();
                }
            }
            AuditEvent::ObjectForgotten { object, .. } => {
                if invoice.object.as_ref() == Some(object) {
                    invoice.object = None;
                }
                invoice.attempt = None;
            }
            AuditEvent::MarkedPaid { reference } => {
                invoice.charges.push(reference.as_str().to_owned())
            }
            AuditEvent::PaymentStruck { reference, .. } => {
                let gone = invoice
                    .charges
                    .extract_if(.., |charge| charge == reference.as_str());
                invoice.struck.extend(gone);
                let is_disputed = invoice.disputed.values().any(|id| id == reference.as_str());
                if is_disputed && invoice.disputed_at == Some(record.at) {
                    invoice.returned.extend(record.key.clone());
                }
                invoice
                    .object
                    .take_if(|object| object.as_str() == reference.as_str());
            }
            AuditEvent::EntryRecorded {
                id,
                kind: EntryKind::Dispute { payment },
                ..
            } => {
                invoice.disputed.insert(id.to_string(), payment.to_string());
                invoice.disputed_at = Some(record.at);
            }
            AuditEvent::DisputeWon { id } => invoice.count_again(id.as_str()),
            // The records that follow say which payment has gone, and give the new status.
            AuditEvent::Undone { action, entry, .. } => {
                invoice.mended_at = Some(record.at);
                if let (ActionKind::Strike | ActionKind::Dispute, Some(entry)) = (action, entry) {
                    invoice.count_again(entry.as_str());
                }
            }
            AuditEvent::EntryCorrected { id, .. } => {
                invoice.mended_at = Some(record.at);
                invoice.count_again(id.as_str());
            }
            AuditEvent::Declined { proven: true, .. }
            | AuditEvent::NotCharged { proven: true, .. }
            | AuditEvent::LookedUpNone { counts: true }
            | AuditEvent::Resolved { .. } => invoice.end_attempt(),
            // The ledger wants an unsent key looked up before it issues a new one.
            AuditEvent::Unknown { .. } if !own && record.token == FencingToken::NONE => {
                invoice.attempt = take_named(&mut invoice.ended, record);
            }
            AuditEvent::Unknown { .. } if !own && !is_returned => {
                let named = take_named(&mut invoice.ended, record);
                invoice.contradicted.extend(named);
            }
            AuditEvent::NotCharged { .. } if own && record.token == FencingToken::NONE => {
                if let Some(attempt) = &mut invoice.attempt {
                    attempt.is_pending = false;
                }
            }
            AuditEvent::PutInReview { .. } if invoice.attempt.is_none() => {
                invoice.attempt = invoice.contradicted.pop();
                invoice.closed = true;
            }
            AuditEvent::WithdrawalAsked { .. } => {
                // A withdrawal opens an attempt of its own when none is open.
                let attempt = invoice.attempt.take().or(begun);
                invoice.attempt = attempt.map(|attempt| Attempt {
                    withdrawn: true,
                    ..attempt
                });
                invoice.closed = false;
            }
            AuditEvent::Paid
            | AuditEvent::Failed
            | AuditEvent::PutInReview { .. }
            | AuditEvent::InvoiceCancelled { .. } => {
                invoice.closed = true;
            }
            AuditEvent::Pending { .. } => {
                if let Some(attempt) = &mut invoice.attempt {
                    attempt.was_pending = true;
                    attempt.is_pending |= own;
                }
            }
            AuditEvent::AttemptOutdated => {
                if let Some(attempt) = &mut invoice.attempt {
                    attempt.withdrawn = true;
                }
            }
            AuditEvent::Requeued { .. } => {
                let is_by_undo = invoice.mended_at == Some(record.at);
                invoice.reopened_by_undo_at = is_by_undo.then_some(record.at);
                invoice.closed = false;
            }
            AuditEvent::RetriedNow { .. } => invoice.reopened_by_undo_at = None,
            AuditEvent::ChargeRequested | AuditEvent::DebtTakenBack => invoice.closed = false,
            AuditEvent::CustomerAttemptOpened => {
                invoice.attempt = begun;
                invoice.closed = false;
            }
            AuditEvent::Declined { proven: false, .. }
            | AuditEvent::NotCharged { proven: false, .. }
            | AuditEvent::LookedUpNone { counts: false }
            | AuditEvent::Unknown { .. }
            | AuditEvent::WaitingEnded
            | AuditEvent::Postponed { .. }
            | AuditEvent::Corrected { .. }
            | AuditEvent::Submitted { .. }
            | AuditEvent::Bootstrapped { .. }
            | AuditEvent::Restored { .. }
            | AuditEvent::ChargesAllowed { .. }
            | AuditEvent::ProviderPaused { .. }
            | AuditEvent::ProviderResumed { .. }
            | AuditEvent::SessionOpened { .. }
            | AuditEvent::SessionClosed { .. }
            | AuditEvent::SessionExpired { .. }
            | AuditEvent::UpgradeFinished { .. }
            | AuditEvent::EntryRecorded { .. }
            | AuditEvent::DisputeOpened { .. }
            | AuditEvent::RiseAccepted { .. }
            | AuditEvent::VoidRowDecided { .. }
            | AuditEvent::RefundExplained { .. }
            | AuditEvent::RepeatDiffered { .. }
            | AuditEvent::RepeatsAccepted
            | AuditEvent::LostChangeFound(_)
            | AuditEvent::DueConfirmed { .. }
            | AuditEvent::NewRulesAccepted
            | AuditEvent::OtherCustomerPaid { .. }
            | AuditEvent::PaymentDisowned { .. }
            | AuditEvent::PaymentSplit { .. }
            | AuditEvent::SourceRegistered { .. }
            | AuditEvent::DefaultMethodChosen
            | AuditEvent::RowChanged { .. } => {}
        }
    }
}

/// Removes and returns the attempt with the record's key.
fn take_named(attempts: &mut Vec<Attempt>, record: &AuditRecord) -> Option<Attempt> {
    let is_named = |attempt: &Attempt| Some(&attempt.key) == record.key.as_ref();
    let position = attempts.iter().position(is_named)?;
    Some(attempts.remove(position))
}
