//! What the instances, the operator and the judge share: the company's invoices, and the truth
//! about its charge functions. Knows nothing of the ledger's state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use billing_client::{OwnCharge, Permission};
use parking_lot::Mutex;

use super::books::Status;
use super::debt::{Answerer, Change, Debt, FEE};
use super::events::{Event, Events};
use super::provider::{ARRIVAL_MAX, Provider};
use super::setup::Setup;
use crate::record::RunRecord;
use crate::world::World;

/// The parts of a run, in order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Faults occur, and the unknown outcomes of half of the invoices are answered.
    Faults,
    /// The faults are over, and no question is answered.
    NoAnswers,
    /// All questions are answered.
    Answers,
}

/// A true answer about an attempt whose outcome is unknown.
pub enum Finding {
    /// With the provider's id of the payment.
    Charged(String),
    NotCharged,
}

/// A fault that an instance asks for, so that it happens in the middle of a charge.
pub enum Mishap {
    Killed,
    Stopped,
}

/// One call of the application's charge function, in true time.
#[derive(Clone)]
pub struct FunctionCall {
    pub invoice: String,
    pub key: String,
    pub reference: String,
    pub token: u64,
    pub amount: u64,
    pub is_continued: bool,
    pub setup: Setup,
    /// When the instance called the block, which was before its Begin.
    pub asked_at: Duration,
    pub entered_at: Duration,
    /// None: the function or a task that it has started still runs, so it may still send.
    pub ended_at: Option<Duration>,
    /// When the ledger has confirmed a report which says that the request is over.
    pub reported_at: Option<Duration>,
}

pub struct Company {
    pub provider: Provider,
    pub events: Events,
    record: RunRecord,
    state: Mutex<State>,
}

struct State {
    phase: Phase,
    /// For a restore, the instances are stopped, and no person answers questions.
    is_stopped: bool,
    is_restored: bool,
    debts: Vec<Debt>,
    calls: Vec<FunctionCall>,
    /// With the name of the instance.
    mishaps: Vec<(String, Mishap)>,
    /// By invoice: how often a webhook or the operator may have changed it.
    changes: BTreeMap<String, u64>,
    issued_at: BTreeMap<String, Duration>,
    /// By invoice: when the ledger first confirmed its fee or its cancellation.
    told_at: BTreeMap<String, Duration>,
    /// By invoice: when the ledger confirmed a credit note for its fee.
    waived_at: BTreeMap<String, Duration>,
}

impl Company {
    pub fn new(world: &World) -> Company {
        let events = Events::new(world.record.clone());
        Company {
            provider: Provider::new(world.seed, world.record.clone(), events.clone()),
            events,
            record: world.record.clone(),
            state: Mutex::new(State {
                phase: Phase::Faults,
                is_stopped: false,
                is_restored: false,
                debts: Vec::new(),
                calls: Vec::new(),
                mishaps: Vec::new(),
                changes: BTreeMap::new(),
                issued_at: BTreeMap::new(),
                told_at: BTreeMap::new(),
                waived_at: BTreeMap::new(),
            }),
        }
    }

    pub fn phase(&self) -> Phase {
        self.state.lock().phase
    }

    pub fn set_phase(&self, phase: Phase) {
        self.state.lock().phase = phase;
    }

    pub fn is_stopped(&self) -> bool {
        self.state.lock().is_stopped
    }

    /// While this is set, no new process of an instance begins its work.
    pub fn set_stopped(&self, is_stopped: bool) {
        self.state.lock().is_stopped = is_stopped;
        self.note(format_args!("the application is stopped: {is_stopped}"));
    }

    /// Issues the invoice that `draw` returns for the next number.
    pub fn issue_invoice(&self, draw: impl FnOnce(u64) -> Debt) -> Debt {
        let mut state = self.state.lock();
        let debt = draw(state.debts.len() as u64 + 1);
        self.record.note(format_args!("issued: {debt:?}"));
        self.provider.open_account(&debt);
        state.issued_at.insert(debt.id.clone(), self.record.now());
        state.debts.push(debt.clone());
        debt
    }

