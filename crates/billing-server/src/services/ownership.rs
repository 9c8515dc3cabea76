//! Keeps a caller to its own sessions and leases, on a node that checks roles.
//!
//! The node that receives a request does this before it proposes the command. The ledger knows no
//! identities: a session's id names its owner.

use billing_access::Role;
use billing_core::{
    Command, FencingToken, InvoiceId, NamesSessions, OutOfBounds, ReleaseLease, RenewLease,
};

use super::caller::Caller;
use crate::node::Node;

impl Caller {
    /// The ledger's id of the session that this caller names `id`.
    pub fn session(&self, id: [u8; 16]) -> [u8; 16] {
        self.principal()
            .map_or(id, |principal| principal.session(id))
    }

    /// Replaces each session id in `command` by the ledger's id for this caller.
    pub fn scope(&self, command: &mut impl NamesSessions) {
        command.rename_sessions(&|id| self.session(id));
    }

    /// Refuses a command that renews or releases the lease of another caller, as
    /// [`Caller::check_lease`] does. A gate's commands pass: it may charge under a worker's lease.
    pub fn check_holder(&self, node: &Node, command: &Command) -> Result<(), OutOfBounds> {
        if let Command::RenewLease(RenewLease { invoice, token, .. })
        | Command::ReleaseLease(ReleaseLease::ByToken { invoice, token }) = command
        {
            self.check_lease(node, invoice, *token)?;
        }
        Ok(())
    }

    /// Refuses the fencing token of another caller's lease, unless this caller is an operator.
    ///
    /// `node` must have applied the grant of `token`. Its ledger then suffices, however far it
    /// lags: a lease never changes its session, and an ended lease never returns.
    pub fn check_lease(
        &self,
        node: &Node,
        invoice: &InvoiceId,
        token: FencingToken,
    ) -> Result<(), OutOfBounds> {
        if let Some(principal) = self.principal()
            && !principal.roles().contains(&Role::Operator)
            && let Some(lease) = node.lease(invoice)
            && lease.token == token
            && !principal.owns(lease.session.as_bytes())
        {
            let bound = "that of the caller's own lease: another identity acquired this one";
            return Err(OutOfBounds::new("token", bound));
        }
        Ok(())
    }
}
