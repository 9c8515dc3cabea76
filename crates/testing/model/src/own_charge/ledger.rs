//! The ledger's rules for Begin and Finish. Knows neither the provider's books nor what the callers
//! really do.

use crate::config::{MissingRules, Rule};
use crate::state::only_if;

pub const ATTEMPTS: usize = 2;

/// A set of request ids or of payment ids, all below 8.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct IdSet(u8);

impl IdSet {
    pub fn insert(&mut self, id: u8) {
        self.0 |= 1 << id;
    }

    pub fn remove(&mut self, id: u8) {
        self.0 &= !(1 << id);
    }

    pub fn contains(self, id: u8) -> bool {
        self.0 & (1 << id) != 0
    }

    pub fn count(self) -> u8 {
        self.0.count_ones() as u8
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum AttemptState {
    #[default]
    Unused,
    Open,
    /// Declined without proof that the decline is final. No holder continues it.
    Closing,
    Charged,
    NotCharged,
    /// It has ended as not sent, and the next Begin opens it again while its key is honoured.
    NotSent,
}

/// A request id is good for one lease, so here it also stands for the token and the holder's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attempt {
    pub state: AttemptState,
    pub holders: IdSet,
    pub last_holder: u8,
    pub was_unknown: bool,
    /// The last send window and the time in flight are over.
    pub is_drained: bool,
    /// The wait for a look-up is over. Unlike `is_drained`, it can start again without a permission.
    pub is_wait_over: bool,
    /// Another send window and the time in flight no longer fit into the key's life.
    pub is_key_old: bool,
    /// The provider's ids that reports have named.
    payment_ids: IdSet,
    /// A payment is recorded under the id that is derived from the key.
    has_derived_id: bool,
}

impl Attempt {
    pub fn is_unresolved(&self) -> bool {
        matches!(self.state, AttemptState::Open | AttemptState::Closing)
    }

    pub fn payments(&self) -> u8 {
        self.payment_ids.count() + u8::from(self.has_derived_id)
    }

