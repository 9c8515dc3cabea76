//! A ledger in memory, the test provider on loopback, a clock that tests can advance, and pause
//! points at which they interfere.

use std::collections::{BTreeMap, VecDeque};
use std::panic::Location;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use billing_core::{
    AcquireLease, Actor, AmountMinor, AuditRecord, Bill, Bootstrap, ClusterTime, Collection,
    Command, Config, Currency, CustomerId, EntryKind, FencingToken, FinishUpgrade, HolderId,
    InvoiceId, InvoiceStatus, InvoiceView, Ledger, LedgerId, Priority, RecordEntry, Reference,
    Rejection, ReleaseLease, Reply, RequestId, Requester, Stamp, SubmitInvoice, TtlMs, UnpaidCause,
    WaitMs, WallTime,
};
use billing_env::{BootTime, BoxFuture, Clock, Env, MonoTime, PausePoints, RealClock};
use billing_gate::{
    Attempt, ChargeOutcome, Endpoint, Gate, GateConfig, HeldLease, LocalLedger, Payer, Payers,
    Profile, SHIPPED, SecretKey,
};
use billing_proto::Failure;
use billing_sandbox::{Faults, Sandbox, SandboxHandle, Settings};
use billing_testkit::http::Request;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::oneshot;
use tonic::Status;

pub const VISA: &str = "pm_card_visa";

/// The gate's back-offs are at most this long, and its time-outs are longer.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The real clock plus the time by which a test has advanced it. Sleeps take real time.
#[derive(Default)]
pub struct MovedClock {
    real: RealClock,
    ahead_ms: Arc<AtomicU64>,
    skips_pauses: AtomicBool,
}

impl MovedClock {
    /// From now on, a sleep of at most `PAUSE_MAX` advances the clock instead. Only for tests that
    /// run one charge at a time.
    pub fn skip_pauses(&self) {
        self.skips_pauses.store(true, Ordering::SeqCst);
    }

    pub fn advance(&self, by: Duration) {
        self.ahead_ms
            .fetch_add(by.as_millis() as u64, Ordering::SeqCst);
    }

    fn ahead(&self) -> Duration {
        Duration::from_millis(self.ahead_ms.load(Ordering::SeqCst))
    }
}

impl Clock for MovedClock {
    fn monotonic(&self) -> MonoTime {
        self.real.monotonic() + self.ahead()
    }

    fn boottime(&self) -> BootTime {
        self.real.boottime() + self.ahead()
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms() + self.ahead().as_millis() as u64
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        if duration > PAUSE_MAX || !self.skips_pauses.load(Ordering::SeqCst) {
            return self.real.sleep(duration);
        }
        let ahead_ms = self.ahead_ms.clone();
        Box::pin(async move {
            ahead_ms.fetch_add(duration.as_millis() as u64, Ordering::SeqCst);
        })
    }
}

/// The gate's pause points, by name. Each future runs once, when a gate next reaches its place.
#[derive(Default)]
pub struct Places(Mutex<BTreeMap<&'static str, VecDeque<BoxFuture<'static, ()>>>>);

impl Places {
    /// Runs `surprise` when a gate next reaches `place`.
    pub fn once(&self, place: &'static str, surprise: impl Future<Output = ()> + Send + 'static) {
        let mut places = self.0.lock();
        places
            .entry(place)
            .or_default()
            .push_back(Box::pin(surprise));
    }

    /// Stalls the next gate that reaches `place`. The receiver reports the stall, the sender ends
    /// it.
    pub fn stall(&self, place: &'static str) -> (oneshot::Receiver<()>, oneshot::Sender<()>) {
        let (stalled, reached) = oneshot::channel();
        let (wake, woken) = oneshot::channel();
        self.once(place, async {
            stalled.send(()).expect("awaited");
            woken.await.expect("woken");
        });
        (reached, wake)
    }
}

impl PausePoints for Places {
    fn reach(&self, at: &'static str) -> BoxFuture<'static, ()> {
        let mut places = self.0.lock();
        let next = places.get_mut(at).and_then(VecDeque::pop_front);
        next.unwrap_or_else(|| Box::pin(std::future::ready(())))
    }
}

/// The ledger. Can apply a command and lose the answer.
pub struct Desk {
    ledger: Mutex<Ledger>,
    clock: Arc<MovedClock>,
    began_at: MonoTime,
    leases: AtomicU64,
    /// How many of the next answers to the gate are lost.
    pub lost_answers: Arc<AtomicU64>,
    /// The commands that gates have sent.
    pub reports: Mutex<Vec<Command>>,
}

impl Desk {
    /// Applies a command that the ledger must accept.
    #[track_caller]
    pub fn accept(&self, command: Command) {
        self.apply(command).expect("the ledger accepts it");
    }

