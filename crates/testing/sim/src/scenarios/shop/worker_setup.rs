//! How the operator has set up the shop's workers.

use std::collections::BTreeSet;

use super::story::PausePoint;

/// How the operator has started the second worker. The first one is always set up rightly.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum SecondWorker {
    #[default]
    LikeTheFirst,
    WithoutSource,
    WithTestKey,
}

/// How the workers are set up. A restart keeps it.
#[derive(Default)]
pub struct WorkerSetup {
    pub second: SecondWorker,
    /// The numbers of the workers that stay down until the operator starts them.
    pub stopped: BTreeSet<u64>,
    /// They run with `--retry-new-method`.
    pub retry_new_method: bool,
    /// They run with `--trust-row-ids`.
    pub trust_row_ids: bool,
    /// The operator is advised to run them once with that flag.
    pub must_trust_row_ids: bool,
    /// The list of payers has changed since they have read it.
    pub has_old_payers: bool,
    /// They change nothing, because the operator has not allowed charges since a restore.
    pub are_barred: bool,
    /// Each charge is held at this point.
    pub stalled_at: Option<PausePoint>,
}

impl WorkerSetup {
    pub fn is_any_stopped(&self) -> bool {
        !self.stopped.is_empty()
    }
}
