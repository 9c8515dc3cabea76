//! WatchLeases over gRPC: the events, where a watch continues, and when it is refused.

use anyhow::{Context, Result, bail, ensure};
use billing_core::Rejection;
use billing_proto::v1;
use billing_testkit::harness::TIMEOUT;
use tonic::{Code, Status, Streaming};
use v1::watch_leases_response::Part;

use super::calls::{
    self, acquire, assert_refused, batch, failed, get_lease, refused, release, until_ok,
};
use crate::harness::{Cluster, settle};

type Parts = Streaming<v1::WatchLeasesResponse>;

async fn watch(
    cluster: &Cluster,
    at: u64,
    invoice: &str,
    from_index: u64,
) -> Result<Parts, Status> {
    let request = v1::WatchLeasesRequest {
        invoice_id: invoice.into(),
        from_index,
    };
    let parts = cluster.leases(at).watch_leases(request).await?;
    Ok(parts.into_inner())
}

async fn part(parts: &mut Parts) -> Result<Part> {
    let message = tokio::time::timeout(TIMEOUT, parts.message())
        .await
        .context("no message")??;
    message
        .and_then(|message| message.part)
        .context("the watch ended")
}

/// The index in the next message, which reports progress as the first one of each watch does.
async fn progress(parts: &mut Parts) -> Result<u64> {
    match part(parts).await? {
        Part::Progress(progress) => Ok(progress.next_index),
        Part::Event(event) => bail!("not progress: {event:?}"),
    }
}

/// The next `count` events, without the progress messages between them.
async fn events(parts: &mut Parts, count: usize) -> Result<Vec<v1::LeaseEvent>> {
    let mut events = Vec::new();
    while events.len() < count {
        if let Part::Event(event) = part(parts).await? {
            events.push(event);
        }
    }
    Ok(events)
}

/// Reads the rest of a watch that must end with an error. Returns its events and that error.
async fn until_failed(mut parts: Parts) -> Result<(Vec<v1::LeaseEvent>, Status)> {
    let mut events = Vec::new();
    loop {
        match part(&mut parts).await {
            Ok(Part::Event(event)) => events.push(event),
            Ok(Part::Progress(_)) => {}
            Err(ended) => return Ok((events, ended.downcast()?)),
        }
    }
}

/// The events as text, for comparisons.
fn as_text(events: &[v1::LeaseEvent]) -> Vec<String> {
    let tell = |event: &v1::LeaseEvent| {
        let kind = match event.kind() {
            v1::LeaseEventKind::Granted => "+",
            v1::LeaseEventKind::Ended => "-",
            v1::LeaseEventKind::Unspecified => "?",
        };
        format!("{kind}{} {} {}", event.invoice_id, event.holder, event.what)
    };
    events.iter().map(tell).collect()
}

/// Leases and releases an invoice, and returns its token.
async fn pair(cluster: &Cluster, invoice: &str) -> Result<u64> {
    let held = cluster.leased(1, invoice, "ana").await?;
    cluster.released(1, &held).await?;
    Ok(held.token)
}

/// Grants and releases many leases in few log entries.
async fn pairs(cluster: &Cluster, count: usize) -> Result<()> {
    let mut leases = cluster.leases(1);
    for first in (0..count).step_by(500) {
        let numbers = first..count.min(first + 500);
        let items = numbers.map(|nth| acquire(&format!("many-{nth}"), "bob"));
        let granted = leases.acquire_leases(batch(items)).await?.into_inner();
        let mut items = Vec::new();
        for item in granted.items {
            match item.result {
                Some(v1::acquire_leases_response::item::Result::Granted(granted)) => {
                    items.push(release(&granted.lease.context("a lease")?));
                }
                other => bail!("not granted: {other:?}"),
            }
        }
        let release = v1::ReleaseLeasesRequest { items };
        leases.release_leases(release).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_watch_from_an_index_gives_the_same_events_on_every_node() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    pair(&cluster, "inv-0").await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let mut here = watch(&cluster, followers[0], "", 0).await?;
    let from = progress(&mut here).await?;
    let token = pair(&cluster, "inv-1").await?;
    let held = cluster.leased(leader, "inv-2", "ben").await?;
    let force = v1::ForceReleaseRequest {
        invoice_id: "inv-2".into(),
        reason: "ben sleeps".into(),
    };
    cluster.operators(1).force_release(force).await?;
    let heard = events(&mut here, 4).await?;
    assert_eq!(
        as_text(&heard),
        [
            "+inv-1 ana acquired",
            "-inv-1 ana released",
            "+inv-2 ben acquired",
            "-inv-2 ben force-released"
        ],
        "and nothing of what was before"
    );
    assert!(heard.is_sorted_by(|one, next| one.index < next.index));
    assert!(from <= heard[0].index);
    let tokens: Vec<u64> = heard.iter().map(|event| event.token).collect();
    assert_eq!(tokens, [token, token, held.token, held.token]);
    for at in 1..=3 {
        let mut there = watch(&cluster, at, "", from).await?;
        assert_eq!(progress(&mut there).await?, from);
        assert_eq!(events(&mut there, 4).await?, heard, "node {at}");
        let mut after = watch(&cluster, at, "", heard[1].index + 1).await?;
        assert_eq!(events(&mut after, 2).await?, heard[2..], "node {at}");
    }
    cluster.stop_all().await
}

#[tokio::test]
async fn a_list_and_a_watch_from_its_index_miss_nothing() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let before = cluster.leased(1, "inv-1", "ana").await?;
    let mut leases = cluster.leases(1);
    let list = leases
        .list_leases(v1::ListLeasesRequest::default())
        .await?
        .into_inner();
    assert_eq!(list.leases.len(), 1);
    let free = leases.get_lease(get_lease("inv-2")).await?.into_inner();
    assert_eq!(free.watch_index, list.watch_index, "nothing was in between");
    cluster.released(1, &before).await?;
    cluster.leased(1, "inv-2", "ben").await?;
    let mut all = watch(&cluster, 1, "", list.watch_index).await?;
    assert_eq!(
        as_text(&events(&mut all, 2).await?),
        ["-inv-1 ana released", "+inv-2 ben acquired"]
    );
    let mut one = watch(&cluster, 1, "inv-2", free.watch_index).await?;
    assert_eq!(
        as_text(&events(&mut one, 1).await?),
        ["+inv-2 ben acquired"],
        "the other invoice's are left out"
    );
    cluster.stop_all().await
}

