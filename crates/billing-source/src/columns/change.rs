//! Decides what a result changes in a row's result columns. Never replaces a status or a payment
//! that the user's application has written. Does no I/O.

use billing_core::FencingToken;
use serde::Serialize;

use crate::layout::{InvoiceResult, MAY_BE_DEPOSIT, Stage, Written};
use crate::row::{Row, RowState};

/// The values for the UPDATE of one row. Times are unix seconds.
#[derive(Debug, Serialize)]
pub struct RowChange<'a> {
    pub id: &'a str,
    token: u64,
    /// The cells that must not have changed since the row was read.
    version: &'a str,
    /// `None` keeps the status.
    state: Option<RowState>,
    /// This and `paid_at_s` are written only if the row becomes paid, or stops being paid.
    reference: Option<&'a str>,
    paid_at_s: Option<i64>,
    reason: Option<String>,
    next_attempt_s: Option<u64>,
}

/// The change, and what to answer once it is written. `None`: the row stays as it is.
pub fn decide<'a>(
    row: &'a Row,
    result: &'a InvoiceResult,
    token: FencingToken,
    amount_is_open: bool,
) -> Option<(RowChange<'a>, Written)> {
    let unchanged = RowChange {
        id: &row.id,
        token: token.0,
        version: &row.raw.version,
        state: None,
        reference: None,
        paid_at_s: None,
        reason: None,
        next_attempt_s: None,
    };
    let shows_payment = row.names_any(&result.payments);
    let follows_ledger = match row.state {
        RowState::Open | RowState::Failed => !row.is_reopened_after(&result.payments),
        RowState::Paid => shows_payment || row.names_any(&result.struck),
        RowState::Other | RowState::Missing => false,
    };
    let is_new_payment = result.stage == Stage::Paid && !shows_payment;
    let mismatch = match follows_ledger {
        true if row.debt.as_ref() != Ok(&result.debt) => {
            Some("the row has another amount or customer")
        }
        true if amount_is_open && result.is_outside_payment => Some(MAY_BE_DEPOSIT),
        // Without an attempt, an operator has recorded a payment that the application knows too.
        false if result.attempts > 0 => Some("the row was closed without this payment"),
        true | false => None,
    };
    if let Some(why) = mismatch.filter(|_| is_new_payment) {
        let reason = result.unbooked(why);
        let change = RowChange {
            reason: Some(reason.clone()),
            ..unchanged
        };
        return Some((change, Written::Mismatch(reason)));
    }
    let state = match result.stage {
        Stage::Paid => RowState::Paid,
        Stage::Failed => RowState::Failed,
        Stage::Review if shows_payment => row.state,
        Stage::Review | Stage::Unpaid => RowState::Open,
    };
    let change = RowChange {
        state: (state != row.state || is_new_payment).then_some(state),
        reference: result.payment(),
        paid_at_s: result.paid_at_s,
        reason: result.reason.clone(),
        next_attempt_s: result.next_attempt_s,
        ..unchanged
    };
    follows_ledger.then_some((change, Written::Done))
}
