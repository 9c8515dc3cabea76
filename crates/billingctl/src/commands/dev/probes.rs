//! Asks the processes of `billingctl dev` whether they are ready.

use std::time::Duration;

use billing_client::Client;
use billing_env::Env;
use billing_proto::v1;

use super::{
    http::{self, BAD_REQUEST, OK},
    ports::{Port, Ports},
};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Asks each endpoint in turn, and returns the status of the first that is the leader. A follower
/// may lag behind.
pub async fn leader_status(client: &Client) -> Option<v1::GetStatusResponse> {
    for endpoint in client.endpoints() {
        match client.status_of(&endpoint).await {
            Ok(status) if status.role() == v1::NodeRole::Leader => return Some(status),
            Ok(_) | Err(_) => {}
        }
    }
    None
}

/// Waits until all nodes have this ledger. So no worker charges the invoices of another cluster that
/// has taken a port, and no node misses the bootstrap.
pub async fn nodes_have_ledger(client: &Client, ledger_id: &str) {
    for endpoint in client.endpoints() {
        let has_ledger = |status: v1::GetStatusResponse| status.ledger_id == ledger_id;
        while !client.status_of(&endpoint).await.is_ok_and(has_ledger) {
            client.env().clock.sleep(POLL_INTERVAL).await;
        }
    }
}

/// Waits until all nodes are ready, whatever their settings: `/readyz` needs no token. A node with
/// TLS refuses the plain request, and counts as ready once it listens.
pub async fn nodes_serve(env: &Env, ports: &Ports) {
    for node in &ports.nodes {
        answers_with(env, node.web_ui, "/readyz", &[OK, BAD_REQUEST]).await;
    }
}

/// Returns the name of the ledger of nodes that are ready. None: the user's settings demand a
/// certificate or a token, which `billingctl dev` lacks.
pub async fn ledger_name(client: &Client, ports: &Ports) -> Option<String> {
    // The client would retry a node with TLS until its deadline.
    let port = ports.nodes.first()?.web_ui;
    let status = http::status(client.env(), port, "GET", "/readyz", "").await;
    if status.is_ok_and(|status| status == BAD_REQUEST) {
        return None;
    }
    Some(client.ledger(true).await.ok()?.ledger_name)
}

/// Waits until a GET of `path` returns 200.
pub async fn answers(env: &Env, port: Port, path: &str) {
    answers_with(env, port, path, &[OK]).await;
}

async fn answers_with(env: &Env, port: Port, path: &str, wanted: &[u16]) {
    let ask = || http::status(env, port, "GET", path, "");
    while !ask().await.is_ok_and(|status| wanted.contains(&status)) {
        env.clock.sleep(POLL_INTERVAL).await;
    }
}
