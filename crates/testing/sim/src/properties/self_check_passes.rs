//! The ledger checks each new attempt against its invariants once more (the *self-check*). That
//! check must never fail on any node: a false failure would keep an invoice from being charged.

use super::{FinalState, Observation, Property, PropertyResult};

#[derive(Default)]
pub struct SelfCheckPasses {
    failed_on: Option<u64>,
}

impl Property for SelfCheckPasses {
    fn observe(&mut self, observation: &Observation<'_>) -> PropertyResult {
        for (&id, node) in observation.nodes {
            if node.failed_self_checks > 0 {
                self.failed_on.get_or_insert(id);
            }
        }
        Ok(())
    }

    /// Reports only at the end, so that the other properties find a real fault by themselves.
    fn end(&mut self, _end: &FinalState<'_>) -> PropertyResult {
        match self.failed_on {
            Some(node) => Err((None, format!("a self-check failed on node {node}"))),
            None => Ok(()),
        }
    }
}
