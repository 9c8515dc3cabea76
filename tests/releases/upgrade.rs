//! A cluster is upgraded from the released version node by node, while workers of both versions
//! charge invoices. `make test-upgrade` runs this test, because it builds the released version
//! first.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use billing_client::{Client, Failure, v1::InvoiceStatus};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Process, Provider, ReleasedPrograms, Signal, TIMEOUT, binary,
    free_ports, invoice, run, wait_for, wait_until,
};
use serde_json::Value;

const RELEASED: &str = "ff7b829";
/// Invoices that are submitted before each restart of a node.
const PER_RESTART: usize = 60;
/// How long a client repeats a call that the cluster does not carry out yet.
const PATIENCE: Duration = Duration::from_secs(3);

struct Upgrade {
    cluster: Cluster,
    provider: Provider,
    /// Invoices of customers who can pay, and of customers with a stolen card.
    solvent: usize,
    broke: usize,
}

impl Upgrade {
    /// Submits invoices. Every tenth customer has a stolen card.
    async fn submit(&mut self) -> Result<()> {
        let first = self.solvent + self.broke;
        self.broke += PER_RESTART / 10;
        self.solvent += PER_RESTART - PER_RESTART / 10;
        let invoices = (first..first + PER_RESTART).map(|number| {
            let customer = if number % 10 == 9 { "broke" } else { "solvent" };
            invoice(format!("inv-{number}"), customer, 1_000 + number as i64)
        });
        self.cluster.submit(invoices).await
    }

    /// Stops node `id` in the middle of the charge run, and starts it with another `billingd`.
    async fn restart(&mut self, id: usize, billingd: Option<&Path>) -> Result<()> {
        let charged = self.provider.charged().await?;
        self.submit().await?;
        self.provider.wait_for_charges(charged + 5).await?;
        self.cluster.node(id)?.signal(Signal::TERM)?;
        self.cluster.expect_exit(id, 0, &[]).await?;
        self.cluster
            .run_from_now_on(billingd.map(Path::to_path_buf));
        self.cluster.start_node(id)?;
        self.cluster.wait_until_caught_up(id).await?;
        self.cluster.all_running()
    }

    /// Waits until every invoice is paid or has failed.
    async fn wait_until_charged(&self) -> Result<()> {
        self.provider.wait_for_charges(self.solvent).await?;
        wait_until("no invoice is open", TIMEOUT, async || {
            let status = self.cluster.client.status().await?;
            let count = |wanted: InvoiceStatus| {
                let mut counts = status.invoices.iter();
                let found = counts.find(|count| count.status() == wanted);
                found.map_or(0, |count| count.count)
            };
            Ok(count(InvoiceStatus::Paid) == self.solvent as u64
                && count(InvoiceStatus::Failed) == self.broke as u64)
        })
        .await
    }

    /// Writes a backup of each node to `folder` until all have applied the same entries. Then their
    /// ledgers must be the same. Returns one of the files.
    async fn compare_nodes(&self, folder: &Path) -> Result<PathBuf> {
        wait_for("all nodes have the same entries", TIMEOUT, async || {
            let mut states = Vec::new();
            for id in 1..=3 {
                let mut backup = Command::new(binary("billingctl")?);
                backup.args(["--endpoints", &self.cluster.endpoint(id), "-o", "json"]);
                backup.args(["cluster", "backup", "--force", "--out"]);
                let printed = run(backup.arg(folder.join(format!("{id}.backup"))))?;
                let printed: Value = serde_json::from_str(&printed.expect(0, &[])?)?;
                states.push((
                    printed["applied_index"].clone(),
                    printed["state_hash"].clone(),
                ));
            }
            if states.iter().any(|(index, _)| *index != states[0].0) {
                return Ok(None);
            }
            ensure!(
                states.iter().all(|state| *state == states[0]),
                "the nodes have different ledgers: {states:?}"
            );
            Ok(Some(folder.join("1.backup")))
        })
        .await
    }

    /// A client that calls only node `id` at first.
    fn client_of(&self, id: usize) -> Result<Client> {
        let client = Client::builder().endpoints([self.cluster.endpoint(id)]);
        Ok(client.deadline(PATIENCE).build()?)
    }
}

async fn stop(worker: &mut Process) -> Result<()> {
    worker.signal(Signal::TERM)?;
    worker.expect_exit(0, &[]).await
}

