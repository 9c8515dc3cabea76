//! Which invoices a claim leases.

use std::cmp::Reverse;

use billing_core::*;

use super::{Asked, Expected, Fate, Invoice, Model, Told};

impl Model {
    /// Invoices in doubt come first, up to half of the claim. Then the others by due date, priority
    /// and order of submission.
    pub fn claim(&mut self, claim: &ClaimInvoices, told: &Told) -> Expected {
        if !self.is_alive(claim.session) {
            return Err(self.session_reasons(claim.session));
        }
        let asked = Asked::Claim {
            max: claim.max.get(),
        };
        if let Some(before) = self.before(claim.session, claim.seq, claim.done_below, &asked, told)
        {
            return before;
        }
        if let Some(reason) = self.grants_not_yet() {
            return self.refused(claim.session, claim.seq, asked, vec![reason], told);
        }
        let room = self.config.leases_per_session_max - self.leases_of(claim.session);
        if room == 0 {
            let over = vec![self.overloaded(Bound::LeasesPerSession)];
            return self.refused(claim.session, claim.seq, asked, over, told);
        }
        let max = usize::from(claim.max.get()).min(room);
        let free = |invoice: &Invoice| {
            invoice.bill.is_some()
                && invoice.rest.is_none()
                && invoice.lease.is_none()
                && invoice.next_try <= self.now
        };
        let half = (max / 2).max(1);
        let doubtful = |strict| self.ids_of(|it| free(it) && self.doubt_is_due(it, strict));
        let (must, may) = (doubtful(true), doubtful(false));
        // The ledger may choose among several invoices in doubt.
        let mut chosen: Vec<InvoiceId> = match told {
            Ok(Reply::Claimed(told)) => told
                .leased
                .iter()
                .map(|one| one.lease.invoice.clone())
                .filter(|id| may.contains(id))
                .collect(),
            _ => Vec::new(),
        };
        if chosen.len() > half || chosen.len() < half && !must.iter().all(|id| chosen.contains(id))
        {
            chosen = must;
            chosen.truncate(half);
        }
        let bill = |invoice: &Invoice| invoice.bill.clone().expect("it is free");
        let mut due =
            self.ids_of(|it| free(it) && it.live().is_none() && bill(it).due_at.0 <= self.wall_low);
        due.sort_by_key(|id| {
            let invoice = &self.invoices[id];
            let bill = bill(invoice);
            (bill.due_at, Reverse(bill.priority), invoice.order)
        });
        chosen.extend(due);
        chosen.truncate(max);
        let mut leases = Vec::new();
        for id in chosen {
            self.grant(&id, claim.session, None);
            leases.push((id, FencingToken(self.token_last)));
        }
        let fate = Fate::Claimed(leases.clone());
        self.remember(claim.session, claim.seq, Some(asked), fate);
        Ok(self.claimed(&leases))
    }

    /// Whether a holder could resolve the attempt: the key may still be sent, or a look-up counts.
    /// If not `strict`, cluster time alone decides. Such a claim may find the holder unable to act,
    /// but does no harm.
    pub fn doubt_is_due(&self, invoice: &Invoice, strict: bool) -> bool {
        let Some(attempt) = invoice.live() else {
            return false;
        };
        let (send, look_up) = if strict {
            (self.send_within(attempt) > 0, self.look_up_in(attempt) == 0)
        } else {
            (true, self.nothing_in_flight_at(attempt) <= self.now)
        };
        let send = send && attempt.state == AttemptState::Open;
        // A payment can be cancelled at the provider at any time.
        let send = send || attempt.state == AttemptState::Withdrawn;
        invoice.pending_until <= self.now && (send || attempt.can_look_up() && look_up)
    }

    pub fn claimed(&self, leases: &[(InvoiceId, FencingToken)]) -> Reply {
        let leased = leases.iter().map(|(id, _)| ClaimedInvoice {
            lease: self.lease_view(id).expect("held"),
            bill: self.invoices[id].bill.clone().expect("submitted"),
            open_attempt: self.open_attempt(id, &self.invoices[id]),
        });
        Reply::Claimed(Claimed {
            leased: leased.collect(),
            next_due_in_ms: None,
        })
    }
}
