//! Reads the holders and times of an *own* attempt: one whose application calls the provider
//! itself. A *permission* is a holder's right to send it. A first reading can skip this file.

use billing_types::limits::{OWN_HOLDERS_MAX, STALLED_AFTER_MS};
use billing_types::own_charge::OwnAttempt;
use billing_types::{
    AttemptState, ClusterTime, FencingToken, OwnCaller, ProviderId, RequestId, WallTime, rule,
};

use super::{Attempt, Proof};

impl Attempt {
    /// Returns the fields of an own attempt, or None for any other.
    pub fn own(&self) -> Option<&OwnAttempt> {
        self.extension.own.as_deref()
    }

    /// Whether this token can be that of one of the attempt's holders.
    pub fn was_permitted_to(&self, token: FencingToken) -> bool {
        token != FencingToken::NONE && (self.first_token()..=self.token).contains(&token)
    }

    /// Returns the token of the attempt's first permission.
    pub fn first_token(&self) -> FencingToken {
        self.extension.first_token.unwrap_or(self.opened_by)
    }

    /// Whether the attempt had a holder before its newest one, even one that reported "not sent".
    pub fn has_had_other_holders(&self) -> bool {
        self.taken_over || self.extension.first_token.is_some()
    }

    /// Returns the time of the first permission. Release 6 has kept it only for a sole holder.
    pub fn began_at(&self) -> Option<WallTime> {
        let is_sole = !self.has_had_other_holders() && self.terms.is_some();
        let permitted_at = WallTime(self.not_after_wall.0.saturating_sub(self.send_window_ms()));
        self.extension.began_at.or(is_sole.then_some(permitted_at))
    }

    /// Whether the provider knows the attempt by its reference, and not by its key.
    pub fn sends_reference(&self) -> bool {
        self.extension.sends_reference.is_some()
    }

    /// Whether the caller gives the provider the same text as the attempt's holders: the key, or
    /// the reference. The provider would take the other one for a new payment, and find nothing by
    /// it.
    pub fn has_setting_of(&self, caller: OwnCaller) -> bool {
        self.sends_reference() == caller.sends_reference || !rule!(SameSettingContinues)
    }

    /// Whether the attempt has ended by its holder's word that no request has left.
    pub fn was_not_sent(&self) -> bool {
        matches!(self.proof, Some(Proof::Declined { .. })) && self.decline.is_none()
    }

    /// Whether the attempt is known to have gone to another provider than this one.
    pub fn is_at_other_provider(&self, provider: Option<&ProviderId>) -> bool {
        let stored = self.extension.provider.as_ref();
        stored.is_some_and(|stored| stored.as_ref() != provider) && rule!(CallerNamesProvider)
    }

    /// Returns when this own attempt needs a person unless a lease stands: as soon as no holder can
    /// continue it, and any look-up is overdue. Returns None if it is no own attempt.
    pub fn own_review_at(&self) -> Option<ClusterTime> {
        self.own()?;
        let (until, _) = self.continued_until().unwrap_or_default();
        let overdue_at = self.has_look_up().then(|| self.look_up_overdue_at());
        Some(until.max(overdue_at.unwrap_or_default()))
    }

    /// Returns until when a further holder may continue this own attempt, or None if none may.
    pub fn continued_until(&self) -> Option<(ClusterTime, WallTime)> {
        let own = self.own()?;
        let has_room = self.state == AttemptState::Open && own.holders.len() < OWN_HOLDERS_MAX;
        own.continued_until.filter(|_| has_room)
    }

    /// Whether this holder has yet to report its end. None: the ledger does not follow the holders.
    pub fn is_running(&self, token: FencingToken) -> Option<bool> {
        let running = self.extension.running_holders.as_ref()?;
        Some(running.iter().any(|holder| holder.token == token))
    }

    /// Whether each holder has itself reported that its function has ended.
    pub fn have_holders_ended(&self) -> bool {
        let running = self.extension.running_holders.as_ref();
        running.is_some_and(Vec::is_empty)
    }

    /// Whether all holders had ended while a request could still reach the provider within the
    /// life of the key.
    pub fn has_ended_within_key_life(&self) -> bool {
        let until = self.own().and_then(|own| own.continued_until);
        let last_send = until.map(|(cluster, _)| cluster.plus(self.send_window_ms()));
        self.have_holders_ended() && last_send.is_some_and(|at| self.not_after <= at)
    }

    /// Names the processes that may still send, separated by commas.
    pub fn running_holder_names(&self) -> String {
        let Some(running) = &self.extension.running_holders else {
            return self.own().map(OwnAttempt::holder_names).unwrap_or_default();
        };
        let mut names: Vec<&str> = Vec::new();
        for name in running.iter().map(|holder| holder.name.as_str()) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names.join(", ")
    }

    /// Returns the token of the permission that this request has got, unless its holder has ended.
    pub fn token_of(&self, request: RequestId) -> Option<FencingToken> {
        match &self.extension.running_holders {
            Some(running) => running
                .iter()
                .find(|holder| holder.request == request)
                .map(|holder| holder.token),
            None => (self.own()?.request == request).then_some(self.token),
        }
    }

    /// Whether its application looks the attempt up, so that it needs no person for a while.
    pub fn has_look_up(&self) -> bool {
        self.extension.has_look_up.is_some()
    }

    /// Returns when the attempt has waited too long for its look-up.
    pub fn look_up_overdue_at(&self) -> ClusterTime {
        self.in_flight_until().plus(STALLED_AFTER_MS)
    }

    /// Whether the caller has a look-up that can find this attempt.
    pub fn can_be_looked_up_by(&self, caller: OwnCaller) -> bool {
        caller.has_look_up && self.has_setting_of(caller)
    }
}
