//! Starts, signals and stops real processes on this machine: clusters of billingd, the sandbox,
//! workers.

mod acquire_load;
pub mod application;
mod cluster;
mod command;
mod data_template;
pub mod dev;
mod faketime;
mod faulty_disks;
mod holding_proxy;
pub mod manual;
mod mariadb;
mod mounts;
mod node_setup;
mod orphans;
pub mod own_charges;
mod ports;
mod postgres;
mod process;
mod provider;
mod released;
pub mod scrape;
pub mod steps;
mod virtual_network;
mod wait;

pub use acquire_load::{AcquireLoad, check_lease, check_leases};
pub use cluster::{Cluster, ClusterOptions, NodeHost, NodeView, invoice, invoices};
pub use command::{Finished, compile_library, copy_folder, run};
pub use faketime::faketime;
pub use faulty_disks::FaultyDisks;
pub use holding_proxy::{Direction, HoldingProxy};
pub use mariadb::MariaDb;
pub use mounts::{mount, private_mounts};
pub use node_setup::{NodeSetup, SERVING};
pub use ports::{free_ports, is_free};
pub use postgres::Postgres;
pub use process::{HTTP_LISTEN, Output, Process, Signal, binary};
pub use provider::{Provider, TEST_KEY};
pub use released::{RELEASES, Release, ReleasedPrograms, build_client};
pub use virtual_network::VirtualNetwork;
pub use wait::{TIMEOUT, wait_for, wait_until};
