//! The Rust client's look-ups and news on a real node, and the roles of OwnPaymentService. The
//! stories of billing-core test the rules.

use std::assert_matches;
use std::future::{Ready, pending, ready};
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_access::{Identity, Role, TokenFile};
use billing_client::{
    ChargeError, ChargeOutcome, ChargeResult, Client, Failure, LookUp, LookUpOutcome, OwnCharge,
    PaymentFailure, PaymentNews, Permission, Rejection, Token, is_denied, v1,
};
use billing_env::Env;
use billing_testkit::harness::TIMEOUT;
use futures::FutureExt;
use tokio::time::{sleep, timeout};
use v1::ChargeReason::{NeedsPerson, NotBefore, OutcomeUnknown, Paid, Pending};

use super::application::{AnyError, TOTAL_MINOR, needing_person, own_charge, pay};
use crate::harness::{CLIENTS, Cluster, Fault, settle};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_hours(24);
/// The send window and the time in flight of [`looked_up`] are over after this.
const LOOK_UP_WAIT: Duration = Duration::from_secs(4);

fn looked_up(invoice: &str) -> OwnCharge {
    own_charge(invoice)
        .sends_reference()
        .send_window(SECOND)
        .in_flight(2 * SECOND)
}

fn find_nothing(_: LookUp) -> Ready<Result<LookUpOutcome, AnyError>> {
    ready(Ok(LookUpOutcome::NoPayment))
}

/// Calls the block with these two answers. Without an answer, the function must not run.
async fn call(
    client: &Client,
    charge: &OwnCharge,
    sent: Option<ChargeOutcome>,
    found: Option<LookUpOutcome>,
) -> Result<ChargeResult, ChargeError> {
    let send = |_| ready(Ok(sent.expect("no request is sent")));
    let look_up = move |_| ready(Ok(found.expect("nothing is looked up")));
    client
        .charge_once_with_look_up(charge, "ana", send, look_up)
        .await
}

/// Answers a look-up after which no request may be sent, and returns the invoice's state.
async fn answer(client: &Client, invoice: &str, found: LookUpOutcome) -> Result<v1::ChargeState> {
    let result = call(client, &looked_up(invoice), None, Some(found)).await?;
    Ok(result.state)
}

/// Makes an attempt whose request gets no answer, and returns its key and its reference.
async fn lose_answer(client: &Client, invoice: &str) -> Result<(String, String)> {
    let mut names = Default::default();
    let send = |permission: Permission| {
        names = (permission.key().into(), permission.reference().into());
        ready(Ok(ChargeOutcome::no_answer("connection reset")))
    };
    let charge = looked_up(invoice);
    let result = client
        .charge_once_with_look_up(&charge, "ana", send, find_nothing)
        .await?;
    ensure!(result.state.reason() == OutcomeUnknown, "{result:?}");
    Ok(names)
}

#[tokio::test]
async fn a_look_up_gets_the_names_of_the_attempt_and_pays_the_invoice() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    let (_, reference) = lose_answer(&client, "inv-7").await?;
    assert_eq!(reference.len(), 20);
    assert_eq!(needing_person(&client).await?, [""; 0]);

    let send = |_| ready(Err(AnyError::from("a second request")));
    let look_up = |attempt: LookUp| {
        assert_eq!(
            (attempt.key(), attempt.reference()),
            (None, Some(&*reference))
        );
        assert_eq!(attempt.payment_id(), None);
        ready(Ok(LookUpOutcome::charged("pay_1")))
    };
    let charge = looked_up("inv-7");
    let result = client
        .charge_once_with_look_up(&charge, "ben", send, look_up)
        .await?;
    assert_eq!(result.outcome, None);
    assert_eq!(result.state.reason(), Paid);
    assert_eq!(result.state.payment_id, "pay_1");
    cluster.stop_all().await
}

#[tokio::test]
async fn only_its_failure_ends_a_payment_that_a_look_up_has_found_pending() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    lose_answer(&client, "inv-7").await?;
    let state = answer(&client, "inv-7", LookUpOutcome::pending("pay_1")).await?;
    assert_eq!((state.reason(), &*state.payment_id), (Pending, "pay_1"));

    sleep(LOOK_UP_WAIT).await;
    let earlier_decline = LookUpOutcome::failed("pay_0", "no_funds");
    for found in [LookUpOutcome::NoPayment, earlier_decline] {
        assert_eq!(answer(&client, "inv-7", found).await?.reason(), Pending);
    }
    let state = answer(&client, "inv-7", LookUpOutcome::failed("pay_1", "no_funds")).await?;
    assert_eq!(state.reason(), NotBefore);
    assert_eq!(Duration::from_millis(state.wait_ms), DAY);
    cluster.stop_all().await
}

