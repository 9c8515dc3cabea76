//! BeginCharge, RenewLease and SettleCharge are each sent twice to two nodes, at once or seconds
//! apart, while the leader changes. One attempt is begun, one charge is recorded, and both copies
//! get the same answer. Copies that arrive after the end change nothing.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, v1};
use billing_core::AuditEvent;
use billing_proto::v1::{
    charge_service_client::ChargeServiceClient,
    lease_service_client::LeaseServiceClient,
    settle_charge_request::{Charged, Outcome},
};
use tonic::Status;
use tonic::transport::Channel;

use super::raw;
use super::steps::{all_but, bill, finish_run, insist, pick, transfer_leadership};
use crate::machines::caller::terms;
use crate::properties::broken;
use crate::world::World;

const TTL: Duration = Duration::from_secs(120);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    world.wait_for_leader(&world.node_ids())?;
    for round in 1..=4 {
        one_invoice(world, &format!("hand-{round}"))?;
    }
    finish_run(world)
}

fn one_invoice(world: &mut World, invoice: &str) -> Result<()> {
    let bill = bill(invoice, "hand", 7);
    let id = invoice.to_owned();
    let what = "submit an invoice and take its lease";
    let token = insist(world, what, async move |client| {
        client.submit_invoices([bill.clone()], |_| {}).await?;
        let options = AcquireOptions::default().ttl(TTL);
        let guard = client.acquire(&id, "hand", options).await?;
        let token = guard.token().0;
        std::mem::forget(guard); // The lease is used only by the copies below.
        Ok(token)
    })?;
    let begin = v1::BeginChargeRequest {
        invoice_id: invoice.to_owned(),
        token,
        terms: Some(terms()),
    };
    let begun = twice(world, invoice, "begin", begin.clone(), send_begin)?;
    let renew = v1::RenewLeaseRequest {
        invoice_id: invoice.to_owned(),
        token,
        ttl_ms: u64::try_from(TTL.as_millis())?,
    };
    twice(world, invoice, "renew", renew, send_renew)?;
    let settle = v1::SettleChargeRequest {
        invoice_id: invoice.to_owned(),
        token,
        idempotency_key: begun,
        outcome: Some(Outcome::Charged(Charged {
            reference: format!("paid-{invoice}"),
            ..Default::default()
        })),
    };
    for when in ["settle", "settle when all is over"] {
        twice(world, invoice, when, settle.clone(), send_settle)?;
    }
    world.check_properties()?;
    let times = |is: fn(&AuditEvent) -> bool| {
        world
            .records()
            .iter()
            .filter(|seen| seen.is_of(invoice))
            .filter(|seen| is(&seen.record.what))
            .count()
    };
    let begun = times(|what| matches!(what, AuditEvent::Begun));
    let charged = times(|what| matches!(what, AuditEvent::Charged { .. }));
    let paid = times(|what| matches!(what, AuditEvent::Paid));
    if (begun, charged, paid) != (1, 1, 1) {
        let what = format!("after two copies: begun {begun}, charged {charged}, paid {paid} times");
        return Err(broken("same_request_same_answer", Some(invoice), what));
    }
    // A late copy of the begin is refused, because the invoice is paid.
    let first = pick(world, &[1, 2, 3])?;
    let nodes = world.settings.nodes;
    let late = world.run_as_operator("send a late copy", async move |client| {
        let send = async |channel| send_begin(channel, begin.clone()).await;
        raw::insist(client.env(), nodes, first, send).await
    })?;
    ensure!(late.is_err(), "begun again: {late:?}");
    Ok(())
}

/// Returns the idempotency key.
async fn send_begin(channel: Channel, request: v1::BeginChargeRequest) -> Result<String, Status> {
    let answer = ChargeServiceClient::new(channel)
        .begin_charge(request)
        .await?;
    let attempt = answer.into_inner().attempt.unwrap_or_default();
    Ok(attempt.idempotency_key)
}

/// Returns the token.
async fn send_renew(channel: Channel, request: v1::RenewLeaseRequest) -> Result<u64, Status> {
    let answer = LeaseServiceClient::new(channel)
        .renew_lease(request)
        .await?;
    Ok(answer.into_inner().lease.unwrap_or_default().token)
}

async fn send_settle(channel: Channel, request: v1::SettleChargeRequest) -> Result<(), Status> {
    let mut charges = ChargeServiceClient::new(channel);
    charges.settle_charge(request).await.map(drop)
}

/// Sends two copies to two nodes. Returns their common answer.
fn twice<Q, T>(
    world: &mut World,
    invoice: &str,
    what: &'static str,
    request: Q,
    send: impl AsyncFn(Channel, Q) -> Result<T, Status> + Copy + Send + 'static,
) -> Result<T>
where
    Q: Clone + Send + 'static,
    T: PartialEq + Debug + Send + 'static,
{
    let first = pick(world, &[1, 2, 3])?;
    let second = pick(world, &all_but(world, &[first]))?;
    let gap = match world.random.below(3) {
        0 => Duration::ZERO,
        1 => world.random.between_ms(1, 50),
        _ => world.random.between_ms(50, 5_000),
    };
    if world.random.below(3) == 0 {
        transfer_leadership(world)?;
    }
    world.note(format_args!(
        "{what} {invoice} at nodes {first} and, {gap:?} later, {second}"
    ));
    let nodes = world.settings.nodes;
    let copy = |node: u64, after: Duration| {
        let request = request.clone();
        world.start_as_operator(async move |client| {
            client.env().clock.sleep(after).await;
            let send = async |channel| send(channel, request.clone()).await;
            raw::insist(client.env(), nodes, node, send).await
        })
    };
    let one = copy(first, Duration::ZERO)?;
    let other = copy(second, gap)?;
    match (world.done(what, one)?, world.done(what, other)?) {
        (Ok(one), Ok(other)) if one == other => Ok(one),
        heard => {
            let what = format!("{what}: the copies heard {heard:?}");
            Err(broken("same_request_same_answer", Some(invoice), what))
        }
    }
}
