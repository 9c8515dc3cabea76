//! A cluster of a version before 0.8 is upgraded by stopping all nodes and then starting all.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use billing_client::v1::InvoiceStatus;
use billing_core::release::RELEASE;
use billing_testkit::harness::{
    Cluster, ClusterOptions, RELEASES, ReleasedPrograms, TIMEOUT, binary, run, wait_until,
};

use crate::shared::leadership::{NODE_FLAGS, make_leader};
use crate::shared::upgrade::{CTL_TIMEOUT, compare_nodes};

/// The oldest and the newest version whose nodes today's refuse.
const VERSIONS: [&str; 2] = ["0.1", "0.7"];
const REFUSAL: &str = "runs a version before 0.8";

/// Three nodes that have begun with a released version, and the invoices that they have taken.
struct OldCluster {
    cluster: Cluster,
    programs: ReleasedPrograms,
    invoices: usize,
}

impl OldCluster {
    async fn start(version: &str, folder: &Path) -> Result<OldCluster> {
        let release = RELEASES.iter().find(|release| release.version == version);
        let commit = release.context("no such release")?.commit;
        let programs = ReleasedPrograms::build(&[commit])?.remove(0);
        let mut options = ClusterOptions::new(folder);
        options.billingd = Some(programs.billingd.clone());
        options.flags = NODE_FLAGS.map(String::from).into();
        let mut old = OldCluster {
            cluster: Cluster::start(options).await?,
            programs,
            invoices: 0,
        };
        old.submit_and_cancel()?;
        Ok(old)
    }

    /// Submits two invoices with the old `billingctl`, and cancels the second.
    fn submit_and_cancel(&mut self) -> Result<()> {
        let [open, cancelled] = [0, 1].map(|nth| format!("inv-{}", self.invoices + nth));
        let file = self.cluster.folder().join("invoices.csv");
        let header = "invoice_id,customer_id,amount_minor,currency";
        let lines = format!("{header}\n{open},cus-1,4900,EUR\n{cancelled},cus-2,700,EUR\n");
        fs::write(&file, lines)?;
        let billingctl = || {
            let mut command = Command::new(&self.programs.billingctl);
            let endpoints = self.cluster.endpoints().join(",");
            command.args([CTL_TIMEOUT, "--endpoints", &endpoints, "invoice"]);
            command
        };
        run(billingctl().arg("submit").arg(&file))?.expect(0, &[])?;
        run(billingctl().args(["cancel", &cancelled, "--reason", "void"]))?.expect(0, &[])?;
        self.invoices += 2;
        Ok(())
    }

    fn kill_all(&mut self) -> Result<()> {
        (1..=3).try_for_each(|id| self.cluster.kill(id))
    }

    fn start_with_today(&mut self, nodes: &[usize]) -> Result<()> {
        self.cluster.run_from_now_on(None);
        nodes.iter().try_for_each(|&id| self.cluster.start_node(id))
    }

    /// Checks that the nodes 1 and 2 give their status and a backup, and refuse other calls.
    async fn check_waits_for_node_3(&mut self) -> Result<()> {
        let cluster = &mut self.cluster;
        for id in [1, 2] {
            wait_until("the node waits for the upgrade", TIMEOUT, async || {
                let why = cluster.view(id).await?.not_ready;
                Ok(why.contains("the upgrade is not finished"))
            })
            .await?;
        }
        let endpoints = cluster.endpoints()[..2].join(",");
        let billingctl = |arguments: &[&str]| {
            let mut command = Command::new(binary("billingctl")?);
            run(command.args(["--endpoints", &endpoints]).args(arguments))
        };
        let backup = cluster.folder().join("waiting.backup");
        let backup = backup.to_str().context("a path")?;
        billingctl(&[CTL_TIMEOUT, "cluster", "backup", "--out", backup])?.expect(0, &[])?;
        billingctl(&["cluster", "members"])?.expect(0, &[])?;
        let words = ["the cluster serves nothing", "start node 3"];
        billingctl(&["cluster", "status"])?.expect(0, &words)?;
        billingctl(&["doctor"])?.expect(1, &words)?;
        for call in [["invoice", "get", "inv-0"], ["lease", "acquire", "inv-0"]] {
            billingctl(&[&["--timeout=3s"], &call[..]].concat())?.expect(2, &["upgrade"])?;
        }
        Ok(())
    }

