//! An outage of a provider costs a handful of invoices. See docs/internals/outages.md.

use billing_core::providers::{AppliedEntry, Health, PROVIDERS_MAX, Providers};
use billing_core::*;

const WALL_START_MS: u64 = 1_790_000_000_000;

/// A ledger with the memory of its leader.
struct Leader {
    ledger: Ledger,
    providers: Providers,
    now_ms: u64,
    requests: u128,
}

/// What a Begin gets.
#[derive(Debug, PartialEq)]
enum Answer {
    Permitted(OwnPermission),
    Withheld { wait_ms: u64 },
    Other,
}

fn unknown() -> OwnOutcome {
    OwnOutcome::Unknown { detail: None }
}

fn charged() -> OwnOutcome {
    OwnOutcome::Charged(OwnPayment {
        id: None,
        amount: None,
        currency: None,
    })
}

fn declined() -> OwnOutcome {
    OwnOutcome::Declined {
        code: DeclineCode::new("no").unwrap(),
        retry: OwnRetry::BackOff,
    }
}

fn not_sent() -> OwnOutcome {
    OwnOutcome::NotSent {
        detail: None,
        retry_in: RetryInMs::nearest(1_000),
    }
}

fn answer_of(state: &OwnChargeState) -> Answer {
    match state {
        OwnChargeState::WithNextCall { state, .. } => answer_of(state),
        OwnChargeState::Withheld { wait_ms, .. } => Answer::Withheld { wait_ms: *wait_ms },
        _ => Answer::Other,
    }
}

impl Leader {
    fn new() -> Self {
        let mut leader = Self {
            ledger: Ledger::new(Config::default()),
            providers: Providers::default(),
            now_ms: 0,
            requests: 0,
        };
        leader.send(Command::StartRelease(FinishUpgrade {
            release: limits::RELEASE,
            settled_kept: u32::MAX,
            audit_kept: u32::MAX,
        }));
        leader.send(Command::Bootstrap(Bootstrap {
            ledger_id: LedgerId::new("L").unwrap(),
            no_prior_charges: true,
        }));
        leader
    }

    /// A leader whose provider `psp` has just given ten unknown outcomes, for `u0` to `u9`.
    fn in_outage() -> Self {
        let mut leader = Self::new();
        for number in 0..10 {
            leader.charge(&format!("u{number}"), unknown());
        }
        leader
    }

    fn wall(&self) -> WallTime {
        WallTime(WALL_START_MS + self.now_ms)
    }