#[tokio::test]
async fn no_payment_counts_after_the_time_in_flight_and_the_same_call_charges() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    lose_answer(&client, "proof").await?;
    answer(&client, "proof", LookUpOutcome::charged("pay_1")).await?;
    lose_answer(&client, "inv-7").await?;
    let state = answer(&client, "inv-7", LookUpOutcome::NoPayment).await?;
    assert_eq!(state.reason(), OutcomeUnknown);

    sleep(LOOK_UP_WAIT).await;
    let charged = Some(ChargeOutcome::charged("pay_2"));
    let none = Some(LookUpOutcome::NoPayment);
    let result = call(&client, &looked_up("inv-7"), charged.clone(), none).await?;
    assert_eq!((result.outcome, result.state.reason()), (charged, Paid));
    cluster.stop_all().await
}

#[tokio::test]
async fn an_error_or_a_panic_in_the_look_up_changes_nothing() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    lose_answer(&client, "inv-7").await?;
    sleep(LOOK_UP_WAIT).await;
    let before = cluster.audit_log(1, 0, 0).await?;

    let charge = looked_up("inv-7");
    let send = |_| ready(Ok(ChargeOutcome::charged("pay_2")));
    let failing = |_| ready(Err(AnyError::from("the search is down")));
    assert_matches!(
        client.charge_once_with_look_up(&charge, "ana", send, failing).await,
        Err(ChargeError::LookUpFailed(why)) if why == "the search is down"
    );
    let panicking = call(
        &client,
        &charge,
        Some(ChargeOutcome::charged("pay_2")),
        None,
    );
    assert!(AssertUnwindSafe(panicking).catch_unwind().await.is_err());
    assert!(client.given_back(TIMEOUT).await);
    assert_eq!(cluster.audit_log(1, 0, 0).await?, before);

    let state = answer(&client, "inv-7", LookUpOutcome::charged("pay_1")).await?;
    assert_eq!((state.reason(), &*state.payment_id), (Paid, "pay_1"));
    cluster.stop_all().await
}

#[tokio::test]
async fn no_payment_asks_a_person_after_a_cancelled_function() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    let charge = looked_up("inv-7");
    let sending = client.charge_once_with_look_up(&charge, "ana", |_| pending(), find_nothing);
    assert!(timeout(SECOND, sending).await.is_err());
    assert!(client.given_back(TIMEOUT).await);
    assert_eq!(needing_person(&client).await?, [""; 0]);

    sleep(LOOK_UP_WAIT).await;
    let state = answer(&client, "inv-7", LookUpOutcome::NoPayment).await?;
    assert_eq!((state.reason(), &*state.holder), (OutcomeUnknown, "ana"));
    assert_eq!(needing_person(&client).await?, ["inv-7"]);
    cluster.stop_all().await
}

#[tokio::test]
async fn no_payment_asks_a_person_after_a_time_out_around_other_work() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    let send = |_| async { timeout(Duration::ZERO, pending()).await? };
    let charge = looked_up("inv-7");
    client
        .charge_once_with_look_up(&charge, "ana", send, find_nothing)
        .await?;

    sleep(LOOK_UP_WAIT).await;
    answer(&client, "inv-7", LookUpOutcome::NoPayment).await?;
    assert_eq!(needing_person(&client).await?, ["inv-7"]);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_look_up_needs_the_time_in_flight() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    assert_matches!(
        call(&cluster.client()?, &own_charge("inv-7"), None, None).await,
        Err(ChargeError::NotBegun(Failure::Rejected(Rejection::InvalidArgument { field, .. })))
            if *field == *"in_flight_ms"
    );
    cluster.stop_all().await
}

#[tokio::test]
async fn news_ends_debits_and_a_return_lists_the_invoice() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    for (invoice, payment) in [("returned", "pay_1"), ("failed", "pay_2")] {
        let debit = Some(ChargeOutcome::pending(payment, 5 * DAY));
        let none = Some(LookUpOutcome::NoPayment);
        let result = call(&client, &looked_up(invoice), debit, none).await?;
        assert_eq!(result.state.reason(), Pending);
    }
    let (_, reference) = lose_answer(&client, "refunded").await?;
    assert_eq!(needing_person(&client).await?, [""; 0]);

    let closed = PaymentFailure::new("account_closed").never();
    for (news, reason) in [
        (PaymentNews::succeeded("returned", "pay_1", None), Paid),
        (PaymentNews::pending("returned", "pay_1", None), Paid),
        (
            PaymentNews::returned("returned", "pay_1", "ret_1", TOTAL_MINOR),
            NeedsPerson,
        ),
        (PaymentNews::failed("failed", "pay_2", closed), NeedsPerson),
        (
            PaymentNews::refunded("refunded", "pay_3", "ref_1", 900).reference(&reference),
            Paid,
        ),
    ] {
        for _ in 0..2 {
            let state = client.report_payment(news.clone()).await?;
            assert_eq!(state.reason(), reason, "{news:?}");
        }
    }
    assert_eq!(needing_person(&client).await?, ["failed", "returned"]);
    cluster.stop_all().await
}

