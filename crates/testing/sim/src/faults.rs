//! The faults: how each one begins and ends. The scenarios choose the faults and their times.

use std::time::Duration;

use anyhow::Result;
use billing_client::Client;
use billing_sandbox::{Faults as Misbehaviour, RefuseAll};
use billing_store::sim::{Crash, Fault as DiskFault};

use crate::clock::{HOUR_MS, YEAR_MS};
use crate::machines::{node_name, worker_name};
use crate::pauses::CHARGE_PAUSE_POINTS;
use crate::profile::{self, PROVIDER};
use crate::world::{LATENCY_MAX, World};

/// The kinds of faults. The trace contains their names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A node is cut off from all other machines.
    NodeCutOff,
    /// Messages from one node to another are lost, in one direction.
    OneWay,
    /// Two nodes cannot reach each other, but both reach the others.
    Bridge,
    /// A client cannot reach the leader, but reaches the others.
    ClientCutOff,
    /// A worker cannot reach the provider.
    ProviderCutOff,
    /// A node's process stops for some time.
    NodeStopped,
    /// A client's process stops for some time.
    ClientStopped,
    /// A client's machine sleeps, and its monotonic clock does not count the time.
    ClientSuspended,
    /// A worker stalls at one of the pause points of a charge.
    WorkerStalls,
    /// A node's process is killed. Its disk loses some or all writes that were not synced.
    NodeKilled,
    /// All nodes lose power at the same time.
    PowerLoss,
    /// A worker is killed and starts again with a new gate.
    WorkerKilled,
    CallerKilled,
    /// A node's disk fails or is full until it is repaired.
    DiskFails,
    /// A node's disk cannot be read until it is repaired.
    ReadsFail,
    /// The syncs of a node take long.
    DiskSlow,
    /// A wall clock jumps by an hour or a year.
    WallJumps,
    /// A clock runs fast or slow, within the declared drift.
    Drift,
    /// Messages are lost.
    Loss,
    /// Messages take long, and arrive out of order.
    Delay,
    /// Messages between a client and a node are delivered up to 90 s later.
    LateMessages,
    /// The provider loses replies, returns errors, declines and is slow.
    ProviderMisbehaves,
    /// The provider refuses every request: the API key is invalid, or the rate is limited.
    ProviderRefuses,
    /// The leader is told to transfer its leadership.
    TransferLeader,
    Snapshot,
    ForceRelease,
    /// An operator cancels, requeues, withdraws or resolves an invoice.
    PersonActs,
}

impl Kind {
    /// The faults that every swarm (a scenario with a random subset of faults) draws from. A change
    /// of this list changes the meaning of the recorded seeds.
    pub const ALL: [Kind; 26] = [
        Kind::NodeCutOff,
        Kind::OneWay,
        Kind::Bridge,
        Kind::ClientCutOff,
        Kind::ProviderCutOff,
        Kind::NodeStopped,
        Kind::ClientStopped,
        Kind::ClientSuspended,
        Kind::WorkerStalls,
        Kind::NodeKilled,
        Kind::PowerLoss,
        Kind::WorkerKilled,
        Kind::CallerKilled,
        Kind::DiskFails,
        Kind::DiskSlow,
        Kind::WallJumps,
        Kind::Drift,
        Kind::Loss,
        Kind::Delay,
        Kind::LateMessages,
        Kind::ProviderMisbehaves,
        Kind::ProviderRefuses,
        Kind::TransferLeader,
        Kind::Snapshot,
        Kind::ForceRelease,
        Kind::PersonActs,
    ];
}

/// The end of a fault. The trace contains the names.
#[derive(Debug, Clone)]
enum Heal {
    Reach(String, String),
    Release(String, String),
    Thaw(String),
    Start(u64),
    Repair(u64),
    SyncTakes(u64),
    Wall(String),
    Rate(String),
    NoLoss,
    NoDelay,
    Behave,
}

/// The current faults, with the time at which each one ends.
#[derive(Default)]
pub struct Faults {
    due: Vec<(Duration, Heal)>,
    /// The machines of an application that calls the provider itself.
    instances: Vec<String>,
}