    fn apply(&self, command: Command) -> Result<Reply, Rejection> {
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: self.clock.monotonic().since(self.began_at).as_millis() as u64,
            wall: WallTime(self.clock.wall_ms()),
            wall_jumped_ms: 0,
        };
        let actor = Actor::new("test").expect("an actor");
        let mut ledger = self.ledger.lock();
        let applied = ledger.apply(stamp, &[(actor, command)]);
        assert_eq!(applied.failed_self_checks, []);
        applied.results.into_iter().next().expect("one result")
    }
}

impl LocalLedger for Desk {
    fn execute(&self, command: Command) -> Result<Reply, Failure> {
        let sent = command.clone();
        self.reports.lock().push(sent);
        let result = self.apply(command);
        let one_less = |left: u64| left.checked_sub(1);
        let lose = self
            .lost_answers
            .try_update(Ordering::SeqCst, Ordering::SeqCst, one_less);
        match lose {
            Ok(_) => Err(Failure::Unknown(Status::unknown("lost on purpose"))),
            Err(_) => result.map_err(Failure::Rejected),
        }
    }

    fn view(&self, invoice: &InvoiceId) -> Option<InvoiceView> {
        self.ledger.lock().invoice_view(invoice)
    }

    fn audit_records(&self, invoice: &InvoiceId) -> Vec<AuditRecord> {
        self.ledger.lock().history(invoice)
    }

    fn boottime(&self) -> BootTime {
        self.clock.boottime()
    }
}

/// A lease that a test can take away.
pub struct Held {
    pub bill: Bill,
    pub known: Option<Attempt>,
    nothing_in_flight: bool,
    token: FencingToken,
    stands: Arc<AtomicBool>,
}

impl HeldLease for Held {
    fn token(&self) -> FencingToken {
        self.token
    }

    fn is_valid(&self) -> bool {
        self.stands.load(Ordering::SeqCst)
    }

    fn nothing_in_flight(&self) -> bool {
        self.nothing_in_flight
    }
}

pub struct World {
    pub desk: Desk,
    pub sandbox: Arc<Sandbox>,
    pub clock: Arc<MovedClock>,
    pub places: Arc<Places>,
    pub env: Env,
}

impl World {
    pub async fn new() -> World {
        World::with(|_| {}).await
    }

    /// `inv-1` is submitted.
    pub async fn with_invoice() -> World {
        let world = World::new().await;
        world.submit("inv-1");
        world
    }

    /// `faults`: as in `World::faults`.
    pub async fn faulty(faults: &str) -> World {
        let world = World::new().await;
        world.faults(faults);
        world
    }

    /// `change`: how the provider differs from the default.
    pub async fn with(change: impl FnOnce(&mut Settings)) -> World {
        let mut settings = Settings::default();
        change(&mut settings);
        let clock = Arc::new(MovedClock::default());
        let env = Env {
            clock: clock.clone(),
            ..Env::real()
        };
        let sandbox = Sandbox::start(env, settings, "127.0.0.1:0")
            .await
            .expect("a sandbox on loopback");
        World::beside(Arc::new(sandbox), "test", clock)
    }

    /// The same ledger, restored from a backup that has only the submitted `inv-1`.
    pub fn restored(&self) -> World {
        let restored = self.other_ledger("test");
        restored.submit("inv-1");
        restored
    }

    /// Another ledger that charges on the same provider account.
    pub fn other_ledger(&self, name: &str) -> World {
        World::beside(self.sandbox.clone(), name, self.clock.clone())
    }

    fn beside(sandbox: Arc<Sandbox>, ledger_id: &str, clock: Arc<MovedClock>) -> World {
        let config = Config {
            retries_max: 100,
            ..Config::default()
        };
        let desk = Desk {
            ledger: Mutex::new(Ledger::new(config)),
            began_at: clock.monotonic(),
            clock: clock.clone(),
            leases: AtomicU64::new(0),
            lost_answers: Arc::default(),
            reports: Mutex::default(),
        };
        desk.accept(Command::Bootstrap(Bootstrap {
            ledger_id: LedgerId::new(ledger_id).expect("an id"),
            no_prior_charges: true,
        }));
        desk.accept(Command::StartRelease(FinishUpgrade {
            release: billing_core::release::RELEASE,
            settled_kept: u32::MAX,
            audit_kept: u32::MAX,
        }));
        let places = Arc::new(Places::default());
        let env = Env {
            clock: clock.clone(),
            pauses: places.clone(),
            ..Env::real()
        };
        World {
            desk,
            sandbox,
            clock,
            places,
            env,
        }
    }

