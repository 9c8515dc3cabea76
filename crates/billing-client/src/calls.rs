//! Retries a call until it is answered, and decides whether a failed call may have been applied. An
//! *attempt* in this file is one try of a call at one node, not a payment attempt.
//!
//! After an attempt without a response the request may have been applied. A later attempt that
//! fails or is refused does not change that, so the call then ends with [`Failure::Unknown`],
//! unless its request gets the same response each time.

use std::{
    borrow::Borrow,
    collections::BTreeMap,
    future::{Future, pending},
    sync::Arc,
    time::Duration,
};

use billing_env::{BootTime, BoxFuture, Clock, MonoTime, within};
use billing_proto::status::NO_MAJORITY;
use billing_proto::{
    Failure,
    status::{is_refusal, never_connected, not_applied},
};
use billing_tls::HandshakeError;
use billing_types::rule;
use bytes::Bytes;
use tonic::{Code, Response, Status};

use crate::{
    access::{Channel, denies},
    client::Client,
    find_ledger::Votes,
    nodes::Node,
    pipe::PipeResult,
    pipelined::Pipelined,
    request_size::check_size,
    unary::{self, Unary},
    wait::BackOff,
};

/// No further attempt begins with less time left than this.
const ATTEMPT_MIN: Duration = Duration::from_millis(10);
/// After a node's refusal, no attempt begins with less time left than this.
const RESERVE_MAX: Duration = Duration::from_millis(500);
/// A short call reserves only this fraction of its time.
const RESERVES_PER_CALL: u32 = 4;
/// A call with `TimeLimits::hurries` pauses for at most this fraction of its remaining time.
const PAUSES_PER_TIME_LEFT: u32 = 10;
/// For how many deadlines a call with `TimeLimits::waits_for_room` asks full nodes. There is a
/// limit, because a cluster with full disks refuses only new work, and does so for long.
const FULL_NODE_DEADLINES_MAX: u32 = 6;

/// Whether a request may be sent again after an attempt without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// The same request gets the same response: reads, releases, submissions, and requests with an
    /// id or a sequence number.
    Freely,
    /// Sending it again does no harm, but may be refused because the first copy was applied: the
    /// lease has ended by then, or the invoice has another status. Such a refusal proves nothing.
    DoubtingRefusals,
    /// A second copy would do something else.
    Never,
}

/// The time limits of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeLimits {
    /// For all attempts together.
    pub call: Duration,
    /// For each attempt, if the request may be sent again.
    pub attempt: Duration,
    /// Pauses between attempts shrink as the deadline nears. For keep-alives, whose deadline is
    /// the end of their session.
    pub hurries: bool,
    /// The call is for an own charge, and has a place in its lane. An attempt stays open after
    /// `attempt`, and the next one is a copy: see `copies.rs`.
    pub is_own_charge: bool,
    /// A client without a ledger searches for it first: see `find_ledger.rs`.
    pub needs_ledger: bool,
    /// When a node is full, the client's deadline counts from the cluster's last answer, as it did
    /// while the call waited for its place.
    pub waits_for_room: bool,
}

impl TimeLimits {
    /// Returns the limits for a request that may also wait in a lease's queue for `wait`.
    pub fn with_wait(self, wait: Duration) -> TimeLimits {
        TimeLimits {
            call: self.call + wait,
            attempt: self.attempt + wait,
            ..self
        }
    }

    /// The longest pause before the next attempt, when the call has this much time `left`.
    fn pause_max(self, left: Duration) -> Duration {
        if self.hurries {
            (left / PAUSES_PER_TIME_LEFT).max(ATTEMPT_MIN)
        } else {
            Duration::MAX
        }
    }

    /// The time in which a healthy cluster answers an attempt.
    pub fn reserve(self) -> Duration {
        RESERVE_MAX.min(self.call / RESERVES_PER_CALL)
    }

