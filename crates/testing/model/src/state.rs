//! The state of a search: one invoice's ledger record, the workers, requests on their way, and the
//! provider's memory and books. Holds no rules.
//!
//! States that differ only in the order of workers or in the numbers of objects have the same hash,
//! so the search visits one of them.
//!
//! An *object* is a PaymentIntent. A *closing* attempt was declined without proof that the decline
//! is final. `not_after` is an attempt's deadline for sending, and `in_flight_max` the longest time
//! that a request can take.

use std::hash::{Hash, Hasher};

pub const WORKERS: usize = 3;
/// Attempts that one ledger may open.
pub const NUMBERS: usize = 2;
/// Attempts opened in all: a restored ledger may open numbers 1 and 2 again. An *opening* is an
/// index into these.
pub const OPENINGS: usize = 2 * NUMBERS;
pub const OBJECTS: usize = 3;
pub const ABANDONED_MAX: usize = 3;

/// No opening, no object.
pub const NONE: u8 = u8::MAX;

/// How much true time has passed for one opening.
pub mod stage {
    /// Before `not_after`: the gate may send.
    pub const OPEN: u8 = 0;
    /// `not_after` has passed. Requests sent before may still arrive.
    pub const CLOSED: u8 = 1;
    /// `not_after` + `in_flight_max` has passed. Every request sent in time has arrived, or never
    /// will.
    pub const DRAINED: u8 = 2;
}

/// What a worker and its gate are doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Activity {
    #[default]
    Idle,
    /// Holds a lease. Has not begun a charge, or restarted and forgot it.
    Leased,
    /// Has the idempotency key. May create an object or send the charge.
    Begun,
    /// Has created an object, and not attached it yet.
    Created,
    /// Waits for the provider's answer.
    Waiting,
    /// The provider declined.
    HeardNo,
    /// Stopped waiting, or got an unclear answer.
    Doubt,
    /// Looked the charge up and found nothing.
    SawNothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Worker {
    pub activity: Activity,
    /// Its token is the current one.
    pub current: bool,
    /// The opening that it works on.
    pub opening: u8,
    /// This worker opened the attempt.
    pub opened: bool,
    /// BeginCharge answered that no other gate has taken the attempt over.
    pub sole_sender: bool,
    pub sends: u8,
    /// BeginCharge answered with a send window that ends after `not_after`.
    pub window_wrong: bool,
    /// Its request may arrive later than `in_flight_max`.
    pub late: bool,
    /// The object that it would confirm.
    pub object: u8,
}

impl Default for Worker {
    fn default() -> Self {
        Self {
            activity: Activity::Idle,
            current: false,
            opening: NONE,
            opened: false,
            sole_sender: false,
            sends: 0,
            window_wrong: false,
            late: false,
            object: NONE,
        }
    }
}

/// A request whose sender has stopped waiting. It may still arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SentRequest {
    pub opening: u8,
    pub object: u8,
    pub late: bool,
}

impl SentRequest {
    /// An empty slot in the list of abandoned requests.
    pub const GONE: Self = Self {
        opening: NONE,
        object: NONE,
        late: false,
    };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum InvoicePhase {
    /// PENDING, PROCESSING, CHARGING or IN_DOUBT, depending on lease and attempt.
    Ready,
    Paid,
    Review,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Attempt {
    Unused,
    Open,
    Closing,
    /// Declined or cancelled, with evidence.
    Dead,
    Settled,
}

/// The ledger's record of the invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ledger {
    pub phase: InvoicePhase,
    pub attempts: [Attempt; NUMBERS],
    /// The opening behind each attempt number.
    pub openings: [u8; NUMBERS],
    /// Another gate has taken over the open attempt.
    pub taken_over: bool,
    pub leased: bool,
    /// The lease was granted after the attempt's `not_after` + `in_flight_max`.
    pub granted_after_drain: bool,
    /// The open attempt's stage in ClusterTime; never ahead of true time.
    pub cluster_stage: u8,
    pub object: u8,
    /// The ledger knows that the recorded object is cancelled.
    pub cancelled: bool,
    /// The keys with a recorded charge, as bits.
    pub recorded: u8,
    /// BeginCharge is refused until AllowCharges.
    pub charges_closed: bool,
}

impl Ledger {
    /// The numbers, from 0, of all attempts that are open or closing.
    pub fn live_all(&self) -> impl Iterator<Item = usize> + '_ {
        (0..NUMBERS)
            .filter(|number| matches!(self.attempts[*number], Attempt::Open | Attempt::Closing))
    }

    /// The attempt that is open or closing. If a missing rule allows two, the newest.
    pub fn live(&self) -> Option<usize> {
        self.live_all().last()
    }

    /// The next attempt number, or `None` at the bound.
    pub fn next(&self) -> Option<usize> {
        let used = (0..NUMBERS)
            .rev()
            .find(|number| self.attempts[*number] != Attempt::Unused);
        let next = used.map_or(0, |number| number + 1);
        (next < NUMBERS).then_some(next)
    }

