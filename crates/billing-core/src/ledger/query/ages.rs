//! Finds out how long unfinished invoices have waited, for monitoring. Changes nothing.

use billing_leases::Attempt;
use billing_types::limits::PAGE_MAX;
use billing_types::{InvoiceId, InvoiceStatus, ScanPage, WallTime};

use super::reads::scan;
use crate::ledger::Ledger;
use crate::ledger::collection::attempted_or_due_at;
use crate::ledger::record::Invoice;

impl Ledger {
    /// Returns a page of the times since which the invoices with this status have waited. The
    /// earliest time on all pages belongs to the oldest invoice.
    ///
    /// The ledger does not store when a status began. A PENDING invoice counts from its due date,
    /// unless it waits for a retry. A PROCESSING one counts from the grant of its lease. The others
    /// count from the start of their last attempt, or from their due date if they have none. PAID
    /// and CANCELLED invoices do not wait. An attempt that waits for its look-up is left out,
    /// because it needs a person when that is overdue.
    ///
    /// For PENDING, the page has at most one time: that of the invoice which is claimed next. It
    /// may be in the future, and is 0 for an invoice with a waiting charge request.
    #[must_use]
    pub fn waiting_since(
        &self,
        status: InvoiceStatus,
        after: Option<&InvoiceId>,
    ) -> ScanPage<WallTime> {
        let only = |time: Option<WallTime>| ScanPage {
            rows: time.into_iter().collect(),
            more_after: None,
        };
        let page = |since: fn(&Invoice) -> Option<WallTime>| {
            let ids = self.index.listed(status).iter_after(after);
            scan(ids, PAGE_MAX, |id| since(self.invoice(id)?))
        };
        match status {
            InvoiceStatus::Paid | InvoiceStatus::Cancelled => only(None),
            InvoiceStatus::Pending => only(
                self.index
                    .due
                    .first(1, |_| true)
                    .pop()
                    .map(|(key, _)| key.0),
            ),
            InvoiceStatus::Processing => page(|invoice| {
                let lease = invoice.slot.lease().filter(|_| !invoice.is_lease_only())?;
                Some(lease.granted_wall)
            }),
            InvoiceStatus::InDoubt => page(|invoice| {
                let awaits_look_up = invoice
                    .unresolved_attempt()
                    .is_some_and(Attempt::has_look_up);
                attempted_or_due_at(invoice).filter(|_| !awaits_look_up)
            }),
            InvoiceStatus::Charging
            | InvoiceStatus::Waiting
            | InvoiceStatus::Review
            | InvoiceStatus::Failed => page(attempted_or_due_at),
        }
    }
}
