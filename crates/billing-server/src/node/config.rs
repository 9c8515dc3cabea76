//! How one node is set up, and how a new cluster is bootstrapped.

use std::collections::BTreeMap;
use std::time::Duration;

use billing_access::LocalUsers;
use billing_core::{LedgerId, TtlMs};
use billing_tls::Tls;

use crate::raft::bounds::CALL_TIMEOUT;
use crate::raft::{Offload, Peer};

/// How one node is set up. The cluster's name comes from the identity in its data folder.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    pub node: u64,
    /// The initial members, this node among them. Once the cluster is bootstrapped, the replicated
    /// membership counts instead.
    pub members: BTreeMap<u64, Peer>,
    /// Set at the first start of every initial member.
    pub bootstrap: Option<BootstrapConfig>,
    /// Tells the leader that this node must get no vote.
    pub standby: bool,
    /// For all ports, and for calls to other nodes. `None`: plain text.
    pub tls: Option<Tls>,
    /// The Unix users that the port for nodes serves. `None`: all.
    pub users: Option<LocalUsers>,
    pub heartbeat: Duration,
    pub election_timeout_min: Duration,
    pub election_timeout_max: Duration,
    /// How long a leader may send nothing and answer no probe. `None`: followers send no probes.
    pub leader_timeout: Option<Duration>,
    /// Entries between two snapshots, at least.
    pub snapshot_every: u64,
    /// Entries kept in the log although a snapshot holds them, for followers that lag a little.
    pub log_kept: u64,
    /// Settled invoices and audit records that stay in memory. The leader that finishes the
    /// upgrade, or bootstraps the cluster, sets both for all nodes.
    pub settled_kept: u32,
    pub audit_kept: u32,
    /// The memory in bytes above which the leader refuses new invoices. `None`: no limit.
    pub memory_max: Option<u64>,
    pub silence_max: SilenceMax,
    /// The pause between two background checks for damage. `None`: the node makes none.
    pub scrub_every: Option<Duration>,
    /// How long a start asks other nodes for a snapshot if its own are damaged. Zero: it fails.
    pub lost_snapshot_patience: Duration,
    pub offload: Offload,
    /// How long a call waits for its answer.
    pub call_timeout: Duration,
}

impl NodeConfig {
    /// Returns the default configuration. `billingd` replaces a value where there is a setting for
    /// it; the defaults of the settings are in `settings.rs`.
    pub fn new(node: u64, members: BTreeMap<u64, Peer>) -> NodeConfig {
        NodeConfig {
            node,
            members,
            bootstrap: None,
            standby: false,
            tls: None,
            users: None,
            heartbeat: Duration::from_millis(225),
            election_timeout_min: Duration::from_millis(1_000),
            election_timeout_max: Duration::from_millis(1_300),
            leader_timeout: None,
            snapshot_every: 50_000,
            log_kept: 10_000,
            settled_kept: billing_core::limits::SETTLED_KEPT_MAX,
            audit_kept: billing_core::limits::AUDIT_RECORDS_KEPT,
            memory_max: None,
            silence_max: SilenceMax::Default,
            scrub_every: Some(Duration::from_mins(10)),
            lost_snapshot_patience: Duration::from_secs(30),
            offload: Offload::Thread,
            call_timeout: CALL_TIMEOUT,
        }
    }
}

/// The time without a Begin after which the application counts as silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SilenceMax {
    /// Longer than a monthly run needs. It counts only from the first Begin on, because a cluster
    /// may serve leases or workers alone.
    Default,
    /// The operator expects calls, so this also counts before the first.
    Set(Duration),
    Off,
}

impl SilenceMax {
    /// Returns the period, or None if no silence counts.
    pub(crate) fn in_force(self, was_called: bool) -> Option<Duration> {
        match self {
            SilenceMax::Default => was_called.then_some(Duration::from_hours(35 * 24)),
            SilenceMax::Set(period) => Some(period),
            SilenceMax::Off => None,
        }
    }
}

/// What a node needs to bootstrap a new cluster, together with the other initial members. An
/// operator asks for that explicitly, once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootstrapConfig {
    pub ledger_id: LedgerId,
    /// The operator states that no invoice was ever charged under this ledger id.
    pub no_prior_charges: bool,
    /// The longest lease TTL that the ledger will grant.
    pub ttl_max: TtlMs,
}
