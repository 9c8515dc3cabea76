//! Indexes the invoices in memory by their customer. Rules read this, so it changes with each rule.
//! Nothing here is part of the replicated state.

use billing_types::{CustomerId, InvoiceId};

use super::listing::CustomerKeys;
use crate::cow::CowMap;

/// In order, because every replica's rules must meet a customer's invoices in the same order. A key
/// without an invoice is never stored, and sorts before all those of its customer.
type InvoicesByCustomer = CowMap<(CustomerId, Option<InvoiceId>), ()>;

#[derive(Clone, Default)]
pub(crate) struct CustomerIndex {
    all: InvoicesByCustomer,
    /// The invoices with an overpayment that is neither refunded, kept nor split.
    overpaid: InvoicesByCustomer,
}

impl CustomerIndex {
    /// Replaces the invoice's keys `old` by `new`.
    pub fn update(&mut self, id: &InvoiceId, old: &CustomerKeys, new: &CustomerKeys) {
        replace(&mut self.all, id, old.id.as_ref(), new.id.as_ref());
        replace(&mut self.overpaid, id, old.overpaid_by(), new.overpaid_by());
    }

    /// Returns the customer's invoices in order, from the first one above `after`.
    pub fn invoices_of<'a>(
        &'a self,
        customer: &'a CustomerId,
        after: Option<&InvoiceId>,
    ) -> impl Iterator<Item = &'a InvoiceId> + use<'a> {
        of_customer(&self.all, customer, after)
    }

    /// Returns the customer's invoices with an undecided overpayment, in order.
    pub fn overpaid_by<'a>(
        &'a self,
        customer: &'a CustomerId,
    ) -> impl Iterator<Item = &'a InvoiceId> {
        of_customer(&self.overpaid, customer, None)
    }

    /// Returns up to `max` customer ids that begin with `prefix`, in order.
    pub fn beginning_with(&self, prefix: &CustomerId, max: usize) -> Vec<CustomerId> {
        let mut found = Vec::new();
        for ((customer, _), ()) in self.all.iter_after(Some(&(prefix.clone(), None))) {
            if found.len() == max || !customer.as_str().starts_with(prefix.as_str()) {
                break;
            }
            if found.last() != Some(customer) {
                found.push(customer.clone());
            }
        }
        found
    }

    /// For the check of the invariants.
    pub fn is_equal(&self, other: &Self) -> bool {
        self.all.iter().eq(other.all.iter()) && self.overpaid.iter().eq(other.overpaid.iter())
    }
}

fn replace(
    index: &mut InvoicesByCustomer,
    id: &InvoiceId,
    old: Option<&CustomerId>,
    new: Option<&CustomerId>,
) {
    if old == new {
        return;
    }
    if let Some(customer) = old {
        index.remove(&(customer.clone(), Some(id.clone())));
    }
    if let Some(customer) = new {
        index.insert((customer.clone(), Some(id.clone())), ());
    }
}

fn of_customer<'a>(
    index: &'a InvoicesByCustomer,
    customer: &'a CustomerId,
    after: Option<&InvoiceId>,
) -> impl Iterator<Item = &'a InvoiceId> + use<'a> {
    index
        .iter_after(Some(&(customer.clone(), after.cloned())))
        .map_while(move |((owner, id), ())| id.as_ref().filter(|_| owner == customer))
}
