//! Own charges in a crowd: bounded open calls, the budget of copies, back-off, and what a result says.

use std::{assert_matches, sync::Arc, time::Duration};

use anyhow::Result;
use billing_client::{
    ChargeError, ChargeOutcome, ChargeResult, Client, Failure, OwnCharge, PaymentStatus,
    Permission, RELEASE_MIN, v1,
};
use billing_env::Env;
use billing_testkit::fake::{Answers, FakeServer};
use futures::{FutureExt, future::join_all};
use tokio::time::{Instant, sleep, timeout};
use v1::finish_request::Outcome;

use crate::fake::{Fault, PausedClock, SECOND};

const NODES: [&str; 3] = ["127.0.0.1:1", "127.0.0.2:1", "127.0.0.3:1"];
const OPEN_CALLS_MAX: usize = 256;
const SEND_WINDOW: Duration = Duration::from_secs(10);
const DEADLINE: Duration = Duration::from_secs(10);

/// Starts nodes that permit every charge, and returns a client without a bound on its sends. They do
/// not say when to call again. A state's message repeats the reported decline.
fn cluster() -> Result<(Arc<FakeServer>, Client)> {
    let mut server = FakeServer::default();
    for address in NODES {
        let mut answers = Answers::new(());
        answers.unary(|(), _: v1::GetStatusRequest| {
            Ok(v1::GetStatusResponse {
                release_in_use: RELEASE_MIN,
                ..Default::default()
            })
        });
        answers.unary(|(), _: v1::BeginRequest| {
            let permission = v1::Permission {
                send_within_ms: SEND_WINDOW.as_millis() as u64,
                expires_in_ms: 300_000,
                ..Default::default()
            };
            let response = v1::BeginResponse {
                answer: Some(v1::begin_response::Answer::Permission(permission)),
            };
            Ok(response)
        });
        answers.unary(|(), request: v1::FinishRequest| {
            let mut state = v1::ChargeState::default();
            match request.outcome {
                Some(Outcome::Charged(_)) => state.set_reason(v1::ChargeReason::Paid),
                Some(Outcome::Declined(declined)) => {
                    state.set_reason(v1::ChargeReason::NotBefore);
                    state.message = format!(
                        "{} {} {}",
                        declined.payment_id, declined.code, declined.retry_in_ms
                    );
                }
                _ => state.set_reason(v1::ChargeReason::NeedsPerson),
            }
            let response = v1::FinishResponse { state: Some(state) };
            Ok(response)
        });
        answers.unary(|(), _: v1::GiveBackRequest| Ok(v1::GiveBackResponse::default()));
        server.add_node(address, answers);
    }
    let server = Arc::new(server);
    let env = Env {
        clock: PausedClock::start(),
        net: server.clone(),
        ..Env::real()
    };
    let builder = Client::builder().env(env).endpoints(NODES).unary_only(true);
    Ok((server, builder.max_sends(usize::MAX).build()?))
}

async fn charge_as(client: &Client, outcome: ChargeOutcome) -> Result<ChargeResult, ChargeError> {
    let invoice = OwnCharge::new("inv-7", 4_900, "EUR", "cus_42");
    let send = |_: Permission| async { Ok(outcome) };
    client.charge_once(&invoice, "ana", send).await
}

async fn charge(client: &Client) -> Result<ChargeResult, ChargeError> {
    charge_as(client, ChargeOutcome::charged("pay_7")).await
}

#[tokio::test]
async fn an_outcome_with_a_text_of_a_megabyte_is_reported() -> Result<()> {
    let (_server, client) = cluster()?;
    let page = "x".repeat(1 << 20);
    for outcome in [
        ChargeOutcome::declined(&page),
        ChargeOutcome::DeclinedForGood { code: page.clone() },
        PaymentStatus::failed("pay_7", &page).into(),
        ChargeOutcome::not_sent(&page),
        ChargeOutcome::no_answer(&page),
        ChargeOutcome::Unknown(page.clone()),
    ] {
        assert!(charge_as(&client, outcome).await.is_ok());
    }
    Ok(())
}

#[tokio::test]
async fn a_crowd_outlasts_its_time_out_and_its_send_window_in_a_slow_cluster() -> Result<()> {
    const CALLERS: usize = 4 * OPEN_CALLS_MAX;
    let (server, client) = cluster()?;
    // Longer than an attempt, so each call would like to send a copy.
    let delay = 4 * SECOND;
    server.calls.fail_always("Begin", Some(Fault::Delay(delay)));
    let started = Instant::now();
    for result in join_all((0..CALLERS).map(|_| charge(&client))).await {
        assert!(result?.is_paid());
    }
    assert!(started.elapsed() >= 4 * delay, "four rounds");
    let copies = server.calls.count("Begin") - CALLERS;
    assert!((10..=CALLERS / 6).contains(&copies), "{copies} copies");
    Ok(())
}

