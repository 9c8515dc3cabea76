//! Tells a holder whether its lease lasted until the end of its work.

use billing_env::within;
use billing_proto::ending::{Ending, read_ending};
use billing_types::{InvoiceId, Rejection};

use crate::{deadline::Loss, guard::LeaseGuard};

/// The holder of a lost lease waits for the cause for at most this fraction of the TTL.
const CAUSE_WAITS_PER_TTL: u32 = 10;

impl LeaseGuard {
    /// Asks the cluster whether the lease has lasted until now. Call it when the work has ended,
    /// before you release the lease: [`is_valid`](LeaseGuard::is_valid) asks no node, and so can
    /// miss a forced release.
    ///
    /// Fails if the lease was force-released or has expired. The holder's own charge ends the lease
    /// too, but is no loss, even if [`lost`](LeaseGuard::lost) has completed because of it. If the
    /// cluster does not tell the cause, only a loss that was known before this call counts.
    pub async fn confirm(&self) -> Result<(), Loss> {
        let known = self.loss();
        if known.is_none() && !self.has_ended().await {
            return Ok(());
        }
        let clock = &*self.client().env().clock;
        let limit = self.remaining().max(self.ttl() / CAUSE_WAITS_PER_TTL);
        let reading = read_ending(self.invoice_id(), self.token(), |page| {
            self.client().read(page)
        });
        let ending = within(clock, limit, reading).await.and_then(Result::ok);
        let result = match (known, ending) {
            (None | Some(Loss::GivenUp), Some(Ending::Revoked)) => Err(self.ended_by_cluster()),
            (None | Some(Loss::GivenUp), _) | (_, Some(Ending::Settled)) => Ok(()),
            (Some(loss), _) => Err(loss),
        };
        self.end(result.clone().err().unwrap_or(Loss::GivenUp));
        result
    }

    /// Whether the cluster answers that the lease has ended. Waits only until the local deadline,
    /// because a later answer may show an expiry that came after the work.
    async fn has_ended(&self) -> bool {
        let clock = &*self.client().env().clock;
        let reading = self.client().get_lease(self.invoice_id(), false);
        match within(clock, self.remaining(), reading).await {
            Some(Ok(lease)) => lease.is_none_or(|lease| lease.token != self.token().0),
            Some(Err(_)) | None => false,
        }
    }

    fn ended_by_cluster(&self) -> Loss {
        let token = self.token();
        Loss::Ended(match InvoiceId::new(self.invoice_id()) {
            Ok(invoice) => Rejection::LeaseEnded { invoice, token },
            Err(out_of_bounds) => out_of_bounds.into(),
        })
    }
}
