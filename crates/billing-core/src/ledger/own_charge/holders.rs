//! Knows which holders of an own attempt may still send, and takes back a permission that has not
//! reached its caller.

use super::finish::finish_own_charge;
use super::state::own_key;
use crate::command::{FinishOwnCharge, GiveBack, OwnOutcome};
use crate::ids::{AttemptNumber, Detail, FencingToken, RequestId, RetryInMs};
use crate::ledger::legacy::Addition;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::limits::RETRY_IN_MS_MIN;
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::rule;

/// Reports "not sent" for the permission that the request has got, and replies with what Begin
/// would answer now. Replies `Done` if the request has no such permission.
pub(crate) fn take_permission_back(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    back: &GiveBack,
) -> Result<Reply, Rejection> {
    use_up_request(cx, back.request);
    let Some(attempt) = invoice.unresolved_attempt() else {
        return Ok(Reply::Done);
    };
    let Some(token) = attempt.token_of(back.request) else {
        return Ok(Reply::Done);
    };
    let finish = FinishOwnCharge {
        token,
        key: own_key(cx, invoice, attempt.number),
        outcome: OwnOutcome::NotSent {
            detail: Detail::new("the permission has not reached its caller").ok(),
            retry_in: RetryInMs::nearest(RETRY_IN_MS_MIN),
        },
    };
    finish_own_charge(cx, invoice, &finish, true)
}

/// Keeps a late copy of this Begin from opening an attempt that no client waits for. A request
/// that holds a lease is used up when that lease ends.
pub(super) fn use_up_request(cx: &mut Context, request: RequestId) {
    if cx.has(Addition::OwnPayments) && rule!(RefusalUsesUpRequest) {
        cx.sessions.use_up(request.session(), cx.scalars.now);
    }
}

/// Notes that the function of this holder has ended. Its last request may have left just now,
/// so the time in flight starts again.
pub(super) fn note_function_ended(
    cx: &Context,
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
        slot.note_holder_ended(number, token, cx.scalars.now);
    }
}
