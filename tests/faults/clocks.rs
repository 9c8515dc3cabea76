//! Wrong clocks: a node's wall clock jumps, or its monotonic clock runs too fast or too slow.
//! libfaketime reads the wrong time from a file once a second, so a clock can change while the node
//! runs.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client, v1::InvoiceStatus};
use billing_testkit::books::ledger;
use billing_testkit::harness::own_charges::OwnChargeLoad;
use billing_testkit::harness::{
    AcquireLoad, Cluster, ClusterOptions, NodeHost, Provider, TIMEOUT, faketime, invoices,
    wait_for, wait_until,
};

use crate::{CHARGES, Fault, GRANTS, NODES, needs::Need};

pub const FAULTS: &[Fault] = &[
    Fault {
        name: "clock: wall clocks jump by an hour and a year, and back",
        needs: &[Need::Faketime],
        run: || Box::pin(wall_clocks_jump()),
    },
    Fault {
        name: "clock: leaders run a fifth too fast and too slow, within the declared drift",
        needs: &[Need::Faketime],
        run: || Box::pin(drift_within_the_declared()),
    },
    Fault {
        name: "clock: nodes run at double and half speed, far beyond the declared drift",
        needs: &[Need::Faketime],
        run: || Box::pin(drift_beyond_the_declared()),
    },
    Fault {
        name: "clock: the wall clock steps back between a worker's claim and its charge",
        needs: &[Need::Faketime],
        run: || Box::pin(wall_clock_steps_back_after_a_claim()),
    },
    Fault {
        name: "clock: own charges at double and half speed",
        needs: &[Need::Faketime],
        run: || Box::pin(own_charges_beyond_the_declared_drift()),
    },
];

/// Which clocks of a node are wrong.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WrongClocks {
    WallOnly,
    /// The monotonic clock is wrong, too, and with it every timer.
    All,
}

struct TestBed {
    folder: tempfile::TempDir,
    cluster: Cluster,
    client: Client,
}

fn clock_file(folder: &Path, id: usize) -> PathBuf {
    folder.join(format!("clock-{id}"))
}

