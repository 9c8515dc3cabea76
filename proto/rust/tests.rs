//! Tests of the translation between protobuf and the ledger, and of what errors prove.

use std::{collections::BTreeSet, fmt::Debug};

use billing_types::{
    AcquireLease, AmountMinor, AttemptOutcome, Charged, Currency, DeclineCode, Detail,
    FencingToken, Finality, InvoiceStatus, ObjectId, OutOfBounds, Reference, Rejection,
    ReleaseLease, Requester, Seq, SessionId, SettleCharge, SubmitInvoice, Terms, TtlMs, WallTime,
};
use prost::Message;
use prost_types::{Any, FileDescriptorSet, Timestamp};
use tonic::{Code, Status};
use tonic_types::pb;

use crate::{
    DESCRIPTORS, Failure, convert, request,
    status::{self, NOT_APPLIED, item_error, not_applied, outcome_unknown, queue_full, refused},
    v1,
};

/// At least one of each kind, in the form that serde gives them. A test below fails if a kind is
/// missing.
const REJECTIONS: &str = r#"[
    {"InvalidArgument": {"field": "ttl_ms", "bound": "1000..=300000"}},
    {"SeqReused": {"seq": 9}},
    {"SeqBelow": {"seq": 9, "done_below": 12}},
    "NotBootstrapped",
    {"AlreadyBootstrapped": {"ledger_id": "prod"}},
    {"SessionNotFound": {"session": [7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7]}},
    {"SessionEnded": {"session": [7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7]}},
    {"HeldByOther": {"invoice": "inv-7", "holder": "Zoë's laptop", "expires_in_ms": 1234}},
    {"StaleToken": {"presented": 41, "current": 42}},
    {"StaleToken": {"presented": 41, "current": 0}},
    {"LeaseExpired": {"invoice": "inv-7", "token": 41}},
    {"LeaseEnded": {"invoice": "inv-7", "token": 0}},
    {"ClaimEnded": {"seq": 9}},
    {"NotLeasable": {"invoice": "inv-7", "status": "Paid"}},
    {"GrantsNotYet": {"in_ms": 5}},
    {"NotFound": {"invoice": "inv-7"}},
    {"NotSubmitted": {"invoice": "inv-7"}},
    {"SubmittedOtherwise":
        {"invoice": "inv-7", "field": "currency", "recorded": "EUR", "presented": "USD"}},
    {"WrongStatus": {"invoice": "inv-7", "status": "InDoubt", "wanted": "FAILED"}},
    {"AlreadyPaid": {"invoice": "inv-7", "reference": "pi_1"}},
    {"ChargeRecorded": {"invoice": "inv-7", "reference": "pi_1"}},
    {"AttemptOpen": {"invoice": "inv-7", "number": 3}},
    {"NotDue": {"invoice": "inv-7", "due_in_ms": 60000}},
    {"WrongTerms": {"invoice": "inv-7", "field": "account", "recorded": "a", "presented": "b"}},
    {"Closing": {"invoice": "inv-7", "number": 3, "look_up_in_ms": 8}},
    {"NoOpenAttempt": {"invoice": "inv-7"}},
    {"WrongKey": {"invoice": "inv-7", "presented": "prod.3.inv-7"}},
    {"ForeignKey": {"presented": "prod.3.inv-7", "ledger_id": "test"}},
    {"OtherObject": {"invoice": "inv-7", "presented": "pi_2", "recorded": null}},
    {"OtherObject": {"invoice": "inv-7", "presented": "pi_2", "recorded": "pi_1"}},
    {"AttemptsUsedUp": {"invoice": "inv-7"}},
    {"TooEarly": {"invoice": "inv-7", "in_ms": 3600000}},
    "ChargesNotAllowed",
    {"ClocksDisagree": {"apart_ms": 3600000}},
    {"ProviderPaused": {"provider": "stripe", "reason": "their outage"}},
    {"Overloaded": {"bound": "SessionsOpen", "max": 100000}},
    {"Overloaded": {"bound": "LeasesPerSession", "max": 1}},
    {"Overloaded": {"bound": "WaitersPerInvoice", "max": 2}},
    {"Overloaded": {"bound": "WaitersPerSession", "max": 3}},
    {"Overloaded": {"bound": "ProvidersPaused", "max": 4}},
    {"Overloaded": {"bound": "ChargesPerInvoice", "max": 5}},
    {"IndexPurged": {"requested": 7, "oldest": 4711}},
    {"MembershipRefused": {"node": 4, "reason": "Lags", "detail": "1,000 entries behind"}}
]"#;

