//! The driver of a simulation: creates the machines, advances the simulated time step by step,
//! checks the properties every few steps, and writes events to the trace.

mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail};
use billing_client::Client;
use billing_core::{AuditEvent, AuditRecord};
use billing_server::node::{Consistency, Node, NodeStatus, Role};
use billing_server::raft::seed_this_thread;
use billing_store::sim::Crash;
use futures::FutureExt;
use tokio::sync::oneshot;
use turmoil::{Builder, Sim};

pub use self::settings::WorldSettings;
use crate::clock::{EPOCH_S, true_wall_ms};
use crate::machines::caller::{Caller, CallerSettings};
use crate::machines::node::{LEDGER, NodeMachine};
use crate::machines::operator::OperatorMachine;
use crate::machines::provider::ProviderMachine;
use crate::machines::worker::{Worker, WorkerSettings};
use crate::machines::{Machine, OPERATOR, caller_name, node_name, worker_name};
use crate::profile::{self, Guarantees, PROVIDER, Provider};
use crate::properties::{
    self, FinalState, NamedProperty, NodeView, Observation, Property, PropertyResult, broken,
};
use crate::random::SeededRandom;
use crate::record::RunRecord;
use crate::replay::{Replay, SeenRecord};
use crate::system_clocks::SystemClocks;

const TICK: Duration = Duration::from_millis(1);
const LATENCY_MIN: Duration = Duration::from_millis(1);
pub const LATENCY_MAX: Duration = Duration::from_millis(8);
const TCP_CAPACITY: usize = 65_536;
/// Simulated time. A scenario that takes longer hangs.
const DURATION_MAX: Duration = Duration::from_hours(24);
const PATIENCE: Duration = Duration::from_secs(60);
const JOB_PATIENCE: Duration = Duration::from_secs(120);
/// Steps between two checks of the properties.
const CHECK_EVERY: u32 = 20;
/// Property checks between two readings of the provider's books.
const BOOKS_EVERY: u32 = 25;
/// Records that are read from one node at one check.
const RECORDS_MAX: usize = 1_000;
/// When a node dies with records that the driver has not seen, other nodes have applied them within
/// this time.
const BLIND_FOR: Duration = Duration::from_secs(10);
/// With a slow disk, a process can end this long after the write that failed.
const NOTICED_WITHIN: Duration = Duration::from_secs(1);
/// tokio stores tasks in shards by their id, so the order in which a crash drops them depends on
/// the first id.
const TASK_IDS_ALIGNED: u64 = 64;
/// Well within the 1 % of drift that clients allow for.
const DRIFT_PPM_MAX: u64 = 2_000;

/// A cluster, its clients and a payment provider in a simulated network.
pub struct World {
    sim: Sim<'static>,
    pub seed: u64,
    pub settings: WorldSettings,
    pub hosts: BTreeMap<u64, Arc<NodeMachine>>,
    pub workers: BTreeMap<u64, Arc<Worker>>,
    pub callers: BTreeMap<u64, Arc<Caller>>,
    pub provider: Arc<ProviderMachine>,
    pub operator: Arc<OperatorMachine>,
    machines: BTreeMap<String, Machine>,
    pub random: SeededRandom,
    pub record: RunRecord,
    pub guarantees: Guarantees,
    /// The invoices that workers charge, with their amounts.
    pub invoices: BTreeMap<String, u64>,
    /// Nodes that may exit by themselves, because of a fault or their removal.
    pub may_end: BTreeSet<u64>,
    /// Until when a node that was repaired may still exit because of its old fault.
    excused: BTreeMap<u64, Duration>,
    /// The greatest id that a node ever had.
    id_last: u64,
    properties: Vec<NamedProperty>,
    replay: Replay,
    records: Vec<SeenRecord>,
    /// When the driver last looked at all nodes, and the time in which it may have missed records
    /// of a dead node: these are older than they seem.
    checked_at: Duration,
    blind: Option<(Duration, Duration)>,
    /// The index of the last record that was read from each node.
    taken: BTreeMap<u64, u64>,
    roles: BTreeMap<u64, (Role, u64)>,
    skipped: Duration,
    steps: u32,
    checks: u32,
    system_clocks: SystemClocks,
}

