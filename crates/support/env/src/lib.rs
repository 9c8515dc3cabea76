//! The network, clocks, random numbers and pause points of a process, as traits that the simulation
//! implements too.
//!
//! All other crates use them through an [`Env`], and never call `std::time`, `tokio::net` or a
//! random number generator directly. `billing-store` has the same for disks.

mod clock;
mod connection_limit;
mod files;
mod net;
mod pause;
mod programs;
mod random;
mod reload;
mod wait;

use std::sync::Arc;

pub use clock::{BootTime, Clock, MonoTime, RealClock};
pub use connection_limit::{ConnectionLimit, ConnectionState, WhenBusy};
pub use files::{open_regular_file, read_small_file, read_small_text};
pub use futures::future::BoxFuture;
pub use net::{BoxIo, Io, Listener, Net, RealNet, loopback_or_insecure};
pub use pause::{NoPauses, PausePoints};
pub use programs::{MissingPrograms, find_programs};
pub use random::{RandomSource, RealRandom};
pub use reload::{Readings, Stable};
pub use wait::{doubled, within};

/// The version of the programs, the crates and the packages.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The `tracing` target of the spans that a process exports as traces.
pub const SPANS: &str = "spans";

/// The environment of one process, or of one simulated host. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    pub clock: Arc<dyn Clock>,
    pub net: Arc<dyn Net>,
    pub random: Arc<dyn RandomSource>,
    pub pauses: Arc<dyn PausePoints>,
}

impl Env {
    /// The operating system's clocks, sockets and random numbers, and no pauses.
    pub fn real() -> Env {
        Env {
            clock: Arc::new(RealClock::new()),
            net: Arc::new(RealNet),
            random: Arc::new(RealRandom),
            pauses: Arc::new(NoPauses),
        }
    }
}

impl std::fmt::Debug for Env {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Env")
    }
}