    /// The recorded object (PaymentIntent), unless the ledger knows that it is cancelled.
    pub fn standing_object(&self) -> Option<u8> {
        (self.object != NONE && !self.cancelled).then_some(self.object)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Object {
    Absent,
    Confirmable,
    Succeeded,
    Cancelled,
}

/// The provider's stored answer for an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyMemory {
    Nothing,
    /// Charged. Holds the opening that used the key first.
    Yes(u8),
    No(u8),
    /// Status 500, whether or not the request is carried out.
    Error(u8),
}

impl KeyMemory {
    /// The opening whose request got the stored answer.
    pub fn first_opening(self) -> Option<u8> {
        match self {
            Self::Nothing => None,
            Self::Yes(first) | Self::No(first) | Self::Error(first) => Some(first),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProtocolState {
    pub ledger: Ledger,
    pub backup: Option<Ledger>,
    pub restored: bool,
    pub stages: [u8; OPENINGS],
    pub workers: [Worker; WORKERS],
    /// Sorted.
    pub abandoned: [SentRequest; ABANDONED_MAX],
    /// By key.
    pub memory: [KeyMemory; OPENINGS],
    /// By key: the object that a create request made.
    pub creates: [u8; OPENINGS],
    /// The keys under which a create request gets a stored status 500, as bits.
    pub creates_failed: u8,
    pub objects: [Object; OBJECTS],
    /// The keys under which the customer was charged, as bits.
    pub charged: u8,
    /// How many times the customer was charged.
    pub charges: u8,
    /// The opening for which an operator found no charge, and has not reported that yet.
    pub operator_saw_nothing_for: u8,
}

impl Default for ProtocolState {
    fn default() -> Self {
        Self {
            ledger: Ledger {
                phase: InvoicePhase::Ready,
                attempts: [Attempt::Unused; NUMBERS],
                openings: [0, 1],
                taken_over: false,
                leased: false,
                granted_after_drain: false,
                cluster_stage: stage::OPEN,
                object: NONE,
                cancelled: false,
                recorded: 0,
                charges_closed: false,
            },
            backup: None,
            restored: false,
            stages: [stage::DRAINED; OPENINGS],
            workers: [Worker::default(); WORKERS],
            abandoned: [SentRequest::GONE; ABANDONED_MAX],
            memory: [KeyMemory::Nothing; OPENINGS],
            creates: [NONE; OPENINGS],
            creates_failed: 0,
            objects: [Object::Absent; OBJECTS],
            charged: 0,
            charges: 0,
            operator_saw_nothing_for: NONE,
        }
    }
}

impl ProtocolState {
    /// The opening of the attempt that is open or closing.
    pub fn live_opening(&self) -> Option<usize> {
        self.ledger
            .live()
            .map(|number| usize::from(self.ledger.openings[number]))
    }
}

impl Hash for ProtocolState {
    /// Hashes the state with its workers sorted and its objects renumbered. No rule depends on
    /// which worker or object it is.
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let same = self.with_canonical_names();
        same.workers.hash(hasher);
        (
            same.ledger,
            same.backup,
            same.restored,
            same.stages,
            same.abandoned,
        )
            .hash(hasher);
        (same.memory, same.creates, same.creates_failed, same.objects).hash(hasher);
        (same.charged, same.charges, same.operator_saw_nothing_for).hash(hasher);
    }
}

impl ProtocolState {
    /// The same state with sorted workers and renumbered objects.
    #[must_use]
    pub fn with_canonical_names(&self) -> Self {
        let mut same = *self;
        if self.objects != [Object::Absent; OBJECTS] {
            same.rename_objects();
        }
        same.workers.sort_unstable();
        same.abandoned.sort_unstable();
        same
    }

    /// Numbers the objects in the order in which ledger, backup and create keys mention them.
    fn rename_objects(&mut self) {
        let backup = self.backup.map_or(NONE, |backup| backup.object);
        let all = [self.ledger.object, backup]
            .into_iter()
            .chain(self.creates)
            .chain(0..OBJECTS as u8)
            .filter(|object| *object != NONE);
        let mut names = [NONE; OBJECTS];
        let mut next = 0;
        for object in all {
            let name = &mut names[usize::from(object)];
            if *name == NONE {
                *name = next;
                next += 1;
            }
        }
        self.rename(names);
    }

    /// Gives object `i` the number `names[i]`, everywhere in the state. `names` holds every number
    /// once.
    pub fn rename(&mut self, names: [u8; OBJECTS]) {
        let objects = self.objects;
        for (object, name) in names.iter().enumerate() {
            self.objects[usize::from(*name)] = objects[object];
        }
        let rename = |object: &mut u8| {
            if *object != NONE {
                *object = names[usize::from(*object)];
            }
        };
        rename(&mut self.ledger.object);
        if let Some(backup) = &mut self.backup {
            rename(&mut backup.object);
        }
        self.creates.iter_mut().for_each(rename);
        for who in &mut self.workers {
            rename(&mut who.object);
        }
        for send in &mut self.abandoned {
            rename(&mut send.object);
        }
    }
}

/// The attempt number, from 0, of an opening.
pub fn number_of(opening: u8) -> usize {
    usize::from(opening) % NUMBERS
}

/// The guard of a step. `None`: the step is not possible, and the caller drops the state.
pub(crate) fn only_if(condition: bool) -> Option<()> {
    condition.then_some(())
}
