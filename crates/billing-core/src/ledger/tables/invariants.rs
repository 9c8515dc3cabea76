//! Checks the invariants I1 to I11 of docs/internals/ledger.md. A broken one is a bug in this
//! crate, and the caller must stop.

use std::collections::BTreeSet;

use billing_leases::{invariants, must};
use billing_types::limits::{AUDIT_CHUNK_RECORDS, AUDIT_RECORDS_MAX};
use billing_types::{AmountMinor, AttemptState, Broken, ClusterTime, Priority};

use super::index::{Index, index_entries};
use super::listing::Listing;
use super::listings::Listings;
use crate::ledger::Ledger;
use crate::ledger::money::needs_review;
use crate::ledger::record::{IndexEntries, Invoice, Phase};
use crate::reply::ArchivedInvoice;

impl Ledger {
    /// Checks the records that the last apply changed. Also checks that the time has not gone back,
    /// and that no deadline was missed.
    pub(crate) fn check_touched(&self, time_before: ClusterTime) -> Result<(), Broken> {
        let now = self.cx.scalars.now;
        must!(
            now >= time_before,
            "I4",
            "time went back from {time_before} to {now}"
        );
        for id in &self.work.invoices {
            if let Some(invoice) = self.invoices.peek(id) {
                check_invoice(self, &invoice)?;
            }
        }
        for archived in &self.work.archived {
            let derived = ArchivedInvoice::listing(&archived.record);
            must!(
                derived.is_some_and(|(.., listing)| archived.listing.as_deref() == Some(&listing)),
                "I8",
                "{} goes to the archive with another listing than that of its record",
                archived.invoice
            );
        }
        invariants::check_changed_sessions(self)?;
        self.check_deadlines()
    }

    /// Checks all records, compares all indexes with them, and computes the state hash from
    /// scratch.
    pub fn check_invariants(&self) -> Result<(), Broken> {
        let invoices: Vec<_> = self.invoices.values().collect();
        let slots = || invoices.iter().map(|invoice| &invoice.slot);
        invariants::check_tokens(slots())?;
        let mut wanted = Index::default();
        let mut listings = Listings::default();
        let nothing = Listing::default();
        for invoice in &invoices {
            check_invoice(self, invoice)?;
            must!(
                self.archive.number(&invoice.id).is_none(),
                "I8",
                "{} is both in memory and archived",
                invoice.id
            );
            wanted.update(&invoice.id, IndexEntries::default(), invoice.indexed);
            let listing = Listing::of(invoice);
            must!(
                !invoice.is_changing
                    && invoice
                        .listing
                        .as_deref()
                        .is_none_or(|kept| *kept == listing),
                "I2",
                "{} keeps another listing than that of its record",
                invoice.id
            );
            wanted
                .customers
                .update(&invoice.id, &nothing.customer, &listing.customer);
            listings.update(self.ledger_id(), &invoice.id, &nothing, &listing);
        }
        must!(
            self.listings().is_equal(&listings),
            "I2",
            "the sums or the search keys differ from the records"
        );
        invariants::check_sessions(self)?;
        invariants::check_table(&self.cx.sessions, slots())?;
        self.check_deadlines()?;
        self.index.check_equal(&wanted)?;
        self.check_hash()
    }

    /// Checks the invoices, sessions and deadlines of a ledger that was just read. A debug build
    /// checks all invariants. An optimized build skips the indexes and digests, which were just
    /// computed from the records.
    pub(super) fn check_after_load(&self) -> Result<(), Broken> {
        if cfg!(debug_assertions) {
            return self.check_invariants();
        }
        for invoice in self.invoices.values() {
            check_invoice(self, &invoice)?;
        }
        invariants::check_sessions(self)?;
        self.check_deadlines()
    }

    fn check_deadlines(&self) -> Result<(), Broken> {
        let index = &self.index;
        let now = self.cx.scalars.now;
        let first = index.invoice_deadlines.first();
        let missed = first.filter(|((at, _), ())| *at <= now);
        must!(
            missed.is_none(),
            "I4",
            "the deadline of an invoice was missed: {missed:?}"
        );
        Ok(())
    }

    /// I7: the maintained state hash equals the hash of the contents.
    fn check_hash(&self) -> Result<(), Broken> {
        let mut scratch = Vec::new();
        let mut sum = 0_u128;
        for invoice in self.invoices.values() {
            sum = sum.wrapping_add(invoice.digest_of(&mut scratch));
        }
        must!(
            self.hash_over(sum) == self.state_hash(),
            "I7",
            "the state hash does not match the contents"
        );
        let audit_max = self.cx.config.audit_records_max.max(AUDIT_RECORDS_MAX);
        must!(
            self.cx.audit.len() <= self.cx.audit_bound().min(audit_max) + AUDIT_CHUNK_RECORDS,
            "I7",
            "the audit log is longer than its bound"
        );
        Ok(())
    }
}

