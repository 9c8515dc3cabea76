//! The run of own charges: three instances of the example application submit the same invoices, and
//! charge those that the cluster hands them, at a provider without idempotency keys. One is killed
//! after its charge, and then the leader.
//!
//! A killed instance never reports its end, so only a look-up that finds its payment needs no person.
//! The provider therefore kills the instance after it has taken the money, while the instance waits
//! for that answer and holds no other permission.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::own_charges::{Fault, OwnChargeRun, RunOptions, Tally};
use billing_testkit::harness::{Cluster, ClusterOptions, binary};

const INVOICES: usize = 60;
const INSTANCES: usize = 3;
/// The invoice whose instance is killed.
const ORPHANED: &str = "inv-15";
const FAULTS: [(&str, Fault); 2] = [(ORPHANED, Fault::KillCaller), ("inv-40", Fault::KillLeader)];

/// Runs the demo in `folder`, and prints its course. Returns whether both faults took place, and each
/// invoice was charged once and is paid without a person.
pub async fn run(folder: &Path) -> Result<bool> {
    let application = binary("examples/charge_once")?;
    let mut cluster = Cluster::start(ClusterOptions::new(folder)).await?;
    println!("{INSTANCES} instances charge the same {INVOICES} invoices, through 3 nodes");
    let mut run = OwnChargeRun::new(RunOptions {
        application: Box::new(move || Command::new(&application)),
        instances: INSTANCES,
        invoices: (1..=INVOICES).map(|nth| format!("inv-{nth}")).collect(),
        faults: FAULTS.map(|(id, fault)| (id.to_owned(), fault)).into(),
    })
    .await?;

    let settled = run.settle(&mut cluster).await?;
    for (fault, id) in &run.injected {
        if *fault == Fault::KillCaller {
            println!("killed an instance after the provider had charged {id}");
        } else {
            println!("killed the leader after the provider had charged {id}");
        }
    }
    let is_found = run.books.was_found(ORPHANED);
    if is_found {
        println!("another instance looked {ORPHANED} up at the provider, and found its payment");
    }
    println!("{}", summary(&settled));

    let holds = run.injected.len() == FAULTS.len() && is_found && settled.paid == INVOICES;
    drop(run);
    cluster.stop().await?;
    Ok(holds)
}

fn summary(tally: &Tally) -> String {
    format!(
        "books: {} paid once, {} listed for a person, {} charged twice or wrongly",
        tally.paid,
        tally.listed.len(),
        tally.wrong.len()
    )
}
