//! Which invoices a claim leases.

use std::cmp::Reverse;

use billing_core::*;

use super::{Expected, Invoice, LedgerResult, Model, RequestBody, RequestState};

impl Model {
    /// Invoices in doubt come first, up to half of the claim. Then the others by due date, priority
    /// and order of submission. `account`: that of the worker, which only ClaimWork names.
    pub fn claim(
        &mut self,
        claim: &ClaimInvoices,
        account: Option<&ProviderAccount>,
        told: &LedgerResult,
    ) -> Expected {
        if !self.is_alive(claim.session) {
            return Err(self.session_reasons(claim.session));
        }
        let asked = RequestBody::Claim {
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
        if account.is_some() && !self.charges_allowed {
            let reasons = vec![Rejection::ChargesNotAllowed];
            return self.refused(claim.session, claim.seq, asked, reasons, told);
        }
        let max = usize::from(claim.max.get()).min(room);
        let free = |invoice: &Invoice| {
            invoice.bill.is_some()
                && invoice.final_status.is_none()
                && invoice.lease.is_none()
                && invoice.next_try <= self.now
                && self.can_charge(account, invoice)
        };
        let half = (max / 2).max(1);
        let doubtful =
            |strict| self.ids_of(|invoice| free(invoice) && self.doubt_is_due(invoice, strict));
        let must = doubtful(true);
        let may = doubtful(false);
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
        let mut due = self.ids_of(|invoice| {
            free(invoice) && invoice.live().is_none() && bill(invoice).due_at.0 <= self.wall_low
        });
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
        let state = RequestState::Claimed(leases.clone());
        self.remember(claim.session, claim.seq, Some(asked), state);
        Ok(self.claimed(&leases))
    }

    /// Whether a claim gives this invoice to a worker of this account. A worker that names none
    /// would charge the submitted amount, and knows no customer attempts.
    fn can_charge(&self, account: Option<&ProviderAccount>, invoice: &Invoice) -> bool {
        let running = invoice.live().and_then(|attempt| attempt.terms.as_ref());
        let (can, otherwise) = match (account, running) {
            (_, None) if invoice.has_object_to_close() => {
                (false, "a claim skips an object to close")
            }
            (None, _) => (
                invoice.amount_to_charge() == invoice.amount() && !invoice.has_customer_attempt(),
                "an older claim skips a newer invoice",
            ),
            (Some(own), Some(terms)) => (
                own.provider == terms.provider
                    && own.account == terms.account
                    && own.live == terms.live,
                "a claim skips the attempt of another account",
            ),
            (Some(own), None) => (
                self.allows_mode(&own.provider, own.live),
                "a claim in test mode skips new work",
            ),
        };
        if !can {
            self.count(otherwise);
        }
        can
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
        let send = send || attempt.state == AttemptState::Withdrawn || attempt.by_customer;
        invoice.pending_until <= self.now && (send || attempt.can_look_up() && look_up)
    }

    pub fn claimed(&self, leases: &[(InvoiceId, FencingToken)]) -> Reply {
        let leased = leases.iter().map(|(id, _)| ClaimedInvoice {
            lease: self.lease_view(id).expect("held"),
            bill: Bill {
                amount: AmountMinor::new(self.invoices[id].amount_to_charge()).expect("it is due"),
                ..self.invoices[id].bill.clone().expect("submitted")
            },
            open_attempt: self.open_attempt(id, &self.invoices[id]),
        });
        Reply::Claimed(Claimed {
            leased: leased.collect(),
            next_due_in_ms: None,
        })
    }
}
