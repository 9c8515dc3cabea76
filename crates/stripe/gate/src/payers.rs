//! The payment method of each customer.

use std::collections::BTreeMap;

use billing_types::{CustomerId, MethodId};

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
        split_mandate(&self.payment_method)
    }

    /// Whether the payer names no method, so that the gate must read the customer's default one.
    pub fn uses_default_method(&self) -> bool {
        self.method_and_mandate().0.is_empty()
    }

    /// Returns the payer with the customer's default method, unless it names a method. Keeps its
    /// mandate.
    #[must_use]
    pub fn or_default_method(mut self, default: &str) -> Payer {
        if self.uses_default_method() {
            self.payment_method.insert_str(0, default);
        }
        self
    }

    /// Returns the method with its mandate as the ledger stores it, such as `pm_1+mandate_2`. None:
    /// the payer names no method, or its text is no id.
    pub(crate) fn method_id(&self) -> Option<MethodId> {
        match self.method_and_mandate() {
            ("", _) => None,
            (method, None) => MethodId::new(method).ok(),
            (method, Some(mandate)) => MethodId::new(&format!("{method}+{mandate}")).ok(),
        }
    }

    /// Returns the method as the ledger stores it, unless it is among the `tried` methods of an
    /// invoice. Another mandate makes a method new, and leaving the mandate out does not.
    pub fn untried_method(&self, tried: &[String]) -> Option<MethodId> {
        let (method, mandate) = self.method_and_mandate();
        let is_same = |(other, other_mandate): (&str, Option<&str>)| {
            other == method && (mandate.is_none() || other_mandate == mandate)
        };
        let is_tried = tried.iter().any(|text| is_same(split_mandate(text)));
        self.method_id().filter(|_| !is_tried)
    }
}

fn split_mandate(text: &str) -> (&str, Option<&str>) {
    match text.split_once([' ', '+']) {
        Some((method, mandate)) if mandate.starts_with(MANDATE_PREFIX) => (method, Some(mandate)),
        Some(_) | None => (text, None),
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
