//! LeaseService over gRPC: each method, and its refusals with their details.

use std::assert_matches;

use anyhow::{Context, Result};
use billing_core::{
    AcquireLease, Actor, Command, HolderId, InvoiceId, Reply, RequestId, Requester, SessionId,
    TtlMs, WaitMs,
};
use billing_proto::v1;
use billing_proto::v1::lease_service_client::LeaseServiceClient;
use billing_server::services::{Backend, Watchers};
use billing_testkit::harness::{TIMEOUT, wait_until};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::transport::Channel;

use super::calls::{
    acquire, acquire_waiting, assert_refused, batch, begin, charged, check_bounds, invoice, lease,
    out_of_bounds, pages, release, renew, session, settle, submit, with_request_id,
};
use crate::harness::Cluster;

fn in_session(id: u8, seq: u64, invoice: &str) -> v1::AcquireLeaseRequest {
    v1::AcquireLeaseRequest {
        invoice_id: invoice.into(),
        session_id: vec![id; 16],
        seq,
        ..Default::default()
    }
}

#[tokio::test]
async fn a_session_lives_while_it_is_kept_alive_and_its_end_ends_its_leases() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut leases = cluster.leases(1);
    let opened = leases
        .open_session(session(1, "ana"))
        .await?
        .into_inner()
        .session
        .context("session")?;
    assert_eq!((opened.holder.as_str(), opened.ttl_ms), ("ana", 30_000));
    assert_eq!(cluster.new_session("ben").await?.len(), 16);

    let granted = lease(leases.acquire_lease(in_session(1, 1, "inv-1")).await?)?;
    // A second request of the same session is refused too, so that two threads of one process
    // exclude each other.
    let other = leases.acquire_lease(in_session(1, 2, "inv-1")).await;
    assert_refused!(other, Aborted, HeldByOther);
    let reused = leases.acquire_lease(in_session(1, 1, "inv-2")).await;
    assert_refused!(reused, InvalidArgument, SeqReused);

    let renew = renew(&granted, 5_000);
    let renewed = leases
        .renew_lease(renew.clone())
        .await?
        .into_inner()
        .lease
        .context("lease")?;
    assert!(
        renewed.expires_in_ms <= 5_000,
        "its own ttl is the shorter one"
    );
    let stale = v1::RenewLeaseRequest {
        token: cluster.leased(1, "inv-9", "ben").await?.token,
        ..renew
    };
    let stale = leases.renew_lease(stale).await;
    assert_refused!(stale, FailedPrecondition, StaleToken);

    let close = v1::CloseSessionRequest {
        session_id: vec![1; 16],
    };
    for was_open in [true, false] {
        let closed = leases.close_session(close.clone()).await?;
        assert_eq!(closed.get_ref().was_open, was_open);
    }
    assert_eq!(cluster.lease_of(1, "inv-1").await?, None);
    let ended = leases.open_session(session(1, "ana")).await;
    assert_refused!(ended, FailedPrecondition, SessionEnded);
    cluster.stop_all().await
}

#[tokio::test]
async fn many_sessions_share_a_keep_alive_stream_and_answers_name_their_tag() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut leases = cluster.leases(1);
    for id in [1, 2] {
        leases.open_session(session(id, "ana")).await?;
    }
    let requests = [
        (11, vec![1; 16]),
        (12, vec![9; 16]),
        (13, vec![2; 16]),
        (14, vec![1; 3]),
    ]
    .map(|(tag, session_id)| v1::KeepAliveRequest { tag, session_id });
    let mut answers = leases
        .keep_alive(futures::stream::iter(requests))
        .await?
        .into_inner();
    let mut heard = Vec::new();
    while let Some(answer) = answers.message().await? {
        let word = match answer.result.context("a result")? {
            v1::keep_alive_response::Result::Session(kept) => kept.holder,
            v1::keep_alive_response::Result::Error(error) => {
                assert!(error.rejection.is_some(), "{error:?}");
                format!("{:?}", Code::from(error.code))
            }
        };
        heard.push((answer.tag, word));
    }
    let expected = [
        (11, "ana"),
        (12, "NotFound"),
        (13, "ana"),
        (14, "InvalidArgument"),
    ];
    assert_eq!(heard, expected.map(|(tag, word)| (tag, word.to_owned())));
    cluster.stop_all().await
}

