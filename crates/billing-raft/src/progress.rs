//! Logs how far a long step of a start has come.

/// Logs the beginning of a step, and each tenth of it.
pub struct Progress {
    doing: &'static str,
    total: u64,
    tenths: u64,
}

impl Progress {
    /// Logs that a step begins. `total` counts in the unit of the step, such as bytes or log
    /// entries.
    pub fn begin(doing: &'static str, total: u64) -> Progress {
        tracing::info!(percent = 0, "{doing}");
        Progress {
            doing,
            total,
            tenths: 0,
        }
    }

    /// Logs the progress whenever `done` reaches another tenth of the total. Logs nothing after the
    /// step is complete.
    pub fn reach(&mut self, done: u64) {
        let tenths = done.min(self.total).saturating_mul(10) / self.total.max(1);
        if tenths > self.tenths {
            self.tenths = tenths;
            tracing::info!(percent = tenths * 10, "{}", self.doing);
        }
    }
}
