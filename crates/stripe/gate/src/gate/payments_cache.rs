//! Caches the payments that the provider has listed. Without it, the gate would list a customer's
//! payments from the start for each of their invoices.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use billing_env::BootTime;
use billing_types::{Bill, ObjectId};
use parking_lot::Mutex;

use super::lists::PAGE_SIZES;
use super::method_history::{MethodHistories, MethodHistory};
use crate::instalment_id::whole_invoice;
use crate::provider::{Payment, PaymentState};

/// Each listing overlaps the one before, because the provider may list two payments of the same
/// second in either order.
const OVERLAP_S: u64 = 10;
/// After this time the gate lists a customer's payments from the start again, because the merchant
/// may add the invoice to the metadata of an old payment.
const KEPT_FOR: Duration = Duration::from_hours(1);
/// The most customers and payments together. Above this the cache is emptied.
const ENTRIES_MAX: usize = 200_000;
/// The most customers. Above this the cache is emptied too. It saves requests only for a customer
/// with more than a page of payments, and `ENTRIES_MAX` holds fewer than this many of those.
const CUSTOMERS_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct PaymentsCache(Mutex<CacheEntries>);

#[derive(Default)]
struct CacheEntries {
    customers: BTreeMap<String, CustomerPayments>,
    /// Customers and payments that were added since the cache was last emptied.
    count: usize,
}

struct CustomerPayments {
    /// Every payment created from this second on was listed.
    complete_from: u64,
    newest: u64,
    kept_until: BootTime,
    by_invoice: BTreeMap<String, BTreeMap<ObjectId, Payment>>,
    /// The keys of `by_invoice` with a payment of another program.
    paid_outside: BTreeSet<String>,
    /// The payments that name no invoice and have not ended, by their amount.
    unnamed: BTreeMap<u64, BTreeMap<ObjectId, Payment>>,
    methods: MethodHistories,
    /// When the newest listing began.
    listed_at: BootTime,
    /// One listing has filled a page. Until then a listing from the start costs no further request,
    /// and shows the newest disputes of old payments.
    is_long: bool,
}

impl CustomerPayments {
    /// Returns the payments that name the bill, or the invoice of which it is an instalment. Adds
    /// those of other programs whose text contains that id, or that are large enough to cover the
    /// bill too. A payment may come twice.
    fn of_bill(&self, bill: &Bill) -> Vec<&Payment> {
        let invoice = bill.invoice.as_str();
        let naming = |text: &str| {
            self.by_invoice
                .get(text)
                .into_iter()
                .flat_map(BTreeMap::values)
        };
        let whole = whole_invoice(invoice);
        let mut payments: Vec<_> = naming(invoice).collect();
        payments.extend(whole.iter().flat_map(|whole| naming(whole)));
        for text in self.paid_outside.iter().filter(|text| *text != invoice) {
            let outside = naming(text).filter(|payment| !payment.by_billingd);
            let amounts = outside.clone().map(|payment| payment.amount_minor);
            let may_list = text.contains(invoice) || whole.iter().any(|id| text.contains(id));
            if may_list || amounts.fold(0, u64::saturating_add) >= bill.amount.get() {
                payments.extend(outside);
            }
        }
        payments
    }
}

impl PaymentsCache {
    /// Returns the time from which the caller must list the customer's payments, so that the cache
    /// then holds the current state of all the bill's payments since `wanted`. Both times are Unix
    /// seconds by the provider's clock. First drops the customer from the cache if they were added
    /// `KEPT_FOR` ago.
    pub fn list_from(&self, customer: &str, bill: &Bill, wanted: u64, now: BootTime) -> u64 {
        let mut entries = self.0.lock();
        let outdated = |cached: &CustomerPayments| cached.kept_until <= now;
        if entries.customers.get(customer).is_some_and(outdated) {
            entries.customers.remove(customer);
        }
        let Some(cached) = entries
            .customers
            .get(customer)
            .filter(|cached| cached.is_long && cached.complete_from <= wanted)
        else {
            return wanted;
        };
        // An ended payment never changes. The gate reads refunds and disputes without this cache.
        // An operator may add the instalment to a payment of the whole invoice.
        let whole = whole_invoice(bill.invoice.as_str());
        let may_change = |payment: &&Payment| match payment.state {
            PaymentState::Ended => false,
            PaymentState::Charged(_) => {
                payment.invoice == bill.invoice.as_str() || whole.as_ref() == Some(&payment.invoice)
            }
            PaymentState::Processing
            | PaymentState::AwaitsCustomer
            | PaymentState::AwaitsTransfer
            | PaymentState::Confirmable => true,
        };
        cached
            .of_bill(bill)
            .into_iter()
            .filter(may_change)
            .map(|payment| payment.created)
            .chain([cached.newest.saturating_sub(OVERLAP_S).max(wanted)])
            .min()
            .unwrap_or(wanted)
    }

