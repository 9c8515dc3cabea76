//! Each property reports a log that breaks it, and accepts a similar log that does not.

use std::collections::BTreeMap;
use std::time::Duration;

use billing_core::{
    Actor, AuditEvent, AuditRecord, CHAIN_START, ClusterTime, DeclineCode, FencingToken, Finality,
    HolderId, IdempotencyKey, InvoiceId, ObjectId, Reference, SessionId, WallTime, chain_hash,
};
use billing_server::raft::StateHash;

use super::acked_survives::is_evidence_of;
use super::order_search::OrderSearchResult;
use super::same_request_same_answer::granted_once;
use super::*;
use crate::profile::{Provider, guarantees};
use crate::record::{Acknowledgement, Call, CallAnswer, CallRequest, Forgotten, Send};

/// Audit records on one invoice, numbered and chained.
#[derive(Default)]
struct Log(Vec<AuditRecord>);

impl Log {
    fn then(self, at_ms: u64, token: u64, what: AuditEvent) -> Log {
        self.then_under("simulated.1.inv-1", at_ms, token, what)
    }

    fn then_under(mut self, key: &str, at_ms: u64, token: u64, what: AuditEvent) -> Log {
        let mut record = AuditRecord {
            index: self.0.len() as u64 + 1,
            at: ClusterTime(at_ms),
            wall: WallTime(1_000_000 + at_ms),
            actor: Actor::ledger(),
            what,
            invoice: Some(InvoiceId::new("inv-1").expect("an id")),
            token: FencingToken(token),
            key: Some(IdempotencyKey::parse(key).expect("a key")),
            hash: CHAIN_START,
        };
        let before = self.0.last().map_or(CHAIN_START, |last| last.hash);
        record.hash = chain_hash(&before, &record.canonical());
        self.0.push(record);
        self
    }

    /// Charges are allowed, and `token` holds the lease.
    fn held(token: u64) -> Log {
        let evidence = billing_core::Evidence::new("the books").expect("evidence");
        let allowed = AuditEvent::ChargesAllowed { evidence };
        Log::default()
            .then(0, 0, allowed)
            .then(0, token, acquired())
    }

    /// Each record was seen 1 ms after its time.
    fn seen(self) -> Vec<SeenRecord> {
        self.0
            .into_iter()
            .map(|record| SeenRecord {
                not_before: Duration::from_millis(record.at.0),
                at: Duration::from_millis(record.at.0 + 1),
                record,
            })
            .collect()
    }

    /// Passes the records to the property one by one.
    fn shown_to(&self, property: &mut dyn Property, guarantees: &Guarantees) -> PropertyResult {
        let mut replay = Replay::default();
        for record in &self.0 {
            let seen = Duration::from_millis(record.at.0);
            replay.step(record, seen, |step| property.step(step, guarantees))?;
        }
        Ok(())
    }
}

fn holder() -> HolderId {
    HolderId::new("worker-1").expect("a holder")
}

fn acquired() -> AuditEvent {
    AuditEvent::Acquired {
        session: SessionId::new([1; 16]),
        holder: holder(),
    }
}

fn released() -> AuditEvent {
    AuditEvent::Released { holder: holder() }
}

fn declined(finality: Finality) -> AuditEvent {
    AuditEvent::Declined {
        code: DeclineCode::new("card_declined").expect("a code"),
        retryable: true,
        finality,
        proven: true,
    }
}

fn attached(object: &str) -> AuditEvent {
    let object = ObjectId::new(object).expect("an object");
    AuditEvent::ObjectAttached { object }
}

/// Checks that the property accepts `whole` and reports `broken`.
fn check_report<P: Property>(property: impl Fn() -> P, whole: &Log, broken: &Log) {
    let loose = guarantees(Provider::LooseKeys);
    let silent = whole.shown_to(&mut property(), &loose);
    assert!(silent.is_ok(), "{silent:?}");
    assert!(broken.shown_to(&mut property(), &loose).is_err());
}

#[test]
fn a_token_that_does_not_grow_is_reported() {
    let log = |token| {
        Log::held(5)
            .then(1, 5, released())
            .then(2, token, acquired())
    };
    check_report(|| tokens_grow::TokensGrow, &log(6), &log(5));
}

