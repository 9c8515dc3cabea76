//! Remembers the invoices whose customers have no payment method, so that they can be charged as
//! soon as the operator adds one.

use std::collections::BTreeMap;

use billing_types::{CustomerId, InvoiceId};
use parking_lot::Mutex;

/// When more are added, the lowest id is forgotten. The ledger still offers that invoice again,
/// after its usual wait.
const REMEMBERED_MAX: usize = 100_000;

/// Invoices that a run could not charge, with their customers.
#[derive(Debug, Default)]
pub struct InvoicesWithoutPayer(Mutex<BTreeMap<InvoiceId, CustomerId>>);

impl InvoicesWithoutPayer {
    /// Remembers the invoice. If there are too many, forgets the one with the lowest id.
    pub fn add(&self, invoice: InvoiceId, customer: CustomerId) {
        let mut customers = self.0.lock();
        customers.insert(invoice, customer);
        if customers.len() > REMEMBERED_MAX {
            customers.pop_first();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub fn remove(&self, invoice: &InvoiceId) {
        self.0.lock().remove(invoice);
    }

    /// Removes and returns the invoices whose customers can pay now.
    pub fn take_payable(&self, can_pay: impl Fn(&CustomerId) -> bool) -> Vec<InvoiceId> {
        let mut customers = self.0.lock();
        let payable: Vec<InvoiceId> = customers
            .iter()
            .filter(|(_, customer)| can_pay(customer))
            .map(|(invoice, _)| invoice.clone())
            .collect();
        customers.retain(|invoice, _| payable.binary_search(invoice).is_err());
        payable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invoice_is_returned_once_as_soon_as_its_customer_can_pay() {
        let unpaid = InvoicesWithoutPayer::default();
        let invoice = |id| InvoiceId::new(id).expect("an id");
        for (id, customer) in [("inv-1", "ana"), ("inv-2", "ben"), ("inv-3", "ana")] {
            unpaid.add(invoice(id), CustomerId::new(customer).expect("an id"));
        }
        let ana_pays = |customer: &CustomerId| customer.as_str() == "ana";
        assert_eq!(
            unpaid.take_payable(ana_pays),
            [invoice("inv-1"), invoice("inv-3")]
        );
        assert!(unpaid.take_payable(ana_pays).is_empty());
        assert_eq!(unpaid.take_payable(|_| true), [invoice("inv-2")]);
    }
}
