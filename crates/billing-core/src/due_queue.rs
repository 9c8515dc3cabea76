//! Hands out the own invoices for which a call would be of use. The leader derives this queue from
//! the ledger, and keeps it in its memory. It is advice, and permits nothing. See
//! docs/internals/due-invoices.md.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::due_call::{DueCall, Purpose};
use crate::ids::{Actor, ClusterTime, InvoiceId, ProviderId, WallTime};
use crate::limits::CALL_AGAIN_MS_MAX;
use crate::providers::Providers;
use crate::{Applied, Ledger};

/// An invoice whose state no call changes comes again after this wait, which doubles each time.
const AGAIN_MS_MIN: u64 = 10_000;
/// A pause or an outage can end without a log entry, so a waiting caller looks again after this.
const HELD_BACK_MS: u64 = 1_000;

/// Which due invoices a caller wants.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DueRequest {
    pub provider: Option<ProviderId>,
    pub prefix: String,
    pub limit: usize,
}

/// The answer to a [`DueRequest`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DueInvoices {
    pub ids: Vec<InvoiceId>,
    /// Without a log entry, no further invoice becomes due before this wait is over.
    pub quiet_ms: u64,
}

#[derive(Clone, Debug)]
struct Entry {
    provider: Option<ProviderId>,
    purpose: Purpose,
    /// None: the invoice is in `ready`.
    waits_until: Option<ClusterTime>,
    lapses_at: ClusterTime,
    /// How often it was handed out in its present state.
    times_taken: u32,
}

/// The next call of each invoice that needs one.
#[derive(Clone, Debug, Default)]
pub struct DueQueue {
    entries: BTreeMap<InvoiceId, Entry>,
    waiting: BTreeSet<(ClusterTime, InvoiceId)>,
    /// Ordered by id, so that a caller with a prefix reads only its own invoices.
    ready: BTreeMap<(Option<ProviderId>, Purpose), BTreeSet<InvoiceId>>,
    /// Counts the answers. Each begins with another purpose, so that none starves.
    turns: usize,
}

impl DueQueue {
    /// Adds an invoice of a copy of the ledger whose time is `now`. A newer entry stays.
    pub fn fill(&mut self, id: InvoiceId, call: &DueCall, now: ClusterTime) {
        if !self.entries.contains_key(&id) {
            self.insert(id, call, now, call.wait_ms, 0);
        }
    }

    /// Follows a log entry that `ledger` has just applied.
    pub fn observe(&mut self, ledger: &Ledger, batch: &[(Actor, Command)], applied: &Applied) {
        let called: BTreeSet<&InvoiceId> = batch
            .iter()
            .filter_map(|(_, command)| called_invoice(command))
            .collect();
        let mut touched = called.clone();
        touched.extend(&applied.changed_own);
        for id in touched {
            let mut archived = applied.archived.iter();
            let record = archived.rfind(|archived| archived.invoice == *id);
            // An invoice that has stayed in the archive has not changed.
            if ledger.lease(id).is_some() {
                self.park(id, ledger.now());
            } else if record.is_some() || ledger.archived_number(id).is_none() {
                let call = ledger.due_call(id, record.map(|archived| &archived.record[..]));
                self.update(id, call, ledger.now(), called.contains(id));
            }
        }
    }

    fn update(
        &mut self,
        id: &InvoiceId,
        call: Option<DueCall>,
        now: ClusterTime,
        was_called: bool,
    ) {
        let before = self.remove(id);
        let Some(call) = call else {
            return;
        };
        let same = before
            .filter(|before| (&before.provider, before.purpose) == (&call.provider, call.purpose));
        let times_taken = same.as_ref().map_or(0, |same| same.times_taken);
        let (wait_ms, times_taken) = match (call.poll_ms, same.and_then(|same| same.waits_until)) {
            _ if call.wait_ms > 0 => (call.wait_ms, 0),
            (Some(poll_ms), _) if was_called => (poll_ms, 0),
            // The caller goes on by itself, or it has been refused.
            (None, _) if was_called => (again_ms(times_taken), times_taken),
            // Its own handler may have made this change, and would otherwise run again at once.
            (_, Some(at)) if times_taken > 0 => {
                (now.ms_until(at).min(again_ms(times_taken)), times_taken)
            }
            _ => (0, 0),
        };
        self.insert(id.clone(), &call, now, wait_ms, times_taken);
    }

    /// Keeps a leased invoice from being handed out. The end of its lease updates it.
    fn park(&mut self, id: &InvoiceId, now: ClusterTime) {
        if let Some(entry) = self.remove(id) {
            self.wait(id.clone(), entry, now.plus(CALL_AGAIN_MS_MAX));
        }
    }

    fn wait(&mut self, id: InvoiceId, mut entry: Entry, until: ClusterTime) {
        entry.waits_until = Some(until);
        self.waiting.insert((until, id.clone()));
        self.entries.insert(id, entry);
    }

