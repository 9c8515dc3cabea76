//! One node of a real cluster has a full, failing, slow or outdated disk. The node reports
//! it and stops, or continues slowly. The other nodes continue, and no acknowledged lease is lost.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client, Failure, LeaseGuard, Session, SessionOptions};
use billing_testkit::harness::{
    Cluster, ClusterOptions, FaultyDisks, TIMEOUT, check_leases, copy_folder, wait_for, wait_until,
};
use tokio::task::JoinSet;

/// No lease expires during a test.
const LONG_TTL: Duration = Duration::from_secs(300);
const NODES: usize = 3;
/// The exit codes of `billingd --help`.
const EXIT_DAMAGED: i32 = 4;
const EXIT_DISK: i32 = 6;
const EXIT_CONTRADICTED: i32 = 7;

/// A cluster with controllable disks, and a session that keeps every lease that it is granted.
struct TestCluster {
    folder: tempfile::TempDir,
    cluster: Cluster,
    disks: Option<FaultyDisks>,
    session: Session,
    leases: Vec<LeaseGuard>,
    requested: usize,
}

impl TestCluster {
    /// Preloads a library into each node that makes its disk fail on request.
    async fn with_faulty_disks() -> Result<TestCluster> {
        let folder = tempfile::tempdir()?;
        let mut options = ClusterOptions::new(folder.path().join("nodes"));
        let disks = FaultyDisks::install(&mut options)?;
        let mut test = TestCluster::start(folder, options).await?;
        test.disks = Some(disks);
        Ok(test)
    }

    /// A cluster on ordinary disks. Followers wait 5 s for a stalled leader, and replace a leader
    /// that exits at once.
    async fn plain() -> Result<TestCluster> {
        let folder = tempfile::tempdir()?;
        let mut options = ClusterOptions::new(folder.path().join("nodes"));
        options.flags = vec!["--election-timeout-max=5s".to_owned()];
        TestCluster::start(folder, options).await
    }

    async fn start(folder: tempfile::TempDir, options: ClusterOptions) -> Result<TestCluster> {
        let cluster = Cluster::start(options).await?;
        let options = SessionOptions::new("witness", LONG_TTL);
        let session = cluster.client.open_session(options).await?;
        Ok(TestCluster {
            folder,
            cluster,
            disks: None,
            session,
            leases: Vec::new(),
            requested: 0,
        })
    }

    /// Sets the state of node `id`'s disk, as [`FaultyDisks::set`] does.
    fn set_disk(&self, id: usize, state: &str) -> Result<()> {
        self.disks.as_ref().context("plain disks")?.set(id, state)
    }

    /// Acquires one more lease and keeps it. After an unknown outcome it tries another invoice.
    async fn acquire_one(&mut self) -> Result<()> {
        let lease = wait_for("a lease is granted", TIMEOUT, async || {
            self.requested += 1;
            let invoice = format!("inv-{}", self.requested);
            match self
                .session
                .acquire(&invoice, AcquireOptions::default())
                .await
            {
                Ok(granted) => Ok(Some(granted)),
                Err(Failure::Unknown(_) | Failure::NotApplied(_)) => Ok(None),
                Err(refused) => Err(refused).context("a new invoice"),
            }
        })
        .await?;
        self.leases.push(lease);
        Ok(())
    }

    async fn acquire(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            self.acquire_one().await?;
        }
        Ok(())
    }

    /// Acquires `count` leases and returns the median and the longest time that one took.
    async fn acquire_timed(&mut self, count: usize) -> Result<(Duration, Duration)> {
        let mut took = Vec::new();
        for _ in 0..count {
            let begun = Instant::now();
            self.acquire_one().await?;
            took.push(begun.elapsed());
        }
        took.sort_unstable();
        Ok((took[count / 2], took[count - 1]))
    }

    async fn leader_or_follower(&mut self, is_leader: bool) -> Result<usize> {
        let leader = self.cluster.wait_for_leader().await?;
        Ok(if is_leader {
            leader
        } else {
            leader % NODES + 1
        })
    }

    /// Acquires leases until node `id` ends. Checks its exit code and its last words, and that no
    /// other node ended.
    async fn expect_exit(&mut self, id: usize, code: i32, words: &[&str]) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while self.cluster.node(id)?.exited()?.is_none() {
            ensure!(Instant::now() < deadline, "node {id} still runs");
            self.acquire_one().await?;
        }
        self.cluster.expect_exit(id, code, words).await?;
        self.cluster.all_running()
    }

    /// Checks that every acknowledged lease still has its token.
    async fn check_leases(mut self) -> Result<()> {
        check_leases(&self.cluster.client, self.leases).await?;
        self.cluster.stop().await
    }
}

