//! Sends a follower's queued commands to the leader, many in one message, and its requests to
//! change the members, each by itself. A forwarded command is never forwarded again.

use std::pin::pin;
use std::sync::Arc;

use billing_core::{Actor, Command};
use billing_proto::raft::Payload;
use tokio::sync::{Mutex, Semaphore};
use tonic::Status;

use super::proposals::{Answer, BatchReader, ProposalQueue, QueuedCommand, await_answers, refuse};
use super::proposer::until_all_permits_free;
use super::relay::Relay;
use super::token_check::TokenCheck;
use crate::node::membership::rules::{Change, ChangeAnswer};
use crate::node::peers::Peers;
use crate::node::raft_node::RaftNode;
use crate::node::upgrade::releases;
use crate::raft::bounds::{BATCH_COMMANDS_MAX, FORWARDS_IN_FLIGHT_MAX};
use crate::raft::codec::encode_commands;
use crate::raft::error::CallError;
use crate::raft::links::{Lane, PEER_MESSAGE_BYTES_MAX, body, is_unreachable, never_sent, payload};
use crate::raft::runtime::spawn;
use crate::raft::succession::Succession;
use crate::raft::types::BatchBytes;

/// Answers with more bytes than this are split into several messages. A single answer always fits.
const ANSWERS_BYTES_USUAL: usize = PEER_MESSAGE_BYTES_MAX / 8;

/// Forwards batches while another node leads. When this node stops, it forwards the queued commands
/// and returns after the last answer.
pub(crate) async fn run(peers: Arc<Peers>, succession: Succession, mut batches: BatchReader) {
    let in_flight = Arc::new(Semaphore::new(FORWARDS_IN_FLIGHT_MAX));
    let mut closing = peers.node.closing.subscribe();
    let forwarder = Arc::new(Forwarder {
        peers,
        succession,
        relay: Mutex::default(),
    });
    loop {
        let Ok(permit) = in_flight.clone().acquire_owned().await else {
            return;
        };
        let Some(batch) = batches.next_or_close(&mut closing).await else {
            drop(permit);
            until_all_permits_free(&in_flight, FORWARDS_IN_FLIGHT_MAX).await;
            return;
        };
        let forwarder = forwarder.clone();
        spawn(async move {
            forwarder.send(batch).await;
            drop(permit);
        });
    }
}

struct Forwarder {
    peers: Arc<Peers>,
    succession: Succession,
    /// The stream that was opened last, and the node at its other end.
    relay: Mutex<Option<(u64, Arc<Relay>)>>,
}

impl Forwarder {
    async fn send(&self, batch: Vec<QueuedCommand>) {
        let node = &*self.peers.node;
        let Some((leader, peer)) = node.leader() else {
            return refuse(batch, &node.no_leader());
        };
        if leader == node.config.node {
            let elected = CallError::not_applied("this node has just been elected");
            return refuse(batch, &elected);
        }
        let batch = releases::as_leader_understands(node, leader, batch);
        if batch.is_empty() {
            return;
        }
        match self.call(leader, &peer.raft, &batch).await {
            Ok(answers) if answers.len() == batch.len() => {
                for (queued, answer) in batch.into_iter().zip(answers) {
                    queued.answer(answer);
                }
            }
            Ok(answers) => refuse(
                batch,
                &CallError::unknown(format!("node {leader} gave {} answers", answers.len())),
            ),
            Err(error) => refuse(batch, &node.with_cause(error)),
        }
    }

    async fn call(
        &self,
        leader: u64,
        address: &str,
        batch: &[QueuedCommand],
    ) -> Result<Vec<Answer>, CallError> {
        let mut commands = BatchBytes::for_commands(batch.len());
        for queued in batch {
            commands.push(&queued.encoded);
        }
        let commands = Payload {
            body: encode_commands(&commands),
        };
        let checks: Vec<_> = batch.iter().map(|queued| queued.check).collect();
        let checks = payload("token checks", &checks)
            .map_err(|status| CallError::not_applied(status.message()))?;
        let mut given_up = pin!(self.given_up(leader));
        let relay = tokio::select! {
            biased;
            relay = self.relay_to(leader, address) => relay.map_err(|status| not_opened(leader, &status))?,
            why = &mut given_up => return Err(CallError::not_applied(why)),
        };
        tokio::select! {
            biased;
            answered = relay.call(batch.len(), commands, checks) => answered,
            why = given_up => Err(CallError::unknown(why)),
        }
    }

    /// The open stream to `leader`, or a new one.
    async fn relay_to(&self, leader: u64, address: &str) -> Result<Arc<Relay>, Status> {
        let mut last = self.relay.lock().await;
        if let Some((to, relay)) = &*last
            && *to == leader
            && !relay.has_ended()
        {
            return Ok(relay.clone());
        }
        let link = self.peers.links.to(leader, address, Lane::Calls)?;
        let relay = Arc::new(Relay::open(link).await?);
        *last = Some((leader, relay.clone()));
        Ok(relay)
    }

    /// Resolves with the reason when no answer of `leader` is to be expected any more.
    async fn given_up(&self, leader: u64) -> String {
        let node = &*self.peers.node;
        let replaced = self.replaced(leader);
        match node.within(node.config.call_timeout, replaced).await {
            Some(()) => format!("node {leader} did not answer, and leads no more"),
            None => format!("node {leader} did not answer in time"),
        }
    }