/// A PAID invoice is reopened by an undo at 1 s.
fn reopened_by_undo() -> Log {
    let undone = AuditEvent::Undone {
        action: billing_core::ActionKind::Transfer,
        entry: None,
        reason: None,
    };
    Log::held(5)
        .then(1, 0, AuditEvent::Paid)
        .then(1_000, 0, undone)
        .then(1_000, 0, AuditEvent::Requeued { reason: None })
}

#[test]
fn an_attempt_within_an_hour_of_an_undo_is_reported() {
    let begun_at = |at_ms| reopened_by_undo().then(at_ms, 5, AuditEvent::Begun);
    let early = begun_at(3_600_999);
    check_report(|| undo_waits::UndoWaits, &begun_at(3_601_000), &early);
    let retried = reopened_by_undo()
        .then(2_000, 0, AuditEvent::RetriedNow { reason: None })
        .then(3_000, 5, AuditEvent::Begun);
    check_report(|| undo_waits::UndoWaits, &retried, &early);
}

#[test]
fn a_grant_beside_another_lease_is_reported() {
    let whole = Log::held(5).then(1, 5, released()).then(2, 6, acquired());
    let beside = Log::held(5).then(2, 6, acquired());
    check_report(one_holder::OneHolder::default, &whole, &beside);
}

#[test]
fn a_second_attempt_and_a_second_object_are_reported() {
    let property = || one_open_attempt::OneOpenAttempt;
    let begun = || Log::held(5).then(1, 5, AuditEvent::Begun);
    check_report(property, &begun(), &begun().then(2, 5, AuditEvent::Begun));
    let twice = |object| {
        begun()
            .then(2, 5, attached("pi_1"))
            .then(3, 5, attached(object))
    };
    check_report(property, &twice("pi_1"), &twice("pi_2"));
    let requeued = AuditEvent::Requeued { reason: None };
    check_report(property, &begun(), &begun().then(2, 0, requeued));
}

#[test]
fn an_attempt_before_charges_are_allowed_is_reported() {
    let early = Log::default()
        .then(0, 5, acquired())
        .then(1, 5, AuditEvent::Begun);
    let allowed = Log::held(5).then(1, 5, AuditEvent::Begun);
    check_report(|| one_open_attempt::OneOpenAttempt, &allowed, &early);
}

#[test]
fn a_change_with_an_old_token_is_reported() {
    let log = |token| Log::held(5).then(1, token, AuditEvent::Begun);
    check_report(|| stale_token_refused::StaleTokenRefused, &log(5), &log(4));
}

#[test]
fn a_decline_without_evidence_is_reported() {
    let property = doubt_needs_evidence::DoubtNeedsEvidence::default;
    let begun = || Log::held(5).then(1, 5, AuditEvent::Begun);
    let sole = || declined(Finality::SoleSend);
    let taken_over = begun().then(2, 5, AuditEvent::TakenOver).then(3, 5, sole());
    check_report(property, &begun().then(2, 5, sole()), &taken_over);
    let sticky = begun().then(2, 5, declined(Finality::Sticky));
    check_report(property, &begun(), &sticky);
    let object = || declined(Finality::Object);
    let with_object = begun().then(2, 5, attached("pi_1")).then(3, 5, object());
    check_report(property, &with_object, &begun().then(2, 5, object()));
}

/// A holder's late "unknown" contradicts an operator who has struck its payment, but not a bank
/// that has returned it.
#[test]
fn a_failure_while_a_struck_payment_is_contradicted_is_reported() {
    let payment = Reference::new("pay_1").expect("a reference");
    let charged = || {
        let reference = payment.clone();
        Log::held(5)
            .then(1, 5, AuditEvent::Begun)
            .then(2, 0, AuditEvent::Charged { reference })
    };
    let dispute = AuditEvent::EntryRecorded {
        id: Reference::new("return_1").expect("a reference"),
        kind: billing_core::EntryKind::Dispute {
            payment: payment.clone(),
        },
        amount: 100,
        currency: None,
    };
    let struck_and_failed = |log: Log| {
        let struck = AuditEvent::PaymentStruck {
            reference: payment.clone(),
            evidence: billing_core::Evidence::new("the books").expect("evidence"),
        };
        log.then(3, 0, struck)
            .then(4, 5, AuditEvent::Unknown { detail: None })
            .then(5, 0, AuditEvent::Failed)
    };
    check_report(
        doubt_needs_evidence::DoubtNeedsEvidence::default,
        &struck_and_failed(charged().then(3, 0, dispute)),
        &struck_and_failed(charged()),
    );
}

