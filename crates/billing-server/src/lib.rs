//! `billingd` as a library: one node of the cluster. This crate knows no rule about money;
//! `billing-core` does.
//!
//! `process` is the life of the daemon, `server` serves one node to its clients, `services` answers
//! the gRPC calls, and `node` replicates the ledger. `settings` declares what an operator can set.
//! No type of the consensus library is public.

// Without the process, some of its helpers have no caller. The default build finds real dead code.
#![cfg_attr(not(feature = "program"), allow(dead_code))]

mod accepted;
pub mod access;
pub mod address;
pub mod cli;
mod cluster_name;
mod collection_report;
pub mod config;
pub mod exit;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
#[cfg(feature = "program")]
mod http;
#[cfg(feature = "program")]
mod http_leases;
pub mod join;
mod memory;
#[cfg(feature = "program")]
mod metrics;
pub mod node;
mod open_files;
#[cfg(feature = "program")]
pub mod process;
pub mod raft;
mod readiness;
mod recorded_address;
pub mod restore;
pub mod server;
pub mod services;
pub mod settings;
#[cfg(feature = "program")]
mod systemd;
pub mod telemetry;
pub mod tls;

pub use raft::FORMAT;
