//! Lets a run ask the source of its invoices, a table in the user's database, before each charge.

use std::collections::BTreeMap;

use billing_client::LeaseGuard;
use billing_gate::PayerChoice;
use billing_types::{Bill, InvoiceId};
use futures::future::BoxFuture;

/// Compares a claimed invoice with its source, which may have changed since the submission.
pub trait ChargeCheck: Send + Sync {
    /// Returns the source's name. The run claims the invoices of this source, and those without
    /// one.
    fn source_name(&self) -> &str;

    /// Whether the worker has opened the source. Until then the source has no name, and allows no
    /// charge.
    fn is_open(&self) -> bool {
        true
    }

    /// Returns whom the gate should charge for the leased invoice. `None`: the run sends nothing
    /// and releases the lease. The check may wait for the database, and may postpone, correct or
    /// cancel the invoice.
    fn check<'a>(
        &'a self,
        bill: &'a Bill,
        lease: &'a LeaseGuard,
    ) -> BoxFuture<'a, Option<PayerChoice>>;

    /// Returns whom the gate would charge now for each bill, and changes nothing. Leaves out a bill
    /// that the source does not ask for.
    fn payers<'a>(
        &'a self,
        bills: &'a [&'a Bill],
    ) -> BoxFuture<'a, anyhow::Result<BTreeMap<InvoiceId, PayerChoice>>>;
}