#[test]
fn a_look_up_under_an_early_lease_is_reported() {
    let property = doubt_needs_evidence::DoubtNeedsEvidence::default;
    let quiet = guarantees(Provider::LooseKeys).quiet_after_ms();
    let log = |granted_at| {
        Log::held(5)
            .then(1, 5, AuditEvent::Begun)
            .then(2, 5, released())
            .then(granted_at, 6, acquired())
            .then(quiet + 9, 6, AuditEvent::LookedUpNone { counts: true })
    };
    check_report(property, &log(quiet + 2), &log(quiet + 1));
}

#[test]
fn a_charge_under_an_unknown_key_is_reported() {
    let property = issued_keys_only::IssuedKeysOnly::default;
    let log = |key| {
        let reference = Reference::new("ch_1").expect("a reference");
        let charged = AuditEvent::Charged { reference };
        Log::held(5)
            .then(1, 5, AuditEvent::Begun)
            .then_under(key, 2, 5, charged)
    };
    check_report(
        property,
        &log("simulated.1.inv-1"),
        &log("simulated.2.inv-1"),
    );
}

#[test]
fn a_wrong_answer_of_a_look_up_excuses_only_the_asked_key() {
    let asked = IdempotencyKey::parse("simulated.2.inv-1").expect("a key");
    let log = |key| Log::held(5).then_under(key, 1, 0, declined(Finality::Sticky));
    for name in [asked.to_string(), asked.reference()] {
        let property = || {
            let mut property = issued_keys_only::IssuedKeysOnly::default();
            let loose = guarantees(Provider::LooseKeys);
            let observation = Observation {
                misanswered: std::slice::from_ref(&name),
                ..quiet_check(&loose)
            };
            assert!(property.observe(&observation).is_ok());
            property
        };
        check_report(
            property,
            &log("simulated.2.inv-1"),
            &log("simulated.3.inv-1"),
        );
    }
}

#[test]
fn a_request_with_too_many_leases_is_reported() {
    let requests = RunRecord::default();
    let seen = |count: usize| -> Vec<SeenRecord> {
        let log = Log::held(5).then(1, 6, acquired()).then(2, 7, acquired());
        log.seen().into_iter().take(1 + count).collect()
    };
    assert!(granted_once(&seen(3), &requests).is_ok(), "many requests");
    requests.one_request(SessionId::new([1; 16]), 2);
    assert!(granted_once(&seen(2), &requests).is_ok());
    assert!(granted_once(&seen(3), &requests).is_err());
}

/// A call on the invoice of the log.
fn call(called_ms: u64, returned_ms: u64, request: CallRequest, answer: CallAnswer) -> Call {
    Call {
        invoice: "inv-1".to_owned(),
        request,
        answer,
        called: Duration::from_millis(called_ms),
        returned: Some(Duration::from_millis(returned_ms)),
    }
}

fn granted(called_ms: u64, returned_ms: u64, token: u64) -> Call {
    let answer = CallAnswer::Granted { token };
    call(called_ms, returned_ms, CallRequest::Acquire, answer)
}

/// A read that finds no lease.
fn free(called_ms: u64, returned_ms: u64) -> Call {
    let answer = CallAnswer::Holds { token: None };
    call(called_ms, returned_ms, CallRequest::Get, answer)
}

fn in_some_order(calls: &[Call], log: Log, forgotten: &Forgotten) -> bool {
    let calls = calls.iter().collect::<Vec<_>>();
    let seen = log.seen();
    let history = linearizable::history(&calls, &seen.iter().collect::<Vec<_>>(), forgotten);
    let order = linearizable::order_of(history);
    assert_ne!(order, OrderSearchResult::Undecided);
    order == OrderSearchResult::Exists
}

fn linearizable(calls: &[Call]) -> bool {
    in_some_order(calls, Log::default(), &Forgotten::default())
}

