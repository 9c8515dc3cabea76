//! Sends a follower's queued commands to the leader, many in one message, and its requests to
//! change the members, each by itself. A forwarded command is never forwarded again.

use std::collections::VecDeque;
use std::sync::Arc;

use billing_core::{Actor, Command};
use billing_env::within;
use billing_proto::raft::Payload;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::Semaphore;
use tonic::Status;

use super::membership::rules::{Change, ChangeAnswer};
use super::peers::Peers;
use super::proposals::{Answer, BatchReader, ProposalQueue, QueuedCommand, await_answers, refuse};
use super::proposer::all_free;
use super::raft_node::RaftNode;
use super::releases;
use crate::raft::bounds::{BATCH_COMMANDS_MAX, FORWARDS_IN_FLIGHT_MAX};
use crate::raft::codec::encode_commands;
use crate::raft::error::CallError;
use crate::raft::links::{Lane, PEER_MESSAGE_BYTES_MAX, body, never_sent, payload};
use crate::raft::runtime::spawn;
use crate::raft::types::BatchBytes;

/// Answers with more bytes than this are split into several messages. A single answer always fits.
const ANSWERS_BYTES_USUAL: usize = PEER_MESSAGE_BYTES_MAX / 8;

/// Forwards batches while another node leads. When this node stops, it forwards the queued commands
/// and returns after the last answer.
pub(crate) async fn run(peers: Arc<Peers>, mut batches: BatchReader) {
    let in_flight = Arc::new(Semaphore::new(FORWARDS_IN_FLIGHT_MAX));
    let mut closing = peers.node.closing.subscribe();
    loop {
        let Ok(place) = in_flight.clone().acquire_owned().await else {
            return;
        };
        let Some(batch) = batches.next_or_close(&mut closing).await else {
            drop(place);
            all_free(&in_flight, FORWARDS_IN_FLIGHT_MAX).await;
            return;
        };
        let peers = peers.clone();
        spawn(async move {
            send(&peers, batch).await;
            drop(place);
        });
    }
}

async fn send(peers: &Peers, batch: Vec<QueuedCommand>) {
    let node = &*peers.node;
    let Some((leader, peer)) = node.leader() else {
        refuse(batch, &node.no_leader());
        return;
    };
    if leader == node.config.node {
        refuse(
            batch,
            &CallError::not_applied("this node has just been elected"),
        );
        return;
    }
    let batch = releases::as_leader_understands(node, leader, batch);
    let mut commands = BatchBytes::for_commands(batch.len());
    for queued in &batch {
        commands.push(&queued.encoded);
    }
    let commands = Payload {
        body: encode_commands(&commands),
    };
    match call(peers, leader, &peer.raft, commands).await {
        Ok(answers) if answers.len() == batch.len() => {
            let mut answers = VecDeque::from(answers);
            for queued in batch {
                if let Some(answer) = answers.pop_front() {
                    queued.answer(answer);
                }
            }
        }
        Ok(answers) => refuse(
            batch,
            &CallError::unknown(format!("node {leader} gave {} answers", answers.len())),
        ),
        Err(error) => refuse(batch, &error),
    }
}

async fn call(
    peers: &Peers,
    leader: u64,
    address: &str,
    commands: Payload,
) -> Result<Vec<Answer>, CallError> {
    let node = &*peers.node;
    let not_sent = |status: Status| CallError::not_applied(status.message());
    let mut link = peers
        .links
        .to(leader, address, Lane::Calls)
        .map_err(not_sent)?;
    let request = link.request(commands);
    let answered = async {
        let mut parts = link.client.forward(request).await?.into_inner();
        let mut answers: Vec<Answer> = Vec::new();
        while let Some(part) = parts.message().await? {
            answers.extend(body::<Vec<Answer>>("answers", &part)?);
        }
        Ok(answers)
    };
    let answered: Result<_, Status> = tokio::select! {
        biased;
        answered = answered => answered,
        () = node.env.clock.sleep(node.config.call_timeout) => {
            return Err(CallError::unknown(format!("node {leader} did not answer in time")));
        }
        () = replaced(node, leader) => {
            return Err(CallError::unknown(format!("node {leader} did not answer, and leads no more")));
        }
    };
    answered.map_err(|status| {
        if never_sent(&status) {
            CallError::not_applied(format!("the leader, node {leader}, cannot be reached"))
        } else {
            CallError::unknown(format!("node {leader}: {}", status.message()))
        }
    })
}

/// Resolves one heartbeat after another node than `leader` began to lead. Until then an answer of
/// the old leader may still arrive.
async fn replaced(node: &RaftNode, leader: u64) {
    let mut metrics = node.raft.server_metrics();
    while metrics
        .borrow_watched()
        .current_leader
        .is_none_or(|leads| leads == leader)
    {
        if metrics.changed().await.is_err() {
            return std::future::pending().await; // The node stops, and its callers have time-outs.
        }
    }
    node.env.clock.sleep(node.config.heartbeat).await;
}

/// Sends a request to change the members to the leader.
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
    let Some(answered) = within(&*node.env.clock, 2 * node.config.call_timeout, answered).await
    else {
        let why = format!("node {leader} did not answer in time: look at the members");
        return ChangeAnswer::Failed(CallError::unknown(why));
    };
    match answered {
        Ok(response) => body("word", response.get_ref())
            .unwrap_or_else(|status| ChangeAnswer::Failed(CallError::unknown(status.message()))),
        Err(status) if never_sent(&status) => {
            ChangeAnswer::Elsewhere(format!("the leader, node {leader}, cannot be reached"))
        }
        Err(status) => ChangeAnswer::Failed(CallError::unknown(format!(
            "node {leader}: {}: look at the members",
            status.message()
        ))),
    }
}

/// On the leader: proposes the commands that a follower sent, and returns the answers in their
/// order.
pub(crate) async fn serve(
    node: &RaftNode,
    proposals: &ProposalQueue,
    commands: Vec<(Actor, Command)>,
) -> Vec<Answer> {
    if commands.len() > BATCH_COMMANDS_MAX {
        let error = CallError::not_applied(format!(
            "{} commands at once, the bound is {BATCH_COMMANDS_MAX}",
            commands.len()
        ));
        return commands.iter().map(|_| Err(error.clone())).collect();
    }
    // All are queued before the first wait, so that they share a batch and keep their order.
    let pending: Vec<_> = commands
        .into_iter()
        .map(|(actor, command)| proposals.push(actor, command))
        .collect();
    await_answers(pending, &node.env, node.config.call_timeout).await
}

/// The answers as messages, in order. The answers to many claims of a thousand invoices each would
/// not fit into one.
pub(crate) fn in_parts(answers: &[Answer]) -> Result<Vec<Payload>, Status> {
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

    #[test]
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
