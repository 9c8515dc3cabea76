//! A backup is taken during a charge run, charges continue, and then every disk is lost. A new
//! cluster is restored from the backup, in some runs twice. Its tokens begin above all earlier
//! ones. No lease is granted before the longest TTL has passed. No charge begins before an operator
//! has compared the provider's books and called AllowCharges. At the end no invoice was charged
//! twice.

use std::io::Cursor;
use std::time::Duration;

use anyhow::{Context as _, Error, Result};
use billing_client::{AcquireOptions, Client, Failure, Terms};
use billing_core::{AttemptOutcome, AuditEvent, FencingToken, Ledger, WallTime};
use billing_proto::backup;
use billing_proto::restore::RestoreId;
use billing_server::address::Peer;
use billing_server::node::Consistency;
use billing_server::restore::Source;
use billing_store::sim::Image;

use super::steps::{
    bill, finish_run, insist, nothing_is_under_way, posts, submit, submit_again, submit_bills,
};
use crate::machines::node::peer;
use crate::machines::provider::Row;
use crate::profile::Provider;
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// Counted from the restore.
const GRANTS_AFTER: Duration = Duration::from_millis(billing_core::limits::TTL_MS_MAX);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 2,
        provider: comparable(random),
        ..WorldSettings::default()
    }
}

/// Draws a provider whose books can be compared with the ledger by idempotency key.
pub(super) fn comparable(random: &SeededRandom) -> Provider {
    random.one_of(&[Provider::Objects, Provider::StickyKeys, Provider::LooseKeys])
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    submit(world, 8)?;
    world.run_between_ms(0, 1_500)?;
    let file = insist(world, "take a backup", take_backup)?;
    let kept = backup_length(&file)?;
    world.note(format_args!("a backup holds {kept} records"));
    world.run_between_ms(200, 6_000)?;
    if world.random.below(2) == 0 {
        // These invoices are not in the backup.
        submit(world, 2)?;
        world.run_between_ms(0, 4_000)?;
    }
    let mut greatest = 0;
    for attempt in 0..=world.random.below(2) {
        lose_all(world)?;
        greatest = greatest.max(greatest_token(world));
        world.run_between_ms(0, 20_000)?;
        restore(world, &file, kept, u8::try_from(attempt)?)?;
        check_until_charges_allowed(world, greatest, submit_again)?;
    }
    world.note(format_args!("the run is finished"));
    finish_run(world)
}

/// Reads a backup as `billingctl` does.
pub(super) async fn take_backup(client: Client) -> Result<Vec<u8>, Failure> {
    let mut parts = client.backup().await?;
    let mut file = Vec::new();
    while let Some(part) = parts.next().await? {
        // Writes to memory.
        backup::write(&mut file, &part)
            .map_err(|error| Failure::Unknown(tonic::Status::internal(error.to_string())))?;
    }
    Ok(file)
}

/// Takes a backup as `billingctl cluster backup --dir` does. `None`: the nodes' clocks have dated
/// it in the future, so a restore would refuse it.
pub(super) async fn take_scheduled_backup(client: Client) -> Result<Option<Vec<u8>>, Failure> {
    let file = take_backup(client.clone()).await?;
    let now = WallTime(client.env().clock.wall_ms());
    // A damaged file stays, so that its restore fails the run.
    let is_ahead = backup::verify::<Ledger>(&mut Cursor::new(&file), |_| {})
        .is_ok_and(|(whole, ledger)| backup::check_clock(&whole, ledger.wall(), now).is_err());
    Ok((!is_ahead).then_some(file))
}

/// Verifies the backup, and returns its number of audit records.
pub(super) fn backup_length(file: &[u8]) -> Result<u64> {
    let (_, ledger) = backup::verify::<Ledger>(&mut Cursor::new(file), |_| {})?;
    Ok(ledger.audit_last_index())
}

/// The greatest fencing token in the audit log, or 0.
pub(super) fn greatest_token(world: &World) -> u64 {
    world
        .records()
        .iter()
        .map(|seen| seen.record.token.0)
        .max()
        .unwrap_or(0)
}

