//! The store on real and simulated disks.

mod bounds;
#[path = "../common/mod.rs"]
mod common;
mod conformance;
mod damage;
mod folder;
mod journal;
mod log_check;
mod snapshot_space;
