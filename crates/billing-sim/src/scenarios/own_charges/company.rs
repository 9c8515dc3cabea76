//! What the instances, the operator and the judge share: the company's invoices, and the truth
//! about its requests to the provider. Knows nothing of the ledger's state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::machines::provider::ProviderMachine;
use crate::profile::{CUSTOMERS, Provider};
use crate::random::SeededRandom;
use crate::record::RunRecord;
use crate::world::World;

pub const SEND_WINDOW: Duration = Duration::from_secs(3);
/// Covers the slowest network (0.9 s), the slowest provider (3 s) and a late completion (3.1 s).
pub const IN_FLIGHT: Duration = Duration::from_secs(8);

/// The parts of a run, in order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Faults occur, and the questions about half of the invoices are answered.
    Faults,
    /// The faults are over, and no question is answered.
    NoAnswers,
    /// All questions are answered.
    Answers,
}

/// Who looks up an attempt whose outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Answerer {
    Application,
    Operator,
}

/// An invoice in the company's own records.
#[derive(Clone)]
pub struct Debt {
    pub id: String,
    pub amount: u64,
    pub customer: &'static str,
    pub method: &'static str,
    answerer: Answerer,
    is_answered_during_faults: bool,
}

impl Debt {
    /// Whether the provider accepts the customer's card while it has no fault.
    pub fn is_payable(&self) -> bool {
        !self.method.contains("Declined")
    }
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

/// The events that the runs must contain, because a run without them proves little.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    KilledAfterChargeWithKeys,
    KilledAfterChargeWithoutKeys,
    PermissionFromRepeatedBegin,
    PermissionUnderAcquiredLease,
    ContinuedWithKey,
    SentAfterWindow,
    LateReport,
    UnknownAfterNotCharged,
    FunctionFailed,
    FunctionPanicked,
    FunctionCancelled,
    NotSent,
    Declined,
    ListedAfterFaults,
    ApplicationFoundCharge,
    ApplicationFoundNothing,
    OperatorFoundCharge,
    OperatorFoundNothing,
}

impl Event {
    const ALL: [Event; 18] = [
        Event::KilledAfterChargeWithKeys,
        Event::KilledAfterChargeWithoutKeys,
        Event::PermissionFromRepeatedBegin,
        Event::PermissionUnderAcquiredLease,
        Event::ContinuedWithKey,
        Event::SentAfterWindow,
        Event::LateReport,
        Event::UnknownAfterNotCharged,
        Event::FunctionFailed,
        Event::FunctionPanicked,
        Event::FunctionCancelled,
        Event::NotSent,
        Event::Declined,
        Event::ListedAfterFaults,
        Event::ApplicationFoundCharge,
        Event::ApplicationFoundNothing,
        Event::OperatorFoundCharge,
        Event::OperatorFoundNothing,
    ];
}

/// One call of the application's charge function, in true time.
#[derive(Clone)]
pub struct FunctionCall {
    pub invoice: String,
    key: String,
    pub token: u64,
    pub entered_at: Duration,
    /// None: the function still runs, so it may still send.
    pub ended_at: Option<Duration>,
}

pub struct Company {
    /// The provider honours idempotency keys.
    pub has_keys: bool,
    provider: Arc<ProviderMachine>,
    record: RunRecord,
    state: Mutex<State>,
}

struct State {
    phase: Phase,
    debts: Vec<Debt>,
    calls: Vec<FunctionCall>,
    /// With the name of the instance.
    mishaps: Vec<(String, Mishap)>,
    counts: BTreeMap<Event, u64>,
}

impl Company {
    pub fn new(world: &World) -> Company {
        Company {
            has_keys: world.settings.provider != Provider::Nothing,
            provider: world.provider.clone(),
            record: world.record.clone(),
            state: Mutex::new(State {
                phase: Phase::Faults,
                debts: Vec::new(),
                calls: Vec::new(),
                mishaps: Vec::new(),
                counts: Event::ALL.map(|event| (event, 0)).into(),
            }),
        }
    }

