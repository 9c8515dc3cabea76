//! Tells a client that renews too late that its lease has expired. The ledger forgets a free id
//! that has no invoice, so it can only answer that the lease has ended. The audit log says why.
//!
//! Only for renewals: after an acquire, clients take `LeaseEnded` as the sign to ask again.

use billing_core::{Ledger, Rejection, Reply};
use billing_proto::Failure;

use crate::node::{Consistency, Node};

/// Whether [`name_expiry`] may change this reply.
pub fn is_ended(reply: &Result<Reply, Failure>) -> bool {
    matches!(reply, Err(Failure::Rejected(Rejection::LeaseEnded { .. })))
}

/// Replaces `LeaseEnded` by `LeaseExpired` if the audit records in memory show the expiry.
pub async fn name_expiry(node: &Node, reply: &mut Result<Reply, Failure>) {
    let Err(Failure::Rejected(Rejection::LeaseEnded { invoice, token })) = &*reply else {
        return;
    };
    // Many late renewals must not keep other calls from this thread.
    tokio::task::coop::consume_budget().await;
    let token = *token;
    // `None`: this node is a follower that has not applied the end of the lease yet.
    let has_expired = |ledger: &Ledger| {
        let is_held = ledger.lease(invoice).is_some_and(|now| now.token == token);
        (!is_held && token <= ledger.token_last()).then(|| ledger.has_lease_expired(invoice, token))
    };
    let mut read = node.read(Consistency::Stale, has_expired).await;
    if matches!(read, Ok((None, _))) {
        read = node.read(Consistency::Linearizable, has_expired).await;
    }
    if matches!(read, Ok((Some(true), _))) {
        let invoice = invoice.clone();
        *reply = Err(Failure::Rejected(Rejection::LeaseExpired {
            invoice,
            token,
        }));
    }
}
