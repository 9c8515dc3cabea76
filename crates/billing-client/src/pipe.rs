//! One stream to one node, shared by many requests. Each response carries its request's
//! tag.
//!
//! Keep-alives are sent before all other requests. When the stream ends, a request that the
//! connection had not taken yet was certainly not applied; of the others nothing is known. This
//! file never repeats a request.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};

use billing_env::{Clock, within};
use billing_proto::{
    Failure,
    status::{not_applied, queue_full},
};
use futures::{Stream, stream};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tonic::{Status, metadata::MetadataMap};

use crate::{
    access::{Channel, denies},
    streams::{StreamKind, Tagged},
    unary::missing,
};

/// Requests that are not sent yet. Full: the next one fails at once as not applied.
const QUEUED_MAX: usize = 16_384;
/// Requests that are sent and not answered, except acquires that may wait for a lease. Further ones
/// stay in our queue, where a keep-alive can overtake them; in the connection it could not.
const UNANSWERED_MAX: usize = 2_048;

/// A connection's stream of one kind. It is opened on first use, and again after it has ended.
pub(crate) struct PipeSlot<K: StreamKind>(Mutex<Option<Arc<Pipe<K>>>>);

impl<K: StreamKind> Default for PipeSlot<K> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<K: StreamKind> PipeSlot<K> {
    /// Returns the open stream, or opens one.
    pub fn get(&self, channel: &Channel) -> Arc<Pipe<K>> {
        let mut slot = self.0.lock();
        match &*slot {
            Some(pipe) if !pipe.has_ended() => pipe.clone(),
            Some(_) | None => slot.insert(Arc::new(Pipe::open(channel.clone()))).clone(),
        }
    }
}

/// The handle on the stream. The stream ends when the handle is dropped.
pub(crate) struct Pipe<K: StreamKind> {
    shared: Arc<SharedPipe<K>>,
}

/// How one request ended.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly every request ends with a response, and a box would cost each an allocation"
)]
pub(crate) enum PipeResult<K: StreamKind> {
    Response {
        response: K::Result,
        /// The leader's address. Empty when the node leads itself or knows no leader.
        leader_address: String,
    },
    TimedOut {
        /// False: the connection never took the request, so it was not applied.
        was_sent: bool,
    },
    Failed(Failure),
}

type PendingResult<K> = oneshot::Receiver<PipeResult<K>>;

/// How a request is queued and cancelled.
#[derive(Clone, Copy, Default)]
pub(crate) struct Delivery {
    /// Sent before all requests that are not urgent.
    pub urgent: bool,
    /// It may wait for a lease for minutes. If its caller gives up, the node is told to cancel it.
    pub may_wait: bool,
}

struct SharedPipe<K: StreamKind> {
    state: Mutex<PipeState<K>>,
}

struct PipeState<K: StreamKind> {
    /// Not taken by the connection yet. Both queues are ordered by tag.
    urgent: VecDeque<Queued<K>>,
    others: VecDeque<Queued<K>>,
    /// Tags of sent requests whose callers gave up: the node is to cancel them.
    cancelled: VecDeque<u64>,
    sent: BTreeMap<u64, Caller<K>>,
    /// How many of `sent` cannot wait for a lease; at most `UNANSWERED_MAX`.
    unanswered: usize,
    tag_last: u64,
    /// Wakes the connection when there is a message for it.
    writer: Option<Waker>,
    /// The leader's address from the stream's metadata, handed on with the first response.
    leader_address: Option<String>,
    /// The handle was dropped.
    closing: bool,
    end: Option<StreamEnd>,
}

struct Queued<K: StreamKind> {
    tag: u64,
    request: K::Request,
    caller: Caller<K>,
}

/// Waits for the result of one request.
struct Caller<K: StreamKind> {
    may_wait: bool,
    result: oneshot::Sender<PipeResult<K>>,
}

/// Why the stream ended.
#[derive(Clone)]
enum StreamEnd {
    /// The node did not accept the stream. What the status proves holds for all its requests.
    NotOpened(Status),
    Broken(Status),
}

impl<K: StreamKind> Pipe<K> {
    /// Opens the stream in the background; requests may be queued at once. Must be called inside a
    /// tokio runtime, on which the stream then runs.
    fn open(channel: Channel) -> Self {
        let state = Mutex::new(PipeState::new());
        let shared = Arc::new(SharedPipe { state });
        tokio::spawn(run_stream(RunningStream(shared.clone()), channel));
        Pipe { shared }
    }

    fn has_ended(&self) -> bool {
        self.shared.state.lock().end.is_some()
    }

