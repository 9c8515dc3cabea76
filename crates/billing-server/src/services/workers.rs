//! Remembers the workers that have announced themselves to this node. Only `doctor` reads them.

use std::collections::BTreeMap;
use std::time::Duration;

use billing_env::MonoTime;
use billing_proto::{status, v1};
use parking_lot::Mutex;
use tonic::Status;

/// A worker announces itself three times in this period.
const KEPT_FOR: Duration = Duration::from_secs(15);
/// A further worker is refused with RESOURCE_EXHAUSTED.
const WORKERS_MAX: usize = 1_000;

/// The newest announcement of each worker with its time, by the worker's id.
#[derive(Default)]
pub struct AnnouncedWorkers(Mutex<BTreeMap<Vec<u8>, (MonoTime, v1::WorkerSetup)>>);

impl AnnouncedWorkers {
    pub fn note(&self, setup: v1::WorkerSetup, now: MonoTime) -> Result<(), Status> {
        let mut workers = self.0.lock();
        workers.retain(|id, (at, _)| *id != setup.worker_id && now.since(*at) < KEPT_FOR);
        if workers.len() >= WORKERS_MAX {
            return Err(status::queue_full("announced workers", WORKERS_MAX));
        }
        workers.insert(setup.worker_id.clone(), (now, setup));
        Ok(())
    }

    pub fn forget(&self, worker_id: &[u8]) {
        self.0.lock().remove(worker_id);
    }

    pub fn list(&self, now: MonoTime) -> Vec<v1::AnnouncedWorker> {
        self.0
            .lock()
            .values()
            .filter(|(at, _)| now.since(*at) < KEPT_FOR)
            .map(|(at, setup)| v1::AnnouncedWorker {
                setup: Some(setup.clone()),
                age_ms: u64::try_from(now.since(*at).as_millis()).unwrap_or(u64::MAX),
            })
            .collect()
    }
}
