//! Says which step a reconciliation is in, and how far it is.

use std::cell::Cell;

use billing_gate::{Gate, Slowed};

/// The progress of a reconciliation: its current step, and how many items of that step are done.
#[derive(Default)]
pub struct Steps {
    name: Cell<&'static str>,
    done: Cell<u64>,
    total: Cell<Option<u64>>,
}

impl Steps {
    /// Begins the next step. `total`: its number of items, if that is known.
    pub(super) fn begin(&self, name: &'static str, total: Option<u64>) {
        self.name.set(name);
        self.done.set(0);
        self.total.set(total);
    }

    /// Counts one item as done.
    pub(super) fn advance(&self) {
        self.done.set(self.done.get() + 1);
    }

    /// Returns a progress line for people. It also says how long the gate still pauses its
    /// requests.
    pub fn line(&self, gate: &Gate) -> String {
        let mut line = format!("{}: {}", self.name.get(), self.done.get());
        if let Some(total) = self.total.get() {
            line += &format!(" of {total}");
        }
        if let Some(Slowed::Paused { left, why }) = gate.slowed() {
            line += &format!("; waiting {}s more: {why}", left.as_secs() + 1);
        }
        line
    }
}
