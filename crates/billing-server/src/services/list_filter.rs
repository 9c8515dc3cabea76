//! Says what a list selects and shows of each invoice, so that `archived.rs` can search the memory
//! and the archive in the same way for every list.

use billing_core::{
    InvoiceFilter, InvoiceId, InvoiceMovements, InvoiceStatus, InvoiceView, Ledger, MovementFilter,
    ScanPage, SearchKey,
};

use super::time_left::{count_from_now, leases_of};
use crate::node::Node;

/// The filter of a list with at most one row for each invoice.
pub trait ListFilter: Send + Sync {
    type Row: Clone + Send + Sync;

    fn id(row: &Self::Row) -> &InvoiceId;

    /// Every invoice that matches has one of these keys. Empty: no index narrows the search.
    fn index_keys(&self) -> Vec<SearchKey>;

    /// The status that every invoice which matches has.
    fn status(&self) -> Option<InvoiceStatus>;

    fn needs_archive(&self) -> bool;

    /// Whether the search may read many archived records that do not match, even with the index.
    fn is_slow(&self) -> bool;

    /// Returns a page of the invoices in memory, from the first id above `after`.
    fn page(
        &self,
        node: &Node,
        ledger: &Ledger,
        after: Option<&InvoiceId>,
        limit: usize,
    ) -> ScanPage<Self::Row>;

    /// Returns the row of each of these invoices, if it is in memory and matches.
    fn rows(&self, node: &Node, ledger: &Ledger, ids: &[InvoiceId]) -> Vec<Option<Self::Row>>;

    /// Returns the row of an archived record, if it matches.
    fn archived_row(&self, ledger: &Ledger, record: &[u8]) -> Option<Self::Row>;
}

impl ListFilter for InvoiceFilter {
    type Row = InvoiceView;

    fn id(row: &InvoiceView) -> &InvoiceId {
        &row.invoice
    }

    fn index_keys(&self) -> Vec<SearchKey> {
        self.key().into_iter().collect()
    }

    fn status(&self) -> Option<InvoiceStatus> {
        self.status
    }

    fn needs_archive(&self) -> bool {
        self.may_be_archived()
    }

    fn is_slow(&self) -> bool {
        self.provider.is_some()
    }

    fn page(
        &self,
        node: &Node,
        ledger: &Ledger,
        after: Option<&InvoiceId>,
        limit: usize,
    ) -> ScanPage<InvoiceView> {
        let mut page = ledger.invoices(self, after, limit);
        count_from_now(node, ledger, leases_of(&mut page.rows));
        page
    }

    fn rows(&self, node: &Node, ledger: &Ledger, ids: &[InvoiceId]) -> Vec<Option<InvoiceView>> {
        let mut views: Vec<_> = ids.iter().map(|id| ledger.invoice_if(self, id)).collect();
        count_from_now(node, ledger, leases_of(views.iter_mut().flatten()));
        views
    }

    fn archived_row(&self, ledger: &Ledger, record: &[u8]) -> Option<InvoiceView> {
        ledger.archived_if(self, record)
    }
}

impl ListFilter for MovementFilter {
    type Row = InvoiceMovements;

    fn id(row: &InvoiceMovements) -> &InvoiceId {
        &row.invoice
    }

    fn index_keys(&self) -> Vec<SearchKey> {
        billing_core::movement_keys(self)
    }

    fn status(&self) -> Option<InvoiceStatus> {
        None
    }

    fn needs_archive(&self) -> bool {
        true
    }

    /// The index has whole months. Berlin's December begins on 30 November in UTC, so that search
    /// also reads November.
    fn is_slow(&self) -> bool {
        true
    }

    fn page(
        &self,
        _node: &Node,
        ledger: &Ledger,
        after: Option<&InvoiceId>,
        limit: usize,
    ) -> ScanPage<InvoiceMovements> {
        ledger.movements(self, after, limit)
    }

    fn rows(
        &self,
        _node: &Node,
        ledger: &Ledger,
        ids: &[InvoiceId],
    ) -> Vec<Option<InvoiceMovements>> {
        ids.iter().map(|id| ledger.movements_of(self, id)).collect()
    }

    fn archived_row(&self, _ledger: &Ledger, record: &[u8]) -> Option<InvoiceMovements> {
        billing_core::archived_movements(self, record)
    }
}
