//! The answer to a ClaimInvoices is lost, and the client repeats it with the same session and `seq`
//! at another node, up to 90 s later. Or the network delays the first copy. More invoices are due
//! than the claim asks for. Both copies return the same leases, except for those that have ended,
//! and nothing is granted for the repetition.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use billing_client::{Rejection, v1};
use billing_core::SessionId;
use billing_env::RandomSource as _;
use billing_proto::v1::invoice_service_client::InvoiceServiceClient;
use tonic::Status;
use tonic::transport::Channel;

use super::raw;
use super::steps::{
    all_but, bill, finish_run, insist, pick, release, submit_bills, transfer_leadership,
};
use crate::machines::{OPERATOR, node_name};
use crate::properties::broken;
use crate::world::World;

const ROUNDS: u64 = 5;
/// Longer than a round.
const TTL_MS: u64 = 300_000;

/// When the second copy arrives.
#[derive(Debug, Clone, Copy)]
enum SecondArrival {
    AtOnce,
    /// The first copy is answered before the second one is sent.
    Later(Duration),
    /// The network delays the first copy for this time, and the second one is sent meanwhile.
    Overtakes(Duration),
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    world.wait_for_leader(&world.node_ids())?;
    for round in 1..=ROUNDS {
        one_claim(world, round)?;
    }
    finish_run(world)
}

fn one_claim(world: &mut World, round: u64) -> Result<()> {
    let max = 1 + world.random.below(4);
    // More than both copies together could get.
    let due = (1..=2 * max + 1).map(|number| bill(&format!("due-{round}-{number}"), "ana", 500));
    submit_bills(world, due.collect())?;
    let session = SessionId::new(world.random.id());
    let open = v1::OpenSessionRequest {
        session_id: session.as_bytes().to_vec(),
        holder: format!("claims-{round}"),
        ttl_ms: TTL_MS,
    };
    raw::open_session(world, world.node_ids(), open)?;
    world.record.one_request(session, max);
    let request = v1::ClaimInvoicesRequest {
        session_id: session.as_bytes().to_vec(),
        seq: 1,
        done_below: 0,
        max: u32::try_from(max)?,
    };
    let first = pick(world, &world.node_ids())?;
    let second = pick(world, &all_but(world, &[first]))?;
    let gap = match world.random.below(4) {
        0 => SecondArrival::AtOnce,
        1 => SecondArrival::Later(world.random.between_ms(1, 3_000)),
        2 => SecondArrival::Later(world.random.between_ms(3_000, 90_000)),
        _ => SecondArrival::Overtakes(world.random.between_ms(50, 6_000)),
    };
    world.note(format_args!(
        "{session} claims {max} twice, at nodes {first} and {second}, {gap:?}"
    ));
    let send = |world: &World, node: u64| {
        let request = request.clone();
        let nodes = world.settings.nodes;
        world.start_as_operator(async move |client| {
            let send = async |channel| claim(channel, request.clone()).await;
            raw::insist(client.env(), nodes, node, send).await
        })
    };
    let (early, late, ended) = match gap {
        SecondArrival::AtOnce => {
            let early = send(world, first)?;
            let late = send(world, second)?;
            let early = world.done("answer the first copy", early)?;
            (early, world.done("answer the second copy", late)?, None)
        }
        SecondArrival::Later(later) => {
            let early = send(world, first)?;
            let early = world.done("answer the first copy", early)?;
            let ended = match (&early, world.random.below(2)) {
                (Ok(leases), 0) => leases.first_key_value().map(|(id, t)| (id.clone(), *t)),
                _ => None,
            };
            if let Some((invoice, token)) = &ended {
                release(world, invoice, *token)?;
            }
            if world.random.below(2) == 0 {
                // The next leader must know the answer.
                transfer_leadership(world)?;
            }
            world.run_for(later)?;
            let late = send(world, second)?;
            (early, world.done("answer the second copy", late)?, ended)
        }
        SecondArrival::Overtakes(held) => {
            let name = node_name(first);
            world.network().hold(OPERATOR, name.as_str());
            let early = send(world, first)?;
            let late = send(world, second)?;
            world.run_for(held)?;
            world.network().release(OPERATOR, name.as_str());
            let early = world.done("answer the first copy", early)?;
            (early, world.done("answer the second copy", late)?, None)
        }
    };
    world.note(format_args!("one copy heard {early:?}, the other {late:?}"));
    let mut expected = early.clone();
    if let (Ok(leases), Some((invoice, _))) = (&mut expected, &ended) {
        leases.remove(invoice);
    }
    compare(&expected, &late)?;
    insist(world, "close a session", async move |client| {
        client.close_session(session).await.map(drop)
    })
}

/// The leases by invoice.
type ClaimAnswer = Result<BTreeMap<String, u64>, Rejection>;

async fn claim(
    channel: Channel,
    request: v1::ClaimInvoicesRequest,
) -> Result<BTreeMap<String, u64>, Status> {
    let answer = InvoiceServiceClient::new(channel)
        .claim_invoices(request)
        .await?;
    let claimed = answer.into_inner().claimed.into_iter();
    Ok(claimed
        .filter_map(|claimed| claimed.lease)
        .map(|lease| (lease.invoice_id, lease.token))
        .collect())
}

fn compare(early: &ClaimAnswer, late: &ClaimAnswer) -> Result<()> {
    let leases = early.as_ref().ok().context("a claim was refused")?;
    if early == late {
        return Ok(());
    }
    let invoice = leases.keys().next().map(String::as_str);
    let what = format!("the second copy of a claim should get {early:?}, but got {late:?}");
    Err(broken("same_request_same_answer", invoice, what))
}
