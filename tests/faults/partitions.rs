//! Cut networks: each node has its own network namespace, connected to a virtual switch. A cut
//! drops packets silently, in one or both directions. Leases and own charges go on through each
//! cut, which begins between a payment and its report.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::AcquireOptions;
use billing_testkit::harness::own_charges::OwnChargeLoad;
use billing_testkit::harness::{
    AcquireLoad, Cluster, ClusterOptions, Output, Process, TIMEOUT, VirtualNetwork, binary,
    wait_until,
};

use crate::{CHARGES, Fault, GRANTS, NODES, needs::Need};

pub const FAULTS: &[Fault] = &[
    Fault {
        name: "partition: the leader is alone",
        needs: &[Need::Networks],
        run: || Box::pin(leader_is_alone()),
    },
    Fault {
        name: "partition: a follower can send and not receive",
        needs: &[Need::Networks, Need::Nft],
        run: || Box::pin(follower_cannot_receive()),
    },
    Fault {
        name: "partition: the leader can send and not receive",
        needs: &[Need::Networks, Need::Nft],
        run: || Box::pin(leader_partly_cut_off(Cut::LeaderCannotReceive)),
    },
    Fault {
        name: "partition: the leader can receive and not send",
        needs: &[Need::Networks, Need::Nft],
        run: || Box::pin(leader_partly_cut_off(Cut::LeaderCannotSend)),
    },
    Fault {
        name: "partition: two nodes reach each other only through the third",
        needs: &[Need::Networks, Need::Nft],
        run: || Box::pin(leader_partly_cut_off(Cut::TwoNodes)),
    },
    Fault {
        name: "partition: the leader cannot receive from clients",
        needs: &[Need::Networks, Need::Nft],
        run: || Box::pin(leader_partly_cut_off(Cut::ClientsAndLeader)),
    },
];

/// The most terms that may pass when the network heals. Pre-votes keep the returning node from
/// disturbing the others.
const TERMS_MAX: u64 = 2;
/// How long a partition lasts after the first grants: several election timeouts.
const CUT_FOR: Duration = Duration::from_secs(6);

struct TestBed {
    folder: tempfile::TempDir,
    lan: VirtualNetwork,
    cluster: Cluster,
    load: AcquireLoad,
    charges: OwnChargeLoad,
    leader: usize,
    term: u64,
}

impl TestBed {
    async fn start() -> Result<TestBed> {
        let folder = tempfile::tempdir()?;
        let lan = VirtualNetwork::create(NODES)?;
        let mut options = ClusterOptions::new(folder.path().join("nodes"));
        options.hosts = lan.hosts();
        options.flags.push("--insecure".to_owned());
        let mut cluster = Cluster::start(options).await?;
        let (leader, term) = cluster.wait_for_agreement().await?;
        let load = AcquireLoad::start(&cluster.client, 2).await?;
        let charges = OwnChargeLoad::start(&cluster.client).await?;
        load.wait_for_grants(GRANTS).await?;
        charges.wait_for_charges(CHARGES).await?;
        Ok(TestBed {
            folder,
            lan,
            cluster,
            load,
            charges,
            leader,
            term,
        })
    }

    /// Runs billingctl in the network of node `id`, with only that node as endpoint. The command
    /// must fail, because the node has no majority.
    async fn expect_failure_at(&self, id: usize, words: &[&str]) -> Result<()> {
        let mut command = self.lan.hosts()[id - 1].command(binary("billingctl")?);
        command
            .args(["--endpoints", &self.cluster.endpoint(id), "--timeout", "4s"])
            .args(words);
        let log = self.folder.path().join("asked.log");
        let mut process = Process::start("billingctl", command, &Output::File(log))?;
        let status = process
            .ended(TIMEOUT)
            .await?
            .context("billingctl did not end")?;
        ensure!(
            !status.success(),
            "node {id} served {words:?} without a majority: {}",
            process.printed()
        );
        Ok(())
    }

    /// Checks that own charges go on during a cut.
    async fn expect_charges(&self) -> Result<()> {
        let elapsed = self.charges.wait_for_charges(CHARGES).await?;
        println!("  {CHARGES} own charges during the cut took {elapsed:.1?}");
        Ok(())
    }

    /// Checks that all nodes follow one leader, that every acknowledged lease still has its token,
    /// and that each invoice is charged once.
    async fn stop_and_check(mut self) -> Result<()> {
        let (_, term) = self.cluster.wait_for_agreement().await?;
        println!("  term {} before, {term} after", self.term);
        self.load.wait_for_grants(GRANTS).await?;
        let checked = self.load.stop_and_check(&self.cluster.client).await?;
        println!("  {checked} acknowledged leases kept their tokens");
        self.charges.wait_for_charges(CHARGES).await?;
        let paid = self.charges.stop_and_check(&self.cluster.client).await?;
        println!("  {paid} own charges are paid, each once");
        self.cluster.stop().await
    }
}