    /// Resolves when another node than `leader` leads. If the old leader was not silent, its answer
    /// may still arrive, and gets one more heartbeat interval.
    async fn replaced(&self, leader: u64) {
        let node = &*self.peers.node;
        let mut role = node.role_changes();
        let vote = node.vote();
        while node.leader_id().is_none_or(|leads| leads == leader) {
            if role.changed().await.is_err() {
                return std::future::pending().await; // The node stops, and its callers have time-outs.
            }
        }
        if !self.succession.ended_in_silence(vote) {
            node.env.clock.sleep(node.config.heartbeat).await;
        }
    }
}

/// The error for commands that this node could not begin to send.
fn not_opened(leader: u64, status: &Status) -> CallError {
    CallError::not_applied(why_not_sent(leader, status))
}

fn why_not_sent(leader: u64, status: &Status) -> String {
    if is_unreachable(status) {
        format!("the leader, node {leader}, cannot be reached")
    } else {
        format!("the leader, node {leader}: {}", status.message())
    }
}

/// Sends a change of the members or of the leadership to the leader, and returns its answer.
/// `Elsewhere`: no leader is known or reached, so the caller may try again.
pub(crate) async fn change(peers: &Peers, change: &Change) -> ChangeAnswer {
    let node = &*peers.node;
    let Some((leader, peer)) = node.leader() else {
        return ChangeAnswer::Elsewhere(node.why_no_leader());
    };
    let not_sent = |status: Status| ChangeAnswer::Failed(CallError::not_applied(status.message()));
    let mut link = match peers.links.to(leader, &peer.raft, Lane::Calls) {
        Ok(link) => link,
        Err(status) => return not_sent(status),
    };
    let request = match payload("change", change) {
        Ok(change) => link.request(change),
        Err(status) => return not_sent(status),
    };
    // The leader answers within one call time-out. This longer one is for a leader that is gone.
    let answered = link.client.change_membership(request);
    let Some(answered) = node.within(2 * node.config.call_timeout, answered).await else {
        let why = format!("node {leader} did not answer in time: look at the members");
        return ChangeAnswer::Failed(CallError::unknown(why));
    };
    match answered {
        Ok(response) => body("word", response.get_ref())
            .unwrap_or_else(|status| ChangeAnswer::Failed(CallError::unknown(status.message()))),
        Err(status) if never_sent(&status) => {
            ChangeAnswer::Elsewhere(why_not_sent(leader, &status))
        }
        Err(status) => ChangeAnswer::Failed(CallError::unknown(format!(
            "node {leader}: {}: look at the members",
            status.message()
        ))),
    }
}

/// On the leader: proposes the commands that a follower sent, and returns messages with the answers
/// in their order. A command whose token check fails is answered with `NotApplied`. So are all
/// commands if they are more than fit into a batch.
pub(crate) async fn serve(
    node: &RaftNode,
    proposals: &ProposalQueue,
    commands: &Payload,
    checks: &Payload,
) -> Result<Vec<Payload>, Status> {
    let commands: Vec<(Actor, Command)> = body("commands", commands)?;
    let checks: Vec<Option<TokenCheck>> = body("token checks", checks)?;
    if commands.len() > BATCH_COMMANDS_MAX {
        let error = CallError::not_applied(format!(
            "{} commands at once, the bound is {BATCH_COMMANDS_MAX}",
            commands.len()
        ));
        return in_parts(&vec![Err(error); commands.len()]);
    }
    // All are queued before the first wait, so that they share a batch and keep their order.
    let pending: Vec<_> = commands
        .into_iter()
        .zip(checks.into_iter().chain(std::iter::repeat(None)))
        .map(|((actor, command), check)| match check {
            Some(check) if !check.passes(&node.replica.state().ledger, &command) => Err(
                CallError::not_applied("the fencing token did not pass the check"),
            ),
            Some(_) | None => proposals.push(actor, command),
        })
        .collect();
    in_parts(&await_answers(pending, &node.env, node.config.call_timeout).await)
}

/// The answers as messages, in order. The answers to many claims of a thousand invoices each would
/// not fit into one.
fn in_parts(answers: &[Answer]) -> Result<Vec<Payload>, Status> {
    let whole = payload("answers", &answers)?;
    if whole.body.len() <= ANSWERS_BYTES_USUAL || answers.len() <= 1 {
        return Ok(vec![whole]);
    }
    let (first, second) = answers.split_at(answers.len() / 2);
    let mut parts = in_parts(first)?;
    parts.extend(in_parts(second)?);
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::links::NotConnected;

    #[test]
    fn a_refusal_by_the_leader_is_not_called_a_network_fault() {
        let refused = why_not_sent(2, &Status::unauthenticated("this port needs TLS"));
        assert_eq!(refused, "the leader, node 2: this port needs TLS");
        let closed = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let closed = Status::from_error(Box::new(NotConnected::from(closed)));
        let closed = why_not_sent(2, &closed);
        assert_eq!(closed, "the leader, node 2, cannot be reached");
    }

    #[test]
    #[ignore = "long"]
    fn large_answers_arrive_in_several_messages_and_in_order() {
        let answers: Vec<Answer> = (0..20)
            .map(|nth| Err(CallError::unknown(nth.to_string().repeat(500_000))))
            .collect();
        let parts = in_parts(&answers).expect("they are encoded");
        assert!(parts.len() > 1);
        let mut back = Vec::new();
        for part in parts {
            assert!(part.body.len() < PEER_MESSAGE_BYTES_MAX / 2);
            back.extend(body::<Vec<Answer>>("answers", &part).expect("they are read back"));
        }
        assert_eq!(format!("{back:?}"), format!("{answers:?}"));
        assert_eq!(in_parts(&[]).expect("nothing is encoded").len(), 1);
    }
}
