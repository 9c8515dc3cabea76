//! Pipeline over gRPC: each answer has its request's tag, waiting requests delay no others, and the
//! ways a stream ends.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_core::Rejection;
use billing_proto::Failure;
use billing_proto::v1::{
    self, acquire_leases_response as acquired, pipeline_request::Request as Message,
    pipeline_response::Result as Reply,
};
use billing_testkit::harness::TIMEOUT;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::calls::{
    self, acquire, acquire_waiting, attach, batch, begin, charged, failed, release, session, settle,
};
use crate::harness::{Cluster, Fault, peer};

/// A stream to one node.
struct Pipe {
    requests: mpsc::Sender<v1::PipelineRequest>,
    answers: Streaming<v1::PipelineResponse>,
}

impl Pipe {
    async fn open(cluster: &Cluster, at: u64) -> Result<Pipe> {
        let (requests, sent) = mpsc::channel(16_384);
        let answers = cluster
            .leases(at)
            .pipeline(ReceiverStream::new(sent))
            .await?;
        Ok(Pipe {
            requests,
            answers: answers.into_inner(),
        })
    }

    async fn send(&self, tag: u64, wanted: Message) -> Result<()> {
        let request = Some(wanted);
        self.requests
            .send(v1::PipelineRequest { tag, request })
            .await?;
        Ok(())
    }

    async fn response(&mut self) -> Result<v1::PipelineResponse> {
        let answer = tokio::time::timeout(TIMEOUT, self.answers.message()).await;
        answer.context("no answer")??.context("the stream ended")
    }

    async fn next(&mut self) -> Result<(u64, Reply)> {
        let v1::PipelineResponse { tag, result, .. } = self.response().await?;
        Ok((tag, result.context("no result")?))
    }

    async fn ask(&mut self, tag: u64, wanted: Message) -> Result<Reply> {
        self.send(tag, wanted).await?;
        let (answered, reply) = self.next().await?;
        ensure!(answered == tag, "{answered} instead of {tag}: {reply:?}");
        Ok(reply)
    }

    async fn leased(&mut self, tag: u64, invoice: &str, holder: &str) -> Result<v1::Lease> {
        let acquire = Message::AcquireLease(acquire(invoice, holder));
        granted(self.ask(tag, acquire).await?)
    }

    /// The next two answers, by tag.
    async fn next_two(&mut self) -> Result<BTreeMap<u64, Reply>> {
        Ok([self.next().await?, self.next().await?].into())
    }

    /// The end of the stream, after the last answer.
    async fn end(mut self) -> Result<Result<(), Status>> {
        match tokio::time::timeout(TIMEOUT, self.answers.message()).await? {
            Ok(None) => Ok(Ok(())),
            Ok(Some(answer)) => bail!("another answer: {answer:?}"),
            Err(status) => Ok(Err(status)),
        }
    }
}

/// Sends a request, and returns its response. Both have the same name.
macro_rules! ask {
    ($pipe:ident, $tag:expr, $name:ident($request:expr)) => {
        match $pipe.ask($tag, Message::$name($request)).await? {
            Reply::$name(response) => response,
            other => bail!("{other:?}"),
        }
    };
}

fn granted(reply: Reply) -> Result<v1::Lease> {
    match reply {
        Reply::AcquireLease(granted) => granted.lease.context("a grant without a lease"),
        other => bail!("no grant: {other:?}"),
    }
}

fn error(reply: Reply) -> Result<(Code, Failure)> {
    match reply {
        Reply::Error(error) => Ok((Code::from(error.code), Failure::from(error))),
        other => bail!("no error: {other:?}"),
    }
}

/// The field that was refused because it is outside its bounds.
fn wrong_field(reply: Reply) -> Result<String> {
    match error(reply)? {
        (Code::InvalidArgument, Failure::Rejected(Rejection::InvalidArgument { field, .. })) => {
            Ok(field.to_string())
        }
        other => bail!("{other:?}"),
    }
}

fn get_lease(invoice: &str) -> Message {
    Message::GetLease(calls::get_lease(invoice))
}