async fn leader_is_alone() -> Result<()> {
    let test = TestBed::start().await?;
    let old_leader = test.leader;
    let term = test.term;
    let client = test.cluster.client.clone();
    let options = AcquireOptions::default();
    let held = client.acquire("held", "ana", options).await?;
    let read = ["lease", "get", "held"];
    let acquire = ["lease", "acquire", "new"];
    let unreported = test.charges.hold_reply().await?;
    test.lan.disconnect(old_leader)?;
    // Immediately after the cut, the old leader still believes that it leads.
    test.expect_failure_at(old_leader, &read).await?;
    test.expect_failure_at(old_leader, &acquire).await?;
    let elapsed = test.load.wait_for_grants(GRANTS).await?;
    println!("  {GRANTS} grants by the majority took {elapsed:.1?}");
    test.expect_charges().await?;
    drop(unreported);
    held.release().await?;
    let next = client.acquire("held", "ben", options).await?;
    let others = (1..=NODES).filter(|&id| id != old_leader);
    for id in others {
        let view = client.status_of(&test.cluster.endpoint(id)).await?;
        ensure!(
            view.term > term && view.leader_id != old_leader as u64,
            "node {id} follows {} in term {}",
            view.leader_id,
            view.term
        );
    }
    // Later, the old leader has stepped down.
    test.expect_failure_at(old_leader, &read).await?;
    test.lan.reconnect(old_leader)?;
    let found = client.get_lease("held", false).await?;
    ensure!(found.map(|lease| lease.token) == Some(next.token().0));
    next.release().await?;
    test.stop_and_check().await
}

async fn follower_cannot_receive() -> Result<()> {
    let mut test = TestBed::start().await?;
    let cut_off = test.leader % NODES + 1;
    let unreported = test.charges.hold_reply().await?;
    for other in (1..=NODES).filter(|&id| id != cut_off) {
        test.lan.block_packets_from(cut_off, other)?;
    }
    test.load.wait_for_grants(GRANTS).await?;
    test.expect_charges().await?;
    drop(unreported);
    tokio::time::sleep(CUT_FOR).await; // The cut lasts.
    let elapsed = test.load.wait_for_grants(GRANTS).await?;
    println!("  {GRANTS} more grants in {elapsed:.1?}");
    let leader = test.cluster.endpoint(test.leader);
    let view = test.cluster.client.status_of(&leader).await?;
    ensure!(
        (view.leader_id, view.term) == (test.leader as u64, test.term),
        "the follower disturbed the others: node {} leads in term {}, not {}",
        view.leader_id,
        view.term,
        test.term
    );
    // The follower still answers clients, but its vote is missing.
    wait_until("doctor misses the vote", TIMEOUT, async || {
        let doctor = test.cluster.billingctl(&["doctor"]).await?;
        Ok(doctor.stdout.contains("2 of 3 voters work"))
    })
    .await?;
    test.lan.allow_all_packets(cut_off)?;
    let (_, term) = test.cluster.wait_for_agreement().await?;
    ensure!(term <= test.term + TERMS_MAX, "{term} after {}", test.term);
    test.stop_and_check().await
}

#[derive(Clone, Copy)]
enum Cut {
    LeaderCannotReceive,
    LeaderCannotSend,
    TwoNodes,
    ClientsAndLeader,
}

async fn leader_partly_cut_off(cut: Cut) -> Result<()> {
    let mut test = TestBed::start().await?;
    let leader = test.leader;
    let others: Vec<usize> = (1..=NODES).filter(|&id| id != leader).collect();
    let blocked: Vec<(usize, usize)> = match cut {
        Cut::LeaderCannotReceive => others.iter().map(|&other| (leader, other)).collect(),
        Cut::LeaderCannotSend => others.iter().map(|&other| (other, leader)).collect(),
        Cut::TwoNodes => vec![(leader, others[0]), (others[0], leader)],
        // Machine 0 has the clients.
        Cut::ClientsAndLeader => vec![(leader, 0)],
    };
    let unreported = test.charges.hold_reply().await?;
    for &(receiver, sender) in &blocked {
        test.lan.block_packets_from(receiver, sender)?;
    }
    let elapsed = test.load.wait_for_grants(GRANTS).await?;
    println!("  {GRANTS} grants took {elapsed:.1?}");
    test.expect_charges().await?;
    drop(unreported);
    tokio::time::sleep(CUT_FOR).await; // The cut lasts.
    let elapsed = test.load.wait_for_grants(GRANTS).await?;
    println!("  {GRANTS} later grants took {elapsed:.1?}");
    // Asks only the nodes that the clients can reach.
    let terms: Vec<_> = test
        .cluster
        .views()
        .await
        .into_iter()
        .flatten()
        .map(|view| (view.node_id, view.term, view.leader_id))
        .collect();
    println!("  (node, term, leader) during the cut: {terms:?}");
    let highest = terms.iter().map(|(_, term, _)| *term).max();
    ensure!(
        highest.is_some_and(|highest| highest <= test.term + 2 * TERMS_MAX),
        "elections do not stop: {terms:?} after term {}",
        test.term
    );
    if let Cut::ClientsAndLeader = cut {
        ensure!(
            terms.iter().all(|(_, term, _)| *term == test.term),
            "the nodes can reach each other, and still held an election: {terms:?}"
        );
    }
    let mut receivers: Vec<usize> = blocked.iter().map(|(receiver, _)| *receiver).collect();
    receivers.sort_unstable();
    receivers.dedup();
    for receiver in receivers {
        test.lan.allow_all_packets(receiver)?;
    }
    let (_, term) = test.cluster.wait_for_agreement().await?;
    ensure!(
        term <= test.term + 3 * TERMS_MAX,
        "elections do not stop: {term} after {}",
        test.term
    );
    test.stop_and_check().await
}
