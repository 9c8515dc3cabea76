//! A shop in a simulated world: its customers, its debts, and how it sends them to billingd.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::v1;
use billing_core::{AttemptNumber, IdempotencyKey, InvoiceId, LedgerId};
use billing_gate::Payer;
use futures::future::AbortHandle;
use tempfile::TempDir;

use super::application::Application;
use super::books::Payments;
use super::charges::ChargesWhatIsOwed;
use super::customer::{Customer, NextBill};
use super::debt::{Debt, DebtSums, Statement, Way, is_stated};
use super::exemptions::{Exemption, Nuisance};
use super::methods::{Method, Methods};
use super::operator::{self, Operator, Request};
use super::storage::InvoiceStorage;
use super::table::Table;
use super::webhooks::Deliveries;
use super::worker_setup::WorkerSetup;
use crate::faults::{Faults, Kind};
use crate::machines::node::LEDGER;
use crate::machines::worker::SourceFiles;
use crate::machines::worker_name;
use crate::profile::id_at_provider;
use crate::properties::BrokenProperty;
use crate::random::SeededRandom;
use crate::replay::SeenRecord;
use crate::scenarios::steps::bill;
use crate::world::World;

/// How far [`Shop::observe`] has read.
#[derive(Default)]
pub struct Observer {
    pub charges: ChargesWhatIsOwed,
    pub records_read: usize,
    /// The length of the trace when the provider was last read.
    pub events_seen: usize,
    /// If a guest may have paid since the last shared step: the time until a worker can find that.
    pub guest_lag: Option<Duration>,
    /// The objects that a ledger has known, also one that was lost.
    pub attached: BTreeSet<String>,
}

pub struct Shop<'w> {
    pub world: &'w mut World,
    pub customers: Vec<Customer>,
    pub debts: Vec<Debt>,
    /// The debt of each invoice id.
    debts_by_id: BTreeMap<String, usize>,
    pub payments: Payments,
    pub table: Option<Table>,
    pub operator: Operator,
    pub application: Application,
    pub deliveries: Deliveries,
    pub observer: Observer,
    pub storage: InvoiceStorage,
    pub faults: Faults,
    /// The faults that occur now.
    pub fault_kinds: Vec<Kind>,
    pub fault_random: SeededRandom,
    pub next_fault: Duration,
    /// How often each kind of event has occurred.
    pub counts: BTreeMap<String, u64>,
    /// Rises with each audit record about a debt, and with each change at the provider.
    pub changes: u64,
    pub workers: WorkerSetup,
    pub methods: Methods,
    /// The invoices of which a restore has lost records.
    pub lost: BTreeSet<String>,
    was_table_restored: bool,
    /// A [`Nuisance`] does not end its story.
    pub tolerates_nuisances: bool,
    pub reconciliations: Vec<AbortHandle>,
    _folder: TempDir,
}