pub(crate) fn every_rejection() -> Vec<Rejection> {
    serde_json::from_str(REJECTIONS).expect("each value is within its bounds")
}

/// Changes one thing in a good request.
type Spoil<T> = fn(&mut T);

/// Spoils `good` in each of the ways, and checks that the refusal names the field.
fn check_refusals<T: Clone + Debug, C: Debug>(
    good: &T,
    read: impl Fn(T) -> Result<C, OutOfBounds>,
    ways: &[(&str, Spoil<T>)],
) {
    for (field, spoil) in ways {
        let mut bad = good.clone();
        spoil(&mut bad);
        let refused = read(bad.clone()).expect_err("it is out of bounds");
        assert_eq!(refused.field, *field, "{bad:?}");
    }
}

/// The fields of `billing.v1.Rejection` in upper case, from the descriptors for reflection.
fn wire_reasons() -> anyhow::Result<BTreeSet<String>> {
    let files = FileDescriptorSet::decode(DESCRIPTORS)?;
    let message = files
        .file
        .iter()
        .filter(|file| file.package() == "billing.v1")
        .flat_map(|file| &file.message_type)
        .find(|message| message.name() == "Rejection")
        .ok_or_else(|| anyhow::anyhow!("no message billing.v1.Rejection"))?;
    Ok(message
        .field
        .iter()
        .map(|field| field.name().to_uppercase())
        .collect())
}

#[test]
fn every_reason_on_the_wire_is_a_rejection_of_the_same_name() -> anyhow::Result<()> {
    let ours: BTreeSet<String> = every_rejection()
        .iter()
        .map(|rejection| rejection.reason().to_owned())
        .collect();
    assert_eq!(ours, wire_reasons()?);
    Ok(())
}

#[test]
fn a_rejection_keeps_its_facts_as_a_status_and_as_an_item() -> anyhow::Result<()> {
    for rejection in every_rejection() {
        let status = refused(&rejection);
        assert_eq!(status.code(), status::code(&rejection));
        assert_eq!(status.message(), rejection.to_string());
        let info = error_info(&status)?;
        assert_eq!(
            (info.reason.as_str(), info.domain.as_str()),
            (rejection.reason(), "billing.v1")
        );
        assert_eq!(Failure::from(status).rejection(), Some(&rejection));
        let item = item_error(&Failure::Rejected(rejection.clone()));
        assert_eq!(Failure::from(item).rejection(), Some(&rejection));
    }
    Ok(())
}

fn error_info(status: &Status) -> anyhow::Result<pb::ErrorInfo> {
    let details = pb::Status::decode(status.details())?.details;
    let info = details
        .iter()
        .find(|detail| detail.type_url.ends_with("/google.rpc.ErrorInfo"))
        .ok_or_else(|| anyhow::anyhow!("no ErrorInfo in {details:?}"))?;
    Ok(pb::ErrorInfo::decode(info.value.as_slice())?)
}

#[test]
fn codes_are_those_of_the_contract() -> anyhow::Result<()> {
    let codes = every_rejection()
        .iter()
        .map(|rejection| (rejection.reason(), status::code(rejection)))
        .collect::<Vec<_>>();
    for (reason, wanted) in [
        ("HELD_BY_OTHER", Code::Aborted),
        ("STALE_TOKEN", Code::FailedPrecondition),
        ("LEASE_EXPIRED", Code::FailedPrecondition),
        ("LEASE_ENDED", Code::FailedPrecondition),
        ("NOT_DUE", Code::FailedPrecondition),
        ("WRONG_TERMS", Code::FailedPrecondition),
        ("ALREADY_PAID", Code::AlreadyExists),
        ("NOT_FOUND", Code::NotFound),
        ("INVALID_ARGUMENT", Code::InvalidArgument),
        ("OVERLOADED", Code::ResourceExhausted),
    ] {
        assert!(codes.contains(&(reason, wanted)), "{reason} is {wanted:?}");
    }
    assert!(
        codes
            .iter()
            .all(|(_, code)| !matches!(code, Code::Ok | Code::Unavailable | Code::Unknown))
    );
    Ok(())
}

