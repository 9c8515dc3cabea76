//! Stalls a task at a chosen pause point of the product's code, as a garbage collector or a
//! hypervisor would. The other tasks of the process continue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{BoxFuture, PausePoints};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::record::RunRecord;

/// The pause points of a charge, in order.
pub const CHARGE_PAUSE_POINTS: [&str; 6] = [
    "before_begin",
    "after_begin",
    "before_send",
    "checked",
    "after_send",
    "before_settle",
];

/// The stalls that are set on one machine. Clones share them.
#[derive(Clone)]
pub struct Pauses {
    machine: String,
    record: RunRecord,
    stalls: Arc<Mutex<BTreeMap<&'static str, Duration>>>,
    /// How often each pause point was reached.
    reached: Arc<Mutex<BTreeMap<&'static str, u64>>>,
    /// The pause point at which every task waits.
    held: watch::Sender<Option<&'static str>>,
}

impl Pauses {
    pub fn new(machine: String, record: RunRecord) -> Pauses {
        Pauses {
            machine,
            record,
            stalls: Arc::default(),
            reached: Arc::default(),
            held: watch::Sender::new(None),
        }
    }

    /// Stalls the next task that reaches `at`, once.
    pub fn stall_at(&self, at: &'static str, lasts: Duration) {
        self.stalls.lock().insert(at, lasts);
    }

    /// Holds every task that reaches `at`, and releases those at any other point.
    pub fn hold_at(&self, at: Option<&'static str>) {
        self.held.send_replace(at);
    }

    /// How often a task has reached `at`, in any process on the machine.
    pub fn times_reached(&self, at: &str) -> u64 {
        self.reached.lock().get(at).copied().unwrap_or(0)
    }

    /// Whether no task has reached the stall at `at` yet.
    pub fn is_set(&self, at: &str) -> bool {
        self.stalls.lock().contains_key(at)
    }

    /// Removes the stalls that no task has reached yet.
    pub fn forget(&self) {
        self.stalls.lock().clear();
    }
}

impl PausePoints for Pauses {
    fn reach(&self, at: &'static str) -> BoxFuture<'static, ()> {
        *self.reached.lock().entry(at).or_default() += 1;
        let stall = self.stalls.lock().remove(at);
        let machine = self.machine.clone();
        let record = self.record.clone();
        let mut held = self.held.subscribe();
        Box::pin(async move {
            if *held.borrow() == Some(at) {
                record.note(format_args!("{machine} is held at {at}"));
                // An error means that the run has ended.
                let _ = held.wait_for(|held| *held != Some(at)).await;
            }
            if let Some(lasts) = stall {
                record.note(format_args!("{machine} stalls at {at} for {lasts:?}"));
                tokio::time::sleep(lasts).await;
                record.note(format_args!("{machine} goes on at {at}"));
            }
        })
    }
}
