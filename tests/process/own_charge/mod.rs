//! Applications that charge the same invoices with their own call to a provider, in each language.
//! The provider's books judge them. `billing_testkit::harness::own_charges` describes the runs.

mod manual;
mod months;

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, Result};
use billing_testkit::harness::own_charges::{Fault, OwnChargeRun, RunOptions, TOTAL_MINOR, Tally};
use billing_testkit::harness::{Cluster, ClusterOptions, binary, run};
use billing_testkit::require_command;
use tempfile::TempDir;

use crate::common::{python_with_client, run_in};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/own_charge");
const EXAMPLES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/crates/billing-server/examples"
);

async fn start_nodes(nodes: usize) -> Result<(TempDir, Cluster)> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = nodes;
    options.http = true;
    Ok((folder, Cluster::start(options).await?))
}

/// The fault of invoice `inv-NTH` among 50: five each of four faults, and two of the leader.
fn fault_of(nth: usize) -> Option<Fault> {
    match (nth, nth % 10) {
        (19, _) => Some(Fault::KillLeader),
        (39, _) => Some(Fault::FreezeLeader),
        (_, 1) => Some(Fault::Decline),
        (_, 3) => Some(Fault::LoseRequest),
        (_, 5) => Some(Fault::LoseReply),
        (_, 7) => Some(Fault::KillCaller),
        _ => None,
    }
}

/// The invoices that get one of these faults.
fn invoices_with(faults: &[Fault]) -> Vec<String> {
    (0..50)
        .filter(|nth| fault_of(*nth).is_some_and(|fault| faults.contains(&fault)))
        .map(|nth| format!("inv-{nth}"))
        .collect()
}

/// The invoices whose first caller does not learn the outcome.
fn without_outcome() -> Vec<String> {
    invoices_with(&[Fault::LoseRequest, Fault::LoseReply, Fault::KillCaller])
}

/// Three instances of the application, and 50 invoices with all kinds of faults.
async fn fifty_invoices(
    application: impl Fn() -> Command + 'static,
    has_keys: bool,
) -> Result<OwnChargeRun> {
    let faults = (0..50).filter_map(|nth| Some((format!("inv-{nth}"), fault_of(nth)?)));
    OwnChargeRun::new(RunOptions {
        application: Box::new(application),
        instances: 3,
        invoices: (0..50).map(|nth| format!("inv-{nth}")).collect(),
        faults: faults.collect(),
        has_keys,
    })
    .await
}

/// Returns the command of a Python application, or None if the test is skipped.
fn python(file: &str, keys_honoured: &'static str) -> Option<impl Fn() -> Command + use<>> {
    let python = python_with_client()?;
    let file = format!("{HERE}/{file}");
    Some(move || {
        let mut command = Command::new(python.get_program());
        let variables = python
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?)));
        command.args(python.get_args()).envs(variables).arg(&file);
        command.env("KEYS_HONOURED", keys_honoured);
        command
    })
}

/// No invoice is charged twice, and each one without an outcome is listed.
fn check_lost_outcomes_are_listed(tally: &Tally) {
    assert_eq!(tally.wrong, [""; 0]);
    for id in without_outcome() {
        assert!(tally.listed.contains(&id), "{id}: {tally:?}");
    }
}