#[tokio::test]
async fn a_node_with_a_failing_or_full_disk_stops_and_the_cluster_continues() -> Result<()> {
    let mut test = TestCluster::with_faulty_disks().await?;
    for (state, words) in [
        ("full", ["no space left", "free space"]),
        ("eio", ["failed", "check the disk"]),
    ] {
        for is_leader in [false, true] {
            let victim = test.leader_or_follower(is_leader).await?;
            test.acquire(5).await?;
            test.set_disk(victim, state)?;
            test.expect_exit(victim, EXIT_DISK, &words)
                .await
                .with_context(|| format!("disk {state}, leader: {is_leader}"))?;
            test.acquire(5).await?;
            // No data was lost, so the node may start again under its id when its disk works.
            test.set_disk(victim, "ok")?;
            test.cluster.start_node(victim)?;
            test.cluster.wait_until_caught_up(victim).await?;
        }
    }
    test.check_leases().await
}

/// A start on a full disk must not leave a file that a later start takes for damage. Disks of the
/// same size may all be full at the same time.
#[tokio::test]
#[ignore = "long"]
async fn nodes_started_on_full_disks_recover_when_there_is_space() -> Result<()> {
    const STARTS_PER_NODE: usize = 3;
    const POLL_INTERVAL: Duration = Duration::from_millis(20);
    let mut test = TestCluster::with_faulty_disks().await?;
    let follower = test.leader_or_follower(false).await?;
    for affected in [vec![follower], (1..=NODES).collect()] {
        test.acquire(20).await?;
        let leader = test.cluster.wait_for_leader().await?;
        let applied = test.cluster.view(leader).await?.applied_index;
        for &id in &affected {
            test.cluster.kill(id)?;
            test.set_disk(id, "full")?;
        }
        for &id in &affected {
            test.cluster.start_node(id)?;
        }
        let mut restarts = 0;
        wait_until("the nodes exit again and again", TIMEOUT, async || {
            restarts += test.cluster.supervise(EXIT_DISK, POLL_INTERVAL).await?;
            Ok(restarts >= STARTS_PER_NODE * affected.len())
        })
        .await?;
        for &id in &affected {
            test.set_disk(id, "ok")?;
        }
        // A node that has found its disk full may exit long after the disk has space again.
        wait_until("every node has recovered its log", TIMEOUT, async || {
            test.cluster.supervise(EXIT_DISK, POLL_INTERVAL).await?;
            let views = test.cluster.views().await;
            let answers = views.iter().flatten();
            Ok(answers.filter(|view| view.applied_index >= applied).count() == NODES)
        })
        .await?;
        for &id in &affected {
            test.cluster.wait_until_caught_up(id).await?;
        }
    }
    test.check_leases().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_slow_disk_delays_only_its_own_node() -> Result<()> {
    /// Longer than every election timeout.
    const SLOW_SYNC: Duration = Duration::from_secs(2);
    /// The longest time that a call may take with one slow disk. The other two nodes need
    /// milliseconds. The test adds a multiple of the time that calls took before, because the
    /// machine may be busy.
    const CALL_MAX: Duration = Duration::from_secs(8);
    const CALLS: usize = 20;
    let mut test = TestCluster::with_faulty_disks().await?;
    for is_leader in [false, true] {
        let victim = test.leader_or_follower(is_leader).await?;
        let (_, before) = test.acquire_timed(CALLS).await?;
        test.set_disk(victim, &format!("slow {}", SLOW_SYNC.as_millis()))?;
        let (median, longest) = test.acquire_timed(CALLS).await?;
        let summary = format!(
            "slow disk of a leader: {is_leader}; longest {before:?} before, median {median:?}, longest {longest:?}"
        );
        println!("{summary}");
        ensure!(longest < CALL_MAX + 4 * before, "{summary}");
        ensure!(median < SLOW_SYNC + before, "{summary}");
        test.set_disk(victim, "ok")?;
        test.cluster.wait_until_caught_up(victim).await?;
    }
    test.check_leases().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_leader_whose_folder_is_deleted_stops_and_the_cluster_continues() -> Result<()> {
    let mut test = TestCluster::plain().await?;
    test.acquire(5).await?;
    let victim = test.leader_or_follower(true).await?;
    fs::remove_dir_all(test.cluster.data(victim))?;
    let expected = ["journal", "the file is missing", billing_store::REJOIN];
    test.expect_exit(victim, EXIT_DAMAGED, &expected).await?;
    test.acquire(5).await?;
    test.check_leases().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_data_folder_restored_from_an_older_copy_is_detected() -> Result<()> {
    let mut test = TestCluster::plain().await?;
    test.acquire(20).await?;
    let restored = test.leader_or_follower(false).await?;
    test.cluster.wait_until_caught_up(restored).await?;
    test.cluster.kill(restored)?;
    let data = test.cluster.data(restored);
    let older = test.folder.path().join("older");
    copy_folder(&data, &older)?;
    test.cluster.start_node(restored)?;
    test.acquire(20).await?;
    let leader = test.cluster.wait_for_leader().await?;
    // A node applies entries before the leader has heard that it has them.
    let newest = test.cluster.view(leader).await?.applied_index;
    wait_until("the leader has its acknowledgement", TIMEOUT, async || {
        Ok(test
            .cluster
            .view(leader)
            .await?
            .members
            .into_iter()
            .any(|member| member.node_id == restored as u64 && member.matched_index >= newest))
    })
    .await?;
    test.cluster.kill(restored)?;
    fs::remove_dir_all(&data)?;
    copy_folder(&older, &data)?;
    test.cluster.start_node(restored)?;
    let expected = ["older", billing_store::REJOIN];
    test.expect_exit(restored, EXIT_CONTRADICTED, &expected)
        .await?;
    ensure!(test.cluster.wait_for_leader().await? == leader);
    test.acquire(5).await?;
    test.check_leases().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_follower_recovers_from_kills_while_its_log_is_truncated() -> Result<()> {
    const ROUNDS: u64 = 4;
    let mut test = TestCluster::plain().await?;
    for round in 0..ROUNDS {
        test.acquire(5).await?;
        let old_leader = test.cluster.wait_for_leader().await?;
        let others: Vec<usize> = (1..=NODES).filter(|&id| id != old_leader).collect();
        for &other in &others {
            test.cluster.wait_until_caught_up(other).await?;
        }
        // Without its followers, the old leader writes entries that are never committed. They are
        // truncated later.
        for &other in &others {
            test.cluster.kill(other)?;
        }
        let before = test.cluster.view(old_leader).await?;
        let old_leader_only = Client::builder()
            .endpoints([test.cluster.endpoint(old_leader)])
            .deadline(TIMEOUT)
            .build()?;
        let mut acquires = JoinSet::new();
        for nth in 0..20 {
            let options = AcquireOptions::default().ttl(LONG_TTL);
            let invoice = format!("uncommitted-{round}-{nth}");
            let client = old_leader_only.clone();
            acquires.spawn(async move { client.acquire(&invoice, "nobody", options).await });
        }
        wait_until("the uncommitted entries are written", TIMEOUT, async || {
            let view = test.cluster.view(old_leader).await?;
            Ok(view.last_log_index > before.last_log_index)
        })
        .await?;
        let tail = test.cluster.view(old_leader).await?;
        ensure!(tail.committed_index < tail.last_log_index, "{tail:?}");
        test.cluster.kill(old_leader)?;
        // The client would retry, and a new leader would grant a retry.
        acquires.abort_all();
        while let Some(ended) = acquires.join_next().await {
            let is_granted = matches!(ended, Ok(Ok(_)));
            ensure!(!is_granted, "a lease was granted without a quorum");
        }
        for &other in &others {
            test.cluster.start_node(other)?;
        }
        test.cluster.wait_for_leader().await?;
        test.acquire(5).await?;

        // Kills the old leader at different moments while its log is truncated.
        for nth in 0..3 {
            test.cluster.start_node(old_leader)?;
            tokio::time::sleep(Duration::from_millis(40 * (1 + round * 3 + nth))).await;
            test.cluster.all_running()?;
            test.cluster.kill(old_leader)?;
        }
        test.cluster.start_node(old_leader)?;
        test.cluster.wait_until_caught_up(old_leader).await?;
        for nth in 0..20 {
            let invoice = format!("uncommitted-{round}-{nth}");
            let lease = test.cluster.client.get_lease(&invoice, false).await?;
            ensure!(lease.is_none(), "{invoice} was never committed: {lease:?}");
        }
    }
    test.cluster.wait_for_agreement().await?;
    test.check_leases().await
}