fn word(failure: &Failure) -> &'static str {
    match failure {
        Failure::Rejected(_) => "rejected",
        Failure::NotApplied(_) => "not applied",
        Failure::Unknown(_) => "unknown",
    }
}

#[test]
fn only_what_is_proved_counts_as_not_applied() {
    let cases = [
        (not_applied("no leader"), "not applied"),
        (queue_full("proposals queued", 7), "not applied"),
        (Status::unimplemented("older server"), "not applied"),
        (Status::unauthenticated("who?"), "not applied"),
        (outcome_unknown("the leader changed"), "unknown"),
        // Without details nothing is proved: a proxy, a broken connection, a handler that panicked.
        (Status::unavailable("transport error"), "unknown"),
        (Status::cancelled("stream reset"), "unknown"),
        (Status::deadline_exceeded("too slow"), "unknown"),
        (Status::internal("handler died"), "unknown"),
        (Status::resource_exhausted("of somebody else's"), "unknown"),
        (Status::aborted("of somebody else's"), "unknown"),
        (
            Status::with_details(Code::Unavailable, "garbage", vec![255, 255, 255].into()),
            "unknown",
        ),
    ];
    for (status, wanted) in cases {
        let failure = Failure::from(status.clone());
        assert_eq!(word(&failure), wanted, "{status:?}");
        // The kind stays the same as an item of a batch, and when the status is passed on.
        assert_eq!(
            word(&Failure::from(item_error(&failure))),
            wanted,
            "{status:?} as an item"
        );
        assert_eq!(
            word(&Failure::from(Status::from(failure))),
            wanted,
            "{status:?} passed on"
        );
    }
}

/// An error whose details are one message of the type `type_name`.
fn status_with(code: Code, type_name: &str, value: Vec<u8>) -> Status {
    let detail = Any {
        type_url: format!("type.googleapis.com/{type_name}"),
        value,
    };
    let details = pb::Status {
        code: code.into(),
        details: vec![detail],
        ..Default::default()
    };
    Status::with_details(code, "", details.encode_to_vec().into())
}

#[test]
fn a_reason_of_another_domain_proves_nothing() {
    let info = pb::ErrorInfo {
        reason: NOT_APPLIED.into(),
        domain: "proxy.example".into(),
        metadata: Default::default(),
    };
    let details = info.encode_to_vec();
    let status = status_with(Code::Unavailable, "google.rpc.ErrorInfo", details);
    assert_eq!(word(&Failure::from(status)), "unknown");
}

#[test]
fn a_refusal_of_a_newer_server_is_still_a_refusal() {
    let field_900 = vec![0xa2, 0x38, 0]; // Unknown here.
    let status = status_with(Code::FailedPrecondition, "billing.v1.Rejection", field_900);
    assert_eq!(
        word(&Failure::from(status)),
        "not applied",
        "nothing changed, whatever the reason was"
    );
}

