//! Charges only the invoice that an operator has chosen. The ledger has no claim by id, so this
//! file leases the invoice, and makes the checks that a claim would make.

use std::time::Duration;

use billing_client::v1::{self, InvoiceStatus};
use billing_client::{AcquireOptions, ClaimedInvoice, Failure, Session, is_denied};
use billing_explain::facts::InvoiceFacts;
use billing_gate::ChargeOutcome;
use billing_types::{InvoiceId, Rejection};

use super::{Ending, Run, RunAction, RunWork, SessionEnd};
use crate::admission::barred;
use crate::stop::StopSignal;

/// How long the run keeps trying, unless `patience` is shorter. It covers a lease of another worker
/// and a lost answer, and is less than the wait of an invoice that is held back.
const TRY_FOR: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// What the run does about the chosen invoice.
enum ChosenStep {
    Charge(Box<(ClaimedInvoice, Option<v1::Order>)>),
    Wait,
    End(Ending),
}

impl Run {
    /// Charges the invoice until it is paid or declined, or needs more time than `TRY_FOR`. One
    /// charge may not be enough: after the gate has found 30 of 80 paid, the next one takes 50.
    pub(super) async fn charge_chosen(
        &self,
        id: &InvoiceId,
        session: &Session,
        work: &mut RunWork,
        stop: &mut StopSignal,
    ) -> SessionEnd {
        tokio::select! {
            biased;
            () = stop.received() => SessionEnd::RunEnded(Ending::Stopped),
            _ = session.lost() => SessionEnd::SessionLost,
            ending = self.try_chosen(id, session, work) => SessionEnd::RunEnded(ending),
        }
    }

    async fn try_chosen(&self, id: &InvoiceId, session: &Session, work: &mut RunWork) -> Ending {
        let clock = self.clock();
        let until = clock.monotonic() + TRY_FOR.min(self.options.patience);
        loop {
            // A charge that began under a lost session may still run.
            while let Some(finished) = work.charges.join_next().await {
                let is_final = finished.as_ref().is_ok_and(|finished| {
                    matches!(
                        finished.outcome,
                        None | Some(ChargeOutcome::Declined { .. } | ChargeOutcome::Refused(_))
                    )
                });
                if let RunAction::End(ending) = self.after_charge(finished, work) {
                    return ending;
                }
                if is_final || clock.monotonic() >= until {
                    return Ending::LimitReached;
                }
            }
            let time_left = until.since(clock.monotonic());
            match self.claim_chosen(id, session, time_left).await {
                Ok(ChosenStep::Charge(claimed)) => {
                    let (invoice, order) = *claimed;
                    self.spawn_charge(invoice, order, work);
                }
                Ok(ChosenStep::End(ending)) => return ending,
                Ok(ChosenStep::Wait) if time_left.is_zero() => return Ending::LimitReached,
                Err(failure) if is_denied(&failure) => return Ending::denied(&failure),
                Err(failure) if time_left.is_zero() => return Ending::Refused(failure.to_string()),
                Ok(ChosenStep::Wait) | Err(_) => {}
            }
            clock.sleep(LOOK_EVERY).await;
        }
    }

    /// Leases the invoice if a claim of this worker could return it now. The ledger checks the due
    /// time and the amount again when the attempt begins.
    async fn claim_chosen(
        &self,
        id: &InvoiceId,
        session: &Session,
        time_left: Duration,
    ) -> Result<ChosenStep, Failure> {
        let client = &self.charger.client;
        if let Some(barred) = barred(client, self.charger.gate.is_live()).await? {
            return Ok(ChosenStep::End(Ending::Refused(barred.to_string())));
        }
        let state = match client.get_balance(id.as_str(), false).await {
            Err(Failure::Rejected(Rejection::NotFound { .. })) => v1::InvoiceBalance::default(),
            state => state?,
        };
        let read = state.invoice.clone().unwrap_or_default();
        match read.status() {
            InvoiceStatus::Pending | InvoiceStatus::InDoubt => {}
            InvoiceStatus::Processing | InvoiceStatus::Charging => return Ok(ChosenStep::Wait),
            _ => return Ok(ChosenStep::End(Ending::LimitReached)),
        }
        let now_ms = self.clock().wall_ms();
        let mut wait = wait_until_due(&read, now_ms);
        if read.open_attempt.is_none() {
            let deferred_ms = InvoiceFacts::from(state.clone()).deferred_for_ms(now_ms);
            wait = wait.max(Duration::from_millis(deferred_ms));
        }
        if let Some(ending) = self.ending_without_charge(&state) {
            return Ok(ChosenStep::End(ending));
        } else if wait > time_left {
            return Ok(ChosenStep::End(Ending::LimitReached));
        } else if !wait.is_zero() || state.closing_object {
            return Ok(ChosenStep::Wait);
        }

        let terms = AcquireOptions::default();
        let guard = session.acquire(id.as_str(), terms).await?;
        // Only under the lease do the amount, the order and the source stay as they were read.
        let state = client.get_balance(id.as_str(), false).await?;
        if let Some(ending) = self.ending_without_charge(&state) {
            return Ok(ChosenStep::End(ending));
        }
        let mut invoice = state
            .invoice
            .and_then(|read| read.invoice)
            .unwrap_or_default();
        // A withdrawn attempt may leave nothing due. The gate then only cancels its payment.
        if let Some(balance) = state.balance.filter(|balance| balance.due_minor > 0) {
            invoice.amount_minor = balance.due_minor;
        }
        let claimed = ClaimedInvoice { guard, invoice };
        Ok(ChosenStep::Charge(Box::new((claimed, state.order))))
    }

    /// Returns how the run ends if no claim of this worker returns the invoice, even when it is
    /// due: it has no debt, waits for its application, or is for another source or account.
    fn ending_without_charge(&self, state: &v1::InvoiceBalance) -> Option<Ending> {
        let read = state.invoice.as_ref();
        let has_debt = read
            .and_then(|read| read.invoice.as_ref())
            .is_some_and(|invoice| !invoice.customer_id.is_empty());
        let attempt = read.and_then(|read| read.open_attempt.as_ref());
        let awaits_call =
            state.owner() == v1::Owner::Api && state.order.is_none() && attempt.is_none();
        if !has_debt || awaits_call {
            return Some(Ending::LimitReached);
        }
        let source = state.source.as_str();
        if !source.is_empty() && Some(source) != self.charger.source_name() {
            return Some(Ending::Refused(format!(
                "the invoice comes from the source {source:?}, and its row must be checked: pass that file as --source"
            )));
        }
        let own = self.charger.gate.provider_account();
        let is_own = match (attempt.and_then(|open| open.terms.as_ref()), &state.order) {
            (Some(terms), _) => {
                terms.provider == own.provider
                    && terms.account == own.account
                    && terms.live == own.live
            }
            (None, Some(order)) => order.account.as_ref() == Some(&own),
            (None, None) => true,
        };
        let why = "the invoice belongs to a worker with another --provider, --account or mode";
        (!is_own).then(|| Ending::Refused(why.to_owned()))
    }
}

/// Returns the time until a worker may begin or continue the invoice's attempt.
fn wait_until_due(read: &v1::GetInvoiceResponse, now_ms: u64) -> Duration {
    let due_s = read
        .invoice
        .as_ref()
        .filter(|_| read.open_attempt.is_none())
        .and_then(|invoice| invoice.due_at)
        .map_or(0, |at| u64::try_from(at.seconds).unwrap_or(0));
    let due_in = Duration::from_secs(due_s).saturating_sub(Duration::from_millis(now_ms));
    due_in.max(Duration::from_millis(read.next_attempt_in_ms))
}
