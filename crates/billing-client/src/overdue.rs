//! Notices that a node that does not respond is no longer the leader. A frozen or cut-off leader
//! closes no connection, and the others replace it long before an HTTP/2 ping to it times out.

use std::time::Duration;

use billing_env::{MonoTime, within};
use billing_proto::{status::LEADER_ADDRESS, v1};

use crate::{client::Client, nodes::Node, unary};

/// After this long without a response the client asks who leads. With default settings no other
/// node leads earlier.
const OVERDUE_AFTER: Duration = Duration::from_millis(300);
/// The pause between two rounds of asking who leads is this fraction of the time waited, so that a
/// slow cluster is asked seldom.
const PAUSES_PER_WAIT: u32 = 10;

impl Client {
    /// Completes once another node is known to lead instead of `node`. After `OVERDUE_AFTER` it
    /// asks the other endpoints again and again who leads, and sends later calls to that leader.
    /// Never completes if `node` is not the known leader at the start.
    pub(crate) async fn replaced(&self, node: &Node) {
        if self.inner.nodes.leads(node) != Some(true) {
            return std::future::pending().await;
        }
        let clock = &*self.inner.env.clock;
        let begun_at = clock.monotonic();
        clock.sleep(OVERDUE_AFTER).await;
        // In a box: nearly all attempts end before this.
        Box::pin(self.ask_until_replaced(node, begun_at)).await;
    }

    async fn ask_until_replaced(&self, node: &Node, begun_at: MonoTime) {
        let clock = &*self.inner.env.clock;
        let is_replaced = || self.inner.nodes.leads(node) == Some(false);
        // One attempt asks for all others.
        let _asking = self.inner.asking_who_leads.lock().await;
        while !is_replaced() {
            let waited = clock.monotonic().since(begun_at);
            for other in self.endpoints() {
                if *other != *node.address {
                    within(clock, waited, self.ask_who_leads(&other)).await;
                }
                if is_replaced() {
                    return;
                }
            }
            clock.sleep(waited / PAUSES_PER_WAIT).await;
        }
    }

    /// Each response names the leader. GetIdentity needs no role, and an overloaded node serves it.
    async fn ask_who_leads(&self, address: &str) {
        let nodes = &self.inner.nodes;
        let response = unary::call(nodes.at(address), &v1::GetIdentityRequest {}).await;
        let metadata = match &response {
            Ok(response) => response.metadata(),
            Err(status) => status.metadata(),
        };
        // A former leader that is cut off from the other nodes still names itself.
        if metadata
            .get(LEADER_ADDRESS)
            .is_some_and(|named| named != address)
        {
            nodes.learn_leader(metadata);
        }
    }
}
