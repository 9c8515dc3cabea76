//! Pipeline: many requests on one stream, each answered under its tag as soon as its result is
//! known, in any order. Each request means the same as the call of its name. Decides how many
//! requests may be in flight.
//!
//! A request that is one command costs no task, timer or channel: it goes to the proposer's queue
//! as soon as it is read, together with all requests that have arrived, and one timer serves the
//! time-outs of the whole stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::{Pin, pin};
use std::slice;
use std::task::{Context, Poll, ready};

use billing_core::{Command, OutOfBounds, Reply};
use billing_env::MonoTime;
use billing_proto::v1::pipeline_request::Request as Message;
use billing_proto::v1::pipeline_response::Result as TaggedResult;
use billing_proto::{Failure, status, v1};
use futures::future::{AbortHandle, Abortable, Aborted, BoxFuture, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};
use tokio::task::coop::unconstrained;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Status, Streaming};

use super::backend::Backend;
use super::caller::Caller;
use super::commands::LedgerRequest;
use super::failures::{call_failed, reply_to};
use super::{batch, expired, reads, time_left};
use crate::node::write::proposals::PendingAnswer;

/// Requests of one stream that may be in progress, without the acquires that wait; a batch counts
/// once for each item. At this number the stream is not read, and HTTP/2 flow control holds the
/// client back.
pub const ANSWERING_MAX: usize = 4_096;
/// Acquires of one stream that may wait for a lease. They are counted apart, so that they never
/// hold back a release. One more is refused with RESOURCE_EXHAUSTED under its tag.
pub const WAITING_MAX: usize = 16_384;
/// How often a stream looks for requests that have timed out, within the time that one call may
/// take.
const TIMEOUT_CHECKS_PER_CALL: u32 = 10;

pub type Responses = BoxStream<v1::PipelineResponse>;

/// Answers Pipeline: returns the stream of responses to the client's stream of requests.
pub fn serve(backend: Backend, request: Request<Streaming<v1::PipelineRequest>>) -> Responses {
    let (_, extensions, requests) = request.into_parts();
    Box::pin(Pipeline {
        stopped: backend.stopping().boxed(),
        backend,
        caller: Caller::new(&extensions),
        requests: Some(requests),
        tags: BTreeSet::new(),
        in_flight: FuturesUnordered::new(),
        withdrawals: BTreeMap::new(),
        results: VecDeque::new(),
        answering: 0,
        waiting: 0,
        slept: true,
        leader_elsewhere: None,
        timeout_check: None,
        broken: None,
    })
}

struct Pipeline {
    backend: Backend,
    caller: Caller,
    /// `None` when the client has closed or broken its side, or this node stops. Requests in flight
    /// are still answered.
    requests: Option<Streaming<v1::PipelineRequest>>,
    /// The tags of the requests in flight.
    tags: BTreeSet<u64>,
    in_flight: FuturesUnordered<InFlight>,
    /// Aborts a waiting request, by tag; with the number of its items.
    withdrawals: BTreeMap<u64, (AbortHandle, usize)>,
    /// Results that are ready to be sent, by tag.
    results: VecDeque<(u64, TaggedResult)>,
    answering: usize,
    waiting: usize,
    /// The stream had nothing to do at its last poll, and was woken since.
    slept: bool,
    /// The leader's address if another node leads, looked up once for all responses that are sent
    /// together.
    leader_elsewhere: Option<Option<String>>,
    timeout_check: Option<BoxFuture<'static, ()>>,
    stopped: BoxFuture<'static, ()>,
    /// Why the client's side broke. It ends the stream after the last response.
    broken: Option<Status>,
}

/// What a request takes up on its stream until it is answered.
#[derive(Clone, Copy)]
struct Slot {
    tag: u64,
    items: usize,
    waits: bool,
}

struct InFlight {
    slot: Slot,
    work: Work,
}

