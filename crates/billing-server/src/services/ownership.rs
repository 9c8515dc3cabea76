//! Keeps a caller to its own sessions and leases, on a node that checks roles.
//!
//! The node that receives a request does this before it proposes the command. The ledger knows no
//! identities: a session's id names its owner.

use billing_access::Role;
use billing_core::{
    AcquireLease, Command, FencingToken, InvoiceId, OutOfBounds, ReleaseLease, RenewLease,
    RequestId, Requester, SessionId,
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
    pub fn scope(&self, command: &mut Command) {
        match command {
            Command::OpenSession(open) => self.scope_session(&mut open.session),
            Command::KeepAlive(keep) => self.scope_session(&mut keep.session),
            Command::CloseSession(close) => self.scope_session(&mut close.session),
            Command::WithdrawWaiter(withdraw) => self.scope_session(&mut withdraw.session),
            Command::ClaimInvoices(claim) => self.scope_session(&mut claim.session),
            Command::AcquireLease(acquire) => self.scope_acquire(acquire),
            Command::AcquireLeases(all) => all.iter_mut().for_each(|one| self.scope_acquire(one)),
            Command::ReleaseLease(release) => self.scope_release(release),
            Command::ReleaseLeases(all) => all.iter_mut().for_each(|one| self.scope_release(one)),
            Command::WithRecords(with) => self.scope(&mut with.command),
            Command::Bootstrap(_)
            | Command::BootstrapWithin(_)
            | Command::Restore(_)
            | Command::RenewLease(_)
            | Command::RenewLeases(_)
            | Command::SubmitInvoice(_)
            | Command::SubmitOrCorrect(_)
            | Command::CancelInvoice(_)
            | Command::WithdrawInvoice(_)
            | Command::RequeueInvoice(_)
            | Command::RetryInvoice(_)
            | Command::PostponeInvoice(_)
            | Command::MarkInvoicePaid(_)
            | Command::BeginCharge(_)
            | Command::AttachProviderObject(_)
            | Command::SettleCharge(_)
            | Command::ResolveCharge(_)
            | Command::StrikePayment(_)
            | Command::ForgetObject(_)
            | Command::ForceRelease(_)
            | Command::PauseProvider(_)
            | Command::PauseCharges(_)
            | Command::AllowCharges(_)
            | Command::FinishUpgrade(_)
            | Command::Tick => {}
        }
    }

    pub fn scope_acquire(&self, acquire: &mut AcquireLease) {
        match &mut acquire.requester {
            Requester::Session { session, .. } => self.scope_session(session),
            Requester::Implicit { request, .. } => {
                *request = RequestId::new(self.session(*request.as_bytes()));
            }
        }
    }

    pub fn scope_release(&self, release: &mut ReleaseLease) {
        match release {
            ReleaseLease::BySeq { session, .. } => self.scope_session(session),
            ReleaseLease::ByToken { .. } => {}
        }
    }

    fn scope_session(&self, session: &mut SessionId) {
        *session = SessionId::new(self.session(*session.as_bytes()));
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
