//! When the judge looks at the invoices: at each quiet moment, and while the stories end.
//!
//! At the end the faults stop, the shop does all its chores, and the workers finish. Then the
//! operator answers each question, and has each unpaid debt collected.

use anyhow::{Result, ensure};
use billing_client::v1::{self, InvoiceStatus};
use billing_worker::reconcile::Finding;
use futures::future::{AbortHandle, Abortable};
use tokio::sync::oneshot;

use super::acts::{self, OutsideActors};
use super::advice::{self, OperatorSession, ROUNDS_MAX};
use super::collection::Collector;
use super::debt::is_stated;
use super::exemptions::{Exemption, Nuisance};
use super::judge::Ending;
use super::operator;
use super::state::Shop;
use crate::profile::DAY;

/// The trace ends with a count of each act, each choice and each of these, also if it is zero.
const COUNTED: &[&str] = &[
    "answer paid",
    "answer processing",
    "answer declined",
    "answer refused",
    "answer stated",
    "answer with a form",
    "form accepted",
    "payment started",
    "payment before the due date",
    "killed in a stall",
    "webhook prompt",
    "webhook late",
    "webhook lost",
    "undisturbed",
    "ordinary",
    "ends Paid",
    "ends Cancelled",
    "listed Question",
    "listed MoneyReturned",
    "listed Failed",
    "listed NoMethod",
    "listed UnknownCustomer",
    "listed MethodBlocked",
    "listed NoWorker",
    "listed ApplicationSilent",
    "paid by a new method",
    "fee accepted by the file",
    "undo Transfer",
    "undo MarkPaid",
    "undo CreditNote",
    "undo Split",
    "undo Strike",
    "undo Keep",
    "undo Cancellation",
    "correction",
    "RestoreDatabase",
    "RestoreBackup",
    "RestoreInHaste",
];

/// Ends the stories, and makes the final checks of each debt and of the whole simulation.
pub fn close(shop: &mut Shop, people: &mut OutsideActors) -> Result<()> {
    shop.world.note(format_args!("the stories end"));
    shop.fault_kinds.clear();
    shop.before_shared_step()?;
    shop.end_stall()?;
    people.mend_workers(shop)?;
    people.finish_chores(shop)?;
    shop.end_faults()?;
    let mut session = OperatorSession::default();
    let mut collector = Collector::new(shop);
    let mut rounds = 0;
    let findings = loop {
        rounds += 1;
        ensure!(rounds <= ROUNDS_MAX, "the operator never finishes");
        let findings = shop.settle()?;
        shop.judge_each(&findings, |ending| ending.check_settled())?;
        collector.check(shop, &findings)?;
        if !session.follow(shop, &findings)? && !collector.follow(shop, &findings)? {
            break findings;
        }
    };
    shop.wait_until("each charge is checked", |shop| {
        shop.observer.charges.is_done()
    })?;
    shop.judge_each(&findings, |ending| ending.check_money())?;
    let mut counted = Vec::new();
    for ending in shop.endings(&findings)? {
        counted.push(format!("ends {:?}", ending.status()));
        counted.extend(ending.debt.undisturbed.then(|| "undisturbed".to_owned()));
        counted.extend(ending.is_ordinary.then(|| "ordinary".to_owned()));
    }
    for event in counted {
        shop.count(&event, 1);
    }
    shop.world.wait_until_applied()?;
    shop.world.check_final_state()
}

