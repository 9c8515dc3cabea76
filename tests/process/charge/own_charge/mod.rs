//! Whole applications that charge the same invoices with their own call to a provider: the README's
//! example, and one that has only a lease. `tests/clients/` has the cases that every client must pass.

mod later_news;
mod manual;
mod months;

use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use billing_client::{ChargeOutcome, Client, OwnCharge};
use billing_testkit::harness::own_charges::{Fault, OwnChargeRun, RunOptions, TOTAL_MINOR, Tally};
use billing_testkit::harness::steps::{python_with_client, run_in, start_cluster};
use billing_testkit::harness::{Cluster, binary};

const HERE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/process/charge/own_charge"
);
const FAULTS: [(&str, Fault); 2] = [("crash", Fault::KillCaller), ("lost", Fault::LoseReply)];

#[tokio::test]
#[ignore = "needs Python"]
async fn a_lease_alone_charges_twice_after_each_crash_and_lost_reply() -> Result<()> {
    if python_with_client().is_none() {
        return Ok(());
    }
    let application = || {
        let mut python = python_with_client().expect("it was found above");
        python.arg(format!("{HERE}/lease_alone.py"));
        python
    };
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let mut run = OwnChargeRun::new(RunOptions {
        application: Box::new(application),
        instances: 3,
        invoices: FAULTS.map(|(id, _)| id.to_owned()).into(),
        faults: FAULTS.map(|(id, fault)| (id.to_owned(), fault)).into(),
    })
    .await?;
    let is_charged_twice = async |run: &OwnChargeRun, _: &Cluster| {
        Ok(FAULTS
            .iter()
            .all(|(id, _)| run.books.amounts(id).len() >= 2))
    };
    let what = "both invoices are charged twice";
    run.until(&mut cluster, what, is_charged_twice).await
}

#[tokio::test]
async fn an_own_charge_is_the_trial_of_the_go_live_check() -> Result<()> {
    let (folder, cluster) = start_cluster(1, &[]).await?;
    let doctor = format!(
        "billingctl --endpoints {} doctor --go-live",
        cluster.endpoint(1)
    );
    run_in(folder.path(), &doctor)?.expect(1, &["no invoice was charged with real money"])?;
    let charge = OwnCharge::new("inv-7", 4_900, "EUR", "cus_42");
    let send = |_| async { Ok(ChargeOutcome::charged("pay_7")) };
    cluster.client.charge_once(&charge, "ana", send).await?;
    // Other checks still fail.
    run_in(folder.path(), &doctor)?.expect(1, &["inv-7 was charged 49.00 EUR as pay_7"])?;
    Ok(())
}

#[tokio::test]
async fn a_run_fails_for_another_ledger_or_a_bad_name_but_not_for_one_stray_endpoint() -> Result<()>
{
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    // Returns None if the run goes on. A call's deadline is longer than this wait.
    let failure_of = async |builder: billing_client::ClientBuilder| -> Result<Option<String>> {
        let client = builder.endpoints(cluster.endpoints()).build()?;
        let run = client.run(|_| async { Ok(()) }, Default::default());
        let ended = tokio::time::timeout(Duration::from_secs(5), run).await;
        Ok(ended.ok().and_then(Result::err).map(|why| why.to_string()))
    };
    let (_other_folder, mut down) = start_cluster(1, &[]).await?;
    let ledger = down.client.ledger(false).await?.ledger_name;
    down.kill(1)?;
    let ours = || Client::builder().ledger(&ledger);
    for (builder, words) in [
        (ours(), "the call is meant for"),
        (Client::builder().provider("two words"), "provider"),
    ] {
        let failure = failure_of(builder).await?.unwrap_or_default();
        assert!(failure.contains(words), "{words}: {failure}");
    }
    assert_eq!(failure_of(ours().endpoints(down.endpoints())).await?, None);
    Ok(())
}

/// The run of `make example`, which also kills the leader.
#[test]
fn the_readmes_example_charges_each_invoice_once() -> Result<()> {
    let found = "another instance looked inv-15 up at the provider, and found its payment";
    let last_line = "books: 60 paid once, 0 listed for a person, 0 charged twice or wrongly";
    run_in(".", "billing-demo own-charges")?.expect(0, &[found, "killed the leader", last_line])?;
    Ok(())
}

/// After a decline the next attempt would wait for a day, and after an unknown outcome for minutes.
#[tokio::test]
async fn rust_charges_again_soon_after_a_rate_limit() -> Result<()> {
    let example = binary("examples/charge_once")?;
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let mut run = OwnChargeRun::new(RunOptions {
        application: Box::new(move || Command::new(&example)),
        instances: 1,
        invoices: vec!["limited".to_owned()],
        faults: [("limited".to_owned(), Fault::RateLimit)].into(),
    })
    .await?;
    run.until_payments(&mut cluster, 1).await?;
    assert_eq!(run.injected, [(Fault::RateLimit, "limited".to_owned())]);
    Ok(())
}

#[tokio::test]
async fn rust_finds_lost_payments_and_reports_a_return() -> Result<()> {
    let example = binary("examples/charge_once")?;
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let mut run = OwnChargeRun::new(RunOptions {
        application: Box::new(move || Command::new(&example)),
        instances: 2,
        invoices: ["plain", "crash", "lost"].map(str::to_owned).into(),
        faults: FAULTS.map(|(id, fault)| (id.to_owned(), fault)).into(),
    })
    .await?;
    let paid = Tally {
        paid: 3,
        ..Tally::default()
    };
    assert_eq!(run.settle(&mut cluster).await?, paid);
    assert!(run.books.was_found("crash") && run.books.was_found("lost"));

    run.books.take_back("plain");
    let is_listed = async |_: &OwnChargeRun, cluster: &Cluster| {
        let mut request = billing_client::v1::ListCollectionRequest::default();
        request.set_reason(billing_client::v1::PersonReason::MoneyReturned);
        Ok(cluster
            .client
            .list_collection(request)
            .await?
            .invoices
            .len()
            == 1)
    };
    run.until(&mut cluster, "the return is listed", is_listed)
        .await?;
    assert_eq!(run.books.amounts("plain"), [TOTAL_MINOR]);
    Ok(())
}
