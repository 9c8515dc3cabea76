//! The state machine of a charge call. Pure: `charge.rs` performs the actions.
//!
//! [`ChargeState::decide`] returns the next [`ChargeAction`] for the last read of the invoice. The
//! driver performs it, and reports the result as a [`ChargeEvent`] to [`ChargeState::apply`]. A
//! first charge of a new invoice takes these actions:
//!
//! `LockInvoice`, `WaitForSlot`, `Request`, `AttemptGranted`, `Answer`.
//!
//! The state only keeps a call from needless work. The ledger and the gate keep it from a second
//! charge.

#[cfg(test)]
mod tests;

use billing_client::v1;
use billing_explain::facts::InvoiceFacts;
use billing_types::{InvoiceStatus, MethodId, Owner};

use super::charge_call::{ChargeCall, Debt};
use super::error::{ApiError, Reason};
use super::exact;
use super::next_step::{CallProgress, ChargeStep, next_step};

/// The most requests of one call that can get an attempt. A call requests again only if it has no
/// result yet, as when the provider was not reached.
const REQUESTS_MAX: u32 = 3;

/// The permits that a charge call holds, and its progress so far.
pub struct ChargeState {
    permits: ChargePermits,
    phase: ChargePhase,
    /// The provider has confirmed that it knows the customer.
    has_read_customer: bool,
    /// The call has searched the provider for the invoice's payments, and recorded them.
    has_searched: bool,
    /// The call's requests that the ledger has granted, or whose result the call does not know.
    requests: u32,
    /// The newest attempt that had ended at the read before the call's last granted request.
    granted_after: Option<u32>,
    progress: CallProgress,
}

/// What a call holds within its worker. It takes the lock first, and keeps it until it answers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChargePermits {
    Nothing,
    /// The worker's lock on the invoice, which every action on the invoice's attempt needs.
    Lock,
    /// Also a slot among the worker's concurrent charges, which a request needs.
    LockAndSlot,
}

/// Where a call is between two pauses. It makes at most one request and one attempt in that time,
/// so that it cannot spin on an action that changes nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChargePhase {
    /// The call may send a request, or make an attempt.
    Ready,
    /// The ledger has just granted the call's request. The attempt follows at once.
    Granted,
    /// The call must pause before its next request or attempt.
    MustPause,
}

/// What the driver does next.
#[derive(Debug)]
pub enum ChargeAction {
    /// Ends the call with success.
    Answer,
    /// States this debt to the ledger.
    StateDebt(Debt),
    /// Takes the worker's lock on the invoice.
    LockInvoice,
    /// Takes a slot among the worker's concurrent charges.
    WaitForSlot,
    /// Reads the customer and their default payment method at the provider.
    ReadCustomer,
    /// Asks the ledger for an attempt for this debt, unless the call's time is over.
    Request(Debt),
    /// Makes the attempt that the ledger has just granted, even if the call's time is over.
    /// First cancels the recorded object, if the request has replaced it.
    AttemptGranted,
    /// Makes or continues the attempt of an order that was stored earlier, unless the call's time
    /// is over.
    AttemptStored,
    /// Sleeps. Gives the slot back first, unless `keeps_slot`.
    Pause { keeps_slot: bool },
}

/// The result of an action that has not ended the call.
#[derive(Clone, Debug)]
pub enum ChargeEvent {
    DebtStated,
    Locked {
        has_waited: bool,
    },
    GotSlot {
        has_waited: bool,
    },
    /// The provider knows the customer, and this is the method to charge.
    CustomerRead(MethodId),
    /// The ledger has granted the request. `after` is the newest attempt that had ended at the last
    /// read before the request.
    RequestGranted {
        after: u32,
    },
    /// The request gets no attempt: the invoice is closed or being charged, or an earlier decline
    /// still blocks the payment method.
    RequestGotNoAttempt,
    /// The request's outcome is unknown, or the debt has changed since the read. The next read
    /// shows what has happened.
    RequestUnclear,
    /// The attempt is over for now, or another worker has the invoice.
    Attempted,
    Paused {
        keeps_slot: bool,
    },
}

impl ChargeEvent {
    /// Whether the driver must read the invoice again before the next decision.
    pub fn outdates_invoice(&self) -> bool {
        match self {
            Self::Locked { has_waited } | Self::GotSlot { has_waited } => *has_waited,
            // A request is compared by the ledger, and an attempt reads the invoice under its
            // lease.
            Self::RequestGranted { .. } => false,
            Self::DebtStated
            | Self::CustomerRead(_)
            | Self::RequestGotNoAttempt
            | Self::RequestUnclear
            | Self::Attempted
            | Self::Paused { .. } => true,
        }
    }
}

impl ChargeState {
    /// Returns the state of a call that has just arrived, and has read `invoice`. Fails if the
    /// call's method and mandate are too long together.
    pub fn new(call: &ChargeCall, invoice: &InvoiceFacts) -> Result<ChargeState, ApiError> {
        let method = call
            .method
            .clone()
            .map(|method| call.with_mandate(method))
            .transpose()?;
        Ok(ChargeState {
            permits: ChargePermits::Nothing,
            phase: ChargePhase::Ready,
            has_read_customer: false,
            has_searched: false,
            requests: 0,
            granted_after: None,
            progress: CallProgress {
                method,
                ended_before: invoice.ended_attempts(),
                got_no_attempt: false,
            },
        })
    }

    /// Notes that the call has searched for the invoice's payments, so that it may lower the debt.
    pub fn note_search(&mut self) {
        self.has_searched = true;
    }

