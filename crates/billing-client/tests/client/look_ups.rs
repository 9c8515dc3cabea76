//! What one call with a look-up asks and reports, against a node that answers from a script.

use std::{assert_matches, collections::VecDeque, error::Error, future::ready, sync::Arc};

use anyhow::Result;
use billing_client::{
    ChargeError, ChargeOutcome, ChargeResult, Client, FencingToken, LookUp, LookUpOutcome,
    OwnCharge, Permission, RELEASE_MIN, v1,
};
use billing_env::Env;
use billing_testkit::fake::{Answers, FakeServer};
use parking_lot::Mutex;
use v1::ChargeReason::{self, Held, NotBefore, OutcomeUnknown, Paid, Pending};
use v1::finish_request::Outcome;

use crate::fake::PausedClock;

type Returned<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// What the node answers, and what it has got.
#[derive(Default)]
struct Script {
    /// Once they are used up, a Begin gets a permission.
    refusals: VecDeque<v1::ChargeState>,
    after_answer: v1::ChargeState,
    after_finish: v1::ChargeState,
    finishes: Vec<v1::FinishRequest>,
}

type SharedScript = Arc<Mutex<Script>>;

fn node(script: Script) -> Result<(SharedScript, Client)> {
    let script = Arc::new(Mutex::new(script));
    let mut answers = Answers::new(Arc::clone(&script));
    answers.unary(|_, _: v1::GetStatusRequest| {
        Ok(v1::GetStatusResponse {
            release_in_use: RELEASE_MIN,
            ..Default::default()
        })
    });
    answers.unary(|script, _: v1::BeginRequest| {
        let answer = match script.lock().refusals.pop_front() {
            Some(state) => v1::begin_response::Answer::Refusal(state),
            None => v1::begin_response::Answer::Permission(v1::Permission {
                send_within_ms: 60_000,
                expires_in_ms: 300_000,
                ..Default::default()
            }),
        };
        let answer = Some(answer);
        Ok(v1::BeginResponse { answer })
    });
    answers.unary(|script, _: v1::AnswerLookUpRequest| {
        let state = Some(script.lock().after_answer.clone());
        Ok(v1::ChargeStateResponse { state })
    });
    answers.unary(|script, request: v1::FinishRequest| {
        let mut script = script.lock();
        script.finishes.push(request);
        let state = Some(script.after_finish.clone());
        Ok(v1::FinishResponse { state })
    });
    let mut server = FakeServer::default();
    server.add_node("127.0.0.1:1", answers);
    let env = Env {
        clock: PausedClock::start(),
        net: Arc::new(server),
        ..Env::real()
    };
    let builder = Client::builder().env(env).endpoints(["127.0.0.1:1"]);
    Ok((script, builder.unary_only(true).build()?))
}

fn state(reason: ChargeReason) -> v1::ChargeState {
    v1::ChargeState {
        reason: reason.into(),
        ..Default::default()
    }
}

fn with_ticket(reason: ChargeReason) -> v1::ChargeState {
    v1::ChargeState {
        look_up_ticket: "ticket".to_owned(),
        payment_id: "pay_7".to_owned(),
        ..state(reason)
    }
}

fn invoice() -> OwnCharge {
    OwnCharge::new("inv-7", 4_900, "EUR", "cus_42")
}

/// Calls once with a `send` that charges. Also returns the arguments of the look-up.
async fn call(
    client: &Client,
    charge: &OwnCharge,
    answer: fn() -> Returned<LookUpOutcome>,
) -> (Result<ChargeResult, ChargeError>, Vec<LookUp>) {
    let asked = Mutex::new(Vec::new());
    let send = |_| ready(Ok(ChargeOutcome::charged("pay_7")));
    let look_up = |question| {
        asked.lock().push(question);
        ready(answer())
    };
    let result = client.charge_once_with_look_up(charge, "ana", send, look_up);
    (result.await, asked.into_inner())
}

fn nothing() -> Returned<LookUpOutcome> {
    Ok(Vec::new().into())
}