    /// The time that must be left for another attempt. If the deadline cut that attempt short, a
    /// certain refusal would become an unknown outcome. A node with a full disk or a full queue
    /// probably refuses again, so less is lost by ending early. `is_promising`: the next attempt
    /// goes to a new leader, or the call has only met nodes that are down.
    fn reserve_after(self, failure: &Failure, is_promising: bool) -> Duration {
        match failure {
            Failure::NotApplied(_) if is_full(failure) => self.attempt.min(self.call / 2),
            Failure::NotApplied(_) if !self.hurries && !is_promising => self.reserve(),
            Failure::NotApplied(_) | Failure::Rejected(_) | Failure::Unknown(_) => Duration::ZERO,
        }
    }
}

/// The boxed future of a call. An `async fn` would be compiled again in each crate that awaits it.
pub(crate) type BoxedCall<'a, T> = BoxFuture<'a, Result<Reply<T>, Failure>>;

/// A response, and when its request was sent. Both instants were read before sending.
#[derive(Debug)]
pub(crate) struct Reply<T> {
    pub value: T,
    /// Start of the attempt that was answered. A renewal counts from here.
    pub sent_at: BootTime,
    /// Start of the first attempt. A grant counts from here, since an earlier copy may have caused
    /// it.
    pub first_sent_at: BootTime,
}

impl<T> Reply<T> {
    /// Converts the response, and keeps the times at which its request was sent.
    pub fn try_map<U>(
        self,
        map: impl FnOnce(T) -> Result<U, Failure>,
    ) -> Result<Reply<U>, Failure> {
        Ok(Reply {
            value: map(self.value)?,
            sent_at: self.sent_at,
            first_sent_at: self.first_sent_at,
        })
    }
}

/// How one attempt ended.
struct Attempt<T> {
    result: Result<T, Failure>,
    /// The response named a leader that we did not know.
    found_leader: bool,
}

impl<T> Attempt<T> {
    fn failed(failure: Failure) -> Attempt<T> {
        Attempt {
            result: Err(failure),
            found_leader: false,
        }
    }

    /// The node gave no response, and another one leads.
    fn left(method: &str, node: &Node) -> Attempt<T> {
        let why = format!(
            "{method}: no response from {}, which does not lead",
            node.address
        );
        Attempt {
            result: Err(Failure::Unknown(Status::deadline_exceeded(why))),
            found_leader: true,
        }
    }
}

impl Client {
    /// Returns the client's configured limits for a call and for each attempt.
    pub(crate) fn time_limits(&self) -> TimeLimits {
        TimeLimits {
            call: self.inner.deadline,
            attempt: self.inner.attempt,
            hurries: false,
            is_own_charge: false,
            needs_ledger: false,
            waits_for_room: false,
        }
    }

    /// Sends a request that only reads, as a unary gRPC call. Its failure is never `Unknown`.
    pub(crate) async fn read<R: Unary>(&self, request: R) -> Result<R::Response, Failure> {
        let reply = self.call(Repeat::Freely, self.time_limits(), request);
        Ok(reply.await.map_err(Failure::of_read)?.value)
    }

    /// As [`Client::read`], over the node's Pipeline (a stream that many requests share).
    pub(crate) async fn read_pipelined<R: Pipelined>(
        &self,
        request: R,
    ) -> Result<R::Response, Failure> {
        self.send(request).await.map_err(Failure::of_read)
    }

    /// Sends a change as a unary gRPC call, and repeats it if the response is lost. If such a
    /// repeat is refused, the call fails as `Unknown`, because the first copy may have been
    /// applied.
    pub(crate) async fn change<R: Unary>(&self, request: R) -> Result<R::Response, Failure> {
        let reply = self.call(Repeat::DoubtingRefusals, self.time_limits(), request);
        Ok(reply.await?.value)
    }

    /// Sends `request` as a unary gRPC call to the leader, or to an endpoint if no leader is known.
    /// While nodes are down or busy, it retries with back-off until `limits.call` is over. After a
    /// lost response it retries only if `repeat` allows that.
    pub(crate) async fn call<R: Unary>(
        &self,
        repeat: Repeat,
        limits: TimeLimits,
        request: R,
    ) -> Result<Reply<R::Response>, Failure> {
        let request = request.encoded();
        check_size(request.len())?;
        let reply = self.call_encoded(R::METHOD, R::PATH, repeat, limits, request);
        let decode = |response| R::decoded(response).map_err(Failure::from);
        reply.await?.try_map(decode)
    }