/// Restores a backup with the old release. Then a new node joins the old leader, and an old node
/// joins the new leader. Both need a snapshot, because a restored log begins after one.
async fn exchange_snapshots(
    released: &ReleasedPrograms,
    backup: &Path,
    folder: &Path,
) -> Result<()> {
    let old = Some(released.billingd.clone());
    let ports = free_ports(2)?;
    let peers = format!("1=127.0.0.1:{}/127.0.0.1:{}", ports[0], ports[1]);
    std::fs::create_dir(folder)?;
    let mut restore = Command::new(&released.billingd);
    restore.arg("restore").arg(backup);
    restore.args(["--node-id", "1", "--peers", &peers, "--data-dir"]);
    run(restore.arg(folder.join("node-1")))?.expect(0, &[])?;
    let mut cluster = Cluster::start(ClusterOptions {
        nodes: 1,
        ports,
        billingd: old.clone(),
        ..ClusterOptions::new(folder)
    })
    .await?;
    for billingd in [None, old] {
        cluster.run_from_now_on(billingd);
        let id = cluster.join(None, &["--voter", "--allow-even"])?;
        wait_until("the node that joined leads", TIMEOUT, async || {
            cluster.all_running()?;
            Ok(cluster
                .client
                .transfer_leader(Some(id as u64))
                .await
                .is_ok())
        })
        .await?;
        let (first, joined) = (cluster.view(1).await?, cluster.view(id).await?);
        ensure!(joined.snapshot_index > 0, "{joined:?}");
        ensure!(joined.invoices == first.invoices, "{joined:?}\n{first:?}");
        // The next node gets a snapshot that this release has written.
        let endpoint = cluster.endpoint(id);
        cluster.client.take_snapshot_of(&endpoint, TIMEOUT).await?;
    }
    cluster.stop().await
}

#[tokio::test]
#[ignore = "builds the released version first: make test-upgrade"]
async fn a_cluster_is_upgraded_node_by_node_during_a_charge_run() -> Result<()> {
    let released = ReleasedPrograms::build(RELEASED)?;
    let old = Some(released.billingd.as_path());
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path().join("cluster"));
    options.billingd = old.map(Path::to_path_buf);
    // Upgraded nodes serve the page, and so greet the older ones more often.
    options.http = true;
    let mut test = Upgrade {
        cluster: Cluster::start(options).await?,
        provider: Provider::start(folder.path(), &["--delay-ms", "50..150"]).await?,
        solvent: 0,
        broke: 0,
    };
    let payers = folder.path().join("payers.csv");
    let table = "customer_id,provider_customer,payment_method\nsolvent,,pm_card_visa\nbroke,,pm_card_visa_chargeDeclinedStolenCard\n";
    std::fs::write(&payers, table)?;
    let payers = payers.display().to_string();
    let flags = ["--concurrency", "4", "--payers", &payers];
    let endpoints = test.cluster.endpoints();
    let start_old_worker = |provider: &Provider, name: &str| {
        provider.worker_of_release(&released.worker, name, &endpoints, &flags)
    };
    let mut old_worker = start_old_worker(&test.provider, "old")?;
    let mut new_worker = test.provider.worker("new", &endpoints, &flags)?;

    test.restart(1, None).await?;
    test.restart(2, None).await?;
    // The operator puts one node back.
    test.restart(2, old).await?;
    test.restart(2, None).await?;
    test.wait_until_charged().await?;

    // Without workers the ledgers stand still, and can be compared.
    stop(&mut old_worker).await?;
    stop(&mut new_worker).await?;
    let backup = test.compare_nodes(folder.path()).await?;
    exchange_snapshots(&released, &backup, &folder.path().join("restored")).await?;

    // A new node forwards to an old leader.
    test.cluster.client.transfer_leader(Some(3)).await?;
    let client = test.client_of(1)?;
    let forwarded = [invoice("inv-forwarded", "solvent", 500)];
    let submitted = client.submit_invoices(forwarded, |_| {}).await?;
    ensure!(submitted.submitted == 1, "{submitted:?}");
    test.solvent += 1;

    // A new leader refuses what an old node cannot read.
    test.cluster.client.transfer_leader(Some(1)).await?;
    let refused = test.client_of(1)?.pause_charges(true, "a test").await;
    let refused = refused.err().context("an old node got a new command")?;
    ensure!(
        matches!(refused, Failure::NotApplied(_))
            && refused.to_string().contains("node 3 runs an older release"),
        "{refused}"
    );

    let mut old_worker = start_old_worker(&test.provider, "old-again")?;
    let mut new_worker = test.provider.worker("new-again", &endpoints, &flags)?;
    test.restart(3, None).await?;
    wait_until("the upgrade is finished", TIMEOUT, async || {
        test.cluster.all_running()?;
        let views = test.cluster.views().await;
        let finished = |view: &billing_testkit::harness::NodeView| view.release_in_use == 2;
        Ok(views.iter().flatten().filter(|view| finished(view)).count() == 3)
    })
    .await?;
    // A worker would report a refused charge with its exit code.
    test.wait_until_charged().await?;
    test.cluster.client.pause_charges(true, "a test").await?;
    test.cluster.client.pause_charges(false, "a test").await?;
    test.submit().await?;
    test.wait_until_charged().await?;
    stop(&mut old_worker).await?;
    stop(&mut new_worker).await?;
    test.compare_nodes(folder.path()).await?;
    test.provider
        .expect_paid(&test.cluster.client, test.solvent)
        .await?;
    test.cluster.stop().await
}
