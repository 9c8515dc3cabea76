//! Lets a run ask the source of its invoices before each charge.

use billing_client::LeaseGuard;
use billing_core::Bill;
use billing_gate::PayerChoice;
use futures::future::BoxFuture;

/// What the source says about a charge.
pub struct Clearance {
    pub payer: PayerChoice,
    /// As in `Gate::charge_remainder`.
    pub counted: Option<Vec<String>>,
}

impl From<PayerChoice> for Clearance {
    fn from(payer: PayerChoice) -> Clearance {
        let counted = None;
        Clearance { payer, counted }
    }
}

/// Compares a claimed invoice with its source, which may have changed since the submission.
pub trait ChargeCheck: Send + Sync {
    /// `None`: the run sends nothing and releases the lease.
    fn check<'a>(
        &'a self,
        bill: &'a Bill,
        lease: &'a LeaseGuard,
    ) -> BoxFuture<'a, Option<Clearance>>;
}
