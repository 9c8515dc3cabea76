//! What a simulated world consists of. Each scenario chooses its settings.

use std::time::Duration;

use anyhow::Result;
use billing_core::TtlMs;
use billing_gate::GateConfig;

use crate::machines::node::NodeSettings;
use crate::profile::{self, Provider};

#[derive(Debug, Clone)]
pub struct WorldSettings {
    pub nodes: u64,
    pub workers: u64,
    pub callers: u64,
    pub provider: Provider,
    pub node: NodeSettings,
    /// The longest TTL of a lease. A restored cluster grants none for this long.
    pub ttl_max: TtlMs,
    /// How many plain locks, and how many invoices to charge without a gate, the callers share.
    pub locks: u64,
    pub by_hand: u64,
    pub worker_ttl: Duration,
    /// How many invoices a worker charges at once.
    pub concurrency: usize,
    /// The pause between two scans of a worker's table.
    pub scan_every: Duration,
    /// After a 500 the provider may still execute the charge, and the gates know that.
    pub late_completion: bool,
    /// Workers receive webhooks.
    pub webhooks: bool,
    /// The provider is Stripe in live mode, with its real durations.
    pub live: bool,
    /// Each message takes one tick, and the provider answers at once and has no rate limit.
    pub fast: bool,
    /// For a canary: the operator leaves out this one of `scenarios::CHOICES`.
    pub hidden_choice: Option<String>,
}

impl WorldSettings {
    /// The configuration of every gate in this world.
    pub fn gate(&self) -> Result<GateConfig> {
        let mut gate = profile::gate_config(self.provider)?;
        gate.profile.late_completion = Some(self.late_completion);
        Ok(gate)
    }
}

impl Default for WorldSettings {
    fn default() -> WorldSettings {
        WorldSettings {
            nodes: 3,
            workers: 0,
            callers: 0,
            provider: Provider::Objects,
            node: NodeSettings {
                snapshot_every: 200,
                log_kept: 50,
            },
            ttl_max: TtlMs::MAX,
            locks: 3,
            by_hand: 0,
            worker_ttl: Duration::from_secs(3),
            concurrency: 4,
            scan_every: Duration::from_millis(1_500),
            late_completion: false,
            webhooks: false,
            live: false,
            fast: false,
            hidden_choice: None,
        }
    }
}
