//! Charge runs while nodes and workers are killed at random moments, and an outage of the
//! cluster that lasts longer than the provider keeps idempotency keys. The ledger must agree with
//! the provider's books.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client, Failure, SessionOptions, v1};
use billing_env::Env;
use billing_testkit::harness::{
    Direction, HoldingProxy, Process, Provider, Signal, TEST_KEY, TIMEOUT, invoices, wait_until,
};

use crate::common::{TestBed, end_sessions, start_cluster};

const NODES: usize = 3;
/// No lease with this TTL expires during a test.
const LONG_TTL: Duration = Duration::from_secs(300);
/// A killed worker's session really expires. If a stall ends one early, its worker opens another.
const WORKER_FLAGS: [&str; 3] = ["--until-empty", "--session-ttl", "2s"];

/// A random number below `bound`.
fn random_below(bound: u64) -> u64 {
    Env::real().random.next_u64() % bound
}

#[tokio::test]
async fn each_invoice_is_charged_once_while_nodes_and_workers_are_killed() -> Result<()> {
    const INVOICES: usize = 240;
    const ROUNDS: usize = 8;
    // So often that some nodes are killed between a snapshot and the purge of the log.
    let (folder, mut cluster) = start_cluster(NODES, &["--snapshot-every", "150"]).await?;
    let faults = ["--delay-ms", "20..120", "--lose-reply-every", "11"];
    let mut provider = Provider::start(folder.path(), &faults).await?;
    cluster.submit(invoices(INVOICES)).await?;
    let endpoints = cluster.endpoints();
    let mut workers = Vec::new();
    for number in 0..2 {
        workers.push(provider.worker(&format!("worker-{number}"), &endpoints, &WORKER_FLAGS)?);
    }
    for round in 0..ROUNDS {
        // The random pause puts each kill at another moment of the run.
        tokio::time::sleep(Duration::from_millis(random_below(400))).await;
        let first = 1 + random_below(NODES as u64) as usize;
        // Kills one, two or all nodes.
        let count = [1, 1, 2, NODES][random_below(4) as usize];
        let killed: Vec<usize> = (0..count)
            .map(|nth| (first - 1 + nth) % NODES + 1)
            .collect();
        let mut summary = format!("round {round}: killed nodes {killed:?}");
        for &id in &killed {
            cluster.kill(id)?;
        }
        if random_below(3) == 0 {
            let index = random_below(workers.len() as u64) as usize;
            // The worker may have ended because no invoice is left.
            if workers[index].exited()?.is_none() {
                workers[index].kill()?;
            }
            summary += &format!(", worker {index}");
            let name = format!("worker-{}", round + 2);
            workers[index] = provider.worker(&name, &endpoints, &WORKER_FLAGS)?;
        }
        println!("{summary}");
        tokio::time::sleep(Duration::from_millis(random_below(600))).await;
        for &id in &killed {
            cluster.start_node(id)?;
        }
        cluster.wait_for_leader().await?;
        provider.charged().await?;
    }
    for worker in &mut workers {
        worker.expect_exit(0, &[]).await?;
    }
    let logs =
        workers.iter().map(Process::printed).collect::<String>() + &provider.process().printed();
    ensure!(!logs.contains(TEST_KEY), "the key is in a log");
    cluster.all_running()?;
    provider.expect_paid(&cluster.client, INVOICES).await?;
    ensure!(
        cluster.client.status().await?.charge_alarms == 0,
        "a charge raised an alarm"
    );
    cluster.stop().await
}

/// A provider profile with retention and deadlines of a few seconds. `valid_for` leaves a stalled
/// worker time to send its request.
const PROFILES: &str = r#"
[stripe]
as_of = "2026-11-26"
sources = []
api_version = "2024-06-20"
key_retention = "7s"
sticky_declines = true
stored_errors = true
api = "payment_intents"
single_use_object = true
look_up = true
look_up_lag = "0s"
in_flight_max = "2s"
valid_for = "4500ms"
cancel = true
request_timeout = "2s"
pending_every = "1h"
amount_max = 99999999
"#;

/// The key retention in `PROFILES` and of the sandbox.
const OUTAGE: Duration = Duration::from_secs(7);

