//! A machine with a client, on which scenarios run the tasks of an operator.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use billing_client::Client;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{Machine, endpoints};

const JOBS_QUEUED_MAX: usize = 1_024;

pub type OperatorJob = Box<dyn FnOnce(Client) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

pub struct OperatorMachine {
    pub machine: Machine,
    nodes: u64,
    jobs: Mutex<Option<mpsc::Sender<OperatorJob>>>,
}

impl OperatorMachine {
    pub fn new(machine: Machine, nodes: u64) -> OperatorMachine {
        OperatorMachine {
            machine,
            nodes,
            jobs: Mutex::default(),
        }
    }

    /// Queues `job`, which the process spawns with a client. Returns false if the machine does not
    /// run yet or the queue is full.
    pub fn give(&self, job: OperatorJob) -> bool {
        let jobs = self.jobs.lock();
        jobs.as_ref().is_some_and(|jobs| jobs.try_send(job).is_ok())
    }

    /// Runs the machine's process: starts each queued job with a client of the cluster.
    pub async fn run(self: Arc<OperatorMachine>) -> turmoil::Result {
        let client = Client::builder()
            .endpoints(endpoints(self.nodes))
            .env(self.machine.env())
            .build()?;
        let (sender, mut jobs) = mpsc::channel(JOBS_QUEUED_MAX);
        *self.jobs.lock() = Some(sender);
        while let Some(job) = jobs.recv().await {
            tokio::task::spawn_local(job(client.clone()));
        }
        Ok(())
    }
}
