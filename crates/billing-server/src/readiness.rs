//! Whether a node is ready for clients, as the health service, `/readyz` and the metrics report it.

/// `Ok` while the health service says SERVING, else the reason why it does not.
pub type Readiness = Result<(), &'static str>;

pub(crate) const STARTING: &str = "the node is starting";
/// A node gives this reason only after a quorum has confirmed its leader.
pub(crate) const AWAITS_UPGRADE: &str =
    "the upgrade is not finished: start every member with this version, or remove it";
