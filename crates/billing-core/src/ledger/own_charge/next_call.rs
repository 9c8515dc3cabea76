//! Tells an application when to call again, and whether its invoice needs a person. This is only
//! advice: an earlier or a later call is as safe. Changes nothing.

use billing_leases::Attempt;
use billing_types::limits::{CALL_AGAIN_MS_MAX, OTHER_PAYMENT_AWAITED_MS};
use billing_types::own_payment::Pending;
use billing_types::{Addition, OwnChargeState, WallTime};

use crate::ledger::collection::needs_person;
use crate::ledger::record::{Context, Invoice};

/// The shortest advice, unless a key expires sooner.
const SOON_MS: u64 = 1_000;
/// The first wait for a payment's outcome, and the longest one for another caller's lease.
const POLL_MS: u64 = 5_000;
/// The wait for an operator or for the application's own database.
const MINUTE_MS: u64 = 60_000;

pub(crate) fn with_next_call(
    cx: &Context,
    invoice: &Invoice,
    state: OwnChargeState,
    to_refund: u64,
) -> OwnChargeState {
    match state {
        state if !cx.has(Addition::NextCalls) => state,
        // A node turns this one into an error, whose details have the inner state.
        OwnChargeState::OtherDebt { why, state } => OwnChargeState::OtherDebt {
            why,
            state: Box::new(with_next_call(cx, invoice, *state, to_refund)),
        },
        state => OwnChargeState::WithNextCall {
            call_again_in_ms: call_again_in_ms(cx, invoice, &state),
            needs_person: needs_person(cx, invoice),
            to_refund,
            state: Box::new(state),
        },
    }
}

pub(super) fn call_again_in_ms(
    cx: &Context,
    invoice: &Invoice,
    state: &OwnChargeState,
) -> Option<u64> {
    let wait_ms = wait_for(cx, invoice, state)?.clamp(SOON_MS, CALL_AGAIN_MS_MAX);
    Some(within_key_life(cx, invoice, wait_ms))
}

/// Returns the time until the payment's expected end. A look-up can clear unclear news at once.
pub(super) fn expected_in_ms(cx: &Context, pending: &Pending) -> u64 {
    let expected_at = pending.expected_at.filter(|_| !pending.is_unclear);
    // From then on, the invoice is listed.
    let latest = pending.since.plus(OTHER_PAYMENT_AWAITED_MS);
    expected_at.map_or(0, |at| cx.wall_earliest().ms_until(at.min(latest)))
}

/// Returns how long a further call is of no use, or None if the invoice is finished.
///
/// The wait for an outcome is as long as it has lasted so far. So a card's answer is found in
/// seconds, and a debit costs one look-up an hour. A payment's expected end only lengthens it.
fn wait_for(cx: &Context, invoice: &Invoice, state: &OwnChargeState) -> Option<u64> {
    let poll_since = |since: Option<WallTime>| {
        let age_ms = since.map_or(0, |since| since.ms_until(cx.wall_earliest()));
        age_ms.max(POLL_MS)
    };
    match state {
        OwnChargeState::Paid { .. } | OwnChargeState::Cancelled => None,
        OwnChargeState::Held { expires_in_ms, .. } => Some(POLL_MS.min(*expires_in_ms)),
        OwnChargeState::NotBefore { wait_ms } | OwnChargeState::Withheld { wait_ms, .. } => {
            Some(*wait_ms)
        }
        OwnChargeState::Pending { payment, .. } => {
            let pending = invoice.tracked(payment).and_then(|known| known.pending);
            let expected_in_ms = pending
                .filter(|_| cx.has(Addition::DueInvoices))
                .map_or(0, |pending| expected_in_ms(cx, &pending));
            Some(poll_since(pending.map(|pending| pending.since)).max(expected_in_ms))
        }
        OwnChargeState::OutcomeUnknown { look_up_in_ms, .. } => {
            let poll_ms = poll_since(invoice.unresolved_attempt().and_then(Attempt::began_at));
            // From that time on, a look-up without a payment ends the attempt.
            Some(match *look_up_in_ms {
                0 => poll_ms,
                decisive_in_ms => poll_ms.min(decisive_in_ms),
            })
        }
        OwnChargeState::Paused(_)
        | OwnChargeState::OtherAmount { .. }
        | OwnChargeState::Outdated { .. } => Some(MINUTE_MS),
        OwnChargeState::NeedsPerson { .. } => Some(CALL_AGAIN_MS_MAX),
        OwnChargeState::LookUp { state, .. }
        | OwnChargeState::Search { state, .. }
        | OwnChargeState::WithTotal { state, .. }
        | OwnChargeState::OtherDebt { state, .. }
        | OwnChargeState::WithNextCall { state, .. } => wait_for(cx, invoice, state),
    }
}

/// Cuts the wait to half of the time in which a caller can still continue the newest attempt
/// with its key. After that time, an unknown outcome needs a look-up or a person.
fn within_key_life(cx: &Context, invoice: &Invoice, wait_ms: u64) -> u64 {
    let attempts = invoice.slot.attempts();
    let attempt = invoice.unresolved_attempt().or(attempts.last());
    let own = attempt.and_then(Attempt::own);
    let Some((cluster, wall)) = own.and_then(|own| own.continued_until) else {
        return wait_ms;
    };
    let left_ms = cx.scalars.now.ms_until(cluster);
    match left_ms.min(cx.wall_latest().ms_until(wall)) {
        0 => wait_ms,
        left_ms => wait_ms.min((left_ms / 2).max(SOON_MS / 10)),
    }
}