enum Work {
    /// One command in the proposer's queue.
    Command {
        asked: PendingAnswer,
        responder: Responder,
        since: MonoTime,
    },
    /// A read, a batch, or a command that needs more than its place in the queue.
    Other(Abortable<BoxFuture<'static, Result<TaggedResult, Failure>>>),
}

/// How a [`Work`] has ended.
enum Done {
    Command(Result<Reply, Failure>, Responder, MonoTime),
    Other(TaggedResult),
    /// The client expects no response.
    Withdrawn,
}

/// A response that the Pipeline can carry.
trait PipelineResult {
    fn tagged(self) -> TaggedResult;
}

macro_rules! pipeline_results {
    ($($response:ident => $wrap:expr;)*) => {$(
        impl PipelineResult for v1::$response {
            fn tagged(self) -> TaggedResult {
                $wrap(self)
            }
        }
    )*};
}

pipeline_results! {
    OpenSessionResponse => TaggedResult::OpenSession;
    KeepAliveResponse => TaggedResult::KeepAlive;
    CloseSessionResponse => TaggedResult::CloseSession;
    AcquireLeaseResponse => TaggedResult::AcquireLease;
    ReleaseLeaseResponse => TaggedResult::ReleaseLease;
    RenewLeaseResponse => TaggedResult::RenewLease;
    AcquireLeasesResponse => TaggedResult::AcquireLeases;
    ReleaseLeasesResponse => TaggedResult::ReleaseLeases;
    RenewLeasesResponse => TaggedResult::RenewLeases;
    GetLeaseResponse => |response| TaggedResult::GetLease(Box::new(response));
    ClaimInvoicesResponse => TaggedResult::ClaimInvoices;
    GetInvoiceResponse => |response| TaggedResult::GetInvoice(Box::new(response));
    BeginChargeResponse => |response| TaggedResult::BeginCharge(Box::new(response));
    AttachProviderObjectResponse => TaggedResult::AttachProviderObject;
    SettleChargeResponse => |response| TaggedResult::SettleCharge(Box::new(response));
}

/// Turns the reply to a command into its result on this stream.
#[derive(Clone, Copy)]
struct Responder {
    response: fn(Reply) -> Result<TaggedResult, Status>,
    /// The tag inside of a KeepAlive request, which its response repeats; zero for others.
    keep_alive_tag: u64,
    /// The request is a RenewLease.
    renews: bool,
}

impl Responder {
    fn new<R: LedgerRequest<Response: PipelineResult>>(
        keep_alive_tag: u64,
        renews: bool,
    ) -> Responder {
        Responder {
            response: |reply| R::response(reply).map(PipelineResult::tagged),
            keep_alive_tag,
            renews,
        }
    }

    fn result(self, reply: Result<Reply, Failure>) -> TaggedResult {
        let response = reply.and_then(|reply| (self.response)(reply).map_err(Failure::Unknown));
        let mut result = or_error(response);
        if let TaggedResult::KeepAlive(response) = &mut result {
            response.tag = self.keep_alive_tag;
        }
        result
    }
}

/// The method whose role a request needs.
fn method_of(message: &Message) -> &'static str {
    match message {
        Message::OpenSession(_) => "OpenSession",
        Message::KeepAlive(_) => "KeepAlive",
        Message::CloseSession(_) => "CloseSession",
        Message::AcquireLease(_) => "AcquireLease",
        Message::ReleaseLease(_) => "ReleaseLease",
        Message::RenewLease(_) => "RenewLease",
        Message::AcquireLeases(_) => "AcquireLeases",
        Message::ReleaseLeases(_) => "ReleaseLeases",
        Message::RenewLeases(_) => "RenewLeases",
        Message::GetLease(_) => "GetLease",
        Message::ClaimInvoices(_) => "ClaimInvoices",
        Message::GetInvoice(_) => "GetInvoice",
        Message::BeginCharge(_) => "BeginCharge",
        Message::AttachProviderObject(_) => "AttachProviderObject",
        Message::SettleCharge(_) => "SettleCharge",
        Message::Cancel(_) => "Pipeline",
    }
}

fn or_error(result: Result<TaggedResult, Failure>) -> TaggedResult {
    result.unwrap_or_else(|failure| TaggedResult::Error(status::item_error(&failure)))
}