    fn insert(
        &mut self,
        id: InvoiceId,
        call: &DueCall,
        now: ClusterTime,
        wait_ms: u64,
        times_taken: u32,
    ) {
        let entry = Entry {
            provider: call.provider.clone(),
            purpose: call.purpose,
            waits_until: None,
            lapses_at: now.plus(call.lapses_in_ms),
            times_taken,
        };
        self.wait(id, entry, now.plus(wait_ms));
    }

    fn remove(&mut self, id: &InvoiceId) -> Option<Entry> {
        let entry = self.entries.remove(id)?;
        if let Some(at) = entry.waits_until {
            self.waiting.remove(&(at, id.clone()));
            return Some(entry);
        }
        let key = (entry.provider.clone(), entry.purpose);
        if let Some(ids) = self.ready.get_mut(&key) {
            ids.remove(id);
            if ids.is_empty() {
                self.ready.remove(&key);
            }
        }
        Some(entry)
    }

    /// Ends at most `max` waits that are over. Returns whether more may be.
    pub fn end_waits(&mut self, now: ClusterTime, max: usize) -> bool {
        for _ in 0..max {
            if self.waiting.first().is_none_or(|(at, _)| *at > now) {
                return false;
            }
            if let Some((_, id)) = self.waiting.pop_first()
                && let Some(entry) = self.entries.get_mut(&id)
            {
                entry.waits_until = None;
                let key = (entry.provider.clone(), entry.purpose);
                self.ready.entry(key).or_default().insert(id);
            }
        }
        true
    }

    /// Hands out invoices whose wait [`DueQueue::end_waits`] has ended. During a pause it hands out
    /// none for a new attempt, and during an outage only as many as may probe the provider.
    pub fn take(
        &mut self,
        request: &DueRequest,
        ledger: &Ledger,
        providers: &mut Providers,
        now: ClusterTime,
        wall: WallTime,
    ) -> DueInvoices {
        let provider = request.provider.as_ref();
        let mut purposes = [
            Purpose::Outcome,
            Purpose::Attempt,
            Purpose::Repeat,
            Purpose::Check,
        ];
        let first = self.turns % purposes.len();
        purposes.rotate_left(first);
        let mut taken = DueInvoices {
            ids: Vec::new(),
            quiet_ms: u64::MAX,
        };
        for purpose in purposes {
            let mut ids = self.first_ready(request, purpose, request.limit - taken.ids.len());
            if matches!(purpose, Purpose::Attempt | Purpose::Repeat) && !ids.is_empty() {
                // A few invoices without a card would use up every probe.
                let yields = purpose == Purpose::Repeat
                    && providers.has_outage(provider)
                    && !self.first_ready(request, Purpose::Attempt, 1).is_empty();
                let allowed = if yields || ledger.are_own_charges_paused(provider) {
                    0
                } else {
                    providers.offer_attempts(provider, ids.len(), now, wall)
                };
                ids.truncate(allowed);
                taken.quiet_ms = HELD_BACK_MS;
            }
            for id in ids {
                if self.hand_out(&id, now) {
                    taken.ids.push(id);
                } else {
                    taken.quiet_ms = 0;
                }
            }
        }
        self.turns += usize::from(!taken.ids.is_empty());
        if let Some((at, _)) = self.waiting.first() {
            taken.quiet_ms = taken.quiet_ms.min(now.ms_until(*at));
        }
        taken
    }

    fn first_ready(&self, request: &DueRequest, purpose: Purpose, max: usize) -> Vec<InvoiceId> {
        let Some(ids) = self.ready.get(&(request.provider.clone(), purpose)) else {
            return Vec::new();
        };
        let prefix = request.prefix.as_str();
        ids.range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(|id| id.as_str().starts_with(prefix))
            .take(max)
            .cloned()
            .collect()
    }

    /// Lets the invoice wait for its caller. Returns false, and forgets it, if its call has lapsed.
    fn hand_out(&mut self, id: &InvoiceId, now: ClusterTime) -> bool {
        let Some(mut entry) = self.remove(id).filter(|entry| now < entry.lapses_at) else {
            return false;
        };
        entry.times_taken = entry.times_taken.saturating_add(1);
        let at = now.plus(again_ms(entry.times_taken));
        self.wait(id.clone(), entry, at);
        true
    }
}

fn again_ms(times_taken: u32) -> u64 {
    let factor = 2_u64.saturating_pow(times_taken.saturating_sub(1));
    AGAIN_MS_MIN.saturating_mul(factor).min(CALL_AGAIN_MS_MAX)
}

/// Returns the invoice of a command that is a step of `charge_once`.
fn called_invoice(command: &Command) -> Option<&InvoiceId> {
    match command {
        Command::WithRecords(with) => called_invoice(&with.command),
        Command::FinishOwnCharge(finish) | Command::EndOwnFunction(finish) => {
            Some(&finish.key.invoice)
        }
        Command::AnswerSearch(answer) => Some(&answer.key.invoice),
        _ => command.own_begin().map(|(begin, _)| &begin.invoice),
    }
}