fn drift(random: &SeededRandom) -> i64 {
    let drawn = i64::try_from(random.below(2 * DRIFT_PPM_MAX + 1)).unwrap_or(0);
    drawn - i64::try_from(DRIFT_PPM_MAX).unwrap_or(0)
}

impl World {
    /// Creates the machines. The nodes bootstrap the cluster when the simulation starts.
    pub fn new(seed: u64, settings: WorldSettings) -> Result<World> {
        let system_clocks = SystemClocks::simulate();
        align_task_ids()?;
        seed_this_thread(seed);
        let random = SeededRandom::new(seed, "world");
        let record = RunRecord::default();
        let latency_max = if settings.fast {
            LATENCY_MIN
        } else {
            LATENCY_MAX
        };
        let mut sim = Builder::new()
            .rng_seed(seed)
            .epoch(UNIX_EPOCH + Duration::from_secs(EPOCH_S))
            .tick_duration(TICK)
            .simulation_duration(DURATION_MAX)
            .min_message_latency(LATENCY_MIN)
            .max_message_latency(latency_max)
            .tcp_capacity(TCP_CAPACITY)
            .enable_random_order()
            .build();
        let machine = |name: String| Machine::new(name, seed, drift(&random), record.clone());
        let mut sandbox = if settings.live {
            profile::live_sandbox(seed)
        } else {
            profile::sandbox(settings.provider, seed)
        };
        if settings.fast {
            sandbox.faults = billing_sandbox::Faults::default();
        }
        let provider = Arc::new(ProviderMachine::new(machine(PROVIDER.to_owned()), sandbox)?);
        let operator = Arc::new(OperatorMachine::new(
            machine(OPERATOR.to_owned()),
            settings.nodes,
        ));
        add_host(&mut sim, PROVIDER, &provider, ProviderMachine::run);
        add_host(&mut sim, OPERATOR, &operator, OperatorMachine::run);
        let mut world = World {
            sim,
            seed,
            hosts: BTreeMap::new(),
            workers: BTreeMap::new(),
            callers: BTreeMap::new(),
            machines: [&provider.machine, &operator.machine]
                .map(|machine| (machine.name.clone(), machine.clone()))
                .into(),
            provider,
            operator,
            guarantees: Guarantees {
                // A PaymentIntent that can still be confirmed has not been charged.
                nothing_found_proves: settings.provider == Provider::Objects
                    || !settings.late_completion,
                ..profile::guarantees(settings.provider)
            },
            settings,
            random,
            record,
            invoices: BTreeMap::new(),
            may_end: BTreeSet::new(),
            excused: BTreeMap::new(),
            id_last: 0,
            properties: properties::all(),
            replay: Replay::default(),
            records: Vec::new(),
            checked_at: Duration::ZERO,
            blind: None,
            taken: BTreeMap::new(),
            roles: BTreeMap::new(),
            skipped: Duration::ZERO,
            steps: 0,
            checks: 0,
            system_clocks,
        };
        for id in 1..=world.settings.nodes {
            world.add_node(id);
        }
        for number in 1..=world.settings.workers {
            world.add_worker(number)?;
        }
        for number in 1..=world.settings.callers {
            world.add_caller(number);
        }
        Ok(world)
    }

    fn machine(&mut self, name: String) -> Machine {
        let drift = drift(&self.random);
        let machine = Machine::new(name.clone(), self.seed, drift, self.record.clone());
        self.machines.insert(name, machine.clone());
        machine
    }

