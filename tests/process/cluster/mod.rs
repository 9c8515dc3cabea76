//! Nodes and their cluster: start, members, faults of disks and processes, backups, TLS and roles.

mod badinput;
mod disks;
mod divergence;
mod failover;
mod first_start;
mod full_disks;
mod full_memory;
mod health;
mod membership;
mod package;
mod pauses;
mod private;
mod replaced;
mod restore;
mod roles;
mod standby;
mod tls;
mod unix_users;
