//! Lists the invoices in memory, the newest first. Changes nothing.

use billing_types::{CustomerId, InvoiceId};

use super::reads::InvoiceFilter;
use crate::ledger::Ledger;
use crate::ledger::tables::ListPlace;

impl Ledger {
    /// Returns the invoices in memory from the first one behind `after`, each with its customer. It
    /// may be long, so call it on a copy of the ledger.
    pub fn newest<'a>(
        &'a self,
        after: Option<&ListPlace>,
    ) -> impl Iterator<Item = (&'a ListPlace, Option<&'a CustomerId>)> + use<'a> {
        let newest = self.listings().newest.iter_after(after);
        newest.map(|(place, customer)| (place, customer.as_ref()))
    }

    /// Whether the invoice is in memory, and matches the filter.
    #[must_use]
    pub fn is_match(&self, filter: &InvoiceFilter, id: &InvoiceId) -> bool {
        self.matching(filter, id).is_some()
    }
}