    /// Sends the request and waits for its response, for `timeout` at most. Fails at once if the
    /// queue is full, or the stream has ended. After a time-out, or when this future is dropped, a
    /// request that is still queued is never sent, and one that may wait for a lease is cancelled
    /// at the node.
    pub async fn call(
        &self,
        clock: &dyn Clock,
        request: K::Request,
        delivery: Delivery,
        timeout: Duration,
    ) -> PipeResult<K> {
        let shared = &self.shared;
        let (tag, result) = match shared.queue(request, delivery) {
            Ok(queued) => queued,
            Err(refused) => return *refused,
        };
        let mut pending = PendingRequest {
            shared,
            tag,
            open: true,
        };
        match within(clock, timeout, result).await {
            Some(Ok(result)) => {
                pending.open = false;
                result
            }
            Some(Err(_)) => task_gone().for_sent(),
            None => {
                pending.open = false;
                PipeResult::TimedOut {
                    was_sent: !shared.give_up(tag),
                }
            }
        }
    }
}

impl<K: StreamKind> Drop for Pipe<K> {
    fn drop(&mut self) {
        self.shared.change(|state| state.closing = true);
    }
}

/// A request whose caller still waits. Gives the request up when the caller's future is dropped.
struct PendingRequest<'a, K: StreamKind> {
    shared: &'a SharedPipe<K>,
    tag: u64,
    open: bool,
}

impl<K: StreamKind> Drop for PendingRequest<'_, K> {
    fn drop(&mut self) {
        if self.open {
            self.shared.give_up(self.tag);
        }
    }
}

impl<K: StreamKind> SharedPipe<K> {
    /// Changes the state, and wakes the connection if there is a message for it.
    fn change<T>(&self, change: impl FnOnce(&mut PipeState<K>) -> T) -> T {
        let mut state = self.state.lock();
        let changed = change(&mut state);
        let writer = if state.has_work() {
            state.writer.take()
        } else {
            None
        };
        drop(state);
        if let Some(writer) = writer {
            writer.wake();
        }
        changed
    }

    fn queue(
        &self,
        request: K::Request,
        delivery: Delivery,
    ) -> Result<(u64, PendingResult<K>), Box<PipeResult<K>>> {
        self.change(|state| {
            if let Some(end) = &state.end {
                return Err(Box::new(end.for_unsent()));
            }
            if state.urgent.len() + state.others.len() >= QUEUED_MAX {
                let full = queue_full("requests of this client queued for one node", QUEUED_MAX);
                return Err(Box::new(PipeResult::Failed(Failure::NotApplied(full))));
            }
            state.tag_last += 1;
            let tag = state.tag_last;
            let (sender, result) = oneshot::channel();
            let queue = if delivery.urgent {
                &mut state.urgent
            } else {
                &mut state.others
            };
            let caller = Caller {
                may_wait: delivery.may_wait,
                result: sender,
            };
            queue.push_back(Queued {
                tag,
                request,
                caller,
            });
            Ok((tag, result))
        })
    }

    /// Its caller does not wait any more. True: the request was not sent, and never will be.
    fn give_up(&self, tag: u64) -> bool {
        self.change(|state| {
            if let Some(sent) = state.sent.remove(&tag) {
                if sent.may_wait {
                    state.cancelled.push_back(tag);
                } else {
                    state.unanswered -= 1;
                }
                return false;
            }
            for queue in [&mut state.urgent, &mut state.others] {
                if let Ok(at) = queue.binary_search_by_key(&tag, |queued| queued.tag) {
                    queue.remove(at);
                    return true;
                }
            }
            // The response or the end of the stream arrived at the same moment.
            false
        })
    }

    fn opened(&self, metadata: &MetadataMap) {
        let named = metadata
            .get(billing_proto::status::LEADER_ADDRESS)
            .and_then(|address| address.to_str().ok());
        self.state.lock().leader_address = named.map(str::to_owned);
    }

    /// Hands a response to its caller.
    fn received(&self, response: K::Incoming) {
        let Tagged {
            tag,
            result,
            mut leader_address,
        } = K::parse(response);
        let sent = self.change(|state| {
            let sent = state.sent.remove(&tag)?;
            if !sent.may_wait {
                state.unanswered -= 1;
            }
            if let Some(named) = state.leader_address.take()
                && leader_address.is_empty()
            {
                leader_address = named;
            }
            Some(sent)
        });
        // No entry: the caller gave up before.
        if let Some(sent) = sent {
            let result = match result {
                Some(response) => PipeResult::Response {
                    response,
                    leader_address,
                },
                None => PipeResult::Failed(missing("result")),
            };
            let _ = sent.result.send(result); // Fails when the caller has just given up.
        }
    }

