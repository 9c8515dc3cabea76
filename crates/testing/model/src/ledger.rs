//! The ledger's rules: leases, attempts and settlements. A command that `billing-core/src/ledger`
//! would refuse returns `None` here.
//!
//! The *gate* is the worker's adapter to the provider, and an *object* is a PaymentIntent. A
//! *closing* attempt was declined without proof that the decline is final.
//!
//! An *opening* is an attempt's index among all attempts, before and after a restore.

use crate::config::{KeyRetention, Rule};
use crate::model::InvoiceModel;
use crate::state::{
    Activity, Attempt, InvoicePhase, NONE, NUMBERS, Object, ProtocolState, Worker, number_of,
    only_if, stage,
};

impl ProtocolState {
    /// Ends the lease and invalidates its token.
    pub fn end_lease(&mut self) {
        self.ledger.leased = false;
        self.ledger.granted_after_drain = false;
        for worker in &mut self.workers {
            worker.current = false;
        }
    }

    /// Ends the attempt without a charge.
    pub fn attempt_dead(&mut self, number: usize) {
        self.ledger.attempts[number] = Attempt::Dead;
    }
}

impl InvoiceModel {
    /// Grants the lease to an idle worker, if the invoice is open and not leased. Notes whether the
    /// unresolved attempt's `not_after` + `in_flight_max` has passed. `old` names a worker that
    /// already holds the same token, which is possible only if a rule is missing.
    pub fn acquire(
        &self,
        state: &mut ProtocolState,
        worker: usize,
        old: Option<usize>,
    ) -> Option<()> {
        let free = state.ledger.phase == InvoicePhase::Ready && !state.ledger.leased;
        only_if(free && state.workers[worker].activity == Activity::Idle)?;
        if let Some(old) = old {
            let holder = &mut state.workers[old];
            only_if(state.restored && holder.activity != Activity::Idle && old != worker)?;
            holder.current = true;
        }
        state.ledger.leased = true;
        state.ledger.granted_after_drain = self.is_drained(state);
        state.workers[worker] = Worker::leased(None);
        Some(())
    }

    /// Whether `not_after` + `in_flight_max` of the open attempt has passed, so that a look-up
    /// under a lease granted now counts.
    fn is_drained(&self, state: &ProtocolState) -> bool {
        let Some(opening) = state.live_opening() else {
            return false;
        };
        let cluster = state.ledger.cluster_stage == stage::DRAINED;
        // A wrong wall clock is assumed to say whatever does the most harm.
        let wall = self.config.wall_wrong || state.stages[opening] == stage::DRAINED;
        if self.config.has(Rule::LookUpBothClocks) {
            cluster && wall
        } else {
            cluster || wall
        }
    }

    /// Ends the lease, as a release, an expiry or an operator does.
    pub fn lease_ends(&self, state: &mut ProtocolState) -> Option<()> {
        state.ledger.leased.then(|| state.end_lease())
    }

    /// Whether the ledger accepts this worker's token. `rule` is the one that refuses a stale token.
    fn accepts_token(&self, state: &ProtocolState, who: &Worker, rule: Rule) -> bool {
        who.current || (!self.config.has(rule) && state.ledger.phase != InvoicePhase::Paid)
    }

    /// Applies BeginCharge: takes over the open attempt, or opens the next one. Refused with a
    /// stale token, while an attempt is closing, between a restore and AllowCharges, and when the
    /// search's attempts are used up.
    pub fn begin(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let config = &self.config;
        let ledger = state.ledger;
        let who = state.workers[worker];
        only_if(who.activity == Activity::Leased && !ledger.charges_closed)?;
        only_if(self.accepts_token(state, &who, Rule::BeginNeedsToken))?;
        match ledger.live() {
            Some(number) if ledger.attempts[number] == Attempt::Closing => return None,
            Some(number) if config.has(Rule::OneKeyAtATime) => {
                self.take_over(state, worker, number)
            }
            Some(_) | None => {
                let processing = ledger.phase == InvoicePhase::Ready && ledger.leased;
                only_if(processing || !config.has(Rule::BeginOnlyProcessing))?;
                self.open(state, worker, ledger.next()?);
            }
        }
        Some(())
    }

