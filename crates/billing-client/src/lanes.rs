//! Bounds the open calls for own charges, so that more callers make a run slower and do not make it
//! fail. Further callers wait in order, and have sent nothing until their turn.

use tokio::sync::Semaphore;

/// Open calls of one lane. Begins and reports together stay below the bound of their stream, so a
/// report never waits behind Begins there either.
const OPEN_CALLS_MAX: usize = 256;

/// A kind of call that never waits behind another kind.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lane {
    Begins,
    Renewals,
    /// Outcomes, GiveBack, news, and the other calls about an own invoice.
    Reports,
}

/// The free places of each [`Lane`].
#[derive(Debug)]
pub(crate) struct Lanes {
    begins: Semaphore,
    renewals: Semaphore,
    reports: Semaphore,
}

impl Default for Lanes {
    fn default() -> Lanes {
        Lanes {
            begins: Semaphore::new(OPEN_CALLS_MAX),
            renewals: Semaphore::new(OPEN_CALLS_MAX),
            reports: Semaphore::new(OPEN_CALLS_MAX),
        }
    }
}

impl Lanes {
    pub fn places(&self, lane: Lane) -> &Semaphore {
        match lane {
            Lane::Begins => &self.begins,
            Lane::Renewals => &self.renewals,
            Lane::Reports => &self.reports,
        }
    }
}
