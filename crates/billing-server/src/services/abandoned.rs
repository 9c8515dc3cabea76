//! Closes the session or lease that a request has created, if the node drew its id and the client
//! never got the response. Such a client does not know the id, so the lease would otherwise stay
//! until its TTL.
//!
//! A request with an id of its own is left alone. Its client may repeat it, perhaps at another
//! node, and must then find what the first copy made.

use billing_core::{Actor, CloseSession, Command, SessionId};

use crate::node::Node;

/// The requests of one call whose ids this node drew. A lease without a session has a session of
/// its own, under the id of its request. Dropped before [`DrawnIds::answered`], this closes the
/// sessions in the background.
pub struct DrawnIds {
    node: Node,
    actor: Actor,
    /// The position of each request in its batch, and its id.
    drawn: Vec<(usize, SessionId)>,
}

impl DrawnIds {
    /// Guards the session ids that this node drew, each with the position of its request. Dropping
    /// the guard closes those sessions.
    pub fn new(node: Node, actor: Actor, drawn: Vec<(usize, SessionId)>) -> DrawnIds {
        DrawnIds { node, actor, drawn }
    }

    /// Call this when the response is ready. Closes only the sessions of requests whose outcome is
    /// unknown: their client learns no id either.
    pub fn answered(mut self, is_unknown: impl Fn(usize) -> bool) {
        self.drawn.retain(|(position, _)| is_unknown(*position));
    }
}

impl Drop for DrawnIds {
    fn drop(&mut self) {
        for (_, session) in self.drawn.drain(..) {
            // This also refuses the request if it is applied later.
            let close = Command::CloseSession(CloseSession { session });
            self.node.propose_in_background(self.actor.clone(), close);
        }
    }
}