    /// The configuration of a gate that charges every customer by this payment method.
    pub fn config(&self, method: &str) -> GateConfig {
        GateConfig {
            provider: "stripe".to_owned(),
            profile: Profile::named("stripe", SHIPPED).expect("shipped"),
            endpoint: Endpoint::plain(&self.sandbox.local_addr().to_string()).expect("an address"),
            authority: None,
            account: "default".to_owned(),
            key: SecretKey::new("sk_test_gate").expect("a test key"),
            live: false,
            rate: None,
            look_for_earlier_payments: true,
            payers: everyone(None, method),
        }
    }

    pub fn gate(&self, method: &str) -> Gate {
        self.gate_with(method, |_| {})
    }

    pub fn gate_with(&self, method: &str, change: impl FnOnce(&mut GateConfig)) -> Gate {
        let mut config = self.config(method);
        change(&mut config);
        Gate::new(self.env.clone(), config).expect("a gate")
    }

    /// A gate that charges this customer of the provider. `method` may be empty.
    pub fn gate_of_customer(&self, customer: &str, method: &str) -> Gate {
        self.gate_with("", |config| {
            config.payers = everyone(Some(customer), method)
        })
    }

    /// Creates a customer at the provider and returns its id.
    pub async fn customer(&self, more: &str) -> String {
        self.create("/v1/customers", more).await
    }

    /// Sends a request to the provider, without a gate.
    pub async fn call(&self, request: Request) -> Value {
        let address = self.sandbox.local_addr().to_string();
        let response = request.bearer("sk_test_gate").send(&address).await;
        response
            .and_then(|response| response.json())
            .expect("a response in JSON")
    }

    /// Creates an object at the provider, as another program would. Returns its id.
    pub async fn create(&self, path: &str, form: &str) -> String {
        let made = self
            .call(Request::new(&format!("POST {path}")).form(form))
            .await;
        assert!(made["id"].is_string(), "{made}");
        made["id"].as_str().expect("an id").to_owned()
    }

    /// Creates a customer with this default payment method.
    pub async fn customer_with(&self, method: &str) -> String {
        let default = "invoice_settings[default_payment_method]";
        self.customer(&format!("payment_method={method}&{default}={method}"))
            .await
    }

    /// The shop creates its own PaymentIntent for `inv-1`.
    pub async fn shop_payment(&self, customer: &str, more: &str) -> String {
        let form = format!(
            "amount=1500&currency=eur&customer={customer}&metadata[invoice_id]=inv-1&{more}"
        );
        self.create("/v1/payment_intents", &form).await
    }

    /// The customer opens the 3-D Secure page of the first PaymentIntent. Returns its id.
    pub async fn open_challenge(&self) -> String {
        let ids = self.intents("id").await;
        let path = format!(
            "/v1/payment_intents/{}/confirm",
            ids[0].as_str().expect("an id")
        );
        self.create(&path, "payment_method=pm_card_authenticationRequired")
            .await
    }

    /// One field of every PaymentIntent, the oldest first.
    pub async fn intents(&self, field: &str) -> Vec<Value> {
        let list = Request::new("GET /v1/payment_intents?limit=100");
        let list = self.call(list).await;
        list["data"]
            .as_array()
            .expect("a list")
            .iter()
            .rev()
            .map(|intent| intent[field].clone())
            .collect()
    }

    /// The provider has these faults from now on, and no others. The text is the form of the
    /// sandbox's `POST /_config/faults`, such as `lose_reply_every=2&ignore_keys=true`.
    pub fn faults(&self, faults: &str) {
        set_faults(&self.sandbox.sandbox_handle(), faults);
    }

    /// The same from when a gate next reaches `place`.
    pub fn faults_at(&self, place: &'static str, faults: &'static str) {
        let sandbox_handle = self.sandbox.sandbox_handle();
        self.places
            .once(place, async move { set_faults(&sandbox_handle, faults) });
    }

    /// Advances the clock when a gate next reaches `place`.
    pub fn advance_at(&self, place: &'static str, by: Duration) {
        let clock = self.clock.clone();
        self.places.once(place, async move { clock.advance(by) });
    }