    /// Continues the open attempt under the same key. The caller may be a second gate.
    fn take_over(&self, state: &mut ProtocolState, worker: usize, number: usize) {
        let opening = state.ledger.openings[number];
        let who = &mut state.workers[worker];
        let own = who.opened && who.opening == opening;
        if !own || self.config.has(Rule::BeginAgainIsTakeOver) {
            state.ledger.taken_over = true;
        }
        // BeginCharge derives the send window from ClusterTime and wall time. The gate counts it
        // down on its own clock.
        let passed = state.stages[usize::from(opening)] > stage::OPEN;
        let window_wrong =
            !self.config.wall_forbids() && state.ledger.cluster_stage == stage::OPEN && passed;
        *who = Worker {
            activity: Activity::Begun,
            current: who.current,
            opening,
            opened: own,
            sole_sender: !state.ledger.taken_over,
            sends: 0,
            window_wrong,
            late: false,
            object: state.ledger.standing_object().unwrap_or(NONE),
        };
    }

    fn open(&self, state: &mut ProtocolState, worker: usize, number: usize) {
        let era = if state.restored { NUMBERS } else { 0 };
        let opening = (number + era) as u8;
        let ledger = &mut state.ledger;
        ledger.attempts[number] = Attempt::Open;
        ledger.openings[number] = opening;
        ledger.taken_over = false;
        ledger.granted_after_drain = false;
        ledger.cluster_stage = stage::OPEN;
        state.stages[usize::from(opening)] = stage::OPEN;
        let who = &mut state.workers[worker];
        *who = Worker {
            activity: Activity::Begun,
            current: who.current,
            opening,
            opened: true,
            sole_sender: true,
            object: state.ledger.standing_object().unwrap_or(NONE),
            ..Worker::default()
        };
    }

    /// Records the worker's object for the invoice. The first attached object wins; later callers
    /// get it as the answer. Refused with a stale token, or if no attempt is unresolved.
    pub fn attach(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let ledger = state.ledger;
        let who = state.workers[worker];
        only_if(who.activity == Activity::Created)?;
        only_if(self.accepts_token(state, &who, Rule::AttachNeedsToken))?;
        let number = ledger.live()?;
        let object = match ledger.standing_object() {
            Some(standing) if self.config.has(Rule::FirstObjectWins) => standing,
            _ => {
                let known_cancelled = ledger.cancelled && ledger.object == who.object;
                only_if(ledger.attempts[number] == Attempt::Open && !known_cancelled)?;
                state.ledger.object = who.object;
                state.ledger.cancelled = false;
                who.object
            }
        };
        let who = &mut state.workers[worker];
        who.object = object;
        who.activity = Activity::Begun;
        Some(())
    }

    /// Reports the worker's decline, and ends the lease. The attempt ends if the ledger accepts the
    /// gate's reason why the decline is final. Otherwise it becomes closing.
    pub fn decline(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let config = &self.config;
        let who = state.workers[worker];
        only_if(who.activity == Activity::HeardNo)?;
        let number = self.attempt_to_settle(state, &who, Rule::DeclineNeedsToken)?;
        if self.is_final_decline(state, number, &who) {
            state.attempt_dead(number);
            if !config.has(Rule::ObjectOfInvoice) {
                state.ledger.object = NONE;
            }
        } else {
            state.ledger.attempts[number] = Attempt::Closing;
        }
        state.end_lease();
        state.workers[worker] = Worker::default();
        Some(())
    }

