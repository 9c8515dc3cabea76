//! The same AcquireLease is sent twice to two nodes, at once or up to 90 s apart, while others want
//! the lease and the leader changes. Both copies get the same grant or refusal, or one is told that
//! the lease has ended; there is never a second grant. A late copy of a request that was withdrawn
//! is refused.

use std::time::Duration;

use anyhow::Result;
use billing_client::Client;
use billing_core::{AuditEvent, RequestId, SessionId};
use billing_env::RandomSource as _;
use billing_proto::v1::{self, lease_service_client::LeaseServiceClient};

use super::raw::{self, Answer};
use super::steps::{all_but, finish_run, pick, transfer_leadership};
use crate::machines::node::NodeSettings;
use crate::machines::{OPERATOR, node_name};
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const PATIENCE: Duration = Duration::from_secs(150);
/// A copy waits this long for its answer before it is sent again.
const COPY_PATIENCE: Duration = Duration::from_secs(100);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        callers: 2,
        locks: 3,
        node: NodeSettings {
            snapshot_every: 40 + random.below(200),
            log_kept: 10 + random.below(40),
        },
        ..WorldSettings::default()
    }
}

/// When the second copy arrives.
#[derive(Debug, Clone, Copy)]
enum SecondArrival {
    AtOnce,
    Later(Duration),
    /// Sent at once, and delayed by the network.
    Held(Duration),
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let all = world.node_ids();
    world.wait_for_leader(&all)?;
    for round in 0..8 {
        let withdrawn = world.random.below(3) == 0;
        let first = pick(world, &all)?;
        let second = pick(world, &all_but(world, &[first]))?;
        let (request, session) = request(world, first, round)?;
        let invoice = request.invoice_id.clone();
        let wrong = if withdrawn {
            withdraw_then_copy(world, [first, second], request, session)?
        } else {
            twice(world, [first, second], request, session)?
        };
        if let Some(what) = wrong {
            return Err(broken("same_request_same_answer", Some(&invoice), what));
        }
        if world.random.below(4) == 0 {
            // The next leader must know the answer.
            transfer_leadership(world)?;
        }
    }
    finish_run(world)
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Builds a request with a session of its own or without one, on an id that the callers also want
/// or on a free one.
fn request(
    world: &mut World,
    through: u64,
    round: u64,
) -> Result<(v1::AcquireLeaseRequest, SessionId)> {
    let invoice_id = match world.random.below(2) {
        0 => format!("lock-{}", 1 + world.random.below(world.settings.locks)),
        _ => format!("quiet-{round}"),
    };
    let wait_ms = match world.random.below(2) {
        0 => 0,
        _ => ms(world.random.between_ms(500, 8_000)),
    };
    // Some leases have ended when the late copy arrives.
    let ttl_ms = match world.random.below(3) {
        0 => ms(world.random.between_ms(150_000, 250_000)),
        _ => ms(world.random.between_ms(1_000, 10_000)),
    };
    let id = world.random.id();
    let plain = v1::AcquireLeaseRequest {
        invoice_id,
        holder: format!("plain-{round}"),
        ttl_ms,
        request_id: id.to_vec(),
        wait_ms,
        ..Default::default()
    };
    let session = RequestId::new(id).session();
    // The session makes a single request, so it may get a single grant.
    world.record.one_request(session, 1);
    if world.random.below(2) == 0 {
        return Ok((plain, session));
    }
    let open = v1::OpenSessionRequest {
        session_id: id.to_vec(),
        holder: plain.holder.clone(),
        ttl_ms: 300_000,
    };
    raw::open_session(world, vec![through], open)?;
    let of_session = v1::AcquireLeaseRequest {
        session_id: id.to_vec(),
        seq: 1,
        done_below: 0,
        request_id: Vec::new(),
        ..plain
    };
    Ok((of_session, session))
}

fn gap(world: &World) -> SecondArrival {
    match world.random.below(4) {
        0 => SecondArrival::AtOnce,
        1 => SecondArrival::Later(world.random.between_ms(1, 3_000)),
        2 => SecondArrival::Later(world.random.between_ms(3_000, 90_000)),
        _ => SecondArrival::Held(world.random.between_ms(50, 6_000)),
    }
}

/// Sends one copy, and sends it again when it gets no answer.
async fn answered(
    client: Client,
    node: u64,
    nodes: u64,
    request: v1::AcquireLeaseRequest,
) -> Answer {
    let env = client.env();
    let copy = request.clone();
    let send = async |channel| raw::acquire(channel, copy).await;
    match raw::once(env, node, COPY_PATIENCE, send).await {
        Some(answer) => answer.into(),
        None => raw::insist_on_lease(env, nodes, node, request).await,
    }
}

/// Sends the request to both nodes. Returns an error text if their answers break a promise.
fn twice(
    world: &mut World,
    [first, second]: [u64; 2],
    request: v1::AcquireLeaseRequest,
    session: SessionId,
) -> Result<Option<String>> {
    let gap = gap(world);
    let count = world.settings.nodes;
    let invoice = request.invoice_id.clone();
    world.note(format_args!(
        "{invoice} is asked for twice by {session}, at nodes {first} and {second}, {gap:?}"
    ));
    let (held, later) = match gap {
        SecondArrival::AtOnce => (None, Duration::ZERO),
        SecondArrival::Later(later) => (None, later),
        SecondArrival::Held(held) => (Some(held), Duration::ZERO),
    };
    if held.is_some() {
        world.network().hold(OPERATOR, node_name(second));
    }
    let other = request.clone();
    let late = world.start_as_operator(async move |client| {
        client.env().clock.sleep(later).await;
        answered(client, second, count, other).await
    })?;
    let early = world.start_as_operator(move |client| answered(client, first, count, request))?;
    if let Some(held) = held {
        world.run_for(held)?;
        world.network().release(OPERATOR, node_name(second));
    }
    let heard = world.done_within(PATIENCE, "the first copy is answered", early)?;
    let heard_late = world.done_within(PATIENCE, "the second copy is answered", late)?;
    world.note(format_args!(
        "one copy heard {heard:?}, the other {heard_late:?}"
    ));
    Ok(match (&heard, &heard_late) {
        // The second copy may be told that the lease has ended only if that is true.
        (Answer::Granted(_), Answer::Over(_)) => holds(world, &invoice, &session)?.then(|| {
            format!("one copy got {heard:?}; the other was told that the lease has ended: {heard_late:?}")
        }),
        (Answer::Over(_), _) | (_, Answer::Over(_)) => None,
        (one, other) => (one != other)
            .then(|| format!("the copies got different answers: {heard:?}, {heard_late:?}")),
    })
}

/// Whether the session holds the lease, according to the audit log.
fn holds(world: &mut World, invoice: &str, session: &SessionId) -> Result<bool> {
    world.check_properties()?;
    let lease = world
        .replay()
        .invoice(invoice)
        .and_then(|known| known.lease);
    Ok(lease.is_some_and(|lease| lease.session == *session))
}

/// Withdraws an acquire at the first node through the second one, and sends a copy of it
/// afterwards. Returns an error text if the copy gets a lease or the answers differ.
fn withdraw_then_copy(
    world: &mut World,
    [first, second]: [u64; 2],
    request: v1::AcquireLeaseRequest,
    session: SessionId,
) -> Result<Option<String>> {
    let held = world.random.below(2) == 0;
    let gap = world.random.between_ms(0, 4_000);
    let count = world.settings.nodes;
    let invoice = request.invoice_id.clone();
    world.note(format_args!(
        "{invoice} is asked for by {session} at node {first}, withdrawn at node {second}; copy held: {held}"
    ));
    // In half of the runs the withdrawal arrives before the request.
    if held {
        world.network().hold(OPERATOR, node_name(first));
    }
    let copy = request.clone();
    drop(world.start_as_operator(async move |client| {
        let send = async |channel| raw::acquire(channel, copy).await;
        raw::once(client.env(), first, COPY_PATIENCE, send).await
    })?);
    world.run_for(gap)?;
    let release = v1::ReleaseLeaseRequest {
        session_id: session.as_bytes().to_vec(),
        seq: 1,
        ..Default::default()
    };
    world.run_as_operator("withdraw the request", async move |client| {
        let env = client.env();
        let mut node = second;
        let send = async |channel| {
            let mut leases = LeaseServiceClient::new(channel);
            leases.release_lease(release.clone()).await
        };
        while !matches!(
            raw::once(env, node, Duration::from_secs(3), &send).await,
            Some(Ok(_))
        ) {
            env.clock.sleep(Duration::from_millis(200)).await;
            node = node % count + 1;
        }
    })?;
    let withdrawn_at = world.elapsed();
    if held {
        world.network().release(OPERATOR, node_name(first));
    }
    world.run_between_ms(0, 2_000)?;
    let late = world.run_as_operator("send a late copy", async move |client| {
        raw::insist_on_lease(client.env(), count, first, request).await
    })?;
    world.note(format_args!("the late copy heard {late:?}"));
    if matches!(late, Answer::Granted(_)) {
        let what = format!("the request was withdrawn, but its late copy got {late:?}");
        return Ok(Some(what));
    }
    world.check_properties()?;
    let granted_after = world.records().iter().any(|seen| {
        let own =
            matches!(&seen.record.what, AuditEvent::Acquired { session: of, .. } if *of == session);
        own && seen.not_before > withdrawn_at
    });
    let wrong = granted_after || holds(world, &invoice, &session)?;
    Ok(wrong.then(|| "granted after it was withdrawn".to_owned()))
}
