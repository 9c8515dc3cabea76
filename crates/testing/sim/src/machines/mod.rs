//! The simulated machines, one file for each kind. They run the product's own code.

pub mod caller;
pub mod node;
pub mod operator;
pub mod other_ledger;
pub mod provider;
pub mod webhook_sender;
pub mod worker;

use std::sync::Arc;

use billing_env::Env;

use crate::clock::SimClock;
use crate::net::SimNet;
use crate::pauses::Pauses;
use crate::random::SeededRandom;
use crate::record::RunRecord;

pub const RAFT_PORT: u16 = 7201;
pub const CLIENT_PORT: u16 = 7101;
/// The operator's machine. The random numbers of each machine depend on its name: with another
/// name, the recorded seeds would no longer find their failures.
pub const OPERATOR: &str = "desk";
pub const OTHER_LEDGER: &str = "other-ledger";
/// The drift of clocks that callers and workers allow for.
pub const DRIFT_DECLARED: f64 = 0.01;

pub fn node_name(id: u64) -> String {
    format!("node-{id}")
}

pub fn worker_name(number: u64) -> String {
    format!("worker-{number}")
}

pub fn caller_name(number: u64) -> String {
    format!("caller-{number}")
}

/// The addresses of the initial nodes, for clients.
pub fn endpoints(nodes: u64) -> Vec<String> {
    (1..=nodes)
        .map(|id| format!("{}:{CLIENT_PORT}", node_name(id)))
        .collect()
}

/// The parts of a machine. They outlive its processes.
#[derive(Clone)]
pub struct Machine {
    pub name: String,
    pub clock: SimClock,
    pub pauses: Pauses,
    pub random: Arc<SeededRandom>,
    pub record: RunRecord,
}

impl Machine {
    /// `rate_ppm` is how fast the machine's clock runs ahead, in parts per million. Its random
    /// numbers depend on `seed` and `name`.
    pub fn new(name: String, seed: u64, rate_ppm: i64, record: RunRecord) -> Machine {
        let random = Arc::new(SeededRandom::new(seed, &name));
        Machine {
            clock: SimClock::new(rate_ppm),
            pauses: Pauses::new(name.clone(), record.clone()),
            name,
            random,
            record,
        }
    }

    /// The clock, network, random numbers and pause points for a process on this machine.
    pub fn env(&self) -> Env {
        Env {
            clock: Arc::new(self.clock.clone()),
            net: Arc::new(SimNet(self.clock.clone())),
            random: self.random.clone(),
            pauses: Arc::new(self.pauses.clone()),
        }
    }
}