    fn end(&self, end: StreamEnd) {
        let (sent, unsent) = self.change(|state| {
            state.end = Some(end.clone());
            state.cancelled.clear();
            state.unanswered = 0;
            let unsent: Vec<_> = std::mem::take(&mut state.urgent)
                .into_iter()
                .chain(std::mem::take(&mut state.others))
                .collect();
            (std::mem::take(&mut state.sent), unsent)
        });
        for sent in sent.into_values() {
            let _ = sent.result.send(end.for_sent());
        }
        for queued in unsent {
            let _ = queued.caller.result.send(end.for_unsent());
        }
    }
}

impl<K: StreamKind> PipeState<K> {
    fn new() -> Self {
        Self {
            urgent: VecDeque::new(),
            others: VecDeque::new(),
            cancelled: VecDeque::new(),
            sent: BTreeMap::new(),
            unanswered: 0,
            tag_last: 0,
            writer: None,
            leader_address: None,
            closing: false,
            end: None,
        }
    }

    fn has_work(&self) -> bool {
        self.closing
            || self.end.is_some()
            || !self.cancelled.is_empty()
            || !self.urgent.is_empty()
            || (!self.others.is_empty() && self.unanswered < UNANSWERED_MAX)
    }

    fn next(&mut self) -> Option<K::Outgoing> {
        if let Some(cancel) = self.cancelled.pop_front().and_then(K::cancel) {
            self.tag_last += 1;
            return Some(K::tagged(self.tag_last, cancel));
        }
        let Queued {
            tag,
            request,
            caller,
        } = match self.urgent.pop_front() {
            Some(queued) => queued,
            None if self.unanswered < UNANSWERED_MAX => self.others.pop_front()?,
            None => return None,
        };
        if !caller.may_wait {
            self.unanswered += 1;
        }
        self.sent.insert(tag, caller);
        Some(K::tagged(tag, request))
    }
}

impl StreamEnd {
    /// The result of a request that the connection had taken.
    fn for_sent<K: StreamKind>(&self) -> PipeResult<K> {
        match self {
            StreamEnd::NotOpened(status) => PipeResult::Failed(Failure::from(status.clone())),
            StreamEnd::Broken(status) => PipeResult::Failed(Failure::Unknown(status.clone())),
        }
    }

    /// The result of a request that the connection had not taken yet: it was not applied.
    fn for_unsent<K: StreamKind>(&self) -> PipeResult<K> {
        match self {
            // Keeps its source, by which calls.rs sees that no connection was made.
            StreamEnd::NotOpened(status) if billing_proto::status::never_connected(status) => {
                PipeResult::Failed(Failure::NotApplied(status.clone()))
            }
            StreamEnd::NotOpened(status) | StreamEnd::Broken(status) if denies(status.code()) => {
                PipeResult::Failed(Failure::NotApplied(status.clone()))
            }
            StreamEnd::NotOpened(status) | StreamEnd::Broken(status) => {
                let ended = format!(
                    "the stream ended before the request was sent: {}",
                    status.message()
                );
                PipeResult::Failed(Failure::NotApplied(not_applied(ended)))
            }
        }
    }
}

fn task_gone() -> StreamEnd {
    StreamEnd::Broken(Status::unavailable("the task of the stream has ended"))
}

/// Ends the stream if its task is dropped with its runtime. Callers on another runtime then open a
/// new one.
struct RunningStream<K: StreamKind>(Arc<SharedPipe<K>>);

impl<K: StreamKind> Drop for RunningStream<K> {
    fn drop(&mut self) {
        let has_ended = self.0.state.lock().end.is_some();
        if !has_ended {
            self.0.end(task_gone());
        }
    }
}

/// Opens the stream and hands its responses to their callers until it ends.
async fn run_stream<K: StreamKind>(running: RunningStream<K>, channel: Channel) {
    let shared = &running.0;
    let requests = requests(shared.clone());
    let end = match K::open(channel, requests).await {
        Ok(response) => {
            shared.opened(response.metadata());
            let mut responses = response.into_inner();
            loop {
                match responses.message().await {
                    Ok(Some(response)) => shared.received(response),
                    Ok(None) => {
                        break StreamEnd::Broken(Status::unavailable("the node ended the stream"));
                    }
                    Err(status) => break StreamEnd::Broken(status),
                }
            }
        }
        Err(status) => StreamEnd::NotOpened(status),
    };
    shared.end(end);
}

/// The stream from which the connection takes its messages.
fn requests<K: StreamKind>(
    shared: Arc<SharedPipe<K>>,
) -> impl Stream<Item = K::Outgoing> + Send + 'static {
    stream::poll_fn(move |cx| {
        let mut state = shared.state.lock();
        if let Some(next) = state.next() {
            return Poll::Ready(Some(next));
        }
        if state.closing || state.end.is_some() {
            return Poll::Ready(None);
        }
        if !state
            .writer
            .as_ref()
            .is_some_and(|writer| writer.will_wake(cx.waker()))
        {
            state.writer = Some(cx.waker().clone());
        }
        Poll::Pending
    })
}