#[tokio::test]
async fn a_call_answers_32_tickets_before_its_permission_and_no_more() -> Result<()> {
    let (script, client) = node(Script::default())?;
    for (tickets, has_charged) in [(32, true), (33, false)] {
        *script.lock() = Script {
            refusals: vec![with_ticket(NotBefore); tickets].into(),
            after_answer: state(NotBefore),
            ..Script::default()
        };
        let (result, asked) = call(&client, &invoice(), nothing).await;
        assert_eq!((result?.outcome.is_some(), asked.len()), (has_charged, 32));
        let first = &asked[0];
        assert_eq!(
            (first.invoice_id(), first.customer_id(), first.currency()),
            ("inv-7", "cus_42", "EUR")
        );
        assert_eq!((first.is_open(), first.payment_id()), (false, None));
    }
    Ok(())
}

#[tokio::test]
async fn under_its_own_lease_a_call_looks_an_open_attempt_up_once() -> Result<()> {
    let (script, client) = node(Script::default())?;
    for (reason, payment_id) in [(OutcomeUnknown, None), (Pending, Some("pay_7"))] {
        *script.lock() = Script {
            refusals: vec![with_ticket(reason); 40].into(),
            after_answer: state(Held),
            ..Script::default()
        };
        let charge = invoice().under_lease(FencingToken(7));
        let (result, asked) = call(&client, &charge, nothing).await;
        assert_eq!((result?.state.reason(), asked.len()), (reason, 1));
        assert_eq!(
            (asked[0].is_open(), asked[0].payment_id()),
            (true, payment_id)
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_failed_look_up_stops_a_charge_and_a_failed_check_changes_no_result() -> Result<()> {
    let (script, client) = node(Script {
        refusals: [NotBefore, Paid, Paid].map(with_ticket).into(),
        after_finish: with_ticket(Pending),
        ..Script::default()
    })?;
    let fails = || Err("the search is down".into());
    let (result, _) = call(&client, &invoice(), fails).await;
    assert_matches!(result, Err(ChargeError::LookUpFailed(_)));
    assert!(call(&client, &invoice(), fails).await.0?.is_paid());
    assert!(call(&client, &invoice(), || panic!()).await.0?.is_paid());
    assert_eq!(script.lock().finishes, []);

    let (result, asked) = call(&client, &invoice(), fails).await;
    assert_eq!(result?.state.reason(), Pending);
    assert_eq!(asked[0].payment_id(), None);
    Ok(())
}

#[tokio::test]
async fn a_check_after_the_report_brings_its_state_and_keeps_the_outcome() -> Result<()> {
    let (_, client) = node(Script {
        after_finish: with_ticket(Paid),
        after_answer: state(NotBefore),
        ..Script::default()
    })?;
    let (result, asked) = call(&client, &invoice(), nothing).await;
    let result = result?;
    assert_eq!(result.outcome, Some(ChargeOutcome::charged("pay_7")));
    assert_eq!((result.state.reason(), asked.len()), (NotBefore, 1));
    Ok(())
}

#[tokio::test]
async fn only_a_returned_outcome_says_that_the_function_has_ended() -> Result<()> {
    let (script, client) = node(Script::default())?;
    let report = async |send: fn(Permission) -> Returned<ChargeOutcome>| {
        let send = |permission| ready(send(permission));
        client.charge_once(&invoice(), "ana", send).await?;
        let request = script.lock().finishes.pop().expect("a report");
        anyhow::Ok((request.outcome.expect("an outcome"), request.function_ended))
    };
    assert_matches!(
        report(|_| Ok(ChargeOutcome::no_answer("status 503"))).await?,
        (Outcome::NoAnswer(_), true)
    );
    assert_matches!(
        report(|_| Ok(ChargeOutcome::charged("pay_7").currency("USD"))).await?,
        (Outcome::Charged(charged), true) if charged.currency == "USD"
    );
    let unknown: [fn(Permission) -> _; 3] = [
        |_| Err("a time-out".into()),
        |_| Ok(ChargeOutcome::Unknown(String::new())),
        // Without `sends_reference`, a look-up searches for the key.
        |permission| Ok(ChargeOutcome::no_answer(permission.reference())),
    ];
    for send in unknown {
        assert_matches!(report(send).await?, (Outcome::Unknown(_), false));
    }
    Ok(())
}