#[test]
fn two_holders_at_once_are_not_linearizable() {
    let answer = CallAnswer::Released { was_current: true };
    let released = call(5, 25, CallRequest::Release { token: 1 }, answer);
    assert!(!linearizable(&[granted(0, 10, 1), granted(20, 30, 2)]));
    assert!(linearizable(&[
        granted(0, 10, 1),
        released,
        granted(20, 30, 2)
    ]));
}

#[test]
fn a_stale_read_is_not_linearizable() {
    assert!(!linearizable(&[granted(0, 10, 1), free(20, 30)]));
    assert!(linearizable(&[granted(0, 10, 1), free(5, 30)]));
}

#[test]
fn a_second_open_attempt_is_not_linearizable() {
    let begun = |called, returned, attempt| {
        let answer = CallAnswer::Begun { attempt };
        call(called, returned, CallRequest::Begin { token: 1 }, answer)
    };
    let twice = |again| [granted(0, 10, 1), begun(20, 30, 1), begun(40, 50, again)];
    assert!(linearizable(&twice(1)));
    assert!(!linearizable(&twice(2)));
}

#[test]
fn a_late_settlement_does_not_move_the_end_of_its_lease() {
    let charged = CallRequest::Settle {
        token: 5,
        charged: true,
    };
    let calls = [
        granted(0, 5, 5),
        granted(20, 25, 6),
        call(40, 45, charged, CallAnswer::Settled),
    ];
    let log = |expired_ms| {
        let expired = AuditEvent::LeaseExpired { holder: holder() };
        Log::default()
            .then(1, 5, acquired())
            .then(expired_ms, 5, expired)
            .then(21, 6, acquired())
            .then(41, 0, AuditEvent::Paid)
    };
    assert!(in_some_order(&calls, log(10), &Forgotten::default()));
    // The first lease was still current when the second one was granted.
    assert!(!in_some_order(&calls, log(30), &Forgotten::default()));
}

#[test]
fn a_release_and_its_record_are_one_event() {
    let released_at = |called, returned| {
        let answer = CallAnswer::Released { was_current: true };
        let calls = [
            granted(0, 5, 5),
            call(called, returned, CallRequest::Release { token: 5 }, answer),
        ];
        let log = Log::default()
            .then(1, 5, acquired())
            .then(20, 5, released());
        in_some_order(&calls, log, &Forgotten::default())
    };
    assert!(released_at(15, 25));
    // There was no lease left to end.
    assert!(!released_at(30, 35));
}

/// A restore at 10 ms that lost everything since 3 ms, with the lease of token 5.
fn restore(record: &RunRecord) {
    record.set_true_time(Duration::from_millis(10));
    record.forget(Duration::from_millis(3), [5]);
}

#[test]
fn a_restore_excuses_only_calls_of_the_lost_time() {
    // The backup has one lease and the restored ledger another one. Both were released.
    let log = || {
        Log::default()
            .then(1, 4, acquired())
            .then(12, 4, released())
            .then(20, 6, acquired())
    };
    let record = RunRecord::default();
    restore(&record);
    let nothing = Forgotten::default();
    let forgotten = record.forgotten();
    let fits = |calls: &[Call], forgotten| in_some_order(calls, log(), forgotten);
    // Granted and answered in the lost time.
    assert!(!fits(&[granted(4, 6, 5)], &nothing));
    assert!(fits(&[granted(4, 6, 5)], &forgotten));
    // Called before the lost time and answered in it; called in it and answered after it.
    assert!(!fits(&[granted(2, 4, 5)], &nothing));
    assert!(fits(&[granted(2, 4, 5)], &forgotten));
    assert!(!fits(&[granted(9, 11, 5)], &nothing));
    assert!(fits(&[granted(9, 11, 5)], &forgotten));
    // Answered before the lost time, and called after it.
    assert!(fits(&[granted(0, 1, 4)], &forgotten));
    assert!(!fits(&[granted(0, 1, 4), free(2, 2)], &forgotten));
    assert!(!fits(&[free(30, 31)], &forgotten));
    assert!(fits(&[free(14, 15)], &forgotten));
    // Called after the lost time.
    assert!(!fits(&[granted(10, 11, 5)], &forgotten));
}

/// A check at which nothing has happened.
fn quiet_check(guarantees: &Guarantees) -> Observation<'_> {
    static NO_NODES: BTreeMap<u64, NodeView> = BTreeMap::new();
    Observation {
        nodes: &NO_NODES,
        applied: &[],
        acts: &[],
        sends: &[],
        misanswered: &[],
        books: None,
        guarantees,
    }
}

