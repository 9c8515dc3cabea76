//! The gate's part in retrying a declined invoice with a new payment method. The gate names the
//! method in its reports, and remembers which customers the provider has reported as updated. The
//! worker finds the new method.

use std::collections::BTreeSet;

use billing_types::MethodId;
use parking_lot::Mutex;

use super::Gate;
use crate::webhooks::WebhookFormat;

/// Further customers are dropped. The worker reads their default method after its usual wait.
const UPDATED_CUSTOMERS_MAX: usize = 10_000;

/// What a gate remembers for a worker that retries with new payment methods.
#[derive(Default)]
pub(super) struct NewMethods {
    updated_customers: Mutex<BTreeSet<String>>,
}

impl Gate {
    /// Makes the gate name the payment method in each report of a decline, so that
    /// `RetryWithNewMethod` can restart the invoice. The caller sends that command.
    #[must_use]
    pub fn retrying_new_methods(mut self) -> Gate {
        self.new_methods = Some(NewMethods::default());
        self
    }

    /// Returns the provider's ids of the customers that webhook events have reported as updated
    /// since the last call. Empty without [`Gate::retrying_new_methods`].
    pub fn take_updated_customers(&self) -> BTreeSet<String> {
        let Some(new_methods) = &self.new_methods else {
            return BTreeSet::new();
        };
        std::mem::take(&mut new_methods.updated_customers.lock())
    }

    /// Returns the method that a report names as replaceable, given the method that has not paid.
    pub(super) fn replaceable(&self, method: Option<MethodId>) -> Option<MethodId> {
        method.filter(|_| self.new_methods.is_some())
    }

    /// Remembers the customer if the verified event reports one as updated.
    pub(super) fn note_updated_customer(&self, format: &dyn WebhookFormat, body: &[u8]) {
        if let Some(new_methods) = &self.new_methods
            && let Some(customer) = format.updated_customer(body)
        {
            let mut updated = new_methods.updated_customers.lock();
            if updated.len() < UPDATED_CUSTOMERS_MAX {
                updated.insert(customer);
            }
        }
    }
}
