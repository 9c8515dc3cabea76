//! The run of own charges: three instances of the example application take the same invoices at a
//! provider without idempotency keys. One is killed after its charge, and then the leader.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::own_charges::{Fault, OwnChargeRun, RunOptions, Tally};
use billing_testkit::harness::{Cluster, ClusterOptions, binary};

const INVOICES: usize = 60;
const INSTANCES: usize = 3;
const FAULTS: [(&str, Fault); 2] = [("inv-15", Fault::KillCaller), ("inv-40", Fault::KillLeader)];

/// Runs the demo in `folder`, and prints its course. Returns whether both faults took place, and the
/// provider has charged each invoice once.
pub async fn run(folder: &Path) -> Result<bool> {
    let application = binary("examples/charge_once")?;
    let mut cluster = Cluster::start(ClusterOptions::new(folder)).await?;
    println!("{INSTANCES} instances charge the same {INVOICES} invoices, through 3 nodes");
    let mut run = OwnChargeRun::new(RunOptions {
        application: Box::new(move || Command::new(&application)),
        instances: INSTANCES,
        invoices: (1..=INVOICES).map(|nth| format!("inv-{nth}")).collect(),
        faults: FAULTS.map(|(id, fault)| (id.to_owned(), fault)).into(),
        has_keys: false,
    })
    .await?;

    let settled = run.settle(&mut cluster).await?;
    for (fault, id) in &run.injected {
        let victim = match fault {
            Fault::KillCaller => "an instance",
            _ => "the leader",
        };
        println!("killed {victim} after the provider had charged {id}");
    }
    println!("{}", summary(&settled));
    let listed = settled.listed.join(", ");
    println!("a person looks {listed} up at the provider, and reports the result");
    let finished = run.finish_list(&mut cluster).await?;
    println!("{}", summary(&finished));

    let holds = run.injected.len() == FAULTS.len() && finished.paid == INVOICES;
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