    /// Adds a machine with an empty disk. A node beyond the initial ones waits until it is added
    /// to the cluster.
    pub fn add_node(&mut self, id: u64) {
        let machine = self.machine(node_name(id));
        let running = self.statuses().into_values().next();
        let host = Arc::new(NodeMachine::new(
            id,
            self.settings.nodes,
            running.map_or(LEDGER.to_owned(), |status| status.cluster),
            machine,
            self.settings.node,
            self.settings.ttl_max,
        ));
        add_host(&mut self.sim, &node_name(id), &host, NodeMachine::run);
        self.hosts.insert(id, host);
        self.id_last = self.id_last.max(id);
    }

    /// Returns an id that no node ever had.
    pub fn new_node_id(&self) -> u64 {
        self.id_last + 1
    }

    fn add_worker(&mut self, number: u64) -> Result<()> {
        let settings = WorkerSettings {
            nodes: self.settings.nodes,
            session_ttl: self.settings.worker_ttl,
            webhooks: self.settings.webhooks,
            concurrency: self.settings.concurrency,
            scan_every: self.settings.scan_every,
        };
        let gate = self.settings.gate()?;
        let create = |machine| Ok(Worker::new(machine, settings, gate));
        let worker = self.add_program(&worker_name(number), create, Worker::run)?;
        self.workers.insert(number, worker);
        Ok(())
    }

    /// Adds a machine with the program that `create` returns. `run` is one process of it.
    pub fn add_program<M: 'static, F: Future<Output = turmoil::Result> + 'static>(
        &mut self,
        name: &str,
        create: impl FnOnce(Machine) -> Result<M>,
        run: fn(Arc<M>) -> F,
    ) -> Result<Arc<M>> {
        let program = Arc::new(create(self.machine(name.to_owned()))?);
        add_host(&mut self.sim, name, &program, run);
        Ok(program)
    }

    fn add_caller(&mut self, number: u64) {
        let named = |kind: &str, count: u64| (1..=count).map(|n| format!("{kind}-{n}")).collect();
        let settings = CallerSettings {
            nodes: self.settings.nodes,
            locks: named("lock", self.settings.locks),
            by_hand: named("hand", self.settings.by_hand),
        };
        let machine = self.machine(caller_name(number));
        let caller = Arc::new(Caller::new(machine, settings));
        add_host(&mut self.sim, &caller_name(number), &caller, Caller::run);
        self.callers.insert(number, caller);
    }

    /// Drops all properties but this one, and fails if it is unknown. Scenarios keep their checks.
    pub fn check_only(&mut self, property: &str) -> Result<()> {
        self.properties.retain(|(name, _)| *name == property);
        if self.properties.is_empty() {
            bail!("there is no property {property}");
        }
        Ok(())
    }

    /// Kills a node's process and removes its machine. Does not change the Raft membership.
    pub fn retire(&mut self, id: u64) {
        self.end_process(id, Crash::default());
        self.hosts.remove(&id);
        self.machines.remove(&node_name(id));
        self.note(format_args!("node {id} is out of use"));
    }

    /// The simulated time since the start, without the time that [`World::skip`] has skipped.
    pub fn elapsed(&self) -> Duration {
        self.sim.elapsed()
    }

    /// The correct wall-clock time in unix ms.
    pub fn true_wall_ms(&self) -> u64 {
        true_wall_ms(self.elapsed() + self.skipped)
    }

    /// Checks the properties, then moves all clocks ahead by `time` while no process runs.
    /// [`World::elapsed`] leaves that time out.
    pub fn skip(&mut self, time: Duration) -> Result<()> {
        self.check_properties()?;
        self.skipped += time;
        self.machines
            .values()
            .for_each(|machine| machine.clock.skip(time));
        Ok(())
    }

    /// Adds an event to the trace.
    pub fn note(&self, event: std::fmt::Arguments<'_>) {
        self.record.note(event);
    }

    /// The state of the invoices, rebuilt from the audit records so far.
    pub fn replay(&self) -> &Replay {
        &self.replay
    }

    /// All audit records.
    pub fn records(&self) -> &[SeenRecord] {
        &self.records
    }

    /// All machines in use, by name.
    pub fn machines(&self) -> &BTreeMap<String, Machine> {
        &self.machines
    }