/// Suspends a worker during a charge and kills the node until the provider has forgotten the
/// idempotency key. Meanwhile the network holds the message that contains `words`. `sent`: whether
/// the provider has already charged.
async fn outage_longer_than_key_retention(
    direction: Direction,
    words: &str,
    sent: bool,
) -> Result<()> {
    let mut test = TestBed::start(&["--key-retention", "7s"]).await?;
    let flags = ["--profiles", &test.write("profiles.toml", PROFILES)?];
    let (cluster, provider) = (&mut test.cluster, &test.provider);
    let client = cluster.client.clone();
    let endpoints = cluster.endpoints();
    let proxy = HoldingProxy::in_front_of(&[provider.address().to_owned()]).await?;
    cluster.submit(invoices(2)).await?;

    // The other invoice is charged by hand, through a provider that cannot be asked for the
    // outcome.
    let manual = SessionOptions::new("people", LONG_TTL);
    let manual = client.open_session(manual).await?;
    let lease = manual.acquire("inv-1", AcquireOptions::default()).await?;
    let terms = v1::ChargeTerms {
        provider: "people".to_owned(),
        account: "desk".to_owned(),
        live: false,
        fingerprint: vec![1],
        valid_for_ms: 1_000,
        in_flight_max_ms: 1_000,
        can_look_up: false,
        sticky: false,
    };
    client
        .begin_charge("inv-1", lease.token(), Some(terms.clone()))
        .await?;

    proxy.hold_at(direction, words.as_bytes());
    let mut suspended =
        provider.worker_through(&proxy.addresses()[0], "suspended", &endpoints, &flags)?;
    wait_until("the worker waits for its provider", TIMEOUT, async || {
        suspended.check_running()?;
        Ok(proxy.is_holding())
    })
    .await?;
    // Suspended, not killed: its connections stay open, and the held message can still arrive. The
    // test reads afterwards, because a running worker would go on when its request times out.
    suspended.signal(Signal::STOP)?;
    let open = client.get_invoice("inv-0", false).await?.open_attempt;
    let object = open.context("an attempt is open")?.provider_object;
    ensure!(!object.is_empty() && provider.charged().await? == usize::from(sent));
    cluster.kill(1)?;
    tokio::time::sleep(OUTAGE).await;
    cluster.start_node(1)?;
    end_sessions(&client, "suspended").await?;
    // The manual charge loses its lease, and its outcome is still unknown.
    lease.release().await?;

    let mut successor = provider.worker("successor", &endpoints, &flags)?;
    wait_until("its attempt has ended", TIMEOUT, async || {
        successor.check_running()?;
        let found = client.get_invoice("inv-0", false).await?;
        let in_progress = found.lease.is_some() || found.open_attempt.is_some();
        Ok(!in_progress && found.status() != v1::InvoiceStatus::InDoubt)
    })
    .await?;
    let ended = client.get_invoice("inv-0", false).await?;
    ensure!(ended.attempts == 1, "{ended:?}");
    if sent {
        ensure!(
            ended.status() == v1::InvoiceStatus::Paid && ended.charge_reference == object,
            "{ended:?}"
        );
    } else {
        // The look-up found no charge. The next attempt, in a minute, gets a new idempotency key.
        ensure!(
            ended.status() == v1::InvoiceStatus::Pending && provider.charged().await? == 0,
            "{ended:?}"
        );
    }
    wait_until("inv-1 is in review", TIMEOUT, async || {
        let found = client.get_invoice("inv-1", false).await?;
        Ok(found.status() == v1::InvoiceStatus::Review)
    })
    .await?;
    let again = begin_manual_charge(&client, terms).await;
    ensure!(matches!(again, Err(Failure::Rejected(_))), "{again:?}");
    successor.stop(TIMEOUT).await?;
    // The held message arrives last. The payment object still accepts only one charge.
    proxy.release();
    wait_until("inv-0 is charged once", TIMEOUT, async || {
        Ok(provider.charged().await? == 1)
    })
    .await?;
    cluster.stop().await
}

/// Tries to charge the invoice that is in review.
async fn begin_manual_charge(client: &Client, terms: v1::ChargeTerms) -> Result<(), Failure> {
    let lease = client
        .acquire("inv-1", "people", AcquireOptions::default().ttl(LONG_TTL))
        .await?;
    client
        .begin_charge("inv-1", lease.token(), Some(terms))
        .await
        .map(|_| ())
}

#[tokio::test]
async fn a_charge_with_a_lost_reply_is_looked_up_after_an_outage_longer_than_key_retention()
-> Result<()> {
    outage_longer_than_key_retention(Direction::Responses, "\"succeeded\"", true).await
}

#[tokio::test]
async fn an_unsent_charge_gets_a_new_key_after_an_outage_longer_than_key_retention() -> Result<()> {
    outage_longer_than_key_retention(Direction::Requests, "/confirm", false).await
}

#[tokio::test]
async fn few_entries_with_much_work_show_progress_at_a_start_and_then_get_a_snapshot() -> Result<()>
{
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let mut all = invoices(70_000);
    let first: Vec<_> = all.by_ref().take(45_000).collect();
    cluster.submit(first).await?;
    cluster.kill(1)?;
    cluster.start_node(1)?;
    cluster.node(1)?.wait_for_words("replaying the log").await?;
    cluster.node(1)?.wait_for_words("percent=90").await?;
    ensure!(cluster.view(1).await?.snapshot_index == 0, "not due yet");
    cluster.submit(all).await?;
    wait_until("a snapshot is written", TIMEOUT, async || {
        Ok(cluster.view(1).await?.snapshot_index > 0)
    })
    .await?;
    cluster.stop().await
}
