//! A leader is cut off and a node crashes. The others continue, the old leader grants nothing and
//! answers no linearizable read, and at the end all nodes have the same state.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use billing_core::{Actor, Command, FencingToken, InvoiceId, Rejection, Reply, SessionId};
use billing_server::node::Consistency;

use super::proposals;
use super::steps::{all_but, pick};
use crate::properties::broken;
use crate::world::World;

const TTL_MS: u64 = 120_000; // Longer than the scenario: the sessions are not kept alive.
const CALLS_UNDER_CRASH: u64 = 200;
const RETRY: Duration = Duration::from_millis(100);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let all = world.node_ids();
    let old = world.wait_for_leader(&all)?;
    let others = all_but(world, &[old]);
    let mut tokens = Tokens::default();

    for number in [1, 2] {
        let holder = format!("worker-{number}");
        let open = proposals::open_session(session(number), &holder, TTL_MS)?;
        insist(world, others[0], open)??;
    }
    let held = insist(world, others[0], acquire(1, 1, "inv-1")?)?;
    tokens.granted(world, "inv-1 to session 1", held)?;

    world.isolate(old);
    let new = world.wait_for_leader(&others)?;
    ensure!(new != old, "the one that was cut off still leads");
    let granted = insist(world, new, acquire(1, 2, "inv-2")?)?;
    tokens.granted(world, "inv-2 to session 1", granted)?;
    match insist(world, others[1], acquire(2, 1, "inv-1")?)? {
        Err(Rejection::HeldByOther { holder, .. }) if holder.as_str() == "worker-1" => {
            world.note(format_args!("inv-1 is refused to session 2"));
        }
        other => bail!("inv-1 is held by session 1, but session 2 got {other:?}"),
    }

    let read = world.run_on_node(old, |node| async move {
        node.read(Consistency::Linearizable, |ledger| ledger.now())
            .await
    })?;
    if read.is_ok() {
        let what = format!("a node that was cut off answered a linearizable read: {read:?}");
        return Err(broken("linearizable", None, what));
    }
    let command = acquire(2, 2, "inv-3")?;
    let answer = world.run_on_node(old, move |node| async move {
        node.propose(Actor::ledger(), command).await
    })?;
    ensure!(
        answer.is_err(),
        "a node that was cut off answered: {answer:?}"
    );
    let stale = world.run_on_node(old, |node| async move {
        node.read(Consistency::Stale, |ledger| ledger.leases_count())
            .await
    })?;
    ensure!(
        matches!(stale, Ok((1, _))),
        "it knows of inv-1 only: {stale:?}"
    );
    world.note(format_args!("node {old} grants nothing"));

    world.reconnect(old);
    world.wait_for_leader(&all)?;
    world.wait_until_applied()?;

    crash_under_load(world, &all, &mut tokens)?;
    world.wait_until_applied()?;
    let hashes: BTreeSet<[u8; 32]> = world
        .statuses()
        .values()
        .map(|s| s.state_hash.hash)
        .collect();
    ensure!(hashes.len() == 1, "the states differ in the end");
    let applied = world.status(old).and_then(|status| status.applied);
    world.note(format_args!("settled at {applied:?} with {hashes:02x?}"));
    world.check_final_state()
}

/// Crashes a node while leases are granted. Acknowledged leases must remain, on that node too.
fn crash_under_load(world: &mut World, all: &[u64], tokens: &mut Tokens) -> Result<()> {
    let leader = world.wait_for_leader(all)?;
    let victim = pick(world, all)?;
    let through = if victim == leader {
        all_but(world, &[victim])[0]
    } else {
        leader
    };
    let load = world.start_on_node(through, |node| async move {
        let mut granted = Vec::new();
        for seq in 1_000..1_000 + CALLS_UNDER_CRASH {
            let Ok(command) = acquire(1, seq, &format!("load-{seq}")) else {
                break;
            };
            // An acquire can be repeated with the same `seq`: it returns the same lease.
            granted.push(loop {
                match node.propose(Actor::ledger(), command.clone()).await {
                    Ok(answer) => break answer,
                    Err(_) => tokio::time::sleep(RETRY).await,
                }
            });
        }
        granted
    })?;
    let crash_after = Duration::from_millis(50 + world.random.below(400));
    world.run_for(crash_after)?;
    world.crash(victim)?;
    let down_for = Duration::from_millis(500 + world.random.below(4_000));
    world.run_for(down_for)?;
    world.restart(victim);
    world.wait_for_leader(all)?;
    let answers = world.done("the load is done", load)?;
    let mut kept = Vec::new();
    for (nth, answer) in answers.into_iter().enumerate() {
        let invoice = format!("load-{}", 1_000 + nth);
        tokens.granted(world, &invoice, answer)?;
        kept.push(invoice);
    }
    ensure!(
        kept.len() as u64 == CALLS_UNDER_CRASH,
        "only {} were granted",
        kept.len()
    );
    world.wait_until_applied()?;
    let (missing, _) = world.run_on_node(victim, move |node| async move {
        node.read(Consistency::Linearizable, move |ledger| {
            kept.iter()
                .filter(|id| InvoiceId::new(id).is_ok_and(|id| ledger.lease(&id).is_none()))
                .cloned()
                .collect::<Vec<_>>()
        })
        .await
    })??;
    ensure!(missing.is_empty(), "granted, and forgotten: {missing:?}");
    Ok(())
}

/// Checks that the token grows with every grant.
#[derive(Default)]
struct Tokens {
    last: FencingToken,
}

impl Tokens {
    fn granted(
        &mut self,
        world: &mut World,
        what: &str,
        answer: Result<Reply, Rejection>,
    ) -> Result<()> {
        let Ok(Reply::Leased(leased)) = answer else {
            bail!("{what}: not granted: {answer:?}");
        };
        let token = leased.lease.token;
        ensure!(
            token > self.last,
            "{what}: token {token} after {}",
            self.last
        );
        self.last = token;
        world.note(format_args!("{what}: token {token}"));
        Ok(())
    }
}

/// Repeats the command until it is answered. These commands are idempotent by session and `seq`.
fn insist(world: &mut World, id: u64, command: Command) -> Result<Result<Reply, Rejection>> {
    loop {
        let command = command.clone();
        let answer = world.run_on_node(id, move |node| async move {
            node.propose(Actor::ledger(), command).await
        })?;
        match answer {
            Ok(answer) => return Ok(answer),
            Err(_) => world.run_for(RETRY)?,
        }
    }
}

fn session(number: u8) -> SessionId {
    SessionId::new([number; 16])
}

fn acquire(number: u8, seq: u64, invoice: &str) -> Result<Command> {
    proposals::acquire(session(number), seq, 0, invoice)
}
