//! Watches: where they begin, and that a broken stream neither loses nor repeats an event.

use std::assert_matches;

use billing_client::{Client, Failure, Rejection, WatchOptions, Watched, v1};
use billing_proto::status::refused;
use futures::{Stream, TryStreamExt};
use tonic::Status;

use crate::fake::{Fake, Fault};

/// The next `count` events, without the progress items between them.
async fn events(
    watch: &mut (impl Stream<Item = Result<Watched, Failure>> + Unpin),
    count: usize,
) -> anyhow::Result<Vec<v1::LeaseEvent>> {
    let mut events = Vec::new();
    while events.len() < count {
        match watch.try_next().await? {
            Some(Watched::Event(event)) => events.push(event),
            Some(Watched::Progress { .. }) => {}
            None => anyhow::bail!("the watch ended"),
        }
    }
    Ok(events)
}

async fn pairs(client: &Client, count: usize) -> anyhow::Result<()> {
    let session = client.session("ana").await?;
    for nth in 0..count {
        let guard = session.acquire(&format!("inv-{nth}")).await?;
        guard.release().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_broken_watch_continues_at_another_node_without_a_gap_or_a_duplicate()
-> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(2)?;
    let broken = Fault::FailAfter(3, Status::unknown("the connection broke"));
    let breaks = [broken.clone(), Fault::NotApplied, broken.clone(), broken];
    fake.fail_next("WatchLeases", breaks);
    let mut watch = Box::pin(client.watch_leases(WatchOptions::all()));
    let Some(Watched::Progress { next_index: from }) = watch.try_next().await? else {
        anyhow::bail!("a watch begins with where it begins");
    };
    pairs(&client, 6).await?;
    let heard = events(&mut watch, 12).await?;
    let expected: Vec<String> = (0..6)
        .flat_map(|nth| [format!("inv-{nth} acquired"), format!("inv-{nth} released")])
        .collect();
    let told: Vec<String> = heard
        .iter()
        .map(|event| format!("{} {}", event.invoice_id, event.what))
        .collect();
    assert_eq!(told, expected);
    assert!(fake.count("WatchLeases") >= 5, "it did break");
    // A second watch from the same index gets the same events.
    let mut again = Box::pin(client.watch_leases(WatchOptions::all().from(from)));
    assert_eq!(events(&mut again, 12).await?, heard);
    let mut one = Box::pin(client.watch_leases(WatchOptions::invoice("inv-3").from(from)));
    assert_eq!(events(&mut one, 2).await?, heard[6..8]);
    Ok(())
}

#[tokio::test]
async fn a_watch_from_a_purged_index_ends_with_the_reason() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    let purged = refused(&Rejection::IndexPurged {
        requested: 1,
        oldest: 1_000,
    });
    fake.fail_next("WatchLeases", [Fault::FailAfter(1, purged)]);
    let watch = client.watch_leases(WatchOptions::all());
    assert_matches!(
        watch.try_collect::<Vec<_>>().await,
        Err(Failure::Rejected(Rejection::IndexPurged {
            oldest: 1_000,
            ..
        }))
    );
    assert_eq!(fake.count("WatchLeases"), 1, "not asked again");
    Ok(())
}