#[tokio::test]
async fn a_silent_cluster_costs_all_callers_one_time_out() -> Result<()> {
    let (server, client) = cluster()?;
    server.calls.fail_always("Begin", Some(Fault::Hang));
    let started = Instant::now();
    let results = join_all((0..3 * OPEN_CALLS_MAX).map(|_| charge(&client))).await;
    assert!(started.elapsed() < DEADLINE + SECOND);
    for waiter in &results[OPEN_CALLS_MAX..] {
        assert_matches!(&waiter, Err(ChargeError::NotBegun(Failure::NotApplied(why))) if why.message().contains("never sent"));
    }
    let copies = server.calls.count("Begin") - OPEN_CALLS_MAX;
    assert!(copies <= 10 + 2 * 7, "{copies} copies in seven seconds");
    Ok(())
}

#[tokio::test]
async fn behind_open_begins_a_report_does_not_wait_and_a_cancelled_waiter_sends_nothing()
-> Result<()> {
    let (server, client) = cluster()?;
    server.calls.fail_always("Begin", Some(Fault::Hang));
    let crowd = join_all((0..OPEN_CALLS_MAX).map(|_| charge(&client)));
    let meanwhile = async {
        sleep(SECOND).await;
        assert!(charge(&client).now_or_never().is_none());
        client.report_charged("key", "pay_7").await?;
        assert!(client.given_back(SECOND).await);
        assert_eq!(server.calls.count("Begin"), OPEN_CALLS_MAX);
        assert_eq!(server.calls.count("GiveBack"), 0);
        Ok(())
    };
    tokio::select! {
        _ = crowd => anyhow::bail!("the report has waited for the Begins"),
        checked = meanwhile => checked,
    }
}

#[tokio::test]
async fn a_cancelled_begin_is_given_back_and_not_repeated() -> Result<()> {
    let (server, client) = cluster()?;
    server.calls.fail_always("Begin", Some(Fault::Hang));
    let crowd = join_all((0..OPEN_CALLS_MAX).map(|_| charge(&client)));
    assert!(timeout(SECOND, crowd).await.is_err());
    assert!(client.given_back(SECOND).await);
    assert_eq!(server.calls.count("GiveBack"), OPEN_CALLS_MAX);
    assert_eq!(server.calls.count("Begin"), OPEN_CALLS_MAX);
    Ok(())
}

#[tokio::test]
async fn a_full_set_of_calls_leaves_a_silent_node_as_soon_as_one_call_would() -> Result<()> {
    let (server, client) = cluster()?;
    server
        .calls
        .fail_next("Begin", vec![Fault::Hang; OPEN_CALLS_MAX]);
    let started = Instant::now();
    for result in join_all((0..OPEN_CALLS_MAX).map(|_| charge(&client))).await {
        assert!(result?.is_paid());
    }
    // An attempt takes three seconds. The budget alone would need two minutes.
    assert!(started.elapsed() < 3 * SECOND + SECOND / 4);
    Ok(())
}

#[tokio::test]
async fn a_full_node_is_asked_less_often_than_one_without_a_leader() -> Result<()> {
    let (server, client) = cluster()?;
    let mut times = Vec::new();
    for fault in [Fault::DiskFull(Duration::ZERO), Fault::NotApplied] {
        server.calls.fail_next("Finish", vec![fault; 17]);
        let started = Instant::now();
        assert!(charge(&client).await?.is_paid());
        times.push(started.elapsed().as_secs());
    }
    // The last ten pauses take 1 to 2 s each, or at most 500 ms.
    assert_matches!(times[..], [10..24, 3..7]);
    Ok(())
}

#[tokio::test]
async fn a_begin_asks_a_full_node_for_six_deadlines_while_other_calls_are_answered() -> Result<()> {
    let (server, client) = cluster()?;
    let full = Fault::DiskFull(Duration::ZERO);
    server.calls.fail_always("Begin", Some(full));
    let seconds_until_failure = async || {
        let started = Instant::now();
        let result = charge(&client).await;
        assert_matches!(result, Err(ChargeError::NotBegun(Failure::NotApplied(_))));
        started.elapsed().as_secs()
    };
    assert_matches!(seconds_until_failure().await, 0..=10);
    let reports = async {
        for _ in 0..100 {
            client.report_charged("key", "pay_7").await?;
            sleep(SECOND).await;
        }
        anyhow::bail!("the Begin has not ended")
    };
    tokio::select! {
        failed = reports => failed,
        seconds = seconds_until_failure() => {
            assert_matches!(seconds, 50..=60);
            Ok(())
        }
    }
}

#[tokio::test]
async fn a_failed_payment_is_a_decline_with_its_id_and_an_unpaid_invoice_always_has_a_wait()
-> Result<()> {
    let (_server, client) = cluster()?;
    let failed = charge_as(&client, PaymentStatus::failed("pay_7", "poor").into()).await?;
    assert_eq!(failed.state.message, "pay_7 poor 0");
    assert_eq!(failed.outcome, Some(ChargeOutcome::declined("poor")));
    let listed = charge_as(&client, ChargeOutcome::Unknown(String::new())).await?;
    let next = |result: ChargeResult| {
        (
            result.is_paid(),
            result.call_again_in(),
            result.needs_person(),
        )
    };
    assert_eq!(next(failed), (false, Some(10 * SECOND), false));
    assert_eq!(next(listed), (false, Some(10 * SECOND), true));
    assert_eq!(next(charge(&client).await?), (true, None, false));
    Ok(())
}