    /// The gate states its strongest reason. Returns whether that reason holds.
    fn is_final_decline(&self, state: &ProtocolState, number: usize, who: &Worker) -> bool {
        let config = &self.config;
        let ledger = &state.ledger;
        if config.objects {
            return ledger.standing_object().is_some();
        }
        // A search does not last until the provider has forgotten every key from before the
        // restore.
        let key_may_be_older = usize::from(who.opening) >= NUMBERS
            && !config.new_keys_after_restore
            && config.has(Rule::StickyNotAfterRestore);
        if (config.sticky && !key_may_be_older) || !config.has(Rule::StickyNeedsTerms) {
            return true;
        }
        let believed = config.has(Rule::SoleSendNotAfterTakeOver);
        if config.sole_send && who.sends == 1 && (who.sole_sender || !believed) {
            let open = ledger.attempts[number] == Attempt::Open;
            return !believed || (open && who.opened && !ledger.taken_over);
        }
        !config.has(Rule::DeclineNeedsFinality)
    }

    /// The attempt that a report under this worker's token settles; `None` if it is refused.
    fn attempt_to_settle(&self, state: &ProtocolState, who: &Worker, rule: Rule) -> Option<usize> {
        only_if(self.accepts_token(state, who, rule))?;
        let number = state.ledger.live()?;
        (number_of(who.opening) == number).then_some(number)
    }

    /// Reports a look-up that found nothing, and ends the lease. The attempt ends only if the lease
    /// was granted after `not_after` + `in_flight_max`. When the gate looked does not matter.
    pub fn report_nothing(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let config = &self.config;
        let who = state.workers[worker];
        only_if(who.activity == Activity::SawNothing)?;
        let number = self.attempt_to_settle(state, &who, Rule::LookUpNeedsToken)?;
        let counts = if !config.has(Rule::LookUpAfterDrain) {
            true
        } else if config.has(Rule::LookUpGrantedAfter) {
            state.ledger.granted_after_drain
        } else {
            self.is_drained(state)
        };
        if counts {
            state.attempt_dead(number);
        }
        state.end_lease();
        state.workers[worker] = Worker::default();
        Some(())
    }

    /// Returns the attempt that the lease holder may give up. The gate does that after a server
    /// error or a lost answer, and the search allows it at any moment.
    fn attempt_to_give_up(&self, state: &ProtocolState, who: &Worker) -> Option<usize> {
        let is_free = matches!(who.activity, Activity::Begun | Activity::Doubt);
        only_if(self.config.server_errors && is_free && who.current)?;
        self.attempt_to_settle(state, who, Rule::DeclineNeedsToken)
    }

    /// Reports that the worker has got no object, and ends the lease. The attempt ends unless
    /// another gate has recorded an object meanwhile.
    pub fn report_no_object(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = state.workers[worker];
        let number = self.attempt_to_give_up(state, &who)?;
        only_if(who.object == NONE)?;
        let ledger = &state.ledger;
        if ledger.standing_object().is_none() && ledger.attempts[number] == Attempt::Open {
            state.attempt_dead(number);
        }
        state.end_lease();
        state.workers[worker] = Worker::default();
        Some(())
    }

    /// Ends the attempt and the lease, after the provider has cancelled the worker's object. The
    /// ledger learns of the cancellation in a later step. Without the rule, an unpaid object is
    /// enough, and the ledger drops it.
    pub fn report_unanswered(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = state.workers[worker];
        let number = self.attempt_to_give_up(state, &who)?;
        only_if(who.object != NONE && state.ledger.standing_object().is_some())?;
        match state.objects[usize::from(who.object)] {
            Object::Cancelled => {}
            Object::Confirmable if !self.config.has(Rule::ReplacedAfterCancel) => {
                state.ledger.object = NONE;
            }
            Object::Absent | Object::Confirmable | Object::Succeeded => return None,
        }
        state.attempt_dead(number);
        state.end_lease();
        state.workers[worker] = Worker::default();
        Some(())
    }

