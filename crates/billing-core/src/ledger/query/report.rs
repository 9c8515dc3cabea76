//! Reads the sums and the customers of the ledger. Only the amounts in question need a scan.
//! Changes nothing.

use std::cmp::Reverse;

use billing_types::{Currency, CustomerId, InvoiceView};

use crate::ledger::Ledger;
use crate::ledger::tables::{Listing, Sums};

impl Ledger {
    /// Returns the sums of all invoices, archived or not. Returns None if the ledger was read from
    /// a snapshot with archived invoices, and needs [`Ledger::sums_with`] once.
    #[must_use]
    pub fn sums(&self) -> Option<Sums> {
        Some(self.plus_sums_in_memory(self.archive.sums()?))
    }

    /// Like [`Ledger::sums`], given the sums of the invoices that are archived now. Afterwards all
    /// copies of this ledger know their sums, also earlier and later ones.
    #[must_use]
    pub fn sums_with(&self, archived: Sums) -> Sums {
        self.archive.learn_sums(&archived);
        self.plus_sums_in_memory(archived)
    }

    /// Returns one item for each record in memory: its listing if its sums are in question, and
    /// otherwise None. So a caller can pause after a fixed amount of work. Call it on a copy of the
    /// ledger.
    pub fn listings_in_question(&self) -> impl Iterator<Item = Option<Listing>> {
        self.invoices.plain_values().map(|invoice| {
            let invoice = invoice?;
            let is_in_question = !invoice.is_settled() && self.are_sums_in_question(invoice);
            is_in_question.then(|| Listing::of(invoice))
        })
    }

    fn plus_sums_in_memory(&self, mut archived: Sums) -> Sums {
        archived.add(self.listings().sums.totals());
        archived
    }

    /// Returns up to `max` invoices of a currency that are FAILED, or PENDING after a decline. The
    /// one with the largest amount due comes first.
    #[must_use]
    pub fn largest_declined(&self, currency: Currency, max: usize) -> Vec<InvoiceView> {
        let before_first = (currency, Reverse(u64::MAX), None);
        let declined = self.listings().declined.iter_after(Some(&before_first));
        declined
            .take_while(|((own, ..), ())| *own == currency)
            .take(max)
            .filter_map(|((.., id), ())| self.invoice_view(id.as_ref()?))
            .collect()
    }

    /// Returns up to `max` customer ids that begin with `prefix`, in order. Only invoices in memory
    /// count.
    #[must_use]
    pub fn customers(&self, prefix: &CustomerId, max: usize) -> Vec<CustomerId> {
        self.index.customers.beginning_with(prefix, max)
    }
}