impl Index {
    fn check_equal(&self, wanted: &Self) -> Result<(), Broken> {
        macro_rules! same {
            ($index:ident, $rule:literal, $which:literal) => {
                let found = &self.$index;
                let wanted = &wanted.$index;
                must!(
                    found.len() == wanted.len() && found.iter().eq(wanted.iter()),
                    $rule,
                    concat!("the index ", $which, " differs from the records")
                );
            };
        }
        must!(
            self.counts == wanted.counts && self.only_leased == wanted.only_leased,
            "I2",
            "the counts by status differ from the records"
        );
        must!(
            self.customers.is_equal(&wanted.customers),
            "I2",
            "the index by customer differs from the records"
        );
        same!(lasting, "I2", "of ids");
        for (found, wanted) in self.by_status.iter().zip(&wanted.by_status) {
            must!(
                found.len() == wanted.len() && found.iter_after(None).eq(wanted.iter_after(None)),
                "I2",
                "the index by status differs from the records"
            );
        }
        same!(due, "I2", "of due invoices");
        same!(closing, "I2", "of objects to close");
        same!(settled, "I8", "of settled invoices");
        same!(in_doubt, "I2", "of invoices in doubt");
        same!(invoice_deadlines, "I4", "of invoice deadlines");
        Ok(())
    }
}

fn check_invoice(ledger: &Ledger, invoice: &Invoice) -> Result<(), Broken> {
    let cx = &ledger.cx;
    let id = &invoice.id;
    invariants::check_slot(ledger, id, &invoice.slot, cx.scalars.token_last)?;
    let settled = invoice
        .attempts()
        .filter(|attempt| attempt.state == AttemptState::Settled)
        .count();
    if invoice.has_balance() {
        check_balance(invoice)?;
    } else if invoice.phase == Phase::Paid {
        must!(
            settled == 1,
            "I1",
            "{id} is PAID with {settled} settled attempts"
        );
        must!(
            invoice.unresolved_attempt().is_none(),
            "I1",
            "{id} is PAID with an unresolved attempt"
        );
        must!(
            invoice.charges.len() == 1,
            "I1",
            "{id} is PAID with {} recorded charges",
            invoice.charges.len()
        );
    }
    must!(
        !invoice.is_unneeded(),
        "I2",
        "the record of {id} is not needed any more"
    );
    check_order(invoice)?;
    must!(
        invoice.extensions_release() <= Some(cx.release),
        "I9",
        "{id} has a field that release {} cannot read",
        cx.release
    );
    must!(
        invoice.indexed == index_entries(invoice, cx.scalars.now),
        "I2",
        "the index entries of {id} are out of date: {:?}",
        invoice.indexed
    );
    Ok(())
}

/// I10: the status and the open attempt agree with the balance.
fn check_balance(invoice: &Invoice) -> Result<(), Broken> {
    let id = &invoice.id;
    let balance = invoice.balance();
    let entries = invoice.entry_views();
    let payments: BTreeSet<_> = entries
        .iter()
        .filter(|entry| entry.kind.is_money_in() && !entry.struck)
        .map(|entry| &entry.id)
        .collect();
    let charges = invoice.charges.iter().map(|charge| &charge.reference);
    must!(
        payments.len() == invoice.charges.len() && payments == charges.collect(),
        "I10",
        "the entries of {id} differ from its payments"
    );
    let attempt = invoice.unresolved_attempt();
    let needs_no_review = !needs_review(invoice);
    let agrees = match (invoice.phase, attempt) {
        (Phase::Review(_), _) => true,
        (Phase::Ready, Some(attempt)) => {
            let amount = invoice.amount_of_attempt(attempt).map(AmountMinor::get);
            attempt.state != AttemptState::Open || (needs_no_review && amount == Some(balance.due))
        }
        (Phase::Paid | Phase::Cancelled | Phase::Failed, Some(_)) => false,
        (Phase::Paid, None) => {
            let has_other_money = invoice.extension.books.is_some() && balance.paid > 0;
            let has_money = !invoice.charges.is_empty() || has_other_money;
            let is_paid = has_money || invoice.account().book.has_been_free();
            needs_no_review && balance.due == 0 && is_paid
        }
        (Phase::Cancelled, None) => needs_no_review && balance.due == 0,
        (Phase::Ready | Phase::Failed, None) => {
            needs_no_review && (balance.due > 0 || invoice.submission.is_none())
        }
    };
    must!(
        agrees,
        "I10",
        "{id} is {} with {balance:?}",
        invoice.status()
    );
    Ok(())
}

/// I11: the state from before a customer attempt is stored only during that attempt. An invoice
/// with a charge request has the highest priority and no row, and loses the request's personal data
/// once it is PAID or CANCELLED.
fn check_order(invoice: &Invoice) -> Result<(), Broken> {
    let id = &invoice.id;
    must!(
        invoice.extension.before_customer.is_none() || invoice.has_customer_attempt(),
        "I11",
        "the earlier state of {id} has not returned after its customer attempt"
    );
    let Some(order) = &invoice.extension.order else {
        return Ok(());
    };
    must!(
        order.details.is_none() || !matches!(invoice.phase, Phase::Paid | Phase::Cancelled),
        "I11",
        "{id} is settled, and still has the details of its order"
    );
    let priority = invoice.submission.as_ref().map(|sum| sum.priority);
    must!(
        priority == Some(Priority::MAX) && invoice.extension.row.is_none(),
        "I11",
        "{id} has an order, and a row or another priority"
    );
    Ok(())
}
