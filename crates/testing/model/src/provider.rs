//! How the provider handles a request, and when it forgets keys. It knows no tokens, leases or
//! `not_after`.
//!
//! An *object* is a PaymentIntent. A step returns `None` if it is not possible.

use crate::config::KeyRetention;
use crate::model::InvoiceModel;
use crate::state::{
    Activity, KeyMemory, NONE, Object, ProtocolState, SentRequest, Worker, only_if, stage,
};

/// The provider's answer to a charge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProviderAnswer {
    Yes,
    No,
    /// An error that says nothing about the charge.
    Unclear,
}

impl InvoiceModel {
    /// Handles a request. `approves` is the bank's decision, if the bank is asked. If it is not
    /// asked, only `approves = true` returns a state, so that the search counts that step once.
    fn carry_out(
        &self,
        state: &mut ProtocolState,
        send: SentRequest,
        approves: bool,
    ) -> Option<ProviderAnswer> {
        let config = &self.config;
        let key = self.key_of(send.opening);
        let asked = match state.memory[key] {
            KeyMemory::Yes(_) => Some(ProviderAnswer::Yes),
            KeyMemory::No(_) => Some(ProviderAnswer::No),
            KeyMemory::Nothing | KeyMemory::Error(_) if send.object == NONE => None,
            KeyMemory::Nothing | KeyMemory::Error(_) => {
                match state.objects[usize::from(send.object)] {
                    Object::Succeeded => Some(ProviderAnswer::Yes),
                    Object::Cancelled | Object::Absent => Some(ProviderAnswer::Unclear),
                    Object::Confirmable => None,
                }
            }
        };
        if let Some(answered) = asked {
            return approves.then_some(answered);
        }
        if approves {
            state.charged |= 1 << key;
            state.charges = state.charges.saturating_add(1);
            if send.object != NONE {
                state.objects[usize::from(send.object)] = Object::Succeeded;
            }
        }
        let (memory, answered) = if approves {
            (KeyMemory::Yes(send.opening), ProviderAnswer::Yes)
        } else {
            (KeyMemory::No(send.opening), ProviderAnswer::No)
        };
        let is_stored = config.keys != KeyRetention::Ignored && (approves || config.sticky);
        if is_stored && state.memory[key] == KeyMemory::Nothing {
            state.memory[key] = memory;
        }
        Some(answered)
    }

    /// The provider executes the worker's request, and the worker gets the answer. `approves` is
    /// the bank's decision. After a charge the worker becomes idle, and a later step reports the
    /// charge. After a decline it may report that, and after an unclear error it is in doubt.
    pub fn answer(&self, state: &mut ProtocolState, worker: usize, approves: bool) -> Option<()> {
        let request = state.workers[worker].request()?;
        let answered = match state.memory[self.key_of(request.opening)] {
            KeyMemory::Error(_) => approves.then_some(ProviderAnswer::Unclear)?,
            _ => self.carry_out(state, request, approves)?,
        };
        let who = &mut state.workers[worker];
        who.late = false;
        match answered {
            ProviderAnswer::Yes => *who = Worker::default(),
            ProviderAnswer::No => who.activity = Activity::HeardNo,
            ProviderAnswer::Unclear => who.activity = Activity::Doubt,
        }
        Some(())
    }

    /// The provider answers the worker's request with status 500, and stores that under its key.
    /// The request counts as abandoned, so the provider may carry it out at once, later or never.
    pub fn confirm_fails(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let request = state.workers[worker].request()?;
        let memory = &mut state.memory[self.key_of(request.opening)];
        only_if(self.config.server_errors && *memory == KeyMemory::Nothing)?;
        *memory = KeyMemory::Error(request.opening);
        self.give_up(state, worker)
    }

    /// The provider answers the worker's create request with status 500, and stores that under its
    /// key. If it has created an object, no gate learns its id.
    pub fn create_fails(&self, state: &mut ProtocolState, worker: usize) -> Option<()> {
        let who = state.workers[worker];
        only_if(self.config.server_errors && self.may_create(state, &who))?;
        let key = self.key_of(who.opening);
        only_if(state.creates[key] == NONE)?;
        state.creates_failed |= 1 << key;
        Some(())
    }

    /// The provider executes the abandoned request with index `which`, whose sender has stopped
    /// waiting. `approves` is the bank's decision. No worker gets the answer.
    pub fn arrive(&self, state: &mut ProtocolState, which: u8, approves: bool) -> Option<()> {
        let at = usize::from(which);
        let send = state.abandoned[at];
        only_if(send != SentRequest::GONE)?;
        self.carry_out(state, send, approves)?;
        state.abandoned[at] = SentRequest::GONE;
        Some(())
    }

    /// The provider forgets a key, as early as the search's assumptions allow.
    pub fn key_forgotten(&self, state: &mut ProtocolState, key: u8) -> Option<()> {
        let at = usize::from(key);
        let first = state.memory[at].first_opening()?;
        let may = match self.config.keys {
            KeyRetention::Ignored | KeyRetention::Forever => false,
            KeyRetention::UntilDrained => state.stages[usize::from(first)] == stage::DRAINED,
            KeyRetention::Unreliable => true,
        };
        only_if(may)?;
        state.memory[at] = KeyMemory::Nothing;
        Some(())
    }

    /// The provider forgets its answer to the create request under this key, so a repeated request
    /// creates another object.
    pub fn create_forgotten(&self, state: &mut ProtocolState, key: u8) -> Option<()> {
        let at = usize::from(key);
        only_if(self.config.creates_forgotten)?;
        state.creates[at] = NONE;
        state.creates_failed &= !(1 << at);
        Some(())
    }

    /// An unpaid object is cancelled at the provider, for good.
    pub fn cancel_object(&self, state: &mut ProtocolState, object: u8) -> Option<()> {
        let at = usize::from(object);
        only_if(state.objects[at] == Object::Confirmable)?;
        state.objects[at] = Object::Cancelled;
        Some(())
    }
}
