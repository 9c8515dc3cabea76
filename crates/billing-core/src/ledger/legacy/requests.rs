//! Charge requests in releases 3 and 4: an invoice gets no further attempt after 16 declines, however
//! long ago they were.

use crate::command::RequestCharge;
use crate::ledger::Ledger;
use crate::ledger::attempt::attempts::check_may_charge;
use crate::ledger::orders::requests::needs_attempt;
use crate::limits::REQUEST_DECLINES_MAX;
use crate::rejection::Rejection;

/// Like `takes_request`, with that limit.
pub(super) fn takes_request_v4(
    ledger: &Ledger,
    request: &RequestCharge,
) -> Result<bool, Rejection> {
    let id = &request.submit.invoice;
    if let Some(known) = ledger.invoice(id) {
        if !needs_attempt(&ledger.cx, known, request)? {
            return Ok(false);
        }
        if known.retries >= REQUEST_DECLINES_MAX {
            let invoice = id.clone();
            return Err(Rejection::AttemptsUsedUp { invoice });
        }
    }
    check_may_charge(&ledger.cx, id, &request.account).map(|()| true)
}