/// Runs the final check of a world with one invoice of 111. `charged` are the charges in the
/// provider's books.
fn at_the_end(property: &mut dyn Property, log: Log, charged: &[u64]) -> PropertyResult {
    let rows: Vec<_> = charged
        .iter()
        .enumerate()
        .map(|(number, amount)| {
            serde_json::json!([format!("ch_{number}"), amount, "usd", "succeeded"])
        })
        .collect();
    let books = Books(serde_json::json!({ "invoices": { "inv-1": rows } }));
    let guarantees = guarantees(Provider::LooseKeys);
    property.observe(&Observation {
        books: Some(&books),
        ..quiet_check(&guarantees)
    })?;
    let mut replay = Replay::default();
    for record in &log.0 {
        replay.step(record, Duration::from_millis(record.at.0), |_| ());
    }
    property.end(&FinalState {
        replay: &replay,
        records: &log.seen(),
        books: &books,
        record: &RunRecord::default(),
        invoices: &BTreeMap::from([("inv-1".to_owned(), 111)]),
    })
}

#[test]
fn a_second_charge_and_a_wrong_status_are_reported() {
    let judged =
        |log: Log, charged: &[u64]| at_the_end(&mut one_charge::OneCharge, log, charged).is_ok();
    let open = || Log::held(5).then(1, 5, AuditEvent::Begun);
    let paid = || open().then(2, 5, AuditEvent::Paid);
    let failed = || open().then(2, 5, AuditEvent::Failed);
    assert!(judged(paid(), &[111]));
    assert!(!judged(paid(), &[111, 111]));
    assert!(!judged(paid(), &[]));
    assert!(!judged(paid(), &[110]));
    assert!(judged(failed(), &[]));
    assert!(!judged(failed(), &[111]));
    assert!(judged(open(), &[111]));
    assert!(!judged(open(), &[111, 111]));
}

#[test]
fn an_invoice_that_stays_open_is_reported() {
    let judged = |log| at_the_end(&mut every_invoice_ends::EveryInvoiceEnds, log, &[]).is_ok();
    let open = || Log::held(5).then(1, 5, AuditEvent::Begun);
    assert!(!judged(open()));
    assert!(judged(open().then(2, 5, AuditEvent::Paid)));
    assert!(judged(open().then(2, 5, AuditEvent::Failed)));
}

#[test]
fn acknowledgements_count_except_in_the_lost_time() {
    let kept = |heard_ms, acknowledgement: Acknowledgement| {
        let record = RunRecord::default();
        let log = Log::held(4).seen();
        if heard_ms >= 10 {
            restore(&record);
        }
        record.set_true_time(Duration::from_millis(heard_ms));
        record.acknowledged("inv-1", acknowledgement);
        if heard_ms < 10 {
            restore(&record);
        }
        let end = FinalState {
            replay: &Replay::default(),
            records: &log,
            books: &Books::default(),
            record: &record,
            invoices: &BTreeMap::new(),
        };
        acked_survives::AckedSurvives.end(&end).is_ok()
    };
    let granted = |token| Acknowledgement::Granted { token };
    let over = |token| Acknowledgement::Released {
        token,
        was_current: false,
    };
    assert!(kept(1, granted(4)));
    assert!(!kept(1, granted(7)));
    assert!(kept(5, granted(7)));
    assert!(!kept(10, granted(7)));
    // The restored ledger must not have a lost lease, but may answer that it has ended.
    assert!(!kept(20, granted(5)));
    assert!(kept(20, over(5)));
    assert!(!kept(20, over(7)));
}

#[test]
fn a_log_whose_time_goes_back_is_reported() {
    let log = |at| {
        Log::held(5)
            .then(7, 5, AuditEvent::Begun)
            .then(at, 5, released())
    };
    check_report(clock_never_back::ClockNeverBack::default, &log(7), &log(6));
}

