//! Acquires that wait in the ledger's queue. Every node applies the answer, so the caller waits on
//! the node that it called, whichever node leads. A *waiter* is a request's place in that queue. A
//! caller that goes away withdraws its waiter, which takes it out of the queue. For a caller
//! without a session, the node repeats the request to show that the caller is still there.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use billing_core::{AcquireLease, Actor, Command, Reply, Requester, WithdrawWaiter};
use billing_env::MonoTime;
use futures::future::join_all;

use super::commands::Commands;
use super::proposals::Answer;
use crate::node::Node;
use crate::node::counters::WaitResult;
use crate::node::election::cut_off::NO_MAJORITY;
use crate::node::raft_node::until_true;
use crate::raft::error::CallError;
use crate::raft::waiters::{WaiterNews, WaiterRegistration};

/// Added to the time that a caller waits before it sends its request again. Cluster time, by which
/// the ledger ends the wait, stands still while no node leads.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// A waiter without a session leaves the queue when its request is not repeated for a TTL.
const REPEATS_PER_TTL: u32 = 3;
/// The longest pause after a repeat that failed: the waiter may be absent from the queue.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(500);

impl Node {
    /// Acquires a lease, and waits in the queue for as long as the command says. Dropped before the
    /// answer, it withdraws the waiter in the background. After `Unknown` the waiter may be in the
    /// queue, or the lease may be granted: the client releases it by the sequence number of its
    /// request.
    pub async fn acquire_waiting(&self, actor: Actor, acquire: AcquireLease) -> Answer {
        let waiting = WaitingAcquire::register(self, actor.clone(), acquire.clone())?;
        let command = Command::AcquireLease(acquire);
        let first = self.propose(actor, command).await;
        waiting.answer(first).await
    }

    /// [`Node::acquire_waiting`] for many acquires in one command. Returns the answers in their
    /// order, all at once.
    pub async fn acquire_each(&self, actor: Actor, acquires: Vec<AcquireLease>) -> Vec<Answer> {
        let mut registered = Vec::with_capacity(acquires.len());
        let mut proposed = Vec::with_capacity(acquires.len());
        for acquire in acquires {
            let waiting = if acquire.wait.get() == 0 {
                Ok(None)
            } else {
                WaitingAcquire::register(self, actor.clone(), acquire.clone()).map(Some)
            };
            if waiting.is_ok() {
                proposed.push(acquire);
            }
            registered.push(waiting);
        }
        let count = proposed.len();
        let mut answers = if proposed.is_empty() {
            Vec::new().into_iter()
        } else {
            let command = Command::AcquireLeases(proposed);
            let answer = self.propose(actor, command).await;
            answer_per_item(answer, count).into_iter()
        };
        let settled = registered.into_iter().map(|waiting| {
            let (waiting, first) = match waiting {
                Ok(waiting) => (waiting, answers.next().unwrap_or_else(missing_answer)),
                Err(full) => (None, Err(full)),
            };
            async move {
                match waiting {
                    Some(waiting) => waiting.answer(first).await,
                    None => first,
                }
            }
        });
        join_all(settled).await
    }
}

/// Splits the answer to a command with `count` items into one answer per item. A rejection or an
/// error of the whole command is repeated for each item.
pub(crate) fn answer_per_item(answer: Answer, count: usize) -> Vec<Answer> {
    match answer {
        Ok(Ok(Reply::Each(results))) if results.len() == count => {
            results.into_iter().map(Ok).collect()
        }
        Ok(Ok(other)) => {
            tracing::error!(
                ?other,
                count,
                "the ledger answered something else than it was asked"
            );
            (0..count).map(|_| missing_answer()).collect()
        }
        Ok(Err(rejection)) => (0..count).map(|_| Ok(Err(rejection.clone()))).collect(),
        Err(error) => (0..count).map(|_| Err(error.clone())).collect(),
    }
}

fn missing_answer() -> Answer {
    Err(CallError::unknown("an answer is missing"))
}

/// One acquire that may have to wait, from before it is proposed until its answer.
struct WaitingAcquire {
    commands: Arc<Commands>,
    actor: Actor,
    acquire: AcquireLease,
    registration: WaiterRegistration,
    began: MonoTime,
    give_up: MonoTime,
    /// An answer of the ledger has said that the waiter is queued.
    queued: bool,
    /// The result that the metrics record if the wait ends now.
    result: WaitResult,
    /// The waiter may be in the ledger's queue, so a drop withdraws it.
    needs_withdrawal: bool,
}