impl Faults {
    /// Faults that treat these machines as callers.
    pub fn with_instances(names: &[&str]) -> Faults {
        Faults {
            due: Vec::new(),
            instances: names.iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    fn later(&mut self, world: &World, after: Duration, heal: Heal) {
        self.due.push((world.elapsed() + after, heal));
    }

    /// Ends the faults whose time is over.
    pub fn heal_due(&mut self, world: &mut World) -> Result<()> {
        let now = world.elapsed();
        self.heal_where(world, |at, _| at <= now)
    }

    fn heal_where(
        &mut self,
        world: &mut World,
        wanted: impl Fn(Duration, &Heal) -> bool,
    ) -> Result<()> {
        let (due, later): (Vec<_>, Vec<_>) = std::mem::take(&mut self.due)
            .into_iter()
            .partition(|(at, heal)| wanted(*at, heal));
        self.due = later;
        for (_, heal) in due {
            end_fault(world, &heal)?;
        }
        Ok(())
    }

    /// Prepares for a restore after all disks were lost: cancels the pending restarts and repairs
    /// of nodes, clears their disk faults, and resumes the stopped node machines.
    pub fn nodes_are_lost(&mut self, world: &mut World) {
        let of_a_node = |heal: &Heal| matches!(heal, Heal::Start(_) | Heal::Repair(_));
        self.due.retain(|(_, heal)| !of_a_node(heal));
        for id in world.node_ids() {
            world.hosts[&id].disk.set_fault(DiskFault::None);
            resume_if_stopped(world, &node_name(id));
        }
    }

    /// Ends the faults that delay messages or stop their receivers, so that messages in flight
    /// arrive.
    pub fn let_arrive(&mut self, world: &mut World) -> Result<()> {
        self.heal_where(world, |_, heal| {
            matches!(heal, Heal::Release(..) | Heal::Thaw(_) | Heal::NoDelay)
        })
    }

    /// Ends the jumps of wall clocks.
    pub fn correct_wall_clocks(&mut self, world: &mut World) -> Result<()> {
        self.heal_where(world, |_, heal| matches!(heal, Heal::Wall(_)))
    }

    /// Ends all faults, repairs and restarts every node that is down, and removes the stalls that
    /// no task has reached yet.
    pub fn heal_all(&mut self, world: &mut World) -> Result<()> {
        self.heal_where(world, |_, _| true)?;
        let down: Vec<u64> = world
            .hosts
            .iter()
            .filter(|(_, host)| host.node().is_none())
            .map(|(&id, _)| id)
            .collect();
        for id in down {
            end_fault(world, &Heal::Repair(id))?;
        }
        for machine in world.machines().values() {
            machine.pauses.forget();
        }
        world.note(format_args!("no more faults"));
        Ok(())
    }

    fn cut(&mut self, world: &mut World, a: &str, b: &str, lasts: Duration) {
        world.network().partition(a, b);
        self.later(world, lasts, Heal::Reach(a.to_owned(), b.to_owned()));
        world.note(format_args!(
            "{a} and {b} do not reach each other for {lasts:?}"
        ));
    }

    /// Cuts a client off from all nodes for this long.
    pub fn cut_off_client(&mut self, world: &mut World, name: &str, lasts: Duration) {
        for id in world.node_ids() {
            self.cut(world, name, &node_name(id), lasts);
        }
    }

    /// Injects a fault of this kind with a random target, often the leader, and schedules its end
    /// if it lasts. Does nothing when the fault is impossible at the moment.
    pub fn bring(&mut self, world: &mut World, kind: Kind) -> Result<()> {
        self.begin(world, kind).unwrap_or(Ok(()))
    }

    /// `None`: the fault is impossible at the moment.
    fn begin(&mut self, world: &mut World, kind: Kind) -> Option<Result<()>> {
        let nodes = world.node_ids();
        let running: Vec<u64> = world.statuses().into_keys().collect();
        let leader = world.current_leader();
        // Faults of the leader have the greatest effect.
        let node = match leader {
            Some(leader) if world.random.below(10) < 6 => Some(leader),
            _ => world.random.pick(&running),
        };
        let workers: Vec<String> = world.workers.keys().map(|&n| worker_name(n)).collect();
        // An instance is listed twice, so that it meets more faults than a holder of plain leases.
        let instances = self.instances.iter().chain(&self.instances).cloned();
        let callers: Vec<String> = world
            .callers
            .values()
            .map(|caller| caller.machine.name.clone())
            .chain(instances)
            .collect();
        let clients: Vec<String> = workers.iter().chain(&callers).cloned().collect();
        let everybody: Vec<String> = world.machines().keys().cloned().collect();
        match kind {
            Kind::NodeCutOff => {
                let name = node_name(node?);
                let lasts = world.random.between_ms(500, 15_000);
                let others = everybody.iter().filter(|other| **other != name);
                for other in others.cloned().collect::<Vec<_>>() {
                    world.network().partition(name.as_str(), other.as_str());
                    self.later(world, lasts, Heal::Reach(name.clone(), other));
                }
                world.note(format_args!("{name} is cut off for {lasts:?}"));
            }
            Kind::OneWay => {
                let to = world.random.pick(&nodes)?;
                let from = node?;
                if from != to {
                    let from = node_name(from);
                    let to = node_name(to);
                    let lasts = world.random.between_ms(500, 15_000);
                    world.network().partition_oneway(from.as_str(), to.as_str());
                    world.note(format_args!("{from} does not reach {to} for {lasts:?}"));
                    self.later(world, lasts, Heal::Reach(from, to));
                }
            }
            Kind::Bridge => {
                let b = world.random.pick(&nodes)?;
                let a = node?;
                if a != b {
                    let lasts = world.random.between_ms(1_000, 20_000);
                    self.cut(world, &node_name(a), &node_name(b), lasts);
                }
            }
            Kind::ClientCutOff => {
                let client = world.random.pick(&clients)?;
                let node = node?;
                let lasts = world.random.between_ms(500, 15_000);
                self.cut(world, &client, &node_name(node), lasts);
            }
            Kind::ProviderCutOff => {
                let sender = world.random.pick(&workers)?;
                let lasts = world.random.between_ms(500, 10_000);
                self.cut(world, &sender, PROVIDER, lasts);
            }
            Kind::NodeStopped => {
                self.stop(world, &node_name(node?), false, 300, 12_000);
            }
            Kind::ClientStopped | Kind::ClientSuspended => {
                let client = world.random.pick(&clients)?;
                let most = most_before_a_send(world, workers.contains(&client));
                let most_ms = u64::try_from(most.as_millis())
                    .unwrap_or(u64::MAX)
                    .min(20_000);
                self.stop(world, &client, kind == Kind::ClientSuspended, 300, most_ms);
            }
            Kind::WorkerStalls => {
                let numbers: Vec<u64> = world.workers.keys().copied().collect();
                let number = world.random.pick(&numbers);
                let place = world.random.one_of(&CHARGE_PAUSE_POINTS);
                let worker = world.workers[&number?].clone();
                // Mostly longer than the session; sometimes longer than the provider remembers the
                // key.
                let drawn = match world.random.below(6) {
                    0 => profile::KEY_RETENTION + world.random.between_ms(0, 20_000),
                    1 => profile::VALID_FOR + world.random.between_ms(0, 5_000),
                    _ => world.random.between_ms(500, 8_000),
                };
                let lasts = drawn.min(most_before_a_send(world, place == "checked"));
                worker.machine.pauses.stall_at(place, lasts);
            }
            Kind::NodeKilled => {
                let node = node.filter(|_| running.len() == nodes.len())?;
                return Some(self.kill(world, node));
            }
            Kind::PowerLoss => {
                return Some(
                    running
                        .into_iter()
                        .try_for_each(|node| self.kill(world, node)),
                );
            }
            Kind::WorkerKilled | Kind::CallerKilled => {
                let among = if kind == Kind::WorkerKilled {
                    &workers
                } else {
                    &callers
                };
                if let Some(client) = world.random.pick(among) {
                    // The new process runs even if the old one was stopped.
                    resume_if_stopped(world, &client);
                    world.bounce_client(&client);
                }
            }
            Kind::DiskFails | Kind::ReadsFail => {
                let node = node.filter(|_| running.len() == nodes.len())?;
                let fault = match kind {
                    Kind::ReadsFail => DiskFault::Unreadable,
                    _ if world.random.below(2) == 0 => DiskFault::Broken,
                    _ => DiskFault::Full,
                };
                world.hosts[&node].disk.set_fault(fault);
                world.may_end.insert(node);
                let lasts = world.random.between_ms(2_000, 15_000);
                world.note(format_args!(
                    "the disk of node {node} is {fault:?} for {lasts:?}"
                ));
                self.later(world, lasts, Heal::Repair(node));
                // A running node reads little, so half of them are restarted.
                if kind == Kind::ReadsFail && world.random.below(2) == 0 {
                    return Some(self.kill(world, node));
                }
            }
            Kind::DiskSlow => {
                let node = node?;
                let sync = world.random.between_ms(20, 400);
                let lasts = world.random.between_ms(1_000, 10_000);
                world.hosts[&node].disk.set_sync_takes(sync);
                world.note(format_args!(
                    "a sync of node {node} takes {sync:?} for {lasts:?}"
                ));
                self.later(world, lasts, Heal::SyncTakes(node));
            }
            Kind::WallJumps => {
                let name = world.random.one_of(&everybody);
                let by = [HOUR_MS, -HOUR_MS, YEAR_MS, 40_000];
                let by = world.random.one_of(&by);
                let lasts = world.random.between_ms(1_000, 60_000);
                if !wall_may_be_wrong(world, &name) {
                    return None;
                }
                world.machines()[&name].clock.set_wall_offset_ms(by);
                world.note(format_args!(
                    "the wall clock of {name} is off by {by} ms for {lasts:?}"
                ));
                self.later(world, lasts, Heal::Wall(name));
            }
            Kind::Drift => {
                let name = world.random.one_of(&everybody);
                let ppm = if world.guarantees.clocks_keep_drift {
                    [9_000, -9_000, 500, -500]
                } else {
                    [100_000, -100_000, 1_000_000, -500_000]
                };
                let ppm = world.random.one_of(&ppm);
                let lasts = world.random.between_ms(5_000, 60_000);
                let clock = &world.machines()[&name].clock;
                clock.set_true_time(world.elapsed());
                clock.set_rate_ppm(ppm);
                world.note(format_args!(
                    "the clock of {name} runs fast by {ppm} ppm for {lasts:?}"
                ));
                self.later(world, lasts, Heal::Rate(name));
            }
            Kind::Loss => {
                let share = 0.001 * (1 + world.random.below(20)) as f64;
                let lasts = world.random.between_ms(1_000, 8_000);
                world.network().set_fail_rate(share);
                world.note(format_args!(
                    "{share:.3} of the messages are lost for {lasts:?}"
                ));
                self.later(world, lasts, Heal::NoLoss);
            }
            Kind::Delay => {
                let most = world.random.between_ms(30, 900);
                let lasts = world.random.between_ms(1_000, 10_000);
                world.network().set_max_message_latency(most);
                world.note(format_args!("messages take up to {most:?} for {lasts:?}"));
                self.later(world, lasts, Heal::NoDelay);
            }
            Kind::LateMessages => {
                let client = world.random.pick(&clients)?;
                let node = node_name(node?);
                let lasts = world.random.between_ms(5_000, 90_000);
                world.network().hold(client.as_str(), node.as_str());
                world.note(format_args!(
                    "what {client} and {node} send each other arrives {lasts:?} later"
                ));
                self.later(world, lasts, Heal::Release(client, node));
            }
            Kind::ProviderMisbehaves => {
                let share = |world: &World| 0.05 * world.random.below(9) as f64;
                let slow = world.random.below(3) == 0;
                let late = world.settings.late_completion;
                let faults = Misbehaviour {
                    delay_ms: if slow { 1..=3_000 } else { 1..=100 },
                    reply_delay_ms: if slow { 0..=1_500 } else { 0..=100 },
                    lose_reply_share: share(world),
                    error_before_share: share(world),
                    error_after_share: share(world),
                    garble_share: share(world),
                    decline_share: share(world) / 4.0,
                    complete_late_share: if late { share(world) } else { 0.0 },
                    // Within `in_flight_max`, so that an operator who looks at the books later
                    // finds the charge.
                    complete_late_ms: 100 + world.random.below(3_000),
                    rate: world.random.one_of(&[0, 0, 3, 20]),
                    ..world.provider.usual_faults()
                };
                let lasts = world.random.between_ms(2_000, 20_000);
                world.note(format_args!(
                    "the provider misbehaves for {lasts:?}: {faults:?}"
                ));
                world.provider.set_faults(faults);
                self.later(world, lasts, Heal::Behave);
            }
            Kind::ProviderRefuses => {
                let reasons = [
                    RefuseAll::KeyExpired,
                    RefuseAll::NotPermitted,
                    RefuseAll::RateLimited,
                ];
                let faults = Misbehaviour {
                    refuse_all: world.random.one_of(&reasons),
                    retry_after_s: world.random.below(4),
                    ..world.provider.usual_faults()
                };
                let lasts = world.random.between_ms(500, 8_000);
                world.note(format_args!(
                    "the provider refuses everything with {} for {lasts:?}",
                    faults.refuse_all.as_str()
                ));
                world.provider.set_faults(faults);
                self.later(world, lasts, Heal::Behave);
            }
            Kind::TransferLeader => {
                drop(
                    world.start_as_operator(async |client| {
                        client.transfer_leader(None).await.is_ok()
                    }),
                );
                world.note(format_args!("the leader is told to hand over"));
            }
            Kind::Snapshot => {
                let node = world.random.pick(&running)?;
                drop(world.start_on_node(node, |node| async move {
                    node.take_snapshot().await.is_ok()
                }));
                world.note(format_args!("node {node} is told to take a snapshot"));
            }
            Kind::ForceRelease => {
                let invoice = some_invoice(world)?;
                world.note(format_args!("somebody force-releases {invoice}"));
                drop(world.start_as_operator(async move |client| {
                    client.force_release(&invoice, "drill").await.is_ok()
                }));
            }
            Kind::PersonActs => act_as_operator(world, some_invoice(world)?),
        }
        Some(Ok(()))
    }

    /// Stops a machine for a time between both bounds, unless it is stopped already.
    pub fn stop(
        &mut self,
        world: &mut World,
        name: &str,
        suspended: bool,
        from_ms: u64,
        to_ms: u64,
    ) {
        if world.machines()[name].clock.is_stopped() {
            return;
        }
        let lasts = world.random.between_ms(from_ms, to_ms);
        world.stop_machine(name, suspended);
        self.later(world, lasts, Heal::Thaw(name.to_owned()));
    }

    fn kill(&mut self, world: &mut World, node: u64) -> Result<()> {
        let crash = draw_crash(world, node, 4);
        resume_if_stopped(world, &node_name(node));
        world.crash_as(node, crash)?;
        let down = world.random.between_ms(100, 8_000);
        self.later(world, down, Heal::Start(node));
        Ok(())
    }
}

/// An operator who has looked at the provider's books cancels, requeues, withdraws or resolves an
/// invoice.
fn act_as_operator(world: &World, invoice: String) {
    let charged = world.provider.books().charge_of(&invoice).is_some();
    let what = world.random.below(4);
    world.note(format_args!(
        "a person acts on {invoice}: {what}, charged={charged}"
    ));
    drop(world.start_as_operator(async move |client| match what {
        0 => client.cancel_invoice(&invoice, "not wanted").await.is_ok(),
        1 => client.requeue_invoice(&invoice, "try again").await.is_ok(),
        2 => {
            let withdrawn = client.withdraw_invoice(&invoice, "not wanted");
            withdrawn.await.is_ok()
        }
        _ => match open_key(&client, &invoice).await {
            Some(key) if !charged => {
                let resolved = client.resolve_charge(&invoice, &key, None, "the books");
                resolved.await.is_ok()
            }
            _ => false,
        },
    }));
}

/// Asks the ledger for the idempotency key of the invoice's open attempt. `None`: there is none, or
/// the call failed.
pub async fn open_key(client: &Client, invoice: &str) -> Option<String> {
    let read = client.get_invoice(invoice, false).await.ok()?;
    Some(read.open_attempt?.idempotency_key)
}

/// Draws the unsynced data that a node keeps when it loses power. One time in `torn_in`, a slot of
/// its `high` file (the high-water mark of its log) is torn.
pub fn draw_crash(world: &World, node: u64, torn_in: u64) -> Crash {
    let unsynced = world.hosts[&node].disk.unsynced() as u64;
    Crash {
        batches_kept: world.random.below(unsynced + 1) as usize,
        tear_high: world.random.below(torn_in) == 0,
    }
}

/// The longest stall that is allowed. Between the gate's check and its send only single-use objects
/// protect, so with other providers a stall that can fall there must be short.
fn most_before_a_send(world: &World, may_fall_there: bool) -> Duration {
    if may_fall_there && world.settings.provider != profile::Provider::Objects {
        Duration::from_millis(500)
    } else {
        Duration::MAX
    }
}

/// Without single-use objects the wall clocks of a majority must stay correct: while ClusterTime
/// stands still, they are the only limit on late requests.
fn wall_may_be_wrong(world: &World, name: &str) -> bool {
    if world.settings.live && name == PROVIDER {
        // Its dates are evidence.
        return false;
    }
    let nodes: Vec<String> = world.hosts.keys().map(|&id| node_name(id)).collect();
    if world.settings.provider == profile::Provider::Objects
        || nodes.iter().all(|node| node != name)
    {
        return true;
    }
    let wrong = nodes
        .iter()
        .filter(|node| *node == name || world.machines()[*node].clock.wall_offset_ms() != 0);
    2 * wrong.count() < nodes.len()
}

fn resume_if_stopped(world: &mut World, name: &str) {
    if world.machines()[name].clock.is_stopped() {
        world.resume_machine(name);
    }
}

fn some_invoice(world: &World) -> Option<String> {
    let invoices: Vec<String> = world.invoices.keys().cloned().collect();
    world.random.pick(&invoices)
}

fn end_fault(world: &mut World, heal: &Heal) -> Result<()> {
    match heal {
        Heal::Reach(a, b) => world.network().repair(a.as_str(), b.as_str()),
        Heal::Release(a, b) => world.network().release(a.as_str(), b.as_str()),
        Heal::Thaw(name) => resume_if_stopped(world, name),
        Heal::Start(id) => {
            if world.hosts[id].node().is_none() {
                world.restart(*id);
            }
        }
        Heal::Repair(id) => {
            // The node may have ended since the last check.
            world.check_properties()?;
            world.hosts[id].disk.set_fault(DiskFault::None);
            if world.hosts[id].node().is_none() {
                world.restart(*id);
            }
            world.note_repair(*id);
        }
        Heal::SyncTakes(id) => world.hosts[id]
            .disk
            .set_sync_takes(crate::machines::node::SYNC_TAKES),
        Heal::Wall(name) => world.machines()[name].clock.set_wall_offset_ms(0),
        Heal::Rate(name) => {
            let clock = &world.machines()[name].clock;
            clock.set_true_time(world.elapsed());
            clock.set_rate_ppm(0);
        }
        Heal::NoLoss => world.network().set_fail_rate(0.0),
        Heal::NoDelay => world.network().set_max_message_latency(LATENCY_MAX),
        Heal::Behave => world.provider.behave(),
    }
    world.note(format_args!("put right: {heal:?}"));
    Ok(())
}
