//! An outage of a provider costs a handful of invoices. See docs/internals/outages.md.

use std::collections::BTreeSet;

use billing_core::due_queue::{DueQueue, DueRequest};
use billing_core::providers::{AppliedEntry, Health, LABELS_MAX, Providers};
use billing_core::*;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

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
        if let Some(((provider, _), (begin, _))) = command.admission().zip(command.own_begin()) {
            let admission = self.providers.admit(&self.ledger, provider, begin, now);
            command = command.with_admission(admission);
        }
        let wall = self.wall();
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: self.now_ms,
            wall,
            wall_jumped_ms: 0,
        };
        let batch = [(Actor::new("app").unwrap(), command)];
        let mut applied = self.ledger.apply(stamp, &batch);
        let is_own = true;
        let entry = AppliedEntry { now, wall, is_own };
        self.providers
            .observe(&self.ledger, &batch, &applied, entry);
        applied.results.remove(0).unwrap()
    }

    fn wait(&mut self, wait_ms: u64) {
        self.now_ms += wait_ms;
        self.send(Command::Tick);
    }

    fn request(&mut self, invoice: &str, provider: &str) -> BeginOwn {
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
        BeginOwn {
            attempt: BeginOwnAttempt { begin, caller },
            provider: ProviderId::new(provider).ok(),
            admission: Admission::Open,
            is_at_most: false,
        }
    }

    fn request_with_keys(&mut self, invoice: &str) -> BeginOwn {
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

    fn ask(&mut self, request: BeginOwn) -> Answer {
        self.answer(Command::BeginOwn(Box::new(request)))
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

    fn has_outage(&self, provider: &str) -> bool {
        self.providers
            .has_outage(ProviderId::new(provider).ok().as_ref())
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
fn an_outage_begins_when_a_fifth_of_the_outcomes_is_unknown_and_a_repeated_report_counts_once() {
    let mut leader = Leader::new();
    for number in 0..300 {
        let answer = leader.begin(&format!("inv{number}"));
        let outcome = if number % 6 == 5 {
            unknown()
        } else {
            declined()
        };
        leader.finish(&answer, outcome.clone());
        leader.finish(&answer, outcome);
        assert!(!leader.has_outage("psp"));
    }
    assert_eq!(leader.health().counts.outcomes.values().sum::<u64>(), 300);
    for number in 0..4 {
        leader.charge(&format!("u{number}"), unknown());
    }
    assert!(leader.has_outage("psp"));
}

#[test]
fn permissions_that_expire_count_as_unknown() {
    let mut leader = Leader::new();
    for number in 0..10 {
        leader.begin(&format!("killed{number}"));
    }
    assert!(!leader.has_outage("psp"));
    leader.wait(limits::OWN_TTL_MS);
    assert!(leader.has_outage("psp"));
}

#[test]
fn each_answer_allows_one_more_open_permission_and_twenty_end_the_outage() {
    let mut leader = Leader::in_outage();
    for expected in [1, 2, 4, 8, 16, 40] {
        let answers = (0..40).map(|number| leader.begin(&format!("inv{expected}-{number}")));
        let open: Vec<_> = answers
            .filter(|answer| *answer != withheld(2_000))
            .collect();
        assert_eq!(open.len(), expected);
        for answer in &open {
            leader.finish(answer, charged());
        }
    }
    leader.charge("next", unknown());
    assert!(!leader.has_outage("psp"));
}

#[test]
fn an_unknown_outcome_ends_its_round_whatever_the_other_probes_report() {
    let mut leader = Leader::in_outage();
    leader.charge("first", charged());
    let open = [leader.begin("a"), leader.begin("b")];
    leader.finish(&open[0], unknown());
    leader.finish(&open[1], charged());
    assert_eq!(leader.begin("next"), withheld(2_000));
}

/// Eight workers charge 400 invoices for five minutes, and call again when they are told to. Returns
/// how many outcomes are unknown. `request` says of a worker at a time how long its request takes,
/// and in how many of 100 cases it fails.
fn unknown_after_a_run(seed: u64, request: fn(usize, u64) -> (u64, u64)) -> (usize, Leader) {
    let mut leader = Leader::new();
    let mut dice = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut jobs: BTreeSet<(u64, usize)> = (0..400).map(|invoice| (0, invoice)).collect();
    let mut workers: Vec<(u64, Option<(Answer, OwnOutcome)>)> = (0..8).map(|_| (0, None)).collect();
    let mut unknown_count = 0;
    while let Some(worker) = (0..8).min_by_key(|worker| workers[*worker].0)
        && workers[worker].0 < 300_000
    {
        leader.now_ms = workers[worker].0;
        if let Some((answer, outcome)) = workers[worker].1.take() {
            leader.finish(&answer, outcome);
        }
        let next_at = jobs.first().map_or(u64::MAX, |(at, _)| *at);
        workers[worker].0 = next_at.max(leader.now_ms + 1);
        let due = (next_at <= leader.now_ms).then(|| jobs.pop_first());
        let Some((_, invoice)) = due.flatten() else {
            continue;
        };
        match leader.begin(&format!("inv{invoice}")) {
            Answer::Withheld { wait_ms } => drop(jobs.insert((leader.now_ms + wait_ms, invoice))),
            answer => {
                let (takes_ms, percent) = request(worker, leader.now_ms);
                let fails = dice.random_range(0..100) < percent;
                unknown_count += usize::from(fails);
                let outcome = if fails { unknown() } else { charged() };
                workers[worker] = (leader.now_ms + takes_ms, Some((answer, outcome)));
            }
        }
    }
    (unknown_count, leader)
}

#[test]
#[ignore = "long"]
fn a_provider_that_fails_in_part_costs_about_forty_invoices_and_a_healthy_one_is_never_paused() {
    type Row = fn(usize, u64) -> (u64, u64);
    let rows: [Row; 6] = [
        |_, _| (300, 100),
        |_, now_ms| (300, if now_ms < 20_000 { 90 } else { 0 }),
        |_, _| (300, 70),
        |_, _| (300, 50),
        |_, _| (300, 30),
        |worker, _| if worker % 3 == 0 { (5, 100) } else { (300, 0) },
    ];
    for (seed, request) in (1..).zip(rows) {
        let (unknown_count, leader) = unknown_after_a_run(seed, request);
        println!("row {seed}: {unknown_count} of 400 are unknown");
        assert!(unknown_count <= 40, "row {seed}: {unknown_count}");
        assert!(leader.health().counts.refusals.contains_key("withheld"));
        // The alert reads this. The provider of the second row has recovered.
        assert_eq!(
            leader.health().withheld_since.is_some(),
            seed != 2,
            "row {seed}"
        );
    }
    let (_, leader) = unknown_after_a_run(7, |_, _| (300, 2));
    assert_eq!(leader.health().counts.permissions, 400);
    assert!(leader.health().counts.refusals.is_empty());
}

#[test]
fn only_one_probe_runs_and_a_holder_that_never_reports_is_replaced() {
    let mut leader = Leader::in_outage();
    assert!(matches!(leader.begin("probe"), Answer::Permitted(_)));
    leader.wait(29_000);
    assert_eq!(leader.begin("next"), withheld(2_000));
    leader.wait(1_000);
    assert_eq!(leader.begin("next"), withheld(2_000));
    leader.wait(2_000);
    leader.charge("next", charged());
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
fn calls_without_a_name_pause_too() {
    let mut leader = Leader::new();
    for number in 0..11 {
        let request = leader.request(&format!("inv{number}"), "");
        let answer = leader.ask(request);
        leader.finish(&answer, unknown());
    }
    let request = leader.request("next", "");
    assert_eq!(leader.ask(request), withheld(2_000));
    leader.charge("named", charged());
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
fn further_names_share_their_counters_and_not_their_outages() {
    let mut leader = Leader::new();
    let charge = |leader: &mut Leader, invoice: String, name: &str, outcome| {
        let request = leader.request(&invoice, name);
        let answer = leader.ask(request);
        leader.finish(&answer, outcome);
    };
    for number in 0..3 * LABELS_MAX {
        let name = format!("p{number}");
        charge(&mut leader, name.clone(), &name, charged());
    }
    assert_eq!(
        leader.providers.health(leader.wall()).count(),
        LABELS_MAX + 1
    );
    for number in 0..11 {
        charge(&mut leader, format!("u{number}"), "down", unknown());
    }
    assert!(leader.has_outage("down"));
    for number in 0..3 {
        charge(&mut leader, format!("inv{number}"), "healthy", charged());
    }
    let mut shown = leader.providers.health(leader.wall());
    assert!(shown.any(|(name, _)| name.is_some_and(|name| name.as_str() == "down")));
}

#[test]
fn the_queue_gets_one_probe_at_a_time() {
    let mut leader = Leader::in_outage();
    let offer = |leader: &mut Leader| {
        let name = ProviderId::new("psp").ok();
        let now = ClusterTime(leader.now_ms);
        let wall = leader.wall();
        leader
            .providers
            .offer_attempts(name.as_ref(), 16, now, wall)
    };
    assert_eq!([offer(&mut leader), offer(&mut leader)], [1, 0]);
    assert!(leader.health().withheld_since.is_some());
    leader.charge("probe", charged());
    assert_eq!(offer(&mut leader), 2);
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

#[test]
fn the_queue_keeps_a_probe_for_an_invoice_without_errors() {
    let mut leader = Leader::new();
    leader.charge("a-no-card", not_sent());
    for number in 0..11 {
        leader.charge(&format!("u{number}"), unknown());
    }
    assert_eq!(leader.begin("z-fresh"), withheld(2_000));
    leader.wait(2_000);
    let now = ClusterTime(leader.now_ms);
    let wall = leader.wall();
    let mut queue = DueQueue::default();
    for (id, call) in leader.ledger.due_calls().flatten() {
        queue.fill(id, &call, now);
    }
    queue.end_waits(now, usize::MAX);
    let request = DueRequest {
        provider: ProviderId::new("psp").ok(),
        prefix: String::new(),
        limit: 16,
    };
    let taken = queue.take(&request, &leader.ledger, &mut leader.providers, now, wall);
    assert_eq!(taken.ids, [InvoiceId::new("z-fresh").unwrap()]);
}
