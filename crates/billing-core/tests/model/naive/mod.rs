//! The rules of docs/internals/ledger.md and docs/stripe/internals/ledger.md written a second time,
//! as simply as possible: ordered maps, linear scans, one function per command. Shares no code with
//! the ledger. It has the lease and attempt rules of every release, and of the money rules what
//! attempts depend on.
//!
//! The ledger may choose the reason for a refusal if several are true, and the order in which
//! invoices get their next holder if they become free at the same time. The model accepts any
//! correct choice and continues with it.

mod absent;
mod balance;
mod charges;
mod claims;
mod corrections;
mod customers;
mod entries;
mod journal;
mod leases;
mod refusals;
mod release_2;
mod sessions;
mod view;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use billing_core::*;

use balance::{Decision, Entry};
use refusals::refuse_for;

pub type Batch = Vec<(Actor, Command)>;
/// The correct answers: exactly this reply, or any one of these refusals.
pub type Expected = Result<Reply, Vec<Rejection>>;
pub type LedgerResult = Result<Reply, Rejection>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestBody {
    Acquire {
        invoice: InvoiceId,
        wait: u64,
        ttl: Option<u64>,
    },
    Claim {
        max: u16,
    },
}

#[derive(Clone, Debug)]
pub enum RequestState {
    Queued,
    Granted(InvoiceId, FencingToken),
    Claimed(Vec<(InvoiceId, FencingToken)>),
    Refused(Rejection),
    Withdrawn,
    /// The waiter's caller is gone. A repeat of the request returns to this place.
    Absent(QueuePlace),
}

/// Where a request stands in its queue, and until when it waits.
#[derive(Clone, Copy, Debug)]
pub struct QueuePlace {
    /// Counts the requests that have joined a queue. The lowest one is served first.
    pub arrival: u64,
    pub deadline: u64,
}

#[derive(Clone, Debug)]
pub struct Answer {
    /// None: the request was withdrawn before it arrived.
    pub asked: Option<RequestBody>,
    pub state: RequestState,
}

impl Answer {
    pub fn is_queued(&self) -> bool {
        matches!(self.state, RequestState::Queued)
    }
}

#[derive(Clone, Debug)]
pub struct Session {
    pub holder: HolderId,
    pub ttl: u64,
    /// None: an implicit session whose request still waits, before release 4.
    pub deadline: Option<u64>,
    pub implicit: bool,
    pub floor: u64,
    pub answers: BTreeMap<u64, Answer>,
}

#[derive(Clone, Debug)]
pub struct Ended {
    pub implicit: bool,
    pub at: u64,
    /// For an implicit session: its request and the answer.
    pub answer: Option<Answer>,
}

#[derive(Clone, Debug)]
pub struct Lease {
    pub token: FencingToken,
    pub session: SessionId,
    pub own_ttl: Option<u64>,
    pub own_deadline: Option<u64>,
    /// A look-up that found no payment counts by the time at which the lease was granted.
    pub granted_at: u64,
    pub granted_wall: u64,
}

#[derive(Clone, Debug)]
pub struct Waiter {
    pub session: SessionId,
    pub seq: Seq,
    pub place: QueuePlace,
    pub ttl: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct Attempt {
    pub number: AttemptNumber,
    pub token: FencingToken,
    pub opened_by: FencingToken,
    pub state: AttemptState,
    pub not_after: u64,
    pub not_after_wall: u64,
    pub taken_over: bool,
    /// None: the attempt is known only from a reported payment.
    pub terms: Option<Arc<Terms>>,
    /// The decline allows no further attempt.
    pub decline_ends_retries: bool,
    /// What the attempt charges. None: it is known only from a reported payment.
    pub amount: Option<u64>,
    pub by_customer: bool,
    /// The provider has reported that the payment is running.
    pub was_pending: bool,
    /// The schedule of a decline that has not ended the attempt. It applies when the attempt ends.
    pub late_decline: Option<NextAttempt>,
    /// The cancellation of its object has ended the attempt.
    pub ended_with_object: bool,
}

/// What follows an attempt that did not charge the customer.
#[derive(Clone, Copy, Debug)]
pub struct NextAttempt {
    /// None: no further attempt.
    pub wait: Option<u64>,
    /// The ended attempt counts as a try.
    pub counted: bool,
}

/// The state that returns after an attempt of the customer.
#[derive(Clone, Copy, Debug)]
pub struct BeforeCustomerAttempt {
    pub was_failed: bool,
    pub next_try: u64,
}

impl Attempt {
    /// An attempt that is known only from a reported payment.
    pub fn reported(number: AttemptNumber) -> Self {
        Self {
            number,
            token: FencingToken::NONE,
            opened_by: FencingToken::NONE,
            state: AttemptState::Settled,
            not_after: 0,
            not_after_wall: 0,
            taken_over: false,
            terms: None,
            decline_ends_retries: false,
            amount: None,
            by_customer: false,
            was_pending: false,
            late_decline: None,
            ended_with_object: false,
        }
    }