    /// Stores `listed`, which must hold every payment of the customer from the Unix second `from`
    /// on. First empties the whole cache if it is over one of its limits.
    pub fn add(&self, customer: &str, from: u64, listed: Vec<Payment>, now: BootTime) {
        let mut entries = self.0.lock();
        if entries.count > ENTRIES_MAX || entries.customers.len() > CUSTOMERS_MAX {
            *entries = CacheEntries::default();
        }
        let CacheEntries { customers, count } = &mut *entries;
        let cached = customers.entry(customer.to_owned()).or_insert_with(|| {
            *count += 1;
            CustomerPayments {
                complete_from: from,
                newest: from,
                kept_until: now + KEPT_FOR,
                by_invoice: BTreeMap::new(),
                paid_outside: BTreeSet::new(),
                unnamed: BTreeMap::new(),
                methods: MethodHistories::default(),
                listed_at: now,
                is_long: false,
            }
        });
        cached.complete_from = cached.complete_from.min(from);
        cached.listed_at = cached.listed_at.max(now);
        cached.is_long |= listed.len() >= PAGE_SIZES[0] as usize;
        for payment in listed {
            if cached.methods.add(&payment) {
                *count += 1;
            }
            cached.newest = cached.newest.max(payment.created);
            if payment.is_unnamed() && payment.state != PaymentState::Ended {
                let of_amount = cached.unnamed.entry(payment.amount_minor).or_default();
                if of_amount
                    .insert(payment.id.clone(), payment.clone())
                    .is_none()
                {
                    *count += 1;
                }
            } else if let Some(of_amount) = cached.unnamed.get_mut(&payment.amount_minor) {
                of_amount.remove(&payment.id);
            }
            for text in payment.named_ids() {
                if !payment.by_billingd {
                    cached.paid_outside.insert(text.clone());
                }
                let of_invoice = cached.by_invoice.entry(text).or_default();
                if of_invoice
                    .insert(payment.id.clone(), payment.clone())
                    .is_none()
                {
                    *count += 1;
                }
            }
        }
    }

    /// Returns the cached payments that may be for the bill, and those of its amount that name no
    /// invoice. The state of the latter may be outdated. None: the cache does not reach back to the
    /// Unix second `wanted`.
    pub fn of_bill(&self, customer: &str, bill: &Bill, wanted: u64) -> Option<Vec<Payment>> {
        let entries = self.0.lock();
        let cached = entries
            .customers
            .get(customer)
            .filter(|cached| cached.complete_from <= wanted)?;
        let unnamed = cached.unnamed.get(&bill.amount.get());
        let mut payments = cached.of_bill(bill);
        payments.extend(unnamed.into_iter().flat_map(BTreeMap::values));
        Some(payments.into_iter().cloned().collect())
    }

    /// Returns what the customer's payments show about one payment method. None: the cache has no
    /// listing that began at `since` or later.
    pub fn history(&self, customer: &str, method: &str, since: BootTime) -> Option<MethodHistory> {
        let entries = self.0.lock();
        let cached = entries.customers.get(customer)?;
        (cached.listed_at >= since).then(|| cached.methods.of(method))
    }

    /// Drops the customer's payments. A listing alone would keep a payment under its former text.
    pub fn forget(&self, customer: &str) {
        self.0.lock().customers.remove(customer);
    }

    /// Makes the next listing of the customer's payments begin at the start.
    pub fn list_anew(&self, customer: &str) {
        if let Some(cached) = self.0.lock().customers.get_mut(customer) {
            cached.is_long = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_forgets_its_first_customers() {
        let cache = PaymentsCache::default();
        for number in 0..10_000 {
            let customer = format!("cus-{number}");
            cache.add(&customer, 0, Vec::new(), BootTime::default());
            assert!(cache.0.lock().customers.contains_key(&customer));
        }
        assert!(!cache.0.lock().customers.contains_key("cus-0"));
    }
}