#[tokio::test]
async fn a_batch_gives_a_result_per_item_in_order() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut leases = cluster.leases(1);
    let items = vec![
        acquire("a", "ana"),
        acquire("a", "ben"),
        acquire("", "ana"),
        acquire("b", "ana"),
    ];
    let answer = leases.acquire_leases(batch(items)).await?.into_inner();
    use v1::acquire_leases_response::item::Result as Acquired;
    let mut granted = Vec::new();
    let mut codes = Vec::new();
    for item in answer.items {
        match item.result.context("a result")? {
            Acquired::Granted(grant) => {
                granted.extend(grant.lease);
                codes.push(Code::Ok);
            }
            Acquired::Error(error) => codes.push(Code::from(error.code)),
        }
    }
    let expected = [Code::Ok, Code::Aborted, Code::InvalidArgument, Code::Ok];
    assert_eq!(codes, expected);

    let mut stale = renew(&granted[1], 20_000);
    stale.token = granted[0].token;
    let items = vec![renew(&granted[0], 20_000), stale];
    let request = v1::RenewLeasesRequest { items };
    let answer = leases.renew_leases(request).await?.into_inner();
    use v1::renew_leases_response::item::Result as Renewed;
    assert!(matches!(&answer.items[0].result, Some(Renewed::Renewed(r)) if r.lease.is_some()));
    assert!(matches!(&answer.items[1].result, Some(Renewed::Error(e)) if e.rejection.is_some()));

    let mut items: Vec<_> = granted.iter().map(release).collect();
    items.push(v1::ReleaseLeaseRequest::default());
    let request = v1::ReleaseLeasesRequest { items };
    let answer = leases.release_leases(request).await?.into_inner();
    use v1::release_leases_response::item::Result as Released;
    assert!(matches!(&answer.items[0].result, Some(Released::Released(r)) if r.was_current));
    assert!(matches!(&answer.items[1].result, Some(Released::Released(r)) if r.was_current));
    assert!(
        matches!(&answer.items[2].result, Some(Released::Error(e)) if e.code == Code::InvalidArgument as i32)
    );

    let many = batch(vec![acquire("a", "ana"); 1_001]);
    out_of_bounds(leases.acquire_leases(many).await, "items");
    cluster.stop_all().await
}

#[tokio::test]
async fn leases_are_listed_in_pages_and_filtered_by_holder() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut leases = cluster.leases(1);
    let invoices: Vec<String> = (0..25).map(|n| format!("inv-{n:02}")).collect();
    let holders = ["ana", "ben", "ben", "ben", "ben"].into_iter().cycle();
    let items = invoices
        .iter()
        .zip(holders)
        .map(|(invoice, holder)| acquire(invoice, holder));
    leases.acquire_leases(batch(items)).await?;
    let mut list = async |holder: &str, page_size: u32| {
        let pages = pages(async |page_token| {
            let request = v1::ListLeasesRequest {
                holder: holder.into(),
                page_size,
                page_token,
                ..Default::default()
            };
            let page = leases.list_leases(request).await?.into_inner();
            assert!(page.leases.len() <= page_size as usize);
            let ids = page.leases.into_iter().map(|lease| lease.invoice_id);
            Ok((ids.collect(), page.next_page_token))
        });
        pages.await
    };
    let all: Vec<Vec<String>> = list("", 10).await?;
    assert_eq!(all.concat(), invoices);
    // Pages that are smaller than the gaps between matching leases.
    let anas = [vec!["inv-00", "inv-05", "inv-10"], vec!["inv-15", "inv-20"]];
    assert_eq!(list("ana", 3).await?, anas);
    cluster.stop_all().await
}

