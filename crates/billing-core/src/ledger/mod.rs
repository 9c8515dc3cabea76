//! The ledger and its entry point, [`Ledger::apply`], which passes each command of a log entry to
//! its rule. See docs/internals/ledger.md.
//!
//! A *rule* is a function of one invoice and of a `Context`, which has the clocks, the settings,
//! the release and the audit log. Only the folders above the line know the [`Ledger`], and so can
//! reach a second invoice. A folder imports only from those below it, and `tests/tidy` checks that.
//!
//! ```text
//! apply/  query/  sharing/   the dispatch of commands, the reads, the rules across invoices
//! replay/                    the rules of older releases, for their log entries
//! tables/                    holds, indexes, hashes, stores and lends the invoices
//! -----------------------------------------------------------------------------------------
//! operator/                  a person's decisions that concern both kinds of invoice
//! worker/                    rules that only the Stripe worker and its gates need
//! own_charge/                an application that calls its provider itself
//! collection/                who must act next
//! money/                     facts enter the journal; older/ converts old records
//! attempt/                   opens and ends attempts, and closes invoices
//! lease/                     reads and ends an invoice's lease
//! record/                    the invoice and the context; older/ reads old records
//! ```
//!
//! The crate `billing-leases` has the leases and the attempts, and `billing-account` has the sums.
//!
//! A *release* with a number is a version of the cluster's rules and formats. `rule!(Name)` is
//! `true` in every shipped build. See `release.rs`, `addition.rs` and `rules.rs` in
//! `billing-types`.

mod apply;
mod attempt;
mod collection;
mod lease;
mod money;
mod operator;
mod own_charge;
mod query;
mod record;
mod replay;
mod sharing;
mod tables;
#[cfg(test)]
pub(crate) mod tests;
mod worker;

use std::collections::{BTreeMap, BTreeSet};

use billing_types::limits::{FULL_CHECK_EVERY, FULL_CHECK_RECORDS_MAX};
use billing_types::{
    Actor, ClusterTime, Command, InvoiceId, Rejection, Reply, SessionId, Stamp, rule,
};

use crate::reply::{Applied, ArchivedInvoice};
use apply::{InvoiceBefore, advance};
use record::Context;
use tables::{Archive, CarriedRecord, FORMAT_OLDEST, Index, InvoiceTable, archive_excess_audit};

pub use crate::audit;
pub use crate::audit::PersonNeeded;
pub use crate::debt::ROW_CLOSED;
pub use crate::query::{InvoiceMovements, MovementFilter, PeekWork, Period, Workload};
pub use crate::snapshot::{BadSnapshot, Broken};
pub use query::period::{archived_movements, movement_keys};
pub use query::reads::InvoiceFilter;
pub use record::context::Config;
pub use tables::archive::{ARCHIVED_PER_ENTRY_MAX, reads_record};
pub use tables::listing::{Group, ListPlace, Listing, SearchKey, SumKind, Sums, Total};
pub use tables::snapshot::Archived;

/// The replicated state. A clone shares the records until one side changes them. To write a
/// snapshot, another thread serializes a clone while this ledger applies new log entries.
#[derive(Clone)]
pub struct Ledger {
    cx: Context,
    /// The invoices in memory, and the ids that are only leased.
    invoices: InvoiceTable,
    /// The oldest snapshot format that can hold this state.
    format: u16,

    archive: Archive,
    index: Index,
    /// The sum of the digests of all invoices, except for changes in `stale`. The state hash, by
    /// which replicas are compared, is computed from it.
    digests: u128,
    /// The invoices that have changed since `digests` was updated. Some may be removed by now.
    stale: Vec<InvoiceId>,
    work: ApplyWork,
}

/// What the tables must still do about the current log entry. Empty between two calls of `apply`.
#[derive(Clone, Default)]
struct ApplyWork {
    /// Changed records, whose invariants are checked in debug builds.
    invoices: Vec<InvoiceId>,
    /// For `end_changes`: the changed records.
    changing: Vec<InvoiceId>,
    /// For `announce_changed`: the changed records that are more than a leased id.
    changed_debts: Vec<InvoiceId>,
    /// For `note_untold_changes`: the own invoices that the current command's rules have got. None:
    /// the command has made it an own invoice.
    before: BTreeMap<InvoiceId, Option<InvoiceBefore>>,
    changed_own: Vec<InvoiceId>,
    archived: Vec<ArchivedInvoice>,
    /// The archived invoices that commands have brought, and that no rule has changed.
    carried: BTreeMap<InvoiceId, CarriedRecord>,
    /// Archived invoices that this log entry has put back into memory, with their record numbers.
    put_back: Vec<(InvoiceId, u64)>,
}

