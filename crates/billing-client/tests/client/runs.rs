//! Due invoices, `run`, `stop` and `drain`, the bound on sends, and the limit of an amount.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};
use std::{assert_matches, sync::Arc};

use anyhow::Result;
use billing_client::types::{Env, Status};
use billing_client::{
    ChargeError, ChargeOutcome, ChargeResult, Client, ClientBuilder, DueOptions, Failure,
    OwnCharge, OwnSubmission, RELEASE_MIN, Rejection, RunOptions, is_denied, v1,
};
use billing_testkit::fake::{Answers, FakeServer};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use v1::finish_request::Outcome;

use crate::fake::{Fault, PausedClock, SECOND};

type AnyError = Box<dyn Error + Send + Sync>;

const NODES: [&str; 3] = ["127.0.0.1:1", "127.0.0.2:1", "127.0.0.3:1"];
const HOUR: Duration = Duration::from_hours(1);

/// What the nodes have to hand out, and the requests that they have got.
#[derive(Default)]
struct State {
    due: VecDeque<String>,
    denies: bool,
    asked: Vec<v1::GetDueInvoicesRequest>,
    submitted: Vec<v1::SubmitOwnInvoiceRequest>,
    retried_amounts: Vec<Option<i64>>,
    begun: Vec<v1::BeginRequest>,
    outcomes: Vec<Outcome>,
}

/// Nodes that permit the whole total of every charge, and never wait for a due invoice.
struct Nodes {
    server: Arc<FakeServer>,
    state: Arc<Mutex<State>>,
}

impl Nodes {
    fn start(due: &[&str]) -> (Nodes, ClientBuilder) {
        let state = Arc::new(Mutex::new(State::default()));
        state.lock().due = due.iter().map(|id| id.to_string()).collect();
        let mut server = FakeServer::default();
        for address in NODES {
            server.add_node(address, answers(Arc::clone(&state)));
        }
        let server = Arc::new(server);
        let env = Env {
            clock: PausedClock::start(),
            net: server.clone(),
            ..Env::real()
        };
        let builder = Client::builder().env(env).endpoints(NODES).unary_only(true);
        (Nodes { server, state }, builder.provider("acme"))
    }
}

#[allow(clippy::result_large_err, reason = "tonic's own error type")]
fn answers(state: Arc<Mutex<State>>) -> Answers<Arc<Mutex<State>>> {
    let mut answers = Answers::new(state);
    answers.unary(|_, _: v1::GetStatusRequest| {
        Ok(v1::GetStatusResponse {
            release_in_use: RELEASE_MIN,
            ..Default::default()
        })
    });
    answers.unary(|state, request: v1::GetDueInvoicesRequest| {
        let mut state = state.lock();
        if state.denies {
            return Err(Status::unauthenticated("the token is revoked"));
        }
        let count = state.due.len().min(request.limit.max(1) as usize);
        let invoice_ids = state.due.drain(..count).collect();
        state.asked.push(request);
        Ok(v1::GetDueInvoicesResponse { invoice_ids })
    });
    answers.unary(|state, request: v1::SubmitOwnInvoiceRequest| {
        state.lock().submitted.push(request);
        Ok(v1::OwnInvoice::default())
    });
    answers.unary(|state, _: v1::RetryOwnInvoiceRequest| {
        state.lock().retried_amounts.push(None);
        Ok(v1::OwnInvoice::default())
    });
    answers.unary(|state, request: v1::RetryOwnInvoiceWithAmountRequest| {
        state
            .lock()
            .retried_amounts
            .push(Some(request.amount_minor));
        Ok(v1::OwnInvoice::default())
    });
    answers.unary(|state, request: v1::BeginRequest| {
        let permission = v1::Permission {
            amount_minor: request.total_minor,
            send_within_ms: 10_000,
            expires_in_ms: 86_400_000, // These nodes renew no lease.
            ..Default::default()
        };
        state.lock().begun.push(request);
        Ok(v1::BeginResponse {
            answer: Some(v1::begin_response::Answer::Permission(permission)),
        })
    });
    answers.unary(|state, request: v1::FinishRequest| {
        let mut after = v1::ChargeState::default();
        if let Some(Outcome::Charged(_)) = request.outcome {
            after.set_reason(v1::ChargeReason::Paid);
        }
        state.lock().outcomes.extend(request.outcome);
        Ok(v1::FinishResponse { state: Some(after) })
    });
    answers
}

fn invoice(id: &str) -> OwnCharge {
    OwnCharge::new(id, 4_900, "EUR", "cus_42")
}

/// Charges with a `send` that awaits `work`.
async fn charge(
    client: &Client,
    invoice: OwnCharge,
    work: impl Future<Output = ()>,
) -> Result<ChargeResult, ChargeError> {
    let send = |_| async {
        work.await;
        Ok(ChargeOutcome::charged("pay_7"))
    };
    client.charge_once(&invoice, "ana", send).await
}

async fn must_not_run() {
    panic!("send has run");
}

async fn do_nothing(_id: String) -> Result<(), AnyError> {
    Ok(())
}