#[test]
fn statuses_terms_and_outcomes_come_back_as_they_went() -> Result<(), OutOfBounds> {
    for status in InvoiceStatus::ALL {
        assert_eq!(
            convert::status_from_wire(v1::InvoiceStatus::from(status).into())?,
            status
        );
        assert_eq!(
            v1::InvoiceStatus::from(status).as_str_name(),
            format!("INVOICE_STATUS_{status}")
        );
    }
    assert_eq!(convert::status_filter(0)?, None);
    assert!(convert::status_from_wire(0).is_err() && convert::status_filter(99).is_err());

    let manual = Terms::manual();
    assert_eq!(Terms::try_from(v1::ChargeTerms::from(&manual))?, manual);

    let charged = Charged {
        reference: Reference::new("pi_1")?,
        amount: None,
        currency: None,
    };
    let summed = Charged {
        amount: Some(AmountMinor::new(5)?),
        currency: Some(Currency::new("EUR")?),
        ..charged.clone()
    };
    let mut outcomes = vec![
        AttemptOutcome::Charged(charged.clone()),
        AttemptOutcome::Charged(summed.clone()),
        AttemptOutcome::LookedUp(None),
        AttemptOutcome::LookedUp(Some(charged)),
        AttemptOutcome::LookedUp(Some(summed)),
        AttemptOutcome::Cancelled {
            object: ObjectId::new("pi_1")?,
        },
        AttemptOutcome::Pending {
            expected_by: WallTime(1_790_000_000_123),
        },
        AttemptOutcome::Unknown { detail: None },
        AttemptOutcome::Unknown {
            detail: Some(Detail::new("timeout after 10 s")?),
        },
    ];
    for finality in [
        Finality::None,
        Finality::Sticky,
        Finality::SoleSend,
        Finality::Object,
    ] {
        outcomes.push(AttemptOutcome::Declined {
            code: DeclineCode::new("card_declined")?,
            retryable: true,
            finality,
        });
    }
    for outcome in outcomes {
        let wire = v1::settle_charge_request::Outcome::from(&outcome);
        assert_eq!(AttemptOutcome::try_from(wire)?, outcome);
    }
    Ok(())
}

#[test]
fn a_look_up_that_found_something_unreadable_is_never_taken_for_none() {
    let found = v1::settle_charge_request::LookedUp {
        reference: Some(String::new()),
        ..Default::default()
    };
    let read = AttemptOutcome::try_from(v1::settle_charge_request::Outcome::LookedUp(found));
    assert_eq!(read.map_err(|out| out.field), Err("reference".into()));
}

#[test]
fn a_finality_that_is_not_known_is_refused_and_one_that_is_unset_proves_nothing() {
    assert_eq!(convert::finality_from_wire(0), Ok(Finality::None));
    assert!(convert::finality_from_wire(77).is_err());
}

#[test]
fn an_invoice_is_read_within_its_bounds() -> Result<(), OutOfBounds> {
    let good = v1::Invoice {
        invoice_id: "inv-7".into(),
        customer_id: "c".into(),
        amount_minor: 1_999,
        currency: "EUR".into(),
        due_at: Some(at(1_790_000_000, 123_999_999)),
        priority: -3,
    };
    let read = SubmitInvoice::try_from(good.clone())?;
    assert_eq!(
        (read.due_at, read.amount.get(), read.priority.get()),
        (Some(WallTime(1_790_000_000_123)), 1_999, -3)
    );

    const fn at(seconds: i64, nanos: i32) -> Timestamp {
        Timestamp { seconds, nanos }
    }
    check_refusals(
        &good,
        SubmitInvoice::try_from,
        &[
            ("invoice_id", |i| i.invoice_id = String::new()),
            ("invoice_id", |i| i.invoice_id = "a ".into()),
            ("customer_id", |i| i.customer_id = "x".repeat(129)),
            ("amount_minor", |i| i.amount_minor = 0),
            ("amount_minor", |i| i.amount_minor = -1),
            ("amount_minor", |i| i.amount_minor = 1_000_000_000_001),
            ("currency", |i| i.currency = "XXX".into()),
            ("due_at", |i| i.due_at = Some(at(-1, 0))),
            ("due_at", |i| i.due_at = Some(at(0, -1))),
            ("priority", |i| i.priority = 1_001),
        ],
    );
    Ok(())
}