/// Crashes every node, and checks what must hold when all disks are lost.
pub(super) fn lose_all(world: &mut World) -> Result<()> {
    for id in world.node_ids() {
        world.crash(id)?;
    }
    world.all_lost()
}

/// Wipes each node's disk, and restarts the node in a new cluster that is restored from `file`.
/// Rewinds the checks to the backup's `kept` audit records. `attempt` gives each restore an id of
/// its own. Does not wait for a leader.
pub(super) fn restore(world: &mut World, file: &[u8], kept: u64, attempt: u8) -> Result<()> {
    world.restored_at(kept)?;
    let ids = world.node_ids();
    let peer = |&id: &u64| {
        let billing_server::raft::Peer { client, raft } = peer(id);
        Peer { id, client, raft }
    };
    let peers: Vec<Peer> = ids.iter().map(peer).collect();
    for id in ids {
        let host = world.hosts[&id].clone();
        host.disk.put_back(&Image::default());
        let file = file.to_vec();
        let peers = peers.clone();
        let env = host.machine.env();
        let restore_id = RestoreId([attempt; RestoreId::BYTES]);
        host.prepare(Box::new(move |disk| {
            Box::pin(async move {
                let source =
                    Source::read(Cursor::new(file), restore_id, &env).map_err(Error::msg)?;
                let made = disk.create(&source.identity(id, &peers, &env))?;
                source.fill(&made, id, &peers, &env).await?;
                Ok(())
            })
        }));
        world.run_between_ms(0, 2_000)?;
        world.restart(id);
        // The new disk does not have the fault of the old one.
        world.note_repair(id);
    }
    Ok(())
}

/// Plays the operator after a restore: waits until no old request can take effect, calls
/// `submit_again`, reports every charge in the provider's books, and allows charges. Then waits for
/// the first lease, unless no invoice needs one.
///
/// Fails if the token counter is below `greatest`, if an attempt begins before AllowCharges, or if
/// a lease is granted within the longest TTL after the restore.
pub(super) fn check_until_charges_allowed(
    world: &mut World,
    greatest: u64,
    mut submit_again: impl FnMut(&mut World) -> Result<()>,
) -> Result<()> {
    let (index, at) = wait_until_restored(world, greatest)?;
    charge_by_hand(world)?;
    // Charges that are not in the backup must have ended, and the ledger must be told of them.
    let quiet = world.guarantees.valid_for + world.guarantees.in_flight_max;
    let early = world.random.below(2) == 0;
    let wait = if early {
        quiet
    } else {
        GRANTS_AFTER + world.random.between_ms(0, 20_000)
    };
    world.run_for(wait + Duration::from_secs(1))?;
    charge_by_hand(world)?;
    nothing_begun(world, index)?;
    // Invoices that the backup does not contain are submitted again.
    submit_again(world)?;
    report_all_charges(world)?;
    nothing_begun(world, index)?;
    let evidence = "the provider's books were compared";
    insist(world, "allow charges", async move |client| {
        client.allow_charges(evidence).await
    })?;
    world.wait_until_within(
        GRANTS_AFTER + Duration::from_secs(120),
        "a lease is granted again, or nothing is left to do",
        |world| granted_after(world, index).is_some() || nothing_is_under_way(world),
    )?;
    check_leases_waited(world, index, at)
}

/// Waits for the restored cluster's leader, and returns the index and the cluster time of the
/// restore's audit record. Fails if the token counter is below `greatest`.
pub(super) fn wait_until_restored(world: &mut World, greatest: u64) -> Result<(u64, u64)> {
    world.wait_until("the ledger is restored, and a node leads", |world| {
        restored(world).is_some() && world.current_leader().is_some()
    })?;
    let (index, at) = restored(world).context("no record of the restore")?;
    let leader = world.current_leader().context("no node leads")?;
    let token = world.run_on_node(leader, |node| async move {
        let read = node.read(Consistency::Stale, |ledger| ledger.token_last());
        read.await.map(|(token, _)| token.0)
    })??;
    world.note(format_args!(
        "restored at record {index}, tokens from {token}"
    ));
    // The next lease gets a greater token.
    if token < greatest {
        let what =
            format!("tokens begin at {token} after the restore, {greatest} was granted before it");
        return Err(broken("tokens_grow", None, what));
    }
    Ok((index, at))
}

