//! All that a rule has besides its invoice: the clocks, the settings, the release, the sessions and
//! the audit log. It has no invoices, so a rule cannot reach another one.

use std::collections::{BTreeMap, BTreeSet};

use billing_leases::{Now, SessionTable, Settings};
use billing_types::audit::RecordFields;
use billing_types::extension::LedgerExtension;
use billing_types::limits::{
    ANSWERS_KEPT_MAX, AUDIT_CHUNK_RECORDS, AUDIT_RECORDS_MAX, DOUBT_BACKOFF_MS_MAX,
    DOUBT_BACKOFF_MS_MIN, LEASES_PER_SESSION_MAX, RETRIES_MAX, RETRY_BACKOFF_MS_MAX,
    RETRY_BACKOFF_MS_MIN, SESSIONS_ENDED_MAX, SESSIONS_OPEN_MAX, WAITERS_PER_INVOICE_MAX,
    WAITERS_PER_SESSION_MAX,
};
use billing_types::{
    Actor, Addition, Alarm, AttemptNumber, AuditEvent, ClusterTime, Day, Detail, Evidence,
    FencingToken, IdempotencyKey, InvoiceId, LedgerId, Origin, ProviderId, Reference, TtlMs,
    WallTime, rule,
};
use serde::{Deserialize, Serialize};

use super::audit_log::AuditLog;
use crate::reply::ArchivedAudit;

/// The replicated state without the invoices, and what the current command has to say about itself.
/// Rules call it `cx`.
#[derive(Clone)]
pub(crate) struct Context {
    pub config: Config,
    pub scalars: Scalars,
    pub sessions: SessionTable,
    /// The paused providers, each with the operator's reason.
    pub paused: BTreeMap<ProviderId, Evidence>,
    /// Set while charges are paused at all providers, with the name that stands for all of them.
    pub charges_paused: Option<(ProviderId, Evidence)>,
    /// The cluster version: the release that every node understands.
    pub release: u32,
    pub extension: LedgerExtension,
    pub audit: AuditLog,
    /// The sender of the current command.
    pub actor: Actor,
    pub ledger_actor: Actor,
    /// Who tells the facts of the current command.
    pub origin: Origin,
    pub act: ActContext,
    /// The start of the leadership that has proposed the current log entry.
    pub leader_since: ClusterTime,
    /// For the audit log: why the current change of money voids a payment.
    pub evidence: Option<Evidence>,
    pub effects: Effects,
    pub scratch: Vec<u8>,
}

/// What a rule leaves for the ledger to follow up. Empty between two calls of `apply`.
#[derive(Clone, Default)]
pub(crate) struct Effects {
    pub alarms: Vec<Alarm>,
    /// For `serve_freed_invoices`: the invoices whose lease has ended.
    pub freed: Vec<InvoiceId>,
    /// For `follow_shared_payments`: the new transfers, and the new payments of other programs.
    pub money_in: Vec<(InvoiceId, Reference)>,
    /// For `follow_shared_payments`: the invoices whose debt is new or corrected, or on which more
    /// is due than before.
    pub newly_due: Vec<InvoiceId>,
    /// For `follow_shared_payments`: the invoices whose shared payments a change concerns.
    pub sharing: BTreeSet<InvoiceId>,
    /// For `note_untold_changes`: one item for each event of the current command.
    pub told: Vec<ToldChange>,
    pub archived_audit: Vec<ArchivedAudit>,
}

/// The invoice of an event, and the entry that the event names.
pub(crate) type ToldChange = (InvoiceId, Option<Reference>);

/// What the current `Command::Act` adds to the rule that it runs.
#[derive(Clone, Default)]
pub(crate) struct ActContext {
    pub confirmed: bool,
    /// The date of an entry that names none.
    pub at: Option<WallTime>,
    pub day: Option<Day>,
    pub even_if_paid: bool,
    /// The act names the version that its operator has seen, so it is no late copy.
    pub has_version: bool,
    /// The cancellation may be a late copy of one that a person has lifted.
    pub may_be_repeat: bool,
}