    /// The invoices after the first `known` ones, the oldest first.
    pub fn debts_after(&self, known: usize) -> Vec<Debt> {
        self.state.lock().debts[known..].to_vec()
    }

    pub fn debt(&self, id: &str) -> Option<Debt> {
        let state = self.state.lock();
        state.debts.iter().find(|debt| debt.id == id).cloned()
    }

    /// All invoices so far, the oldest first.
    pub fn debts(&self) -> Vec<Debt> {
        self.debts_after(0)
    }

    /// Lets the instances' jobs look at the invoice again, even if they know it as paid.
    pub fn note_change(&self, invoice: &str) {
        let mut state = self.state.lock();
        *state.changes.entry(invoice.to_owned()).or_default() += 1;
    }

    pub fn changes(&self, debt: &Debt) -> u64 {
        let state = self.state.lock();
        state.changes.get(&debt.id).copied().unwrap_or(0)
    }

    /// Whether the invoice was issued at least this long ago.
    pub fn is_older(&self, debt: &Debt, age: Duration) -> bool {
        self.state.lock().issued_at[&debt.id] + age <= self.record.now()
    }

    /// Whether the invoice has its fee by now.
    pub fn has_fee(&self, debt: &Debt) -> bool {
        matches!(debt.change, Some(Change::Fee(after)) if self.is_older(debt, after))
    }

    /// What an instance with this setup passes to the client. `has_fee`: it has read the invoice
    /// with its fee.
    pub fn charge_of(&self, debt: &Debt, setup: &Setup, has_fee: bool) -> OwnCharge {
        let total = debt.total(has_fee);
        let mut charge = setup.charge(&debt.id, total);
        if let Some(version) = debt.version(has_fee) {
            charge = charge.version(version);
        }
        if debt.states_limit {
            charge.at_most_minor(total.cast_signed())
        } else if has_fee {
            charge.amount_minor(self.owed_with_fee(debt, self.record.now()).cast_signed())
        } else {
            charge
        }
    }

    /// Notes that the ledger has confirmed a credit note for the invoice's fee.
    pub fn note_fee_waived(&self, debt: &Debt) {
        let mut state = self.state.lock();
        state.waived_at.insert(debt.id.clone(), self.record.now());
    }

    /// Whether the company has given a credit note for the invoice's fee.
    pub fn is_fee_waived(&self, debt: &Debt) -> bool {
        self.state.lock().waived_at.contains_key(&debt.id)
    }

    /// Notes that the ledger has been restored from a backup.
    pub fn note_restored(&self) {
        self.state.lock().is_restored = true;
    }

    pub fn is_restored(&self) -> bool {
        self.state.lock().is_restored
    }

    /// What version 2 of the invoice asks for at this time.
    pub fn owed_with_fee(&self, debt: &Debt, time: Duration) -> u64 {
        match self.state.lock().waived_at.get(&debt.id) {
            Some(waived_at) if *waived_at <= time => debt.amount,
            _ => debt.amount + FEE,
        }
    }

    /// Notes that the ledger has confirmed the invoice's fee or its cancellation.
    pub fn note_told(&self, debt: &Debt) {
        let mut state = self.state.lock();
        let told_at = state.told_at.entry(debt.id.clone());
        told_at.or_insert(self.record.now());
    }

    pub fn told_at(&self, debt: &Debt) -> Option<Duration> {
        self.state.lock().told_at.get(&debt.id).copied()
    }

    /// Whether the ledger has confirmed the invoice's cancellation.
    pub fn is_cancelled(&self, debt: &Debt) -> bool {
        matches!(debt.change, Some(Change::Cancellation(_))) && self.told_at(debt).is_some()
    }

    /// Notes that the charge function runs until the result is dropped.
    pub fn enter_function(
        self: &Arc<Company>,
        debt: &Debt,
        setup: &Setup,
        permission: &Permission,
        asked_at: Duration,
    ) -> RunningFunction {
        let mut state = self.state.lock();
        state.calls.push(FunctionCall {
            invoice: debt.id.clone(),
            key: permission.key().to_owned(),
            reference: permission.reference().to_owned(),
            token: permission.token().0,
            amount: permission.amount_minor().cast_unsigned(),
            is_continued: permission.is_continued(),
            setup: *setup,
            asked_at,
            entered_at: self.record.now(),
            ended_at: None,
            reported_at: None,
        });
        RunningFunction {
            company: self.clone(),
            position: state.calls.len() - 1,
        }
    }

