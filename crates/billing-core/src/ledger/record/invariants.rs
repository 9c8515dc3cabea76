//! Checks the invariants I1 to I11 of docs/internals/ledger.md. A broken one is a bug in this
//! crate, and the caller must stop.

use std::collections::BTreeSet;

use super::index::Index;
use super::state::{Attempt, IndexEntries, Invoice, Phase, Proof, Request, Session};
use crate::command::Finality;
use crate::digest::{Tag, digest};
use crate::ids::{AmountMinor, AttemptNumber, ClusterTime, InvoiceId, Priority};
use crate::ledger::Ledger;
use crate::ledger::query::listing::Listing;
use crate::limits::{AUDIT_CHUNK_RECORDS, AUDIT_RECORDS_MAX};
use crate::reply::AttemptState;
use crate::snapshot::Broken;

fn broken(rule: &'static str, what: String) -> Result<(), Broken> {
    Err(Broken { rule, what })
}

macro_rules! must {
    ($holds:expr, $rule:literal, $($what:tt)+) => {
        if !$holds {
            return broken($rule, format!($($what)+));
        }
    };
}

impl Ledger {
    /// Checks the records that the last apply changed. Also checks that the time has not gone back,
    /// and that no deadline was missed.
    pub(crate) fn check_touched(&self, time_before: ClusterTime) -> Result<(), Broken> {
        let now = self.scalars.now;
        must!(
            now >= time_before,
            "I4",
            "time went back from {time_before} to {now}"
        );
        for id in &self.context.invoices {
            if let Some(invoice) = self.invoice(id) {
                self.check_invoice(invoice)?;
            }
        }
        for id in &self.context.sessions {
            if let Some(session) = self.session(*id) {
                self.check_session(session)?;
            }
        }
        self.check_deadlines()
    }

