//! Tells a holder whether its lease lasted until the end of its work. The cluster refuses a token
//! in the same way after a forced release and after the holder's own payment, so this reads the
//! cause from the invoice's audit records.

use billing_core::{FencingToken, InvoiceId, Rejection};
use billing_env::within;
use billing_proto::{Failure, v1};

use crate::{client::Client, deadline::Loss, guard::LeaseGuard};

/// The holder of a lost lease waits for the cause for at most this fraction of the TTL.
const CAUSE_WAITS_PER_TTL: u32 = 10;
/// The records of a lease that has just ended are usually on the first page.
const RECORDS_PER_PAGE: u32 = 100;
/// The audit log's words for the outcomes of `SettleCharge`.
const OUTCOMES: [&str; 7] = [
    "charged",
    "declined",
    "not charged",
    "looked up",
    "object cancelled",
    "pending",
    "unknown",
];

/// How the cluster has ended a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// By the outcome of the holder's own charge.
    Settled,
    /// By a release or a change of the invoice, which the holder may have requested itself.
    Closed,
    /// By a forced release, an expiry, the end of the session, or a restore.
    Revoked,
}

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
        let reading = read_ending(self.client(), self.invoice_id(), self.token());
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

/// Reads the invoice's audit records back to the grant of `token`, and returns how that lease has
/// ended.
async fn read_ending(
    client: &Client,
    invoice_id: &str,
    token: FencingToken,
) -> Result<Ending, Failure> {
    let mut request = v1::GetInvoiceHistoryRequest {
        invoice_id: invoice_id.to_owned(),
        page_size: RECORDS_PER_PAGE,
        ..Default::default()
    };
    let mut records = Vec::new();
    loop {
        let page = match client.read(request.clone()).await {
            // A restore has lost all records of the invoice.
            Err(Failure::Rejected(Rejection::NotFound { .. })) => return Ok(Ending::Revoked),
            page => page?,
        };
        let has_grant = page
            .records
            .iter()
            .any(|record| record.what == "acquired" && record.token <= token.0);
        let is_relevant =
            |record: &v1::AuditRecord| record.token == token.0 || record.what == "charged";
        records.extend(page.records.into_iter().filter(is_relevant));
        if has_grant || page.next_page_token.is_empty() {
            return Ok(ending(&records, token));
        }
        request.page_token = page.next_page_token;
    }
}

/// Returns how the lease with `token` has ended. Without a record of its end it counts as revoked:
/// a restore has lost it.
fn ending(records: &[v1::AuditRecord], token: FencingToken) -> Ending {
    let own = || records.iter().filter(|record| record.token == token.0);
    let has = |word: &str| own().any(|record| record.what == word);
    // A webhook can report the holder's payment first. Its record has the key, but no token.
    let is_own_payment = |payment: &v1::AuditRecord| {
        payment.what == "charged"
            && !payment.idempotency_key.is_empty()
            && own().any(|record| record.idempotency_key == payment.idempotency_key)
    };
    let has_outcome = OUTCOMES.into_iter().any(has) || records.iter().any(is_own_payment);
    if has("lease ended") && has_outcome {
        Ending::Settled
    } else if has("lease ended") || has("released") {
        Ending::Closed
    } else {
        Ending::Revoked
    }
}

#[cfg(test)]
mod tests {
    use super::{Ending::*, *};

    /// The token, the word and the idempotency key.
    type Record = (u64, &'static str, &'static str);

    #[test]
    fn only_the_outcome_of_its_own_charge_settles_a_lease() {
        let begun = (7, "begun", "key-1");
        let ended = (7, "lease ended", "");
        let cases: [(&[Record], Ending); 10] = [
            (&[begun, (7, "charged", "key-1"), ended], Settled),
            (&[begun, (7, "declined", "key-1"), ended], Settled),
            (&[begun, (0, "charged", "key-1"), ended], Settled),
            (&[begun, (0, "charged", "key-0"), ended], Closed),
            (&[(0, "charged", ""), ended], Closed),
            (&[(7, "released", ""), (8, "force-released", "")], Closed),
            (&[(7, "force-released", ""), (7, "charged", "k")], Revoked),
            (&[(7, "lease expired", ""), (8, "released", "")], Revoked),
            (&[(7, "lease ended with its session", "")], Revoked),
            (&[], Revoked),
        ];
        for (history, expected) in cases {
            let records: Vec<_> = history
                .iter()
                .map(|&(token, what, key)| v1::AuditRecord {
                    token,
                    what: what.to_owned(),
                    idempotency_key: key.to_owned(),
                    ..Default::default()
                })
                .collect();
            assert_eq!(ending(&records, FencingToken(7)), expected, "{history:?}");
        }
    }
}