fn waits(invoice: &str, holder: &str) -> Message {
    Message::AcquireLease(acquire_waiting(invoice, holder))
}

#[tokio::test]
async fn each_request_means_what_the_call_of_its_name_means() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    calls::submit(&cluster, vec![calls::invoice("inv-8", 1_999)]).await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    let session_id = vec![1; 16];
    let open = session(1, "ana");
    assert!(ask!(pipe, 1, OpenSession(open)).session.is_some());
    let beat = v1::KeepAliveRequest {
        tag: 77,
        session_id: session_id.clone(),
    };
    assert_eq!(ask!(pipe, 2, KeepAlive(beat)).tag, 77);
    let lease = pipe.leased(3, "inv-7", "ben").await?;
    let seen = ask!(pipe, 4, GetLease(calls::get_lease("inv-7")));
    assert_eq!(seen.lease.context("held")?.token, lease.token);
    assert!(seen.applied_index > 0);
    let renewed = ask!(pipe, 5, RenewLease(calls::renew(&lease, 60_000)));
    assert!(renewed.lease.context("lease")?.expires_in_ms > 30_000);
    // A refusal has the same details as the status of a call.
    let refused = pipe.ask(6, Message::AcquireLease(acquire("inv-7", "eve")));
    match error(refused.await?)? {
        (Code::Aborted, Failure::Rejected(Rejection::HeldByOther { holder, .. })) => {
            assert_eq!(holder.as_str(), "ben");
        }
        other => panic!("{other:?}"),
    }
    assert!(ask!(pipe, 7, ReleaseLease(release(&lease))).was_current);
    let claim = v1::ClaimInvoicesRequest {
        session_id: session_id.clone(),
        seq: 1,
        done_below: 1,
        max: 10,
    };
    let claimed = ask!(pipe, 8, ClaimInvoices(claim)).claimed;
    let held = claimed[0].lease.as_ref().context("lease")?;
    let begun = ask!(pipe, 9, BeginCharge(begin(held, None)));
    let attached = ask!(pipe, 10, AttachProviderObject(attach(held, "pi_1")));
    assert_eq!(attached.object, "pi_1");
    let settle = settle(held, &begun.attempt.context("attempt")?, charged("pi_1"));
    let settled = ask!(pipe, 11, SettleCharge(settle));
    assert_eq!(settled.status(), v1::InvoiceStatus::Paid);
    let seen = ask!(pipe, 12, GetInvoice(calls::get_invoice("inv-8")));
    assert_eq!(seen.charge_reference, "pi_1");
    let close = v1::CloseSessionRequest { session_id };
    assert!(ask!(pipe, 13, CloseSession(close)).was_open);
    cluster.stop_all().await
}

#[tokio::test]
async fn an_invalid_request_is_refused_under_its_tag_and_the_stream_continues() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    let unknown = v1::PipelineRequest {
        tag: 1,
        request: None,
    };
    pipe.requests.send(unknown).await?;
    let (tag, reply) = pipe.next().await?;
    assert_eq!((tag, error(reply)?.0), (1, Code::Unimplemented));
    for wanted in [
        get_lease("two\nlines"),
        Message::AcquireLease(acquire("", "ana")),
    ] {
        assert_eq!(wrong_field(pipe.ask(2, wanted).await?)?, "invoice_id");
    }
    pipe.leased(2, "inv-7", "ana").await?;
    cluster.stop_all().await
}

#[tokio::test]
async fn a_tag_cannot_be_reused_before_its_answer() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    let held = pipe.leased(1, "inv-7", "ana").await?;
    pipe.send(5, waits("inv-7", "ben")).await?;
    cluster.until_waiters("inv-7", 1).await?;
    assert_eq!(wrong_field(pipe.ask(5, get_lease("inv-7")).await?)?, "tag");
    pipe.send(6, Message::ReleaseLease(release(&held))).await?;
    let answers = pipe.next_two().await?;
    assert_matches!(answers.get(&5), Some(Reply::AcquireLease(_)));
    assert_matches!(answers.get(&6), Some(Reply::ReleaseLease(_)));
    // After its answer the tag is free again.
    ask!(pipe, 5, GetLease(calls::get_lease("inv-7")));
    cluster.stop_all().await
}

