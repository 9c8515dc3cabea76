//! What a gate does: create, send, wait, give up, look up, restart. A gate may stall between any
//! two steps. It does not check its lease before it sends, because safety must not depend on that
//! check.
//!
//! The *gate* is the worker's adapter to the provider, and an *object* is a PaymentIntent. An
//! *opening* is an attempt's index among all attempts, before and after a restore. A step returns
//! `None` if it is not possible.

use crate::config::Rule;
use crate::model::InvoiceModel;
use crate::state::{
    ABANDONED_MAX, Activity, NONE, Object, ProtocolState, SentRequest, Worker, only_if, stage,
};

impl ProtocolState {
    /// Keeps a request whose sender has stopped waiting. Beyond the bound the request is lost,
    /// which can happen to any request.
    fn add_abandoned(&mut self, send: SentRequest, max: u8) {
        let bound = ABANDONED_MAX.min(usize::from(max));
        if let Some(free) = self.abandoned[..bound]
            .iter_mut()
            .find(|slot| **slot == SentRequest::GONE)
        {
            *free = send;
        }
    }
}

impl Worker {
    /// A worker that holds the current token and has not called BeginCharge. `opened` is the
    /// opening of an attempt that was already opened under this lease.
    pub fn leased(opened: Option<u8>) -> Self {
        Self {
            activity: Activity::Leased,
            current: true,
            opening: opened.unwrap_or(NONE),
            opened: opened.is_some(),
            ..Self::default()
        }
    }

    /// The request that this worker waits for.
    pub fn request(&self) -> Option<SentRequest> {
        (self.activity == Activity::Waiting).then_some(SentRequest {
            opening: self.opening,
            object: self.object,
            late: self.late,
        })
    }
}

impl InvoiceModel {
    /// Creates an object under the attempt's create key. The provider returns the same object as
    /// long as it remembers that key. Not possible while it has a server error stored under it.
    pub fn create(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = state.workers[worker];
        only_if(self.may_create(state, &who))?;
        let key = self.key_of(who.opening);
        only_if(state.creates_failed & (1 << key) == 0)?;
        if state.creates[key] == NONE {
            let free = state
                .objects
                .iter()
                .position(|object| *object == Object::Absent)?;
            state.objects[free] = Object::Confirmable;
            state.creates[key] = free as u8;
        }
        let who = &mut state.workers[worker];
        who.object = state.creates[key];
        who.activity = Activity::Created;
        Some(())
    }

    /// Whether the worker has begun, has no object yet, and may send.
    pub fn may_create(&self, state: &ProtocolState, who: &Worker) -> bool {
        self.config.objects
            && who.activity == Activity::Begun
            && who.object == NONE
            && self.may_send(state, who)
    }

    /// Sends the charge, or sends it again, if `may_send` allows that. The worker then waits. The
    /// request may arrive late if the search allows late requests, or if `not_after` has passed.
    pub fn send(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = state.workers[worker];
        let ready = match who.activity {
            Activity::Begun | Activity::Doubt => !self.config.objects || who.object != NONE,
            Activity::Created => !self.config.has(Rule::OnlyRecordedConfirmed),
            _ => false,
        };
        only_if(ready && self.may_send(state, &who))?;
        let late = self.config.late_sends || state.stages[usize::from(who.opening)] != stage::OPEN;
        let who = &mut state.workers[worker];
        who.activity = Activity::Waiting;
        // The rules only distinguish none, one and several.
        who.sends = (who.sends + 1).min(2);
        who.late = late;
        Some(())
    }

    /// The worker stops waiting for the provider's answer, and is in doubt. Its request may still
    /// arrive, unless `abandoned_max` such requests are on their way already.
    pub fn give_up(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = &mut state.workers[worker];
        let request = who.request()?;
        who.activity = Activity::Doubt;
        who.late = false;
        state.add_abandoned(request, self.config.abandoned_max);
        Some(())
    }

