//! A client that uses leases through the Rust client. At random it acquires, renews, charges by
//! hand (without a gate), releases or falls silent. It records every call, and every *act*: a
//! moment at which it uses a lease that it believes to hold.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use billing_client::{
    AcquireOptions, AttemptOutcome, Client, Failure, LeaseGuard, Rejection, Session,
    SessionOptions, v1,
};
use billing_core::{Charged, DeclineCode, Finality, IdempotencyKey, Reference};
use billing_env::Clock;

use super::{DRIFT_DECLARED, Machine, endpoints};
use crate::profile;
use crate::record::{Acknowledgement, Call, CallAnswer, CallRequest};

const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(300);
const ACT_EVERY: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub struct CallerSettings {
    pub nodes: u64,
    /// Ids without an invoice, whose leases serve as plain locks. All callers want the same ones.
    pub locks: Vec<String>,
    /// Invoices that the callers charge by hand.
    pub by_hand: Vec<String>,
}

/// The machine of one caller.
pub struct Caller {
    pub machine: Machine,
    settings: CallerSettings,
    resting: Arc<AtomicBool>,
}

impl Caller {
    pub fn new(machine: Machine, settings: CallerSettings) -> Caller {
        Caller {
            machine,
            settings,
            resting: Arc::default(),
        }
    }

    /// Tells the caller to finish its current lease, and then to stop for good.
    pub fn rest(&self) {
        self.resting.store(true, Ordering::Relaxed);
    }

    /// Runs one process of the caller: one session after the other, until [`Caller::rest`] is
    /// called.
    pub async fn run(self: Arc<Caller>) -> turmoil::Result {
        let client = Client::builder()
            .endpoints(endpoints(self.settings.nodes))
            .env(self.machine.env())
            .drift(DRIFT_DECLARED)
            .build()?;
        let life = CallerProcess {
            caller: &self,
            machine: &self.machine,
            client,
        };
        while !self.resting.load(Ordering::Relaxed) {
            life.one_session().await;
        }
        Ok(())
    }
}

/// One process of a caller.
struct CallerProcess<'a> {
    caller: &'a Caller,
    machine: &'a Machine,
    client: Client,
}