    /// Ends the attempt, and drops the fields that no rule reads any more.
    fn end(&mut self, state: AttemptState) {
        self.state = state;
        self.holders = IdSet::default();
        self.last_holder = 0;
        self.was_unknown = false;
        self.is_wait_over = false;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ledger {
    missing: MissingRules,
    /// Every caller states how long the provider honours keys.
    has_keys: bool,
    pub attempts: [Attempt; ATTEMPTS],
    /// The request id that holds the lease.
    pub lease: Option<u8>,
    /// The request ids that have had a lease.
    pub used_ids: IdSet,
    /// The invoice is in REVIEW for the outcome of its unresolved attempt.
    is_unanswered: bool,
}

impl Ledger {
    pub fn new(missing: MissingRules, has_keys: bool) -> Self {
        Self {
            missing,
            has_keys,
            attempts: [Attempt::default(); ATTEMPTS],
            lease: None,
            used_ids: IdSet::default(),
            is_unanswered: false,
        }
    }

    pub fn has(&self, rule: Rule) -> bool {
        !self.missing.has(rule)
    }

    pub fn unresolved(&self) -> Option<usize> {
        self.attempts.iter().position(Attempt::is_unresolved)
    }

    pub fn payments(&self) -> u8 {
        self.attempts.iter().map(Attempt::payments).sum()
    }

    /// How many payments the ledger advises to refund. An attempt's second id is only a question.
    pub fn payments_to_refund(&self) -> u8 {
        let certain_of = |attempt: &Attempt| {
            let mut named = attempt.payment_ids.count();
            if self.has(Rule::SecondIdIsQuestion) {
                named = named.min(1);
            }
            named + u8::from(attempt.has_derived_id)
        };
        let certain: u8 = self.attempts.iter().map(certain_of).sum();
        certain.saturating_sub(1)
    }

    /// Whether the invoice is in REVIEW, and so listed for a person.
    pub fn is_listed(&self) -> bool {
        let is_contradicted =
            |attempt: &Attempt| attempt.state == AttemptState::NotCharged && attempt.payments() > 0;
        self.is_unanswered || self.payments() > 1 || self.attempts.iter().any(is_contradicted)
    }

    pub fn is_paid(&self) -> bool {
        self.payments() == 1 && !self.is_listed()
    }

    fn may_continue(&self, attempt: &Attempt) -> bool {
        let is_honoured = if self.has_keys {
            !attempt.is_key_old || !self.has(Rule::KeyLifeBoundsHolders)
        } else {
            !self.has(Rule::SentOnce)
        };
        attempt.state == AttemptState::Open && is_honoured
    }

    /// Returns the attempt that a new Begin would continue or open. It can be beyond `ATTEMPTS`.
    pub fn next_permission(&self) -> Option<usize> {
        only_if(self.lease.is_none() && self.payments() == 0 && !self.is_listed())?;
        if let Some(at) = self.unresolved() {
            return self.may_continue(&self.attempts[at]).then_some(at);
        }
        let is_used = |attempt: &&Attempt| attempt.state != AttemptState::Unused;
        let used = self.attempts.iter().filter(is_used).count();
        let keeps_key = self.attempts[..used]
            .last()
            .is_some_and(|last| last.state == AttemptState::NotSent && !last.is_key_old);
        Some(if keeps_key { used - 1 } else { used })
    }

    /// Returns the attempt that the caller may send, or None for a refusal.
    pub fn begin(&mut self, id: u8, is_repeat: bool) -> Option<usize> {
        if let Some(holder) = self.lease {
            only_if(holder == id || !self.has(Rule::RepeatNeedsId))?;
            only_if(is_repeat || !self.has(Rule::RepeatNeedsMark))?;
            let at = self.unresolved()?;
            let attempt = &self.attempts[at];
            return (attempt.state == AttemptState::Open && !attempt.is_drained).then_some(at);
        }
        only_if(!self.used_ids.contains(id))?;
        let at = self.next_permission()?;
        let attempt = self.attempts.get_mut(at)?;
        attempt.state = AttemptState::Open;
        attempt.holders.insert(id);
        attempt.last_holder = id;
        attempt.is_drained = false;
        attempt.is_wait_over = false;
        self.used_ids.insert(id);
        self.lease = Some(id);
        Some(at)
    }

    /// Records a payment of the attempt, under the provider's id if the report has one.
    pub fn charged(&mut self, at: usize, payment_id: Option<u8>) {
        let are_joined = self.has(Rule::ReportsAreOnePayment);
        let attempt = &mut self.attempts[at];
        match payment_id {
            Some(id) => attempt.payment_ids.insert(id),
            None => attempt.has_derived_id = true,
        }
        if are_joined && attempt.payment_ids.count() > 0 {
            attempt.has_derived_id = false;
        }
        if attempt.is_unresolved() {
            attempt.end(AttemptState::Charged);
        }
    }

    /// Takes a holder's "declined" or "not sent". If that does not end the attempt, the attempt
    /// gets the state `otherwise`, or keeps its own.
    pub fn no_charge(&mut self, at: usize, otherwise: Option<AttemptState>) {
        let attempt = self.attempts[at];
        if !attempt.is_unresolved() {
            return;
        }
        let is_final = (attempt.holders.count() == 1 || !self.has(Rule::FinalNeedsSoleHolder))
            && (!attempt.was_unknown || !self.has(Rule::FinalNeedsNoUnknown));
        if is_final {
            self.attempts[at].end(AttemptState::NotCharged);
        } else if let Some(state) = otherwise {
            self.attempts[at].state = state;
        }
    }

    /// Takes "not sent". A late repeat of it must not end the attempt that another holder has
    /// opened again.
    pub fn not_sent(&mut self, at: usize, id: u8) {
        if !self.attempts[at].is_unresolved() {
            return;
        }
        if !self.attempts[at].holders.contains(id) && self.has(Rule::ReopeningDropsHolder) {
            return;
        }
        self.no_charge(at, None);
        let attempt = &mut self.attempts[at];
        if self.has_keys && attempt.state == AttemptState::NotCharged {
            attempt.state = AttemptState::NotSent;
        }
    }

    pub fn unknown(&mut self, at: usize) {
        let attempt = &mut self.attempts[at];
        attempt.was_unknown = attempt.is_unresolved();
        self.start_wait_again(at);
    }

    /// Ends the lease, if one stands. Its holder may have sent a request until now.
    pub fn end_lease(&mut self) {
        if self.lease.take().is_some()
            && let Some(at) = self.unresolved()
        {
            self.start_wait_again(at);
        }
    }

    fn start_wait_again(&mut self, at: usize) {
        if self.has(Rule::WaitStartsAgain) {
            self.attempts[at].is_wait_over = false;
        }
    }

    /// Whether the ledger answers that the outcome is unknown, and names no wait for a look-up.
    pub fn invites_look_up(&self, at: usize) -> bool {
        let attempt = &self.attempts[at];
        attempt.is_unresolved()
            && self.lease.is_none()
            && (attempt.is_wait_over || !self.has(Rule::NotChargedWaits))
            && (!self.may_continue(attempt) || !self.has(Rule::NotChargedNeedsReview))
    }

    /// Takes the result of a look-up that has found no payment. None: the ledger refuses it.
    ///
    /// The holders' names only tell the sender what to confirm. They cannot show that a look-up is
    /// outdated, because one name can hold twice and an operator's confirmation has no names.
    pub fn not_charged(&mut self, at: usize) -> Option<()> {
        only_if(self.invites_look_up(at))?;
        self.attempts[at].end(AttemptState::NotCharged);
        Some(())
    }

    /// Lists the invoice if no caller can continue its unresolved attempt, and ends that review
    /// with the attempt. Runs after each step.
    pub fn update_review(&mut self) {
        let Some(at) = self.unresolved() else {
            self.is_unanswered = false;
            return;
        };
        if self.lease.is_none() && !self.may_continue(&self.attempts[at]) {
            self.is_unanswered = self.has(Rule::UnansweredIsListed);
        }
    }
}