impl ActContext {
    /// Whether a person means the act now, so that it is no late copy.
    pub fn is_deliberate(&self) -> bool {
        self.confirmed || self.has_version
    }
}

/// The clocks, counters and switches of the ledger as a whole.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Scalars {
    pub ledger_id: Option<LedgerId>,
    pub now: ClusterTime,
    pub wall: WallTime,
    /// From the newest stamp; see `Stamp::wall_jumped_ms`.
    pub wall_jumped_ms: i64,
    /// The newest fencing token in the cluster.
    pub token_last: FencingToken,
    /// Counts submitted invoices. Claims use the number to break ties.
    pub sequence_last: u64,
    /// Counts waiting requests. Their numbers order each invoice's queue.
    pub ticket_last: u64,
    /// False after a restore, or a bootstrap that may follow earlier charges, until an operator
    /// allows charges.
    pub charges_allowed: bool,
    /// No lease is granted before this time.
    pub grants_from: ClusterTime,
    /// An attempt that opens before this time may get an idempotency key that was used before a
    /// restore, and that the provider may still know.
    pub old_keys_until: ClusterTime,
    /// Counts the unexpected charges, each of which has put its invoice into REVIEW.
    pub charge_alarms: u64,
    /// Counts the calls of `Ledger::apply`.
    pub applies: u64,
}

/// Bounds and back-offs. Part of the replicated state, so they are equal on every replica and
/// stored in snapshots. Tests use smaller ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The longest TTL that is granted. Chosen at the bootstrap and never changed: a restored
    /// ledger grants no lease until every lease that was granted since the backup has ended.
    pub ttl_max: TtlMs,
    pub answers_kept_max: usize,
    pub leases_per_session_max: usize,
    pub waiters_per_invoice_max: usize,
    pub waiters_per_session_max: usize,
    pub sessions_open_max: usize,
    pub sessions_ended_max: usize,
    pub audit_records_max: usize,
    pub retries_max: u32,
    pub retry_backoff_ms_min: u64,
    pub retry_backoff_ms_max: u64,
    pub doubt_backoff_ms_min: u64,
    pub doubt_backoff_ms_max: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            ttl_max: TtlMs::MAX,
            answers_kept_max: ANSWERS_KEPT_MAX,
            leases_per_session_max: LEASES_PER_SESSION_MAX,
            waiters_per_invoice_max: WAITERS_PER_INVOICE_MAX,
            waiters_per_session_max: WAITERS_PER_SESSION_MAX,
            sessions_open_max: SESSIONS_OPEN_MAX,
            sessions_ended_max: SESSIONS_ENDED_MAX,
            audit_records_max: AUDIT_RECORDS_MAX,
            retries_max: RETRIES_MAX,
            retry_backoff_ms_min: RETRY_BACKOFF_MS_MIN,
            retry_backoff_ms_max: RETRY_BACKOFF_MS_MAX,
            doubt_backoff_ms_min: DOUBT_BACKOFF_MS_MIN,
            doubt_backoff_ms_max: DOUBT_BACKOFF_MS_MAX,
        }
    }
}

impl Context {
    pub(crate) fn new(config: Config) -> Self {
        Self {
            config,
            scalars: Scalars::default(),
            sessions: SessionTable::default(),
            paused: BTreeMap::new(),
            charges_paused: None,
            release: 1,
            extension: LedgerExtension::default(),
            audit: AuditLog::default(),
            actor: Actor::ledger(),
            ledger_actor: Actor::ledger(),
            origin: Origin::Program,
            act: ActContext::default(),
            leader_since: ClusterTime::default(),
            evidence: None,
            effects: Effects::default(),
            scratch: Vec::new(),
        }
    }

    /// Notes that the audit log has got an event of the invoice.
    pub(crate) fn tell(&mut self, invoice: &InvoiceId, entry: Option<&Reference>) {
        self.effects.told.push((invoice.clone(), entry.cloned()));
    }