    /// Advances all machines and the network by one tick. Checks the properties every
    /// [`CHECK_EVERY`] ticks.
    pub fn step(&mut self) -> Result<()> {
        self.sim
            .step()
            .map_err(|error| anyhow!("a host ended: {error}"))?;
        self.record.set_true_time(self.sim.elapsed());
        self.system_clocks.set(self.sim.elapsed());
        self.steps += 1;
        if self.steps.is_multiple_of(CHECK_EVERY) {
            self.check_properties()?;
        }
        Ok(())
    }

    /// Reads the nodes' new audit records into the replay and the trace, and checks the properties.
    /// Crashes the machine of each node that has exited, and fails unless `may_end` allowed that.
    pub fn check_properties(&mut self) -> Result<()> {
        let now = self.sim.elapsed();
        self.checks += 1;
        for machine in self.machines.values() {
            machine.clock.set_true_time(now);
        }
        self.crash_ended_nodes()?;
        let mut nodes = BTreeMap::new();
        let mut applied = Vec::new();
        for (&id, host) in &self.hosts {
            let Some(node) = host.node() else { continue };
            let status = node.status();
            let role = (status.role, status.term);
            if self.roles.insert(id, role) != Some(role) && role.0 == Role::Leader {
                self.record
                    .note(format_args!("node {id} leads term {}", role.1));
            }
            let from = self.taken.get(&id).copied().unwrap_or(0) + 1;
            let read = node.read(Consistency::Stale, |ledger| {
                let more = ledger.audit_last_index() >= from;
                let records = more.then(|| ledger.audit(from, RECORDS_MAX).0);
                records.unwrap_or_default()
            });
            // A stale read completes at once.
            let Some(Ok((records, _))) = read.now_or_never() else {
                continue;
            };
            if let Some(last) = records.last() {
                self.taken.insert(id, last.index);
            }
            applied.push((id, records));
            nodes.insert(
                id,
                NodeView {
                    state: status.state_hash,
                    cluster_time: status.cluster_time,
                    failed_self_checks: node.failed_self_checks(),
                },
            );
        }
        let acts = self.record.take_acts();
        let sends = self.record.take_sends();
        let reads_books = self.guarantees.one_charge && self.checks.is_multiple_of(BOOKS_EVERY);
        let books = reads_books.then(|| self.provider.books());
        let observation = Observation {
            nodes: &nodes,
            applied: &applied,
            acts: &acts,
            sends: &sends,
            misanswered: &self.record.take_misanswered(),
            books: books.as_ref(),
            guarantees: &self.guarantees,
        };
        for (name, property) in &mut self.properties {
            name_property(name, property.observe(&observation))?;
        }
        self.take_new_records(now, applied)
    }

    /// Shows each new audit record once to the properties.
    fn take_new_records(
        &mut self,
        now: Duration,
        applied: Vec<(u64, Vec<AuditRecord>)>,
    ) -> Result<()> {
        for record in applied.into_iter().flat_map(|(_, records)| records) {
            if record.index != self.records.len() as u64 + 1 {
                continue;
            }
            let properties = &mut self.properties;
            let guarantees = &self.guarantees;
            self.replay.step(&record, now + self.skipped, |step| {
                for (name, property) in properties.iter_mut() {
                    name_property(name, property.step(step, guarantees))?;
                }
                anyhow::Ok(())
            })?;
            let truly = self.true_wall_ms();
            let off_s = record.wall.0.abs_diff(truly) / 1_000;
            let wall = match off_s {
                0..10 => String::new(),
                _ if record.wall.0 < truly => format!(" wall {off_s} s behind"),
                _ => format!(" wall {off_s} s ahead"),
            };
            self.record.note(format_args!(
                "#{} {} {} token={} {}{wall}",
                record.index,
                record.invoice.as_ref().map_or("-", |id| id.as_str()),
                record.what,
                record.token,
                record
                    .key
                    .as_ref()
                    .map(ToString::to_string)
                    .unwrap_or_default()
            ));
            let not_before = match self.blind {
                Some((since, until)) if now < until => since,
                _ => self.checked_at,
            };
            self.records.push(SeenRecord {
                not_before: not_before.saturating_sub(TICK),
                at: now + TICK,
                record,
            });
        }
        self.checked_at = now;
        Ok(())
    }