#[test]
fn an_acquire_is_read_with_its_session_or_with_one_of_its_own() -> Result<(), OutOfBounds> {
    let plain = v1::AcquireLeaseRequest {
        invoice_id: "inv-7".into(),
        holder: "ana".into(),
        ttl_ms: 5_000,
        wait_ms: 10,
        ..Default::default()
    };
    let AcquireLease {
        requester, wait, ..
    } = request::acquire_lease(&plain, || [9; 16])?;
    assert_eq!(
        requester.slot(),
        (SessionId::new([9; 16]), Seq::FIRST),
        "the drawn id is the implicit session's"
    );
    assert_eq!(wait.get(), 10);

    let named = v1::AcquireLeaseRequest {
        request_id: vec![3; 16],
        ..plain.clone()
    };
    let named = request::acquire_lease(&named, || [9; 16])?;
    assert_eq!(named.requester.slot().0, SessionId::new([3; 16]));

    let within = v1::AcquireLeaseRequest {
        session_id: vec![1; 16],
        seq: 4,
        done_below: 2,
        ttl_ms: 0,
        ..plain.clone()
    };
    let wanted = Requester::Session {
        session: SessionId::new([1; 16]),
        seq: Seq::new(4)?,
        done_below: 2,
        ttl: None,
    };
    assert_eq!(
        request::acquire_lease(&within, || [9; 16])?.requester,
        wanted
    );
    let own = v1::AcquireLeaseRequest {
        ttl_ms: 7_000,
        ..within.clone()
    };
    let own = request::acquire_lease(&own, || [9; 16])?.requester;
    let ttl = TtlMs::new(7_000)?;
    assert!(matches!(own, Requester::Session { ttl: Some(own), .. } if own == ttl));

    let read = |bad| request::acquire_lease(&bad, || [9; 16]);
    check_refusals(
        &plain,
        read,
        &[
            ("ttl_ms", |request| request.ttl_ms = 0),
            ("holder", |request| request.holder.clear()),
            ("request_id", |request| request.request_id = vec![1; 15]),
            ("wait_ms", |request| request.wait_ms = 300_001),
        ],
    );
    check_refusals(
        &within,
        read,
        &[
            ("session_id", |request| request.session_id = vec![1; 17]),
            ("seq", |request| request.seq = 0),
            ("ttl_ms", |request| request.ttl_ms = 999),
        ],
    );
    Ok(())
}

#[test]
fn a_release_names_a_token_or_a_seq_and_not_both() -> Result<(), OutOfBounds> {
    let by_token = v1::ReleaseLeaseRequest {
        invoice_id: "inv-7".into(),
        token: 5,
        ..Default::default()
    };
    let wanted = ReleaseLease::ByToken {
        invoice: "inv-7".parse()?,
        token: FencingToken(5),
    };
    assert_eq!(ReleaseLease::try_from(&by_token)?, wanted);
    let by_seq = v1::ReleaseLeaseRequest {
        session_id: vec![1; 16],
        seq: 3,
        ..Default::default()
    };
    let wanted = ReleaseLease::BySeq {
        session: SessionId::new([1; 16]),
        seq: Seq::new(3)?,
    };
    assert_eq!(ReleaseLease::try_from(&by_seq)?, wanted);

    let read = |bad: v1::ReleaseLeaseRequest| ReleaseLease::try_from(&bad);
    check_refusals(
        &by_token,
        read,
        &[
            ("invoice_id", |request| *request = Default::default()),
            ("invoice_id", |request| request.session_id = vec![1; 16]),
            ("token", |request| request.token = 0),
        ],
    );
    check_refusals(&by_seq, read, &[("seq", |request| request.seq = 0)]);
    Ok(())
}

#[test]
fn a_settlement_names_its_key_and_an_outcome() -> Result<(), OutOfBounds> {
    let unknown = v1::settle_charge_request::Outcome::Unknown(Default::default());
    let good = v1::SettleChargeRequest {
        invoice_id: "inv-7".into(),
        token: 0,
        idempotency_key: "prod.3.inv-7".into(),
        outcome: Some(unknown),
    };
    let read = SettleCharge::try_from(good.clone())?;
    assert_eq!(
        (read.token, read.key),
        (FencingToken::NONE, "prod.3.inv-7".parse()?),
        "a webhook has no token"
    );
    check_refusals(
        &good,
        SettleCharge::try_from,
        &[
            ("outcome", |request| request.outcome = None),
            ("idempotency_key", |request| {
                request.idempotency_key = "prod.3".into()
            }),
        ],
    );
    Ok(())
}

#[test]
fn pages_and_batches_have_bounds() {
    assert_eq!(request::page_size(0), Ok(100));
    assert_eq!(request::page_size(1_000), Ok(1_000));
    assert_eq!(
        request::page_size(1_001).map_err(|out| out.field),
        Err("page_size".into())
    );
    assert!(request::items(1_000).is_ok() && request::items(1_001).is_err());
}