    fn send(&mut self, mut command: Command) -> Reply {
        let now = ClusterTime(self.now_ms);
        if let Command::BeginAtProvider(named) = &mut command {
            named.admission = self.providers.admit(&self.ledger, named, now);
        }
        let wall = self.wall();
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: self.now_ms,
            wall,
            wall_jumped_ms: 0,
        };
        let batch = [(Actor::new("app").unwrap(), command)];
        let result = self.ledger.apply(stamp, &batch).results.remove(0);
        let is_own = true;
        let entry = AppliedEntry { now, wall, is_own };
        self.providers.observe(&batch[0].1, &result, entry);
        result.unwrap()
    }

    fn wait(&mut self, wait_ms: u64) {
        self.now_ms += wait_ms;
        self.send(Command::Tick);
    }

    fn request(&mut self, invoice: &str, provider: &str) -> BeginAtProvider {
        self.requests += 1;
        let amount = AmountMinor::new(49).unwrap();
        let begin = BeginOwnCharge {
            invoice: InvoiceId::new(invoice).unwrap(),
            customer: CustomerId::new(invoice).unwrap(),
            total: amount,
            currency: Currency::new("EUR").unwrap(),
            amount,
            request: RequestId::new(self.requests.to_be_bytes()),
            is_repeat: false,
            lease: OwnLease::New {
                holder: HolderId::new("app").unwrap(),
                ttl: None,
            },
            times: OwnTimes {
                send_window: ValidForMs::new(limits::OWN_SEND_WINDOW_MS).unwrap(),
                in_flight: InFlightMs::new(limits::OWN_IN_FLIGHT_MS).unwrap(),
                keys_honoured: None,
            },
        };
        let caller = OwnCaller::default();
        BeginAtProvider {
            attempt: BeginOwnAttempt { begin, caller },
            provider: ProviderId::new(provider).unwrap(),
            admission: Admission::Open,
        }
    }

    fn request_with_keys(&mut self, invoice: &str) -> BeginAtProvider {
        let mut request = self.request(invoice, "psp");
        request.attempt.begin.times.keys_honoured = ValidForMs::new(86_400_000).ok();
        request
    }

    fn answer(&mut self, command: Command) -> Answer {
        match self.send(command) {
            Reply::Permitted(permission) => Answer::Permitted(*permission),
            Reply::OwnChargeState(state) => answer_of(&state),
            other => panic!("Begin gets {other:?}"),
        }
    }

    fn ask(&mut self, request: BeginAtProvider) -> Answer {
        self.answer(Command::BeginAtProvider(Box::new(request)))
    }

    fn begin(&mut self, invoice: &str) -> Answer {
        let request = self.request(invoice, "psp");
        self.ask(request)
    }

    /// Reports the outcome of what must be a permission.
    #[track_caller]
    fn finish(&mut self, answer: &Answer, outcome: OwnOutcome) {
        let Answer::Permitted(permission) = answer else {
            panic!("no permission, but {answer:?}");
        };
        self.send(Command::EndOwnFunction(Box::new(FinishOwnCharge {
            key: permission.key.clone(),
            token: permission.token,
            outcome,
        })));
    }

    #[track_caller]
    fn charge(&mut self, invoice: &str, outcome: OwnOutcome) {
        let answer = self.begin(invoice);
        self.finish(&answer, outcome);
    }

    fn health(&self) -> Health {
        self.providers.health(self.wall()).next().unwrap().1
    }
}

fn withheld(wait_ms: u64) -> Answer {
    Answer::Withheld { wait_ms }
}

#[test]
fn the_first_probe_comes_at_once_and_the_waits_double_up_to_four_minutes() {
    let mut leader = Leader::in_outage();
    for (number, wait_s) in [2, 4, 8, 16, 32, 64, 128, 240, 240].into_iter().enumerate() {
        leader.charge(&format!("probe{number}"), unknown());
        assert_eq!(leader.begin("next"), withheld(wait_s * 1_000));
        leader.wait(wait_s * 1_000 - 1);
        assert_eq!(leader.begin("next"), withheld(1));
        leader.wait(1);
    }
    assert!(leader.health().withheld_since.is_some());
    leader.charge("next", declined());
    assert!(leader.health().withheld_since.is_none());
    let running = [leader.begin("a"), leader.begin("b")];
    assert!(matches!(
        running,
        [Answer::Permitted(_), Answer::Permitted(_)]
    ));
}

#[test]
fn an_answer_between_unknown_outcomes_starts_the_count_anew_and_a_repeated_report_counts_once() {
    let mut leader = Leader::new();
    for number in 0..30 {
        let answer = leader.begin(&format!("inv{number}"));
        let outcome = if number % 10 == 9 {
            charged()
        } else {
            unknown()
        };
        leader.finish(&answer, outcome.clone());
        leader.finish(&answer, outcome);
        assert!(!leader.providers.has_outage());
    }
    assert_eq!(leader.health().counts.outcomes.values().sum::<u64>(), 30);
}

#[test]
fn only_one_probe_runs_and_a_holder_that_never_reports_is_replaced() {
    let mut leader = Leader::in_outage();
    assert!(matches!(leader.begin("probe"), Answer::Permitted(_)));
    leader.wait(59_000);
    assert_eq!(leader.begin("next"), withheld(2_000));
    leader.wait(1_000);
    leader.charge("next", charged());
    assert!(!leader.providers.has_outage());
}