    /// The holder believes that it has lost the lease when a gate next reaches `place`.
    pub fn lose_lease_at(&self, place: &'static str, held: &Held) {
        let stands = held.stands.clone();
        let lose = async move { stands.store(false, Ordering::SeqCst) };
        self.places.once(place, lose);
    }

    /// The next `count` answers of the ledger are lost when a gate next reaches `place`.
    pub fn lose_answers_at(&self, place: &'static str, count: u64) {
        let lost_answers = self.desk.lost_answers.clone();
        let lose = async move { lost_answers.store(count, Ordering::SeqCst) };
        self.places.once(place, lose);
    }

    pub fn submit(&self, invoice: &str) {
        self.submit_amount(invoice, 1500, "EUR");
    }

    pub fn submit_amount(&self, invoice: &str, amount_minor: u64, currency: &str) {
        self.submit_for("ana", invoice, amount_minor, currency);
    }

    pub fn submit_for(&self, customer: &str, invoice: &str, amount_minor: u64, currency: &str) {
        let submit = SubmitInvoice {
            invoice: id(invoice),
            customer: CustomerId::new(customer).expect("an id"),
            amount: AmountMinor::new(amount_minor).expect("an amount"),
            currency: Currency::new(currency).expect("a currency"),
            due_at: None,
            priority: Priority::default(),
        };
        self.desk.accept(Command::SubmitInvoice(submit));
    }

    /// An operator records a bank transfer for `inv-1`.
    pub fn transfer(&self, reference: &str, amount_minor: u64) {
        let reference = Reference::new(reference).expect("a reference");
        let mut entry = RecordEntry::new(&id("inv-1"), &reference, EntryKind::Transfer);
        entry.amount = AmountMinor::new(amount_minor).ok();
        self.desk.accept(Command::RecordEntry(Box::new(entry)));
    }

    /// Leases the invoice. Advances the clock past its back-off if necessary.
    pub fn lease(&self, invoice: &str) -> Held {
        match self.lease_unless_ended(invoice) {
            Some(held) => held,
            None => panic!("{invoice} cannot be leased: {}", self.status(invoice)),
        }
    }

    /// Like `lease`. None: the invoice is PAID, FAILED or in REVIEW.
    pub fn lease_unless_ended(&self, invoice: &str) -> Option<Held> {
        // Acquiring too early would lengthen the back-off, so advance the clock first.
        for _ in 0..3 {
            if matches!(
                self.status(invoice),
                InvoiceStatus::Paid | InvoiceStatus::Failed | InvoiceStatus::Review
            ) {
                return None;
            }
            let next_try_in_ms = self.view(invoice).next_try_in_ms;
            if next_try_in_ms == 0
                && let Some(held) = self.try_lease(invoice)
            {
                return Some(held);
            }
            self.clock
                .advance(Duration::from_millis(next_try_in_ms + 1));
        }
        panic!("{invoice} cannot be leased: {}", self.status(invoice));
    }

    /// Advances the clock until the ledger would offer the invoice to a worker.
    pub fn wait_until_claimable(&self, invoice: &str) {
        self.clock
            .advance(Duration::from_millis(self.view(invoice).next_try_in_ms));
        while self.status(invoice) == InvoiceStatus::Waiting {
            self.clock.advance(Duration::from_secs(600));
        }
    }

    pub fn try_lease(&self, invoice: &str) -> Option<Held> {
        let number = self.desk.leases.fetch_add(1, Ordering::SeqCst) + 1;
        let acquire = AcquireLease {
            invoice: id(invoice),
            requester: Requester::Implicit {
                request: RequestId::new(u128::from(number).to_be_bytes()),
                holder: HolderId::new("gate").expect("a name"),
                ttl: TtlMs::new(300_000).expect("a TTL"),
            },
            wait: WaitMs::new(0).expect("no wait"),
        };
        let Ok(Reply::Leased(leased)) = self.desk.apply(Command::AcquireLease(acquire)) else {
            return None;
        };
        let view = self.view(invoice);
        let mut bill = view.bill.expect("submitted");
        bill.amount = AmountMinor::new(view.balance.due).unwrap_or(bill.amount);
        Some(Held {
            bill,
            known: leased.open_attempt.as_deref().map(Attempt::from),
            nothing_in_flight: leased
                .open_attempt
                .is_some_and(|open| open.look_up_in_ms == 0),
            token: leased.lease.token,
            stands: Arc::new(AtomicBool::new(true)),
        })
    }