    pub fn can_look_up(&self) -> bool {
        let terms = self.terms.as_ref();
        terms.is_some_and(|terms| terms.can_look_up)
    }

    pub fn in_flight_max(&self) -> u64 {
        let terms = self.terms.as_ref();
        terms.map_or(0, |terms| terms.in_flight_max.get())
    }

    pub fn is_live(&self) -> bool {
        matches!(
            self.state,
            AttemptState::Open | AttemptState::Closing | AttemptState::Withdrawn
        )
    }
}

/// A status in which the invoice cannot be leased. Only an operator or new money changes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FinalStatus {
    Paid,
    Failed,
    Cancelled,
    /// The ledger may show any of these reasons.
    Review(Vec<ReviewReason>),
}

#[derive(Clone, Debug)]
pub struct Object {
    pub id: ObjectId,
    pub cancelled: bool,
    pub terms: Arc<Terms>,
}

/// A reported payment, without its reference. Only releases 1 and 2 have amount and currency here.
#[derive(Clone, Debug)]
pub struct Report {
    pub number: AttemptNumber,
    pub amount: Option<AmountMinor>,
    pub currency: Option<Currency>,
}

impl Report {
    pub fn of(number: AttemptNumber) -> Self {
        Self {
            number,
            amount: None,
            currency: None,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Invoice {
    pub bill: Option<Bill>,
    pub order: u64,
    pub final_status: Option<FinalStatus>,
    pub was_cancelled: bool,
    pub lease: Option<Lease>,
    pub token_last: FencingToken,
    pub last_expired: bool,
    pub waiters: Vec<Waiter>,
    pub attempts: Vec<Attempt>,
    pub highest: u32,
    pub object: Option<Object>,
    pub charges: Vec<Reference>,
    pub reports: BTreeMap<Reference, Report>,
    /// Payments that an operator has struck.
    pub struck: Vec<Reference>,
    /// Attempts that ended without a charge and count as tries.
    pub tries: u32,
    pub doubts: u32,
    pub next_try: u64,
    pub pending_until: u64,
    pub declined: Option<DeclineCode>,
    pub reason: Option<Detail>,
    /// Outcomes that a lease holder has reported. The ledger may answer or refuse a repeat, which
    /// changes nothing.
    pub settled: Vec<SettleCharge>,
    /// How often the bill was submitted or corrected.
    pub revision: u32,
    /// Whether a submission has named a due date.
    pub has_due_date: bool,
    /// An entry was recorded at some time. Never before release 3.
    pub has_balance: bool,
    pub entries: Vec<Entry>,
    /// Applies only with `has_balance`. Read it with [`Invoice::decision`].
    pub decision: Option<Decision>,
    /// Set from release 5 on, with `has_balance`. `decision` follows from it.
    pub steps: Option<Vec<journal::Step>>,
    /// A worker must cancel this object, if it is the recorded one and can still be paid.
    pub object_to_close: Option<ObjectId>,
    pub before_customer: Option<BeforeCustomerAttempt>,
}

impl Invoice {
    /// The newest attempt that this ledger has begun.
    pub fn last_begun(&self) -> Option<&Attempt> {
        self.attempts
            .iter()
            .filter(|attempt| attempt.terms.is_some())
            .max_by_key(|attempt| attempt.number)
    }

    pub fn last_terms(&self) -> Option<Arc<Terms>> {
        self.last_begun()?.terms.clone()
    }

    pub fn attempt(&self, number: AttemptNumber) -> Option<&Attempt> {
        self.attempts.iter().find(|known| known.number == number)
    }

    /// Adds an attempt. Beyond the bound, forgets the oldest one that has ended without a charge.
    pub fn add_attempt(&mut self, attempt: Attempt) {
        self.highest = self.highest.max(attempt.number.get());
        self.attempts.push(attempt);
        self.attempts.sort_by_key(|known| known.number);
        let is_unpaid = |known: &Attempt| !known.is_live() && known.state != AttemptState::Settled;
        if self.attempts.len() > limits::ATTEMPTS_KEPT_MAX
            && let Some(oldest) = self.attempts.iter().position(is_unpaid)
        {
            self.attempts.remove(oldest);
        }
    }

    /// Marks the attempt as charged, in any state. Adds it if it is unknown.
    pub fn settle_attempt(&mut self, number: AttemptNumber) {
        match self
            .attempts
            .iter_mut()
            .find(|known| known.number == number)
        {
            Some(attempt) => {
                attempt.state = AttemptState::Settled;
                attempt.ended_with_object = false;
            }
            None => self.add_attempt(Attempt::reported(number)),
        }
    }

    /// The next holder may work on the invoice at once.
    pub fn end_waits(&mut self, now: u64) {
        self.pending_until = 0;
        self.doubts = 0;
        self.next_try = now;
    }

    pub fn is_in_review(&self) -> bool {
        matches!(self.final_status, Some(FinalStatus::Review(_)))
    }

    /// Whether this payment was made through the recorded object.
    pub fn is_object(&self, payment: &Reference) -> bool {
        let object = self.object.as_ref();
        object.is_some_and(|object| object.id.as_str() == payment.as_str())
    }

    /// The recorded object, unless it is cancelled or paid.
    pub fn payable_object(&self) -> Option<&Object> {
        let is_paid = self.charges.iter().any(|payment| self.is_object(payment));
        self.standing_object().filter(|_| !is_paid)
    }

    pub fn has_object_to_close(&self) -> bool {
        let payable = self.payable_object();
        payable.is_some_and(|object| Some(&object.id) == self.object_to_close.as_ref())
    }

    /// Uses the next attempt number.
    pub fn next_number(&mut self) -> AttemptNumber {
        self.highest += 1;
        AttemptNumber::new(u64::from(self.highest)).expect("below the bound")
    }

    pub fn standing_object(&self) -> Option<&Object> {
        self.object.as_ref().filter(|object| !object.cancelled)
    }

    pub fn live(&self) -> Option<&Attempt> {
        self.attempts.iter().find(|attempt| attempt.is_live())
    }

    pub fn live_mut(&mut self) -> Option<&mut Attempt> {
        self.attempts.iter_mut().find(|attempt| attempt.is_live())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEnd {
    Expired,
    Ended,
}

#[derive(Default)]
pub struct Model {
    pub config: Config,
    pub release: u32,
    /// An attempt with real money has begun at a provider. From release 3 on.
    pub is_live: bool,
    /// How often each rare rule has applied, for the tally. No rule reads it.
    pub rules_applied: RefCell<BTreeMap<&'static str, u64>>,
    pub ledger_id: Option<LedgerId>,
    pub now: u64,
    pub wall: u64,
    /// The earlier and the later of the two wall times that may be right.
    pub wall_low: u64,
    pub wall_high: u64,
    pub token_last: u64,
    pub charges_allowed: bool,
    pub grants_from: u64,
    pub old_keys_until: u64,
    pub sessions: BTreeMap<SessionId, Session>,
    pub ended: BTreeMap<SessionId, Ended>,
    pub invoices: BTreeMap<InvoiceId, Invoice>,
    pub paused: BTreeMap<ProviderId, Evidence>,
    pub charges_paused: Option<(ProviderId, Evidence)>,
    submitted: u64,
    arrivals: u64,
    freed: BTreeSet<InvoiceId>,
    answers: Vec<(SessionId, Seq, Expected)>,
    alarms: Vec<(InvoiceId, Reference, Vec<ReviewReason>)>,
    told: Vec<WaiterAnswer>,
}

impl Model {
    pub fn new(config: Config) -> Self {
        Self {
            config,
            release: 1,
            ..Self::default()
        }
    }

    /// Counts that a rule has applied.
    fn count(&self, rule: &'static str) {
        *self.rules_applied.borrow_mut().entry(rule).or_default() += 1;
    }

    fn invoice_mut(&mut self, id: &InvoiceId) -> &mut Invoice {
        self.invoices.get_mut(id).expect("the rule has found it")
    }

    /// Applies one batch to the model. Returns the first difference from the ledger's answers.
    pub fn check(&mut self, stamp: &Stamp, batch: &Batch, applied: &Applied) -> Result<(), String> {
        self.told.clone_from(&applied.answers);
        self.answers.clear();
        self.alarms.clear();
        if applied.results.len() != batch.len() {
            return Err(format!(
                "{} commands, {} results",
                batch.len(),
                applied.results.len()
            ));
        }

        self.now = self.now.max(stamp.proposed().0);
        self.wall = stamp.wall.0;
        let jumped = self.wall.saturating_add_signed(-stamp.wall_jumped_ms);
        self.wall_low = self.wall.min(jumped);
        self.wall_high = self.wall.max(jumped);

        // Keep-alives are applied before any session expires, unless the same session is opened or
        // closed earlier in the batch.
        let mut moved: BTreeSet<SessionId> = BTreeSet::new();
        let mut kept: Vec<Option<Expected>> = Vec::new();
        for ((_, command), told) in batch.iter().zip(&applied.results) {
            kept.push(match command {
                Command::OpenSession(OpenSession { session, .. })
                | Command::CloseSession(CloseSession { session }) => {
                    moved.insert(*session);
                    None
                }
                Command::KeepAlive(keep) if !moved.contains(&keep.session) => {
                    Some(self.one(command, told))
                }
                _ => None,
            });
        }
        self.expire();

        for (at, (_, command)) in batch.iter().enumerate() {
            let told = &applied.results[at];
            if *told == Ok(Reply::RecordNeeded) {
                continue; // Nothing changed. The run repeats the command with the record.
            }
            let command = match command {
                Command::WithRecords(with) => &with.command,
                command => command,
            };
            match (&kept[at], items_of(command)) {
                (Some(judged), _) => compare(command, judged, told)?,
                (None, Some(items)) if self.ledger_id.is_some() => {
                    let Ok(Reply::Each(results)) = told else {
                        return Err(format!("{command:?}\n  ledger: {told:?}"));
                    };
                    if items.len() != results.len() {
                        return Err(format!("{command:?}: {} results", results.len()));
                    }
                    for (item, told) in items.iter().zip(results) {
                        self.check_one(item, told)?;
                    }
                }
                (None, _) => self.check_one(command, told)?,
            }
        }
        self.check_answers(applied)?;
        self.check_alarms(applied)
    }

    fn check_one(&mut self, command: &Command, told: &LedgerResult) -> Result<(), String> {
        let expected = self.one(command, told);
        compare(command, &expected, told)?;
        self.serve_freed();
        Ok(())
    }

    /// Grants must come in order. Other answers that are due at the same time may come in any order.
    fn check_answers(&self, applied: &Applied) -> Result<(), String> {
        let mut expected: Vec<_> = self.answers.iter().collect();
        let mut told: Vec<_> = applied.answers.iter().collect();
        expected.sort_by_key(|(session, seq, expected)| {
            (!matches!(expected, Ok(Reply::Leased(_)))).then_some((*session, *seq))
        });
        told.sort_by_key(|told| {
            (!matches!(told.result, Ok(Reply::Leased(_)))).then_some((told.session, told.seq))
        });
        let same = told.len() == expected.len()
            && told
                .iter()
                .zip(&expected)
                .all(|(told, (session, seq, expected))| {
                    told.session == *session && told.seq == *seq && allows(expected, &told.result)
                });
        if same {
            return Ok(());
        }
        Err(format!(
            "answers to waiters\n  ledger: {:?}\n  model:  {:?}",
            applied.answers, self.answers
        ))
    }

    fn check_alarms(&self, applied: &Applied) -> Result<(), String> {
        let same = applied.alarms.len() == self.alarms.len()
            && applied.alarms.iter().zip(&self.alarms).all(
                |(told, (invoice, reference, reasons))| {
                    told.invoice == *invoice
                        && told.reference == *reference
                        && reasons.contains(&told.reason)
                },
            );
        if same {
            return Ok(());
        }
        Err(format!(
            "alarms\n  ledger: {:?}\n  model:  {:?}",
            applied.alarms, self.alarms
        ))
    }

    fn one(&mut self, command: &Command, told: &LedgerResult) -> Expected {
        let needs_bootstrap = !matches!(
            command,
            Command::Bootstrap(_) | Command::Tick | Command::StartRelease(_)
        );
        if self.ledger_id.is_none() && needs_bootstrap {
            return Err(vec![Rejection::NotBootstrapped]);
        }
        match command {
            Command::Bootstrap(bootstrap) => self.bootstrap(bootstrap),
            Command::BootstrapWithin(_) => unreachable!("a story tells it"),
            Command::SubmitOrCorrect(submit) => self.submit_or_correct(submit),
            Command::StateDebt(debt) => self.submit_or_correct(&debt.submit),
            Command::PostponeInvoice(postpone) => self.postpone(postpone),
            Command::RetryInvoice(retry) => self.retry(retry),
            Command::MarkInvoicePaid(mark) if self.release < 3 => self.mark_paid(mark),
            Command::MarkInvoicePaid(mark) => self.pay_rest(mark),
            Command::RecordEntry(record) => self.record_entry(record),
            Command::RecordMoney(money) => self.record_entry(&money.record),
            Command::CancelDebt(debt) => self.withdraw_invoice(&debt.cancel),
            Command::WithdrawInvoice(withdraw) => self.withdraw_invoice(withdraw),
            Command::StrikePayment(strike) if self.release < 3 => self.strike(strike, told),
            Command::StrikePayment(strike) => self.strike_entry(strike),
            Command::ForgetObject(forget) => self.forget_object(forget),
            Command::Restore(_) => self.restore(),
            Command::OpenSession(open) => self.open_session(open),
            Command::KeepAlive(keep) => self.keep_alive(keep),
            Command::CloseSession(close) => self.close_session(close),
            Command::AcquireLease(acquire) => self.acquire(acquire, told),
            Command::WithdrawWaiter(withdraw) => self.withdraw(withdraw),
            Command::RenewLease(renew) => self.renew(renew),
            Command::ReleaseLease(ReleaseLease::ByToken { invoice, token }) => {
                self.release(&[(invoice.clone(), *token)])
            }
            Command::ReleaseLease(ReleaseLease::BySeq { session, seq }) => {
                self.release_by_seq(*session, *seq)
            }
            Command::ClaimInvoices(claim) => self.claim(claim, None, told),
            Command::ClaimWork(work) => self.claim(&work.claim, Some(&work.account), told),
            Command::SubmitInvoice(submit) => self.submit(submit),
            Command::CancelInvoice(cancel) => self.cancel(cancel),
            Command::RequeueInvoice(requeue) => self.requeue(requeue),
            Command::BeginCharge(begin) => self.begin(begin, None),
            Command::BeginPayment(payment) => self.begin(&payment.begin, Some(payment.amount)),
            Command::OpenCustomerAttempt(open) => self.open_customer_attempt(open),
            Command::AttachProviderObject(attach) => self.attach(attach),
            Command::SettleCharge(settle) => self.settle(settle, told),
            Command::ResolveCharge(resolve) => self.resolve(resolve),
            Command::ForceRelease(force) => self.force_release(force),
            Command::PauseProvider(pause) => self.pause(pause),
            Command::PauseCharges(pause) => {
                let wanted = (pause.provider.clone(), pause.reason.clone());
                self.charges_paused = pause.paused.then_some(wanted);
                Ok(Reply::Done)
            }
            Command::AllowCharges(_) => {
                if !self.charges_allowed {
                    self.old_keys_until = self.now + limits::OLD_KEYS_MS;
                }
                self.charges_allowed = true;
                Ok(Reply::Done)
            }
            Command::FinishUpgrade(upgrade) | Command::StartRelease(upgrade) => {
                self.release = upgrade.release;
                Ok(Reply::Done)
            }
            Command::Tick => Ok(Reply::Done),
            Command::WithRecords(_) => unreachable!("`check` takes its command"),
            Command::AcquireLeases(_) | Command::RenewLeases(_) | Command::ReleaseLeases(_) => {
                unreachable!("its items are checked one by one")
            }
            _ => unreachable!("the model has no orders, rows or shared payments"),
        }
    }

    fn bootstrap(&mut self, bootstrap: &Bootstrap) -> Expected {
        if let Some(ledger_id) = self.ledger_id.clone() {
            return Err(vec![Rejection::AlreadyBootstrapped { ledger_id }]);
        }
        self.ledger_id = Some(bootstrap.ledger_id.clone());
        self.jump_tokens();
        self.charges_allowed = bootstrap.no_prior_charges;
        if !bootstrap.no_prior_charges {
            self.grants_from = self.now + limits::TTL_MS_MAX;
            self.old_keys_until = u64::MAX;
        }
        Ok(Reply::Bootstrapped {
            ledger_id: bootstrap.ledger_id.clone(),
        })
    }

    fn restore(&mut self) -> Expected {
        let open: Vec<SessionId> = self.sessions.keys().copied().collect();
        // No waiter gets a lease while the sessions end.
        self.grants_from = self.now + limits::TTL_MS_MAX;
        self.old_keys_until = u64::MAX;
        self.charges_allowed = false;
        for session in open {
            self.end_session(session, LeaseEnd::Ended);
        }
        self.jump_tokens();
        let ledger_id = self.ledger_id.clone().expect("bootstrapped");
        Ok(Reply::Restored { ledger_id })
    }

    fn jump_tokens(&mut self) {
        self.token_last =
            (self.token_last + limits::TOKEN_JUMP).max(self.wall_high << limits::TOKEN_MS_SHIFT);
    }

    fn pause(&mut self, pause: &PauseProvider) -> Expected {
        if pause.paused {
            if !self.paused.contains_key(&pause.provider)
                && self.paused.len() >= limits::PROVIDERS_PAUSED_MAX
            {
                return Err(vec![self.overloaded(Bound::ProvidersPaused)]);
            }
            self.paused
                .insert(pause.provider.clone(), pause.reason.clone());
        } else {
            self.paused.remove(&pause.provider);
        }
        Ok(Reply::Done)
    }

    fn submit(&mut self, submit: &SubmitInvoice) -> Expected {
        let bill = Bill {
            invoice: submit.invoice.clone(),
            customer: submit.customer.clone(),
            amount: submit.amount,
            currency: submit.currency,
            due_at: submit.due_at.unwrap_or(WallTime(self.wall_low)),
            priority: submit.priority,
        };
        self.submitted += 1;
        let order = self.submitted;
        let invoice = self.invoices.entry(submit.invoice.clone()).or_default();
        let Some(recorded) = &invoice.bill else {
            // A payment was reported before the invoice was submitted, and an operator has struck
            // it.
            if invoice.final_status == Some(FinalStatus::Failed) && invoice.charges.is_empty() {
                invoice.final_status = None;
            }
            invoice.bill = Some(bill);
            invoice.order = order;
            invoice.revision = 1;
            invoice.has_due_date = submit.due_at.is_some();
            return Ok(Reply::Submitted { unchanged: false });
        };
        refuse_for(owed_otherwise(recorded, &bill))?;
        Ok(Reply::Submitted { unchanged: true })
    }

    /// Invariants of the model that the comparison with the ledger does not cover.
    pub fn check_invariants(&self) -> Result<(), String> {
        for (id, invoice) in &self.invoices {
            let live = invoice
                .attempts
                .iter()
                .filter(|attempt| attempt.is_live())
                .count();
            if live > 1 {
                return Err(format!("I1: {id} has {live} unresolved attempts"));
            }
            let settled = invoice
                .attempts
                .iter()
                .filter(|attempt| attempt.state == AttemptState::Settled)
                .count();
            let is_covered = if self.release < 3 {
                settled == 1 && invoice.charges.len() == 1
            } else {
                settled > 0 && invoice.due() == 0 && invoice.to_refund() == 0
            };
            if invoice.final_status == Some(FinalStatus::Paid) && !is_covered {
                return Err(format!("I1: {id} is paid with {settled} settled attempts"));
            }
            if let Some(lease) = &invoice.lease
                && (!self.sessions.contains_key(&lease.session) || lease.token.0 > self.token_last)
            {
                return Err(format!("I2: the lease on {id} has no open session"));
            }
            for waiter in &invoice.waiters {
                if !self.sessions.contains_key(&waiter.session) || waiter.place.deadline <= self.now
                {
                    return Err(format!(
                        "I2: a waiter for {id} has no open session or a past deadline"
                    ));
                }
            }
        }
        Ok(())
    }
}

/// One refusal for each field that differs between the two bills.
fn owed_otherwise(recorded: &Bill, presented: &Bill) -> Vec<Rejection> {
    let mut reasons = Vec::new();
    let mut differs = |field: &'static str, recorded: String, other: String| {
        if recorded != other {
            reasons.push(Rejection::SubmittedOtherwise {
                invoice: presented.invoice.clone(),
                field: field.into(),
                recorded: recorded.into(),
                presented: other.into(),
            });
        }
    };
    let text = |bill: &Bill| {
        let customer = bill.customer.to_string();
        let amount = bill.amount.to_string();
        (customer, amount, bill.currency.to_string())
    };
    let was = text(recorded);
    let is = text(presented);
    differs("customer_id", was.0, is.0);
    differs("amount_minor", was.1, is.1);
    differs("currency", was.2, is.2);
    reasons
}

/// The ledger may choose the texts for people and the bound of an argument. Everything else must be
/// equal.
fn same_refusal(left: &Rejection, right: &Rejection) -> bool {
    use Rejection as R;
    match (left, right) {
        (R::InvalidArgument { .. }, R::InvalidArgument { .. }) => true,
        (
            R::WrongStatus {
                invoice, status, ..
            },
            R::WrongStatus {
                invoice: other,
                status: other_status,
                ..
            },
        ) => invoice == other && status == other_status,
        (
            R::WrongTerms { invoice, field, .. },
            R::WrongTerms {
                invoice: other,
                field: other_field,
                ..
            },
        ) => invoice == other && field == other_field,
        _ => left == right,
    }
}

/// The items of a command for several items, each as a command of its own.
fn items_of(command: &Command) -> Option<Vec<Command>> {
    match command {
        Command::AcquireLeases(items) => {
            Some(items.iter().cloned().map(Command::AcquireLease).collect())
        }
        Command::RenewLeases(items) => {
            Some(items.iter().cloned().map(Command::RenewLease).collect())
        }
        Command::ReleaseLeases(items) => {
            Some(items.iter().cloned().map(Command::ReleaseLease).collect())
        }
        _ => None,
    }
}

fn compare(command: &Command, expected: &Expected, told: &LedgerResult) -> Result<(), String> {
    if allows(expected, told) {
        return Ok(());
    }
    Err(format!(
        "{command:?}\n  ledger: {told:?}\n  model:  {expected:?}"
    ))
}

pub fn allows(expected: &Expected, told: &LedgerResult) -> bool {
    match (expected, told) {
        (Ok(expected), Ok(told)) => same_reply(expected, told),
        (Err(reasons), Err(told)) => reasons.iter().any(|reason| same_refusal(reason, told)),
        _ => false,
    }
}

fn same_reply(left: &Reply, right: &Reply) -> bool {
    match (left, right) {
        // `next_due_in_ms` is a hint and may be too early.
        (Reply::Claimed(left), Reply::Claimed(right)) => left.leased == right.leased,
        _ => left == right,
    }
}