#[test]
fn a_release_is_found_in_the_record_of_the_end() {
    let log = Log::held(5).then(1, 5, released());
    for was_current in [true, false] {
        let acknowledgement = Acknowledgement::Released {
            token: 5,
            was_current,
        };
        assert!(!is_evidence_of(&log.0[1], &acknowledgement), "the grant");
        assert!(is_evidence_of(&log.0[2], &acknowledgement), "the end");
    }
    let granted = Acknowledgement::Granted { token: 5 };
    assert!(is_evidence_of(&log.0[1], &granted) && !is_evidence_of(&log.0[2], &granted));
    // A client whose lease had expired is not told that its release ended it.
    let expired = Log::held(5).then(1, 5, AuditEvent::LeaseExpired { holder: holder() });
    let told = |was_current| Acknowledgement::Released {
        token: 5,
        was_current,
    };
    assert!(
        is_evidence_of(&expired.0[2], &told(false)) && !is_evidence_of(&expired.0[2], &told(true))
    );
}

/// The provider receives a request under the key of the log's attempt.
fn request_arrives(property: &mut dyn Property) -> PropertyResult {
    let send = Send {
        at: Duration::ZERO,
        from: "worker-1".to_owned(),
        key: "simulated.1.inv-1".to_owned(),
    };
    property.observe(&Observation {
        sends: &[send],
        ..quiet_check(&guarantees(Provider::LooseKeys))
    })
}

#[test]
fn a_second_request_after_a_sole_send_decline_is_reported() {
    let loose = guarantees(Provider::LooseKeys);
    let told = Log::held(5)
        .then(1, 5, AuditEvent::Begun)
        .then(2, 5, declined(Finality::SoleSend));
    // The second request arrives before the decline is recorded.
    let mut once = doubt_needs_evidence::DoubtNeedsEvidence::default();
    assert!(request_arrives(&mut once).is_ok());
    assert!(told.shown_to(&mut once, &loose).is_ok(), "one send");
    let mut twice = doubt_needs_evidence::DoubtNeedsEvidence::default();
    assert!(request_arrives(&mut twice).is_ok() && request_arrives(&mut twice).is_ok());
    assert!(told.shown_to(&mut twice, &loose).is_err(), "two sends");
    // The second request arrives after it.
    assert!(request_arrives(&mut once).is_err(), "one that came late");
}

/// One check of two nodes.
fn looked(
    property: &mut dyn Property,
    states: [(u64, u64, u8); 2],
    applied: &[(u64, Vec<AuditRecord>)],
) -> PropertyResult {
    let view = |(id, index, hash): (u64, u64, u8)| {
        let state = StateHash {
            index,
            hash: [hash; 32],
        };
        let view = NodeView {
            state,
            cluster_time: ClusterTime(0),
            failed_self_checks: 0,
        };
        (id, view)
    };
    property.observe(&Observation {
        nodes: &BTreeMap::from(states.map(view)),
        applied,
        ..quiet_check(&guarantees(Provider::Objects))
    })
}

#[test]
fn a_failed_self_check_is_reported_at_the_end() {
    let mut property = self_check_passes::SelfCheckPasses::default();
    assert!(at_the_end(&mut property, Log::held(5), &[]).is_ok());
    let view = NodeView {
        state: StateHash {
            index: 7,
            hash: [1; 32],
        },
        cluster_time: ClusterTime(0),
        failed_self_checks: 1,
    };
    let observed = property.observe(&Observation {
        nodes: &BTreeMap::from([(2, view)]),
        ..quiet_check(&guarantees(Provider::Objects))
    });
    assert!(observed.is_ok());
    assert!(at_the_end(&mut property, Log::held(5), &[]).is_err());
}

#[test]
fn different_states_at_one_index_are_reported() {
    let mut property = replicas_agree::ReplicasAgree::default();
    assert!(looked(&mut property, [(1, 7, 1), (2, 6, 2)], &[]).is_ok());
    assert!(looked(&mut property, [(1, 7, 1), (2, 7, 2)], &[]).is_err());
}

#[test]
fn different_records_at_one_index_are_reported() {
    let states = [(1, 7, 1), (2, 7, 1)];
    let log = Log::held(5).0;
    let other = Log::held(6).0;
    let mut same = audit_chain::AuditChain::default();
    assert!(looked(&mut same, states, &[(1, log.clone()), (2, log.clone())]).is_ok());
    let mut differs = audit_chain::AuditChain::default();
    assert!(looked(&mut differs, states, &[(1, log), (2, other)]).is_err());
}
