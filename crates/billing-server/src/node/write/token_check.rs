//! Lets the leader check a command's fencing token for a follower. A follower learns of a commit
//! later than the client does, so it has often not applied the grant when the release arrives. To
//! catch up would cost it a linearizable read: a call to the leader and a round of heartbeats.

use billing_access::Owner;
use billing_core::{Command, FencingToken, InvoiceId, Ledger, ReleaseLease, RenewLease};
use serde::{Deserialize, Serialize};

/// Travels with a forwarded command. The leader proposes the command only if it has applied the
/// grant of its token, and answers `NotApplied` otherwise.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct TokenCheck {
    /// A lease that the command renews or releases must be this caller's. `None`: any lease.
    pub owner: Option<Owner>,
}

impl TokenCheck {
    /// Whether `ledger` has applied the grant of the command's token, and the lease is not another
    /// caller's.
    pub(in crate::node) fn passes(self, ledger: &Ledger, command: &Command) -> bool {
        let is_foreign = |(owner, (invoice, token))| is_foreign(ledger, owner, invoice, token);
        command.token_needed() <= ledger.token_last()
            && !self
                .owner
                .zip(lease_kept_or_ended(command))
                .is_some_and(is_foreign)
    }
}

/// Returns the invoice and the token of a `RenewLease`, or of a `ReleaseLease` by token. `None` for
/// all other commands, also a gate's: a gate may charge under a worker's lease.
pub(crate) fn lease_kept_or_ended(command: &Command) -> Option<(&InvoiceId, FencingToken)> {
    match command {
        Command::RenewLease(RenewLease { invoice, token, .. })
        | Command::ReleaseLease(ReleaseLease::ByToken { invoice, token }) => {
            Some((invoice, *token))
        }
        _ => None,
    }
}

/// Whether the lease with this token belongs to another caller than `owner`.
///
/// `ledger` must have applied the grant of `token`. It then suffices, however far it lags: a lease
/// never changes its session, and an ended lease never returns.
pub(in crate::node) fn is_foreign(
    ledger: &Ledger,
    owner: Owner,
    invoice: &InvoiceId,
    token: FencingToken,
) -> bool {
    let lease = ledger.lease(invoice);
    lease.is_some_and(|lease| lease.token == token && !owner.owns(lease.session.as_bytes()))
}

#[cfg(test)]
mod tests {
    use billing_core::{Actor, Bootstrap, Config, LedgerId, Stamp};
    use billing_proto::{request, v1};

    use super::*;

    #[test]
    fn only_the_owner_passes_and_only_with_a_granted_token() -> anyhow::Result<()> {
        let acquire = v1::AcquireLeaseRequest {
            invoice_id: "inv-7".into(),
            holder: "ana".into(),
            ttl_ms: 10_000,
            ..Default::default()
        };
        let bootstrap = Bootstrap {
            ledger_id: LedgerId::new("test")?,
            no_prior_charges: true,
        };
        let mut ledger = Ledger::new(Config::default());
        for command in [
            Command::Bootstrap(bootstrap),
            Command::AcquireLease(request::acquire_lease(&acquire, || [7; 16])?),
        ] {
            ledger.apply(Stamp::default(), &[(Actor::ledger(), command)]);
        }
        let invoice = InvoiceId::new("inv-7")?;
        let granted = ledger.token_last();
        let passes = |owner, token| {
            let invoice = invoice.clone();
            let release = Command::ReleaseLease(ReleaseLease::ByToken { invoice, token });
            TokenCheck { owner }.passes(&ledger, &release)
        };
        // An owner on the wire: the tag that ends its session ids, and that it has an identity.
        let ana = postcard::from_bytes(&[7, 7, 7, 7, 7, 7, 1])?;
        let ben = postcard::from_bytes(&[8, 8, 8, 8, 8, 8, 1])?;
        assert!(passes(None, granted) && passes(Some(ana), granted));
        assert!(!passes(Some(ben), granted));
        assert!(!passes(None, FencingToken(granted.0 + 1)));
        Ok(())
    }
}
