//! An application changes its invoice with the Rust client and `billingctl`, and stays with its
//! ledger.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::v1::ChargeReason;
use billing_client::{ChargeOutcome, Client, Failure, OwnCharge, OwnEntry, PaymentNews};
use billing_testkit::harness::application::{Application, Fate, TOTAL, bill};
use billing_testkit::harness::steps::{billingctl, one_node, run_in, shell, start_cluster};
use billing_testkit::harness::{Cluster, TIMEOUT, wait_until};

use crate::charge::own_advice::follow;

/// Long enough for a node's refusal to arrive.
const SHORT_DEADLINE: Duration = Duration::from_secs(5);

/// Returns the amount that the permission has, or the reason why there is none.
async fn charge(client: &Client, charge: &OwnCharge) -> Result<Result<i64, ChargeReason>> {
    let mut permitted = None;
    let send = |permission: billing_client::Permission| {
        permitted = Some(permission.amount_minor());
        async move { Ok(ChargeOutcome::charged(&format!("pay-{}", permission.key()))) }
    };
    let result = client.charge_once(charge, "app/1", send).await?;
    Ok(permitted.ok_or(result.state.reason()))
}

fn invoice(id: &str, total_minor: i64) -> OwnCharge {
    OwnCharge::new(id, total_minor, "EUR", "cus-1")
}

#[tokio::test]
async fn a_fee_a_transfer_and_a_credit_note_leave_the_right_rest() -> Result<()> {
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let client = &cluster.client;
    let unknown = client.get_own_invoice("inv").await;
    assert!(matches!(unknown, Err(Failure::Rejected(_))), "{unknown:?}");
    let app = Application::default();
    app.charge(&cluster, "inv", Fate::DeclinedForGood).await?;
    let raised = invoice("inv", 8_500).version(2);
    assert_eq!(
        charge(client, &raised).await?,
        Err(ChargeReason::NeedsPerson)
    );
    for _ in 0..2 {
        let transfer = OwnEntry::new("bank-1", 2_000, "EUR");
        client.record_own_transfer("inv", transfer).await?;
        let note = OwnEntry::new("note-1", 300, "EUR");
        client.record_own_credit_note("inv", note).await?;
        client.retry_own_invoice("inv", "card-2").await?;
    }
    let read = client.get_own_invoice("inv").await?;
    assert_eq!((read.version, read.due_minor), (Some(2), 6_200));
    let outdated = invoice("inv", TOTAL).version(1).amount_minor(6_200);
    assert_eq!(
        charge(client, &outdated).await?,
        Err(ChargeReason::Outdated)
    );
    assert_eq!(
        charge(client, &raised.amount_minor(6_200)).await?,
        Ok(6_200)
    );

    let error = charge(client, &invoice("inv", 9_000)).await.err();
    let error = error.context("another total is accepted")?.to_string();
    assert!(error.contains("Its payment is"), "{error}");

    client.cancel_own_invoice("void", "a mistake").await?;
    let cancelled = charge(client, &invoice("void", TOTAL)).await?;
    assert_eq!(cancelled, Err(ChargeReason::Cancelled));
    Ok(())
}

#[tokio::test]
async fn the_advice_about_a_fee_after_the_payment_ends_the_listing() -> Result<()> {
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let client = &cluster.client;
    assert_eq!(charge(client, &invoice("inv", 4_900)).await?, Ok(4_900));
    let raised = invoice("inv", 5_400).version(1);
    assert_eq!(charge(client, &raised).await?, Err(ChargeReason::Paid));
    let list = "invoice list --needs-person invoice_changed -o name";
    assert_eq!(billingctl(&cluster, list, 0, &[]).await?.trim(), "inv");
    follow(&cluster, "inv", "otherwise give it up", "PAID")?;
    assert_eq!(charge(client, &raised).await?, Err(ChargeReason::Paid));
    let read = client.get_own_invoice("inv").await?;
    assert!(!read.needs_person);

    // The bank returns the payment, and the fee stays given up.
    let payment = read.state.context("a state")?.payment_id;
    client
        .report_payment(PaymentNews::returned("inv", &payment, "ret-1", 4_900))
        .await?;
    client.retry_own_invoice("inv", "card-2").await?;
    assert_eq!(
        charge(client, &raised).await?,
        Err(ChargeReason::OtherAmount)
    );
    assert_eq!(
        charge(client, &raised.amount_minor(4_900)).await?,
        Ok(4_900)
    );
    Ok(())
}

#[tokio::test]
async fn the_advice_about_a_fee_after_a_full_credit_ends_the_listing() -> Result<()> {
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let client = &cluster.client;
    let app = Application::default();
    app.charge(&cluster, "inv", Fate::DeclinedForGood).await?;
    let note = OwnEntry::new("note-1", TOTAL, "EUR");
    client.record_own_credit_note("inv", note).await?;
    let raised = invoice("inv", TOTAL + 500).version(1);
    assert_eq!(charge(client, &raised).await?, Err(ChargeReason::Cancelled));
    assert!(client.get_own_invoice("inv").await?.needs_person);
    follow(&cluster, "inv", "otherwise give it up", "CANCELLED")?;
    assert!(!client.get_own_invoice("inv").await?.needs_person);
    Ok(())
}

