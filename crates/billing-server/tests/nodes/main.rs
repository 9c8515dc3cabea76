//! Real nodes in the test's process, and the settings that a node starts with.

mod config;
mod harness;

/// Elections, snapshots, members and restores, through the API of `Node`.
mod replication {
    mod basics;
    mod commands;
    mod divergence;
    mod endings;
    mod failover;
    mod folders;
    mod forge;
    mod membership;
    pub mod restored;
    mod silence;
    mod slow_nodes;
    mod snapshots;
    mod time;
}

/// The gRPC services, through generated clients.
mod services {
    mod application;
    mod archive;
    mod balance;
    mod calls;
    mod charge;
    mod cluster;
    mod damage;
    mod due_invoices;
    mod events;
    mod find_ids;
    mod forwarding;
    mod invoice;
    mod journal;
    mod lease;
    mod look_ups;
    mod membership;
    mod memory_limit;
    mod movements;
    mod own_charge;
    mod own_payments;
    mod payment_check;
    mod pipeline;
    mod report;
    mod upgrade;
    mod watch;
}