#[tokio::test]
async fn requests_that_wait_for_a_lease_delay_no_others() -> Result<()> {
    const WAITERS: u64 = 1_000;
    let cluster = Cluster::start(1).await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    let held = pipe.leased(1, "inv-7", "ana").await?;
    for nth in 0..WAITERS {
        pipe.send(1_000 + nth, waits("inv-7", "ben")).await?;
    }
    pipe.send(2, Message::ReleaseLease(release(&held))).await?;
    let answers = pipe.next_two().await?;
    assert_matches!(answers.get(&2), Some(Reply::ReleaseLease(_)));
    // First come, first served.
    assert_matches!(answers.get(&1_000), Some(Reply::AcquireLease(_)));
    // Cancelled requests leave the queue and get no answer.
    for nth in 1..WAITERS {
        let cancel = v1::CancelRequest {
            cancelled_tag: 1_000 + nth,
        };
        pipe.send(9_000 + nth, Message::Cancel(cancel)).await?;
    }
    cluster.until_waiters("inv-7", 0).await?;
    ask!(pipe, 3, GetLease(calls::get_lease("inv-7")));
    cluster.stop_all().await
}

#[tokio::test]
async fn a_broken_stream_withdraws_its_waiters_but_keeps_its_leases() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    let held = pipe.leased(1, "inv-7", "ana").await?;
    pipe.send(2, waits("inv-7", "ben")).await?;
    let items = vec![acquire("inv-8", "ben"), acquire_waiting("inv-7", "ben")];
    pipe.send(3, Message::AcquireLeases(batch(items))).await?;
    cluster.until_waiters("inv-7", 2).await?;
    drop(pipe);
    cluster.until_waiters("inv-7", 0).await?;
    let seen = cluster.lease_of(1, "inv-7").await?;
    assert_eq!(seen.context("held")?.token, held.token);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_client_that_closes_its_side_still_gets_every_answer() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let held = cluster.leased(1, "inv-7", "ana").await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    pipe.send(1, waits("inv-7", "ben")).await?;
    let (closed, _) = mpsc::channel(1);
    pipe.requests = closed;
    cluster.until_waiters("inv-7", 1).await?;
    cluster.released(1, &held).await?;
    let (tag, reply) = pipe.next().await?;
    assert_eq!((tag, granted(reply)?.holder.as_str()), (1, "ben"));
    assert!(pipe.end().await?.is_ok());
    cluster.stop_all().await
}

#[tokio::test]
async fn a_message_that_is_too_large_ends_the_stream_after_earlier_answers() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    cluster.leased(1, "inv-9", "ana").await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    pipe.send(1, waits("inv-9", "ben")).await?;
    cluster.until_waiters("inv-9", 1).await?;
    for tag in 2..100 {
        pipe.send(tag, get_lease("inv-7")).await?;
    }
    pipe.send(100, get_lease(&"x".repeat(5 << 20))).await?;
    for _ in 2..100 {
        assert_matches!(pipe.next().await?, (_, Reply::GetLease(_)));
    }
    failed(pipe.end().await?, Code::OutOfRange, "limit");
    cluster.until_waiters("inv-9", 0).await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn requests_beyond_the_bound_are_read_later_and_all_answered() -> Result<()> {
    const REQUESTS: u64 = 10_000;
    let cluster = Cluster::start(1).await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    for tag in 0..REQUESTS {
        let wanted = Message::AcquireLease(acquire(&format!("inv-{tag}"), "ana"));
        pipe.send(tag, wanted).await?;
    }
    let mut tags = BTreeSet::new();
    for _ in 0..REQUESTS {
        let (tag, reply) = pipe.next().await?;
        granted(reply)?;
        assert!(tags.insert(tag), "{tag} twice");
    }
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_follower_names_the_leader_in_its_answers() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let mut direct = Pipe::open(&cluster, leader).await?;
    let mut around = Pipe::open(&cluster, followers[0]).await?;
    for (pipe, named, tag) in [
        (&mut direct, "", 1),
        (&mut around, peer(leader).client.as_str(), 2),
    ] {
        let wanted = Message::AcquireLease(acquire(&format!("inv-{tag}"), "ana"));
        pipe.send(tag, wanted).await?;
        let response = pipe.response().await?;
        assert_eq!(response.leader_address, named);
        granted(response.result.context("result")?)?;
    }
    cluster.stop_all().await
}

