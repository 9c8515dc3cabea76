//! Many requests over one Pipeline: which of them share it, what its end proves, and which overtake
//! others.

use std::assert_matches;
use std::time::Duration;

use billing_client::{AcquireOptions, Failure, FencingToken, Rejection, v1};
use futures::{FutureExt, future::try_join_all};

use crate::fake::{Fake, Fault, SECOND, eventually, session_with_ttl, soon};

const TTL: Duration = Duration::from_secs(60);

#[tokio::test]
async fn all_requests_to_a_node_share_one_stream() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    let session = client.session("ana").await?;
    let ids: Vec<String> = (0..50).map(|nth| format!("inv-{nth}")).collect();
    let acquired = ids.iter().map(|id| session.acquire(id));
    let guards = try_join_all(acquired).await?;
    for guard in guards {
        assert!(guard.release().await?);
    }
    assert_eq!(fake.nodes_called("Pipeline"), [0], "opened once");
    assert_eq!(fake.count("AcquireLease"), 50);
    Ok(())
}

#[tokio::test]
async fn a_client_can_use_several_connections_to_a_node() -> anyhow::Result<()> {
    let fake = Fake::in_memory(1)?;
    let client = fake.builder().connections(3).build()?;
    for _ in 0..9 {
        client.get_lease("inv-7", false).await?;
    }
    assert_eq!(fake.nodes_called("Pipeline"), [0, 0, 0]);
    Ok(())
}

#[tokio::test]
async fn a_broken_stream_leaves_only_its_unanswered_changes_unknown() -> anyhow::Result<()> {
    let fake = Fake::in_memory(1)?;
    let client = fake.builder().attempt(TTL).deadline(TTL).build()?;
    client.get_lease("inv-7", false).await?;
    // Two requests are unanswered when a third one breaks the stream.
    fake.fail_next("BeginCharge", [Fault::Hang]);
    let begin = client.begin_charge("inv-7", FencingToken(1), None);
    let read = client.get_invoice("inv-7", false);
    tokio::pin!(begin, read);
    fake.fail_always("GetInvoice", Some(Fault::Hang));
    let both_asked = eventually("both are on their way", || {
        Ok(fake.count("BeginCharge") == 1 && fake.count("GetInvoice") >= 1)
    });
    tokio::select! {
        begun = &mut begin => panic!("{begun:?}"),
        read = &mut read => panic!("{read:?}"),
        asked = both_asked => asked?,
    }
    fake.fail_always("GetInvoice", None);
    fake.fail_next("GetLease", [Fault::LoseReply]);
    let (lease, begun, read) = soon("the end of all three", async {
        tokio::join!(client.get_lease("inv-7", false), begin, read)
    })
    .await?;
    assert!(lease?.is_none(), "a read is repeated");
    // The change is never repeated.
    assert_matches!(begun, Err(Failure::Unknown(_)));
    assert_eq!(fake.count("BeginCharge"), 1);
    // The repeat of the read was answered.
    assert_matches!(read, Err(Failure::Rejected(Rejection::NotFound { .. })));
    assert!(fake.count("Pipeline") >= 2, "another stream");
    Ok(())
}

#[tokio::test]
async fn the_next_request_goes_to_the_named_leader_over_a_new_stream() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(3)?;
    let session = client.session("ana").await?;
    let before = fake.nodes_called("Pipeline");
    let next = (before[0] + 1) % 3;
    fake.set_hint(&fake.addresses[next]);
    let first = session.acquire("inv-1").await?;
    let second = session.acquire("inv-2").await?;
    assert_eq!(fake.nodes_called("Pipeline"), [before[0], next]);
    assert_eq!(fake.nodes_called("AcquireLease").pop(), Some(next));
    // Leases that were granted over the first stream can be released over the second.
    assert!(first.release().await? && second.release().await?);
    Ok(())
}

#[tokio::test]
async fn a_keep_alive_overtakes_all_queued_requests() -> anyhow::Result<()> {
    let fake = Fake::in_memory(1)?;
    let client = fake.builder().attempt(TTL).deadline(TTL).build()?;
    let session = session_with_ttl(&client, 5 * SECOND).await?;
    // Far more than may be unanswered at once, and the node answers none of them.
    fake.fail_always("GetLease", Some(Fault::Hang));
    let reads: Vec<_> = (0..6_000)
        .map(|_| {
            let client = client.clone();
            tokio::spawn(async move { client.get_lease("inv-7", false).await })
        })
        .collect();
    let beats = fake.count("KeepAlive");
    eventually("two beats", || Ok(fake.count("KeepAlive") >= beats + 2)).await?;
    assert!(session.is_valid());
    assert!(
        fake.count("GetLease") < 6_000,
        "the rest waits in this process"
    );
    assert_eq!(fake.nodes_called("Pipeline"), [0]);
    reads.iter().for_each(tokio::task::JoinHandle::abort);
    Ok(())
}

