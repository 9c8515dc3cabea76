//! A shop in a simulated world: its debts, and the loop that lets time pass, delivers webhooks and
//! judges each payment that billingd starts.
//!
//! A *debt* is passed as its index in `Shop::debts`. An *act* is something that a customer, the
//! shop, a bank or an operator does. An *exemption* is a named reason why a check was relaxed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::v1::{self, InvoiceStatus};
use billing_core::{AttemptNumber, AuditEvent, IdempotencyKey, InvoiceId, LedgerId};
use billing_gate::Payer;
use billing_worker::reconcile::Finding;
use billing_worker::reconcile::FindingKind::{BookedOnly, NotBooked, ReusedId, RowLost};
use futures::future::{AbortHandle, Abortable};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::application::Application;
use super::books::{Payments, text};
use super::debt::{Debt, DebtSums, Share, Statement, Way, statement_in};
use super::judge::{ChargesWhatIsOwed, Ending, Exemption};
use super::methods::{Methods, VISA};
use super::operator::{self, Operator, Request};
use super::table::{Mapping, Table};
use super::worker_setup::WorkerSetup;
use crate::faults::{Faults, Kind};
use crate::machines::node::LEDGER;
use crate::machines::webhook_sender::WebhookSender;
use crate::machines::worker::SourceFiles;
use crate::machines::worker_name;
use crate::profile::{DAY, id_at_provider};
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::scenarios::steps::bill;
use crate::world::World;

/// After a skip, the workers need this long to open new sessions, to scan and to charge.
pub const VISIT: Duration = Duration::from_millis(2_500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PATIENCE: Duration = Duration::from_secs(120);
/// The events that the manual tells the operator to subscribe to.
const EVENTS: [&str; 6] = [
    "payment_intent.succeeded",
    "payment_intent.payment_failed",
    "payment_intent.canceled",
    "charge.refunded",
    "charge.dispute.created",
    "charge.dispute.closed",
];

/// Where the shop keeps its invoices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvoiceStorage {
    /// The operator submits them.
    Files,
    Table,
    /// `billing.toml` also lists the payments that the table counts.
    TableWithPayments,
    /// The shop's application charges through the API, and the workers retry.
    Api,
    /// The same, and only the application retries.
    ApiWithOwnRetries,
    /// A table with a `billing.toml` of version 1.
    Columns,
    /// Every second customer is charged through the API, and the others from a table.
    TableAndApi,
    /// One table has the customers of two sellers. Each seller has a worker.
    TwoSellers,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Webhooks {
    Prompt,
    /// Some come days later, and some never.
    Unreliable,
    Absent,
}

pub struct Shop<'w> {
    pub world: &'w mut World,
    pub random: SeededRandom,
    pub debts: Vec<Debt>,
    pub payments: Payments,
    pub table: Option<Table>,
    pub operator: Operator,
    pub application: Application,
    keeping: InvoiceStorage,
    /// The amount of each act that concerns a part. `None`: it is drawn.
    pub part: Option<u64>,
    pub faults: Faults,
    /// The faults that occur now.
    pub fault_kinds: Vec<Kind>,
    /// How often each kind of event has occurred.
    pub counts: BTreeMap<String, u64>,
    /// The invoices whose lease was granted in the last step.
    pub just_leased: Vec<usize>,
    pub workers: WorkerSetup,
    pub methods: Methods,
    /// The invoices of which a restore has lost records.
    pub lost: BTreeSet<String>,
    /// The invoice of each payment that has gone to the second id of its list.
    holders: BTreeMap<String, String>,
    pub reconciliations: Vec<AbortHandle>,
    next_fault: Duration,
    webhooks: Webhooks,
    sender: Arc<WebhookSender>,
    late_events: Vec<Value>,
    deliveries: Vec<oneshot::Receiver<()>>,
    first_property: ChargesWhatIsOwed,
    records_read: usize,
    attached: BTreeSet<String>,
    _folder: TempDir,
}

