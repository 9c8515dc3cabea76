//! Every change of an own attempt's holders, and of the other facts on which its proof rests.
//! `attempt/own.rs` reads them. A first reading can skip this file.

use billing_types::limits::OWN_HOLDERS_MAX;
use billing_types::own_charge::{OwnAttempt, PaymentAlias, RunningHolder};
use billing_types::{
    AttemptNumber, AttemptState, ClusterTime, FencingToken, HolderId, RequestId, WallTime,
};

use super::Slot;
use crate::attempt::Proof;

/// The holders of the unresolved attempt. Each method panics if there is no such attempt.
impl Slot {
    /// Adds a holder that has got a permission to send. An earlier look-up is then outdated.
    ///
    /// The first holder makes the attempt an own attempt, and sets until when others may continue
    /// it. The slot stops to follow the holders if too many run, and only a person can then say
    /// that all have stopped. `follows_holders` is false in release 6, which stores only names.
    pub fn add_holder(
        &mut self,
        holder: RunningHolder,
        continued_until: Option<(ClusterTime, WallTime)>,
        follows_holders: bool,
    ) {
        let extension = &mut self.unresolved_mut().extension;
        let own = extension.own.get_or_insert_with(|| {
            extension.running_holders = follows_holders.then(Vec::new);
            Box::new(OwnAttempt {
                continued_until,
                ..OwnAttempt::new(holder.request)
            })
        });
        own.request = holder.request;
        let is_new = !own.holders.is_empty() && !own.holders.contains(&holder.name);
        own.holders.retain(|earlier| *earlier != holder.name);
        own.holders.push(holder.name.clone());
        extension.has_new_holder = (is_new && follows_holders).then_some(());

        let running = &mut extension.running_holders;
        running.take_if(|running| running.len() >= OWN_HOLDERS_MAX);
        if let Some(running) = running {
            running.reserve_exact(1);
            running.push(holder);
        }
        extension.was_looked_up = None;
    }

    /// Notes that this holder does not know the outcome. From then on, no holder's decline ends
    /// the attempt.
    pub fn note_unknown(&mut self, token: FencingToken, now: ClusterTime) {
        self.note_holder_ran_until(now);
        let attempt = self.unresolved_mut();
        if attempt.token == token {
            attempt.extension.has_new_holder = None;
        }
        if let Some(own) = &mut attempt.extension.own {
            own.was_unknown = true;
        }
    }

    /// Notes that this holder has sent nothing. If it is the newest holder, and no earlier one had
    /// its name, the slot forgets that name. It then does not count towards the limit on holders.
    pub fn note_not_sent(&mut self, token: FencingToken) {
        let attempt = self.unresolved_mut();
        if attempt.token == token
            && attempt.extension.has_new_holder.take().is_some()
            && let Some(own) = &mut attempt.extension.own
        {
            own.holders.pop();
        }
    }
}

/// Changes of an attempt that may have ended. Each does nothing if `number` is unknown.
impl Slot {
    /// Notes that the function of this running holder has ended. Its last request may have left
    /// just now, so the time in flight of an unresolved attempt starts again.
    pub fn note_holder_ended(
        &mut self,
        number: AttemptNumber,
        token: FencingToken,
        now: ClusterTime,
    ) {
        if let Some(attempt) = self.attempt_mut(number)
            && let Some(running) = &mut attempt.extension.running_holders
        {
            running.retain(|holder| holder.token != token);
            running.shrink_to_fit();
            if attempt.is_unresolved() {
                self.note_holder_ran_until(now);
            }
        }
    }

    /// Forgets the oldest name whose holders have all ended, if the attempt has no room for a further
    /// name. No person needs to stop that process.
    pub fn make_room_for_holder(&mut self, number: AttemptNumber) {
        if let Some(attempt) = self.attempt_mut(number)
            && let Some(running) = &attempt.extension.running_holders
            && let Some(own) = &mut attempt.extension.own
            && own.holders.len() >= OWN_HOLDERS_MAX
        {
            let has_ended = |name: &HolderId| running.iter().all(|holder| holder.name != *name);
            if let Some(oldest) = own.holders.iter().position(has_ended) {
                own.holders.remove(oldest);
            }
        }
    }

    /// Keeps every further holder from sending the key of this own attempt.
    pub fn forbid_further_holders(&mut self, number: AttemptNumber) {
        if let Some(own) = self.own_mut(number) {
            own.continued_until = None;
        }
    }

    /// Notes a holder's word that this own attempt may have charged, although it has ended.
    pub fn note_contradicted(&mut self, number: AttemptNumber) {
        if let Some(own) = self.own_mut(number) {
            own.is_contradicted = true;
        }
    }

    /// Stores the provider's id for the payment of this own attempt.
    pub fn set_alias(&mut self, number: AttemptNumber, alias: PaymentAlias) {
        if let Some(own) = self.own_mut(number) {
            own.alias = Some(alias);
        }
    }

    /// Makes an own attempt of one that only its payment has shown, because a restore has lost it.
    /// Further reports with its key then join that payment. An own attempt keeps its holders.
    pub fn adopt_lost_attempt(&mut self, number: AttemptNumber) {
        if let Some(attempt) = self.attempt_mut(number) {
            let without_holders = || Box::new(OwnAttempt::new(RequestId::new([0; 16])));
            attempt.extension.own.get_or_insert_with(without_holders);
        }
    }

    fn own_mut(&mut self, number: AttemptNumber) -> Option<&mut OwnAttempt> {
        self.attempt_mut(number)?.extension.own.as_deref_mut()
    }
}

/// The two reasons to reopen an own attempt. Each method panics like [`Slot::reopen`].
impl Slot {
    /// Reopens an attempt that a holder has contradicted. Its outcome is unknown, and it gets no
    /// further holder.
    pub fn reopen_contradicted(&mut self, number: AttemptNumber, now: ClusterTime) {
        self.reopen(number, AttemptState::Open);
        self.note_holder_ran_until(now);
        if let Some(own) = self.own_mut(number) {
            own.continued_until = None;
            own.was_unknown = true;
            own.is_contradicted = false;
        }
    }

    /// Reopens an attempt whose request was reported as not sent, and may have left by `sent_by`.
    /// Its holders count as ended, because their word alone would have allowed a new key.
    ///
    /// # Panics
    /// Also if no holder's word has ended the attempt.
    pub fn reopen_unsent(
        &mut self,
        number: AttemptNumber,
        state: AttemptState,
        sent_by: ClusterTime,
    ) {
        let proof = self
            .attempt(number)
            .and_then(|attempt| attempt.proof.as_ref());
        assert!(
            matches!(proof, Some(Proof::Declined { .. })),
            "only their own word ends the holders"
        );
        self.reopen(number, state);
        self.note_holder_ran_until(sent_by);
        self.unresolved_mut().extension.running_holders = Some(Vec::new());
    }
}