impl TestBed {
    /// `first`: the initial clock setting of each node, in the syntax of libfaketime.
    async fn start(wrong_clocks: WrongClocks, first: [&str; NODES]) -> Result<TestBed> {
        let folder = tempfile::tempdir()?;
        let library = faketime().context("libfaketime")?;
        let mut hosts = Vec::new();
        for (id, setting) in (1..).zip(first) {
            let file = clock_file(folder.path(), id);
            fs::write(&file, format!("{setting}\n"))?;
            let mut enter = vec![
                "env".to_owned(),
                format!("LD_PRELOAD={}", library.display()),
                format!("FAKETIME_TIMESTAMP_FILE={}", file.display()),
                "FAKETIME_CACHE_DURATION=1".to_owned(),
            ];
            if wrong_clocks == WrongClocks::WallOnly {
                enter.push("FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned());
            }
            hosts.push(NodeHost::here(enter));
        }
        let mut options = ClusterOptions::new(folder.path().join("nodes"));
        options.hosts = hosts;
        let cluster = Cluster::start(options).await?;
        let client = Client::builder()
            .endpoints(cluster.endpoints())
            .deadline(TIMEOUT)
            .drift(DRIFT)
            .build()?;
        Ok(TestBed {
            folder,
            cluster,
            client,
        })
    }

    fn set_clock(&self, id: usize, setting: &str) -> Result<()> {
        Ok(fs::write(
            clock_file(self.folder.path(), id),
            format!("{setting}\n"),
        )?)
    }

    /// Starts own charges whose clients are configured for [`DRIFT`].
    async fn start_charges(&self) -> Result<OwnChargeLoad> {
        OwnChargeLoad::start_with(&self.client, |client| client.drift(DRIFT)).await
    }

    /// Checks that each invoice of the load is charged once, and stops the cluster.
    async fn stop_and_check(mut self, charges: OwnChargeLoad) -> Result<()> {
        let paid = charges.stop_and_check(&self.client).await?;
        println!("  {paid} own charges are paid, each once");
        self.cluster.stop().await
    }

    /// The difference between the wall clock of node `id` and the real one, in seconds.
    async fn wall_clock_offset(&self, id: usize) -> Result<i64> {
        let view = self.client.status_of(&self.cluster.endpoint(id)).await?;
        let there = view.wall_time.context("a wall time")?.seconds;
        let here = self.client.env().clock.wall_ms() / 1_000;
        Ok(there - i64::try_from(here)?)
    }
}

/// Ana holds a lease without keep-alives, and ben waits for it. Returns until when ana may rely on
/// the lease, and when ben gets it. Both count from ana's request.
async fn hand_over(client: &Client, name: &str, ttl: Duration) -> Result<(Duration, Duration)> {
    let options = AcquireOptions::default().ttl(ttl);
    let mut begun = Instant::now();
    let mut tries = 0;
    // On a busy machine, the lease may have ended when the answer arrives. The client then reports
    // a refusal.
    let ana = wait_for("ana has a lease", TIMEOUT, async || {
        begun = Instant::now();
        tries += 1;
        let name = format!("{name}-{tries}");
        Ok(client.acquire(&name, "ana", options).await.ok())
    })
    .await?;
    let believed = begun.elapsed() + ana.remaining();
    let options = AcquireOptions::wait(TIMEOUT).ttl(ttl);
    let ben = client.acquire(ana.invoice_id(), "ben", options).await?;
    let granted = begun.elapsed();
    ensure!(ben.token() > ana.token(), "tokens do not grow");
    ensure!(
        !ana.is_valid(),
        "ben has the lease while ana still relies on it"
    );
    ana.settled();
    ben.release().await?;
    Ok((believed, granted))
}

/// The clock drift that the clients are configured for.
const DRIFT: f64 = 0.2;
const TTL: Duration = Duration::from_secs(4);

async fn wall_clocks_jump() -> Result<()> {
    const HOUR: i64 = 3_600;
    const YEAR: i64 = 365 * 24 * HOUR;
    /// Tolerance of the measured offset, in seconds.
    const TOLERANCE: i64 = 5;
    let mut test = TestBed::start(WrongClocks::WallOnly, ["+0"; NODES]).await?;
    let (leader, term) = test.cluster.wait_for_agreement().await?;
    let load = AcquireLoad::start(&test.client, 2).await?;
    load.wait_for_grants(GRANTS).await?;
    let charges = test.start_charges().await?;
    let follower = leader % NODES + 1;
    for (node, offset) in [
        (follower, HOUR),
        (leader, YEAR),
        (leader, -HOUR),
        (leader, 0),
    ] {
        let unreported = charges.hold_reply().await?;
        test.set_clock(node, &format!("{offset:+}"))?;
        wait_until("the clock has jumped", TIMEOUT, async || {
            Ok((test.wall_clock_offset(node).await? - offset).abs() <= TOLERANCE)
        })
        .await?;
        let (believed, granted) = hand_over(&test.client, &format!("wall{offset}"), TTL).await?;
        println!(
            "  wall clock of node {node} wrong by {offset} s: first holder relied on the lease for {believed:.2?}, second got it after {granted:.2?}"
        );
        ensure!(
            granted >= believed && granted >= TTL.mul_f64(0.99),
            "the wall clock shortened the lease: {granted:?}"
        );
        ensure!(
            granted < TTL * 3,
            "the wall clock extended the lease: {granted:?}"
        );
        load.wait_for_grants(GRANTS).await?;
        charges.wait_for_charges(CHARGES).await?;
        drop(unreported);
        let now = test.cluster.wait_for_agreement().await?;
        ensure!(
            now == (leader, term),
            "the wall clock caused an election: {now:?}"
        );
    }
    let checked = load.stop_and_check(&test.client).await?;
    println!(
        "  {checked} acknowledged leases kept their tokens, node {leader} leads in term {term} as before"
    );
    test.stop_and_check(charges).await
}

async fn drift_within_the_declared() -> Result<()> {
    const ROUNDS: usize = 3;
    const RATES: [f64; NODES] = [1.2, 0.8, 1.0];
    // The rates hold from the start of the nodes, because libfaketime makes the clock jump when a
    // rate changes. No monotonic clock does that.
    let mut test = TestBed::start(WrongClocks::All, ["+0 x1.2", "+0 x0.8", "+0"]).await?;
    let load = AcquireLoad::start(&test.client, 2).await?;
    let charges = test.start_charges().await?;
    for (id, rate) in (1..).zip(RATES) {
        let unreported = charges.hold_reply().await?;
        let (leads, _) = test.cluster.wait_for_agreement().await?;
        if leads != id {
            test.client.transfer_leader(Some(id as u64)).await?;
            let (leads, _) = test.cluster.wait_for_agreement().await?;
            ensure!(leads == id, "node {leads} leads, not {id}");
        }
        for round in 0..ROUNDS {
            let name = format!("rate{rate}-{round}");
            let (believed, granted) = hand_over(&test.client, &name, TTL).await?;
            println!(
                "  leader {id} at x{rate}: first holder relied on the lease for {believed:.2?}, second got it after {granted:.2?}"
            );
            ensure!(granted > believed, "both held the lease");
            // Checks that the clock is really wrong, and that the wait is not longer than the clock
            // explains.
            let expected = TTL.div_f64(rate);
            ensure!(
                granted >= expected.mul_f64(0.95) && granted < expected.mul_f64(1.6),
                "{granted:?} is not about {expected:?}"
            );
        }
        load.wait_for_grants(GRANTS).await?;
        charges.wait_for_charges(CHARGES).await?;
        drop(unreported);
        let (leads, _) = test.cluster.wait_for_agreement().await?;
        ensure!(
            leads == id,
            "a clock caused an election: node {leads} leads"
        );
    }
    let checked = load.stop_and_check(&test.client).await?;
    println!("  {checked} acknowledged leases kept their tokens");
    test.stop_and_check(charges).await
}

async fn drift_beyond_the_declared() -> Result<()> {
    const INVOICES: usize = 150;
    const DOWN_FOR: Duration = Duration::from_secs(2);
    const FLAGS: [&str; 3] = ["--until-empty", "--session-ttl", "1s"];
    let mut test = TestBed::start(WrongClocks::All, ["+0 x2", "+0 x0.5", "+0"]).await?;
    let provider = Provider::start(test.folder.path(), &["--delay-ms", "20..300"]).await?;
    test.cluster.submit(invoices(INVOICES)).await?;
    let endpoints = test.cluster.endpoints();
    let mut workers = Vec::new();
    for number in 0..3 {
        workers.push(provider.worker(&format!("worker-{number}"), &endpoints, &FLAGS)?);
    }
    // Each new leader may have another clock rate.
    for _ in 0..3 {
        let (leader, term) = test.cluster.wait_for_agreement().await?;
        println!("  node {leader} leads in term {term}");
        provider.charged().await?;
        test.cluster.kill(leader)?;
        tokio::time::sleep(DOWN_FOR).await;
        test.cluster.start_node(leader)?;
    }
    for worker in &mut workers {
        worker.expect_exit(0, &[]).await?;
    }
    provider.expect_paid(&test.client, INVOICES).await?;
    println!("  {INVOICES} invoices are paid, each charged once");
    test.cluster.stop().await
}

/// An invoice without a due date is due from its submission, by the ledger's wall clock. That clock
/// steps back when the next leader's is behind, and a claimed invoice is then not due for a while.
/// The worker must charge it later, and report no failure.
async fn wall_clock_steps_back_after_a_claim() -> Result<()> {
    const FLAGS: [&str; 3] = ["--until-empty", "--concurrency", "1"];
    let mut test = TestBed::start(WrongClocks::WallOnly, ["+0"; NODES]).await?;
    // The second invoice is claimed while the first charge waits, for longer than a clock needs to
    // change.
    let provider = Provider::start(test.folder.path(), &["--confirm-delay-ms", "10000"]).await?;
    test.cluster.submit(invoices(2)).await?;
    let mut worker = provider.worker("worker", &test.cluster.endpoints(), &FLAGS)?;
    wait_until("both invoices are claimed", TIMEOUT, async || {
        let all = ledger(&test.client).await?;
        Ok(all
            .values()
            .all(|entry| entry.status != InvoiceStatus::Pending))
    })
    .await?;
    // Less than the 30 s from which the nodes distrust a clock.
    (1..=NODES).try_for_each(|id| test.set_clock(id, "-25"))?;
    worker.wait_for_words("is not due for another").await?;
    (1..=NODES).try_for_each(|id| test.set_clock(id, "+0"))?;
    worker.expect_exit(0, &["charged=2"]).await?;
    provider.expect_paid(&test.client, 2).await?;
    test.cluster.stop().await
}

/// Each change of the leader changes the speed of the ledger's clocks. From the fast leader to the
/// slow one, its wall clock also steps back.
async fn own_charges_beyond_the_declared_drift() -> Result<()> {
    let mut test = TestBed::start(WrongClocks::All, ["+0 x2", "+0 x0.5", "+0"]).await?;
    let charges = test.start_charges().await?;
    for id in 1..=NODES {
        // The fast node may win an election at any time.
        wait_until(&format!("node {id} leads"), TIMEOUT, async || {
            let (leader, _) = test.cluster.wait_for_agreement().await?;
            if leader != id {
                let _ = test.client.transfer_leader(Some(id as u64)).await;
            }
            Ok(leader == id)
        })
        .await?;
        charges.wait_for_charges(CHARGES).await?;
        let unreported = charges.hold_reply().await?;
        test.cluster.kill(id)?;
        let elapsed = charges.wait_for_charges(CHARGES).await?;
        println!("  {CHARGES} own charges after the kill of node {id} took {elapsed:.1?}");
        drop(unreported);
        test.cluster.start_node(id)?;
    }
    test.stop_and_check(charges).await
}
