//! Leases and sessions, from each client and from the shell.

mod crowd;
mod examples;
mod exclusion;
mod hold;
mod http_leases;
mod idle;
mod like_flock;
mod locks;
pub mod python;
