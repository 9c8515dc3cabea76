//! Single calls through the generated stubs to a chosen node, without the Rust client's retries:
//! like another client, or like a network that delivers a message twice.

use std::time::Duration;

use anyhow::Result;
use billing_client::Rejection;
use billing_env::{Env, RandomSource as _, within};
use billing_proto::Failure;
use billing_proto::v1::{self, lease_service_client::LeaseServiceClient};
use hyper_util::rt::TokioIo;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::machines::{CLIENT_PORT, node_name};
use crate::world::World;

const RETRY: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(20);

/// Creates a connection to a node. It connects on first use.
fn channel(env: &Env, node: u64) -> Result<Channel, Status> {
    let address = format!("{}:{CLIENT_PORT}", node_name(node));
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let net = env.net.clone();
    Ok(
        endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
            let connecting = net.connect(&address);
            async move { Ok::<_, std::io::Error>(TokioIo::new(connecting.await?)) }
        })),
    )
}

/// Calls `send` once, with a new connection to the node. Returns the answer or the ledger's
/// refusal. `None`: no answer came within `patience`, or the call failed in another way.
pub async fn once<T>(
    env: &Env,
    node: u64,
    patience: Duration,
    send: impl AsyncFnOnce(Channel) -> Result<T, Status>,
) -> Option<Result<T, Rejection>> {
    let channel = channel(env, node).ok()?;
    let answer = within(&*env.clock, patience, send(channel)).await?;
    match answer.map_err(Failure::from) {
        Ok(answer) => Some(Ok(answer)),
        Err(Failure::Rejected(rejection)) => Some(Err(rejection)),
        Err(Failure::NotApplied(_) | Failure::Unknown(_)) => None,
    }
}

/// Sends copies of a request to nodes 1 to `nodes` in turn, beginning with `first`, until the
/// ledger answers or refuses one.
pub async fn insist<T>(
    env: &Env,
    nodes: u64,
    first: u64,
    send: impl AsyncFn(Channel) -> Result<T, Status>,
) -> Result<T, Rejection> {
    let mut node = first;
    loop {
        if let Some(answer) = once(env, node, PATIENCE, &send).await {
            return answer;
        }
        env.clock.sleep(RETRY).await;
        node = node % nodes + 1;
    }
}

/// The answer to one copy of an AcquireLease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Granted(u64),
    /// Another holder has the lease.
    Held(String),
    /// The lease, the session or the request has ended.
    Over(String),
    Refused(String),
}

impl From<Result<u64, Rejection>> for Answer {
    fn from(answer: Result<u64, Rejection>) -> Answer {
        match answer {
            Ok(token) => Answer::Granted(token),
            Err(Rejection::HeldByOther { holder, .. }) => Answer::Held(holder.to_string()),
            Err(
                over @ (Rejection::LeaseEnded { .. }
                | Rejection::LeaseExpired { .. }
                | Rejection::SessionEnded { .. }
                | Rejection::SeqBelow { .. }),
            ) => Answer::Over(over.to_string()),
            Err(other) => Answer::Refused(other.to_string()),
        }
    }
}

/// Sends an AcquireLease, and returns the token.
pub async fn acquire(channel: Channel, request: v1::AcquireLeaseRequest) -> Result<u64, Status> {
    let answer = LeaseServiceClient::new(channel)
        .acquire_lease(request)
        .await?;
    let lease = answer.into_inner().lease;
    Ok(lease
        .ok_or_else(|| Status::unknown("no lease in it"))?
        .token)
}

/// Sends copies of an AcquireLease to the nodes in turn until one is answered.
pub async fn insist_on_lease(
    env: &Env,
    nodes: u64,
    first: u64,
    request: v1::AcquireLeaseRequest,
) -> Answer {
    let send = async |channel| acquire(channel, request.clone()).await;
    insist(env, nodes, first, send).await.into()
}

/// Builds an AcquireLease without a session. It has a random request id, so it can be repeated.
pub fn plain_request(
    world: &World,
    invoice: &str,
    ttl: Duration,
    wait: Duration,
) -> v1::AcquireLeaseRequest {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    v1::AcquireLeaseRequest {
        invoice_id: invoice.to_owned(),
        holder: "plain".to_owned(),
        ttl_ms: ms(ttl),
        request_id: world.random.id().to_vec(),
        wait_ms: ms(wait),
        ..Default::default()
    }
}

/// Opens a session from the operator's machine, and advances the simulation until it is open. Tries
/// `nodes` in turn, and retries after every error, even a refusal. Sends no keep-alives, so the
/// session expires after its TTL.
pub fn open_session(
    world: &mut World,
    nodes: Vec<u64>,
    request: v1::OpenSessionRequest,
) -> Result<()> {
    world.run_as_operator("open a session", async move |client| {
        for &node in nodes.iter().cycle() {
            if let Ok(channel) = channel(client.env(), node) {
                let mut leases = LeaseServiceClient::new(channel);
                if leases.open_session(request.clone()).await.is_ok() {
                    return;
                }
            }
            client.env().clock.sleep(RETRY).await;
        }
    })
}
