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
            KeyMemory::Nothing if send.object == NONE => None,
            KeyMemory::Nothing => match state.objects[usize::from(send.object)] {
                Object::Succeeded => Some(ProviderAnswer::Yes),
                Object::Cancelled | Object::Absent => Some(ProviderAnswer::Unclear),
                Object::Confirmable => None,
            },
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
        if config.keys != KeyRetention::Ignored && (approves || config.sticky) {
            state.memory[key] = memory;
        }
        Some(answered)
    }

    /// The provider executes the worker's request, and the worker gets the answer. `approves` is
    /// the bank's decision. After a charge the worker becomes idle, and a later step reports the
    /// charge. After a decline it may report that, and after an unclear error it is in doubt.
    pub fn answer(&self, state: &mut ProtocolState, worker: usize, approves: bool) -> Option<()> {
        let request = state.workers[worker].request()?;
        let answered = self.carry_out(state, request, approves)?;
        let who = &mut state.workers[worker];
        who.late = false;
        match answered {
            ProviderAnswer::Yes => *who = Worker::default(),
            ProviderAnswer::No => who.activity = Activity::HeardNo,
            ProviderAnswer::Unclear => who.activity = Activity::Doubt,
        }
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
        let (KeyMemory::Yes(first) | KeyMemory::No(first)) = state.memory[at] else {
            return None;
        };
        let may = match self.config.keys {
            KeyRetention::Ignored | KeyRetention::Forever => false,
            KeyRetention::UntilDrained => state.stages[usize::from(first)] == stage::DRAINED,
            KeyRetention::Unreliable => true,
        };
        only_if(may)?;
        state.memory[at] = KeyMemory::Nothing;
        Some(())
    }

    /// The provider forgets which object it created under this key, so a repeated request creates
    /// another one.
    pub fn create_forgotten(&self, state: &mut ProtocolState, key: u8) -> Option<()> {
        let at = usize::from(key);
        only_if(self.config.creates_forgotten && state.creates[at] != NONE)?;
        state.creates[at] = NONE;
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
