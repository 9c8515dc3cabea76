//! The outcome of one charge, as the gate returns it to the worker.

use billing_proto::Failure;
use billing_types::{Charged, DeclineCode, Detail, InvoiceStatus, Rejection};

/// How one charge has ended, and whether the ledger has recorded that.
#[derive(Debug)]
pub enum ChargeOutcome {
    /// Money moved, and the ledger has recorded it. `earlier`: the gate found a payment that was
    /// made outside this ledger.
    Charged {
        charged: Charged,
        status: InvoiceStatus,
        earlier: bool,
    },
    /// The customer's bank or the provider refused the charge, and the ledger has recorded it.
    Declined {
        code: DeclineCode,
        reason: Option<Detail>,
        status: InvoiceStatus,
    },
    /// The invoice cannot be charged yet, for example because the customer has no payment method.
    /// No attempt was used up.
    Postponed { why: String },
    /// The provider did not carry out the request. `key_refused`: it refuses the secret key or the
    /// merchant's account, so other charges would fail too.
    NotHandled { why: String, key_refused: bool },
    /// The provider is processing the payment. A worker looks it up later.
    Pending { status: InvoiceStatus },
    /// A look-up found no charge. The ledger decided whether that ends the attempt.
    NothingFound { status: InvoiceStatus },
    /// The attempt's payment object (PaymentIntent) is cancelled. The next attempt creates another
    /// one.
    ObjectCancelled { status: InvoiceStatus },
    /// The outcome is unknown. The next lease holder continues the attempt with the same key.
    /// `settled`: the ledger has recorded this, which ended the lease.
    InDoubt { why: String, settled: bool },
    /// The lease was lost. The ledger gives the invoice to the next worker.
    LeaseLost,
    /// The ledger refused the attempt. Nothing was sent.
    Refused(Rejection),
    /// The command that begins the attempt got no usable answer. Nothing was sent to the provider.
    NotBegun(Failure),
    /// Money moved, and the ledger has not recorded it. The next lease holder finds the payment by
    /// its object or its key.
    ChargedUnsettled { charged: Charged, failure: Failure },
}

impl ChargeOutcome {
    /// Returns the outcome's name in traces.
    pub fn name(&self) -> &'static str {
        match self {
            ChargeOutcome::Charged { .. } => "charged",
            ChargeOutcome::Declined { .. } => "declined",
            ChargeOutcome::Postponed { .. } => "postponed",
            ChargeOutcome::NotHandled { .. } => "not_handled",
            ChargeOutcome::Pending { .. } => "pending",
            ChargeOutcome::NothingFound { .. } => "nothing_found",
            ChargeOutcome::ObjectCancelled { .. } => "object_cancelled",
            ChargeOutcome::InDoubt { .. } => "in_doubt",
            ChargeOutcome::LeaseLost => "lease_lost",
            ChargeOutcome::Refused(_) => "refused",
            ChargeOutcome::NotBegun(_) => "not_begun",
            ChargeOutcome::ChargedUnsettled { .. } => "charged_unsettled",
        }
    }

    /// Whether the ledger has refused the attempt because another amount is due by now.
    pub fn amount_changed(&self) -> bool {
        self.has_wrong_term("amount_minor")
    }

    /// Whether the ledger has refused to continue an attempt that began with other parameters.
    pub(crate) fn parameters_changed(&self) -> bool {
        self.has_wrong_term("fingerprint")
    }

    /// Whether the ledger has refused the attempt because the term `name` differs. `Rejection`
    /// names a term only by its field in the gRPC API.
    fn has_wrong_term(&self, name: &str) -> bool {
        matches!(self, ChargeOutcome::Refused(Rejection::WrongTerms { field, .. }) if field == name)
    }

    /// Whether the ledger has ended the lease when it recorded this outcome. If not, the caller has
    /// to release the lease.
    pub fn ended_the_lease(&self) -> bool {
        match self {
            ChargeOutcome::Declined { .. }
            | ChargeOutcome::Postponed { .. }
            | ChargeOutcome::NotHandled { .. }
            | ChargeOutcome::Pending { .. }
            | ChargeOutcome::NothingFound { .. }
            | ChargeOutcome::InDoubt { settled: true, .. } => true,
            // The lease may still be held if a webhook has reported the outcome first, or if a part
            // of the invoice is still due.
            ChargeOutcome::Charged { status, .. } | ChargeOutcome::ObjectCancelled { status } => {
                *status != InvoiceStatus::Processing
            }
            ChargeOutcome::InDoubt { settled: false, .. }
            | ChargeOutcome::LeaseLost
            | ChargeOutcome::Refused(_)
            | ChargeOutcome::NotBegun(_)
            | ChargeOutcome::ChargedUnsettled { .. } => false,
        }
    }
}
