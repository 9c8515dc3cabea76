//! Whether a node is ready for clients, as the health service, `/readyz` and the metrics report it.

/// `Ok` while the health service says SERVING, else the reason why it does not.
pub type Readiness = Result<(), &'static str>;

pub(crate) const STARTING: &str = "the node is starting";