impl Shop<'_> {
    /// Checks the third rule, and the first for each customer whose truth billingd has been shown.
    pub fn judge_quiet_moment(&mut self) -> Result<()> {
        let live = self
            .customers
            .iter()
            .filter(|customer| customer.failure.is_none());
        let (shown, unshown): (Vec<_>, Vec<_>) = live.partition(|customer| customer.is_shown());
        let record = &self.world.record;
        record.add_to_total("moments.judged", shown.len() as u64);
        record.add_to_total("moments.unshown", unshown.len() as u64);
        self.judge_each(&[], |ending| ending.check_quiet())
    }

    /// Ends the story of each debt that fails the check. Also checks the third rule, and notes the
    /// questions and exemptions. Returns the invoices as [`Shop::read_invoices`] does.
    pub fn judge_and_read(
        &mut self,
        findings: &[Finding],
        check: impl Fn(&Ending) -> Result<Vec<Exemption>>,
    ) -> Result<Vec<Option<v1::InvoiceBalance>>> {
        let changes = self.changes;
        let mut invoices = self.read_invoices()?;
        // A retry may fall due during the read, and the truth would then be newer than its invoice.
        if self.changes > changes && self.world.settings.fast {
            self.run_briefly()?;
            invoices = self.read_invoices()?;
        }
        let verdicts: Vec<_> = self
            .endings_of(&invoices, findings)?
            .iter()
            .map(|ending| (ending.nth, check(ending), ending.check_ordinary()))
            .collect();
        for (debt, verdict, is_ordinary) in verdicts {
            let customer = self.debts[debt].customer;
            if let Some(step) = invoices[debt]
                .iter()
                .find_map(|invoice| invoice.next_step.as_ref())
            {
                self.customers[customer]
                    .questions
                    .insert((debt, step.kind()));
            }
            self.note_verdict(debt, verdict)?;
            if is_ordinary.is_err() && self.application.has_higher_call.contains(&debt) {
                self.note_verdict(debt, Ok(vec![Exemption::HigherCall]))?;
            } else {
                self.note_nuisance(debt, Nuisance::NeedlessQuestion, is_ordinary)?;
            }
        }
        Ok(invoices)
    }

    /// As [`Shop::judge_and_read`], without the invoices.
    pub fn judge_each(
        &mut self,
        findings: &[Finding],
        check: impl Fn(&Ending) -> Result<Vec<Exemption>>,
    ) -> Result<()> {
        self.judge_and_read(findings, check).map(drop)
    }

    /// Adds the counts to the trace, and the totals to the run's last line.
    pub fn record_totals(&mut self) {
        let acts = acts::ALL.iter().map(|act| format!("{act:?}"));
        let choices = advice::CHOICES
            .iter()
            .map(|choice| format!("choice {choice}"));
        let events = COUNTED.iter().map(|event| (*event).to_owned());
        for event in acts.chain(choices).chain(events) {
            self.count(&event, 0);
        }
        let record = &self.world.record;
        for exemption in Exemption::ALL {
            let times = self
                .customers
                .iter()
                .flat_map(|customer| &customer.exemptions)
                .filter(|(_, needed)| *needed == exemption)
                .count();
            record.add_to_total(&format!("exempt.{exemption:?}"), times as u64);
        }
        for nuisance in Nuisance::ALL {
            let times = self
                .customers
                .iter()
                .filter(|customer| customer.nuisances.contains_key(&nuisance))
                .count();
            record.add_to_total(&format!("nuisance.{nuisance:?}"), times as u64);
        }
        for (event, count) in &self.counts {
            self.world.note(format_args!("counted {event}: {count}"));
        }
        for customer in &self.customers {
            record.add_to_total("stories", 1);
            record.add_to_total("stories.ordinary", customer.is_ordinary.into());
            record.add_to_total("stories.failed", customer.failure.is_some().into());
            record.add_to_total("questions", customer.questions.len() as u64);
        }
    }

    /// Lets days pass until no invoice waits for a worker, and runs `reconcile --fix`. Does both
    /// once more if that changed an invoice. Returns the last findings.
    fn settle(&mut self) -> Result<Vec<Finding>> {
        self.drain()?;
        let changes = self.changes;
        let mut findings = self.reconcile()?;
        if self.changes > changes {
            self.drain()?;
            findings = self.reconcile()?;
        }
        // A PaymentIntent that can still be paid may have changed without an event.
        for debt in self.live_debts() {
            if self
                .payments
                .of(&self.debts[debt].id)
                .any(|payment| payment.is_payable())
            {
                self.read_books(self.debts[debt].customer)?;
            }
        }
        Ok(findings)
    }

    /// Lets days pass until no invoice waits for a worker. The properties report what remains.
    fn drain(&mut self) -> Result<()> {
        /// Enough for the whole schedule of retries, and for a few debits.
        const VISITS_MAX: u32 = 16;
        let ended = [
            InvoiceStatus::Paid,
            InvoiceStatus::Cancelled,
            InvoiceStatus::Failed,
            InvoiceStatus::Review,
        ];
        // The fast mode knows that the workers have finished. A visit may end before they have.
        let quiet_visits_min = if self.world.settings.fast { 1 } else { 2 };
        let mut quiet_visits = 0;
        let mut listed_before = vec![None; self.debts.len()];
        for _ in 0..VISITS_MAX {
            self.skip(4 * DAY)?;
            let known = self.world.records().len() as u64;
            self.work()?;
            let invoices = self.read_invoices()?;
            quiet_visits += 1;
            for debt in self.live_debts() {
                let in_ledger = invoices[debt].clone().unwrap_or_default();
                let status = in_ledger.invoice.as_ref().map(|invoice| invoice.status());
                // Workers try a PENDING invoice again and again while it waits for a person.
                let listed = in_ledger
                    .person_reason()
                    .filter(|_| status == Some(InvoiceStatus::Pending));
                let before = std::mem::replace(&mut listed_before[debt], listed);
                let waits = listed.is_some() && listed == before;
                let has_changed = self
                    .records_of(debt)
                    .iter()
                    .any(|seen| seen.record.index > known && seen.is_of(&self.debts[debt].id));
                let is_final = status.map(|status| ended.contains(&status));
                if self.debts[debt].needs_call && is_final != Some(true) {
                    self.state(debt)?;
                }
                let is_open = is_final == Some(false) && in_ledger.next_step.is_none();
                let is_due_later = self.debts[debt].due_s > self.now_s() || self.is_deferred(debt);
                if is_due_later || (!waits && (has_changed || is_open)) {
                    quiet_visits = 0;
                }
            }
            if !self.application.is_idle() {
                quiet_visits = 0;
            }
            if quiet_visits == quiet_visits_min {
                break;
            }
        }
        self.wait_until("the workers have accepted every webhook", |shop| {
            shop.deliveries.is_idle()
        })
    }

    /// Runs `reconcile --fix`. The full mode only starts it, and faults may end it early.
    pub fn run_daily_reconcile(&mut self) -> Result<()> {
        if self.world.settings.fast {
            return self.reconcile().map(drop);
        }
        self.sellers()
            .try_for_each(|seller| self.start_reconcile(seller).map(drop))
    }

    /// Runs `reconcile --fix` for each seller, and returns all findings.
    pub fn reconcile(&mut self) -> Result<Vec<Finding>> {
        self.observe()?;
        // `reconcile` records no payment of another program for an invoice that the ledger lacks.
        for customer in &mut self.customers {
            customer.unshown.retain(|id| {
                let payment = self.payments.find(id);
                payment.is_some_and(|payment| {
                    !payment.ours && !is_stated(&customer.records, &payment.invoice)
                })
            });
        }
        let mut findings = Vec::new();
        for seller in self.sellers() {
            let job = self.start_reconcile(seller)?;
            findings.extend(self.done("reconcile ends", job)??);
        }
        Ok(findings)
    }

    /// Starts `reconcile --fix` for one seller. The receiver gets the findings.
    fn start_reconcile(&mut self, seller: u64) -> Result<oneshot::Receiver<Result<Vec<Finding>>>> {
        let gate = self.operator.gate(&self.debts, true)?;
        let source = self.source("reconcile", seller);
        let record = self.world.record.clone();
        let (handle, registration) = AbortHandle::new_pair();
        self.reconciliations.push(handle);
        self.world.start_as_operator(async move |client| {
            let report = operator::reconcile(client, gate, source);
            let report = Abortable::new(report, registration).await??;
            operator::note_report(&record, &report);
            Ok(report.findings)
        })
    }
}