impl Future for InFlight {
    type Output = (Slot, Done);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let done = match &mut self.work {
            Work::Command {
                asked,
                responder,
                since,
            } => Done::Command(reply_to(ready!(asked.poll_answer(cx))), *responder, *since),
            Work::Other(work) => match ready!(work.poll_unpin(cx)) {
                Ok(result) => Done::Other(or_error(result)),
                Err(Aborted) => Done::Withdrawn,
            },
        };
        Poll::Ready((self.slot, done))
    }
}

impl Stream for Pipeline {
    type Item = Result<v1::PipelineResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if std::mem::take(&mut this.slept) {
            this.leader_elsewhere = None;
            // Requests first: the cluster works on them while responses are sent.
            this.read(cx);
        }
        loop {
            if let Some((tag, result)) = this.results.pop_front() {
                return Poll::Ready(Some(Ok(this.response(tag, result))));
            }
            // `unconstrained`, because each answer would cost a unit of tokio's budget.
            // `ANSWERING_MAX` bounds this loop.
            match pin!(unconstrained(this.in_flight.next())).poll(cx) {
                Poll::Ready(Some((slot, done))) => {
                    this.answer(slot, done);
                    continue;
                }
                Poll::Ready(None) | Poll::Pending => {}
            }
            if this.read(cx) || this.check_timeouts(cx) {
                continue;
            }
            if this.requests.is_none() && this.in_flight.is_empty() {
                return Poll::Ready(this.broken.take().map(Err));
            }
            this.slept = true;
            return Poll::Pending;
        }
    }
}

impl Pipeline {
    /// Starts the requests that have arrived, up to the bound. Returns whether anything happened.
    fn read(&mut self, cx: &mut Context<'_>) -> bool {
        if self.requests.is_some() && self.stopped.poll_unpin(cx).is_ready() {
            self.requests = None;
            return true;
        }
        let now = self.backend.node.now();
        let mut any = false;
        while self.answering + self.results.len() < ANSWERING_MAX {
            let Some(requests) = &mut self.requests else {
                break;
            };
            match requests.poll_next_unpin(cx) {
                Poll::Ready(Some(Ok(request))) => self.start(request, now),
                // The message was too large or malformed, or the connection broke. It has no tag to
                // answer under, and nothing after it can be read. Earlier requests are answered,
                // but waiting acquires are withdrawn.
                Poll::Ready(Some(Err(status))) => {
                    self.requests = None;
                    self.broken = Some(status);
                    let waiting: Vec<u64> = self.withdrawals.keys().copied().collect();
                    waiting.into_iter().for_each(|tag| self.withdraw(tag));
                }
                Poll::Ready(None) => self.requests = None,
                Poll::Pending => break,
            }
            any = true;
        }
        any
    }