    /// Ends the lease as its expiry would. The holder does not notice.
    pub fn release(&self, held: &Held) {
        let release = ReleaseLease::ByToken {
            invoice: held.bill.invoice.clone(),
            token: held.token,
        };
        self.desk.accept(Command::ReleaseLease(release));
    }

    pub async fn charge(&self, gate: &Gate, held: &Held) -> ChargeOutcome {
        gate.charge(&self.desk, held, &held.bill, held.known.as_ref())
            .await
    }

    /// Leases and charges the invoice. Releases the lease if the outcome has not ended it.
    pub async fn run(&self, gate: &Gate, invoice: &str) -> ChargeOutcome {
        let held = self.lease(invoice);
        let outcome = self.charge(gate, &held).await;
        if !outcome.ended_the_lease() {
            self.release(&held);
        }
        outcome
    }

    /// Runs a charge of `inv-1`. The gate waits at `place` until `meanwhile` is done.
    pub async fn run_while(
        &self,
        place: &'static str,
        gate: &Gate,
        meanwhile: impl Future<Output = ()>,
    ) -> ChargeOutcome {
        let (stalled, wake) = self.places.stall(place);
        let meanwhile = async {
            stalled.await.expect("it stalls");
            meanwhile.await;
            wake.send(()).expect("it still sleeps");
        };
        tokio::join!(self.run(gate, "inv-1"), meanwhile).0
    }

    /// Runs a charge and compares its `summary`.
    #[track_caller]
    pub fn check(&self, gate: &Gate, invoice: &str, expected: &str) -> impl Future<Output = ()> {
        let caller = Location::caller();
        async move {
            let outcome = self.run(gate, invoice).await;
            let seen = summary(&outcome);
            assert_eq!(seen, expected, "{invoice} at {caller}: {outcome:?}");
        }
    }

    /// Runs a charge that succeeds. It is the only one of the invoice.
    #[track_caller]
    pub fn check_paid_once(&self, gate: &Gate, invoice: &str) -> impl Future<Output = ()> {
        let charged = self.check(gate, invoice, "charged: PAID");
        async move {
            charged.await;
            self.assert_paid_once(invoice);
        }
    }

    #[track_caller]
    pub fn assert_paid_once(&self, invoice: &str) {
        self.assert_charged(invoice, InvoiceStatus::Paid, 1);
        assert_eq!(self.alarms(), 0);
    }

    /// The reason that the ledger shows for the invoice contains `words`.
    #[track_caller]
    pub fn assert_reason(&self, invoice: &str, words: &str) {
        let reason = self.view(invoice).reason.expect("a reason");
        assert!(reason.as_str().contains(words), "{reason}");
    }

    /// The invoice has no open attempt and no object, and needs a person for a reason with `words`.
    #[track_caller]
    pub fn assert_held(&self, invoice: &str, words: &str) {
        self.assert_reason(invoice, words);
        let view = self.view(invoice);
        assert!(view.open_attempt.is_none() && view.object.is_none());
        assert_eq!(self.cause(invoice), Some(UnpaidCause::Held));
        let case = view.collection.and_then(|collection| collection.case);
        assert!(matches!(case, Some(Collection::NeedsPerson(_))), "{case:?}");
    }

    /// `times`: how often the provider has charged the invoice.
    #[track_caller]
    pub fn assert_charged(&self, invoice: &str, status: InvoiceStatus, times: usize) {
        let seen = (self.status(invoice), self.charged(invoice));
        assert_eq!(seen, (status, times), "{invoice}");
    }

    /// The lease holder dies when it reaches `place`, and its lease ends.
    pub async fn dies_at(&self, place: &'static str, gate: &Gate, invoice: &str) {
        let held = self.lease(invoice);
        let (reached, _never_woken) = self.places.stall(place);
        tokio::select! {
            ended = self.charge(gate, &held) => panic!("{place} was not reached: {ended:?}"),
            reached = reached => reached.expect("it stalls"),
        }
        self.release(&held);
        assert_eq!(self.status(invoice), InvoiceStatus::InDoubt);
    }