impl Ledger {
    /// Creates an empty ledger. It refuses every command but Tick and those of an upgrade until
    /// [`crate::Bootstrap`] is applied.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            cx: Context::new(config),
            invoices: InvoiceTable::default(),
            format: FORMAT_OLDEST,
            archive: Archive::default(),
            index: Index::default(),
            digests: 0,
            stale: Vec::new(),
            work: ApplyWork::default(),
        }
    }

    /// Applies one log entry: a stamp and a batch of commands.
    ///
    /// Advances the time, runs the keep-alives, and ends the sessions, leases and waits that have
    /// expired. Then runs the other commands in order, and passes each freed lease to its first
    /// waiter. Last, moves the oldest PAID and CANCELLED invoices and audit records out of memory.
    /// A keep-alive keeps its place in the batch if its session is opened or closed before it.
    ///
    /// Returns one result per command, the answers to waiting requests, the unexpected charges, the
    /// attempts that should not have begun, and the records that the node must store on disk. A
    /// refused command changes nothing, except that the ledger may remember the refusal for a
    /// repeat of the request.
    ///
    /// # Panics
    /// In debug builds, if an invariant is broken. That is a bug in this crate, and continuing
    /// could cause a double charge.
    pub fn apply(&mut self, stamp: Stamp, batch: &[(Actor, Command)]) -> Applied {
        let time_before = self.cx.scalars.now;
        self.cx.scalars.applies += 1;
        self.cx.leader_since = stamp.base;
        self.cx.scalars.wall = stamp.wall;
        self.cx.scalars.wall_jumped_ms = stamp.wall_jumped_ms;
        let mut results: Vec<Option<Result<Reply, Rejection>>> = vec![None; batch.len()];

        // Keep-alives are checked before the time advances, unless the same session is opened or
        // closed earlier in the batch.
        let mut reordered: BTreeSet<SessionId> = BTreeSet::new();
        let mut kept: Vec<(usize, SessionId)> = Vec::new();
        for (nth, (_, command)) in batch.iter().enumerate() {
            match session_effect(command) {
                SessionEffect::KeepAlive(session) if !reordered.contains(&session) => {
                    match self.keep_alive_refusal(session) {
                        Some(refused) => results[nth] = Some(Err(refused)),
                        None => kept.push((nth, session)),
                    }
                }
                SessionEffect::OpenOrClose(session) => {
                    reordered.insert(session);
                }
                SessionEffect::KeepAlive(_) | SessionEffect::Other => {}
            }
        }
        let proposed = if rule!(ElapsedAddedToBase) {
            stamp.proposed()
        } else {
            time_before.plus(stamp.elapsed_ms)
        };
        if rule!(TimeAdvancesBeforeKeepAlives) {
            advance(&mut self.cx, proposed);
        }
        for (nth, session) in kept {
            results[nth] = Some(billing_leases::keep_alive(self, session));
        }
        if !rule!(TimeAdvancesBeforeKeepAlives) {
            advance(&mut self.cx, proposed);
        }
        self.expire();
        self.announce_changed();
        self.note_untold_changes();
        let mut failed_self_checks = Vec::new();
        for (nth, (actor, command)) in batch.iter().enumerate() {
            if results[nth].is_none() {
                self.cx.actor = actor.clone();
                let result = self.run(command);
                if let Ok(reply) = &result {
                    failed_self_checks.extend(self.self_check(nth, command, reply));
                }
                results[nth] = Some(result);
                self.serve_freed_invoices();
                self.announce_changed();
                self.note_untold_changes();
            }
        }
        self.cx.actor = self.cx.ledger_actor.clone();
        let results = results
            .into_iter()
            .map(|result| result.expect("one of the two loops sets each result"))
            .collect();
        self.end_changes();
        self.archive_settled();
        archive_excess_audit(&mut self.cx, time_before);
        self.pack_again(batch);
        self.finish(time_before);
        Applied {
            results,
            archived: std::mem::take(&mut self.work.archived),
            archived_audit: std::mem::take(&mut self.cx.effects.archived_audit),
            changed_own: std::mem::take(&mut self.work.changed_own),
            answers: self.cx.sessions.finish_entry(),
            alarms: std::mem::take(&mut self.cx.effects.alarms),
            failed_self_checks,
        }
    }

    /// Updates the state hash if many records have changed. In debug builds, checks the invariants.
    fn finish(&mut self, time_before: ClusterTime) {
        debug_assert!(
            self.cx.effects.freed.is_empty(),
            "serve_freed_invoices must run after a lease has ended"
        );
        debug_assert!(
            self.cx.effects.newly_due.is_empty(),
            "follow_shared_payments must run after money has become due"
        );
        self.rehash_if_many();
        self.list_if_many();
        if cfg!(debug_assertions) {
            let is_affordable =
                cfg!(feature = "sabotage") || self.invoices.len() <= FULL_CHECK_RECORDS_MAX;
            let full = self.cx.scalars.applies.is_multiple_of(FULL_CHECK_EVERY) && is_affordable;
            let checked = self.check_touched(time_before);
            let checked = if full {
                checked.and_then(|()| self.check_invariants())
            } else {
                checked
            };
            if let Err(broken) = checked {
                panic!("{broken}");
            }
        }
        self.work.changed_debts.clear();
        self.work.before.clear();
        self.cx.effects.told.clear();
        self.work.invoices.clear();
    }
}

/// How a command affects the order within its batch.
enum SessionEffect {
    KeepAlive(SessionId),
    OpenOrClose(SessionId),
    Other,
}

fn session_effect(command: &Command) -> SessionEffect {
    match command {
        Command::KeepAlive(keep) => SessionEffect::KeepAlive(keep.session),
        Command::OpenSession(open) => SessionEffect::OpenOrClose(open.session),
        Command::CloseSession(close) => SessionEffect::OpenOrClose(close.session),
        _ => SessionEffect::Other,
    }
}