    fn start(&mut self, request: v1::PipelineRequest, now: MonoTime) {
        let v1::PipelineRequest { tag, request } = request;
        let message = match request {
            Some(Message::Cancel(cancel)) => return self.withdraw(cancel.cancelled_tag),
            Some(message) => message,
            None => {
                let unknown = v1::ItemError {
                    code: Code::Unimplemented.into(),
                    message: "a request of a kind that this node does not know".to_owned(),
                    rejection: None,
                };
                return self.results.push_back((tag, TaggedResult::Error(unknown)));
            }
        };
        if self.tags.contains(&tag) {
            let in_use = OutOfBounds::new("tag", "not that of a request that is still unanswered");
            return self.refuse(tag, Failure::Rejected(in_use.into()));
        }
        if let Err(refusal) = self.caller.permit(method_of(&message)) {
            let refusal = v1::ItemError {
                code: refusal.code().into(),
                message: refusal.message().to_owned(),
                // A rejection, even without a reason, tells every client that nothing changed.
                rejection: Some(v1::Rejection::default()),
            };
            return self.results.push_back((tag, TaggedResult::Error(refusal)));
        }
        match message {
            Message::OpenSession(request) => self.command(tag, request, 0, now),
            Message::KeepAlive(request) => {
                let keep_alive_tag = request.tag;
                self.command(tag, request, keep_alive_tag, now);
            }
            Message::CloseSession(request) => self.command(tag, request, 0, now),
            Message::AcquireLease(request) => self.command(tag, request, 0, now),
            Message::ReleaseLease(request) => self.command(tag, request, 0, now),
            Message::RenewLease(request) => self.command(tag, request, 0, now),
            Message::ClaimInvoices(request) => self.command(tag, request, 0, now),
            Message::BeginCharge(request) => self.command(tag, request, 0, now),
            Message::AttachProviderObject(request) => self.command(tag, request, 0, now),
            Message::SettleCharge(request) => self.command(tag, request, 0, now),
            Message::AcquireLeases(request) => {
                let backend = self.backend.clone();
                let caller = self.caller.clone();
                let items = request.items.len();
                let waits = request.items.iter().any(|item| item.wait_ms != 0);
                self.other(tag, items, waits, async move {
                    batch::acquire(&backend, &caller, request).await
                });
            }
            Message::ReleaseLeases(request) => {
                let backend = self.backend.clone();
                let caller = self.caller.clone();
                self.other(tag, request.items.len(), false, async move {
                    batch::release(&backend, &caller, request).await
                });
            }
            Message::RenewLeases(request) => {
                let backend = self.backend.clone();
                let caller = self.caller.clone();
                self.other(tag, request.items.len(), false, async move {
                    batch::renew(&backend, &caller, request).await
                });
            }
            Message::GetLease(request) => {
                let backend = self.backend.clone();
                self.other(tag, 1, false, async move {
                    reads::get_lease(&backend, request).await
                });
            }
            Message::GetInvoice(request) => {
                let backend = self.backend.clone();
                self.other(tag, 1, false, async move {
                    reads::get_invoice(&backend, request).await
                });
            }
            // Returned above: it has no response.
            Message::Cancel(_) => {}
        }
    }

    /// Queues the command of a request. It gets a future of its own if it may wait for a lease, if
    /// this node drew its id, or if this node does not know its token yet.
    fn command<R>(&mut self, tag: u64, request: R, keep_alive_tag: u64, now: MonoTime)
    where
        R: LedgerRequest<Response: PipelineResult> + 'static,
    {
        let actor = self.caller.actor(request.caller_name());
        let backend = &self.backend;
        let (command, drawn) = match backend.command_of(&self.caller, request) {
            Ok(translated) => translated,
            Err(out) => return self.refuse(tag, Failure::Rejected(out.into())),
        };
        let waits = matches!(&command, Command::AcquireLease(acquire) if acquire.wait.get() > 0);
        let lags_behind_grant = backend.is_new_here(command.token_needed());
        if waits || drawn.is_some() || lags_behind_grant {
            let backend = backend.clone();
            let caller = self.caller.clone();
            return self.other(tag, 1, waits, async move {
                let reply = backend.propose_for(&caller, actor, command, drawn).await;
                R::response(reply?)
            });
        }
        if let Err(out) = self.caller.check_holder(&backend.node, &command) {
            return self.refuse(tag, Failure::Rejected(out.into()));
        }
        let renews = matches!(command, Command::RenewLease(_));
        match backend.node.push(actor, command) {
            Ok(asked) => {
                let work = Work::Command {
                    asked,
                    responder: Responder::new::<R>(keep_alive_tag, renews),
                    since: now,
                };
                self.keep(tag, 1, false, work);
            }
            Err(error) => self.refuse(tag, call_failed(error)),
        }
    }

    fn other<T: PipelineResult>(
        &mut self,
        tag: u64,
        items: usize,
        waits: bool,
        work: impl Future<Output = Result<T, Status>> + Send + 'static,
    ) {
        if waits && self.waiting + items > WAITING_MAX {
            let full = status::queue_full("acquires of one stream that wait", WAITING_MAX);
            return self.refuse(tag, Failure::NotApplied(full));
        }
        let work = work.map(|result| result.map(T::tagged).map_err(Failure::from));
        let (work, handle) = abortable(work.boxed());
        if waits {
            self.withdrawals.insert(tag, (handle, items));
        }
        self.keep(tag, items, waits, Work::Other(work));
    }

