//! A watch on a real cluster whose leaders are killed: no event is lost or repeated.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_client::{AcquireOptions, Client, SessionOptions, WatchOptions, Watched, v1};
use billing_testkit::harness::TIMEOUT;
use futures::{Stream, TryStreamExt};

use crate::common::start_cluster;

const INVOICES: usize = 60;

async fn next<S>(watch: &mut S) -> Result<Watched>
where
    S: Stream<Item = Result<Watched, billing_client::Failure>> + Unpin,
{
    let item = tokio::time::timeout(TIMEOUT, watch.try_next()).await;
    item.context("no event in time")??
        .context("the watch ended")
}

#[tokio::test]
async fn a_watch_loses_and_repeats_no_event_when_leaders_are_killed() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let client = cluster.client.clone();
    let watcher = Client::builder().endpoints(cluster.endpoints());
    let watcher = watcher.deadline(TIMEOUT).build()?;
    let mut watch = Box::pin(watcher.watch_leases(WatchOptions::all()));
    let Watched::Progress { next_index } = next(&mut watch).await? else {
        bail!("the first message is not the start index");
    };
    let worker = tokio::spawn(async move {
        let session = client
            .open_session(SessionOptions::new("ana", Duration::from_secs(30)))
            .await?;
        for number in 0..INVOICES {
            let guard = session
                .acquire(&format!("inv-{number}"), AcquireOptions::default())
                .await?;
            guard.release().await?;
        }
        anyhow::Ok(session.close().await?)
    });
    let mut events: Vec<v1::LeaseEvent> = Vec::new();
    let mut kills = vec![INVOICES / 2, INVOICES];
    while events.len() < 2 * INVOICES {
        if let Watched::Event(event) = next(&mut watch).await? {
            ensure!(
                events.last().is_none_or(|last| last.index < event.index),
                "{event:?} after {:?}",
                events.last()
            );
            events.push(event);
        }
        // Kills the leader, which serves both the watch and the worker, twice.
        if kills.first().is_some_and(|&at| events.len() >= at) {
            kills.remove(0);
            let leader = cluster.wait_for_leader().await?;
            cluster.kill(leader)?;
            cluster.start_node(leader)?;
        }
    }
    worker.await??;
    for (number, pair) in events.chunks(2).enumerate() {
        let kinds: Vec<_> = pair.iter().map(|event| event.what.as_str()).collect();
        ensure!(kinds == ["acquired", "released"], "{pair:?}");
        let invoice = format!("inv-{number}");
        ensure!(
            pair.iter().all(|event| event.invoice_id == invoice),
            "{pair:?}"
        );
        ensure!(pair[0].token == pair[1].token, "{pair:?}");
    }
    // A second watch from the same index gets the same events.
    let mut second_watch = Box::pin(watcher.watch_leases(WatchOptions::all().from(next_index)));
    let mut second_events = Vec::new();
    while second_events.len() < events.len() {
        if let Watched::Event(event) = next(&mut second_watch).await? {
            second_events.push(event);
        }
    }
    ensure!(second_events == events, "the second watch got other events");
    cluster.stop().await
}