    /// The lease holder looks the unresolved attempt up at the provider, and finds no charge. Not
    /// possible unless `shows_nothing` allows that result. Before `in_flight_max` has passed, a
    /// charge may still follow. The report to the ledger is a later step.
    pub fn look_up(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = state.workers[worker];
        let free = matches!(
            who.activity,
            Activity::Leased | Activity::Begun | Activity::Doubt
        );
        only_if(self.config.look_up && free && who.current)?;
        let opening = state.live_opening()?;
        only_if(self.shows_nothing(state, opening))?;
        state.workers[worker] = Worker {
            activity: Activity::SawNothing,
            current: true,
            opening: opening as u8,
            ..Worker::default()
        };
        Some(())
    }

    /// Whether a look-up at this moment may find no charge. Before `not_after` + `in_flight_max`,
    /// and in a search without time, it always may. Later it may only if the key has no charge or,
    /// with objects, if the recorded object is absent or can still be confirmed.
    pub fn shows_nothing(&self, state: &ProtocolState, opening: usize) -> bool {
        if self.config.timeless() || state.stages[opening] != stage::DRAINED {
            return true;
        }
        if self.config.objects {
            let object = state.ledger.standing_object();
            return object
                .is_none_or(|object| state.objects[usize::from(object)] == Object::Confirmable);
        }
        state.charged & (1 << self.key_of(opening as u8)) == 0
    }

    /// An idle worker becomes a second gate under the current lease, with the same token.
    pub fn second_gate(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let idle = state.workers[worker].activity == Activity::Idle;
        only_if(self.config.second_gates && idle && state.ledger.leased)?;
        let opener = state.workers.iter().find(|who| who.current && who.opened);
        state.workers[worker] = Worker::leased(opener.map(|who| who.opening));
        Some(())
    }

    /// The gate restarts under the same lease and forgets its requests. A sent request stays
    /// on its way.
    pub fn restart(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = state.workers[worker];
        let nothing_to_forget = matches!(who.activity, Activity::Idle | Activity::Leased);
        only_if(self.config.restarts && who.current && !nothing_to_forget)?;
        state.workers[worker] = Worker::leased(who.opened.then_some(who.opening));
        if let Some(request) = who.request() {
            state.add_abandoned(request, self.config.abandoned_max);
        }
        Some(())
    }

    /// Resets a busy worker that does not hold the current token to idle, as if its process had
    /// exited. A lease holder can do so only after `lease_ends`.
    pub fn dies(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = state.workers[worker];
        only_if(who.activity != Activity::Idle && !who.current)?;
        state.workers[worker] = Worker::default();
        Some(())
    }

    /// Moves one opening to its next stage in true time: past `not_after`, then past
    /// `in_flight_max`. The last stage drops the requests that were sent in time and have not
    /// arrived, and leaves their senders in doubt. ClusterTime follows at once, unless the search
    /// lets it lag.
    pub fn time_passes(&self, state: &mut ProtocolState, opening: u8) -> Option<()> {
        let at = usize::from(opening);
        // All attempts have equal terms, so the deadlines of an earlier attempt pass first.
        let in_order = state.stages[..at]
            .iter()
            .all(|earlier| *earlier > state.stages[at]);
        only_if(state.stages[at] != stage::DRAINED && in_order)?;
        state.stages[at] += 1;
        if state.stages[at] == stage::DRAINED {
            for send in &mut state.abandoned {
                if send.opening == opening && !send.late {
                    *send = SentRequest::GONE;
                }
            }
            for who in &mut state.workers {
                if who.activity == Activity::Waiting && who.opening == opening && !who.late {
                    who.activity = Activity::Doubt;
                }
            }
        }
        if !self.config.cluster_lags() && state.live_opening() == Some(at) {
            state.ledger.cluster_stage = state.stages[at];
        }
        Some(())
    }

    /// Lets ClusterTime catch up with true time by one stage of the unresolved attempt. It lags
    /// after it stood still, or after a restore set it back.
    pub fn cluster_time_moves(&self, state: &mut ProtocolState) -> Option<()> {
        let opening = state.live_opening()?;
        only_if(self.config.cluster_lags() && state.ledger.cluster_stage < state.stages[opening])?;
        state.ledger.cluster_stage += 1;
        Some(())
    }

    /// Whether a token from before the restore may be granted again.
    pub fn old_tokens_live(&self) -> bool {
        self.config.restore && !self.config.has(Rule::TokensJump)
    }
}