#[test]
fn neither_a_look_up_nor_an_unsent_request_ends_the_outage() {
    let mut leader = Leader::in_outage();
    leader.send(Command::FinishOwnCharge(Box::new(FinishOwnCharge {
        key: IdempotencyKey::parse("L.1.u0").unwrap(),
        token: FencingToken::NONE,
        outcome: charged(),
    })));
    leader.charge("probe", not_sent());
    assert_eq!(leader.begin("next"), withheld(2_000));
}

#[test]
fn the_answer_to_a_request_from_before_the_outage_only_makes_a_probe_due() {
    let mut leader = Leader::new();
    let slow = leader.begin("slow");
    assert!(matches!(leader.begin("dead"), Answer::Permitted(_)));
    for number in 0..11 {
        leader.charge(&format!("u{number}"), unknown());
    }
    leader.send(Command::FinishOwnCharge(Box::new(FinishOwnCharge {
        key: IdempotencyKey::parse("L.1.dead").unwrap(),
        token: FencingToken::NONE,
        outcome: charged(),
    })));
    assert_eq!(leader.begin("next"), withheld(2_000));
    leader.finish(&slow, charged());
    leader.charge("probe", unknown());
    assert_eq!(leader.begin("next"), withheld(4_000));
}

#[test]
fn an_outage_withholds_nothing_but_a_new_attempt_at_its_provider() {
    let mut leader = Leader::new();
    leader.charge("paid", charged());
    let request = leader.request_with_keys("keyed");
    let keyed = leader.ask(request);
    leader.finish(&keyed, unknown());
    let mut granted = leader.request("granted", "psp");
    let first = leader.ask(granted.clone());
    for number in 0..10 {
        leader.charge(&format!("u{number}"), unknown());
    }
    assert_eq!(leader.begin("new"), withheld(2_000));
    assert!(
        leader
            .ledger
            .own_invoice(&InvoiceId::new("new").unwrap(), None)
            .is_ok()
    );

    assert_eq!(leader.begin("paid"), Answer::Other);
    assert_eq!(leader.begin("u0"), Answer::Other);
    granted.attempt.begin.is_repeat = true;
    assert_eq!(leader.ask(granted), first);
    let other = leader.request("elsewhere", "bank");
    let other = leader.ask(other);
    leader.finish(&other, charged());
    let unnamed = leader.request("unnamed", "psp").attempt.begin;
    let unnamed = leader.answer(Command::BeginOwnCharge(Box::new(unnamed)));
    leader.finish(&unnamed, charged());
    assert_eq!(leader.begin("new"), withheld(2_000));

    leader.wait(2_000);
    leader.charge("probe", unknown());
    leader.wait(3_999);
    let request = leader.request_with_keys("keyed");
    let continued = leader.ask(request);
    assert!(
        matches!(&continued, Answer::Permitted(again) if again.is_continued),
        "{continued:?}"
    );
}

#[test]
fn calls_without_a_name_are_never_withheld() {
    let mut leader = Leader::new();
    for number in 0..30 {
        let begin = leader.request(&format!("inv{number}"), "psp").attempt.begin;
        let answer = leader.answer(Command::BeginOwnCharge(Box::new(begin)));
        leader.finish(&answer, unknown());
    }
    assert!(leader.health().is_failing());
}

#[test]
fn a_due_probe_is_kept_for_a_fresh_invoice_for_half_a_minute() {
    let mut leader = Leader::new();
    leader.charge("no-card", not_sent());
    for number in 0..11 {
        leader.charge(&format!("u{number}"), unknown());
    }
    assert_eq!(leader.begin("fresh"), withheld(2_000));
    leader.wait(2_000);
    assert_eq!(leader.begin("no-card"), withheld(2_000));
    leader.charge("fresh", unknown());

    assert_eq!(leader.begin("gone"), withheld(4_000));
    leader.wait(4_000);
    assert_eq!(leader.begin("no-card"), withheld(2_000));
    leader.wait(30_000);
    leader.charge("no-card", charged());
}

