//! States the debt of a Begin or a submission, or compares it with the recorded one.

use billing_types::{
    Addition, FencingToken, OwnChargeState, OwnDebt, OwnSubmission, Owner, Priority, Rejection,
    Reply, StateDebt, invalid, rule,
};

use super::refusals::{
    check_own_lease, note_answer_to_begin, refusal_of_other_payer, refuse_begin,
};
use super::request::Begin;
use crate::ledger::money::state_debt;
use crate::ledger::own_charge::invoice::versions::{close_if_free, with_total};
use crate::ledger::own_charge::state::{check_not_for_workers, own_refusal, own_state};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, submission_of};

/// How the debt of a Begin stands to the invoice.
pub(crate) enum Standing {
    /// The invoice has no debt yet.
    New,
    /// It is the debt of the highest version, or the recorded one.
    Current,
    /// Its version is the highest so far.
    Higher,
    /// A Begin has stated this higher version.
    Outdated(u64),
    /// It should be this debt.
    Other(OwnDebt),
}

/// States the debt if it is new, or else compares it with the recorded one. Returns the reply if
/// the caller's version is outdated, or its debt is another one.
///
/// Refuses an invoice that workers charge. A Begin that would change the debt must pass
/// [`check_own_lease`] first.
pub(crate) fn take_debt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
) -> Result<Option<Reply>, Rejection> {
    check_not_for_workers(invoice)?;
    match standing_of(invoice, &begin.debt, begin.caller.version) {
        Standing::Current => {}
        Standing::New => {
            check_own_lease(cx, invoice, begin)?;
            state_own_debt(cx, invoice, &begin.debt)?;
        }
        Standing::Higher => check_own_lease(cx, invoice, begin)?,
        Standing::Outdated(highest) => {
            let state = outdated_state(cx, invoice, highest);
            return Ok(Some(refuse_begin(cx, invoice, begin, state)));
        }
        Standing::Other(expected) => {
            let state = match refusal_of_other_payer(cx, invoice, &begin.debt) {
                Some(refusal) => refusal,
                None => other_debt_state(cx, invoice, &expected, &begin.debt)?,
            };
            note_answer_to_begin(cx, invoice, begin, Some(&state));
            return Ok(Some(Reply::OwnChargeState(Box::new(state))));
        }
    }
    Ok(None)
}

/// Like [`take_debt`], for a submission. Returns whether its version is the highest. Refuses another
/// debt under that version.
pub(crate) fn take_submitted_debt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    submission: &OwnSubmission,
) -> Result<bool, Rejection> {
    let debt = &submission.debt;
    match standing_of(invoice, debt, submission.version) {
        Standing::Current | Standing::Higher => {}
        Standing::New => state_own_debt(cx, invoice, debt)?,
        Standing::Outdated(_) => return Ok(false),
        Standing::Other(expected) => {
            let (field, bound) = difference(cx, invoice, &expected, debt);
            return Err(invalid(field, bound));
        }
    }
    Ok(true)
}

/// Compares a stated debt with the recorded one. Only an invoice of the application is corrected,
/// because another system may use the same id for another debt.
fn standing_of(invoice: &Invoice, debt: &OwnDebt, version: Option<u64>) -> Standing {
    let Some(recorded) = invoice.debt() else {
        return Standing::New;
    };
    let highest = invoice.highest_version();
    let expected = match (version, highest) {
        (Some(version), Some(highest)) if version < highest && rule!(LowerVersionIsOutdated) => {
            return Standing::Outdated(highest);
        }
        (Some(version), _) if Some(version) != highest => {
            if invoice.has_own_charges() || *debt == recorded {
                return Standing::Higher;
            }
            recorded
        }
        (Some(_), _) => invoice.next_debt().cloned().unwrap_or(recorded),
        (None, _) => recorded,
    };
    if *debt == expected {
        Standing::Current
    } else {
        Standing::Other(expected)
    }
}

/// Creates the invoice for its application. Money that has waited for the debt counts at once.
fn state_own_debt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &OwnDebt,
) -> Result<(), Rejection> {
    let submit = submission_of(&invoice.id, debt, Priority::default());
    state_debt(cx, invoice, &StateDebt::new(submit, Owner::Api))?;
    invoice.change().extension.own_charges = Some(());
    close_if_free(cx, invoice);
    Ok(())
}