#[tokio::test]
async fn billingctl_corrects_the_customer_under_the_same_id() -> Result<()> {
    let (folder, cluster) = start_cluster(1, &[]).await?;
    let app = Application::default();
    app.charge(&cluster, "inv", Fate::DeclinedForGood).await?;
    app.charge(&cluster, "open", Fate::ReplyLost).await?;
    let header = "invoice_id,customer_id,amount_minor,currency";
    for (id, code) in [("inv", 0), ("open", 1)] {
        let text = format!("{header}\n{id},cus-912,{TOTAL},EUR\n");
        fs::write(folder.path().join("corrected.csv"), text)?;
        let submit = "billingctl invoice submit corrected.csv";
        let submit = format!("cd '{}' && {submit}", folder.path().display());
        let refused = shell(&cluster, &format!("{submit} 2>&1"))?.expect(1, &[])?;
        assert!(!refused.contains("anew"), "{refused}");
        shell(&cluster, &format!("{submit} --correct-attempted"))?.expect(code, &[])?;
    }
    billingctl(&cluster, "invoice retry inv", 0, &[]).await?;
    assert!(charge(&cluster.client, &bill("inv", TOTAL)).await.is_err());
    let corrected = OwnCharge::new("inv", TOTAL, "EUR", "cus-912");
    assert_eq!(charge(&cluster.client, &corrected).await?, Ok(TOTAL));
    Ok(())
}

#[tokio::test]
async fn with_the_setting_no_call_reaches_another_ledger_of_the_same_id() -> Result<()> {
    let (folder, live) = start_cluster(1, &[]).await?;
    let (_staging_folder, staging) = start_cluster(1, &[]).await?;
    let ledger = live.client.ledger(false).await?;
    let other = staging.client.ledger(false).await?;
    assert_eq!(ledger.ledger_id, other.ledger_id);
    let name = ledger.ledger_name;
    billingctl(&live, "cluster status", 0, &["ledger name", &name]).await?;
    assert_eq!(
        charge(&live.client, &invoice("inv", 4_900)).await?,
        Ok(4_900)
    );

    fs::write(folder.path().join("charge.sh"), "echo 4900 >>books")?;
    let run = |endpoints: &str| {
        let line = format!(
            "billingctl --endpoints {endpoints} --ledger {name} charge run inv --total 49.00 \
             --currency EUR --customer cus-1 -- sh charge.sh"
        );
        run_in(&folder, &line)
    };
    let both = format!("{},{}", staging.endpoint(1), live.endpoint(1));
    run(&both)?.expect(0, &["paid"])?;
    assert!(!folder.path().join("books").exists());

    let astray = Client::builder().endpoints(staging.endpoints());
    let astray = astray.ledger(&name).deadline(SHORT_DEADLINE).build()?;
    let error = charge(&astray, &invoice("inv", 4_900)).await.err();
    let error = error.context("staging has answered")?.to_string();
    assert!(error.contains(&other.ledger_name), "{error}");
    assert!(astray.session("ana").await.is_err());
    assert!(staging.client.get_own_invoice("inv").await.is_err());
    Ok(())
}

#[tokio::test]
async fn without_the_setting_one_endpoint_of_another_cluster_gets_no_call() -> Result<()> {
    let (folder, mut live) = start_cluster(3, &[]).await?;
    let (_staging_folder, staging) = start_cluster(1, &[]).await?;
    let paid = invoice("inv", 4_900);
    assert_eq!(charge(&live.client, &paid).await?, Ok(4_900));
    fs::write(folder.path().join("charge.sh"), "echo 4900 >>books")?;
    let endpoints = [live.endpoint(1), staging.endpoint(1), live.endpoint(3)];
    let billingctl = |line: &str| {
        run_in(
            &folder,
            &format!("billingctl --endpoints {} {line}", endpoints.join(",")),
        )
    };
    let charge_run = "charge run inv --total 49.00 --currency EUR --customer cus-1 -- sh charge.sh";

    // Each new client begins at a random endpoint.
    for _ in 0..12 {
        let client = Client::builder().endpoints(endpoints.clone());
        let client = client.deadline(TIMEOUT).build()?;
        assert!(
            charge(&client, &paid).await?.is_err(),
            "a second permission"
        );
    }
    for _ in 0..4 {
        billingctl(charge_run)?.expect(0, &["is paid"])?;
        billingctl("invoice get inv")?.expect(0, &["PAID"])?;
    }

    // As in a rolling restart: one endpoint is left of each cluster.
    live.kill(1)?;
    for line in [charge_run, "invoice cancel inv --reason duplicate"] {
        billingctl(&format!("--timeout 4s {line}"))?.expect(2, &["none has a majority"])?;
    }
    assert!(!folder.path().join("books").exists());
    assert!(staging.client.get_own_invoice("inv").await.is_err());
    Ok(())
}

#[tokio::test]
async fn without_the_setting_a_client_does_not_follow_to_an_empty_cluster() -> Result<()> {
    let (folder, mut first) = start_cluster(1, &[]).await?;
    let client = Client::builder().endpoints(first.endpoints());
    let client = client.deadline(SHORT_DEADLINE).build()?;
    let paid = invoice("inv", 4_900);
    let is_paid = async || Ok(charge(&client, &paid).await.is_ok());
    wait_until("the first charge", TIMEOUT, is_paid).await?;
    first.kill(1)?;
    let mut options = one_node(folder.path().join("wiped"));
    options.ports = first.ports();
    let wiped = Cluster::start(options).await?;

    let error = charge(&client, &paid).await.err();
    let error = error.context("the empty cluster has answered")?.to_string();
    assert!(error.contains("the call is meant for"), "{error}");
    assert!(wiped.client.get_own_invoice("inv").await.is_err());
    Ok(())
}
