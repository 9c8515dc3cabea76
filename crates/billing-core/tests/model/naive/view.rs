//! The views that the ledger must show of the model's state. Changes nothing.

use billing_core::*;

use super::{Attempt, FinalStatus, Invoice, Lease, Model};

impl Model {
    pub fn status(&self, invoice: &Invoice) -> InvoiceStatus {
        match &invoice.final_status {
            Some(FinalStatus::Paid) => InvoiceStatus::Paid,
            Some(FinalStatus::Failed) => InvoiceStatus::Failed,
            Some(FinalStatus::Cancelled) => InvoiceStatus::Cancelled,
            Some(FinalStatus::Review(_)) => InvoiceStatus::Review,
            None => match (&invoice.lease, invoice.live()) {
                (Some(_), Some(_)) => InvoiceStatus::Charging,
                (Some(_), None) => InvoiceStatus::Processing,
                (None, Some(_)) if invoice.pending_until > self.now => InvoiceStatus::Waiting,
                (None, Some(_)) => InvoiceStatus::InDoubt,
                (None, None) => InvoiceStatus::Pending,
            },
        }
    }

    /// The ids of these invoices, in order.
    pub fn ids_of(&self, such: impl Fn(&Invoice) -> bool) -> Vec<InvoiceId> {
        self.invoices
            .iter()
            .filter(|(_, invoice)| such(invoice))
            .map(|(id, _)| id.clone())
            .collect()
    }

    pub fn session_view(&self, id: SessionId) -> SessionView {
        let session = &self.sessions[&id];
        SessionView {
            session: id,
            holder: session.holder.clone(),
            ttl_ms: session.ttl,
            expires_in_ms: session.deadline.map(|deadline| deadline - self.now),
            leases: self.leases_of(id) as u64,
        }
    }

    pub fn expires_in(&self, lease: &Lease) -> u64 {
        let session = self.sessions[&lease.session].deadline.unwrap_or(u64::MAX);
        session
            .min(lease.own_deadline.unwrap_or(u64::MAX))
            .saturating_sub(self.now)
    }

    pub fn lease_view(&self, id: &InvoiceId) -> Option<LeaseView> {
        let lease = self.invoices[id].lease.as_ref()?;
        Some(LeaseView {
            invoice: id.clone(),
            token: lease.token,
            holder: self.sessions[&lease.session].holder.clone(),
            session: lease.session,
            expires_in_ms: self.expires_in(lease),
        })
    }

    /// How long until a new lease makes a look-up count that finds no payment. Both clocks must
    /// have passed the deadline.
    pub fn look_up_in(&self, attempt: &Attempt) -> u64 {
        let in_flight = attempt.in_flight_max();
        let by_cluster = (attempt.not_after + in_flight + 1).saturating_sub(self.now);
        let by_wall = (attempt.not_after_wall + in_flight + 1).saturating_sub(self.wall_low);
        by_cluster.max(by_wall)
    }

    /// How long the key may still be sent. Both clocks limit it.
    pub fn send_within(&self, attempt: &Attempt) -> u64 {
        let by_cluster = attempt.not_after.saturating_sub(self.now);
        by_cluster.min(attempt.not_after_wall.saturating_sub(self.wall_high))
    }

    pub fn open_attempt(&self, id: &InvoiceId, invoice: &Invoice) -> Option<ChargeAttempt> {
        let attempt = invoice.live()?;
        let open = attempt.state == AttemptState::Open;
        Some(ChargeAttempt {
            number: attempt.number,
            idempotency_key: IdempotencyKey {
                ledger: self.ledger_id.clone().expect("bootstrapped"),
                number: attempt.number,
                invoice: id.clone(),
            },
            token: attempt.token,
            state: attempt.state,
            send_within_ms: if open { self.send_within(attempt) } else { 0 },
            provider_object: invoice.standing_object().map(|object| object.id.clone()),
            taken_over: attempt.taken_over,
            terms: attempt.terms.clone(),
            look_up_in_ms: self.look_up_in(attempt),
        })
    }