    pub fn phase(&self) -> Phase {
        self.state.lock().phase
    }

    pub fn set_phase(&self, phase: Phase) {
        self.state.lock().phase = phase;
    }

    /// Adds an invoice. Most customers have a card that works, and none pays by bank debit.
    pub fn issue_invoice(&self, random: &SeededRandom) -> Debt {
        let cards = if random.below(3) == 0 { 5 } else { 3 };
        let (customer, method) = random.one_of(&CUSTOMERS[..cards]);
        let mut state = self.state.lock();
        let number = state.debts.len() as u64 + 1;
        let debt = Debt {
            // With a fixed width, no key is a part of another one.
            id: format!("inv-{number:03}"),
            amount: 100 + number,
            customer,
            method,
            answerer: random.one_of(&[Answerer::Application, Answerer::Operator]),
            is_answered_during_faults: random.below(2) == 0,
        };
        state.debts.push(debt.clone());
        debt
    }

    /// All invoices so far, the oldest first.
    pub fn debts(&self) -> Vec<Debt> {
        self.state.lock().debts.clone()
    }

    /// Notes that the charge function runs until the result is dropped.
    pub fn enter_function(&self, debt: &Debt, key: &str, token: u64) -> RunningFunction<'_> {
        let mut state = self.state.lock();
        state.calls.push(FunctionCall {
            invoice: debt.id.clone(),
            key: key.to_owned(),
            token,
            entered_at: self.record.now(),
            ended_at: None,
        });
        RunningFunction {
            company: self,
            position: state.calls.len() - 1,
        }
    }

    pub fn calls(&self) -> Vec<FunctionCall> {
        self.state.lock().calls.clone()
    }

    /// Whether `who` answers the questions about this invoice now.
    pub fn is_answered_by(&self, who: Answerer, debt: &Debt) -> bool {
        let is_time = match self.phase() {
            Phase::Faults => debt.is_answered_during_faults,
            Phase::NoAnswers => false,
            Phase::Answers => true,
        };
        is_time && debt.answerer == who
    }

    /// Looks the attempt up in the provider's books. `wait_ms` is the ledger's wait for a look-up.
    ///
    /// Without a payment, it returns None until that wait is over, and every charge function for the
    /// invoice has been stopped for the time in flight. Those are the manual's conditions.
    pub fn look_up(&self, debt: &Debt, key: &str, wait_ms: u64) -> Option<Finding> {
        let charge = self.provider.books().charge_of(&debt.id);
        let now = self.record.now();
        let state = self.state.lock();
        // The books name no keys. With true answers, only the newest attempt can have charged.
        let newest = state.calls.iter().rfind(|call| call.invoice == debt.id);
        if let Some(charge) = charge.filter(|_| newest.is_some_and(|call| call.key == key)) {
            return Some(Finding::Charged(charge.id));
        }
        let have_stopped = state
            .calls
            .iter()
            .filter(|call| call.invoice == debt.id)
            .all(|call| call.ended_at.is_some_and(|at| at + IN_FLIGHT <= now));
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

    /// Counts the event, and adds it to the trace.
    pub fn count(&self, event: Event, invoice: &str) {
        *self.state.lock().counts.entry(event).or_default() += 1;
        self.record.note(format_args!("{invoice}: {event:?}"));
    }

    /// Adds all counts to the trace, where `tests/smoke.rs` reads them.
    pub fn note_counts(&self) {
        for (event, count) in &self.state.lock().counts {
            self.record.note(format_args!("counted {event:?}: {count}"));
        }
    }
}

/// Notes the end of a charge function, also after a cancellation, a panic or a kill.
pub struct RunningFunction<'a> {
    company: &'a Company,
    position: usize,
}

impl Drop for RunningFunction<'_> {
    fn drop(&mut self) {
        let now = self.company.record.now();
        self.company.state.lock().calls[self.position].ended_at = Some(now);
    }
}