async fn stop_after(client: &Client, wait: Duration) {
    sleep(wait).await;
    client.stop();
}

#[tokio::test]
async fn a_submission_and_a_retry_carry_their_values() -> Result<()> {
    let (nodes, builder) = Nodes::start(&[]);
    let client = builder.build()?;
    let free = OwnSubmission::new("a", 0, "EUR", "cus_42");
    let later = free.clone().version(2).due_at(UNIX_EPOCH + HOUR);
    client.submit_own_invoice(free).await?;
    client.submit_own_invoice(later.provider("other")).await?;
    client.retry_own_invoice("a", "card").await?;
    client
        .retry_own_invoice_with_amount("a", "fee", 500)
        .await?;
    let state = nodes.state.lock();
    let [free, later] = &state.submitted[..] else {
        anyhow::bail!("{:?}", state.submitted);
    };
    assert_eq!((free.total_minor, &*free.provider), (Some(0), "acme"));
    assert_eq!((later.version, &*later.provider), (Some(2), "other"));
    assert_eq!((free.due_at_unix_ms, later.due_at_unix_ms), (0, 3_600_000));
    assert_eq!(state.retried_amounts, [None, Some(500)]);
    Ok(())
}

#[tokio::test]
async fn a_wait_for_due_invoices_goes_on_at_another_node_for_its_rest() -> Result<()> {
    let (nodes, builder) = Nodes::start(&["sub/1"]);
    let faults = [Fault::NoLeader(20 * SECOND), Fault::LoseRequest];
    nodes.server.calls.fail_next("GetDueInvoices", faults);
    let options = DueOptions::default().prefix("sub/").limit(7).wait(HOUR);
    assert_eq!(builder.build()?.due_invoices(&options).await?, ["sub/1"]);
    let asked = nodes.state.lock().asked.remove(0);
    assert_eq!((&*asked.provider, &*asked.prefix), ("acme", "sub/"));
    assert_matches!((asked.limit, asked.wait_ms), (7, 39_000..=40_000));
    Ok(())
}

#[tokio::test]
async fn a_run_asks_only_for_its_free_handlers_and_never_has_two_for_one_id() -> Result<()> {
    let (nodes, builder) = Nodes::start(&["a", "a", "b", "c", "d"]);
    let client = builder.build()?;
    let running = RefCell::new(Vec::new());
    let seen = RefCell::new(Vec::new());
    let handler = async |id: String| {
        running.borrow_mut().push(id.clone());
        seen.borrow_mut().push(running.borrow().concat());
        sleep(if id == "a" { 10 * SECOND } else { SECOND }).await;
        running.borrow_mut().retain(|other| *other != id);
        Ok(())
    };
    let run = client.run(&handler, RunOptions::default().max_handlers(2));
    tokio::join!(run, stop_after(&client, 30 * SECOND)).0?;
    assert_eq!(*seen.borrow(), ["a", "ab", "ac", "ad", "a"]);
    let state = nodes.state.lock();
    let limits: Vec<_> = state.asked.iter().map(|asked| asked.limit).collect();
    assert_eq!(limits[..4], [2, 1, 1, 1]);
    assert!(limits.len() < 600, "{} calls", limits.len());
    Ok(())
}

#[tokio::test]
async fn a_run_outlasts_errors_panics_and_a_cluster_that_is_down_or_too_old() -> Result<()> {
    let (nodes, builder) = Nodes::start(&["fails", "panics", "stops"]);
    let client = builder.build()?;
    let calls = &nodes.server.calls;
    let handler = async |id: String| {
        assert_ne!(id, "panics");
        if id == "fails" {
            return Err("no database".into());
        }
        client.stop();
        Ok(())
    };
    let outages = async {
        for fault in [Fault::Unimplemented, Fault::LoseRequest, Fault::Hang] {
            calls.fail_always("GetDueInvoices", Some(fault));
            sleep(100 * SECOND).await;
            assert!(calls.count("GetDueInvoices") < 500);
        }
        calls.fail_always("GetDueInvoices", None);
    };
    let run = client.run(&handler, RunOptions::default().max_handlers(1));
    tokio::join!(biased; outages, timeout(HOUR, run)).1??;
    assert!(client.is_stopped());
    Ok(())
}

#[tokio::test]
async fn a_run_fails_at_once_without_handlers_or_with_a_refused_token() -> Result<()> {
    let (nodes, builder) = Nodes::start(&[]);
    let client = builder.build()?;
    let run = |options| timeout(SECOND, client.run(do_nothing, options));
    assert_matches!(
        run(RunOptions::default().max_handlers(0)).await?,
        Err(Failure::Rejected(Rejection::InvalidArgument { .. }))
    );
    nodes.state.lock().denies = true;
    assert_matches!(run(RunOptions::default()).await?, Err(failure) if is_denied(&failure));
    Ok(())
}