#[tokio::test]
async fn every_bound_is_refused_by_field_and_bound() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut leases = cluster.leases(1);
    check_bounds(
        &acquire("inv-1", "ana"),
        &[
            ("invoice_id", |r| r.invoice_id.clear()),
            ("invoice_id", |r| r.invoice_id = "x".repeat(129)),
            ("invoice_id", |r| r.invoice_id = "a ".into()),
            ("invoice_id", |r| r.invoice_id = "a\tb".into()),
            ("holder", |r| r.holder.clear()),
            ("holder", |r| r.holder = "x".repeat(129)),
            ("holder", |r| r.holder = "a\nb".into()),
            ("ttl_ms", |r| r.ttl_ms = 999),
            ("ttl_ms", |r| r.ttl_ms = 0),
            ("ttl_ms", |r| r.ttl_ms = 300_001),
            ("wait_ms", |r| r.wait_ms = 300_001),
            ("request_id", |r| r.request_id = vec![1; 15]),
            ("session_id", |r| r.session_id = vec![1; 17]),
            ("seq", |r| r.session_id = vec![1; 16]),
        ],
        async |request| leases.acquire_lease(request).await,
    )
    .await;
    check_bounds(
        &session(1, "ana"),
        &[("ttl_ms", |r| r.ttl_ms = 1)],
        async |request| leases.open_session(request).await,
    )
    .await;
    check_bounds(
        &v1::ReleaseLeaseRequest::default(),
        &[
            ("invoice_id", |_| {}),
            ("token", |r| r.invoice_id = "a".into()),
        ],
        async |request| leases.release_lease(request).await,
    )
    .await;
    check_bounds(
        &v1::ListLeasesRequest::default(),
        &[
            ("page_size", |r| r.page_size = 1_001),
            ("page_token", |r| r.page_token = "?".into()),
        ],
        async |request| leases.list_leases(request).await,
    )
    .await;
    cluster.stop_all().await
}

/// The lease with a token that was never granted: rounded up, as a JavaScript number would be.
fn rounded_up(lease: &v1::Lease) -> v1::Lease {
    v1::Lease {
        token: (lease.token + 1).next_multiple_of(1_024),
        ..lease.clone()
    }
}

#[tokio::test]
#[ignore = "long"]
async fn leader_and_follower_refuse_a_token_that_was_never_granted() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    submit(&cluster, vec![invoice("inv-7", 100)]).await?;
    let held = cluster.leased(1, "inv-7", "ana").await?;
    let wrong = rounded_up(&held);
    let mut leases = cluster.leases(cluster.follower().await?);
    out_of_bounds(leases.release_lease(release(&wrong)).await, "token");
    out_of_bounds(leases.renew_lease(renew(&wrong, 5_000)).await, "token");
    let begun = cluster.charges(1).begin_charge(begin(&wrong, None)).await;
    out_of_bounds(begun, "token");

    let items = vec![release(&wrong), release(&held)];
    let released = leases
        .release_leases(v1::ReleaseLeasesRequest { items })
        .await?
        .into_inner()
        .items;
    use v1::release_leases_response::item::Result as Released;
    assert_matches!(
        &released[0].result,
        Some(Released::Error(error)) if error.code == Code::InvalidArgument as i32
    );
    assert_matches!(&released[1].result, Some(Released::Released(r)) if r.was_current);

    // A payment needs no lease, so no token may keep it out of the ledger.
    let held = cluster.leased(1, "inv-7", "ana").await?;
    let attempt = cluster.begun(begin(&held, None)).await?;
    let settle = |outcome| settle(&rounded_up(&held), &attempt, outcome);
    use v1::settle_charge_request::{Outcome, Unknown};
    let unknown = settle(Outcome::Unknown(Unknown::default()));
    out_of_bounds(cluster.charges(1).settle_charge(unknown).await, "token");
    let charged = settle(charged("ch_1"));
    let settled = cluster.charges(1).settle_charge(charged).await?;
    assert_eq!(settled.get_ref().status(), v1::InvoiceStatus::Paid);
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_lags_behind_a_grant_accepts_its_token() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    for follower in followers {
        let held = cluster.leased(leader, "inv-7", "ana").await?;
        assert!(cluster.node(follower).status().applied < cluster.node(leader).status().applied);
        assert!(cluster.released(follower, &held).await?);
    }
    cluster.stop_all().await
}

