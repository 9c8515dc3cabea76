//! Says when a Begin would be of use to an own invoice, for the leader's queue. Changes nothing. See
//! docs/internals/due-invoices.md.

use billing_leases::Attempt;
use billing_types::{OwnChargeState, ProviderId};

use super::look_up::awaited_attempt;
use super::proof::time_of_check;
use super::tickets::number_of_pending;
use crate::due_call::{DueCall, Purpose};
use crate::ledger::own_charge::next_call::{call_again_in_ms, expected_in_ms};
use crate::ledger::own_charge::state::own_state;
use crate::ledger::record::{Context, Invoice};

/// Returns the next call. None: no call is of use until the invoice changes.
pub(crate) fn due_call(cx: &Context, invoice: &Invoice) -> Option<DueCall> {
    if !invoice.has_own_charges() || invoice.submission.is_none() {
        return None;
    }
    let state = own_state(cx, invoice, true);
    let awaited = awaited_attempt(invoice);
    let look_up = |wait_ms| {
        Some(DueCall {
            poll_ms: call_again_in_ms(cx, invoice, &state),
            ..DueCall::new(provider_of(invoice, awaited)?, Purpose::Outcome, wait_ms)
        })
    };
    let attempt = |wait_ms| {
        let purpose = match awaited {
            Some(_) => Purpose::Outcome,
            None => Purpose::Attempt,
        };
        Some(DueCall::new(
            provider_of(invoice, awaited)?,
            purpose,
            wait_ms,
        ))
    };
    match &state {
        OwnChargeState::NotBefore { wait_ms } => attempt(*wait_ms),
        // The end of a pause changes no invoice, so the queue itself obeys the pause.
        OwnChargeState::Paused(_) => attempt(0),
        OwnChargeState::OutcomeUnknown { .. } if awaited?.has_look_up() => look_up(0),
        OwnChargeState::Pending { payment, .. } if awaited.is_none_or(Attempt::has_look_up) => {
            number_of_pending(invoice)?;
            look_up(expected_in_ms(cx, &invoice.tracked(payment)?.pending?))
        }
        OwnChargeState::Paid { .. }
        | OwnChargeState::Cancelled
        | OwnChargeState::NeedsPerson { .. } => next_check(cx, invoice),
        _ => None,
    }
}

/// Only the provider of an attempt can tell its outcome. None: no call has named a provider since
/// release 9.
fn provider_of(invoice: &Invoice, attempt: Option<&Attempt>) -> Option<Option<ProviderId>> {
    let of_attempt = attempt.and_then(|attempt| attempt.extension.provider.as_ref());
    of_attempt.or(invoice.extension.provider.as_ref()).cloned()
}

fn next_check(cx: &Context, invoice: &Invoice) -> Option<DueCall> {
    let wall = cx.wall_earliest();
    let check_of = |attempt: &Attempt| {
        let provider = attempt.extension.provider.clone()?;
        let time = time_of_check(cx, invoice, attempt).filter(|time| wall < time.end)?;
        Some(DueCall {
            lapses_in_ms: wall.ms_until(time.end),
            ..DueCall::new(provider, Purpose::Check, wall.ms_until(time.start))
        })
    };
    let checks = invoice.attempts().filter_map(check_of);
    checks.min_by_key(|check| check.wait_ms)
}