    fn keep(&mut self, tag: u64, items: usize, waits: bool, work: Work) {
        *self.count(waits) += items;
        self.tags.insert(tag);
        let slot = Slot { tag, items, waits };
        self.in_flight.push(InFlight { slot, work });
    }

    fn count(&mut self, waits: bool) -> &mut usize {
        if waits {
            &mut self.waiting
        } else {
            &mut self.answering
        }
    }

    fn refuse(&mut self, tag: u64, failure: Failure) {
        self.results.push_back((tag, or_error(Err(failure))));
    }

    /// Withdraws a request that waits for a lease, as cancelling its call would. Other requests are
    /// on their way to the log and are answered.
    fn withdraw(&mut self, tag: u64) {
        if let Some((handle, items)) = self.withdrawals.remove(&tag) {
            handle.abort();
            self.waiting -= items;
            self.tags.remove(&tag);
        }
    }

    fn answer(&mut self, slot: Slot, done: Done) {
        let node = &self.backend.node;
        match done {
            Done::Command(mut reply, responder, since)
                if time_left::has_late_grant(node, since, slice::from_ref(&reply)) =>
            {
                let node = node.clone();
                let checked = async move {
                    time_left::check_grants(&node, since, slice::from_mut(&mut reply)).await;
                    Ok(responder.result(reply))
                };
                let work = Work::Other(abortable(checked.boxed()).0);
                self.in_flight.push(InFlight { slot, work });
            }
            Done::Command(mut reply, responder, _)
                if responder.renews && expired::is_ended(&reply) =>
            {
                let node = node.clone();
                let named = async move {
                    expired::name_expiry(&node, &mut reply).await;
                    Ok(responder.result(reply))
                };
                let work = Work::Other(abortable(named.boxed()).0);
                self.in_flight.push(InFlight { slot, work });
            }
            Done::Command(reply, responder, _) => self.finish(slot, responder.result(reply)),
            Done::Other(result) => self.finish(slot, result),
            // `withdraw` has freed the slot, and a new request may use its tag by now.
            Done::Withdrawn => {}
        }
    }

    fn finish(&mut self, Slot { tag, items, waits }: Slot, result: TaggedResult) {
        if waits {
            self.withdrawals.remove(&tag);
        }
        *self.count(waits) -= items;
        self.tags.remove(&tag);
        self.results.push_back((tag, result));
    }

    /// From time to time, answers the commands that have timed out. Returns whether it looked: the
    /// timer then starts anew.
    fn check_timeouts(&mut self, cx: &mut Context<'_>) -> bool {
        if self.in_flight.is_empty() {
            self.timeout_check = None;
            return false;
        }
        let timeout = self.backend.node.call_timeout();
        let node = &self.backend.node;
        let timer = self
            .timeout_check
            .get_or_insert_with(|| node.sleep(timeout / TIMEOUT_CHECKS_PER_CALL));
        if timer.poll_unpin(cx).is_pending() {
            return false;
        }
        self.timeout_check = None;
        let now = self.backend.node.now();
        let late = |in_flight: &InFlight| match &in_flight.work {
            Work::Command { since, .. } => now.since(*since) >= timeout,
            Work::Other(_) => false, // Has a time-out of its own.
        };
        if self.in_flight.iter().any(late) {
            for in_flight in std::mem::take(&mut self.in_flight) {
                match &in_flight.work {
                    Work::Command {
                        asked, responder, ..
                    } if late(&in_flight) => {
                        let unanswered = reply_to(Err(asked.give_up("no answer in time")));
                        self.finish(in_flight.slot, responder.result(unanswered));
                    }
                    Work::Command { .. } | Work::Other(_) => self.in_flight.push(in_flight),
                }
            }
        }
        true
    }

    fn response(&mut self, tag: u64, result: TaggedResult) -> v1::PipelineResponse {
        let node = &self.backend.node;
        let leader_address = self
            .leader_elsewhere
            .get_or_insert_with(|| node.leader_elsewhere())
            .clone()
            .unwrap_or_default();
        v1::PipelineResponse {
            tag,
            result: Some(result),
            leader_address,
        }
    }
}
