//! The log of the calls at all fake nodes, and the faults that a test injects into them.

use std::{
    collections::{BTreeMap, VecDeque},
    future::pending,
    time::Duration,
};

use billing_env::BoxFuture;
use billing_proto::status::{disk_full, not_applied, outcome_unknown};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::{Code, Status};

use super::answers::Responses;

const CONNECTION_RESET: &str = "connection reset";

/// A fault of one call.
#[derive(Clone, Debug)]
pub enum Fault {
    /// The node is older than the method.
    Unimplemented,
    /// The node reports that the request was not applied.
    NotApplied,
    /// As `NotApplied`, after a pause.
    NoLeader(Duration),
    /// The node refuses the request for a full disk, after a pause.
    DiskFull(Duration),
    /// The request is applied, and the node reports an unknown outcome.
    OutcomeUnknown,
    /// The connection breaks before the request is read.
    LoseRequest,
    /// The request is applied, and the connection breaks before the response.
    LoseReply,
    /// The acquire is queued, the connection breaks, and the node withdraws the acquire.
    LoseWaiter,
    /// The request is not applied, and no response comes.
    Hang,
    /// The request is applied, and no response comes.
    HangAfter,
    /// The request is applied after a pause.
    Delay(Duration),
    /// The stream of responses ends with this error after so many messages.
    FailAfter(usize, Status),
}

/// Whether the error stands for a broken connection, and not for a node's response.
pub(super) fn is_broken_connection(status: &Status) -> bool {
    status.code() == Code::Unavailable && status.message() == CONNECTION_RESET
}

/// The calls at all nodes of a fake server. A request in a Pipeline or a batch counts as a call of
/// its own method.
#[derive(Default)]
pub struct Calls(Mutex<CallsState>);

#[derive(Default)]
struct CallsState {
    /// By method: the node of each call.
    log: BTreeMap<String, Vec<usize>>,
    next_faults: BTreeMap<&'static str, VecDeque<Fault>>,
    lasting_faults: BTreeMap<&'static str, Option<Fault>>,
    leader_hint: Option<String>,
    pipelines_ended: usize,
}

impl Calls {
    /// Gives each of the next calls of `method` one of these faults, at any node.
    pub fn fail_next(&self, method: &'static str, faults: impl IntoIterator<Item = Fault>) {
        let mut state = self.0.lock();
        state.next_faults.entry(method).or_default().extend(faults);
    }

    /// Sets or removes the fault of each call that has none from [`Calls::fail_next`].
    pub fn fail_always(&self, method: &'static str, fault: Option<Fault>) {
        self.0.lock().lasting_faults.insert(method, fault);
    }

    /// From now on, each response names this address as the leader's.
    pub fn set_hint(&self, address: &str) {
        self.0.lock().leader_hint = Some(address.to_owned());
    }

    /// The number of the node of each call of `method`, in order of arrival.
    pub fn nodes_called(&self, method: &str) -> Vec<usize> {
        self.0.lock().log.get(method).cloned().unwrap_or_default()
    }

    /// How many calls of `method` have arrived.
    pub fn count(&self, method: &str) -> usize {
        self.nodes_called(method).len()
    }

    /// How many Pipelines have ended.
    pub fn pipelines_ended(&self) -> usize {
        self.0.lock().pipelines_ended
    }

    /// Counts a Pipeline stream as ended.
    pub(super) fn end_pipeline(&self) {
        self.0.lock().pipelines_ended += 1;
    }

    /// The leader's address that [`Calls::set_hint`] has set.
    pub(super) fn hint(&self) -> Option<String> {
        self.0.lock().leader_hint.clone()
    }

    /// Logs a call and runs it with its fault. The request is applied when `answer` is polled.
    pub(super) async fn run(
        &self,
        node: usize,
        method: &str,
        answer: BoxFuture<'_, Result<Responses<Bytes>, Status>>,
    ) -> Result<Responses<Bytes>, Status> {
        let broken = || Err(Status::unavailable(CONNECTION_RESET));
        let no_leader = || Err(not_applied("no leader is known"));
        let Some(fault) = self.arrive(node, method) else {
            return answer.await;
        };
        match fault {
            Fault::Unimplemented => Err(Status::unimplemented("an older node")),
            Fault::NotApplied => no_leader(),
            Fault::NoLeader(pause) => {
                sleep(pause).await;
                no_leader()
            }
            Fault::DiskFull(pause) => {
                sleep(pause).await;
                Err(disk_full("the disk of node 1 is full"))
            }
            Fault::OutcomeUnknown => answer.await.and(Err(outcome_unknown("the leader changed"))),
            Fault::LoseRequest => broken(),
            Fault::LoseReply => answer.await.and(broken()),
            Fault::LoseWaiter => {
                assert!(answer.now_or_never().is_none(), "the request must wait");
                broken()
            }
            Fault::Hang => pending().await,
            Fault::HangAfter => {
                drop(answer.await?);
                pending().await
            }
            Fault::Delay(pause) => {
                sleep(pause).await;
                answer.await
            }
            Fault::FailAfter(count, status) => Ok(answer
                .await?
                .take(count)
                .chain(stream::iter([Err(status)]))
                .boxed()),
        }
    }

    /// Logs a call, and returns its fault.
    fn arrive(&self, node: usize, method: &str) -> Option<Fault> {
        let mut state = self.0.lock();
        state.log.entry(method.to_owned()).or_default().push(node);
        let next = state
            .next_faults
            .get_mut(method)
            .and_then(VecDeque::pop_front);
        next.or_else(|| state.lasting_faults.get(method)?.clone())
    }
}
