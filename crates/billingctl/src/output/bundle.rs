//! How the bundle of a machine looks.

use super::{Json, Row, json::object};

/// A folder that `cluster setup` has written for one machine.
pub struct Bundle {
    pub host: String,
    pub dir: String,
    pub node_id: Option<u64>,
    pub standby: bool,
    pub worker: bool,
}

impl Row for Bundle {
    const HEADERS: &'static [&'static str] = &["MACHINE", "BUNDLE", "RUNS"];
    fn cells(&self) -> Vec<String> {
        let kind = if self.standby { "standby" } else { "node" };
        let node = self.node_id.map(|id| format!("{kind} {id}"));
        let worker = self.worker.then(|| "worker".to_owned());
        let runs: Vec<String> = node.into_iter().chain(worker).collect();
        vec![self.host.clone(), self.dir.clone(), runs.join(", ")]
    }
    fn json(self) -> Json {
        object! { Bundle { host, dir, node_id, standby, worker } = self }
    }
}
