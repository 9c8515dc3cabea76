//! Says when a Begin would be of use to an own invoice, for the leader's queue. Changes nothing. See
//! docs/internals/due-invoices.md.

use std::ops::Range;

use billing_leases::Attempt;
use billing_types::limits::CHECK_AWAITED_MS;
use billing_types::{OwnChargeState, ProviderId, UnpaidCause, WallTime};

use super::look_up::awaited_attempt;
use super::proof::time_of_check;
use crate::due_call::{DueCall, Purpose};
use crate::ledger::own_charge::next_call::{call_again_in_ms, expected_in_ms};
use crate::ledger::own_charge::state::own_state;
use crate::ledger::record::{Context, Invoice};

/// Returns the next call. None: no call is of use until the invoice changes, or no call has named
/// its provider since release 9.
pub(crate) fn due_call(cx: &Context, invoice: &Invoice) -> Option<DueCall> {
    let provider = invoice.extension.provider.as_ref()?;
    let call = |purpose, wait_ms| DueCall::new(provider.clone(), purpose, wait_ms);
    let state = own_state(cx, invoice, true);
    let awaited = awaited_attempt(invoice);
    let look_up = |wait_ms| DueCall {
        poll_ms: call_again_in_ms(cx, invoice, &state),
        ..call(Purpose::Outcome, wait_ms)
    };
    let attempt = |wait_ms| match awaited {
        Some(_) => call(Purpose::Outcome, wait_ms),
        None if is_troubled(invoice) => call(Purpose::Repeat, wait_ms),
        None => call(Purpose::Attempt, wait_ms),
    };
    match &state {
        OwnChargeState::NotBefore { wait_ms } => Some(attempt(*wait_ms)),
        // The end of a pause changes no invoice, so the queue itself obeys the pause.
        OwnChargeState::Paused(_) => Some(attempt(0)),
        OwnChargeState::OutcomeUnknown { .. } if awaited?.has_look_up() => Some(look_up(0)),
        OwnChargeState::Pending { payment, .. } if awaited.is_none_or(Attempt::has_look_up) => {
            Some(look_up(expected_in_ms(
                cx,
                &invoice.tracked(payment)?.pending?,
            )))
        }
        OwnChargeState::Paid { .. }
        | OwnChargeState::Cancelled
        | OwnChargeState::NeedsPerson { .. } => {
            let wall = cx.wall_earliest();
            let (checker, time) = next_check(cx, invoice)?;
            let wait_ms = wall.ms_until(time.start);
            Some(DueCall {
                // The end of a miss changes no invoice either.
                lapses_in_ms: wall.ms_until(time.end).min(wait_ms + CHECK_AWAITED_MS),
                ..DueCall::new(checker.clone(), Purpose::Check, wait_ms)
            })
        }
        _ => None,
    }
}

/// Whether the invoice has had an unknown outcome, or its last request was not sent, as for a missing
/// card. The fault may be its own, so it is a poor probe.
pub(crate) fn is_troubled(invoice: &Invoice) -> bool {
    let was_unknown = |attempt: &Attempt| attempt.own().is_some_and(|own| own.was_unknown);
    let cause = invoice.extension.unpaid.map(|unpaid| unpaid.cause);
    cause == Some(UnpaidCause::Temporary) || invoice.attempts().any(was_unknown)
}

/// Returns the time of the next check, and the attempt's provider, whose look-up alone can make it.
/// An attempt from before release 9 has no provider, and gets no check.
fn next_check<'a>(
    cx: &Context,
    invoice: &'a Invoice,
) -> Option<(&'a Option<ProviderId>, Range<WallTime>)> {
    invoice
        .attempts()
        .filter_map(|attempt| {
            let provider = attempt.extension.provider.as_ref()?;
            Some((provider, time_of_check(cx, invoice, attempt)?))
        })
        .filter(|(_, time)| cx.wall_earliest() < time.end)
        .min_by_key(|(_, time)| time.start)
}