#[tokio::test]
async fn a_watch_of_one_invoice_reports_progress_without_events() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut parts = watch(&cluster, 1, "inv-1", 0).await?;
    let from = progress(&mut parts).await?;
    pairs(&cluster, 600).await?;
    assert!(progress(&mut parts).await? >= from + 1_000);
    // Progress also comes when nothing happens at all. It shows that the node still has a majority.
    assert!(progress(&mut parts).await? >= from + 1_200);
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_watch_gets_the_same_events_from_the_archive_as_from_memory() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.audit_kept = 2 * 1_024).await?;
    let mut live = watch(&cluster, 1, "", 0).await?;
    let from = progress(&mut live).await?;
    let mut heard = Vec::new();
    for _ in 0..10 {
        pairs(&cluster, 250).await?;
        heard.extend(events(&mut live, 500).await?);
    }
    let mut late = watch(&cluster, 1, "", from).await?;
    assert_eq!(events(&mut late, heard.len()).await?, heard);
    // From the middle of an archived chunk, and for one id.
    let mut of_one = watch(&cluster, 1, "many-7", heard[1_500].index).await?;
    let mut wanted = heard.split_off(1_500);
    wanted.retain(|event| event.invoice_id == "many-7");
    assert_eq!(events(&mut of_one, 14).await?, wanted);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_watch_from_an_index_that_does_not_exist_is_refused() -> Result<()> {
    let cluster = Cluster::with_limits(1, |limits| limits.watch_lag_max = 10).await?;
    pairs(&cluster, 20).await?;
    let mut now = watch(&cluster, 1, "", 0).await?;
    let next = progress(&mut now).await?;
    assert_eq!(
        refused(watch(&cluster, 1, "", 1).await, Code::OutOfRange),
        Rejection::IndexPurged {
            requested: 1,
            oldest: next - 10
        }
    );
    // The index after the newest record is valid. A higher one can only come from another ledger.
    watch(&cluster, 1, "", next).await?;
    calls::out_of_bounds(watch(&cluster, 1, "", next + 1).await, "from_index");
    calls::out_of_bounds(watch(&cluster, 1, "in\tvoice", 0).await, "invoice_id");
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_watch_whose_client_does_not_read_ends_with_index_purged() -> Result<()> {
    let cluster = Cluster::with_limits(1, |limits| limits.watch_lag_max = 1_000).await?;
    let mut slow = watch(&cluster, 1, "", 0).await?;
    progress(&mut slow).await?;
    // More events than fit into the stream's window and the allowed lag together.
    for _ in 0..10 {
        pairs(&cluster, 250).await?;
        // The watch catches up, as long as its window has room.
        settle().await;
    }
    let (heard, ended) = until_failed(slow).await?;
    assert!(heard.is_sorted_by(|one, next| one.index < next.index));
    let last = heard.last().context("no event")?.index;
    ensure!(last > 1_000, "it ended before its window was full: {last}");
    assert_refused!(Err::<(), _>(ended), OutOfRange, IndexPurged { requested, oldest }
        if last < *requested && requested < oldest);
    cluster.stop_all().await
}

#[tokio::test]
async fn one_watcher_too_many_is_refused_until_another_ends() -> Result<()> {
    let cluster = Cluster::with_limits(1, |limits| limits.watchers_max = 1).await?;
    let first = watch(&cluster, 1, "", 0).await?;
    let second = watch(&cluster, 1, "", 0).await;
    failed(second, Code::ResourceExhausted, "watchers");
    drop(first);
    let again = async || watch(&cluster, 1, "", 0).await;
    until_ok("a watch is let in", again).await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_watch_continues_at_another_node_after_its_node_stops() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let mut parts = watch(&cluster, 1, "", 0).await?;
    progress(&mut parts).await?;
    let token = pair(&cluster, "inv-1").await?;
    let seen = events(&mut parts, 1).await?;
    let stopped = cluster.stop(1);
    let (_, ended) = until_failed(parts).await?;
    assert_eq!(ended.code(), Code::Unavailable, "{ended:?}");
    stopped.await?;
    // The stopped node was the leader, and a watch begins with a linearizable read.
    cluster.leader().await?;
    let mut on = watch(&cluster, 2, "", seen[0].index + 1).await?;
    let next = events(&mut on, 1).await?;
    assert_eq!(as_text(&next), ["-inv-1 ana released"]);
    assert_eq!(next[0].token, token);
    cluster.stop_all().await
}