/// Returns why a caller with a lower version than `version` gets no permission. A payment or an
/// open attempt says more than the version does.
fn outdated_state(cx: &Context, invoice: &Invoice, version: u64) -> OwnChargeState {
    match own_refusal(cx, invoice, FencingToken::NONE, false) {
        Some(
            state @ (OwnChargeState::Paid { .. }
            | OwnChargeState::Cancelled
            | OwnChargeState::Pending { .. }
            | OwnChargeState::OutcomeUnknown { .. }),
        ) => state,
        _ => OwnChargeState::Outdated { version },
    }
}

/// Returns the refusal of a Begin whose debt differs from `expected`, with the way to correct it.
/// It has the invoice's state, so that the error hides no payment and no key.
fn other_debt_state(
    cx: &Context,
    invoice: &Invoice,
    expected: &OwnDebt,
    stated: &OwnDebt,
) -> Result<OwnChargeState, Rejection> {
    let (field, mut bound) = difference(cx, invoice, expected, stated);
    refuse_without_state(cx, field, &bound)?;
    let state = own_state(cx, invoice, false);
    match &state {
        OwnChargeState::Paid {
            payment: Some(payment),
        } => bound += &format!(". Its payment is {payment}"),
        OwnChargeState::Pending { .. } | OwnChargeState::OutcomeUnknown { .. } => {
            bound += &format!(". Note that {state}");
        }
        _ => {}
    }
    Ok(OwnChargeState::OtherDebt {
        why: invalid(field, bound),
        state: Box::new(with_total(invoice, state)),
    })
}

/// Returns the first field that differs, with its recorded value and the way to correct it.
fn difference(
    cx: &Context,
    invoice: &Invoice,
    expected: &OwnDebt,
    stated: &OwnDebt,
) -> (&'static str, String) {
    let (field, recorded) = if expected.total != stated.total {
        ("total_minor", expected.total.to_string())
    } else if expected.currency != stated.currency {
        ("currency", expected.currency.to_string())
    } else {
        ("customer_id", expected.customer.to_string())
    };
    let way =
        former_way_to_correct(cx, invoice, field).unwrap_or_else(|| way_to_correct(invoice, field));
    (
        field,
        format!("{recorded}, as recorded for invoice {}. {way}", invoice.id),
    )
}

/// Tells the caller of a refused Begin how to correct this field of the debt.
fn way_to_correct(invoice: &Invoice, field: &str) -> &'static str {
    match invoice.phase {
        Phase::Paid => "It is paid. If the invoice has changed, state a higher version",
        Phase::Cancelled => "It is cancelled",
        _ if invoice.has_own_charges() => {
            "If the invoice has changed, state a higher version, or correct it under the same id \
             with `billingctl invoice submit --correct-attempted`"
        }
        Phase::Ready | Phase::Failed | Phase::Review(_) => way_without_version(field),
    }
}

/// As [`way_to_correct`], for an unsettled invoice that no version corrects.
fn way_without_version(field: &str) -> &'static str {
    if field == "customer_id" {
        "If another customer owes it, correct it under the same id with StateDebts"
    } else {
        "If the invoice has changed, correct it under the same id with `billingctl invoice submit \
         --correct-attempted` or StateDebts"
    }
}

/// Returns an earlier release's advice for a Begin with another debt, if it differs from today's.
/// No version corrects a paid invoice in release 7, or any invoice in release 6.
fn former_way_to_correct(cx: &Context, invoice: &Invoice, field: &str) -> Option<&'static str> {
    match invoice.phase {
        Phase::Paid if !cx.has(Addition::OneSum) => {
            Some("It is paid, so charge only a further debt, under an id of its own")
        }
        Phase::Ready | Phase::Failed | Phase::Review(_) if !cx.has(Addition::OwnPayments) => {
            Some(way_without_version(field))
        }
        _ => None,
    }
}

/// Refuses a Begin with another debt in release 6, whose refusal lacks the invoice's state.
fn refuse_without_state(cx: &Context, field: &'static str, bound: &str) -> Result<(), Rejection> {
    if cx.has(Addition::OwnPayments) {
        Ok(())
    } else {
        Err(invalid(field, bound.to_owned()))
    }
}