impl<'w> Shop<'w> {
    /// Creates a shop without debts, and restarts the workers with its configuration. Switches off
    /// the check for a second charge, because an invoice may have several payments here. With two
    /// sellers, waits until one seller's worker is refused, and gives its source a name.
    pub fn open(
        world: &'w mut World,
        storage: InvoiceStorage,
        customers: Vec<Customer>,
    ) -> Result<Shop<'w>> {
        // Several payments of an invoice are normal here. The shop's properties judge their sum.
        world.guarantees.one_charge = false;
        world.note(format_args!("the shop: {storage:?}"));
        let folder = TempDir::new()?;
        let table = storage
            .mapping()
            .map(|mapping| Table::create(folder.path(), mapping));
        let mut shop = Shop {
            customers,
            debts: Vec::new(),
            debts_by_id: BTreeMap::new(),
            payments: Payments::default(),
            table: table.transpose()?,
            operator: Operator::new(world, folder.path())?,
            application: Application::default(),
            deliveries: Deliveries::new(world),
            observer: Observer::default(),
            storage,
            faults: Faults::default(),
            fault_kinds: Vec::new(),
            fault_random: SeededRandom::new(world.seed, "times of the shop's faults"),
            next_fault: Duration::ZERO,
            counts: BTreeMap::new(),
            changes: 0,
            workers: WorkerSetup::default(),
            methods: Methods::default(),
            lost: BTreeSet::new(),
            was_table_restored: false,
            tolerates_nuisances: false,
            reconciliations: Vec::new(),
            _folder: folder,
            world,
        };
        shop.application.caller_retries = storage == InvoiceStorage::ApiWithOwnRetries;
        shop.restart_workers()?;
        if storage == InvoiceStorage::TwoSellers {
            shop.name_refused_seller()?;
        }
        Ok(shop)
    }

    /// Ends the customer's story if the verdict is an error. Fails once every story has ended so.
    pub fn blame(&mut self, customer: usize, verdict: Result<()>) -> Result<()> {
        if let Err(error) = verdict
            && self.customers[customer].failure.is_none()
        {
            self.world
                .note(format_args!("story {customer} fails: {error:#}"));
            self.customers[customer].failure = Some(error);
        }
        ensure!(self.has_customers(), "every story has failed");
        Ok(())
    }

    /// As [`Shop::blame`], for a check of this debt that may have needed exemptions.
    pub fn note_verdict(&mut self, debt: usize, verdict: Result<Vec<Exemption>>) -> Result<()> {
        let customer = self.debts[debt].customer;
        let needed = verdict.iter().flatten().map(|exemption| (debt, *exemption));
        self.customers[customer].exemptions.extend(needed);
        self.blame(customer, verdict.map(drop))
    }

    /// As [`Shop::blame`], for a check whose failure is only a nuisance.
    pub fn note_nuisance(
        &mut self,
        debt: usize,
        kind: Nuisance,
        verdict: Result<()>,
    ) -> Result<()> {
        let customer = self.debts[debt].customer;
        match verdict {
            Err(error) if self.tolerates_nuisances => {
                self.customers[customer]
                    .nuisances
                    .entry(kind)
                    .or_insert(error);
                Ok(())
            }
            verdict => self.blame(customer, verdict),
        }
    }

    /// Whether a story has not failed.
    pub fn has_customers(&self) -> bool {
        self.customers
            .iter()
            .any(|customer| customer.failure.is_none())
    }

    /// The customer of the invoice that the error names, or else the only one.
    pub fn customer_named_by(&self, error: &anyhow::Error) -> Option<usize> {
        let invoice = error
            .downcast_ref::<BrokenProperty>()
            .and_then(|broken| broken.invoice.as_ref());
        let debt = invoice.and_then(|invoice| self.debt_of(invoice));
        let only = (self.customers.len() == 1).then_some(0);
        debt.map(|debt| self.debts[debt].customer).or(only)
    }

    pub fn customer_of(&self, debt: usize) -> &Customer {
        &self.customers[self.debts[debt].customer]
    }

    /// The debts of the stories that have not failed.
    pub fn live_debts(&self) -> Vec<usize> {
        let is_live = |debt: &usize| self.customer_of(*debt).failure.is_none();
        (0..self.debts.len()).filter(is_live).collect()
    }

    pub fn debt_of(&self, invoice: &str) -> Option<usize> {
        self.debts_by_id.get(invoice).copied()
    }

    /// The audit records about the debts of this debt's customer.
    pub fn records_of(&self, debt: usize) -> &[SeenRecord] {
        &self.customer_of(debt).records
    }

    /// Whether the ledger has a statement of the debt.
    pub fn is_stated(&self, debt: usize) -> bool {
        is_stated(self.records_of(debt), &self.debts[debt].id)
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
        match self.storage {
            InvoiceStorage::TwoSellers => 1..=2,
            _ => 1..=1,
        }
    }

    /// The table, if the debt is one of its rows.
    pub fn table_of(&self, debt: usize) -> Option<&Table> {
        self.table
            .as_ref()
            .filter(|_| self.debts[debt].way == Way::Row)
    }

    /// Whether the debt is a row, and `billing.toml` has no query `total`.
    pub fn lacks_total(&self, debt: usize) -> bool {
        self.table_of(debt).is_some_and(|table| !table.has_total())
    }

    /// The open amount of the debt's row in the shop's table. `None`: the debt is not from the
    /// table.
    pub fn row_open(&self, debt: usize) -> Result<Option<u64>> {
        let table = self.table_of(debt);
        table
            .map(|table| table.open(&self.debts[debt].id))
            .transpose()
    }

    /// What the debt's row should count of this payment or transfer: [`Debt::net_amount_of`]. The
    /// table ignores refunds, until a loss makes a refunded overpayment owed again.
    pub fn amount_to_book(&self, nth: usize, id: &str) -> u64 {
        let debt = &self.debts[nth];
        let net = debt.net_amount_of(id, &self.payments);
        let truth = self.standing(nth);
        if truth.missing() > truth.unpaid() {
            net.saturating_sub(debt.excess_refunded_from(id, &self.payments))
        } else {
            net
        }
    }

    /// Books this payment or bank transfer in the shop's table, with the amount of
    /// [`Shop::amount_to_book`]. Returns false if the table had that amount already.
    pub fn book(&mut self, debt: usize, reference: &str) -> Result<bool> {
        let amount = self.amount_to_book(debt, reference);
        let debt = &mut self.debts[debt];
        let id = &debt.id;
        self.world
            .note(format_args!("the shop books {reference} on {id}: {amount}"));
        debt.booked.insert(reference.to_owned());
        let table = self.table.as_mut().context("no table")?;
        table.book(id, debt.text_in_table(reference), amount)
    }

    /// If the table has a payment or transfer under another text, gives it billingd's id instead.
    pub fn list_under_id(&mut self, nth: usize, id: &str) -> Result<()> {
        let debt = &mut self.debts[nth];
        let text = debt.text_in_table(id).to_owned();
        if debt.other_texts.remove(&text).is_some() {
            let table = self.table.as_mut().context("no table")?;
            table.book(&debt.id, &text, 0)?;
            self.book(nth, id)?;
        }
        Ok(())
    }

    /// The payments and transfers that the debt's row has booked, by their ids, each with its
    /// amount in the table. Empty: the debt is not from the table.
    pub fn bookings(&self, nth: usize) -> Result<Vec<(String, u64)>> {
        let debt = &self.debts[nth];
        let bookings = self.table_of(nth).map(|table| table.bookings(&debt.id));
        Ok(bookings
            .transpose()?
            .into_iter()
            .flatten()
            .map(|(text, amount)| (debt.id_of(&text).to_owned(), amount))
            .collect())
    }

    /// Queues an operator's request about the debt's invoice.
    pub fn ask(&mut self, debt: usize, request: Request) {
        self.operator.ask(&self.debts[debt], request);
    }

    /// The key with which `billingctl charge resolve` names an attempt of the debt's invoice: its
    /// newest, or else its first.
    pub fn newest_key(&self, debt: usize) -> Result<String> {
        let id = &self.debts[debt].id;
        let newest = self
            .records_of(debt)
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
        self.debts[debt].standing(&self.payments, self.records_of(debt))
    }

    /// Creates a debt for a new payer with this payment method, and calls [`Shop::publish`] for it.
    /// Returns its index, with which [`Shop::state`] then sends it.
    pub fn bill(&mut self, customer: usize, method: Method, bill: &NextBill) -> Result<usize> {
        let way = match self.storage {
            InvoiceStorage::Files => Way::File,
            InvoiceStorage::Api | InvoiceStorage::ApiWithOwnRetries => Way::Api,
            InvoiceStorage::TableAndApi if bill.is_second => Way::Api,
            _ => Way::Row,
        };
        let name = format!("buyer-{}", self.debts.len() + 1);
        let at_provider = id_at_provider(&name);
        self.world.provider.add_customer(&at_provider)?;
        let payer = Payer {
            provider_customer: Some(at_provider.clone()),
            payment_method: self.methods.save(&self.world.provider, method)?,
        };
        let statement = Statement {
            customer: if way == Way::Api { at_provider } else { name },
            amount: bill.total,
        };
        let id = self.next_id(bill.has_odd_id);
        let mut debt = Debt::new(id, customer, way, statement, payer);
        if bill.is_second {
            debt.seller = *self.sellers().end();
        }
        debt.due_s = self.now_s();
        if way != Way::Api {
            debt.due_s += bill.due_in.as_secs();
        }
        debt.undisturbed = method == Method::Visa;
        debt.only_method_changed = true;
        self.add(debt)
    }

    /// As [`Shop::bill`], for the payer of the debt `first`. The new debt is due now.
    pub fn bill_again(&mut self, first: usize, total: u64) -> Result<usize> {
        let id = self.next_id(false);
        let second = self.debts.len();
        let old = &mut self.debts[first];
        old.sibling = Some(second);
        old.disturb();
        let statement = Statement {
            amount: total,
            ..old.statement().clone()
        };
        let mut debt = Debt::new(id, old.customer, old.way, statement, old.payer.clone());
        debt.seller = old.seller;
        debt.methods.clone_from(&old.methods);
        debt.sibling = Some(first);
        debt.due_s = self.now_s();
        self.add(debt)
    }

    fn next_id(&self, is_odd: bool) -> String {
        let number = self.debts.len() + 1;
        if is_odd {
            format!("Nº 2026/{number}")
        } else {
            format!("inv-{number}")
        }
    }

    fn add(&mut self, debt: Debt) -> Result<usize> {
        self.world.note(format_args!(
            "the shop bills {} in story {}: {}, {}, {:?}",
            debt.id,
            debt.customer,
            debt.total,
            self.methods.describe(&debt.payer.payment_method),
            debt.way
        ));
        let new = self.debts.len();
        self.debts_by_id.insert(debt.id.clone(), new);
        self.customers[debt.customer].debts.push(new);
        self.debts.push(debt);
        self.publish(new)?;
        self.note_debts(self.debts[new].customer);
        Ok(new)
    }

    /// The correct time in unix seconds.
    pub fn now_s(&self) -> u64 {
        self.world.true_wall_ms() / 1_000
    }

    /// As [`Shop::state`], but an application makes its call later. Until then billingd lacks the
    /// debt, so the story is not ordinary.
    pub fn state_without_call(&mut self, nth: usize) -> Result<()> {
        match self.debts[nth].way {
            Way::Api => {
                self.customers[self.debts[nth].customer].is_ordinary = false;
                Ok(())
            }
            Way::File | Way::Row => self.state(nth),
        }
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

    /// Writes the debt's row. If the debt is not from the table, the workers get a new list of
    /// payers instead, before time goes on.
    pub fn publish(&mut self, debt: usize) -> Result<()> {
        match (&mut self.table, &self.debts[debt]) {
            (Some(table), debt) if debt.way == Way::Row => table.publish(debt),
            _ => {
                self.workers.has_old_payers = true;
                Ok(())
            }
        }
    }

    /// The source files with which `program` reads this seller's rows. `None`: the shop has no
    /// table.
    pub fn source(&self, program: &str, seller: u64) -> Option<SourceFiles> {
        Some(self.table.as_ref()?.source(program, seller))
    }

    /// Restores the table's backup. False: there is none.
    pub fn restore_database(&mut self) -> Result<bool> {
        let restored = self.table.as_mut().map(Table::restore).transpose()?;
        if restored != Some(true) {
            return Ok(false);
        }
        self.count("RestoreDatabase", 1);
        self.was_table_restored = true;
        self.note_restore();
        Ok(true)
    }

    /// Notes that no story is ordinary any more, and which rows may need an operator.
    ///
    /// If the database has lost a payment, billingd recognizes its row only by the due date. It
    /// lacks that date if the ledger was restored too, and distrusts one that is the very second of
    /// the charge, because `now()` in a query looks the same.
    pub fn note_restore(&mut self) {
        for customer in &mut self.customers {
            customer.is_ordinary = false;
        }
        if self.was_table_restored {
            for debt in &mut self.debts {
                let is_charged_at_once = self
                    .payments
                    .of(&debt.id)
                    .any(|payment| payment.ours && payment.created_s == debt.due_s);
                if is_charged_at_once || self.lost.contains(&debt.id) {
                    debt.disturb();
                }
            }
        }
    }

    /// Reads each debt's balance from the ledger. `None`: the ledger does not have that invoice.
    pub fn read_invoices(&mut self) -> Result<Vec<Option<v1::InvoiceBalance>>> {
        let invoices = self.debts.iter().map(|debt| debt.id.clone()).collect();
        let job = self
            .world
            .start_as_operator(|client| operator::read(client, invoices))?;
        self.done("the invoices are read", job)
    }
}
