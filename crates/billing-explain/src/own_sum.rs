//! What people read about the one sum of an invoice that its application charges itself.
//! [`crate::choices`] has the answers. See docs/internals/own-sum.md.

use billing_proto::v1::{self, InvoiceStatus, PersonReason};

use crate::facts::InvoiceFacts;
use crate::text::{customer_name, money};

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

    /// Returns the most that a person can make due on a PAID or CANCELLED own invoice: its open sum,
    /// and what its cancellation has given up. The ledger allows less if some was given up before.
    pub fn reopenable_minor(&self) -> u64 {
        let given_up = self
            .own_sum()
            .filter(|_| self.api_status() == InvoiceStatus::Cancelled)
            .map_or(0, |sum| sum.given_up_minor.max(0));
        self.uncollected_minor() + given_up.unsigned_abs()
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

/// Says that a PAID or CANCELLED invoice has an open sum, in lower case and without a full stop.
pub(crate) fn open_sum_clause(state: &InvoiceFacts) -> String {
    let open = state.amount_text(state.uncollected_minor().cast_signed());
    let clause = format!("{open} are neither paid nor given up, and no charge follows by itself");
    // The ledger does not say whether a person has reopened the invoice.
    let may_be_repeat = state.api_status() == InvoiceStatus::Cancelled
        && state
            .own_sum()
            .is_some_and(|sum| sum.given_up_minor == 0 && sum.returned_minor == 0);
    if may_be_repeat {
        format!(
            "{clause} (if a person has reopened the invoice, its cancellation may be a late repeat)"
        )
    } else {
        clause
    }
}

/// Says why the highest version does not count, in lower case and without a full stop.
pub(crate) fn version_clause(state: &InvoiceFacts) -> Option<String> {
    let version = state.asked_version()?;
    Some(format!(
        "its application now says that customer {} owes {}, but its money is recorded or running \
         for customer {} in {}",
        customer_name(&version.customer_id),
        money(version.total_minor.unsigned_abs().into(), &version.currency),
        customer_name(state.customer_id()),
        state.currency_code()
    ))
}

/// Says that a refund has lowered what is owed, in lower case and without a full stop. `None`: no
/// refund has.
pub(crate) fn goodwill_clause(state: &InvoiceFacts) -> Option<String> {
    let goodwill = state.own_sum()?.goodwill_minor;
    (goodwill > 0).then(|| {
        format!(
            "{} were refunded as goodwill, and are owed again only under a higher total",
            state.amount_text(goodwill)
        )
    })
}