    /// Returns the recorded debt, if the call's request would lower it.
    ///
    /// Without a search, a call for 50 on a debt of 80 may ask for the rest after a deposit of 30.
    pub fn debt_to_lower(&self, call: &ChargeCall, invoice: &InvoiceFacts) -> Option<Debt> {
        exact::debt_to_lower(invoice, &call.debt).filter(|_| self.has_searched)
    }

    pub fn progress(&self) -> &CallProgress {
        &self.progress
    }

    /// The newest attempt that had ended at the read before the call's last granted request.
    /// `None`: the ledger has granted this call no request, as far as the call knows.
    pub fn granted_after(&self) -> Option<u32> {
        self.granted_after
    }

    /// Returns the call's next action, or the error that ends the call. `account` is this worker's
    /// provider account.
    pub fn decide(
        &self,
        call: &ChargeCall,
        account: &v1::ProviderAccount,
        invoice: &InvoiceFacts,
    ) -> Result<ChargeAction, ApiError> {
        if self.phase == ChargePhase::Granted {
            return Ok(ChargeAction::AttemptGranted);
        }
        let debt = if call.exact_amount {
            exact::debt_for(invoice, call.debt.clone())?
        } else {
            call.debt.clone()
        };
        let higher = self.debt_to_lower(call, invoice);
        let recorded = higher.as_ref().unwrap_or(&debt);
        let step = next_step(invoice, recorded, account, &self.progress)?;
        let pause = ChargeAction::Pause {
            keeps_slot: keeps_slot(step, invoice.status, self.requests),
        };
        let may_act = self.phase == ChargePhase::Ready;
        Ok(match (step, self.permits) {
            (ChargeStep::Answer, _) => ChargeAction::Answer,
            (ChargeStep::StateDebt, _) => ChargeAction::StateDebt(debt),
            (
                ChargeStep::Request | ChargeStep::Charge | ChargeStep::Wait,
                ChargePermits::Nothing,
            ) => ChargeAction::LockInvoice,
            (ChargeStep::Request, ChargePermits::Lock) => ChargeAction::WaitForSlot,
            (ChargeStep::Request, ChargePermits::LockAndSlot) => {
                if self.must_read_customer(call, invoice) {
                    return Ok(ChargeAction::ReadCustomer);
                }
                self.check_requests_left(invoice)?;
                if may_act {
                    ChargeAction::Request(debt)
                } else {
                    pause
                }
            }
            (ChargeStep::Charge, ChargePermits::Lock | ChargePermits::LockAndSlot) => {
                if may_act {
                    ChargeAction::AttemptStored
                } else {
                    pause
                }
            }
            (ChargeStep::Wait, ChargePermits::Lock | ChargePermits::LockAndSlot) => pause,
        })
    }

    /// Moves to the state after `event`.
    pub fn apply(&mut self, event: ChargeEvent) {
        // This fact holds only for the decision that directly follows its event.
        self.progress.got_no_attempt = false;
        match event {
            ChargeEvent::DebtStated => {}
            ChargeEvent::Locked { .. } => self.permits = ChargePermits::Lock,
            ChargeEvent::GotSlot { .. } => self.permits = ChargePermits::LockAndSlot,
            ChargeEvent::CustomerRead(method) => {
                self.has_read_customer = true;
                self.progress.method = Some(method);
            }
            ChargeEvent::RequestGranted { after } => {
                self.phase = ChargePhase::Granted;
                self.requests += 1;
                self.granted_after = Some(after);
            }
            ChargeEvent::RequestGotNoAttempt => {
                self.phase = ChargePhase::MustPause;
                self.progress.got_no_attempt = true;
            }
            ChargeEvent::RequestUnclear => {
                self.phase = ChargePhase::MustPause;
                self.requests += 1;
            }
            ChargeEvent::Attempted => self.phase = ChargePhase::MustPause,
            ChargeEvent::Paused { keeps_slot } => {
                self.phase = ChargePhase::Ready;
                if !keeps_slot {
                    self.permits = ChargePermits::Lock;
                }
            }
        }
    }

    /// Decides whether the call reads the customer before its request. It does so at most once.
    ///
    /// A call without a payment method needs the default. Any other call reads so that the ledger
    /// keeps no customer whom the provider does not know, and saves the read in two cases:
    ///
    /// - The API has stated the invoice's debt, so an earlier call has dealt with the customer.
    /// - This is the first request for a new invoice. If the provider refuses to create the payment
    ///   for the customer, the ledger takes the debt back.
    fn must_read_customer(&self, call: &ChargeCall, invoice: &InvoiceFacts) -> bool {
        let is_first_request = invoice.bill.is_none() && self.requests == 0;
        let knows_customer = is_first_request || invoice.owner == Some(Owner::Api);
        !self.has_read_customer && (call.method.is_none() || !knows_customer)
    }

    /// Fails if the call has used up its requests.
    fn check_requests_left(&self, invoice: &InvoiceFacts) -> Result<(), ApiError> {
        if self.requests == REQUESTS_MAX {
            let why = format!(
                "no attempt has reached the customer's bank: {}",
                invoice.reason
            );
            return Err(ApiError::new(Reason::Unavailable, why));
        }
        Ok(())
    }
}

/// Whether a call that pauses keeps its slot, and so still counts as a running charge.
///
/// It does if it is about to act again. It also does while another holder of the lease charges the
/// call's own order, because that charge uses the rate limit too. It does not while it waits for
/// another call's order, or for a later attempt.
fn keeps_slot(step: ChargeStep, status: Option<InvoiceStatus>, requests: u32) -> bool {
    let is_leased = matches!(
        status,
        Some(InvoiceStatus::Processing | InvoiceStatus::Charging)
    );
    !matches!(step, ChargeStep::Wait) || (requests > 0 && is_leased)
}