    /// Waits until these nodes have finished the upgrade, and checks every invoice at each.
    async fn check_whole(&mut self, nodes: &[usize]) -> Result<()> {
        let cluster = &mut self.cluster;
        for &id in nodes {
            wait_until("the upgrade is finished", TIMEOUT, async || {
                let view = cluster.view(id).await?;
                Ok(view.release_in_use == RELEASE && view.not_ready.is_empty())
            })
            .await?;
            let counts = cluster.view(id).await?.invoices;
            let stored: u64 = counts.iter().map(|count| count.count).sum();
            ensure!(stored == self.invoices as u64, "node {id}: {counts:?}");
        }
        let pair = [
            (InvoiceStatus::Pending, 4_900),
            (InvoiceStatus::Cancelled, 700),
        ];
        for number in 0..self.invoices {
            let id = format!("inv-{number}");
            let shown = cluster.client.get_invoice(&id, false).await?;
            let amount = shown.invoice.as_ref().context("no amount")?.amount_minor;
            ensure!((shown.status(), amount) == pair[number % 2], "{shown:?}");
        }
        for call in [&["audit", "verify"][..], &["lease", "acquire", "inv-0"]] {
            cluster.billingctl(call).await?.expect(0, &[])?;
        }
        Ok(())
    }
}

#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn three_killed_nodes_serve_once_all_have_started() -> Result<()> {
    for version in VERSIONS {
        let folder = tempfile::tempdir()?;
        let mut old = OldCluster::start(version, folder.path()).await?;
        old.kill_all()?;
        old.start_with_today(&[1, 2])?;
        old.check_waits_for_node_3().await.context(version)?;
        old.start_with_today(&[3])?;
        old.check_whole(&[1, 2, 3]).await.context(version)?;
        compare_nodes(&old.cluster, folder.path()).await?;
        old.cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn a_lost_member_is_removed_or_replaced_before_the_upgrade_is_finished() -> Result<()> {
    for version in VERSIONS {
        for is_replaced in [false, true] {
            let folder = tempfile::tempdir()?;
            let mut old = OldCluster::start(version, folder.path()).await?;
            old.kill_all()?;
            old.start_with_today(&[1, 2])?;
            old.check_waits_for_node_3().await.context(version)?;
            let mut members = vec![1, 2];
            if is_replaced {
                members.push(old.cluster.join(None, &["--replaces", "3"])?);
            } else {
                let remove = ["cluster", "remove", "3", "--allow-even"];
                old.cluster.billingctl(&remove).await?.expect(0, &[])?;
            }
            old.check_whole(&members).await.context(version)?;
            old.cluster.stop().await?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn todays_billingctl_prepares_an_old_cluster_and_touches_no_invoice() -> Result<()> {
    for version in VERSIONS {
        let folder = tempfile::tempdir()?;
        let mut old = OldCluster::start(version, folder.path()).await?;
        let cluster = &old.cluster;
        for call in [&["cluster", "status"][..], &["doctor"]] {
            let ran = cluster.billingctl(call).await?;
            ran.expect(0, &["older than 0.8", "take a backup"])?;
        }
        for call in [["invoice", "get", "inv-0"], ["lease", "acquire", "inv-0"]] {
            let ran = cluster.billingctl(&call).await?;
            ran.expect(2, &["needs 0.8 or later", "nothing changed"])?;
        }
        let backups = folder.path().join("backups");
        let backups = backups.to_str().context("a path")?;
        for call in [
            &["cluster", "backup", "--dir", backups][..],
            &["cluster", "members"],
            &["cluster", "remove", "3", "--allow-even"],
        ] {
            cluster.billingctl(call).await?.expect(0, &[])?;
        }
        old.cluster.stop().await?;
    }
    Ok(())
}

/// The operator upgrades node by node, although these versions need all nodes stopped.
#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn an_old_node_is_refused_and_loses_nothing() -> Result<()> {
    for version in VERSIONS {
        let folder = tempfile::tempdir()?;
        let mut old = OldCluster::start(version, folder.path()).await?;
        make_leader(&old.cluster, 3).await?;

        // The old majority goes on without the new node.
        old.cluster.kill(1)?;
        old.start_with_today(&[1])?;
        old.cluster.node(1)?.wait_for_words(REFUSAL).await?;
        let refused_at = old.cluster.view(1).await?.last_log_index;
        old.submit_and_cancel()?;
        ensure!(old.cluster.view(1).await?.last_log_index == refused_at);

        // The new majority serves nothing, and gives the old node no entry.
        old.cluster.kill(2)?;
        old.start_with_today(&[2])?;
        old.check_waits_for_node_3().await.context(version)?;
        let new_term = old.cluster.view(2).await?.term;
        let old_node = old.cluster.view(3).await?;
        let follows = old_node.term == new_term && matches!(old_node.leader_id, 1 | 2);
        ensure!(!follows, "{version}: {old_node:?}");

        old.cluster.kill(3)?;
        old.start_with_today(&[3])?;
        old.check_whole(&[1, 2, 3]).await.context(version)?;
        compare_nodes(&old.cluster, folder.path()).await?;
        old.cluster.stop().await?;
    }
    Ok(())
}