    fn call_encoded(
        &self,
        method: &'static str,
        path: &'static str,
        repeat: Repeat,
        limits: TimeLimits,
        request: Bytes,
    ) -> BoxedCall<'_, Bytes> {
        let send = move |channel, request| unary::send(channel, path, request);
        Box::pin(self.call_with(method, repeat, limits, request, send))
    }

    /// As [`Client::call`] for methods with streams: `send` makes the call. The caller checks the
    /// request's size.
    pub(crate) async fn call_with<Req, Resp, Sent>(
        &self,
        method: &'static str,
        repeat: Repeat,
        limits: TimeLimits,
        request: Req,
        send: impl Fn(Channel, Req) -> Sent,
    ) -> Result<Reply<Resp>, Failure>
    where
        Req: Clone,
        Sent: Future<Output = Result<Response<Resp>, Status>>,
    {
        let attempt = |node: Arc<Node>, timeout| {
            let sent = send(node.channel.clone(), request.clone());
            async move { self.attempt_unary(method, &node, timeout, sent).await }
        };
        self.attempts(method, repeat, limits, attempt).await
    }

    /// As [`Client::call`], over a shared stream. A `Repeat::Freely` request that does not wait for
    /// a lease also moves to a new leader as soon as one is known, without waiting for the old
    /// leader's time-out.
    pub(crate) async fn call_pipelined<R: Pipelined>(
        &self,
        repeat: Repeat,
        limits: TimeLimits,
        request: R,
    ) -> Result<Reply<R::Response>, Failure> {
        check_size(request.encoded_len())?;
        self.call_copies::<R, _>(repeat, limits, || &request).await
    }

    /// As [`Client::call_pipelined`]. `next_copy` returns the request for each attempt. The caller
    /// checks its size.
    pub(crate) async fn call_copies<R: Pipelined, C: Borrow<R>>(
        &self,
        repeat: Repeat,
        limits: TimeLimits,
        next_copy: impl Fn() -> C,
    ) -> Result<Reply<R::Response>, Failure> {
        let next_copy = &next_copy;
        let attempt = |node: Arc<Node>, timeout| async move {
            let copy = next_copy();
            let request: &R = copy.borrow();
            // Leaving a node makes the attempt's outcome unknown. A request that waits for a lease
            // is slow even at a healthy leader.
            let may_leave = repeat == Repeat::Freely && !request.delivery().may_wait;
            tokio::select! {
                biased;
                attempt = self.attempt_pipelined(&node, timeout, request) => attempt,
                () = self.replaced(&node), if may_leave => Attempt::left(R::METHOD, &node),
            }
        };
        self.attempts(R::METHOD, repeat, limits, attempt).await
    }

    /// As [`Client::call_pipelined`] with the default time limits, for a request that is safe to
    /// repeat because it gets the same response each time.
    pub(crate) async fn send<R: Pipelined>(&self, request: R) -> Result<R::Response, Failure> {
        let reply = self.call_pipelined(Repeat::Freely, self.time_limits(), request);
        Ok(reply.await?.value)
    }

    async fn attempt_unary<Resp>(
        &self,
        method: &'static str,
        node: &Node,
        timeout: Duration,
        sent: impl Future<Output = Result<Response<Resp>, Status>>,
    ) -> Attempt<Resp> {
        let nodes = &self.inner.nodes;
        let status = match within(&*self.inner.env.clock, timeout, sent).await {
            Some(Ok(response)) => {
                let found_leader = nodes.learn_leader(response.metadata());
                return Attempt {
                    result: Ok(response.into_inner()),
                    found_leader,
                };
            }
            Some(Err(status)) => status,
            None => Status::deadline_exceeded(no_response(method, node, timeout)),
        };
        let found_leader = nodes.learn_leader(status.metadata());
        Attempt {
            result: Err(Failure::from(status)),
            found_leader,
        }
    }

    /// Makes a call of its own instead if the client shares no streams, or the request is traced.
    async fn attempt_pipelined<R: Pipelined>(
        &self,
        node: &Node,
        timeout: Duration,
        request: &R,
    ) -> Attempt<R::Response> {
        let nodes = &self.inner.nodes;
        if !nodes.shares_streams() {
            let sent = request.clone().call(node.channel.clone());
            // In a box: it takes several KB, and requests over a stream need none of it.
            return Box::pin(self.attempt_unary(R::METHOD, node, timeout, sent)).await;
        }
        let clock = &*self.inner.env.clock;
        let pipe = R::slot(node).get(&node.channel);
        let message = request.clone().wrap();
        match pipe.call(clock, message, request.delivery(), timeout).await {
            PipeResult::Response {
                response,
                leader_address,
            } => Attempt {
                result: R::unwrap(response),
                found_leader: nodes.learn_leader_address(&leader_address),
            },
            PipeResult::Failed(failure) => Attempt::failed(failure),
            PipeResult::TimedOut { was_sent } => {
                let late = no_response(R::METHOD, node, timeout);
                Attempt::failed(if was_sent {
                    Failure::Unknown(Status::deadline_exceeded(late))
                } else {
                    Failure::NotApplied(not_applied(format!("{late}; it was never sent")))
                })
            }
        }
    }

    /// The error of an attempt without a connection. One node with a bad certificate is like one
    /// that is down. The call is denied once the handshakes with all endpoints have failed.
    fn connect_failure(
        &self,
        node: &Node,
        status: Status,
        failed_handshakes: &mut BTreeMap<String, String>,
    ) -> Status {
        if let Some(why) = HandshakeError::find(&status) {
            failed_handshakes.insert(node.address.to_string(), why.to_string());
        }
        // A failed handshake says more than the error of a node that is down.
        let Some((address, why)) = failed_handshakes.first_key_value() else {
            return status;
        };
        let message = format!("{address}: {why}");
        let has_failed = |endpoint: &String| failed_handshakes.contains_key(endpoint);
        if self.endpoints().iter().all(has_failed) {
            Status::unauthenticated(message)
        } else {
            not_applied(message)
        }
    }

    async fn attempts<Resp, Sent>(
        &self,
        method: &'static str,
        repeat: Repeat,
        mut limits: TimeLimits,
        attempt: impl Fn(Arc<Node>, Duration) -> Sent,
    ) -> Result<Reply<Resp>, Failure>
    where
        Sent: Future<Output = Attempt<Resp>>,
    {
        let clock = &*self.inner.env.clock;
        let nodes = &self.inner.nodes;
        let begun_at = clock.monotonic();
        let mut first_sent_at = None;
        // Why an earlier attempt may have been applied.
        let mut doubt: Option<Status> = None;
        let mut back_off = BackOff::default();
        let mut followed_leader = false;
        let mut was_refused = false;
        let mut failed_handshakes = BTreeMap::new();
        let mut no_majority = None;
        let mut votes = Votes::default();
        // The oldest attempt that a copy has followed. In a slow cluster it is answered first.
        let mut copied = None;
        let copies = &self.inner.copies;
        loop {
            if nodes.ledger.covers(limits.needs_ledger) && !nodes.ledger.is_settled() {
                // In a box: only the first calls of a client get here.
                let search = Box::pin(self.wait_for_ledger(&mut votes, limits, begun_at));
                if let Err(status) = search.await {
                    return Err(give_up(Failure::NotApplied(status), doubt, no_majority));
                }
            }
            if self.inner.release.is_needed(method) {
                let limits = TimeLimits {
                    call: time_left(clock, begun_at, limits.call),
                    ..self.time_limits()
                };
                let asked = self.ask_for_release(limits).await;
                asked.map_err(Failure::of_read)?;
            }
            let left = time_left(clock, begun_at, limits.call);
            let timeout = if repeat == Repeat::Never || limits.is_own_charge {
                left
            } else {
                left.min(limits.attempt)
            };
            let node = nodes.next();
            let sent_at = clock.boottime();
            let first_sent_at = *first_sent_at.get_or_insert(sent_at);
            let sent = attempt(node.clone(), timeout);
            let times = (sent_at, first_sent_at);
            // In a box, so that it can outlive this pass of the loop.
            let mut sent = Box::pin(self.reply_of(node.address.clone(), limits, times, sent));
            let Attempt {
                result,
                found_leader,
            } = tokio::select! {
                biased;
                ended = &mut sent => ended,
                reply = late_reply(&mut copied) => return Ok(reply),
                () = copies.until_due(clock, &node.address, limits.attempt), if limits.is_own_charge => {
                    copied.get_or_insert(sent);
                    let late = no_response(method, &node, limits.attempt);
                    Attempt::failed(Failure::Unknown(Status::deadline_exceeded(late)))
                }
            };
            let failure = match result {
                Ok(reply) => return Ok(reply),
                Err(failure) => failure,
            };
            // Only a node's own errors have details.
            if let Failure::NotApplied(status) | Failure::Unknown(status) = &failure
                && !status.details().is_empty()
            {
                let message = status.message();
                no_majority = message.starts_with(NO_MAJORITY).then(|| message.to_owned());
            }
            let last_failure = match failure {
                Failure::Rejected(rejection) => {
                    return Err(match (repeat, doubt) {
                        (Repeat::DoubtingRefusals, Some(_)) => {
                            Failure::Unknown(Status::unknown(format!(
                                "{method}: one attempt got no response, and the next was refused: {rejection}"
                            )))
                        }
                        (Repeat::Freely | Repeat::Never | Repeat::DoubtingRefusals, _) => {
                            Failure::Rejected(rejection)
                        }
                    });
                }
                Failure::NotApplied(mut status) => {
                    log_failure(method, &node, &status);
                    let is_down = never_connected(&status);
                    was_refused |= !is_down;
                    if is_down {
                        nodes.failed(&node);
                        status = self.connect_failure(&node, status, &mut failed_handshakes);
                    } else if !found_leader {
                        nodes.cannot_serve(&node);
                    }
                    // With other codes (not implemented, not allowed) another attempt fails too,
                    // and so it does after a refusal, such as that at the memory limit.
                    if !matches!(status.code(), Code::Unavailable | Code::ResourceExhausted)
                        || is_refusal(&status)
                    {
                        return Err(doubt.map_or(Failure::NotApplied(status), Failure::Unknown));
                    }
                    Failure::NotApplied(status)
                }
                Failure::Unknown(status) => {
                    nodes.failed(&node);
                    log_failure(method, &node, &status);
                    if repeat == Repeat::Never {
                        return Err(Failure::Unknown(status));
                    }
                    // Keeps an earlier error from a node, which says more than a time-out.
                    let reason = match doubt {
                        Some(earlier) if status.code() == Code::DeadlineExceeded => earlier,
                        Some(_) | None => status,
                    };
                    doubt = Some(reason.clone());
                    Failure::Unknown(reason)
                }
            };
            if limits.waits_for_room && is_full(&last_failure) {
                let deadline = self.inner.deadline;
                let answered_after = copies.last_answer_at().since(begun_at);
                if !answered_after.is_zero() {
                    let longest = deadline.saturating_mul(FULL_NODE_DEADLINES_MAX);
                    limits.call = deadline.saturating_add(answered_after).min(longest);
                }
            }
            // A newly found leader is called at once, but not twice in a row: two nodes may each
            // name the other one.
            followed_leader = found_leader && !followed_leader;
            let pause = if followed_leader {
                Duration::ZERO
            } else {
                let left = time_left(clock, begun_at, limits.call);
                let is_full = is_full(&last_failure) && !limits.hurries;
                back_off
                    .next(&*self.inner.env.random, is_full)
                    .min(limits.pause_max(left))
            };
            // An attempt without enough time for a response would only replace a known reason by a
            // time-out.
            let has_time = |needed: Duration| time_left(clock, begun_at, limits.call) > needed;
            let reserve = match doubt {
                None => limits.reserve_after(&last_failure, followed_leader || !was_refused),
                Some(_) => Duration::ZERO,
            };
            if !has_time(pause + reserve.max(ATTEMPT_MIN)) {
                return Err(give_up(last_failure, doubt, no_majority));
            }
            if let Some(reply) = within(clock, pause, late_reply(&mut copied)).await {
                return Ok(reply);
            }
            if !has_time(reserve) {
                return Err(give_up(last_failure, doubt, no_majority));
            }
        }
    }

    /// Repeats [`Client::find_ledger`] until it succeeds or is denied, or the call's time is over.
    async fn wait_for_ledger(
        &self,
        votes: &mut Votes,
        limits: TimeLimits,
        begun_at: MonoTime,
    ) -> Result<(), Status> {
        let env = &self.inner.env;
        let left = || time_left(&*env.clock, begun_at, limits.call);
        let mut back_off = BackOff::default();
        while let Err(status) = self.find_ledger(votes, limits.call, left()).await {
            let pause = back_off.next(&*env.random, false);
            if denies(status.code()) || left() <= pause + limits.reserve() {
                return Err(status);
            }
            env.clock.sleep(pause).await;
        }
        Ok(())
    }

    /// Runs an attempt at the node with this address, and records the cluster's answer. The times
    /// are those of [`Reply`].
    async fn reply_of<Resp>(
        &self,
        address: Arc<str>,
        limits: TimeLimits,
        (sent_at, first_sent_at): (BootTime, BootTime),
        attempt: impl Future<Output = Attempt<Resp>>,
    ) -> Attempt<Reply<Resp>> {
        let clock = &*self.inner.env.clock;
        let begun_at = clock.monotonic();
        let Attempt {
            result,
            found_leader,
        } = attempt.await;
        if matches!(result, Ok(_) | Err(Failure::Rejected(_))) {
            let ledger = &self.inner.nodes.ledger;
            if ledger.covers(limits.needs_ledger) {
                ledger.end_search();
            }
            if limits.is_own_charge {
                let now = clock.monotonic();
                self.inner.copies.answered(&address, begun_at, now);
            }
        }
        let (sent_at, first_sent_at) = if rule!(TtlCountedFromRequest) {
            (sent_at, first_sent_at)
        } else {
            (clock.boottime(), clock.boottime())
        };
        Attempt {
            result: result.map(|value| Reply {
                value,
                sent_at,
                first_sent_at,
            }),
            found_leader,
        }
    }
}