    /// Checks all records, compares all indexes with them, and computes the state hash from
    /// scratch.
    pub fn check_invariants(&self) -> Result<(), Broken> {
        let mut tokens = BTreeSet::new();
        let mut wanted = Index::default();
        for lease in self.invoices.values().filter_map(|one| one.lease.as_ref()) {
            let fresh = tokens.insert(lease.token);
            must!(fresh, "I3", "token {} belongs to two leases", lease.token);
        }
        for invoice in self.invoices.values() {
            self.check_invoice(invoice)?;
            must!(
                self.archive.number(&invoice.id).is_none(),
                "I8",
                "{} is both in memory and archived",
                invoice.id
            );
            if let Some(own) = invoice.lease.as_ref().and_then(|lease| lease.own) {
                wanted.count_ttl(own.ttl);
            }
            wanted.update(&invoice.id, IndexEntries::default(), invoice.indexed);
            wanted.listings.add(&invoice.id, &Listing::of(invoice));
            for (ticket, waiter) in invoice.queue.iter() {
                wanted
                    .waiter_deadlines
                    .insert((waiter.deadline, *ticket), (waiter.session, waiter.seq));
            }
        }
        let mut waiting = 0;
        for session in self.sessions.values() {
            self.check_session(session)?;
            waiting += session.waiting.len();
            if let Some(deadline) = session.deadline {
                wanted.session_deadlines.insert((deadline, session.id), ());
                wanted.count_ttl(session.ttl);
            }
        }
        must!(
            waiting == wanted.waiter_deadlines.len(),
            "I2",
            "sessions have {waiting} waiting requests, the queues have another number"
        );
        for ended in self.ended.values() {
            must!(
                !self.sessions.contains(&ended.id),
                "I2",
                "session {} is both open and ended",
                ended.id
            );
        }
        must!(
            self.ended.opened.is_consistent() && self.ended.implicit.is_consistent(),
            "I2",
            "the order or the index of ended sessions differs from the records"
        );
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
            self.check_invoice(invoice)?;
        }
        for session in self.sessions.values() {
            self.check_session(session)?;
            must!(
                !self.ended.contains(&session.id),
                "I2",
                "session {} is both open and ended",
                session.id
            );
        }
        self.check_deadlines()
    }

    fn check_deadlines(&self) -> Result<(), Broken> {
        let index = &self.index;
        let now = self.scalars.now;
        let first = index.session_deadlines.first();
        let missed = first.is_some_and(|((at, _), ())| *at <= now);
        must!(!missed, "I4", "a session is open after its deadline");
        let first = index.waiter_deadlines.first();
        let missed = first.is_some_and(|((at, _), _)| *at <= now);
        must!(!missed, "I4", "a request waits after its deadline");
        let first = index.invoice_deadlines.first();
        let missed = first.filter(|((at, _), ())| *at <= now);
        must!(
            missed.is_none(),
            "I4",
            "the deadline of an invoice was missed: {missed:?}"
        );
        Ok(())
    }

    fn check_session(&self, session: &Session) -> Result<(), Broken> {
        let id = session.id;
        match session.deadline {
            Some(deadline) => {
                must!(
                    deadline > self.scalars.now,
                    "I4",
                    "session {id} is open after its deadline"
                );
                let listed = self.index.session_deadlines.contains(&(deadline, id));
                must!(
                    listed,
                    "I4",
                    "the deadline of session {id} is not in the index"
                );
            }
            None => {
                must!(
                    session.implicit && session.waiting.len() == 1,
                    "I4",
                    "session {id} has no deadline"
                );
            }
        }
        must!(
            !session.implicit || session.leases.len() + session.waiting.len() == 1,
            "I2",
            "implicit session {id} needs exactly one lease or waiting request"
        );
        let sorted = session.waiting.values().all(Request::is_queued)
            && !session.answered.values().any(Request::is_queued);
        must!(
            sorted,
            "I2",
            "session {id} mixes up waiting and answered requests"
        );
        let answered = session.answered.len();
        must!(
            answered <= self.config.answers_kept_max,
            "I2",
            "session {id} keeps too many answers: {answered}"
        );
        for (token, invoice) in session.leases.iter() {
            let held = self.invoice(invoice).and_then(|held| held.lease.as_ref());
            must!(
                held.is_some_and(|lease| lease.session == id && lease.token == *token),
                "I2",
                "session {id} lists a lease on {invoice} that it does not hold"
            );
        }
        Ok(())
    }

    fn check_invoice(&self, invoice: &Invoice) -> Result<(), Broken> {
        let id = &invoice.id;
        let unresolved = invoice
            .attempts
            .iter()
            .filter(|attempt| attempt.is_unresolved())
            .count();
        must!(
            unresolved <= 1,
            "I1",
            "{id} has {unresolved} unresolved attempts"
        );
        let settled = invoice
            .attempts
            .iter()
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
                unresolved == 0,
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
        self.check_lease(invoice)?;
        check_order(invoice)?;
        must!(
            invoice.extensions_release() <= Some(self.release),
            "I9",
            "{id} has a field that release {} cannot read",
            self.release
        );
        must!(
            invoice.token_last <= self.scalars.token_last,
            "I3",
            "the newest token of {id} was never granted"
        );
        let mut numbers = invoice.attempts.iter().map(|attempt| attempt.number);
        must!(
            numbers.clone().is_sorted_by(|one, next| one < next),
            "I6",
            "the attempts of {id} are out of order"
        );
        let highest = numbers.next_back().map_or(0, AttemptNumber::get);
        must!(
            highest <= invoice.number_last,
            "I6",
            "{id} may use an attempt number again"
        );
        for attempt in &invoice.attempts {
            check_proof(id, attempt)?;
        }
        must!(
            invoice.indexed == invoice.index_entries(self.scalars.now),
            "I2",
            "the index entries of {id} are out of date: {:?}",
            invoice.indexed
        );
        Ok(())
    }

    fn check_lease(&self, invoice: &Invoice) -> Result<(), Broken> {
        let id = &invoice.id;
        match &invoice.lease {
            Some(lease) => {
                must!(
                    invoice.phase == Phase::Ready,
                    "I2",
                    "{id} is leased although it is {}",
                    invoice.status()
                );
                must!(
                    lease.token == invoice.token_last,
                    "I3",
                    "the lease on {id} does not have its newest token"
                );
                let session = self.session(lease.session);
                let listed =
                    session.is_some_and(|session| session.leases.get(&lease.token) == Some(id));
                must!(
                    listed,
                    "I2",
                    "{id} is leased by a session that does not list it"
                );
                must!(
                    lease.granted_at <= self.scalars.now,
                    "I4",
                    "the lease on {id} was granted in the future"
                );
            }
            None => must!(
                invoice.queue.is_empty(),
                "I2",
                "{id} is free, but {} requests wait for it",
                invoice.queue.len()
            ),
        }
        for waiter in invoice.queue.values() {
            let request = self.request(waiter.session, waiter.seq);
            must!(
                request.is_some_and(Request::is_queued),
                "I2",
                "a waiter for {id} has no open session or no waiting request"
            );
        }
        Ok(())
    }

    /// I7: the maintained state hash equals the hash of the contents.
    fn check_hash(&self) -> Result<(), Broken> {
        let mut scratch = Vec::new();
        let mut sum = 0_u128;
        for invoice in self.invoices.values() {
            sum = sum.wrapping_add(invoice.digest_of(&mut scratch));
        }
        for session in self.sessions.values() {
            sum = sum.wrapping_add(digest(Tag::Session, &session.hashed(), &mut scratch));
            for request in session.requests() {
                let hashed = request.hashed(session.id);
                sum = sum.wrapping_add(digest(Tag::Request, &hashed, &mut scratch));
            }
        }
        for ended in self.ended.values() {
            sum = sum.wrapping_add(digest(Tag::Ended, &ended, &mut scratch));
        }
        must!(
            self.hash_over(sum) == self.state_hash(),
            "I7",
            "the state hash does not match the contents"
        );
        let audit_max = self.config.audit_records_max.max(AUDIT_RECORDS_MAX);
        must!(
            self.audit.len() <= self.audit_bound().min(audit_max) + AUDIT_CHUNK_RECORDS,
            "I7",
            "the audit log is longer than its bound"
        );
        Ok(())
    }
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
    let needs_no_review = !invoice.needs_review();
    let agrees = match (invoice.phase, attempt) {
        (Phase::Review(_), _) => true,
        (Phase::Ready, Some(attempt)) => {
            let amount = invoice.amount_of_attempt(attempt).map(AmountMinor::get);
            attempt.state != AttemptState::Open || (needs_no_review && amount == Some(balance.due))
        }
        (Phase::Paid | Phase::Cancelled | Phase::Failed, Some(_)) => false,
        (Phase::Paid, None) => {
            let has_other_money = invoice.extension.books.is_some() && balance.paid > 0;
            needs_no_review && balance.due == 0 && (!invoice.charges.is_empty() || has_other_money)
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

/// I5: an ended attempt has evidence, and the evidence is sufficient.
fn check_proof(id: &InvoiceId, attempt: &Attempt) -> Result<(), Broken> {
    let number = attempt.number;
    let good = match (&attempt.proof, attempt.state) {
        (None, _) => attempt.is_unresolved() && attempt.terms.is_some(),
        (Some(_), _) if attempt.is_unresolved() => false,
        (Some(Proof::Charged { .. }), state) => state == AttemptState::Settled,
        (Some(Proof::Declined { finality, object }), state) => {
            let held = match finality {
                Finality::None => false,
                Finality::Sticky => attempt.keeps_declines(),
                Finality::SoleSend => !attempt.taken_over,
                Finality::Object => object.is_some(),
                Finality::NoObject => object.is_none(),
            };
            state == AttemptState::Declined && held
        }
        (
            Some(Proof::LookedUp {
                granted_at,
                granted_wall,
            }),
            state,
        ) => state == AttemptState::Cancelled && attempt.look_up_counts(*granted_at, *granted_wall),
        (Some(Proof::ObjectCancelled { .. }), state) => state == AttemptState::Cancelled,
        (Some(Proof::Person { at, .. }), state) => {
            state == AttemptState::Cancelled && *at >= attempt.in_flight_until()
        }
        (Some(Proof::Struck { .. }), state) => state == AttemptState::Cancelled,
        (Some(Proof::PaymentFailed { .. }), state) => state == AttemptState::Declined,
        (Some(Proof::NoPayment { asked_at }), state) => {
            state == AttemptState::Cancelled
                && *asked_at >= attempt.in_flight_until()
                && attempt.have_holders_ended()
        }
    };
    must!(
        good,
        "I5",
        "attempt {number} of {id} is {:?} without sufficient evidence",
        attempt.state
    );
    Ok(())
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
            self.counts == wanted.counts,
            "I2",
            "the counts by status differ from the records"
        );
        must!(
            self.listings.is_equal(&wanted.listings),
            "I2",
            "the sums or the index by customer and payment differ from the records"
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
        same!(session_deadlines, "I4", "of session deadlines");
        same!(waiter_deadlines, "I4", "of waiters");
        must!(
            self.ttls == wanted.ttls,
            "I4",
            "the counts of TTLs differ from the records"
        );
        Ok(())
    }
}