#[tokio::test]
async fn a_stop_ends_a_long_wait_and_a_drain_waits_for_the_handlers() -> Result<()> {
    let (nodes, builder) = Nodes::start(&["a"]);
    let client = builder.build()?;
    let faults = [Fault::Delay(Duration::ZERO), Fault::Hang];
    nodes.server.calls.fail_next("GetDueInvoices", faults);
    let started = Instant::now();
    let running = tokio::spawn({
        let client = client.clone();
        async move {
            let handler = |id: String| {
                let client = &client;
                async move {
                    charge(client, invoice(&id), sleep(3 * SECOND)).await?;
                    sleep(2 * SECOND).await; // It stores the result.
                    Ok(())
                }
            };
            client.run(handler, RunOptions::default()).await
        }
    });
    sleep(SECOND).await;
    assert!(!client.drain(3 * SECOND).await);
    assert!(client.drain(HOUR).await);
    running.await??;
    assert_eq!(started.elapsed().as_secs(), 5);
    assert_matches!(nodes.state.lock().outcomes[..], [Outcome::Charged(_)]);
    Ok(())
}

#[tokio::test]
async fn a_handler_that_stops_the_client_is_the_last_of_its_answer() -> Result<()> {
    let (_nodes, builder) = Nodes::start(&["a", "b", "c"]);
    let client = builder.build()?;
    let started = std::cell::Cell::new(0);
    let handler = |_| async {
        started.set(started.get() + 1);
        client.stop();
        Ok(())
    };
    client.run(handler, RunOptions::default()).await?;
    assert_eq!(started.get(), 1);
    Ok(())
}

#[tokio::test]
async fn callers_beyond_max_sends_wait_in_order_before_begin_and_longer_than_a_time_out()
-> Result<()> {
    let (nodes, builder) = Nodes::start(&[]);
    let client = builder.build()?;
    let ids: Vec<_> = (0..200).map(|number| number.to_string()).collect();
    let charges = ids
        .iter()
        .map(|id| charge(&client, invoice(id), async { sleep(400 * SECOND).await }));
    let meanwhile = async {
        sleep(500 * SECOND).await;
        let state = nodes.state.lock();
        let mut begun: Vec<_> = state.begun.iter().map(|begin| &begin.invoice_id).collect();
        begun.sort_by_key(|id| (id.len(), *id));
        assert!(begun.into_iter().eq(&ids[..128]));
    };
    for result in tokio::join!(join_all(charges), meanwhile).0 {
        assert!(result?.is_paid());
    }
    Ok(())
}

#[tokio::test]
async fn after_a_stop_a_waiter_sends_nothing_and_a_late_permission_is_not_used() -> Result<()> {
    let (nodes, builder) = Nodes::start(&[]);
    let client = builder.max_sends(1).build()?;
    let delay = Fault::Delay(2 * SECOND);
    nodes.server.calls.fail_always("Begin", Some(delay));
    let (asking, waiting, ()) = tokio::join!(
        biased;
        charge(&client, invoice("a"), must_not_run()),
        timeout(3 * SECOND / 2, charge(&client, invoice("b"), must_not_run())),
        stop_after(&client, SECOND),
    );
    let later = charge(&client, invoice("c"), must_not_run()).await;
    for result in [asking, waiting?, later] {
        assert_matches!(result, Err(ChargeError::Stopped));
    }
    assert_eq!(nodes.server.calls.count("Begin"), 1);
    assert_matches!(nodes.state.lock().outcomes[..], [Outcome::NotSent(_)]);
    Ok(())
}

#[tokio::test]
async fn a_send_that_charges_itself_does_not_wait_for_good() -> Result<()> {
    let (_nodes, builder) = Nodes::start(&[]);
    let client = builder.max_sends(1).build()?;
    let has_ended = Cell::new(false);
    let nested = async {
        let in_this_task = charge(&client, invoice("b"), async {}).await;
        assert_matches!(in_this_task, Ok(result) if result.is_paid());
        let client = client.clone();
        let spawned = tokio::spawn(async move { charge(&client, invoice("c"), async {}).await });
        assert_matches!(
            spawned.await,
            Ok(Err(ChargeError::NotBegun(Failure::NotApplied(_))))
        );
        has_ended.set(true);
    };
    timeout(HOUR, charge(&client, invoice("a"), nested)).await??;
    assert!(has_ended.get());
    Ok(())
}

#[tokio::test]
async fn a_permission_above_the_limit_is_reported_as_not_sent() -> Result<()> {
    let (nodes, builder) = Nodes::start(&[]);
    let client = builder.build()?;
    let both = invoice("a").at_most_minor(4_900).amount_minor(4_900);
    assert_matches!(
        charge(&client, both, must_not_run()).await,
        Err(ChargeError::NotBegun(Failure::Rejected(_)))
    );
    assert_matches!(
        charge(&client, invoice("a").at_most_minor(4_899), must_not_run()).await,
        Err(ChargeError::NotBegun(Failure::NotApplied(_)))
    );
    charge(&client, invoice("a").at_most_minor(4_900), async {}).await?;
    assert_matches!(
        nodes.state.lock().outcomes[..],
        [Outcome::NotSent(_), Outcome::Charged(_)]
    );
    Ok(())
}
