//! Checks the lease of a Begin, and builds its reply. Each Begin counts as a call of the
//! application, so that a person is told if the refusals last.

use billing_types::own_charge::{BeginRefusal, RefusedBegins};
use billing_types::{
    Addition, OwnChargeState, OwnDebt, OwnLease, OwnPermission, Rejection, Reply, RequestId,
    invalid, rule,
};

use super::request::Begin;
use crate::ledger::collection::{is_paid_by_other, standing_refusals};
use crate::ledger::own_charge::invoice::versions::{reply_with, with_total};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// An invoice keeps the time of its last call to within this, so that polling changes no record.
const CALL_PRECISION_MS: u64 = 3_600_000;

/// Refuses a token that does not hold the lease, and a request that cannot get a new lease.
///
/// A request id is good for one answer. A delayed copy of a Begin would otherwise open an
/// attempt that no client waits for.
pub(super) fn check_own_lease(
    cx: &Context,
    invoice: &InvoiceHandle,
    begin: &Begin<'_>,
) -> Result<(), Rejection> {
    let session = begin.request.session();
    let is_used_up = cx.sessions.has_ended(session);
    let lease_ended = || Rejection::LeaseEnded {
        invoice: invoice.id.clone(),
        token: begin.token(),
    };
    let not_random = || invalid("request_id", "drawn at random for each Begin");
    match begin.lease {
        OwnLease::Held(_) if invoice.is_blank() => Err(lease_ended()),
        OwnLease::Held(token) => {
            invoice.check_token(*token)?;
            if is_used_up && cx.has(Addition::OwnPayments) {
                return Err(not_random());
            }
            Ok(())
        }
        OwnLease::New { .. } if is_used_up => Err(lease_ended()),
        OwnLease::New { .. } if cx.sessions.is_open(session) => Err(not_random()),
        OwnLease::New { ttl, .. } => {
            cx.lease_settings().check_ttl(*ttl)?;
            cx.lease_settings().check_session_bound(&cx.sessions)
        }
    }
}

/// Replies with a refusal, and uses up the request id.
pub(super) fn refuse_begin(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
    state: OwnChargeState,
) -> Reply {
    use_up_request(cx, begin.request);
    let state = hide_other_payers_payment(cx, invoice, begin, state);
    note_answer_to_begin(cx, invoice, begin, Some(&state));
    match state {
        // It has the total inside, and a node makes an error only of the outermost state.
        OwnChargeState::OtherDebt { .. } => Reply::OwnChargeState(Box::new(state)),
        _ => reply_with(invoice, state),
    }
}

/// Replaces "paid" with a refusal, if the Begin names another customer or currency than the one
/// that has paid.
fn hide_other_payers_payment(
    cx: &Context,
    invoice: &Invoice,
    begin: &Begin<'_>,
    state: OwnChargeState,
) -> OwnChargeState {
    match state {
        OwnChargeState::Paid { .. } => {
            refusal_of_other_payer(cx, invoice, &begin.debt).unwrap_or(state)
        }
        _ => state,
    }
}

/// Returns the refusal of a Begin that names another customer or currency than the invoice's money.
pub(super) fn refusal_of_other_payer(
    cx: &Context,
    invoice: &Invoice,
    debt: &OwnDebt,
) -> Option<OwnChargeState> {
    let is_other = cx.has(Addition::OtherPayersRefused) && is_paid_by_other(invoice, debt);
    let paid = invoice.debt().filter(|_| is_other)?;
    let (field, payer) = if paid.currency == debt.currency {
        ("customer_id", paid.customer.to_string())
    } else {
        ("currency", paid.currency.to_string())
    };
    let bound = format!(
        "{payer}, as recorded for invoice {}. Its payment is not for this debt. Another debt needs an id of its own",
        invoice.id
    );
    let status = invoice.status();
    Some(OwnChargeState::OtherDebt {
        why: invalid(field, bound),
        state: Box::new(with_total(invoice, OwnChargeState::NeedsPerson { status })),
    })
}

pub(super) fn grant_begin(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
    permission: OwnPermission,
) -> Reply {
    note_answer_to_begin(cx, invoice, begin, None);
    Reply::Permitted(Box::new(permission))
}

/// Keeps a late copy of this Begin from opening an attempt that no client waits for. A request
/// that holds a lease is used up when that lease ends.
pub(super) fn use_up_request(cx: &mut Context, request: RequestId) {
    if cx.has(Addition::OwnPayments) && rule!(RefusalUsesUpRequest) {
        cx.sessions.use_up(request.session(), cx.scalars.now);
    }
}

/// Notes a Begin as a call of the application. `refusal` is None if it has got a permission.
pub(super) fn note_answer_to_begin(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
    refusal: Option<&OwnChargeState>,
) {
    if !cx.has(Addition::RefusedBegins) {
        return;
    }
    let wall = cx.wall_earliest();
    cx.extension.last_begin_at = Some(wall);
    let cause = refusal.and_then(|state| lasting_cause(begin, state));
    // The payer's own calls say nothing about another payer's debt.
    let is_other_payer = cx.has(Addition::OtherPayersRefused)
        && matches!(&cause, Some(BeginRefusal::OtherDebt(debt)) if is_paid_by_other(invoice, debt));
    if !invoice.is_open_debt() && !is_other_payer {
        return;
    }
    // Another instance may hold the lease only to be refused too.
    let is_held = matches!(refusal, Some(OwnChargeState::Held { .. }));
    let before = standing_refusals(invoice);
    let refused = cause.map(|cause| RefusedBegins {
        cause,
        since: before.map_or(wall, |before| before.since.min(wall)),
        is_repeated: before.is_some(),
    });
    if !is_held && refused.as_ref() != invoice.extension.refused_begins.as_deref() {
        invoice.change().extension.refused_begins = refused.map(Box::new);
    }
    if is_other_payer && invoice.extension.other_payer_refused.is_none() {
        invoice.change().extension.other_payer_refused = Some(());
    }
    let called_at = invoice.extension.called_at.unwrap_or_default();
    if called_at.ms_until(wall) >= CALL_PRECISION_MS {
        invoice.change().extension.called_at = Some(wall);
    }
}

/// Returns the cause of a refusal. None: time ends that refusal, or another rule lists the
/// invoice for it.
fn lasting_cause(begin: &Begin<'_>, state: &OwnChargeState) -> Option<BeginRefusal> {
    match state {
        OwnChargeState::OtherAmount { .. } => Some(BeginRefusal::OtherAmount(begin.amount)),
        OwnChargeState::Outdated { version: highest } => Some(BeginRefusal::Outdated {
            version: begin.caller.version?,
            highest: *highest,
        }),
        OwnChargeState::OtherDebt { .. } => Some(BeginRefusal::OtherDebt(begin.debt.clone())),
        OwnChargeState::Paused(_) | OwnChargeState::Withheld { .. } => Some(BeginRefusal::Paused),
        OwnChargeState::Search { state, .. } => matches!(**state, OwnChargeState::NotBefore { .. })
            .then_some(BeginRefusal::LookUpUnanswered),
        OwnChargeState::WithTotal { .. }
        | OwnChargeState::WithNextCall { .. }
        | OwnChargeState::Paid { .. }
        | OwnChargeState::Held { .. }
        | OwnChargeState::NotBefore { .. }
        | OwnChargeState::OutcomeUnknown { .. }
        | OwnChargeState::NeedsPerson { .. }
        | OwnChargeState::Cancelled
        | OwnChargeState::Pending { .. }
        | OwnChargeState::LookUp { .. } => None,
    }
}