    fn balance_view(&self, invoice: &Invoice) -> Balance {
        let mut balance = Balance::default();
        if invoice.bill.is_some() {
            balance.owed = invoice.owed();
            balance.credited = invoice.credited();
            balance.paid = invoice.paid_sum();
            balance.due = invoice.due();
            if self.release < 6 || !invoice.may_keep_transfers() {
                balance.to_refund = invoice.to_refund();
            }
        }
        balance
    }

    /// The ledger's entries, with every field that the model knows set to the model's value.
    fn entry_views(invoice: &Invoice, told: &[EntryView]) -> Result<Vec<EntryView>, String> {
        if told.len() != invoice.entries.len() {
            return Err(format!("ledger: {told:?}\n  model:  {:?}", invoice.entries));
        }
        let mut views = told.to_vec();
        for (view, entry) in views.iter_mut().zip(&invoice.entries) {
            view.id = entry.id.clone();
            view.kind = entry.kind.clone();
            view.amount = invoice.amount_of(entry);
            view.at = Some(WallTime(entry.at));
            view.own = entry.own;
            view.struck = entry.struck;
            view.in_question = entry.question.is_some() && !entry.struck;
        }
        Ok(views)
    }

    /// Compares the ledger's view of an invoice with the model. The reason of a review may be any
    /// correct one. The next step and the stored form of newer fields are not compared.
    pub fn check_view(&self, id: &InvoiceId, told: Option<&InvoiceView>) -> Result<(), String> {
        let has_balances = self.release >= 3;
        let mut entries = told.map(|told| told.entries.clone()).unwrap_or_default();
        if let Some(invoice) = self.invoices.get(id).filter(|_| has_balances) {
            entries = Self::entry_views(invoice, &entries)
                .map_err(|both| format!("entries of {id}\n  {both}"))?;
        }
        let stored = told.filter(|_| has_balances);
        let expected = self.invoices.get(id).map(|invoice| InvoiceView {
            invoice: id.clone(),
            bill: invoice.bill.clone(),
            status: self.status(invoice),
            lease: self.lease_view(id),
            open_attempt: self.open_attempt(id, invoice),
            last_terms: invoice.last_terms(),
            charge_reference: invoice.charges.first().cloned(),
            charge_references: invoice.charges.clone(),
            struck_references: invoice.struck.clone(),
            attempts: invoice.highest,
            balance: match told {
                Some(told) if !has_balances => told.balance,
                _ => self.balance_view(invoice),
            },
            entries,
            object: invoice.payable_object().map(|object| object.id.clone()),
            source: None,
            closing_object: invoice.has_object_to_close(),
            attempt_outdated: invoice.is_withdrawn() && !invoice.is_cancelled(),
            order: None,
            customer_wait_ms: invoice
                .has_customer_attempt()
                .then(|| invoice.pending_until.saturating_sub(self.now)),
            stated: invoice.bill.as_ref().map(|_| Stated {
                owner: Owner::Operator,
                revision: if self.release >= 4 {
                    invoice.revision
                } else {
                    1
                },
                has_due_date: (self.release >= 4).then_some(invoice.has_due_date),
            }),
            awaits_debt: false,
            stop_reason: None,
            row_open: None,
            next_step: told.and_then(|told| told.next_step.clone()),
            journal: told.and_then(|told| told.journal.clone()),
            collection: told.and_then(|told| told.collection.clone()),
            row_closed: false,
            waiters: invoice.waiters.len() as u64,
            next_try_in_ms: match told {
                Some(told) if invoice.final_status.is_some() => told.next_try_in_ms, // Has no meaning then.
                _ => invoice.next_try.saturating_sub(self.now),
            },
            review: match &invoice.final_status {
                Some(FinalStatus::Review(reasons)) => told
                    .and_then(|told| told.review)
                    .filter(|reason| reasons.contains(reason))
                    .or(reasons.first().copied()),
                _ => None,
            },
            declined: invoice.declined.clone(),
            reason: invoice.reason.clone(),
            extension: stored
                .map(|told| told.extension.clone())
                .unwrap_or_default(),
            attempt_extension: stored
                .map(|told| told.attempt_extension.clone())
                .unwrap_or_default(),
        });
        if expected.as_ref() == told {
            return Ok(());
        }
        Err(format!(
            "view of {id}\n  ledger: {told:?}\n  model:  {expected:?}"
        ))
    }
}
