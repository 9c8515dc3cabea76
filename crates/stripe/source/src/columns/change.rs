//! Decides what a result changes in a row's result columns. Never replaces a status or a payment
//! that the user's application has written. Does no I/O.

use billing_types::FencingToken;
use serde::Serialize;

use crate::layout::Written;
use crate::result::{InvoiceResult, MAY_BE_DEPOSIT, MadeBy, Stage};
use crate::row::{Row, RowState};

/// The values for the UPDATE of one row. The statement gets them as JSON. Times are unix seconds.
#[derive(Debug, Serialize)]
pub struct RowChange<'a> {
    pub id: &'a str,
    /// The worker's fencing token. The UPDATE misses a row that has this token or a higher one.
    token: u64,
    /// The row's cells as they were read. The UPDATE misses the row if one has changed since.
    version: &'a str,
    /// The new status. `None` keeps the old one.
    state: Option<RowState>,
    /// This and `paid_at_s` are written only if the row becomes paid, or stops being paid.
    reference: Option<&'a str>,
    paid_at_s: Option<i64>,
    reason: Option<String>,
    next_attempt_s: Option<u64>,
}

/// Decides what to write into a row for the ledger's `result`. Returns the change, and the answer
/// for the caller once it is written. Returns `None` if the row must stay as it is.
///
/// There are three cases:
///
/// 1. The row cannot take the ledger's payment. Only the reason is written, and the answer is
///    [`Written::Mismatch`]. For example, billingd charged 80, and the row now asks for 100.
/// 2. The status is the worker's to change, so the row takes the ledger's status and payment.
/// 3. The application has set the status itself, and the row stays as it is.
///
/// `amount_is_open` says that the amount column holds what remains after payments.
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
    let references = result.references();
    let shows_payment = row.names_any(&references);
    // The worker may change the status unless the application has set it: by reopening the row
    // after our payment, by marking it paid with another payment, or by a status of its own.
    let follows_ledger = match row.state {
        RowState::Open | RowState::Failed => !row.is_reopened_after(&references),
        RowState::Paid => shows_payment || row.names_any(&result.struck),
        RowState::Other | RowState::Missing => false,
    };
    let new_payment = result.payment().filter(|_| !shows_payment);
    // The payments that the row's amount does not take into account yet.
    let unbooked: Vec<_> = result
        .payments
        .iter()
        .filter(|payment| !payment.is_counted && payment.amount > 0)
        .collect();
    let is_made_by = |maker| unbooked.iter().any(|payment| payment.made_by == maker);
    let mismatch = if !follows_ledger {
        // Only a payment by billingd is reported, because the application learns of the other
        // payments without billingd.
        is_made_by(MadeBy::Billingd).then_some("the row was closed without this payment")
    } else if !result.is_asked_by(row, &unbooked) {
        Some("the row has another amount or customer")
    } else if amount_is_open && is_made_by(MadeBy::OtherProgram) {
        Some(MAY_BE_DEPOSIT)
    } else {
        None
    };
    if let Some((payment, why)) = new_payment.zip(mismatch) {
        let reason = result.unbooked(payment, why);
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
        state: (state != row.state || new_payment.is_some()).then_some(state),
        reference: result.payment().map(|payment| &*payment.reference),
        paid_at_s: result.payment().and_then(|payment| payment.paid_at_s),
        reason: result.reason.clone(),
        next_attempt_s: result.next_attempt_s,
        ..unchanged
    };
    follows_ledger.then_some((change, Written::Done))
}
