//! The payment method of each customer.

use std::collections::BTreeMap;

use billing_core::CustomerId;

const MANDATE_PREFIX: &str = "mandate_";

/// How one customer pays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payer {
    /// The provider's id of the customer. None: a test card, which belongs to no customer.
    pub provider_customer: Option<String>,
    /// Empty: the customer's default payment method at the provider. At Stripe, a space or `+` and
    /// the id of a mandate may follow, see [`Payer::with_mandate`].
    pub payment_method: String,
}

impl Payer {
    /// A payer without a customer or a method. For look-ups, which compare only the amount and the
    /// currency.
    pub(crate) const NONE: Payer = Payer {
        provider_customer: None,
        payment_method: String::new(),
    };

    /// Returns the payer with this Stripe mandate in place of any earlier one. Canadian bank debits
    /// require a mandate. Ignores a text that does not begin with `mandate_`, such as an empty cell
    /// or a bank's own reference.
    #[must_use]
    pub fn with_mandate(mut self, mandate: &str) -> Payer {
        if mandate.starts_with(MANDATE_PREFIX) {
            self.payment_method = format!("{} {mandate}", self.method_and_mandate().0);
        }
        self
    }

    /// Splits `payment_method` into the id of the method and that of its mandate.
    pub(crate) fn method_and_mandate(&self) -> (&str, Option<&str>) {
        match self.payment_method.split_once([' ', '+']) {
            Some((method, mandate)) if mandate.starts_with(MANDATE_PREFIX) => {
                (method, Some(mandate))
            }
            Some(_) | None => (&self.payment_method, None),
        }
    }

    /// Whether the payer names no method, so that the gate must read the customer's default one.
    pub(crate) fn uses_default_method(&self) -> bool {
        self.method_and_mandate().0.is_empty()
    }
}

/// Who pays one bill.
#[derive(Clone, Debug)]
pub enum PayerChoice {
    /// The customer's entry in the gate's [`Payers`].
    Configured,
    Given(Payer),
    /// The gate sends no charge, for this reason. It looks up the invoice's open attempt. Without
    /// one, it postpones the invoice for lack of a payment method. To name another cause, postpone
    /// the invoice yourself with [`LedgerPort::report_unpaid`](crate::LedgerPort::report_unpaid).
    Withheld(String),
}

/// How each customer of the ledger pays.
#[derive(Clone, Debug)]
pub enum Payers {
    /// All customers pay in the same way, for tests and demos.
    Everyone(Payer),
    Listed(BTreeMap<CustomerId, Payer>),
    /// Customer ids in the ledger are the provider's ids. Each customer pays with the default
    /// payment method.
    AtProvider,
}

impl Payers {
    /// Returns how the customer pays. None: the customer is not listed and cannot be charged yet.
    pub fn of(&self, customer: &CustomerId) -> Option<Payer> {
        match self {
            Payers::Everyone(payer) => Some(payer.clone()),
            Payers::Listed(listed) => listed.get(customer).cloned(),
            Payers::AtProvider => Some(Payer {
                provider_customer: Some(customer.as_str().to_owned()),
                payment_method: String::new(),
            }),
        }
    }
}