/// Returns the response to an attempt that a copy has followed. Never completes if there is no such
/// attempt, or if it fails.
async fn late_reply<T>(copied: &mut Option<impl Future<Output = Attempt<T>> + Unpin>) -> T {
    if let Some(attempt) = copied {
        let ended = attempt.await;
        *copied = None;
        if let Ok(reply) = ended.result {
            return reply;
        }
    }
    pending().await
}

/// Whether the node has refused the request because a queue, its memory or its disk is full.
fn is_full(failure: &Failure) -> bool {
    matches!(failure, Failure::NotApplied(status) if status.code() == Code::ResourceExhausted)
}

/// Returns the failure of a call whose time is over. `doubt`: why an attempt may have been applied.
/// `no_majority`: the message of the last node that has answered, if it hears no majority.
fn give_up(last: Failure, doubt: Option<Status>, no_majority: Option<String>) -> Failure {
    let reworded = |status: Status, message: String| {
        Status::with_details(status.code(), message, status.details().to_vec().into())
    };
    match (doubt.map_or(last, Failure::Unknown), no_majority) {
        (Failure::Unknown(status), Some(why)) => Failure::Unknown(reworded(status, why)),
        (Failure::NotApplied(_), Some(why)) => Failure::NotApplied(not_applied(why)),
        (failure, _) => failure,
    }
}

fn no_response(method: &str, node: &Node, timeout: Duration) -> String {
    format!(
        "{method}: no response from {} within {timeout:?}",
        node.address
    )
}

fn log_failure(method: &str, node: &Node, status: &Status) {
    tracing::debug!(method, node = %node.address, code = ?status.code(), message = status.message(), "attempt failed");
}

fn time_left(clock: &dyn Clock, begun_at: MonoTime, limit: Duration) -> Duration {
    limit.saturating_sub(clock.monotonic().since(begun_at))
}