/// Loses the responses to a Begin for five seconds. The next call must charge, without a person.
async fn check_lost_permission_is_given_back(charge: OwnCharge) -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client_builder().deadline(30 * SECOND).build()?;
    client.status().await?;
    cluster.network.set(CLIENTS, 1, Fault::AnswersLost);
    let outage = async {
        sleep(5 * SECOND).await;
        // A connection that has lost bytes is of no use.
        cluster.network.set(CLIENTS, 1, Fault::Refused);
        settle().await;
        cluster.network.mend();
    };
    let send = |_| ready(Ok(ChargeOutcome::charged("pay_late")));
    let (result, ()) = tokio::join!(client.charge_once(&charge, "ana", send), outage);
    let result = result?;
    assert_eq!((result.outcome, result.state.reason()), (None, NotBefore));
    assert_eq!(cluster.view(1, "inv-7").await?.attempts, 1);
    assert_eq!(needing_person(&client).await?, [""; 0]);

    sleep(Duration::from_millis(result.state.wait_ms)).await;
    pay(&client, "inv-7", "pay_1").await?;
    cluster.stop_all().await
}

#[tokio::test]
async fn a_permission_that_is_lost_until_after_its_send_window_is_given_back() -> Result<()> {
    check_lost_permission_is_given_back(own_charge("inv-7").send_window(SECOND)).await
}

#[tokio::test]
async fn a_permission_that_is_lost_until_after_its_lease_is_given_back() -> Result<()> {
    check_lost_permission_is_given_back(own_charge("inv-7").ttl(2 * SECOND)).await
}

#[tokio::test]
async fn news_needs_both_roles_and_a_persons_word_needs_an_operator() -> Result<()> {
    let mut tokens = TokenFile::default();
    let random = Env::real().random;
    let mut create = |name, roles: &[Role]| {
        let identity = Identity::new(name, roles.iter().copied())?;
        anyhow::Ok(Token::new(&tokens.create(identity, &*random).0)?)
    };
    let worker = create("worker", &[Role::Worker])?;
    let gate = create("gate", &[Role::Gate])?;
    let shop = create("shop", &[Role::Worker, Role::Gate])?;
    let operator = create("operator", &[Role::Operator])?;
    let mut cluster = Cluster::new(1)?;
    cluster.tokens = Some(tokens);
    let cluster = cluster.bootstrap().await?;
    let client = |token| cluster.client_builder().token(token).build();
    let shop = client(shop)?;
    let operator = client(operator)?;
    let denied = |answer: Result<v1::ChargeState, Failure>| {
        assert_matches!(&answer, Err(failure) if is_denied(failure));
    };

    let mut export = v1::ResolveByExportRequest {
        from_unix_ms: i64::try_from(cluster.client_env().clock.wall_ms())? - 60_000,
        ..Default::default()
    };
    (export.key, _) = lose_answer(&shop, "exported").await?;
    let (_, reference) = lose_answer(&shop, "inv-7").await?;
    let news = PaymentNews::pending("inv-7", "pay_1", None).reference(&reference);
    for token in [worker, gate] {
        denied(client(token)?.report_payment(news.clone()).await);
    }
    assert_eq!(shop.report_payment(news).await?.reason(), Pending);

    let checked = PaymentNews::succeeded("inv-7", "pay_1", None).checked();
    denied(shop.report_payment(checked.clone()).await);
    assert_eq!(operator.report_payment(checked).await?.reason(), Paid);

    sleep(LOOK_UP_WAIT + SECOND).await;
    export.to_unix_ms = i64::try_from(cluster.client_env().clock.wall_ms())? - 1_000;
    export.evidence = "payments.csv".into();
    denied(shop.resolve_by_export(export.clone()).await);
    let state = operator.resolve_by_export(export).await?;
    assert_eq!((state.reason(), state.wait_ms), (NotBefore, 0));
    cluster.stop_all().await
}