    /// The slow gate stalls between its last check and the send, which no check can prevent. Its
    /// lease ends, and the fast gate charges the invoice. Then the slow one sends, too. `forget`:
    /// the provider forgets its idempotency keys before that.
    pub async fn charge_late(&self, slow: &Gate, fast: &Gate, invoice: &str, forget: bool) {
        let first = self.lease(invoice);
        let (stalled, wake) = self.places.stall("checked");
        let meanwhile = async {
            stalled.await.expect("it stalls");
            self.release(&first);
            self.check_paid_once(fast, invoice).await;
            if forget {
                assert!(self.sandbox.sandbox_handle().forget_keys() > 0);
            }
            wake.send(()).expect("it still sleeps");
        };
        let (late, ()) = tokio::join!(self.charge(slow, &first), meanwhile);
        assert!(matches!(late, ChargeOutcome::Charged { .. }), "{late:?}");
    }

    pub fn status(&self, invoice: &str) -> InvoiceStatus {
        // The ledger handles expired deadlines when it applies a command.
        self.desk.accept(Command::Tick);
        self.view(invoice).status
    }

    pub fn view(&self, invoice: &str) -> InvoiceView {
        self.desk.view(&id(invoice)).expect("submitted")
    }

    /// The provider's id of the payment.
    pub fn reference(&self, invoice: &str) -> String {
        let reference = self.view(invoice).charge_reference;
        reference.expect("charged").to_string()
    }

    /// Why the last lease holder has left the invoice unpaid.
    pub fn cause(&self, invoice: &str) -> Option<UnpaidCause> {
        Some(self.view(invoice).collection?.unpaid?.cause)
    }

    pub fn alarms(&self) -> u64 {
        self.desk.ledger.lock().charge_alarms()
    }

    pub fn attempts(&self, invoice: &str) -> u32 {
        self.view(invoice).attempts
    }

    /// How often the provider has charged the invoice.
    pub fn charged(&self, invoice: &str) -> usize {
        let books = self.sandbox.sandbox_handle().books();
        books["invoices"][invoice]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|row| row[3] == "succeeded")
            .count()
    }

    /// The amounts that the provider has charged for `inv-1`, and that no bank has taken back
    /// whole.
    pub fn amounts(&self) -> Vec<u64> {
        let books = self.sandbox.sandbox_handle().books();
        books["invoices"]["inv-1"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|row| row[3] == "succeeded")
            .filter_map(|row| row[1].as_u64())
            .collect()
    }

    /// A total in the provider's books, such as `payment_intents` or `charges`. Declined charges
    /// count, too.
    pub fn total(&self, what: &str) -> u64 {
        let books = self.sandbox.sandbox_handle().books();
        books["totals"][what].as_u64().expect("a number")
    }
}

/// The outcome of a charge in a few words, with the invoice's new status.
pub fn summary(outcome: &ChargeOutcome) -> String {
    match outcome {
        ChargeOutcome::Charged {
            earlier: true,
            status,
            ..
        } => format!("charged earlier: {status}"),
        ChargeOutcome::Charged { status, .. } => format!("charged: {status}"),
        ChargeOutcome::Declined { status, .. } => format!("declined: {status}"),
        ChargeOutcome::Pending { status } => format!("pending: {status}"),
        ChargeOutcome::NothingFound { status } => format!("nothing found: {status}"),
        ChargeOutcome::ObjectCancelled { status } => format!("cancelled: {status}"),
        ChargeOutcome::Postponed { .. } => "postponed".to_owned(),
        ChargeOutcome::NotHandled {
            key_refused: true, ..
        } => "key refused".to_owned(),
        ChargeOutcome::NotHandled { .. } => "not handled".to_owned(),
        ChargeOutcome::InDoubt { settled: true, .. } => "in doubt".to_owned(),
        ChargeOutcome::InDoubt { settled: false, .. } => "in doubt, not recorded".to_owned(),
        ChargeOutcome::LeaseLost => "lease lost".to_owned(),
        ChargeOutcome::Refused(_) => "refused".to_owned(),
        ChargeOutcome::NotBegun(_) => "not begun".to_owned(),
        ChargeOutcome::ChargedUnsettled { .. } => "charged, not recorded".to_owned(),
    }
}

/// All customers pay in this way.
pub fn everyone(customer: Option<&str>, method: &str) -> Payers {
    Payers::Everyone(Payer {
        provider_customer: customer.map(str::to_owned),
        payment_method: method.to_owned(),
    })
}

fn set_faults(provider: &SandboxHandle, faults: &str) {
    provider.set_faults(Faults::default());
    provider
        .configure("/_config/faults", faults)
        .expect("the sandbox has these faults");
}

pub fn id(invoice: &str) -> InvoiceId {
    InvoiceId::new(invoice).expect("an id")
}

/// Past `not_after` + `in_flight_max` of the shipped profile.
pub const QUIET: Duration = Duration::from_mins(41);
