//! Keeps a caller to its own sessions and leases, on a node that checks roles.
//!
//! The node that receives a request does this before it proposes the command, or lets the leader do
//! it (`node/write/token_check.rs`). The ledger knows no identities: a session's id names its
//! owner.

use billing_access::{Owner, Role};
use billing_core::{Command, FencingToken, InvoiceId, NamesSessions, OutOfBounds};

use super::caller::Caller;
use crate::node::Node;
use crate::node::write::token_check::lease_kept_or_ended;

impl Caller {
    /// The ledger's id of the session that this caller names `id`. With roles, an id that does not
    /// belong to this caller is hashed into one that does, so no caller can name another one's
    /// session. Without roles it is `id`.
    pub fn session(&self, id: [u8; 16]) -> [u8; 16] {
        self.principal()
            .map_or(id, |principal| principal.session(id))
    }

    /// Replaces each session id in `command` by the ledger's id for this caller.
    pub fn scope(&self, command: &mut impl NamesSessions) {
        command.rename_sessions(&|id| self.session(id));
    }

    /// Refuses a command that renews or releases the lease of another caller, as
    /// [`Caller::check_lease`] does.
    pub fn check_holder(&self, node: &Node, command: &Command) -> Result<(), OutOfBounds> {
        lease_kept_or_ended(command).map_or(Ok(()), |(invoice, token)| {
            self.check_lease(node, invoice, token)
        })
    }

    /// Identifies the sessions whose leases this caller may renew and release. `None`: all, because
    /// it is an operator or the node checks no roles.
    pub fn owner(&self) -> Option<Owner> {
        let principal = self.principal()?;
        (!principal.roles().contains(&Role::Operator)).then(|| principal.owner())
    }

    /// Refuses the fencing token of another caller's lease, unless this caller is an operator.
    ///
    /// `node` must have applied the grant of `token`.
    pub fn check_lease(
        &self,
        node: &Node,
        invoice: &InvoiceId,
        token: FencingToken,
    ) -> Result<(), OutOfBounds> {
        if self
            .owner()
            .is_some_and(|owner| node.is_foreign(owner, invoice, token))
        {
            let bound = "that of the caller's own lease: another identity acquired this one";
            return Err(OutOfBounds::new("token", bound));
        }
        Ok(())
    }
}
