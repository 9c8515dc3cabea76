//! Builds the view of an invoice from its archived record.

use billing_types::InvoiceView;

use super::reads::InvoiceFilter;
use crate::ledger::Ledger;
use crate::ledger::tables::unpack;

impl Ledger {
    /// Returns an archived record as clients see it. None: it only keeps early news, or the bytes are
    /// no archived record.
    #[must_use]
    pub fn archived_view(&self, record: &[u8]) -> Option<InvoiceView> {
        self.archived_if(&InvoiceFilter::default(), record)
    }

    /// Like [`Ledger::archived_view`], and None if the invoice does not match the filter.
    #[must_use]
    pub fn archived_if(&self, filter: &InvoiceFilter, record: &[u8]) -> Option<InvoiceView> {
        let invoice = unpack(record).filter(|invoice| filter.matches(invoice))?;
        Some(self.view(&invoice))
    }
}