    /// Takes a repaired node out of `may_end`. It may still exit within [`NOTICED_WITHIN`].
    pub fn note_repair(&mut self, id: u64) {
        self.may_end.remove(&id);
        self.excused.insert(id, self.sim.elapsed() + NOTICED_WITHIN);
    }

    fn may_end_now(&self, id: u64) -> bool {
        let excused = self.excused.get(&id);
        self.may_end.contains(&id) || excused.is_some_and(|&until| self.sim.elapsed() < until)
    }

    /// Drops the remaining tasks of nodes that ended themselves, and restarts those whose fault is
    /// over. Fails when a node had no reason to end.
    fn crash_ended_nodes(&mut self) -> Result<()> {
        let dead: Vec<u64> = self
            .hosts
            .iter()
            .filter(|(_, host)| host.node().is_some() && host.ended().is_some())
            .map(|(&id, _)| id)
            .collect();
        for id in dead {
            let why = self.hosts[&id].ended().unwrap_or_default();
            self.note(format_args!("node {id} ends: {why}"));
            self.blind = Some((self.checked_at, self.sim.elapsed() + BLIND_FOR));
            self.end_process(id, Crash::default());
            if !self.may_end_now(id) {
                let what = format!("node {id} ended without a reason that it was given: {why}");
                return Err(broken("no_end_without_reason", None, what));
            }
            // The node has noticed the fault only after the repair, so no later repair starts it.
            if !self.may_end.contains(&id) {
                self.restart(id);
            }
        }
        // A node that ended before it ran has no tasks to drop.
        let failed = self.hosts.iter().find_map(|(id, host)| {
            let unexpected = host.node().is_none() && !self.may_end_now(*id);
            host.ended().filter(|_| unexpected).map(|why| (id, why))
        });
        if let Some((id, why)) = failed {
            let what =
                format!("node {id} does not start, without a reason that it was given: {why}");
            return Err(broken("no_end_without_reason", None, what));
        }
        Ok(())
    }

    /// The ids of all nodes, running or stopped.
    pub fn node_ids(&self) -> Vec<u64> {
        self.hosts.keys().copied().collect()
    }

    /// The status of each running node.
    pub fn statuses(&self) -> BTreeMap<u64, NodeStatus> {
        self.hosts
            .iter()
            .filter_map(|(&id, host)| Some((id, host.node()?.status())))
            .collect()
    }

    /// The node's status. `None`: it does not run.
    pub fn status(&self, id: u64) -> Option<NodeStatus> {
        Some(self.hosts.get(&id)?.node()?.status())
    }

    /// Advances the simulation until `condition` holds. Fails after [`PATIENCE`], and names `what`.
    pub fn wait_until(&mut self, what: &str, condition: impl FnMut(&World) -> bool) -> Result<()> {
        self.wait_until_within(PATIENCE, what, condition)
    }

    /// Advances the simulation until `condition` holds. Fails after `patience`, and names `what`.
    pub fn wait_until_within(
        &mut self,
        patience: Duration,
        what: &str,
        mut condition: impl FnMut(&World) -> bool,
    ) -> Result<()> {
        let deadline = self.sim.elapsed() + patience;
        while !condition(self) {
            if self.sim.elapsed() > deadline {
                bail!("waited in vain until {what}: {:#?}", self.statuses());
            }
            self.step()?;
        }
        Ok(())
    }

