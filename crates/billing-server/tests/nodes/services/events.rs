//! Events from the archive, from a node that lags, and for many callers that wait.

use std::time::Duration;

use anyhow::{Context, Result};
use billing_core::{
    Actor, Bootstrap, ClusterTime, Command, Config, Ledger, LedgerId, Stamp, WallTime,
};
use billing_proto::status::is_cursor_gone;
use billing_proto::v1::{self, event_service_client::EventServiceClient};
use futures::{StreamExt, stream::FuturesUnordered};
use tonic::{Code, Status};

use super::application::{TOTAL_MINOR, pay};
use super::calls::invoice;
use super::report::fill_audit_log;
use crate::harness::Cluster;
use crate::replication::restored::{backup_of, restored_from};

const WAITERS_MAX: usize = 256;

async fn read(
    cluster: &Cluster,
    at: u64,
    after: &str,
    wait_ms: u64,
) -> Result<v1::ReadEventsResponse, Status> {
    let request = v1::ReadEventsRequest {
        after: after.to_owned(),
        wait_ms,
        ..Default::default()
    };
    let mut events = EventServiceClient::new(cluster.channel(at));
    Ok(events.read_events(request).await?.into_inner())
}

#[tokio::test]
async fn a_node_that_has_missed_everything_serves_the_archived_events() -> Result<()> {
    let mut cluster = Cluster::tuned(3, |config| {
        config.settled_kept = 0;
        config.audit_kept = 2 * 1_024;
        config.log_kept = 0;
    })
    .await?;
    let late = cluster.follower().await?;
    // The helpers call node 1.
    let late = if late == 1 {
        cluster.leader_and_followers().await?.1[1]
    } else {
        late
    };
    cluster.stop(late).await?;
    let client = cluster.client()?;
    pay(&client, "old", "pay_1").await?;
    fill_audit_log(&cluster).await?;
    pay(&client, "new", "pay_2").await?;
    let all = client.read_events("", 0, Duration::ZERO).await?;
    assert_eq!((all.events.len(), all.lacks_oldest), (8, false));
    let old = all.events[0].current.as_ref().context("no invoice")?;
    assert_eq!((&*old.status, old.paid_minor), ("PAID", TOTAL_MINOR));
    assert_eq!(old.entries[0].id, "pay_1");
    for id in cluster.ids() {
        cluster.purge_log(id).await?;
    }

    // Until it has caught up, the node may only say that it is unavailable.
    cluster.restart(late).await?;
    let page = loop {
        match read(&cluster, late, &all.events[0].cursor, 0).await {
            Err(status) if status.code() == Code::Unavailable => tokio::task::yield_now().await,
            answer => break answer?,
        }
    };
    assert_eq!(page.events, all.events[1..]);
    assert_eq!(read(&cluster, late, &all.cursor, 0).await?.events, []);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_node_refuses_one_waiting_caller_too_many_and_wakes_the_others() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let now = read(&cluster, 1, "now", 0).await?.cursor;
    let mut waiting: FuturesUnordered<_> = (0..=WAITERS_MAX)
        .map(|_| read(&cluster, 1, &now, 60_000))
        .collect();
    let refused = waiting.next().await.and_then(Result::err);
    assert_eq!(
        refused.map(|status| status.code()),
        Some(Code::ResourceExhausted)
    );
    assert_eq!(read(&cluster, 1, &now, 0).await?.events, []);

    pay(&cluster.client()?, "inv", "pay_1").await?;
    while let Some(page) = waiting.next().await {
        assert_eq!(page?.events[0].kind, "created");
    }
    drop(waiting);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_cursor_before_the_oldest_record_is_gone_and_a_new_start_says_so() -> Result<()> {
    // Release 1 has no archive, so it drops the records that leave the memory.
    let mut ledger = Ledger::new(Config {
        audit_records_max: 2 * 1_024,
        ..Config::default()
    });
    let stamp = Stamp {
        base: ClusterTime(0),
        elapsed_ms: 0,
        wall: WallTime(1_700_000_000_000),
        wall_jumped_ms: 0,
    };
    let bootstrap = Command::Bootstrap(Bootstrap {
        ledger_id: LedgerId::new("demo")?,
        no_prior_charges: true,
    });
    ledger.apply(stamp, &[(Actor::ledger(), bootstrap)]);
    let first_hash = ledger.audit_hash_before(2).context("no record")?;
    let mut batch = Vec::new();
    for nth in 0..2_100 {
        let submit = invoice(&format!("inv-{nth}"), 500).try_into()?;
        batch.push((Actor::ledger(), Command::SubmitInvoice(submit)));
    }
    ledger.apply(stamp, &batch);
    let cluster = restored_from(&backup_of(&ledger, stamp.wall)?).await?;

    let start = read(&cluster, 1, "", 0).await?;
    assert_eq!(
        (start.lacks_oldest, &*start.events[0].invoice_id),
        (true, "inv-1023")
    );
    assert!(!read(&cluster, 1, &start.cursor, 0).await?.lacks_oldest);
    let (_, of_cluster) = start.cursor.rsplit_once('-').context("no cursor")?;
    let old = format!(
        "{}-{of_cluster}",
        billing_explain::events::cursor(1, &first_hash)
    );
    let gone = read(&cluster, 1, &old, 0).await.err().context("not gone")?;
    assert!(
        is_cursor_gone(&gone) && gone.message().contains("too old"),
        "{gone}"
    );
    cluster.stop_all().await
}