/// Fails if a lease was granted within the longest TTL after the restore with this index and time.
pub(super) fn check_leases_waited(world: &World, index: u64, at: u64) -> Result<()> {
    if let Some((record, granted)) = granted_after(world, index)
        && granted < at + world.settings.ttl_max.get()
    {
        let what = format!("record {record}: granted at {granted} ms, restored at {at} ms");
        return Err(broken("one_holder", None, what));
    }
    Ok(())
}

/// Workers wait by themselves after a restore. A script does not, so the ledger must refuse it.
fn charge_by_hand(world: &mut World) -> Result<()> {
    let id = format!("by-hand-{}", world.elapsed().as_millis());
    submit_bills(world, vec![bill(&id, "hand", 7)])?;
    insist(world, "charge by hand", async move |client| {
        let options = AcquireOptions::default().ttl(Duration::from_secs(5));
        // The audit log shows whether the ledger has refused both.
        if let Ok(lease) = client.acquire(&id, "desk", options).await {
            drop(lease.begin_charge(Terms::manual()).await);
            lease.release().await?;
        }
        match client.cancel_invoice(&id, "only a test").await {
            Err(Failure::Rejected(_)) => Ok(()),
            cancelled => cancelled.map(drop),
        }
    })
}

fn restored(world: &World) -> Option<(u64, u64)> {
    let record = world
        .records()
        .iter()
        .rev()
        .map(|seen| &seen.record)
        .find(|record| matches!(record.what, AuditEvent::Restored { .. }))?;
    Some((record.index, record.at.0))
}

fn granted_after(world: &World, index: u64) -> Option<(u64, u64)> {
    world
        .records()
        .iter()
        .map(|seen| &seen.record)
        .find(|record| record.index > index && matches!(record.what, AuditEvent::Acquired { .. }))
        .map(|record| (record.index, record.at.0))
}

fn nothing_begun(world: &World, index: u64) -> Result<()> {
    let begun = world
        .records()
        .iter()
        .map(|seen| &seen.record)
        .find(|record| {
            record.index > index && matches!(record.what, AuditEvent::Begun | AuditEvent::TakenOver)
        });
    match begun {
        Some(record) => Err(broken(
            "one_open_attempt",
            record.invoice.as_ref().map(|id| id.as_str()),
            format!("record {}: begun before AllowCharges", record.index),
        )),
        None => Ok(()),
    }
}

/// Compares the books as the operator's manual says: reports every charge in the provider's books
/// to the ledger, with its idempotency key.
fn report_all_charges(world: &mut World) -> Result<()> {
    for (invoice, row) in world.provider.books().charges() {
        report_charge(world, &invoice, &row)?;
    }
    Ok(())
}

/// Reports a charge without a lease.
fn report_charge(world: &mut World, invoice: &str, row: &Row) -> Result<()> {
    // After a charge no request is sent under another key.
    let last = posts(world)
        .into_iter()
        .rev()
        .find(|(_, key)| key.invoice.as_str() == invoice);
    let (_, key) = last.with_context(|| format!("{invoice} was charged under no key"))?;
    let charged = AttemptOutcome::charged(&row.id)?;
    insist(world, "tell the ledger of a charge", async move |client| {
        let id = key.invoice.as_str();
        let key = key.to_string();
        client
            .settle_charge(id, FencingToken(0), &key, &charged)
            .await
    })?;
    world.note(format_args!(
        "the ledger is told of {} on {invoice}",
        row.id
    ));
    Ok(())
}
