//! Keeps the true debts up to date with the audit log and the provider's books, and checks each
//! payment that billingd starts and each answer that the application gets. The work for a change
//! depends only on its customer, because a world has many.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use billing_core::AuditEvent;

use super::books::text;
use super::debt::Share;
use super::exemptions::Exemption;
use super::operator::Request;
use super::state::Shop;
use super::storage::InvoiceStorage;
use crate::properties::broken;
use crate::replay::SeenRecord;

impl Shop<'_> {
    /// Reads what has happened since the last call, sends its webhooks, and checks it. Returns true
    /// if that may have given a machine new work.
    pub fn observe(&mut self) -> Result<bool> {
        self.observer
            .charges
            .listen(self.world, &self.payments, &self.methods)?;
        let mut changed = self.read_records()?;
        for (invoice, request) in self.operator.take_answered() {
            let debt = self.debt_of(&invoice).context("an unknown invoice")?;
            // A transfer counts even if the ledger has refused it.
            if let Request::Record { id, .. } = request {
                self.debts[debt].reported.insert(id);
            }
            changed.insert(self.debts[debt].customer);
        }
        // In the fast mode, each request to the provider and each skip of days is in the trace.
        if !self.world.settings.fast || self.world.record.events() > self.observer.events_seen {
            changed.extend(self.read_provider()?);
        }
        for customer in &changed {
            self.note_debts(*customer);
        }
        self.deliveries.listen();
        let answers = self.application.take_answers();
        let has_news = !changed.is_empty() || !answers.is_empty();
        for answer in answers {
            let debt = &mut self.debts[answer.0];
            let customer = debt.customer;
            if self.customers[customer].failure.is_none() {
                let kind =
                    self.application
                        .hear(self.world, answer, debt, &self.payments, &self.methods);
                let verdict = kind.map(|kind| self.count(kind, 1));
                self.blame(customer, verdict)?;
            }
        }
        while let Some(sent) = self.observer.charges.next_ready(self.world.elapsed()) {
            let debt = self.debt_of(sent.invoice()).context("an unknown invoice")?;
            let verdict = sent.check(&self.debts[debt], self.records_of(debt));
            self.blame(self.debts[debt].customer, verdict)?;
            self.count("payment started", 1);
        }
        self.observer.events_seen = self.world.record.events();
        Ok(has_news)
    }

    /// Returns the customers that have new audit records.
    fn read_records(&mut self) -> Result<BTreeSet<usize>> {
        let new = self.world.records()[self.observer.records_read..].to_vec();
        self.observer.records_read += new.len();
        let mut changed = BTreeSet::new();
        for seen in new {
            let need = seen.record.person_needed();
            let invoice = need
                .as_ref()
                .map(|need| &need.invoice)
                .or(seen.record.invoice.as_ref());
            let Some(debt) = invoice.and_then(|invoice| self.debt_of(invoice.as_str())) else {
                continue;
            };
            let customer = self.debts[debt].customer;
            let verdict = self.note_record(debt, &seen);
            self.customers[customer].records.push(seen);
            self.changes += 1;
            changed.insert(customer);
            self.blame(customer, verdict)?;
        }
        Ok(changed)
    }

    /// Grants [`Exemption::LateCall`] if a job's call, and no correction, has lowered the debt.
    fn excuse_late_call(&mut self, nth: usize, seen: &SeenRecord) -> bool {
        let is_excused = self.application.has_higher_call.contains(&nth)
            && !self.application.corrections.contains_key(&nth)
            && self.debts[nth].fall_back_to_lower(seen);
        if is_excused {
            let customer = &mut self.customers[self.debts[nth].customer];
            customer.exemptions.insert((nth, Exemption::LateCall));
        }
        is_excused
    }

    fn note_record(&mut self, debt: usize, seen: &SeenRecord) -> Result<()> {
        match &seen.record.what {
            AuditEvent::ObjectAttached { object } => {
                self.observer.attached.insert(object.to_string());
            }
            AuditEvent::Begun => self.check_not_deferred(debt, &seen.record)?,
            AuditEvent::Undone { action, .. } => {
                self.count(&format!("undo {action:?}"), 1);
            }
            AuditEvent::RiseAccepted { by_limit: true, .. } => {
                self.count("fee accepted by the file", 1);
            }
            AuditEvent::PaymentSplit {
                payment, amount, ..
            } => self.follow_move(debt, payment.as_str(), *amount),
            AuditEvent::EntryCorrected { .. } => self.count("correction", 1),
            _ => {}
        }
        let is_newest = self.debts[debt].note_correction(seen) || self.excuse_late_call(debt, seen);
        let invoice = &self.debts[debt].id;
        if !is_newest {
            let what = "an older statement has replaced a correction".to_owned();
            return Err(broken("corrections_stand", Some(invoice), what));
        }
        if self.lost.contains(invoice) {
            return Ok(());
        }
        self.application
            .check_secrets(self.world, debt, &seen.record)
    }

    /// The operator names no amount for the move of a void row's payment. If the copy's row may
    /// count other money or has risen, billingd moves up to the copy's price, and so the
    /// overpayment too. A copy whose total is in question after a mistake gets the whole payment.
    fn follow_move(&mut self, void: usize, payment: &str, amount: u64) {
        let is_mistake = self.customer_of(void).has_open_mistake;
        let may_take = |copy: &usize| {
            let debt = &self.debts[*copy];
            // No worker can read a discount on a bad row.
            let lacks_price = debt.has_bad_row || (self.lacks_total(*copy) && debt.had_mistake);
            (lacks_price && amount <= debt.statements[0].amount)
                || ((self.lacks_total(*copy) || debt.fees > 0) && amount <= debt.total)
        };
        let copy = self.debts[void].sibling.filter(may_take);
        let void = &mut self.debts[void];
        if let Some(copy) = copy.filter(|_| void.was_reissued && !is_mistake)
            && let Some(moved) = void.moved.get_mut(payment)
            && (1..amount).contains(moved)
        {
            *moved = amount;
            self.debts[copy]
                .transfers
                .insert(payment.to_owned(), amount);
            let customer = &mut self.customers[self.debts[copy].customer];
            customer
                .exemptions
                .insert((copy, Exemption::MoveOfFormerPrice));
        }
    }

    /// Forgets the audit records that a restore has lost.
    pub fn forget_lost_records(&mut self) {
        let kept = self.world.records().len();
        self.observer.records_read = self.observer.records_read.min(kept);
        for customer in 0..self.customers.len() {
            self.customers[customer]
                .records
                .retain(|seen| seen.record.index <= kept as u64);
            self.note_debts(customer);
        }
        // `recover` cannot know that another program's payment is for an invoice which the ledger
        // lacks.
        for nth in 0..self.debts.len() {
            if !self.is_stated(nth) {
                let debt = &self.debts[nth];
                let outside = self.payments.of(&debt.id).filter(|payment| !payment.ours);
                let unshown = &mut self.customers[debt.customer].unshown;
                unshown.extend(outside.map(|payment| payment.id.clone()));
            }
        }
    }

    /// Reads the new PaymentIntents and those with an event, and sends the events. Returns their
    /// customers.
    fn read_provider(&mut self) -> Result<BTreeSet<usize>> {
        let events = self.world.provider.take_events();
        let intent_of = |event: &serde_json::Value| {
            let object = &event["data"]["object"];
            let intent = object.get("payment_intent").unwrap_or(&object["id"]);
            text(intent).to_owned()
        };
        let mut intents = self.payments.unread(&self.world.provider)?;
        for intent in events.iter().map(intent_of) {
            if intent.starts_with("pi_") && !intents.contains(&intent) {
                intents.push(intent);
            }
        }
        let mut changed = BTreeSet::new();
        for intent in intents {
            let invoice = self
                .payments
                .read(&self.world.provider, &intent)?
                .to_owned();
            let debt = self.debt_of(&invoice).context("an unknown invoice")?;
            changed.insert(self.debts[debt].customer);
            self.changes += 1;
        }
        for event in events {
            let payment = self.payments.find(&intent_of(&event));
            let Some(debt) = payment.and_then(|payment| self.debt_of(&payment.invoice)) else {
                continue;
            };
            let number = self.debts[debt].customer;
            let customer = &mut self.customers[number];
            if let Some(fate) =
                self.deliveries
                    .send(self.world, &self.debts[debt], customer, event)?
            {
                self.count(fate, 1);
            }
        }
        Ok(changed)
    }

    /// Reads the customer's payments again, and updates the true debts. Call it after each change
    /// at the provider or in the shop.
    pub fn read_books(&mut self, customer: usize) -> Result<()> {
        let mut intents: Vec<_> = self.customers[customer]
            .debts
            .iter()
            .flat_map(|debt| self.payments.of(&self.debts[*debt].id))
            .filter(|payment| payment.status != "canceled")
            .map(|payment| payment.id.clone())
            .collect();
        intents.extend(self.payments.unread(&self.world.provider)?);
        for intent in intents {
            self.payments.read(&self.world.provider, &intent)?;
        }
        self.note_debts(customer);
        Ok(())
    }

    /// Updates the blocks of the customer's methods, and each debt's history of chargeable amounts
    /// and its highest overpayment.
    pub fn note_debts(&mut self, customer: usize) {
        let debts = self.customers[customer].debts.clone();
        let charges: Vec<_> = debts
            .iter()
            .flat_map(|debt| self.payments.of(&self.debts[*debt].id))
            .flat_map(|payment| &payment.charges)
            .collect();
        for method in debts.iter().flat_map(|debt| &self.debts[*debt].methods) {
            self.methods
                .note_block(method, &charges, self.world.elapsed());
        }
        for debt in &debts {
            self.follow_listed_payment(*debt);
        }
        let customer = &mut self.customers[customer];
        for debt in debts {
            let debt = &mut self.debts[debt];
            let standing = debt.standing(&self.payments, &customer.records);
            let unheard = debt.unrecorded_losses(&self.payments, &customer.records);
            let overpaid = (standing.paid + unheard).saturating_sub(standing.price_least);
            debt.overpaid_most = debt.overpaid_most.max(overpaid);
            // A job's lower amount may be a discount, or what an entry has left.
            let is_unclear = self.storage == InvoiceStorage::ApiWithOwnRetries
                && debt.has_discount_and_entry(&self.payments);
            customer.is_ordinary &= overpaid == 0 && !is_unclear;
            let chargeable = standing.chargeable();
            if debt.history.last().map(|(_, amount)| *amount) != Some(chargeable) {
                debt.history.push((self.world.elapsed(), chargeable));
                self.world
                    .note(format_args!("{} truly: {standing:?}", debt.id));
            }
        }
    }

    /// A payment that lists two invoices belongs to the one on which the ledger records it. That is
    /// the second one if a restore has lost the first, which then waits for the share instead.
    fn follow_listed_payment(&mut self, second: usize) {
        let debt = &mut self.debts[second];
        let records = &self.customers[debt.customer].records;
        let is_recorded = |share: &mut Share| {
            let first = records.iter().find(|seen| {
                matches!(&seen.record.what, AuditEvent::Charged { reference } if reference.as_str() == share.payment)
            });
            share.is_listed
                && self.lost.contains(&share.paid_invoice)
                && first.is_some_and(|seen| seen.is_of(&debt.id))
        };
        let Some(share) = debt.share.take_if(is_recorded) else {
            return;
        };
        let holder = debt.id.clone();
        self.payments.assign(&share.payment, &holder);
        let first = self
            .debts
            .iter_mut()
            .find(|debt| debt.id == share.paid_invoice && debt.closed_with.is_none());
        if let Some((first, payment)) = first.zip(self.payments.find(&share.payment)) {
            first.share = Some(Share {
                paid_invoice: holder,
                amount: payment.amount - share.amount,
                ..share
            });
        }
    }

    /// Call it after the customers' own steps.
    pub fn before_shared_step(&mut self) -> Result<()> {
        if let Some(lag) = self.observer.guest_lag.take() {
            self.world.skip(lag)?;
        }
        // A lease is dated by the last look at the ledger before it. That must be after the acts,
        // or the judge would allow a charge of the amount from before them.
        self.update_payers()?;
        self.world.run_for(Duration::from_millis(2))?;
        self.world.check_properties()?;
        self.note_unbooked_money()
    }

    /// Call it before time passes. A story is no longer ordinary if a row has money of the shop's
    /// own that the table does not show: it is not booked, or `billing.toml` cannot list it and the
    /// row is still open.
    pub fn note_unbooked_money(&mut self) -> Result<()> {
        for nth in 0..self.debts.len() {
            let debt = &self.debts[nth];
            let Some(table) = self.table_of(nth) else {
                continue;
            };
            let mut outside = self
                .payments
                .of(&debt.id)
                .filter(|payment| !payment.ours)
                .peekable();
            if !self.customer_of(nth).is_ordinary || outside.peek().is_none() {
                continue;
            }
            // Beside a transfer or a discount, a closed row does not show which money has paid it.
            let is_alone = debt.transfers.is_empty() && debt.total == debt.statements[0].amount;
            let is_shown = outside.all(|payment| debt.booked.contains(&payment.id))
                && (table.lists_payments() || (is_alone && table.open(&debt.id)? == 0));
            self.customers[debt.customer].is_ordinary &= is_shown;
        }
        Ok(())
    }
}