    /// Records a real charge under `key` once, settles its attempt and ends the lease. The ledger
    /// accepts this from any reporter (gate, look-up, webhook, operator) at any time.
    ///
    /// The invoice becomes PAID if this is its first charge and settles the unresolved attempt, or
    /// if it was in REVIEW without a charge and without an unresolved attempt. Otherwise it goes to
    /// REVIEW.
    pub fn charge_reported(&self, state: &mut ProtocolState, key: u8) -> Option<()> {
        let bit = 1 << key;
        only_if(state.charged & bit != 0 && state.ledger.recorded & bit == 0)?;
        let ledger = &mut state.ledger;
        let live = ledger.live();
        // The report carries the object's id, so it settles the attempt that is open through that
        // object.
        let object = ledger
            .standing_object()
            .is_some_and(|object| state.objects[usize::from(object)] == Object::Succeeded);
        let named = (0..NUMBERS).find(|number| {
            ledger.attempts[*number] != Attempt::Unused
                && self.key_of(ledger.openings[*number]) == usize::from(key)
        });
        // The restore forgot this attempt number. From now on the ledger knows it and does not
        // issue it again.
        let number = named.unwrap_or_else(|| {
            let number = number_of(key);
            let free = ledger.attempts[number] == Attempt::Unused;
            if free { number } else { NUMBERS }
        });
        let settled = live
            .filter(|live| object || *live == number)
            .unwrap_or(number);
        let foreseen = live == Some(settled);
        let first = ledger.recorded == 0;
        ledger.recorded |= bit;
        if settled < NUMBERS {
            if ledger.attempts[settled] == Attempt::Unused {
                ledger.openings[settled] = key;
            }
            ledger.attempts[settled] = Attempt::Settled;
        }
        let pays = first
            && match ledger.phase {
                InvoicePhase::Review => foreseen || live.is_none(),
                InvoicePhase::Ready | InvoicePhase::Failed => foreseen,
                InvoicePhase::Paid => false,
            };
        ledger.phase = if pays {
            InvoicePhase::Paid
        } else {
            InvoicePhase::Review
        };
        state.end_lease();
        Some(())
    }

    /// Records that the provider has cancelled the recorded object, and ends the unresolved attempt
    /// without a charge: neither can succeed any more.
    pub fn cancel_reported(&self, state: &mut ProtocolState) -> Option<()> {
        let object = state.ledger.standing_object()?;
        only_if(state.objects[usize::from(object)] == Object::Cancelled)?;
        state.ledger.cancelled = true;
        if let Some(number) = state.ledger.live() {
            state.attempt_dead(number);
        }
        Some(())
    }

    /// Puts an invoice with an unresolved attempt and no lease in REVIEW, if the provider has no
    /// look-up. `not_after` + `in_flight_max` must have passed in ClusterTime.
    pub fn goes_to_review(&self, state: &mut ProtocolState) -> Option<()> {
        let ledger = &state.ledger;
        ledger.live()?;
        let due = ledger.cluster_stage == stage::DRAINED
            && !ledger.leased
            && ledger.phase == InvoicePhase::Ready;
        only_if(due && !self.config.look_up)?;
        state.ledger.phase = InvoicePhase::Review;
        Some(())
    }

    /// Possible only if a rule is missing: a closing attempt ends because time has passed.
    pub fn closing_expires(&self, state: &mut ProtocolState) -> Option<()> {
        let number = state.ledger.live()?;
        let due = state.ledger.attempts[number] == Attempt::Closing
            && state.ledger.cluster_stage == stage::DRAINED;
        only_if(due && !self.config.has(Rule::ClosingNeedsEvidence))?;
        state.attempt_dead(number);
        Some(())
    }

    /// Whether the gate may send now: only within the time window that BeginCharge returned. If the
    /// provider has neither keys nor objects, only the attempt's first gate may send, and only
    /// once.
    pub fn may_send(&self, state: &ProtocolState, who: &Worker) -> bool {
        let config = &self.config;
        let within = state.stages[usize::from(who.opening)] == stage::OPEN
            || who.window_wrong
            || !config.has(Rule::GateKeepsNotAfter);
        let once = config.keys != KeyRetention::Ignored
            || config.objects
            || !config.has(Rule::OneSend)
            || (who.sole_sender && who.sends == 0);
        within && once
    }
}
