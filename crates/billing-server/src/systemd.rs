//! Reports the node's state to systemd, for a unit with `Type=notify`. Does nothing without
//! `NOTIFY_SOCKET`.

use std::convert::Infallible;
use std::time::Duration;

use sd_notify::NotifyState;

use crate::node::{Node, NodeStatus, Role};

const STATUS_EVERY: Duration = Duration::from_secs(1);

/// Tells systemd that the node is starting.
pub fn starting() {
    notify(&[NotifyState::Status("starting")]);
}

/// Tells systemd that the node is ready. The node has read its folder and listens; a new node has
/// also joined. This does not mean that there is a quorum: an operator starts the second node only
/// after the first one is ready.
pub fn ready(node: &Node) {
    let line = status_line(&node.status_without_hash());
    notify(&[NotifyState::Ready, NotifyState::Status(&line)]);
}

/// Tells systemd that the node is shutting down.
pub fn stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Keeps the line in `systemctl status` current.
pub async fn report_status(node: &Node) -> Infallible {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        std::future::pending::<()>().await;
    }
    let mut reported = String::new();
    loop {
        let line = status_line(&node.status_without_hash());
        if line != reported {
            notify(&[NotifyState::Status(&line)]);
            reported = line;
        }
        node.sleep(STATUS_EVERY).await;
    }
}

fn status_line(status: &NodeStatus<()>) -> String {
    let node = status.node;
    if let Some(snapshot) = status.receiving {
        let received = snapshot.received >> 20;
        let all = snapshot.bytes >> 20;
        return format!("node {node} receives a snapshot: {received} of {all} MiB");
    }
    if status.members.is_empty() {
        return format!("node {node} waits for the other nodes");
    }
    let leader = status.leader.as_ref().map(|leader| leader.node);
    match (status.role, leader) {
        (Role::Leader, Some(_)) => format!("node {node} is the leader"),
        (Role::Follower, Some(leader)) => format!("node {node} follows node {leader}"),
        (Role::Learner, Some(leader)) => {
            format!("node {node} follows node {leader}, without a vote")
        }
        (Role::Candidate | Role::Stopped, _) | (_, None) => format!("node {node} has no leader"),
    }
}

fn notify(states: &[NotifyState]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot report to systemd at NOTIFY_SOCKET");
    }
}
