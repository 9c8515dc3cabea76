//! The one sum of an invoice that its application charges itself, and its lines for the clerk.
//! [`crate::choices`] has the answers. See docs/internals/own-sum.md.

use billing_proto::v1::{self, InvoiceStatus, PersonReason};

use crate::cause::Cause;
use crate::facts::InvoiceFacts;
use crate::json::{Json, object};
use crate::movements::signed_money;
use crate::to_collect::IN_QUESTION;

impl InvoiceFacts {
    /// Returns the lines of the invoice's sum. `None`: workers charge the invoice, or its money has
    /// not changed since release 7.
    pub fn own_sum(&self) -> Option<&v1::OwnSum> {
        self.own_charge()?.sum.as_ref()
    }

    /// Returns the open sum of a PAID or CANCELLED own invoice, which only a person can make due.
    /// 0 for any other invoice.
    pub fn uncollected_minor(&self) -> u64 {
        match (self.own_sum(), self.api_status()) {
            (Some(sum), InvoiceStatus::Paid | InvoiceStatus::Cancelled) => {
                sum.uncollected_minor.unsigned_abs()
            }
            _ => 0,
        }
    }

    /// Returns what a cancellation and waivers have given up of an own invoice, or 0.
    pub fn given_up_minor(&self) -> i64 {
        self.own_sum().map_or(0, |sum| sum.given_up_minor.max(0))
    }

    /// Whether a person must make [`InvoiceFacts::uncollected_minor`] due next, or give it up.
    pub(crate) fn asks_about_open_sum(&self) -> bool {
        let is_listed = matches!(
            self.person_reason(),
            Some(PersonReason::InvoiceChanged | PersonReason::LateReturn)
        );
        is_listed && self.uncollected_minor() > 0
    }

    /// Returns the version with another customer or currency, if a person must deal with it next.
    pub(crate) fn asked_version(&self) -> Option<&v1::NextDebt> {
        self.own_sum()?;
        let version = self.own_charge()?.next_debt.as_ref();
        version.filter(|_| self.person_reason() == Some(PersonReason::InvoiceChanged))
    }
}

impl From<&v1::OwnSum> for Json {
    fn from(sum: &v1::OwnSum) -> Json {
        object! {
            total_minor: sum.total_minor, credited_minor: sum.credited_minor,
            given_up_minor: sum.given_up_minor, goodwill_minor: sum.goodwill_minor,
            payments_minor: sum.payments_minor, transfers_minor: sum.transfers_minor,
            shares_received_minor: sum.shares_received_minor,
            shares_given_minor: sum.shares_given_minor, returned_minor: sum.returned_minor,
            refunded_minor: sum.refunded_minor, open_minor: sum.open_minor,
            uncollected_minor: sum.uncollected_minor,
        }
    }
}

/// Returns the invoice's sum as labelled amounts, without the lines that are zero. The last line is
/// the result of the others. Empty: the invoice has no such sum.
pub fn sum_lines(state: &InvoiceFacts) -> Vec<(&'static str, String)> {
    let Some(sum) = state.own_sum() else {
        return Vec::new();
    };
    let text = |minor: i64| signed_money(minor.into(), state.currency_code());
    // The answer decides how much of a refund is goodwill.
    let goodwill = match state.cause() {
        Some(Cause::RefundUnexplained) => None,
        _ => Some(-sum.goodwill_minor),
    };
    let terms = [
        ("total", Some(sum.total_minor)),
        ("credit notes", Some(-sum.credited_minor)),
        ("given up", Some(-sum.given_up_minor.max(0))),
        ("excess kept", Some(-sum.given_up_minor.min(0))),
        ("goodwill", goodwill),
        ("payments", Some(-sum.payments_minor)),
        ("transfers", Some(-sum.transfers_minor)),
        ("shares received", Some(-sum.shares_received_minor)),
        ("shares given", Some(sum.shares_given_minor)),
        ("returns", Some(sum.returned_minor)),
        ("refunds", Some(sum.refunded_minor)),
    ];
    // The ledger hides a sum to refund that it does not trust.
    let is_excess_hidden = -sum.open_minor > state.sums().to_refund.cast_signed();
    let result = match sum.open_minor {
        _ if is_excess_hidden || state.are_sums_in_question() => ("open", None),
        open @ 0.. => ("open", Some(open)),
        excess => ("open, to refund", Some(excess)),
    };
    terms
        .into_iter()
        .filter(|(_, minor)| *minor != Some(0))
        .chain([result])
        .map(|(label, minor)| (label, minor.map_or_else(|| IN_QUESTION.to_owned(), text)))
        .collect()
}
