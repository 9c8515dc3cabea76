//! Knows which holders of an own attempt may still send, and takes back a permission that has not
//! reached its caller.

use crate::command::{FinishOwnCharge, GiveBack, OwnOutcome};
use crate::ids::{AttemptNumber, Detail, FencingToken, RequestId, RetryInMs};
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::limits::RETRY_IN_MS_MIN;
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::rule;

impl Ledger {
    /// Reports "not sent" for the permission that the request has got, and replies with what Begin
    /// would answer now. Replies `Done` if the request has no such permission.
    pub(crate) fn take_permission_back(
        &mut self,
        invoice: &mut InvoiceHandle,
        back: &GiveBack,
    ) -> Result<Reply, Rejection> {
        self.use_up_request(back.request);
        let Some(attempt) = invoice.unresolved_attempt() else {
            return Ok(Reply::Done);
        };
        let Some(token) = attempt.token_of(back.request) else {
            return Ok(Reply::Done);
        };
        let finish = FinishOwnCharge {
            token,
            key: self.own_key(invoice, attempt.number),
            outcome: OwnOutcome::NotSent {
                detail: Detail::new("the permission has not reached its caller").ok(),
                retry_in: RetryInMs::nearest(RETRY_IN_MS_MIN),
            },
        };
        self.finish_own_charge(invoice, &finish, true)
    }

    /// Keeps a late copy of this Begin from opening an attempt that no client waits for. A request
    /// that holds a lease is used up when that lease ends.
    pub(super) fn use_up_request(&mut self, request: RequestId) {
        if self.has(Addition::OwnPayments) && rule!(RefusalUsesUpRequest) {
            self.sessions.use_up(request.session(), self.scalars.now);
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
        {
            let slot = &mut invoice.change().slot;
            slot.note_holder_ended(number, token, self.scalars.now);
        }
    }
}