    /// Notes that the ledger has confirmed that the request with this token is over.
    pub fn note_reported(&self, token: u64) {
        let mut state = self.state.lock();
        if let Some(call) = state.calls.iter_mut().find(|call| call.token == token) {
            call.reported_at = Some(self.record.now());
        }
    }

    pub fn calls(&self) -> Vec<FunctionCall> {
        self.state.lock().calls.clone()
    }

    /// Whether a charge function has had a permission with this key or reference.
    pub fn was_permitted(&self, name: &str) -> bool {
        let state = self.state.lock();
        let mut calls = state.calls.iter();
        calls.any(|call| call.key == name || call.reference == name)
    }

    /// Whether the ledger has the invoice's fee, no charge function runs for it, and the provider has
    /// nothing left to do.
    pub fn is_quiet(&self, debt: &Debt) -> bool {
        let has_fee_to_tell =
            matches!(debt.change, Some(Change::Fee(_))) && self.told_at(debt).is_none();
        !has_fee_to_tell
            && self.have_functions_ended(debt, Duration::ZERO)
            && self.provider.is_quiet(debt)
    }

    fn have_functions_ended(&self, debt: &Debt, ago: Duration) -> bool {
        let now = self.record.now();
        self.state
            .lock()
            .calls
            .iter()
            .filter(|call| call.invoice == debt.id)
            .all(|call| call.ended_at.is_some_and(|at| at + ago <= now))
    }

    /// Whether `who` answers the questions about this invoice's attempts now.
    pub fn is_answered_by(&self, who: Answerer, debt: &Debt) -> bool {
        let is_time = match self.phase() {
            Phase::Faults => debt.is_answered_during_faults,
            Phase::NoAnswers => false,
            Phase::Answers => true,
        };
        is_time && debt.answerer == who
    }

    /// Looks the attempt up in the provider's books, as a person does. `wait_ms` is the ledger's
    /// wait for that. Returns None while a payment is pending or in dispute.
    ///
    /// Without a payment, it returns None until that wait is over, and every charge function for the
    /// invoice has been stopped for the time in flight. Those are the manual's conditions.
    pub fn look_up(&self, debt: &Debt, key: &str, wait_ms: u64) -> Option<Finding> {
        let books = self.provider.books(debt);
        let payments = books.payments().iter();
        for payment in payments.filter(|payment| payment.request.key == key) {
            match payment.status() {
                Status::Succeeded | Status::Refunded(_) | Status::Won | Status::RefundFailed => {
                    return Some(Finding::Charged(payment.id.clone()));
                }
                Status::Pending | Status::WillRetry => return None,
                Status::Returned if self.provider.is_undecided(payment) => return None,
                Status::Failed | Status::FailedForGood | Status::Returned => {}
            }
        }
        let have_stopped = self.have_functions_ended(debt, ARRIVAL_MAX);
        (wait_ms == 0 && have_stopped).then_some(Finding::NotCharged)
    }

    /// Asks the driver to bring this fault on the instance before its next step.
    pub fn ask_for(&self, instance: &str, mishap: Mishap) {
        let mut state = self.state.lock();
        state.mishaps.push((instance.to_owned(), mishap));
    }

    pub fn take_mishaps(&self) -> Vec<(String, Mishap)> {
        std::mem::take(&mut self.state.lock().mishaps)
    }

    /// Adds a line to the trace.
    pub fn note(&self, line: std::fmt::Arguments<'_>) {
        self.record.note(line);
    }

    pub fn count(&self, event: Event, debt: &Debt) {
        self.events.count(event, &debt.id);
    }
}

/// Notes the end of a charge function, also after a cancellation, a panic or a kill.
pub struct RunningFunction {
    company: Arc<Company>,
    position: usize,
}

impl Drop for RunningFunction {
    fn drop(&mut self) {
        let now = self.company.record.now();
        self.company.state.lock().calls[self.position].ended_at = Some(now);
    }
}
