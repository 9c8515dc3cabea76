//! A node goes back to the last release in the middle of an upgrade. Today's version has archived
//! invoices meanwhile, and has kept their part of the index only in memory.
//!
//! The cluster is restored from the release's `archive.tar.xz`, because that ledger keeps only two
//! settled invoices and 1,024 audit records in memory.

use std::{collections::BTreeMap, fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use billing_client::{ChargeOutcome, Client, OwnCharge, v1};
use billing_core::release::RELEASE;
use billing_testkit::harness::{
    Cluster, ClusterOptions, ReleasedPrograms, TIMEOUT, free_ports, run, wait_for, wait_until,
};
use futures::{StreamExt, TryStreamExt, stream};

use crate::shared::{
    features::last_release,
    leadership::{NODE_FLAGS, make_leader},
    node::unpack,
    upgrade::{compare_nodes, restart_node},
};

/// It keeps the old version, so the upgrade is not finished.
const OLD_NODE: usize = 3;
/// They have enough audit records to fill a chunk of the archive.
const CHARGES_BEFORE_SNAPSHOT: usize = 200;
/// The old version replays these from the log.
const CHARGES_AFTER_SNAPSHOT: usize = 20;
/// The histories of each so many invoices are compared, because each costs a chunk's decoding.
const HISTORY_EVERY: usize = 40;
/// A restored cluster grants no lease for the longest TTL of its ledger.
const TTL_MAX: Duration = Duration::from_secs(60);

/// What the ledger must have.
struct Books {
    /// The customer of each invoice.
    customers: BTreeMap<String, String>,
    /// The invoice of each payment id and reference.
    names: BTreeMap<String, String>,
    /// The invoices that this test has charged.
    charged: Vec<String>,
}

/// The answers that all nodes must share.
#[derive(Debug, PartialEq)]
struct Answers {
    sums: Vec<v1::CurrencyReport>,
    histories: Vec<Vec<v1::AuditRecord>>,
}

fn payment_id(invoice: &str) -> String {
    format!("pay-{invoice}")
}

impl Books {
    fn of_release(files: &Path) -> Result<Books> {
        let mut customers = BTreeMap::new();
        let list = fs::read_to_string(files.join("invoices.csv"))?;
        for line in list.lines().skip(1) {
            let fields: Vec<&str> = line.split(',').collect();
            customers.insert(fields[0].to_owned(), fields[1].to_owned());
        }
        Ok(Books {
            customers,
            names: serde_json::from_slice(&fs::read(files.join("names.json"))?)?,
            charged: Vec::new(),
        })
    }

    /// Charges new invoices. Their customers have invoices of the release too.
    async fn charge(&mut self, client: &Client, count: usize) -> Result<()> {
        let mut charges = Vec::new();
        for number in self.charged.len()..self.charged.len() + count {
            let id = format!("new-{number:03}");
            let customer = format!("cus_{}", number % 3);
            charges.push((
                OwnCharge::new(&id, 4_900, "EUR", &customer),
                payment_id(&id),
            ));
            self.customers.insert(id.clone(), customer);
            self.names.insert(payment_id(&id), id.clone());
            self.charged.push(id);
        }
        let pay = async |(charge, payment): (OwnCharge, String)| {
            let send = async |_| Ok(ChargeOutcome::charged(&payment));
            let result = client.charge_once(&charge, "app", send).await?;
            ensure!(result.state.payment_id == payment, "{result:?}");
            Ok(())
        };
        let paid = stream::iter(charges).map(pay).buffer_unordered(16);
        paid.try_collect().await
    }

    async fn check_names(&self, client: &Client) -> Result<()> {
        let names: Vec<_> = self.names.iter().collect();
        for part in names.chunks(1_000) {
            let request = v1::FindInvoiceIdsRequest {
                names: part.iter().map(|(name, _)| (*name).clone()).collect(),
                stale_ok: false,
            };
            let found = wait_for("the archive is indexed", TIMEOUT, async || {
                let response = client.find_invoice_ids(request.clone()).await?;
                Ok((response.unindexed_records == 0).then_some(response.found))
            })
            .await?;
            let ids = found.iter().map(|found| &found.invoice_id);
            ensure!(ids.eq(part.iter().map(|(_, id)| *id)), "found {found:?}");
        }
        Ok(())
    }

    /// Checks the list of all invoices, and those of the customers with new invoices.
    async fn check_lists(&self, client: &Client) -> Result<()> {
        for customer in ["", "cus_0", "cus_1", "cus_2"] {
            let request = v1::ListInvoicesRequest {
                customer_id: customer.to_owned(),
                ..Default::default()
            };
            let listed: Vec<String> = client
                .invoices(request)
                .map_ok(|shown| shown.invoice.unwrap_or_default().invoice_id)
                .try_collect()
                .await?;
            let expected = self
                .customers
                .iter()
                .filter(|(_, owner)| customer.is_empty() || *owner == customer)
                .map(|(id, _)| id);
            ensure!(listed.iter().eq(expected), "{customer:?}: {listed:?}");
        }
        Ok(())
    }

    async fn check_each_invoice(&self, client: &Client) -> Result<()> {
        for (id, customer) in &self.customers {
            let invoice = client.get_invoice(id, false).await?.invoice;
            let invoice = invoice.with_context(|| format!("{id} is missing"))?;
            ensure!(invoice.customer_id == *customer, "{invoice:?}");
        }
        // This search has other keys in the index than that of `check_names`.
        for id in &self.charged {
            let request = v1::ListBalancesRequest {
                reference: payment_id(id),
                ..Default::default()
            };
            let found: Vec<_> = client.balances(request).try_collect().await?;
            let ids = found
                .iter()
                .filter_map(|balance| balance.invoice.as_ref()?.invoice.as_ref())
                .map(|invoice| &invoice.invoice_id);
            ensure!(ids.eq([id]), "{id}: {found:?}");
        }
        Ok(())
    }

    /// Makes the node the leader, so that it answers by itself, and compares its ledger with the books.
    async fn check_node(&self, cluster: &Cluster, node: usize) -> Result<Answers> {
        make_leader(cluster, node).await?;
        let client = Client::builder().endpoints([cluster.endpoint(node)]);
        let client = client.deadline(TIMEOUT).build()?;
        self.check_names(&client).await?;
        self.check_lists(&client).await?;
        self.check_each_invoice(&client).await?;
        let mut histories = Vec::new();
        for id in self.customers.keys().step_by(HISTORY_EVERY) {
            let history = client.get_invoice_history(id, false).await?;
            ensure!(!history.is_empty(), "{id} has no history");
            histories.push(history);
        }
        let sums = client.report(0, false).await?.currencies;
        Ok(Answers { sums, histories })
    }

    /// Checks the node and [`OLD_NODE`], which must give the same answers.
    async fn check(&self, cluster: &Cluster, node: usize) -> Result<()> {
        let expected = self.check_node(cluster, OLD_NODE).await?;
        let answers = self.check_node(cluster, node).await;
        let answers = answers.with_context(|| format!("node {node}"))?;
        ensure!(
            answers == expected,
            "node {node}: {answers:?}\n{expected:?}"
        );
        Ok(())
    }
}

/// Restores the backup as three nodes of the old version, and waits until they can charge.
async fn restore_old_cluster(old: &Path, backup: &Path, folder: &Path) -> Result<Cluster> {
    let mut options = ClusterOptions::new(folder);
    options.billingd = Some(old.to_owned());
    options.flags = NODE_FLAGS.map(String::from).into();
    options.ports = free_ports(6)?;
    let peers = [1, 2, 3].map(|id| {
        let [clients, nodes] = [options.ports[id - 1], options.ports[id + 2]];
        format!("{id}=127.0.0.1:{clients}/127.0.0.1:{nodes}")
    });
    fs::create_dir(folder)?;
    for id in ["1", "2", "3"] {
        let mut restore = Command::new(old);
        restore.arg("restore").arg(backup);
        restore.args(["--node-id", id, "--peers", &peers.join(",")]);
        restore.args(["--restore-id", "0123456789abcdef", "--data-dir"]);
        run(restore.arg(folder.join(format!("node-{id}"))))?.expect(0, &[])?;
    }
    let cluster = Cluster::start(options).await?;
    let allow = ["cluster", "allow-charges", "--evidence", "a test"];
    cluster.billingctl(&allow).await?.expect(0, &[])?;
    wait_until("the cluster grants leases", TTL_MAX + TIMEOUT, async || {
        let leader = cluster.leader().await;
        Ok(leader.is_some_and(|view| view.grants_in_ms == 0))
    })
    .await?;
    Ok(cluster)
}

/// Lets the node write a snapshot, and checks that its archive has this invoice. No later start
/// archives the invoices of that snapshot again, so the old version must index the stored records.
async fn snapshot_with(cluster: &Cluster, node: usize, invoice: &str) -> Result<()> {
    let endpoint = cluster.endpoint(node);
    // The client sends this call only once, and a busy node may drop the connection.
    wait_until("the node has written a snapshot", TIMEOUT, async || {
        let taken = cluster.client.take_snapshot_of(&endpoint, TIMEOUT).await;
        Ok(taken.is_ok())
    })
    .await?;
    let archive = fs::read(cluster.data(node).join("archive"))?;
    let is_archived = String::from_utf8_lossy(&archive).contains(invoice);
    ensure!(is_archived, "node {node} has not archived {invoice}");
    Ok(())
}

#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn a_node_that_goes_back_finds_what_this_version_has_archived() -> Result<()> {
    let release = last_release();
    let old = ReleasedPrograms::build(&[release.commit])?
        .remove(0)
        .billingd;
    let folder = tempfile::tempdir()?;
    let files = folder.path();
    unpack(&release.folder().join("archive.tar.xz"), files)?;
    let mut books = Books::of_release(files)?;
    let backup = files.join("ledger.backup");
    let mut cluster = restore_old_cluster(&old, &backup, &files.join("cluster")).await?;
    // Afterwards both nodes have the old version's index of the restored records.
    for node in [1, 2] {
        books.check_node(&cluster, node).await?;
    }

    // `restart_node` kills node 1, and stops node 2.
    for node in [1, 2] {
        restart_node(&mut cluster, node, None).await?;
        make_leader(&cluster, node).await?;
        let first_new = books.charged.len();
        books
            .charge(&cluster.client, CHARGES_BEFORE_SNAPSHOT)
            .await?;
        snapshot_with(&cluster, node, &books.charged[first_new]).await?;
        books
            .charge(&cluster.client, CHARGES_AFTER_SNAPSHOT)
            .await?;
        ensure!(cluster.view(node).await?.release_in_use == release.number);

        restart_node(&mut cluster, node, Some(&old)).await?;
        books.check(&cluster, node).await?;
        compare_nodes(&cluster, files).await?;
    }

    // Today's version continues the index that both versions have written in turn.
    for node in 1..=3 {
        restart_node(&mut cluster, node, None).await?;
    }
    wait_until("the upgrade is finished", TIMEOUT, async || {
        let leader = cluster.leader().await;
        Ok(leader.is_some_and(|view| view.release_in_use == RELEASE))
    })
    .await?;
    books.check(&cluster, 1).await?;
    compare_nodes(&cluster, files).await?;
    cluster.stop().await
}