#[tokio::test]
async fn requests_are_answered_while_another_waits_for_a_lease() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    let session = client.session("ana").await?;
    let held = session.acquire("inv-7").await?;
    let waits = session.acquire_with("inv-7", AcquireOptions::wait(TTL));
    tokio::pin!(waits);
    let queued = fake.until_waiting("inv-7", 1);
    tokio::select! {
        granted = &mut waits => panic!("{granted:?}"),
        queued = queued => queued?,
    }
    // Other requests on the stream do not wait behind it.
    let guard = soon("another lease meanwhile", session.acquire("inv-8")).await??;
    assert!(soon("a release meanwhile", guard.release()).await??);
    drop(waits.now_or_never());
    drop(held);
    Ok(())
}

#[tokio::test]
async fn a_dropped_wait_is_withdrawn() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    let session = client.session("ana").await?;
    let _held = session.acquire("inv-7").await?;
    // The session's own withdrawal fails, so only the cancellation over the stream is left.
    fake.fail_always("ReleaseLeases", Some(Fault::NotApplied));
    let waiting = {
        let session = session.clone();
        tokio::spawn(async move {
            session
                .acquire_with("inv-7", AcquireOptions::wait(TTL))
                .await
        })
    };
    fake.until_waiting("inv-7", 1).await?;
    waiting.abort();
    fake.until_waiting("inv-7", 0).await
}

#[tokio::test]
async fn the_stream_ends_with_the_last_client() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    client.get_lease("inv-7", false).await?;
    assert_eq!(fake.pipelines_ended(), 0);
    drop(client);
    eventually("ended", || Ok(fake.pipelines_ended() == 1)).await
}

#[tokio::test]
async fn a_request_that_is_too_large_is_not_sent_and_breaks_nothing() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    client.get_lease("inv-7", false).await?;
    let huge = "x".repeat(5 << 20);
    let refused = client.get_lease(&huge, false).await;
    assert_matches!(refused, Err(Failure::Rejected(_)));
    client.get_lease("inv-7", false).await?;
    assert_eq!(fake.nodes_called("Pipeline"), [0]);
    Ok(())
}

#[tokio::test]
async fn a_batch_returns_a_guard_or_the_holder_for_each_invoice() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    let ana = client.session("ana").await?;
    let ben = client.session("ben").await?;
    let held = ben.acquire("inv-2").await?;
    let options = AcquireOptions::default();
    let ids = ["inv-1", "inv-2", "inv-3"];
    let mut results = ana.acquire_each(&ids, options).await?;
    assert_eq!(results.len(), 3);
    assert_matches!(
        &results[1],
        Err(Failure::Rejected(Rejection::HeldByOther { holder, .. })) if holder.as_str() == "ben"
    );
    let third = results.remove(2)?;
    assert_eq!(third.invoice_id(), "inv-3");
    drop((results, third));
    fake.until_free("inv-1").await?;
    fake.until_free("inv-3").await?;
    assert!(ana.acquire_each(&ids[..0], options).await?.is_empty());
    let many = vec!["inv-1"; 1_001];
    let refused = ana.acquire_each(&many, options).await;
    assert_matches!(
        &refused,
        Err(Failure::Rejected(Rejection::InvalidArgument { field, .. })) if field == "items"
    );
    drop(held);
    Ok(())
}

#[tokio::test]
async fn a_batch_whose_response_is_lost_is_repeated_and_gets_the_same_leases() -> anyhow::Result<()>
{
    let (fake, client) = Fake::with_client(1)?;
    let item = |id: &str| v1::AcquireLeaseRequest {
        invoice_id: id.into(),
        holder: "ana".into(),
        ttl_ms: 30_000,
        ..Default::default()
    };
    // The leases are granted, and the response never comes.
    fake.fail_next("AcquireLeases", [Fault::HangAfter]);
    let client_quick = fake.builder().attempt(Duration::from_millis(200)).build()?;
    let items = vec![item("inv-1"), item("inv-2")];
    let mut leases = Vec::new();
    for granted in client_quick.acquire_leases(items).await? {
        leases.extend(granted?.lease);
    }
    assert_eq!(leases.len(), 2, "the repeat got the same leases");
    let renew = |lease: &v1::Lease| v1::RenewLeaseRequest {
        invoice_id: lease.invoice_id.clone(),
        token: lease.token,
        ttl_ms: 60_000,
    };
    let renewed = client
        .renew_leases(leases.iter().map(renew).collect())
        .await?;
    for one in renewed {
        assert_matches!(&one, Ok(lease) if lease.expires_in_ms > 30_000);
    }
    let release = |lease: &v1::Lease| v1::ReleaseLeaseRequest {
        invoice_id: lease.invoice_id.clone(),
        token: lease.token,
        ..Default::default()
    };
    let released = client
        .release_leases(leases.iter().map(release).collect())
        .await?;
    assert_matches!(released[..], [Ok(true), Ok(true)]);
    Ok(())
}