fn exactly_the_right_money() -> Tally {
    Tally {
        paid: 45,
        declined: 5,
        ..Tally::default()
    }
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_lease_alone_charges_twice_after_each_crash_and_lost_reply() -> Result<()> {
    let Some(application) = python("lease_alone.py", "0") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_nodes(3).await?;
    let mut run = fifty_invoices(application, false).await?;
    let exposed = invoices_with(&[Fault::LoseReply, Fault::KillCaller]);
    assert_eq!(exposed.len(), 10);
    let is_charged_twice = async |run: &OwnChargeRun, _: &Cluster| {
        Ok(exposed.iter().all(|id| run.books.amounts(id).len() >= 2))
    };
    let what = "ten invoices are charged twice";
    run.until(&mut cluster, what, is_charged_twice).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn without_keys_lost_outcomes_are_listed_and_true_answers_finish_them() -> Result<()> {
    let Some(application) = python("with_block.py", "0") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_nodes(3).await?;
    let mut run = fifty_invoices(application, false).await?;
    check_lost_outcomes_are_listed(&run.settle(&mut cluster).await?);
    assert_eq!(run.injected.len(), 22);
    assert_eq!(
        run.finish_list(&mut cluster).await?,
        exactly_the_right_money()
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn with_keys_lost_outcomes_need_no_person() -> Result<()> {
    let Some(application) = python("with_block.py", "86400") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_nodes(3).await?;
    let mut run = fifty_invoices(application, true).await?;
    let tally = run.settle(&mut cluster).await?;
    assert_eq!(run.injected.len(), 22);
    // A declined invoice is listed only if a stall of the machine has given it a second holder.
    assert_eq!(tally.paid, 45, "{tally:?}");
    assert_eq!(
        run.finish_list(&mut cluster).await?,
        exactly_the_right_money()
    );
    Ok(())
}

/// `OWN_CHARGE_PROGRAM='python3 /path/to/app.py' cargo test --test process your_program -- --ignored`
#[tokio::test]
#[ignore = "tests the program that OWN_CHARGE_PROGRAM names"]
async fn your_program_charges_nothing_twice() -> Result<()> {
    let program = std::env::var("OWN_CHARGE_PROGRAM").context("OWN_CHARGE_PROGRAM")?;
    let application = move || {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec {program} \"$@\""), "sh"]);
        shell
    };
    let (_folder, mut cluster) = start_nodes(3).await?;
    let mut run = fifty_invoices(application, false).await?;
    let tally = run.settle(&mut cluster).await?;
    println!("{tally:?}");
    check_lost_outcomes_are_listed(&tally);
    Ok(())
}

/// Two instances take two invoices, and one instance is killed after its charge. A look-up must
/// find that payment.
async fn check_crash_after_the_charge(application: impl Fn() -> Command + 'static) -> Result<()> {
    let (_folder, mut cluster) = start_nodes(1).await?;
    let mut run = OwnChargeRun::new(RunOptions {
        application: Box::new(application),
        instances: 2,
        invoices: vec!["plain".to_owned(), "crash".to_owned()],
        faults: BTreeMap::from([("crash".to_owned(), Fault::KillCaller)]),
        has_keys: false,
    })
    .await?;
    let paid = Tally {
        paid: 2,
        ..Tally::default()
    };
    assert_eq!(run.settle(&mut cluster).await?, paid);
    assert!(run.books.was_found("crash"));
    assert_eq!(run.books.amounts("crash"), [TOTAL_MINOR]);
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

#[tokio::test]
async fn rust_finds_lost_payments_and_reports_a_return() -> Result<()> {
    let example = binary("examples/charge_once")?;
    let (_folder, mut cluster) = start_nodes(1).await?;
    let faults = [("crash", Fault::KillCaller), ("lost", Fault::LoseReply)];
    let mut run = OwnChargeRun::new(RunOptions {
        application: Box::new(move || Command::new(&example)),
        instances: 2,
        invoices: ["plain", "crash", "lost"].map(str::to_owned).into(),
        faults: faults.map(|(id, fault)| (id.to_owned(), fault)).into(),
        has_keys: false,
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

#[tokio::test]
#[ignore = "needs curl"]
async fn the_shell_charges_once_despite_a_crash() -> Result<()> {
    if !require_command("curl", &["--version"]) {
        return Ok(());
    }
    let billingctl = binary("billingctl")?;
    check_crash_after_the_charge(move || {
        let mut script = Command::new(format!("{HERE}/with_script.sh"));
        script.env("BILLINGCTL", &billingctl);
        script
    })
    .await
}

#[tokio::test]
#[ignore = "needs Node"]
async fn node_charges_once_despite_a_crash() -> Result<()> {
    if !require_command("node", &["--version"]) {
        return Ok(());
    }
    check_crash_after_the_charge(|| {
        let mut node = Command::new("node");
        node.arg(format!("{EXAMPLES}/charge_once.mjs"));
        node
    })
    .await
}

#[tokio::test]
#[ignore = "needs Java"]
async fn java_charges_once_despite_a_crash() -> Result<()> {
    if !require_command("javac", &["--version"]) {
        return Ok(());
    }
    let classes = tempfile::tempdir()?;
    let mut javac = Command::new("javac");
    javac.arg("-d").arg(classes.path());
    run(javac.arg(format!("{EXAMPLES}/ChargeOnce.java")))?.expect(0, &[])?;
    check_crash_after_the_charge(move || {
        let mut java = Command::new("java");
        // The optimizing compiler would cost each short pass seconds of CPU time.
        java.args(["-XX:TieredStopAtLevel=1", "-cp"]);
        java.arg(classes.path()).arg("ChargeOnce");
        java
    })
    .await
}
