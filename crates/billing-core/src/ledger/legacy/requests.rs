//! Charge requests in releases 3 and 4: an invoice gets no further attempt after 16 declines, however
//! long ago they were.

use crate::command::RequestCharge;
use crate::ledger::Ledger;
use crate::limits::REQUEST_DECLINES_MAX;
use crate::rejection::Rejection;

impl Ledger {
    /// Like [`Ledger::takes_request`], with that limit.
    pub(super) fn takes_request_v4(&self, request: &RequestCharge) -> Result<bool, Rejection> {
        let id = &request.submit.invoice;
        if let Some(known) = self.invoice(id) {
            if !self.needs_attempt(known, request)? {
                return Ok(false);
            }
            if known.retries >= REQUEST_DECLINES_MAX {
                let invoice = id.clone();
                return Err(Rejection::AttemptsUsedUp { invoice });
            }
        }
        self.check_may_charge(id, &request.account).map(|()| true)
    }
}