    /// Advances the simulation by this time.
    pub fn run_for(&mut self, lasts: Duration) -> Result<()> {
        let end = self.sim.elapsed() + lasts;
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Advances the simulation by a time that the seed draws.
    pub fn run_between_ms(&mut self, from: u64, to: u64) -> Result<()> {
        self.run_for(self.random.between_ms(from, to))
    }

    /// Starts `work` on a node's machine, and does not wait for it.
    pub fn start_on_node<T, F, Fut>(&self, id: u64, work: F) -> Result<oneshot::Receiver<T>>
    where
        T: Send + 'static,
        F: FnOnce(Node) -> Fut + Send + 'static,
        Fut: Future<Output = T> + Send + 'static,
    {
        let (done, result) = oneshot::channel();
        let host = self.hosts.get(&id).ok_or_else(|| anyhow!("no host {id}"))?;
        let given = host.give(Box::new(move |node| {
            let work = work(node);
            Box::pin(async move {
                // The receiver is gone when the driver does not wait.
                let _ = done.send(work.await);
            })
        }));
        if given {
            Ok(result)
        } else {
            bail!("node {id} does not run")
        }
    }

    /// Runs `work` on a node's machine, and advances the simulation until it is done.
    pub fn run_on_node<T, F, Fut>(&mut self, id: u64, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce(Node) -> Fut + Send + 'static,
        Fut: Future<Output = T> + Send + 'static,
    {
        let job = self.start_on_node(id, work)?;
        self.done("a call on a node returns", job)
    }

    /// Starts an operator's task, and does not wait for it.
    pub fn start_as_operator<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(Client) -> T + Send + 'static,
    ) -> Result<oneshot::Receiver<T>> {
        let (done, result) = oneshot::channel();
        let given = self.operator.give(Box::new(move |client| {
            Box::pin(async move {
                let _ = done.send(work(client).await);
            })
        }));
        if given {
            Ok(result)
        } else {
            bail!("the operator's machine accepts no more tasks")
        }
    }

    /// Runs an operator's task, and advances the simulation until it is done.
    pub fn run_as_operator<T: Send + 'static>(
        &mut self,
        what: &str,
        work: impl AsyncFnOnce(Client) -> T + Send + 'static,
    ) -> Result<T> {
        self.run_for(TICK)?;
        let job = self.start_as_operator(work)?;
        self.done(what, job)
    }

    /// Advances the simulation until the task returns its result. Fails after [`JOB_PATIENCE`].
    pub fn done<T>(&mut self, what: &str, job: oneshot::Receiver<T>) -> Result<T> {
        self.done_within(JOB_PATIENCE, what, job)
    }

    /// Like [`World::done`], but fails after `patience`.
    pub fn done_within<T>(
        &mut self,
        patience: Duration,
        what: &str,
        mut job: oneshot::Receiver<T>,
    ) -> Result<T> {
        let mut found = None;
        self.wait_until_within(patience, what, |_| {
            found = job.try_recv().ok();
            found.is_some()
        })?;
        found.context("a task ended without a result")
    }

    /// Waits until all of `among` run and agree on a leader among themselves, and returns its id.
    pub fn wait_for_leader(&mut self, among: &[u64]) -> Result<u64> {
        let mut leader = None;
        self.wait_until("a leader is agreed upon", |world| {
            let statuses: Vec<_> = among.iter().filter_map(|&id| world.status(id)).collect();
            leader = statuses
                .iter()
                .find(|status| status.role == Role::Leader)
                .map(|status| status.node);
            statuses.len() == among.len()
                && leader.is_some()
                && statuses
                    .iter()
                    .all(|status| status.leader.as_ref().map(|hint| hint.node) == leader)
        })?;
        leader.ok_or_else(|| anyhow!("no leader"))
    }

    /// The node that reports itself as leader in the highest term, if there is one.
    pub fn current_leader(&self) -> Option<u64> {
        self.statuses()
            .values()
            .filter(|status| status.role == Role::Leader)
            .max_by_key(|status| status.term)
            .map(|status| status.node)
    }

