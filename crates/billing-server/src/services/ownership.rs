//! Keeps a caller to its own sessions and leases, and a charger off the workers' invoices, on a node
//! that checks roles.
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

    /// Whether this caller may touch only invoices that no worker charges.
    pub fn is_only_charger(&self) -> bool {
        self.principal().is_some_and(billing_rpc::is_only_charger)
    }

    /// Refuses a charger's request for an invoice that workers may charge, as far as this node has
    /// applied the log.
    pub fn check_invoice(&self, node: &Node, invoice: &InvoiceId) -> Result<(), OutOfBounds> {
        if self.is_only_charger() && node.is_of_workers(invoice) {
            let bound =
                "that of an invoice which no worker charges: the role charger allows no other";
            return Err(OutOfBounds::new("invoice_id", bound));
        }
        Ok(())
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
