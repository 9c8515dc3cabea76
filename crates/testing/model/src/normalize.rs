//! Clears the parts of a state that can have no further effect, so that the search visits fewer
//! states. A wrong line here would hide states: `tests/search/equivalence.rs` compares searches
//! with and without it.
//!
//! An *opening* is an attempt's index among all attempts, before and after a restore.

use crate::config::{KeyRetention, Rule};
use crate::model::InvoiceModel;
use crate::state::{
    Activity, Attempt, KeyMemory, NONE, NUMBERS, OBJECTS, OPENINGS, Object, ProtocolState,
    SentRequest, Worker, stage,
};

impl InvoiceModel {
    /// Resets the parts of `state` that no later step depends on, and sorts the abandoned requests,
    /// so that equivalent states become equal.
    pub fn normalize(&self, state: &mut ProtocolState) {
        for at in 0..state.workers.len() {
            let who = state.workers[at];
            if self.is_idle(state, &who) {
                state.workers[at] = Worker::default();
            } else if !self.config.counts_senders() {
                state.workers[at].opened = false;
                state.workers[at].sole_sender = false;
                state.workers[at].sends = 0;
                if who.activity == Activity::Doubt {
                    // It may send again, exactly like a worker that has not sent yet.
                    state.workers[at].activity = Activity::Begun;
                }
                if who.activity == Activity::Leased {
                    state.workers[at].opening = NONE;
                }
            }
        }
        self.normalize_ledger(state);
        self.normalize_provider(state);
        for opening in 0..OPENINGS {
            if !self.time_matters(state, opening as u8) {
                state.stages[opening] = stage::DRAINED;
            }
        }
        state.abandoned.sort_unstable();
    }

    /// Whether every further step of this worker would be refused: it has no current token and may
    /// not send.
    fn is_idle(&self, state: &ProtocolState, who: &Worker) -> bool {
        let config = &self.config;
        if who.current || self.old_tokens_live() {
            return false;
        }
        match who.activity {
            Activity::Idle => true,
            Activity::Leased => config.has(Rule::BeginNeedsToken),
            Activity::Created => {
                config.has(Rule::AttachNeedsToken) && config.has(Rule::OnlyRecordedConfirmed)
            }
            Activity::HeardNo => config.has(Rule::DeclineNeedsToken),
            Activity::SawNothing => config.has(Rule::LookUpNeedsToken),
            Activity::Waiting => false,
            Activity::Begun | Activity::Doubt => {
                let without_object =
                    config.objects && who.object == NONE && config.has(Rule::AttachNeedsToken);
                without_object || !self.may_send(state, who)
            }
        }
    }

    fn normalize_ledger(&self, state: &mut ProtocolState) {
        let counts = self.config.counts_senders();
        for ledger in [Some(&mut state.ledger), state.backup.as_mut()]
            .into_iter()
            .flatten()
        {
            let live = ledger.live();
            if live.is_none() || !counts {
                ledger.taken_over = false;
            }
            if live.is_none() || self.config.timeless() {
                ledger.granted_after_drain = false;
                ledger.cluster_stage = stage::OPEN;
            }
            for number in 0..NUMBERS {
                if ledger.attempts[number] == Attempt::Unused {
                    ledger.openings[number] = number as u8;
                }
            }
        }
        if state.restored {
            state.backup = None;
        }
        if state.live_opening().map(|opening| opening as u8) != Some(state.operator_saw_nothing_for)
        {
            state.operator_saw_nothing_for = NONE;
        }
    }

    fn normalize_provider(&self, state: &mut ProtocolState) {
        for key in 0..OPENINGS {
            if self.key_matters(state, key) {
                continue;
            }
            state.memory[key] = KeyMemory::Nothing;
            state.creates[key] = NONE;
            state.creates_failed &= !(1 << key);
        }
        for object in 0..OBJECTS {
            let unpaid = matches!(
                state.objects[object],
                Object::Confirmable | Object::Cancelled
            );
            if unpaid && !refers_to_object(state, object as u8) {
                state.objects[object] = Object::Absent;
            }
        }
        if self.config.keys == KeyRetention::Ignored {
            state.memory = [KeyMemory::Nothing; OPENINGS];
        }
    }

    /// Whether a request may still be sent under this key, now or after the ledger issues it again.
    fn key_matters(&self, state: &ProtocolState, key: usize) -> bool {
        let again = self.config.restore && !state.restored;
        let issued_later = (0..NUMBERS).any(|number| {
            let opening = if state.restored {
                number + NUMBERS
            } else {
                number
            } as u8;
            state.ledger.attempts[number] == Attempt::Unused && self.key_of(opening) == key
        });
        let live = state
            .ledger
            .live_all()
            .any(|number| self.key_of(state.ledger.openings[number]) == key);
        again || issued_later || live || uses(state, |opening| self.key_of(opening) == key)
    }

    /// Whether a rule still depends on the time that has passed for this opening.
    fn time_matters(&self, state: &ProtocolState, opening: u8) -> bool {
        if self.config.timeless() {
            return false;
        }
        let live = |ledger: &crate::state::Ledger| {
            ledger
                .live_all()
                .any(|number| ledger.openings[number] == opening)
        };
        let remembered = self.config.keys == KeyRetention::UntilDrained
            && state
                .memory
                .iter()
                .any(|memory| memory.first_opening() == Some(opening));
        live(&state.ledger)
            || state.backup.as_ref().is_some_and(live)
            || remembered
            || uses(state, |used| used == opening)
    }
}

/// Whether a worker or an abandoned request belongs to a matching opening.
fn uses(state: &ProtocolState, such: impl Fn(u8) -> bool) -> bool {
    let worker = state
        .workers
        .iter()
        .any(|who| who.opening != NONE && such(who.opening));
    worker
        || state
            .abandoned
            .iter()
            .any(|send| *send != SentRequest::GONE && such(send.opening))
}

fn refers_to_object(state: &ProtocolState, object: u8) -> bool {
    state.ledger.object == object
        || state.backup.is_some_and(|backup| backup.object == object)
        || state.workers.iter().any(|who| who.object == object)
        || state.abandoned.iter().any(|send| send.object == object)
        || state.creates.contains(&object)
}