impl<'w> Shop<'w> {
    /// Creates a shop without debts, and restarts the workers with its configuration. Switches off
    /// the check for a second charge, because an invoice may have several payments here. With two
    /// sellers, waits until one seller's worker is refused, and gives its source a name.
    pub fn open(
        world: &'w mut World,
        keeping: InvoiceStorage,
        webhooks: Webhooks,
    ) -> Result<Shop<'w>> {
        // Several payments of an invoice are normal here. The shop's properties judge their sum.
        world.guarantees.one_charge = false;
        world.note(format_args!("the shop: {keeping:?}, {webhooks:?}"));
        let folder = TempDir::new()?;
        let mapping = match keeping {
            InvoiceStorage::Files | InvoiceStorage::Api | InvoiceStorage::ApiWithOwnRetries => None,
            InvoiceStorage::Columns => Some(Mapping::Columns),
            InvoiceStorage::Table => Some(Mapping::Queries),
            InvoiceStorage::TableWithPayments
            | InvoiceStorage::TableAndApi
            | InvoiceStorage::TwoSellers => Some(Mapping::QueriesWithPayments),
        };
        let table = mapping.map(|mapping| Table::create(folder.path(), mapping));
        let mut shop = Shop {
            random: SeededRandom::new(world.seed, "shop"),
            debts: Vec::new(),
            payments: Payments::default(),
            table: table.transpose()?,
            operator: Operator::new(world, folder.path())?,
            application: Application::default(),
            keeping,
            part: None,
            faults: Faults::default(),
            fault_kinds: Vec::new(),
            counts: BTreeMap::new(),
            just_leased: Vec::new(),
            workers: WorkerSetup::default(),
            methods: Methods::default(),
            lost: BTreeSet::new(),
            holders: BTreeMap::new(),
            reconciliations: Vec::new(),
            next_fault: Duration::ZERO,
            webhooks,
            sender: Arc::new(WebhookSender::new(world)),
            late_events: Vec::new(),
            deliveries: Vec::new(),
            first_property: ChargesWhatIsOwed::default(),
            records_read: 0,
            attached: BTreeSet::new(),
            _folder: folder,
            world,
        };
        shop.application.caller_retries = keeping == InvoiceStorage::ApiWithOwnRetries;
        shop.restart_workers()?;
        if keeping == InvoiceStorage::TwoSellers {
            shop.name_refused_seller()?;
        }
        Ok(shop)
    }

    /// Both files have the default name. The refusal of one worker tells the operator to set
    /// `name`.
    fn name_refused_seller(&mut self) -> Result<()> {
        let mut refused = None;
        self.wait_until("one seller's worker is refused", |shop| {
            let lines = shop.world.record.lines();
            let line = lines.iter().find(|(_, line)| line.contains("Set `name`"));
            refused = line.and_then(|(_, line)| {
                shop.sellers()
                    .find(|seller| line.starts_with(&worker_name(*seller)))
            });
            refused.is_some()
        })?;
        self.table.as_mut().context("no table")?.named_seller = refused;
        self.restart_workers()
    }

    /// The numbers of the sellers: 1, or 1 and 2.
    pub fn sellers(&self) -> RangeInclusive<u64> {
        1..=1 + u64::from(self.keeping == InvoiceStorage::TwoSellers)
    }

    /// The table, if the debt is one of its rows.
    pub fn table_of(&self, debt: usize) -> Option<&Table> {
        self.table
            .as_ref()
            .filter(|_| self.debts[debt].way == Way::Row)
    }

    /// The open amount of the debt's row in the shop's table. `None`: the debt is not from the
    /// table.
    pub fn row_open(&self, debt: usize) -> Result<Option<u64>> {
        let table = self.table_of(debt);
        table
            .map(|table| table.open(&self.debts[debt].id))
            .transpose()
    }

    /// Books this payment or bank transfer in the shop's table, with the amount of
    /// [`Debt::net_amount_of`]. Returns false if the table had that amount already.
    pub fn book(&mut self, debt: usize, reference: &str) -> Result<bool> {
        let debt = &mut self.debts[debt];
        let id = &debt.id;
        let amount = debt.net_amount_of(reference, &self.payments);
        (self.world).note(format_args!("the shop books {reference} on {id}: {amount}"));
        debt.booked.insert(reference.to_owned());
        let table = self.table.as_mut().context("no table")?;
        table.book(id, reference, amount)
    }

    /// Queues an operator's request about the debt's invoice.
    pub fn ask(&mut self, debt: usize, request: Request) {
        self.operator.ask(&self.debts[debt].id, request);
    }

    /// Advances the shop until all of the operator's queued requests are answered.
    pub fn wait_for_operator(&mut self) -> Result<()> {
        self.wait_until("the operator is done", |shop| shop.operator.is_idle())
    }

    /// The key with which `billingctl charge resolve` names an attempt of the debt's invoice: its
    /// newest, or else its first.
    pub fn newest_key(&self, debt: usize) -> Result<String> {
        let id = &self.debts[debt].id;
        let newest = self
            .world
            .records()
            .iter()
            .filter(|record| record.is_of(id))
            .flat_map(|record| &record.record.key)
            .max_by_key(|key| key.number);
        let first = IdempotencyKey {
            ledger: LedgerId::new(LEDGER)?,
            number: AttemptNumber::FIRST,
            invoice: InvoiceId::new(id)?,
        };
        Ok(newest.unwrap_or(&first).to_string())
    }

    /// Adds `times` to the count of this kind of event.
    pub fn count(&mut self, event: &str, times: u64) {
        *self.counts.entry(event.to_owned()).or_default() += times;
    }

    /// The true sums of the debt with this index.
    pub fn standing(&self, debt: usize) -> DebtSums {
        self.debts[debt].standing(&self.payments, self.world.records())
    }

    /// Creates a debt of `total` cents for a new customer whose payment method behaves like the
    /// test method `method`, or for the payer of `sibling`. Calls [`Shop::publish`] for it. Returns
    /// its index, with which [`Shop::state`] then sends it.
    pub fn bill(
        &mut self,
        method: &'static str,
        total: u64,
        due_in: Duration,
        sibling: Option<usize>,
    ) -> Result<usize> {
        let new = self.debts.len();
        let id = match new % 3 {
            2 => format!("Nº 2026/{}", new + 1),
            _ => format!("inv-{}", new + 1),
        };
        let person = sibling.unwrap_or(new) as u64;
        let way = match self.keeping {
            InvoiceStorage::Files => Way::File,
            InvoiceStorage::Api | InvoiceStorage::ApiWithOwnRetries => Way::Api,
            InvoiceStorage::TableAndApi if person % 2 == 1 => Way::Api,
            _ => Way::Row,
        };
        let name = format!("buyer-{}", person + 1);
        let customer = id_at_provider(&name);
        let (payer, methods) = match sibling {
            Some(first) => {
                let first = &mut self.debts[first];
                first.sibling = Some(new);
                first.disturb();
                (first.payer.clone(), first.methods.clone())
            }
            None => {
                self.world.provider.add_customer(&customer)?;
                let saved = self.methods.save(&self.world.provider, method)?;
                let payer = Payer {
                    provider_customer: Some(customer.clone()),
                    payment_method: saved.clone(),
                };
                (payer, vec![saved])
            }
        };
        (self.world).note(format_args!(
            "the shop bills {id} to {name}: {total}, {}, {way:?}",
            self.methods.describe(&payer.payment_method)
        ));
        let (name, due_in) = match way {
            Way::Api => (customer, Duration::ZERO),
            Way::File | Way::Row => (name, due_in),
        };
        self.debts.push(Debt {
            id,
            way,
            seller: 1 + person % self.sellers().end(),
            sibling,
            statements: vec![Statement {
                customer: name,
                amount: total,
            }],
            accepted: 0,
            wanted: 0,
            needs_call: way == Way::Api,
            share: None,
            moved: BTreeMap::new(),
            refunded_by_hand: 0,
            reported: BTreeSet::new(),
            total,
            due_s: self.world.true_wall_ms() / 1_000 + due_in.as_secs(),
            fees: 0,
            was_reissued: false,
            payer,
            transfers: BTreeMap::new(),
            credit_notes: BTreeMap::new(),
            booked: BTreeSet::new(),
            closed_with: None,
            undisturbed: method == VISA && sibling.is_none(),
            only_method_changed: sibling.is_none(),
            methods,
            is_customer_deleted: false,
            was_customer_deleted: false,
            overpaid_most: 0,
            gifts: 0,
            gift_ids: BTreeSet::new(),
            had_mistake: false,
            history: Vec::new(),
        });
        self.publish(new)?;
        self.read_books().map(|()| new)
    }

    /// Sends the debt to billingd: queues the operator's submission, or starts the application's
    /// charge call. Does nothing for a row, which a worker finds by itself.
    pub fn state(&mut self, nth: usize) -> Result<()> {
        let debt = &self.debts[nth];
        match debt.way {
            Way::File => self.ask(nth, Request::Submit(self.invoice(nth))),
            Way::Api => self.application.charge(self.world, nth, debt, 0, None)?,
            Way::Row => {}
        }
        Ok(())
    }

    /// Sends the debt again. The application sends it as a correction of `revision`. For a file or
    /// a row, this is the same as [`Shop::state`].
    pub fn restate(&mut self, nth: usize, revision: u32) -> Result<()> {
        let debt = &self.debts[nth];
        let correction = (debt.statement().clone(), revision);
        match debt.way {
            Way::Api => self
                .application
                .state(self.world, nth, &debt.id, correction),
            Way::File | Way::Row => self.state(nth),
        }
    }

    /// Builds the invoice that the operator submits for this debt.
    pub fn invoice(&self, debt: usize) -> v1::Invoice {
        let debt = &self.debts[debt];
        let mut bill = bill(
            &debt.id,
            &debt.statement().customer,
            debt.statement().amount,
        );
        bill.due_at.get_or_insert_default().seconds = debt.due_s.cast_signed();
        bill
    }

    /// Writes the debt's row. If the debt is not from the table, restarts the workers instead, so
    /// that they get the new list of payers.
    pub fn publish(&mut self, debt: usize) -> Result<()> {
        match (&mut self.table, &self.debts[debt]) {
            (Some(table), debt) if debt.way == Way::Row => table.publish(debt),
            _ => self.restart_workers(),
        }
    }

    /// The source files with which `program` reads this seller's rows. `None`: the shop has no
    /// table.
    pub fn source(&self, program: &str, seller: u64) -> Option<SourceFiles> {
        Some(self.table.as_ref()?.source(program, seller))
    }

    /// Advances the simulation by [`POLL_INTERVAL`]. Before that, ends and injects faults, and
    /// starts the operator's next request. Afterwards, sends webhooks, updates the true debts,
    /// handles the application's answers, and checks the new audit records and payments.
    pub fn step(&mut self) -> Result<()> {
        self.faults.heal_due(self.world)?;
        if self.world.elapsed() >= self.next_fault
            && let Some(kind) = self.random.pick(&self.fault_kinds)
        {
            self.faults.bring(self.world, kind)?;
            self.count("fault", 1);
            self.next_fault = self.world.elapsed() + self.random.between_ms(500, 12_000);
        }
        let was_busy = !self.operator.is_idle();
        self.operator.work(self.world, &mut self.debts)?;
        self.world.run_for(POLL_INTERVAL)?;
        (self.first_property).listen(self.world, &self.payments, &self.methods)?;
        let has_records = self.read_records()?;
        if self.send_events()? {
            self.read_books()?;
        } else if has_records || was_busy {
            self.note_debts();
        }
        for answer in (self.application).listen(self.world, &mut self.debts, &self.methods)? {
            self.count(answer, 1);
        }
        let judged = self.first_property.check(self.world, &self.debts)?;
        self.count("payment started", judged);
        Ok(())
    }

    /// Repeats [`Shop::step`] for this time.
    pub fn run_for(&mut self, lasts: Duration) -> Result<()> {
        let until = self.world.elapsed() + lasts;
        while self.world.elapsed() < until {
            self.step()?;
        }
        Ok(())
    }

    /// Advances the shop until `holds` is true. Fails after [`PATIENCE`].
    pub fn wait_until(&mut self, what: &str, mut holds: impl FnMut(&Shop) -> bool) -> Result<()> {
        let deadline = self.world.elapsed() + PATIENCE;
        while !holds(self) {
            ensure!(
                self.world.elapsed() < deadline,
                "waited in vain until {what}"
            );
            self.step()?;
        }
        Ok(())
    }

    /// Advances the shop until the task returns its result. Fails after [`PATIENCE`].
    pub fn done<T>(&mut self, what: &str, mut job: oneshot::Receiver<T>) -> Result<T> {
        let mut result = None;
        self.wait_until(what, |_| {
            result = job.try_recv().ok();
            result.is_some()
        })?;
        result.context("a task ended without a result")
    }

    /// Whether there are new records about a debt.
    fn read_records(&mut self) -> Result<bool> {
        let records = self.world.records();
        let new = &records[self.records_read.min(records.len())..];
        let mut has_records = records.len() < self.records_read;
        self.records_read = records.len();
        self.just_leased.clear();
        for seen in new {
            let Some(debt) = self.debts.iter().position(|debt| seen.is_of(&debt.id)) else {
                continue;
            };
            has_records = true;
            if !self.debts[debt].note_correction(seen) {
                let what = "an older statement has replaced a correction".to_owned();
                return Err(broken(
                    "corrections_stand",
                    Some(&self.debts[debt].id),
                    what,
                ));
            }
            if !self.lost.contains(&self.debts[debt].id) {
                self.application
                    .check_secrets(self.world, debt, &seen.record)?;
            }
            match &seen.record.what {
                AuditEvent::Acquired { .. } => self.just_leased.push(debt),
                AuditEvent::ObjectAttached { object } => {
                    self.attached.insert(object.to_string());
                }
                AuditEvent::Undone { action, .. } => {
                    *self.counts.entry(format!("undo {action:?}")).or_default() += 1;
                }
                AuditEvent::RiseAccepted { by_limit: true, .. } => {
                    let event = "fee accepted by the file".to_owned();
                    *self.counts.entry(event).or_default() += 1;
                }
                AuditEvent::EntryCorrected { .. } => {
                    *self.counts.entry("correction".to_owned()).or_default() += 1;
                }
                _ => {}
            }
        }
        Ok(has_records)
    }

    /// Reads the provider's payments again, and updates each debt's history of chargeable amounts
    /// and its highest overpayment. Call it after each change at the provider or in the shop.
    pub fn read_books(&mut self) -> Result<()> {
        self.payments = Payments::read(&self.world.provider)?;
        self.methods
            .note_blocks(&self.payments, self.world.elapsed());
        self.note_debts();
        Ok(())
    }

    /// A payment that lists two invoices belongs to the one on which the ledger records it. That is
    /// the second one if a restore has lost the first, which then waits for the share instead.
    fn follow_listed_payments(&mut self) {
        for second in 0..self.debts.len() {
            let debt = &mut self.debts[second];
            let is_recorded = |share: &mut Share| {
                let mut records = self.world.records().iter();
                let first = records.find(|seen| {
                    matches!(&seen.record.what, AuditEvent::Charged { reference } if reference.as_str() == share.payment)
                });
                share.is_listed
                    && self.lost.contains(&share.paid_invoice)
                    && first.is_some_and(|seen| seen.is_of(&debt.id))
            };
            let Some(share) = debt.share.take_if(is_recorded) else {
                continue;
            };
            let holder = debt.id.clone();
            self.holders.insert(share.payment.clone(), holder.clone());
            let first = (self.debts.iter_mut())
                .find(|debt| debt.id == share.paid_invoice && debt.closed_with.is_none());
            if let Some((first, payment)) = first.zip(self.payments.find(&share.payment)) {
                first.share = Some(Share {
                    paid_invoice: holder,
                    amount: payment.amount - share.amount,
                    ..share
                });
            }
        }
        self.payments.assign(&self.holders);
    }

    fn note_debts(&mut self) {
        self.follow_listed_payments();
        for debt in &mut self.debts {
            let standing = debt.standing(&self.payments, self.world.records());
            let unheard = debt.unrecorded_losses(&self.payments, self.world.records());
            let overpaid = (standing.paid + unheard).saturating_sub(standing.price_least);
            debt.overpaid_most = debt.overpaid_most.max(overpaid);
            let chargeable = standing.chargeable();
            if debt.history.last().map(|(_, amount)| *amount) != Some(chargeable) {
                debt.history.push((self.world.elapsed(), chargeable));
                self.world
                    .note(format_args!("{} truly: {standing:?}", debt.id));
            }
        }
    }

    /// Whether something has changed at the provider.
    fn send_events(&mut self) -> Result<bool> {
        let events = self.world.provider.take_events();
        let has_changed = !events.is_empty();
        let events = events.into_iter();
        for mut event in events.filter(|event| EVENTS.contains(&text(&event["type"]))) {
            event["livemode"] = json!(true);
            event["data"]["object"]["livemode"] = json!(true);
            match (self.webhooks, self.random.below(3)) {
                (Webhooks::Absent, _) | (Webhooks::Unreliable, 0) => self.count("webhook lost", 1),
                (Webhooks::Unreliable, 1) => self.late_events.push(event),
                (Webhooks::Prompt | Webhooks::Unreliable, _) => self.deliver(event)?,
            }
        }
        let pending = self.deliveries.len();
        self.deliveries.retain_mut(|job| job.try_recv().is_err());
        self.count("webhook accepted", (pending - self.deliveries.len()) as u64);
        Ok(has_changed)
    }

    fn deliver(&mut self, event: Value) -> Result<()> {
        let sender = self.sender.clone();
        let job = (self.world).start_as_operator(move |_| sender.deliver(event, Duration::ZERO))?;
        self.deliveries.push(job);
        Ok(())
    }

    /// Moves all clocks ahead by `time`. Then starts to deliver the late webhooks: all of them, or
    /// each with a chance of one half.
    pub fn skip(&mut self, time: Duration, all_webhooks: bool) -> Result<()> {
        self.world.skip(time)?;
        for event in std::mem::take(&mut self.late_events) {
            if all_webhooks || self.random.below(2) == 0 {
                self.count("webhook late", 1);
                self.deliver(event)?;
            } else {
                self.late_events.push(event);
            }
        }
        Ok(())
    }

    /// Ends the current faults, and waits for a leader and for the operator's queued requests. New
    /// faults still begin unless `fault_kinds` is empty.
    pub fn end_faults(&mut self) -> Result<()> {
        self.faults.heal_all(self.world)?;
        let has_leader = |shop: &Shop| shop.world.current_leader().is_some();
        self.wait_until("a node leads", has_leader)?;
        self.wait_for_operator()
    }

    /// Lets days pass until no invoice waits for a worker, and runs `reconcile --fix`. Does both
    /// once more if that changed an invoice. Returns the last findings.
    pub fn settle(&mut self) -> Result<Vec<Finding>> {
        self.drain()?;
        let known = self.world.records().len();
        let findings = self.reconcile()?;
        if !(self.debts.iter()).any(|debt| self.has_changed_after(known, debt)) {
            return Ok(findings);
        }
        self.drain()?;
        self.reconcile()
    }

    /// Reads each debt's invoice from the ledger, and returns it beside the true sums, the row and
    /// the `findings` of `reconcile`.
    pub fn endings(&mut self, findings: &[Finding]) -> Result<Vec<Ending<'_>>> {
        let invoices = self.read_invoices()?;
        self.endings_of(invoices, findings)
    }

    /// Like [`Shop::endings`], for invoices that the caller has read.
    pub fn endings_of(
        &self,
        invoices: Vec<Option<v1::InvoiceBalance>>,
        findings: &[Finding],
    ) -> Result<Vec<Ending<'_>>> {
        let mut endings = Vec::new();
        for (nth, in_ledger) in invoices.into_iter().enumerate() {
            let debt = &self.debts[nth];
            let table = self.table_of(nth);
            let mut named = findings
                .iter()
                .filter(|finding| {
                    [RowLost, ReusedId, NotBooked, BookedOnly].contains(&finding.kind)
                })
                .flat_map(|finding| &finding.invoice_id);
            let mut early = self
                .world
                .records()
                .iter()
                .filter(|record| record.is_of(&debt.id))
                .take_while(|record| statement_in(record, &debt.id).is_none());
            let replayed = self.world.replay().invoice(&debt.id);
            endings.push(Ending {
                debt,
                sibling: debt.sibling.map(|sibling| &self.debts[sibling]),
                truth: self.standing(nth),
                payments: &self.payments,
                in_ledger,
                table,
                row_open: self.row_open(nth)?,
                in_row: table
                    .map(|table| table.booked(&debt.id))
                    .transpose()?
                    .unwrap_or_default(),
                was_cancelled_early: early.any(|record| {
                    matches!(record.record.what, AuditEvent::InvoiceCancelled { .. })
                }),
                was_lost: self.lost.contains(&debt.id),
                after_lowering: self.entries_after_lowering(debt),
                has_finding: named.any(|id| id.as_str() == debt.id),
                object: replayed.and_then(|invoice| invoice.object.as_ref()),
                attached: &self.attached,
                forms: &self.application.forms,
            });
        }
        Ok(endings)
    }

    /// Returns the ids of the entries that were recorded after the debt's newest statement, if that
    /// is a job's and is lower than the statement before it.
    fn entries_after_lowering(&self, debt: &Debt) -> BTreeSet<String> {
        let is_by_job = debt.way == Way::Api && self.application.caller_retries;
        let mut amount = 0;
        let mut is_lowered = false;
        let mut entries = BTreeSet::new();
        for seen in self.world.records() {
            if let Some(statement) = statement_in(seen, &debt.id) {
                is_lowered = is_by_job && statement.amount < amount;
                amount = statement.amount;
                entries.clear();
            } else if let AuditEvent::EntryRecorded { id, .. } = &seen.record.what
                && is_lowered
                && seen.is_of(&debt.id)
            {
                entries.insert(id.to_string());
            }
        }
        entries
    }

    /// Makes the final checks of each debt and of the whole simulation, and records the counts and
    /// exemptions. Call it after the operator has taken every step.
    pub fn close(mut self, findings: &[Finding]) -> Result<()> {
        let mut exemptions = Vec::new();
        let mut ends = Vec::new();
        for ending in self.endings(findings)? {
            exemptions.extend(ending.check_end()?);
            ends.push((ending.status(), ending.debt.undisturbed));
        }
        for (status, undisturbed) in ends {
            self.count(&format!("ends {status:?}"), 1);
            self.count("undisturbed", undisturbed.into());
        }
        for kind in Exemption::ALL {
            let times = exemptions
                .iter()
                .filter(|exemption| **exemption == kind)
                .count();
            (self.world.record).count_exemption(format!("{kind:?}"), times as u64);
        }
        for (event, count) in &self.counts {
            self.world.note(format_args!("counted {event}: {count}"));
        }
        self.world.wait_until_applied()?;
        self.world.check_final_state()
    }

    /// Whether a record after the first `known` ones has changed the debt's invoice.
    fn has_changed_after(&self, known: usize, debt: &Debt) -> bool {
        self.world.records()[known..]
            .iter()
            .any(|seen| seen.is_of(&debt.id))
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
        let mut quiet_visits = 0;
        let mut listed_before = vec![None; self.debts.len()];
        for _ in 0..VISITS_MAX {
            self.skip(4 * DAY, true)?;
            let known = self.world.records().len();
            self.run_for(VISIT)?;
            let mut has_changed = false;
            let mut has_ended = true;
            for (debt, in_ledger) in self.read_invoices()?.into_iter().enumerate() {
                let in_ledger = in_ledger.unwrap_or_default();
                // Workers try a PENDING invoice again and again while it waits for a person.
                let listed = in_ledger.person_reason().filter(|_| is_pending(&in_ledger));
                let before = std::mem::replace(&mut listed_before[debt], listed);
                let waits = listed.is_some() && listed == before;
                has_changed |= !waits && self.has_changed_after(known, &self.debts[debt]);
                let is_final = in_ledger
                    .invoice
                    .map(|invoice| ended.contains(&invoice.status()));
                if self.debts[debt].needs_call && is_final != Some(true) {
                    self.state(debt)?;
                }
                has_ended &= is_final != Some(false) || in_ledger.next_step.is_some() || waits;
            }
            quiet_visits = u32::from(has_ended && !has_changed && self.application.is_idle())
                * (quiet_visits + 1);
            if quiet_visits == 2 {
                break;
            }
        }
        let is_delivered = |shop: &Shop| shop.deliveries.is_empty();
        self.wait_until("the workers have accepted every webhook", is_delivered)
    }

    /// Runs `reconcile --fix` for each seller, and returns all findings.
    pub fn reconcile(&mut self) -> Result<Vec<Finding>> {
        let mut findings = Vec::new();
        for seller in self.sellers() {
            let job = self.start_reconcile(seller)?;
            findings.extend(self.done("reconcile ends", job)??);
        }
        Ok(findings)
    }

    /// Starts `reconcile --fix` for one seller. The receiver gets the findings.
    pub fn start_reconcile(
        &mut self,
        seller: u64,
    ) -> Result<oneshot::Receiver<Result<Vec<Finding>>>> {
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

    /// Reads each debt's balance from the ledger. `None`: the ledger does not have that invoice.
    pub fn read_invoices(&mut self) -> Result<Vec<Option<v1::InvoiceBalance>>> {
        let invoices = self.debts.iter().map(|debt| debt.id.clone()).collect();
        let job = (self.world).start_as_operator(|client| operator::read(client, invoices))?;
        self.done("the invoices are read", job)
    }
}

fn is_pending(in_ledger: &v1::InvoiceBalance) -> bool {
    (in_ledger.invoice.as_ref()).is_some_and(|invoice| invoice.status() == InvoiceStatus::Pending)
}
