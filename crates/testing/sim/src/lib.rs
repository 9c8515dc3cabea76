//! The simulation: runs real nodes, clients, workers and gates on a network, disks and clocks that
//! a seed controls, and checks the properties that must always hold. See docs/internals/testing.md.
//!
//! Only `commands` reads a real clock: `system_clocks` hides the real clocks from a run.

#[cfg(not(tokio_unstable))]
compile_error!(
    "without --cfg tokio_unstable tokio draws its own random numbers and no seed repeats: \
     build inside the workspace (.cargo/config.toml sets it) and without a RUSTFLAGS variable"
);

mod clock;
pub mod commands;
mod faults;
mod ledger_log;
mod machines;
mod net;
mod pauses;
mod profile;
mod properties;
mod random;
mod record;
mod replay;
mod scenarios;
mod system_clocks;
mod world;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