impl WaitingAcquire {
    /// Registers the caller for the answer to its acquire. Call this before the acquire is
    /// proposed: the answer may be applied before the proposer knows that the acquire was queued.
    fn register(
        node: &Node,
        actor: Actor,
        acquire: AcquireLease,
    ) -> Result<WaitingAcquire, CallError> {
        let commands = node.running.commands.clone();
        let node = &node.running.node;
        let wait = Duration::from_millis(acquire.wait.get());
        let began = node.env.clock.monotonic();
        Ok(WaitingAcquire {
            registration: node.replica.waiters.register(acquire.requester.slot())?,
            began,
            give_up: began + wait + node.config.call_timeout,
            queued: false,
            result: WaitResult::Abandoned,
            needs_withdrawal: true,
            commands,
            actor,
            acquire,
        })
    }

    /// The final answer. `first` is the ledger's answer to the acquire itself.
    async fn answer(mut self, first: Answer) -> Answer {
        let answer = self.wait_in_queue(first).await;
        self.result = match answer {
            Ok(Ok(_)) => WaitResult::Granted,
            Ok(Err(_)) => WaitResult::Refused,
            Err(_) => WaitResult::Abandoned,
        };
        answer
    }

    /// Repeats the request until an answer other than `Queued` comes.
    async fn wait_in_queue(&mut self, first: Answer) -> Answer {
        let commands = self.commands.clone();
        let node = &commands.node;
        let mut patience = Duration::from_millis(self.acquire.wait.get()) + ASK_AGAIN_AFTER;
        if let Requester::Implicit { ttl, .. } = &self.acquire.requester {
            patience = patience.min(Duration::from_millis(ttl.get()) / REPEATS_PER_TTL);
        }
        let mut answer = first;
        loop {
            let pause = match answer {
                Ok(Ok(Reply::Queued)) => patience,
                // An earlier answer said that the waiter is queued, so the wait goes on.
                Err(_) if self.queued => patience.min(PAUSE_AFTER_FAILURE),
                answered => {
                    // After `Unknown` the waiter may be in the queue, so it is withdrawn.
                    self.needs_withdrawal = matches!(answered, Err(CallError::Unknown { .. }));
                    return answered;
                }
            };
            self.queued = true;
            if let Some(answer) = self.next_answer(pause).await {
                self.needs_withdrawal = false;
                return answer;
            }
            // The waiter may be absent, a snapshot may have skipped its answer, or no node led. The
            // same request again returns the same answer, or its place in the queue.
            if node.is_closing() || node.env.clock.monotonic() >= self.give_up {
                return Err(CallError::unknown(
                    "no answer in time to an acquire that waits",
                ));
            }
            // The waiter is in the queue or has its lease, so from here on every failure is
            // Unknown.
            let registration = node.replica.waiters.register(self.acquire.requester.slot());
            self.registration =
                registration.map_err(|full| CallError::unknown(full.to_string()))?;
            let again = Command::AcquireLease(self.acquire.clone());
            answer = commands.propose(self.actor.clone(), again).await;
        }
    }

    /// Waits until this node applies the answer, for `patience` at most. `None`: the request must
    /// be repeated.
    async fn next_answer(&mut self, patience: Duration) -> Option<Answer> {
        let node = &self.commands.node;
        let mut closing = node.closing.subscribe();
        tokio::select! {
            biased;
            heard = &mut self.registration.heard => match heard {
                Ok(WaiterNews::Answer(Ok(Reply::Queued)) | WaiterNews::Skipped) | Err(_) => None,
                Ok(WaiterNews::Answer(answer)) => Some(Ok(answer)),
            },
            () = node.cut_off.notified() => Some(Err(CallError::unknown(NO_MAJORITY))),
            () = until_true(&mut closing) => None,
            () = node.env.clock.sleep(patience) => None,
        }
    }
}

/// Counts the wait, and takes the waiter out of the ledger's queue if its caller has gone away.
impl Drop for WaitingAcquire {
    fn drop(&mut self) {
        let node = &self.commands.node;
        if self.queued {
            let took = node.env.clock.monotonic().since(self.began);
            node.counters.count_wait(self.result, took);
        }
        // A stopping node sends its callers to another node. They find their place in the queue
        // there.
        if !self.needs_withdrawal || node.leaving.load(Ordering::Relaxed) {
            return;
        }
        let (session, seq) = self.acquire.requester.slot();
        let command = Command::WithdrawWaiter(WithdrawWaiter { session, seq });
        // If this fails, the waiter stays until its deadline, and a granted lease until its TTL or
        // its session ends.
        let commands = &self.commands;
        commands.propose_in_background(self.actor.clone(), command);
    }
}

impl Commands {
    /// Proposes a command without waiting for its answer, and ignores a failure. It is for commands
    /// that clean up after a client that is gone: if one fails, the waiter, lease or session ends
    /// at its deadline.
    pub fn propose_in_background(&self, actor: Actor, command: Command) {
        if let Ok(pending) = self.push(actor, command)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let node = self.node.clone();
            runtime.spawn(async move {
                if let Err(error) = pending.answer(&node.env, node.config.call_timeout).await {
                    tracing::debug!(%error, "not withdrawn; its deadline will end it");
                }
            });
        }
    }
}