impl CallerProcess<'_> {
    fn below(&self, bound: u64) -> u64 {
        self.machine.random.below(bound)
    }

    async fn sleep(&self, duration: Duration) {
        self.machine.clock.sleep(duration).await;
    }

    async fn one_session(&self) {
        let ttl = Duration::from_millis(1_500 + self.below(4_000));
        let options = SessionOptions::new(self.machine.name.clone(), ttl);
        let session = match self.client.open_session(options).await {
            Ok(session) => session,
            Err(_) => return self.sleep(PAUSE_AFTER_FAILURE).await,
        };
        for _ in 0..3 + self.below(10) {
            if !session.is_valid() || self.caller.resting.load(Ordering::Relaxed) {
                break;
            }
            self.one_turn(&session).await;
            self.sleep(Duration::from_millis(20 + self.below(400)))
                .await;
        }
        if self.below(4) > 0 {
            // A session that is not closed expires.
            let _ = session.close().await;
        }
    }

    async fn one_turn(&self, session: &Session) {
        let by_hand = !self.caller.settings.by_hand.is_empty() && self.below(3) == 0;
        let among = if by_hand {
            &self.caller.settings.by_hand
        } else {
            &self.caller.settings.locks
        };
        let Some(invoice) = self.machine.random.pick(among) else {
            return;
        };
        if self.below(4) == 0 {
            self.get(&invoice).await;
        }
        let Some(guard) = self.acquire(session, &invoice).await else {
            return;
        };
        let token = guard.token().0;
        self.act_for(&guard, Duration::from_millis(self.below(1_500)))
            .await;
        if self.below(4) == 0 {
            self.renew(&guard).await;
            self.act_for(&guard, Duration::from_millis(self.below(2_000)))
                .await;
        }
        // An error is an id beyond its bound, and none is.
        if by_hand && self.charge_by_hand(&guard).await.unwrap_or(false) {
            guard.settled();
            return;
        }
        match self.below(6) {
            // Stops using the lease: it ends with its session, or the client releases it in the
            // background.
            0 => drop(guard),
            1 => {
                self.act_for(&guard, Duration::from_secs(8)).await;
                self.release(guard, &invoice, token).await;
            }
            _ => self.release(guard, &invoice, token).await,
        }
    }

    /// Acts as the lease holder every [`ACT_EVERY`] while the guard is valid, for at most `lasts`.
    async fn act_for(&self, guard: &LeaseGuard, lasts: Duration) {
        let clock = &self.machine.clock;
        let since = clock.monotonic();
        loop {
            if !guard.is_valid() {
                return;
            }
            // There is no await between the check and the act: a stall there is possible in any
            // program, and only a fencing token helps.
            self.machine
                .record
                .act(guard.invoice_id(), guard.token().0, &self.machine.name);
            if clock.monotonic().since(since) >= lasts {
                return;
            }
            tokio::select! {
                biased;
                _ = guard.lost() => return,
                () = self.sleep(ACT_EVERY) => {}
            }
        }
    }

    fn begin_call(&self, invoice: &str, request: CallRequest) -> Call {
        Call {
            invoice: invoice.to_owned(),
            request,
            answer: CallAnswer::Unknown,
            called: self.machine.record.now(),
            returned: None,
        }
    }

    /// `None`: the call was certainly not applied, so it is not recorded.
    fn end_call(&self, mut call: Call, answer: Option<CallAnswer>) {
        let Some(answer) = answer else { return };
        if answer != CallAnswer::Unknown {
            call.returned = Some(self.machine.record.now());
        }
        self.machine.record.note(format_args!(
            "{} {} {:?}: {answer:?}",
            self.machine.name, call.invoice, call.request
        ));
        call.answer = answer;
        self.machine.record.call(call);
    }

    fn acknowledged(&self, invoice: &str, acknowledgement: Acknowledgement) {
        self.machine.record.acknowledged(invoice, acknowledgement);
    }

    async fn acquire(&self, session: &Session, invoice: &str) -> Option<LeaseGuard> {
        let wait = Duration::from_millis(match self.below(3) {
            0 => 0,
            _ => self.below(6_000),
        });
        let mut options = AcquireOptions::wait(wait);
        if self.below(3) == 0 {
            options = options.ttl(Duration::from_millis(1_000 + self.below(4_000)));
        }
        let call = self.begin_call(invoice, CallRequest::Acquire);
        let (answer, guard) = match session.acquire(invoice, options).await {
            Ok(guard) => {
                let token = guard.token().0;
                self.acknowledged(invoice, Acknowledgement::Granted { token });
                (Some(CallAnswer::Granted { token }), Some(guard))
            }
            Err(Failure::Rejected(Rejection::HeldByOther { .. })) => {
                (Some(CallAnswer::Refused), None)
            }
            // The audit log shows the result, if there is one, under this session.
            Err(_) => (None, None),
        };
        self.end_call(call, answer);
        guard
    }

    async fn renew(&self, guard: &LeaseGuard) {
        let token = guard.token().0;
        let call = self.begin_call(guard.invoice_id(), CallRequest::Renew { token });
        let ttl = Duration::from_millis(1_000 + self.below(4_000));
        let answer = match guard.renew(ttl).await {
            Ok(_) => Some(CallAnswer::Renewed),
            // A renewal changes no holder, so one without an answer can be left out.
            Err(Failure::Unknown(_)) => None,
            Err(failure) => answer_of(&failure),
        };
        self.end_call(call, answer);
    }

    async fn release(&self, guard: LeaseGuard, invoice: &str, token: u64) {
        let call = self.begin_call(invoice, CallRequest::Release { token });
        let answer = match guard.release().await {
            Ok(was_current) => {
                self.acknowledged(invoice, Acknowledgement::Released { token, was_current });
                Some(CallAnswer::Released { was_current })
            }
            // The client continues the release in the background.
            Err(_) => Some(CallAnswer::Unknown),
        };
        self.end_call(call, answer);
    }

    async fn get(&self, invoice: &str) {
        let call = self.begin_call(invoice, CallRequest::Get);
        let answer = match self.client.get_lease(invoice, false).await {
            Ok(lease) => Some(CallAnswer::Holds {
                token: lease.map(|lease| lease.token),
            }),
            Err(_) => None,
        };
        self.end_call(call, answer);
    }

    /// Begins a charge and settles it without a gate. Returns true when that ended the lease.
    async fn charge_by_hand(&self, guard: &LeaseGuard) -> anyhow::Result<bool> {
        let invoice = guard.invoice_id();
        let token = guard.token();
        let call = self.begin_call(invoice, CallRequest::Begin { token: token.0 });
        let begun = self.client.begin_charge(invoice, token, Some(terms()));
        let attempt = match begun.await {
            Ok(begun) => begun.attempt,
            Err(failure) => {
                self.end_call(call, answer_of(&failure));
                return Ok(false);
            }
        };
        let number = attempt.number;
        self.end_call(call, Some(CallAnswer::Begun { attempt: number }));
        let begun = Acknowledgement::Begun {
            token: token.0,
            key: IdempotencyKey::parse(&attempt.idempotency_key)?,
        };
        self.acknowledged(invoice, begun);
        self.act_for(guard, Duration::from_millis(self.below(800)))
            .await;
        let charged = match self.below(4) {
            // The outcome is never reported: the attempt is in doubt.
            0 => return Ok(false),
            1 => false,
            _ => true,
        };
        // One charge for each attempt, as from a provider that honours the key.
        let reference = format!("hand-{}", attempt.idempotency_key);
        let (outcome, acknowledgement) = if charged {
            let charged = AttemptOutcome::Charged(Charged {
                reference: Reference::new(&reference)?,
                amount: None,
                currency: None,
            });
            (charged, Acknowledgement::Charged { reference })
        } else {
            let declined = AttemptOutcome::Declined {
                code: DeclineCode::new("card_declined")?,
                retryable: false,
                finality: Finality::SoleSend,
            };
            (declined, Acknowledgement::Declined { token: token.0 })
        };
        let request = CallRequest::Settle {
            token: token.0,
            charged,
        };
        let call = self.begin_call(invoice, request);
        let key = &attempt.idempotency_key;
        let settled = self.client.settle_charge(invoice, token, key, &outcome);
        if let Err(failure) = settled.await {
            self.end_call(call, answer_of(&failure));
            return Ok(false);
        }
        self.end_call(call, Some(CallAnswer::Settled));
        self.acknowledged(invoice, acknowledgement);
        Ok(true)
    }
}

/// The recorded answer of a call that failed. `None`: the call was certainly not applied.
fn answer_of(failure: &Failure) -> Option<CallAnswer> {
    match failure {
        Failure::Rejected(Rejection::StaleToken { .. } | Rejection::LeaseExpired { .. }) => {
            Some(CallAnswer::Stale)
        }
        Failure::Unknown(_) => Some(CallAnswer::Unknown),
        Failure::Rejected(_) | Failure::NotApplied(_) => None,
    }
}

/// The terms of a charge by hand: it cannot be looked up, so an attempt in doubt soon goes to
/// REVIEW.
pub fn terms() -> v1::ChargeTerms {
    v1::ChargeTerms {
        provider: "hand".to_owned(),
        account: "default".to_owned(),
        live: false,
        fingerprint: b"by hand".to_vec(),
        valid_for_ms: u64::try_from(profile::VALID_FOR.as_millis()).unwrap_or(u64::MAX),
        in_flight_max_ms: u64::try_from(profile::IN_FLIGHT_MAX.as_millis()).unwrap_or(u64::MAX),
        can_look_up: false,
        sticky: false,
    }
}