/// Calls AcquireLease and cancels the call after `turns` turns of the scheduler, wherever it is by
/// then.
async fn acquire_and_leave(
    leases: &LeaseServiceClient<Channel>,
    request: v1::AcquireLeaseRequest,
    turns: usize,
) {
    let mut leases = leases.clone();
    let call = tokio::spawn(async move { leases.acquire_lease(request).await });
    for _ in 0..turns {
        tokio::task::yield_now().await;
    }
    call.abort();
}

async fn lease_count(cluster: &Cluster) -> Result<usize> {
    let all = v1::ListLeasesRequest {
        page_size: 1_000,
        ..Default::default()
    };
    let listed = cluster.leases(1).list_leases(all).await?;
    Ok(listed.into_inner().leases.len())
}

#[tokio::test]
async fn a_lease_ends_with_its_call_if_the_client_cannot_name_it() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = cluster.node(1);
    let env = cluster.client_env();
    let watchers = Watchers::new(env.clock.clone(), 1, 1);
    let stop = CancellationToken::new();
    let backend = Backend::new(node.clone(), env.random, stop, watchers);
    let id = [7; 16];
    let acquire = |drawn| {
        let command = Command::AcquireLease(AcquireLease {
            invoice: InvoiceId::new("inv-7")?,
            requester: Requester::Implicit {
                request: RequestId::new(id),
                holder: HolderId::new("ana")?,
                ttl: TtlMs::MAX,
            },
            wait: WaitMs::new(0)?,
        });
        anyhow::Ok(Box::pin(backend.propose(Actor::ledger(), command, drawn)))
    };
    let is_leased = async || Ok(cluster.lease_of(1, "inv-7").await?.is_some());

    // The client chose the id, and repeats the request after its connection broke.
    let mut call = acquire(None)?;
    assert!(futures::poll!(&mut call).is_pending());
    wait_until("the lease is granted", TIMEOUT, is_leased).await?;
    drop(call);
    assert_matches!(acquire(None)?.await, Ok(Reply::Leased(_)));

    // The node drew the id, and the client never gets it.
    let mut call = acquire(Some(SessionId::new(id)))?;
    assert!(futures::poll!(&mut call).is_pending());
    drop(call);
    wait_until("the lease ends", TIMEOUT, async || Ok(!is_leased().await?)).await?;
    drop(backend);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_batch_whose_caller_has_left_keeps_only_leases_that_a_repeat_can_get() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    cluster.leased(1, "held", "ben").await?;
    let items = vec![
        with_request_id(7, acquire("named", "ana")),
        acquire("unnamed", "ana"),
        acquire_waiting("held", "ana"),
    ];
    let mut leases = cluster.leases(1);
    let call = tokio::spawn(async move { leases.acquire_leases(batch(items)).await });
    wait_until("two leases are granted", TIMEOUT, async || {
        Ok(lease_count(&cluster).await? == 3)
    })
    .await?;
    cluster.until_waiters("held", 1).await?;
    call.abort();
    cluster.until_waiters("held", 0).await?;
    wait_until("the unnamed lease ends", TIMEOUT, async || {
        Ok(cluster.lease_of(1, "unnamed").await?.is_none())
    })
    .await?;
    assert!(cluster.lease_of(1, "named").await?.is_some());
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_repeat_gets_its_lease_although_the_first_caller_has_left() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let leases = cluster.leases(1);
    for turns in 0..200 {
        let request = acquire(&format!("inv-{turns}"), "ana");
        let request = with_request_id(u8::try_from(turns)?, request);
        acquire_and_leave(&leases, request.clone(), turns).await;
        lease(leases.clone().acquire_lease(request).await?)?;
    }
    cluster.leased(1, "last", "ben").await?;
    assert_eq!(lease_count(&cluster).await?, 201);
    cluster.stop_all().await
}