    /// Waits until every node has applied the bootstrap.
    pub fn wait_until_bootstrapped(&mut self) -> Result<()> {
        self.wait_until("the ledger is bootstrapped everywhere", |world| {
            let statuses = world.statuses();
            statuses.len() == world.hosts.len()
                && statuses.values().all(|status| status.ledger_id.is_some())
        })
    }

    /// Waits until all nodes have applied their whole logs up to the same index.
    pub fn wait_until_applied(&mut self) -> Result<()> {
        self.wait_until("all nodes have applied equally far", |world| {
            let statuses = world.statuses();
            let mut indexes = statuses
                .values()
                .map(|status| (status.applied, status.last_log));
            let first = indexes.next();
            statuses.len() == world.hosts.len()
                && first.is_some_and(|(applied, last)| applied == last)
                && indexes.all(|index| Some(index) == first)
        })
    }

    /// Whether a message is on its way between two machines.
    pub fn has_message_in_flight(&self) -> bool {
        let mut has_message = false;
        self.sim
            .links(|links| has_message = links.flatten().next().is_some());
        has_message
    }

    /// The simulated network, for faults.
    pub fn network(&mut self) -> &mut Sim<'static> {
        &mut self.sim
    }

    /// Cuts a node off from all other machines, in both directions.
    pub fn isolate(&mut self, id: u64) {
        let name = node_name(id);
        for other in self.machines.keys().filter(|other| **other != name) {
            self.sim.partition(name.as_str(), other.as_str());
        }
        self.note(format_args!("node {id} is cut off"));
    }

    /// Repairs the links between a node and all other machines.
    pub fn reconnect(&mut self, id: u64) {
        let name = node_name(id);
        for other in self.machines.keys().filter(|other| **other != name) {
            self.sim.repair(name.as_str(), other.as_str());
        }
        self.note(format_args!("node {id} is reachable again"));
    }

    /// Cuts a client off from all nodes, in both directions.
    pub fn cut_off_client(&mut self, name: &str) {
        for &id in self.hosts.keys() {
            self.sim.partition(name, node_name(id));
        }
    }

    pub fn reconnect_client(&mut self, name: &str) {
        for &id in self.hosts.keys() {
            self.sim.repair(name, node_name(id));
        }
    }

    /// Stops the processes of a machine: they neither read nor write, and their clocks stand still.
    /// `suspended`: the whole machine sleeps, and its monotonic clock does not count that time.
    pub fn stop_machine(&mut self, name: &str, suspended: bool) {
        if let Some(machine) = self.machines.get(name) {
            machine.clock.set_true_time(self.sim.elapsed());
            machine.clock.stop(suspended);
        }
        let how = if suspended { "suspended" } else { "stopped" };
        self.note(format_args!("{name} is {how}"));
    }

    pub fn resume_machine(&mut self, name: &str) {
        if let Some(machine) = self.machines.get(name) {
            machine.clock.set_true_time(self.sim.elapsed());
            machine.clock.resume();
        }
        self.note(format_args!("{name} goes on"));
    }

    fn end_process(&mut self, id: u64, crash: Crash) {
        let Some(host) = self.hosts.get(&id).cloned() else {
            return;
        };
        host.forget_process();
        self.sim.crash(node_name(id));
        host.disk.crash(crash);
        self.roles.remove(&id);
        self.taken.remove(&id);
        for (_, property) in &mut self.properties {
            property.crashed(id);
        }
    }

    /// Checks the properties, then kills a node's process. Its disk loses the unsynced writes.
    pub fn crash(&mut self, id: u64) -> Result<()> {
        self.crash_as(id, Crash::default())
    }

    /// Like [`World::crash`], with control over the unsynced writes.
    pub fn crash_as(&mut self, id: u64, crash: Crash) -> Result<()> {
        // First reads its records: no other node may have seen them yet.
        self.check_properties()?;
        let host = self.hosts.get(&id).ok_or_else(|| anyhow!("no host {id}"))?;
        let lost = host.disk.unsynced().saturating_sub(crash.batches_kept);
        self.end_process(id, crash);
        self.note(format_args!(
            "node {id} crashes and loses {lost} unsynced writes"
        ));
        Ok(())
    }

    /// Starts a new process on the node's machine, with the same disk.
    pub fn restart(&mut self, id: u64) {
        if let Some(host) = self.hosts.get(&id) {
            host.begin_process();
        }
        self.sim.bounce(node_name(id));
        self.note(format_args!("node {id} starts again"));
    }

    /// Kills a client's process and starts it again. For a worker this includes its gate.
    pub fn bounce_client(&mut self, name: &str) {
        self.sim.bounce(name);
        self.note(format_args!("{name} is killed and starts again"));
    }

    /// Checks that the audit records so far explain every answer, after all disks were lost. Skips
    /// that within [`BLIND_FOR`] after a node's own exit, whose last records may be unread.
    pub fn all_lost(&mut self) -> Result<()> {
        self.note(format_args!("every disk is lost"));
        if self.may_lack_records() {
            return Ok(());
        }
        self.check_all(|property, end| property.lost(end))
    }

    /// Whether a node has exited by itself so recently that its last records may be unread.
    pub fn may_lack_records(&self) -> bool {
        self.blind.is_some_and(|(_, until)| self.elapsed() < until)
    }

    /// Rewinds the records, the replay and the properties to a backup of the first `kept` records,
    /// and marks the time since as lost. All nodes must be down, and none of their answers on the
    /// way. The lost records' indexes are used again. The provider's books stay as they are.
    pub fn restored_at(&mut self, kept: u64) -> Result<()> {
        let kept_len = usize::try_from(kept)?;
        let lost = self.records.split_off(kept_len.min(self.records.len()));
        let since = lost
            .first()
            .map_or(self.sim.elapsed(), |seen| seen.not_before);
        let granted = |seen: &SeenRecord| {
            let acquired = matches!(seen.record.what, AuditEvent::Acquired { .. });
            acquired.then_some(seen.record.token.0)
        };
        self.record.forget(since, lost.iter().filter_map(granted));
        self.replay = Replay::default();
        for seen in &self.records {
            self.replay.step(&seen.record, seen.at, |_| ());
        }
        let last = self.records.last().map(|seen| seen.record.at);
        for (_, property) in &mut self.properties {
            property.restored(kept, last.unwrap_or_default());
        }
        self.note(format_args!("records from {} on are lost", kept + 1));
        Ok(())
    }

    /// Checks what must hold at the end. To be called after the faults, when all nodes have applied
    /// the whole log.
    pub fn check_final_state(&mut self) -> Result<()> {
        self.check_properties()?;
        self.check_all(|property, end| property.end(end))
    }

    fn check_all(
        &mut self,
        ask: impl Fn(&mut dyn Property, &FinalState<'_>) -> PropertyResult,
    ) -> Result<()> {
        let books = self.provider.books();
        let end = FinalState {
            replay: &self.replay,
            records: &self.records,
            books: &books,
            record: &self.record,
            invoices: &self.invoices,
        };
        for (name, property) in &mut self.properties {
            name_property(name, ask(&mut **property, &end))?;
        }
        Ok(())
    }
}

fn name_property(property: &str, verdict: PropertyResult) -> Result<()> {
    verdict.map_err(|(invoice, what)| broken(property, invoice.as_deref(), what))
}

/// Lets turmoil run the machine: `run` is one process, from its start to its end.
fn add_host<M: 'static, F: Future<Output = turmoil::Result> + 'static>(
    sim: &mut Sim<'static>,
    name: &str,
    machine: &Arc<M>,
    run: fn(Arc<M>) -> F,
) {
    let machine = machine.clone();
    sim.host(name, move || run(machine.clone()));
}

fn align_task_ids() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    runtime.block_on(async {
        loop {
            let id = tokio::spawn(async {}).id().to_string().parse::<u64>()?;
            if id % TASK_IDS_ALIGNED == 0 {
                return Ok(());
            }
        }
    })
}
