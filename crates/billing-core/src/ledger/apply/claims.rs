//! Leases the next due invoices to a worker in one command, which is called a claim.
//!
//! Invoices in doubt come first, for at most half of a claim. The others follow by due date,
//! priority and order of submission. A worker gets only invoices that it can charge.
//!
//! `wall_earliest` is the earliest wall time that may be right, given that clocks jump or disagree.

use billing_leases::{Claim, Host};
use billing_types::{
    ClaimInvoices, ClaimWork, Claimed, ClaimedInvoice, FencingToken, InvoiceId, PeekWork,
    Rejection, Reply, rule,
};

use crate::ledger::Ledger;
use crate::ledger::attempt::{check_charges_allowed, open_attempt_view};
use crate::ledger::collection::{ServedLanes, lanes_served_by, would_note_worker};
use crate::ledger::lease::lease_view;
use crate::ledger::query::bill_to_charge;
use crate::ledger::record::Lane;

impl Ledger {
    /// Leases up to `claim.max` due invoices to the session. A retry gets those of the same leases
    /// that have not ended, and no new one. If nothing is due, the reply says when to claim again.
    /// Refused if the session has too many leases, or while leases must wait after a bootstrap or
    /// restore.
    ///
    /// `work` names the worker's provider account and table. It is None for `ClaimInvoices`, which
    /// names neither. With `work`, the claim is also refused until an operator has allowed charges.
    /// Only a worker that `compares_books` gets the rows with a total.
    pub(super) fn claim(
        &mut self,
        claim: &ClaimInvoices,
        work: Option<&ClaimWork>,
        compares_books: bool,
    ) -> Result<Reply, Rejection> {
        let account = work.map(|work| &work.account);
        let served = ServedLanes {
            compares_books,
            ..lanes_served_by(
                &self.cx,
                account,
                work.and_then(|work| work.source.as_ref()),
            )
        };
        let serves_lane = |lane: &Lane| served.contains(lane);
        let claimed = billing_leases::claim(self, claim, |ledger, max| {
            if work.is_some() && rule!(WorkerWaitsForAllowCharges) {
                check_charges_allowed(&ledger.cx)?;
            }
            Ok(ledger.claimable(max, &serves_lane))
        })?;
        let reply = match claimed {
            Claim::Granted(leases) => self.claimed_for(&leases, &serves_lane),
            // If no lease is left, the time to claim again covers all lanes.
            Claim::Repeated(leases) => self.claimed_for(&leases, &|_| true),
        };
        Ok(Reply::Claimed(reply))
    }

    /// Returns how long after the ledger's time a claim of this worker may first have an effect, or
    /// None if the ledger expects no invoice for it. Returns 0 if the claim would be refused, so
    /// that the worker learns why, and if the ledger has yet to count the worker.
    #[must_use]
    pub fn claim_needed_in_ms(&self, peek: &PeekWork) -> Option<u64> {
        let account = Some(&peek.account);
        let source = peek.source.as_ref();
        let is_refused = !self.cx.sessions.is_open(peek.session)
            || self
                .settings()
                .check_grants_allowed(self.cx.scalars.now)
                .is_err()
            || check_charges_allowed(&self.cx).is_err();
        if is_refused || would_note_worker(&self.cx, peek.session, account, source) {
            return Some(0);
        }
        let served = lanes_served_by(&self.cx, account, source);
        self.next_due_in_ms(&|lane| served.contains(lane))
    }

    /// Returns up to `max` invoices that are due, those in doubt first. A claim of one may take an
    /// invoice in doubt, because workers with such small claims would otherwise never continue one.
    fn claimable(&self, max: usize, serves_lane: &impl Fn(&Lane) -> bool) -> Vec<InvoiceId> {
        let now = self.cx.scalars.now;
        let wall = self.cx.wall_earliest();
        let doubt_max = (max / 2).max(1).min(max);
        let mut next: Vec<InvoiceId> = self
            .index
            .in_doubt
            .first(doubt_max, serves_lane)
            .into_iter()
            .take_while(|((due, _), _)| *due <= now)
            .map(|(_, id)| id.clone())
            .collect();
        let due = self
            .index
            .due
            .first(max - next.len(), serves_lane)
            .into_iter()
            .take_while(|((due_at, _, _), _)| *due_at <= wall);
        next.extend(due.map(|(_, id)| id.clone()));
        next
    }

    /// Builds the reply to a claim. If no lease is left, the reply says when to claim again.
    fn claimed_for(
        &self,
        leases: &[(InvoiceId, FencingToken)],
        serves_lane: &impl Fn(&Lane) -> bool,
    ) -> Claimed {
        let leased: Vec<ClaimedInvoice> = leases
            .iter()
            .filter_map(|(id, token)| {
                let held = self.invoice(id)?;
                let lease = lease_view(&self.cx, held).filter(|lease| lease.token == *token)?;
                Some(ClaimedInvoice {
                    lease,
                    bill: bill_to_charge(held)?,
                    open_attempt: open_attempt_view(&self.cx, held),
                })
            })
            .collect();
        let next_due_in_ms = if leased.is_empty() {
            self.next_due_in_ms(serves_lane)
        } else {
            None
        };
        Claimed {
            leased,
            next_due_in_ms,
        }
    }

    /// Returns how long until a claim may find an invoice, or None if the ledger expects none. The
    /// time may be too early, because some deadlines make no invoice due.
    fn next_due_in_ms(&self, serves_lane: &impl Fn(&Lane) -> bool) -> Option<u64> {
        let now = self.cx.scalars.now;
        let wall = self.cx.wall_earliest();
        let due = self
            .index
            .due
            .first(1, serves_lane)
            .pop()
            .map(|((due_at, _, _), _)| wall.ms_until(*due_at));
        let doubt = self
            .index
            .in_doubt
            .first(1, serves_lane)
            .pop()
            .map(|((at, _), _)| now.ms_until(*at));
        let deadline = self
            .index
            .invoice_deadlines
            .first()
            .map(|((at, _), ())| now.ms_until(*at));
        [due, doubt, deadline].into_iter().flatten().min()
    }
}
