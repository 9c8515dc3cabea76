//! Knows which holders of an own attempt may still send, and takes back a permission that has not
//! reached its caller.

use crate::command::{FinishOwnCharge, GiveBack, OwnOutcome};
use crate::ids::{AttemptNumber, Detail, FencingToken, RequestId, RetryInMs};
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Attempt, EndedKind};
use crate::limits::{OWN_HOLDERS_MAX, RETRY_IN_MS_MIN};
use crate::own_charge::{OwnAttempt, RunningHolder};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::rule;

impl Ledger {
    /// Reports "not sent" for the permission that the request has got, and replies with what Begin
    /// would answer now. Replies `Done` if the request has no such permission.
    pub(crate) fn take_permission_back(&mut self, back: &GiveBack) -> Result<Reply, Rejection> {
        self.use_up_request(back.request);
        let finish = self.invoice(&back.invoice).and_then(|invoice| {
            let attempt = invoice.unresolved_attempt()?;
            Some(FinishOwnCharge {
                token: attempt.token_of(back.request)?,
                key: self.own_key(invoice, attempt.number),
                outcome: OwnOutcome::NotSent {
                    detail: Detail::new("the permission has not reached its caller").ok(),
                    retry_in: RetryInMs::nearest(RETRY_IN_MS_MIN),
                },
            })
        });
        match finish {
            Some(finish) => self.finish_own_charge(&finish, true),
            None => Ok(Reply::Done),
        }
    }

    /// Keeps a late copy of this Begin from opening an attempt that no client waits for. A request
    /// that holds a lease is used up when that lease ends.
    pub(super) fn use_up_request(&mut self, request: RequestId) {
        let session = request.session();
        if self.has(Addition::OwnPayments)
            && self.session(session).is_none()
            && !self.ended.contains(&session)
            && rule!(RefusalUsesUpRequest)
        {
            let token = FencingToken::NONE;
            self.remember_ended(session, EndedKind::Leased { token });
        }
    }

    /// Notes that the function of this holder has ended. Its last request may have left just now,
    /// so the time in flight starts again.
    pub(super) fn note_function_ended(
        &self,
        invoice: &mut InvoiceHandle,
        number: AttemptNumber,
        token: FencingToken,
    ) {
        if invoice
            .attempt(number)
            .and_then(|attempt| attempt.is_running(token))
            == Some(true)
            && rule!(EndedHolderNeedsNoPerson)
            && let Some(attempt) = invoice.change().attempt_mut(number)
            && let Some(running) = &mut attempt.extension.running_holders
        {
            running.retain(|holder| holder.token != token);
            running.shrink_to_fit();
            if attempt.is_unresolved() {
                attempt.note_holder_ran_until(self.scalars.now);
            }
        }
    }
}

impl Attempt {
    /// Notes a further holder. With too many that run, the ledger stops to follow them, and only a
    /// person can then say that all have stopped.
    pub(super) fn add_running_holder(&mut self, holder: RunningHolder) {
        let running = &mut self.extension.running_holders;
        running.take_if(|running| running.len() >= OWN_HOLDERS_MAX);
        if let Some(running) = running {
            running.reserve_exact(1);
            running.push(holder);
        }
        self.extension.was_looked_up = None;
    }

    /// Forgets the name of the newest holder, which has sent nothing. It then does not count
    /// towards the limit on holders.
    pub(super) fn forget_newest_holder(&mut self) {
        if self.extension.has_new_holder.take().is_some()
            && let Some(own) = &mut self.extension.own
        {
            own.holders.pop();
        }
    }

    /// Whether this holder has yet to report its end. None: the ledger does not follow the holders.
    pub(super) fn is_running(&self, token: FencingToken) -> Option<bool> {
        let running = self.extension.running_holders.as_ref()?;
        Some(running.iter().any(|holder| holder.token == token))
    }

    /// Whether each holder has itself reported that its function has ended.
    pub(crate) fn have_holders_ended(&self) -> bool {
        let running = self.extension.running_holders.as_ref();
        running.is_some_and(Vec::is_empty)
    }

    /// Whether all holders had ended while a request could still reach the provider within the
    /// life of the key.
    pub(super) fn has_ended_within_key_life(&self) -> bool {
        let until = self.own().and_then(|own| own.continued_until);
        let last_send = until.map(|(cluster, _)| cluster.plus(self.send_window_ms()));
        self.have_holders_ended() && last_send.is_some_and(|at| self.not_after <= at)
    }

    /// Names the processes that may still send, separated by commas.
    pub(super) fn running_holder_names(&self) -> String {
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
    fn token_of(&self, request: RequestId) -> Option<FencingToken> {
        match &self.extension.running_holders {
            Some(running) => (running.iter())
                .find(|holder| holder.request == request)
                .map(|holder| holder.token),
            None => (self.own()?.request == request).then_some(self.token),
        }
    }
}
