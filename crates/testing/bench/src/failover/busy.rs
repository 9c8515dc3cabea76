//! A machine under stress: every core is busy, and the nodes' syncs are slow half of the time.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use billing_testkit::harness::FaultyDisks;
use tokio::time::sleep;

use crate::{cluster::NODES, machine};

/// Disks are slow for this long, and then fast for as long.
const PHASE: Duration = Duration::from_secs(2);
const DELAYS_MS: [u16; 3] = [100, 500, 2_000];

/// Keeps every core busy for `length`. Meanwhile each of [`DELAYS_MS`] in turn is added to the
/// syncs of all nodes at once, and then to the syncs of each node alone.
pub async fn stress(disks: &FaultyDisks, length: Duration) -> Result<()> {
    let _busy = KeptBusy::start()?;
    let victims = std::iter::once(1..=NODES).chain((1..=NODES).map(|id| id..=id));
    let phases = DELAYS_MS
        .iter()
        .flat_map(|delay_ms| victims.clone().map(move |ids| (delay_ms, ids)));
    let began = Instant::now();
    for (delay_ms, ids) in phases.cycle().take_while(|_| began.elapsed() < length) {
        for state in [&format!("slow {delay_ms}"), "ok"] {
            ids.clone().try_for_each(|id| disks.set(id, state))?;
            sleep(PHASE).await;
        }
    }
    Ok(())
}

/// Keeps every core busy with one thread each, until dropped.
struct KeptBusy {
    over: Arc<AtomicBool>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl KeptBusy {
    fn start() -> Result<KeptBusy> {
        let over = Arc::new(AtomicBool::new(false));
        let threads = (0..machine::cores()?)
            .map(|_| {
                let over = over.clone();
                thread::Builder::new()
                    .name("busy".to_owned())
                    .spawn(move || while !over.load(Ordering::Relaxed) {})
            })
            .collect::<Result<_, _>>()?;
        Ok(KeptBusy { over, threads })
    }
}

impl Drop for KeptBusy {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // The thread cannot panic.
            let _ = thread.join();
        }
    }
}
