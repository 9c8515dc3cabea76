//! The kinds of shops.

use serde::Deserialize;

use super::table::Mapping;

/// Where the shop keeps its invoices.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum InvoiceStorage {
    /// The operator submits them.
    Files,
    Table,
    /// `billing.toml` also lists the payments that the table counts.
    TableWithPayments,
    /// The shop's application charges through the API, and the workers retry.
    Api,
    /// The same, and only the application retries.
    ApiWithOwnRetries,
    /// A table with a `billing.toml` of version 1.
    Columns,
    /// Some customers are charged through the API, and the others from a table.
    TableAndApi,
    /// One table has the customers of two sellers. Each seller has a worker.
    TwoSellers,
    /// `billing.toml` has the query `total`, and `payments` gives the amount of each line.
    TableWithTotal,
    /// The same, without those amounts.
    TableWithBareTotal,
}

impl InvoiceStorage {
    pub const ALL: [InvoiceStorage; 10] = [
        InvoiceStorage::Files,
        InvoiceStorage::Table,
        InvoiceStorage::TableWithPayments,
        InvoiceStorage::Api,
        InvoiceStorage::ApiWithOwnRetries,
        InvoiceStorage::Columns,
        InvoiceStorage::TableAndApi,
        InvoiceStorage::TwoSellers,
        InvoiceStorage::TableWithTotal,
        InvoiceStorage::TableWithBareTotal,
    ];

    /// The kind of its `billing.toml`. `None`: it has no table.
    pub fn mapping(self) -> Option<Mapping> {
        match self {
            InvoiceStorage::Files | InvoiceStorage::Api | InvoiceStorage::ApiWithOwnRetries => None,
            InvoiceStorage::Columns => Some(Mapping::Columns),
            InvoiceStorage::Table => Some(Mapping::Queries),
            InvoiceStorage::TableWithPayments
            | InvoiceStorage::TableAndApi
            | InvoiceStorage::TwoSellers => Some(Mapping::QueriesWithPayments),
            InvoiceStorage::TableWithTotal => Some(Mapping::TotalWithAmounts),
            InvoiceStorage::TableWithBareTotal => Some(Mapping::Total),
        }
    }

    pub fn has_table(self) -> bool {
        self.mapping().is_some()
    }
}