#[tokio::test]
async fn a_batch_is_answered_item_by_item_including_items_that_wait() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    let held = pipe.leased(1, "inv-2", "ana").await?;
    let items = vec![
        acquire("inv-1", "ben"),
        acquire_waiting("inv-2", "ben"),
        acquire("inv-2", "ben"),
        acquire("two\nlines", "ben"),
        acquire("inv-3", "ben"),
    ];
    pipe.send(2, Message::AcquireLeases(batch(items))).await?;
    cluster.until_waiters("inv-2", 1).await?;
    // The batch does not delay this release, which frees the lease that the batch waits for.
    pipe.send(3, Message::ReleaseLease(release(&held))).await?;
    let answers = pipe.next_two().await?;
    assert_matches!(answers.get(&3), Some(Reply::ReleaseLease(_)));
    let Some(Reply::AcquireLeases(answer)) = answers.get(&2) else {
        panic!("{answers:?}")
    };
    let results: Vec<_> = answer
        .items
        .iter()
        .map(|item| match &item.result {
            Some(acquired::item::Result::Granted(granted)) => {
                let lease = granted.lease.as_ref();
                Ok(lease.map(|lease| lease.invoice_id.as_str()))
            }
            Some(acquired::item::Result::Error(error)) => Err(Code::from(error.code)),
            None => Err(Code::Unknown),
        })
        .collect();
    assert_eq!(
        results,
        [
            Ok(Some("inv-1")),
            Ok(Some("inv-2")),
            Err(Code::Aborted),
            Err(Code::InvalidArgument),
            Ok(Some("inv-3")),
        ]
    );
    let releases = |count| v1::ReleaseLeasesRequest {
        items: vec![release(&held); count],
    };
    let refused = pipe.ask(4, Message::ReleaseLeases(releases(1_001))).await?;
    assert_eq!(error(refused)?.0, Code::InvalidArgument);
    assert_eq!(ask!(pipe, 5, ReleaseLeases(releases(2))).items.len(), 2);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_stopping_node_ends_its_streams_and_their_waiting_requests() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut pipe = Pipe::open(&cluster, 1).await?;
    pipe.leased(1, "inv-7", "ana").await?;
    pipe.send(2, waits("inv-7", "ben")).await?;
    cluster.until_waiters("inv-7", 1).await?;
    let (stopped, ended) = tokio::join!(cluster.stop_all(), async {
        let (tag, reply) = pipe.next().await?;
        let (code, failure) = error(reply)?;
        ensure!((tag, code) == (2, Code::Unknown), "{tag} {failure:?}");
        pipe.end().await
    });
    assert_matches!(ended?, Ok(()));
    stopped
}

#[tokio::test]
async fn a_late_grant_whose_lease_has_ended_is_refused() -> Result<()> {
    let cluster = Cluster::start(2).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let mut pipe = Pipe::open(&cluster, leader).await?;
    cluster.network.set(leader, followers[0], Fault::Stalled);
    let request = calls::with_request_id(7, acquire("inv-7", "ana"));
    let withdrawal = v1::ReleaseLeaseRequest {
        session_id: request.request_id.clone(),
        seq: 1,
        ..Default::default()
    };
    pipe.send(1, Message::AcquireLease(request)).await?;
    pipe.send(2, Message::ReleaseLease(withdrawal)).await?;
    // In paused time. A grant is late after 250 ms.
    tokio::time::sleep(Duration::from_millis(270)).await;
    cluster.network.mend();
    let answer = pipe.next_two().await?.remove(&1).context("no answer")?;
    let (_, failure) = error(answer)?;
    assert_matches!(failure, Failure::Rejected(Rejection::LeaseEnded { .. }));
    cluster.stop_all().await
}