#[test]
fn a_probe_that_the_ledger_refuses_is_still_kept_for_a_fresh_invoice() {
    let mut leader = Leader::new();
    leader.charge("no-card", not_sent());
    for number in 0..11 {
        leader.charge(&format!("u{number}"), unknown());
    }
    for fresh in ["fresh", "other"] {
        assert_eq!(leader.begin(fresh), withheld(2_000));
    }
    leader.wait(2_000);
    let mut wrong = leader.request("other", "psp");
    wrong.attempt.begin.customer = CustomerId::new("stranger").unwrap();
    assert_eq!(leader.ask(wrong), Answer::Other);
    assert_eq!(leader.begin("no-card"), withheld(2_000));
    leader.charge("fresh", charged());
}

#[test]
fn an_invoice_that_is_withheld_for_a_day_needs_a_person() {
    let mut leader = Leader::in_outage();
    let is_listed = |leader: &Leader| {
        let view = leader.ledger.invoice_view(&InvoiceId::new("inv").unwrap());
        let case = view.unwrap().collection.unwrap().case;
        case == Some(Collection::NeedsPerson(PersonReason::BeginRefused))
    };
    for (probe, expected) in [("a", false), ("b", false), ("c", true)] {
        leader.charge(probe, unknown());
        assert!(matches!(leader.begin("inv"), Answer::Withheld { .. }));
        assert_eq!(is_listed(&leader), expected);
        leader.wait(limits::DAY_MS / 2);
    }
}

#[test]
fn an_operator_can_pause_a_named_provider() {
    let mut leader = Leader::new();
    let request = leader.request_with_keys("keyed");
    let keyed = leader.ask(request);
    leader.finish(&keyed, unknown());
    leader.wait(60_000);
    leader.send(Command::PauseProvider(PauseProvider {
        provider: ProviderId::new("psp").unwrap(),
        paused: true,
        reason: Evidence::new("wrong account").unwrap(),
    }));
    assert_eq!(leader.begin("inv"), Answer::Other);
    let request = leader.request_with_keys("keyed");
    assert_eq!(leader.ask(request), Answer::Other);
    let other = leader.request("inv", "bank");
    assert!(matches!(leader.ask(other), Answer::Permitted(_)));
}

#[test]
fn further_names_share_one_count_until_the_first_ones_fall_silent() {
    let mut leader = Leader::new();
    let names_after = |leader: &mut Leader, name: &str| {
        let request = leader.request(name, name);
        let answer = leader.ask(request);
        if matches!(answer, Answer::Permitted(_)) {
            leader.finish(&answer, unknown());
        }
        leader.providers.health(leader.wall()).count()
    };
    for number in 0..3 * PROVIDERS_MAX {
        assert!(names_after(&mut leader, &format!("p{number}")) <= PROVIDERS_MAX + 1);
    }
    assert!(leader.providers.has_outage());
    leader.wait(limits::DAY_MS);
    assert_eq!(names_after(&mut leader, "psp"), 1);
}

#[test]
fn most_charges_fail_if_first_attempts_do_and_that_ends_after_a_day() {
    let mut leader = Leader::new();
    for number in 0..40 {
        let outcome = if number < 15 { declined() } else { charged() };
        leader.charge(&format!("inv{number}"), outcome);
    }
    leader.wait(60_000);
    for number in 0..15 {
        leader.charge(&format!("inv{number}"), declined());
    }
    assert!(!leader.health().is_failing());
    for number in 40..51 {
        leader.charge(&format!("inv{number}"), declined());
    }
    assert!(leader.health().is_failing());
    leader.wait(limits::DAY_MS);
    assert!(!leader.health().is_failing());
}