    /// Returns the limits and switches of the lease table.
    pub(crate) fn lease_settings(&self) -> Settings {
        let config = &self.config;
        Settings {
            ttl_max: config.ttl_max,
            answers_kept_max: config.answers_kept_max,
            leases_per_session_max: config.leases_per_session_max,
            waiters_per_invoice_max: config.waiters_per_invoice_max,
            waiters_per_session_max: config.waiters_per_session_max,
            sessions_open_max: config.sessions_open_max,
            sessions_ended_max: config.sessions_ended_max,
            grants_from: self.scalars.grants_from,
            has_absent_waiters: self.has(Addition::AbsentWaiters),
            has_aged_refusals: self.has(Addition::AgedRefusals),
        }
    }

    /// Returns both clocks, as the lease table reads them.
    pub(crate) fn lease_time(&self) -> Now {
        Now {
            cluster: self.scalars.now,
            wall: self.wall_earliest(),
        }
    }

    pub(crate) fn has(&self, addition: Addition) -> bool {
        self.release >= addition.release()
    }

    /// Appends an audit record about an invoice, and about no lease or attempt of it.
    pub(crate) fn audit_invoice(&mut self, id: &InvoiceId, what: AuditEvent) {
        self.append_audit(what, Some(id), FencingToken::NONE, None);
    }

    /// Appends an audit record that is not about an invoice.
    pub(crate) fn append_ledger_audit(&mut self, what: AuditEvent) {
        self.append_audit(what, None, FencingToken::NONE, None);
    }

    /// Writes the record that [`crate::AuditRecord::decision`] reads. `words` are a clause in lower
    /// case.
    pub(crate) fn audit_decision(&mut self, id: &InvoiceId, words: &str) {
        let reason = Detail::stored(words);
        self.audit_invoice(id, AuditEvent::Postponed { reason });
    }

    /// Appends one audit record. Its actor is the sender of the current command.
    pub(crate) fn append_audit(
        &mut self,
        what: AuditEvent,
        invoice: Option<&InvoiceId>,
        token: FencingToken,
        number: Option<AttemptNumber>,
    ) {
        if !rule!(EveryGrantAudited) && matches!(what, AuditEvent::Acquired { .. }) {
            return;
        }
        if let Some(invoice) = invoice
            && !what.is_silent()
        {
            self.tell(invoice, what.entry());
        }
        let key = match (&self.scalars.ledger_id, number, invoice) {
            (Some(ledger), Some(number), Some(invoice)) => Some(IdempotencyKey {
                ledger: ledger.clone(),
                number,
                invoice: invoice.clone(),
            }),
            (None, _, _) | (_, None, _) | (_, _, None) => None,
        };
        let facts = RecordFields {
            at: self.scalars.now,
            wall: self.scalars.wall,
            actor: &self.actor,
            what: &what,
            invoice,
            token,
            key: key.as_ref(),
        };
        let dropped = self.audit.push(&facts, self.audit_bound());
        if self.has(Addition::Archive) {
            self.effects.archived_audit.extend(dropped);
        }
    }

    /// Returns the earliest wall time that may be right. It differs from [`Self::wall_latest`]
    /// only after the leader's clock has jumped, or while the nodes disagree. It decides whether
    /// something is due, and every new deadline counts from it.
    pub(crate) fn wall_earliest(&self) -> WallTime {
        let ahead_ms = self.scalars.wall_jumped_ms.max(0).unsigned_abs();
        if !rule!(WallJumpNotTrusted) {
            return self.scalars.wall;
        }
        WallTime(self.scalars.wall.0.saturating_sub(ahead_ms))
    }

    /// Returns the latest wall time that may be right. It decides whether something must stop, such
    /// as the sending of a key.
    pub(crate) fn wall_latest(&self) -> WallTime {
        let behind_ms = self.scalars.wall_jumped_ms.min(0).unsigned_abs();
        self.scalars.wall.plus(behind_ms)
    }

    /// Returns how many audit records may be in memory after the next one is appended. While the
    /// log is above its configured bound, it only must not grow by a further chunk.
    pub(crate) fn audit_bound(&self) -> usize {
        let configured = self.config.audit_records_max;
        if self.audit.len() > configured && self.has(Addition::GradualAuditArchiving) {
            self.audit.len().next_multiple_of(AUDIT_CHUNK_RECORDS)
        } else {
            configured
        }
    }
}
