//! A simple payment provider. It remembers keys or objects as its profile says, processes requests
//! after a random delay, and keeps books of all charges. It knows nothing about the
//! ledger.

use std::collections::BTreeMap;
use std::sync::Arc;

use billing_core::*;

use crate::deck::terms;
use crate::dice::Dice;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Repeats every answer to a key, declines too.
    Sticky,
    /// Repeats only successes. A request with a declined key may succeed later.
    Loose,
    /// Ignores keys.
    Keyless,
    /// Has single-use objects that can be confirmed again after a decline. Forgets keys at once,
    /// and requests may arrive at any later time.
    Objects,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ObjectState {
    Ready,
    Succeeded,
    Cancelled,
}

/// The gate that waits for an answer, and its run.
pub type Caller = (usize, u64);

pub struct ProviderRequest {
    pub key: IdempotencyKey,
    pub object: Option<ObjectId>,
    pub arrives_at: u64,
    pub caller: Caller,
}

/// The answer to one request. `charged`: None for an error that does not tell the outcome.
pub struct ProviderReply {
    pub caller: Caller,
    pub key: IdempotencyKey,
    pub charged: Option<bool>,
    pub moved: Option<Movement>,
}

#[derive(Clone)]
pub struct Movement {
    pub key: IdempotencyKey,
    pub reference: Reference,
    pub visible_at: u64,
    /// The payment was refunded. The provider still shows it as successful.
    pub refunded: bool,
}

pub struct Provider {
    pub profile: Profile,
    pub terms: Arc<Terms>,
    /// How long a key is remembered after its first use. Never shorter than a request can take.
    /// None: for ever.
    keeps_ms: Option<u64>,
    lag_max: u64,
    declines: u64,
    stored: BTreeMap<IdempotencyKey, (bool, u64)>,
    objects: BTreeMap<ObjectId, ObjectState>,
    made: u64,
    pub flight: Vec<ProviderRequest>,
    pub moved: Vec<Movement>,
    /// An invoice that was charged twice although the first payment was not refunded.
    pub charged_twice: Option<InvoiceId>,
}

impl Provider {
    pub fn new(dice: &mut Dice, profile: Profile, keeps_forever: bool) -> Self {
        let valid_for = *dice.pick(&[1_000, 5_000, 15_000, 60_000]);
        let in_flight = *dice.pick(&[0, 800, 4_000, 10_000]);
        let can_look_up = profile == Profile::Loose || dice.percent(60);
        let sticky = profile == Profile::Sticky;
        Self {
            profile,
            terms: terms(
                "stripe",
                "acct-1",
                true,
                b"a",
                (valid_for, in_flight),
                (can_look_up, sticky),
            ),
            keeps_ms: (!keeps_forever).then_some(valid_for + in_flight + 1),
            lag_max: in_flight / 2,
            declines: dice.between(20, 60),
            stored: BTreeMap::new(),
            objects: BTreeMap::new(),
            made: 0,
            flight: Vec::new(),
            moved: Vec::new(),
            charged_twice: None,
        }
    }

    /// Sends a request that charges the customer. It arrives early enough for a look-up to show it
    /// within `in_flight_max`. With objects it may arrive at any time.
    pub fn send(
        &mut self,
        dice: &mut Dice,
        now: u64,
        key: IdempotencyKey,
        object: Option<ObjectId>,
        caller: Caller,
    ) {
        if dice.percent(8) {
            return; // The request is lost.
        }
        let most = self.terms.in_flight_max.get() - self.lag_max;
        let takes = match (self.profile, dice.below(3)) {
            (Profile::Objects, 0) => dice.between(0, 200_000),
            (_, 1) => most,
            _ => dice.between(0, most.min(50)),
        };
        self.flight.push(ProviderRequest {
            key,
            object,
            arrives_at: now + takes,
            caller,
        });
    }

    /// Processes the requests that have arrived, and returns the answers.
    pub fn deliver(&mut self, dice: &mut Dice, now: u64) -> Vec<ProviderReply> {
        let mut due: Vec<ProviderRequest> = self
            .flight
            .extract_if(.., |send| send.arrives_at <= now)
            .collect();
        due.sort_by_key(|send| send.arrives_at);
        let answer = |send: ProviderRequest| {
            let charged_before = self.moved.len();
            ProviderReply {
                charged: self.process(dice, &send),
                moved: self.moved.get(charged_before).cloned(),
                caller: send.caller,
                key: send.key,
            }
        };
        due.into_iter().map(answer).collect()
    }

    /// Whether the answer says that the customer was charged. None: it does not tell.
    fn process(&mut self, dice: &mut Dice, send: &ProviderRequest) -> Option<bool> {
        if self.profile == Profile::Objects {
            let state = self.objects.get_mut(send.object.as_ref()?)?;
            return match *state {
                ObjectState::Cancelled => None,
                ObjectState::Succeeded => Some(true),
                ObjectState::Ready if dice.percent(self.declines) => Some(false),
                ObjectState::Ready => {
                    *state = ObjectState::Succeeded;
                    self.book(dice, send);
                    Some(true)
                }
            };
        }
        let at = send.arrives_at;
        if let Some((charged, first)) = self.stored.get(&send.key)
            && self.keeps_ms.is_none_or(|keeps| first + keeps > at)
        {
            return Some(*charged);
        }
        let charged = !dice.percent(self.declines);
        let kept = match self.profile {
            Profile::Sticky => true,
            Profile::Loose => charged,
            Profile::Keyless | Profile::Objects => false,
        };
        if kept {
            self.stored.insert(send.key.clone(), (charged, at));
        }
        if charged {
            self.book(dice, send);
        }
        Some(charged)
    }

    fn book(&mut self, dice: &mut Dice, send: &ProviderRequest) {
        let name = match &send.object {
            Some(object) => object.to_string(),
            None => format!("ch-{}", self.moved.len()),
        };
        let mut kept = self.moved.iter().filter(|moved| !moved.refunded);
        if kept.any(|moved| moved.key.invoice == send.key.invoice) {
            self.charged_twice = Some(send.key.invoice.clone());
        }
        self.moved.push(Movement {
            key: send.key.clone(),
            reference: Reference::new(&name).expect("short"),
            visible_at: send.arrives_at + dice.between(0, self.lag_max),
            refunded: false,
        });
    }

    /// Refunds a payment. False: the provider does not know it.
    pub fn refund(&mut self, reference: &Reference) -> bool {
        let mut moved = self.moved.iter_mut();
        match moved.find(|moved| moved.reference == *reference) {
            Some(moved) => {
                moved.refunded = true;
                true
            }
            None => false,
        }
    }

    pub fn create(&mut self) -> ObjectId {
        self.made += 1;
        let object = ObjectId::new(&format!("pi-{}", self.made)).expect("short");
        self.objects.insert(object.clone(), ObjectState::Ready);
        object
    }

    /// Cancels the object. False: it has already succeeded.
    pub fn cancel(&mut self, object: &ObjectId) -> bool {
        match self.objects.get_mut(object) {
            Some(ObjectState::Succeeded) | None => false,
            Some(state) => {
                *state = ObjectState::Cancelled;
                true
            }
        }
    }

    /// The payment that a look-up by key or object shows at this time.
    pub fn look_up(
        &self,
        key: &IdempotencyKey,
        object: Option<&ObjectId>,
        now: u64,
    ) -> Option<Reference> {
        let found = self.moved.iter().find(|moved| {
            let same = moved.key == *key
                || object.is_some_and(|object| object.as_str() == moved.reference.as_str());
            same && moved.visible_at <= now
        });
        found.map(|moved| moved.reference.clone())
    }
}
