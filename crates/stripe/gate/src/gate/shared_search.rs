//! Lets several charges send one search for their invoices' earlier payments while the rate limit
//! delays requests. A charge joins only a search that is not sent yet, so the answer is as fresh as
//! that of a search of its own.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use billing_env::within;
use billing_types::InvoiceId;
use futures::future::{join_all, select};
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};

use super::Gate;
use crate::provider::{CallContext, Payment, ProviderAnswer};
use crate::urgent::is_urgent;

/// Stripe allows ten clauses in a query. The next charge begins another search.
const CLAUSES_MAX: usize = 10;
/// The longest time for which a search lets other requests go first.
const JOIN_WAIT_MAX: Duration = Duration::from_millis(1_500);
/// Stripe's largest page.
const PAGE_SIZE: u32 = 100;

/// The newest search of ordinary charges and that of urgent ones. The references are weak, so a
/// search ends when all of its charges are dropped.
#[derive(Default)]
pub(super) struct SharedSearches([Mutex<Weak<SharedSearch>>; 2]);

#[derive(Default)]
struct SharedSearch {
    members: Mutex<SearchMembers>,
    full: Notify,
    /// One charge sends the request. If that charge is dropped, the next one sends it again.
    found: OnceCell<Option<Vec<Payment>>>,
}

#[derive(Default)]
struct SearchMembers {
    invoices: Vec<InvoiceId>,
    closed: bool,
}

impl SharedSearches {
    /// Adds the invoice to the newest search, or to a new one if that is closed. Returns that
    /// search.
    fn join(&self, invoice: &InvoiceId, invoices_max: usize) -> Arc<SharedSearch> {
        let mut newest = self.0[usize::from(is_urgent())].lock();
        let mut search = newest.upgrade().unwrap_or_default();
        while !search.add(invoice, invoices_max) {
            search = Arc::default();
        }
        *newest = Arc::downgrade(&search);
        search
    }
}

impl SharedSearch {
    /// Adds the invoice to the query. Returns false if the search is full or may have been sent.
    fn add(&self, invoice: &InvoiceId, invoices_max: usize) -> bool {
        let mut members = self.members.lock();
        if members.closed {
            return false;
        }
        members.invoices.push(invoice.clone());
        if members.invoices.len() == invoices_max {
            members.closed = true;
            self.full.notify_one();
        }
        true
    }

    /// Lets no further charge join, and returns the invoices to search for.
    fn close(&self) -> Vec<InvoiceId> {
        let mut members = self.members.lock();
        members.closed = true;
        members.invoices.clone()
    }
}

impl Gate {
    /// Joins a shared search, which waits up to `JOIN_WAIT_MAX` for other charges. Returns all
    /// payments that name this invoice or another one of that search. None: the caller must search
    /// alone, because no other charge has joined or the answer is not complete.
    pub(super) async fn search_with_others(&self, invoice: &InvoiceId) -> Option<Vec<Payment>> {
        let keys = 1 + usize::from(self.search_settings.invoice_key.is_some());
        // The search for an instalment also asks for its whole invoice.
        let ids = 1 + usize::from(!self.search_settings.instalment_keys.is_empty());
        let search = self.searches.join(invoice, CLAUSES_MAX / (keys * ids));
        let found = search.found.get_or_init(|| self.send_shared(&search));
        found.await.clone()
    }

    async fn send_shared(&self, search: &SharedSearch) -> Option<Vec<Payment>> {
        self.wait_for_members(search).await;
        let invoices = search.close();
        if invoices.len() == 1 {
            return None;
        }
        let mut searches = Vec::new();
        for kind in self.payment_kinds() {
            let call = kind.search(&invoices, PAGE_SIZE);
            searches.push(self.send_without_lease(call, CallContext::NO_CHARGE));
        }
        let mut found = Vec::new();
        for reply in join_all(searches).await {
            match reply.ok()?.answer {
                ProviderAnswer::Payments(page) if page.more_after.is_none() => {
                    found.extend(page.payments)
                }
                // A rejection may concern only this query. The account may still have a search.
                _ => return None,
            }
        }
        Some(found)
    }

    /// Waits until the search is full, no other request waits, or `JOIN_WAIT_MAX` has passed.
    async fn wait_for_members(&self, search: &SharedSearch) {
        let full = pin!(search.full.notified());
        let others_sent = pin!(self.pace.let_others_go());
        within(&*self.env.clock, JOIN_WAIT_MAX, select(full, others_sent)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_charge_joins_a_search_that_is_full_sent_or_abandoned() {
        let searches = SharedSearches::default();
        let invoice = InvoiceId::new("inv-1").expect("an id");
        let joined: Vec<_> = (0..11).map(|_| searches.join(&invoice, 10)).collect();
        assert_eq!((joined[0].close().len(), joined[10].close().len()), (10, 1));
        let late = searches.join(&invoice, 10);
        assert!(!Arc::ptr_eq(&late, &joined[10]));
        drop(late);
        assert_eq!(searches.join(&invoice, 10).close().len(), 1);
    }
}
