//! Reads from the audit log how a lease has ended. The cluster refuses a token in the same way
//! after a forced release, after the holder's own payment and after an earlier copy of the release.

use billing_types::limits::PAGE_MAX;
use billing_types::{FencingToken, Rejection};

use crate::{Failure, v1};

/// The newest two records are usually the lease's grant and its end. A node that has a whole page
/// in memory need not read its archive. Each further page is twice as long.
const FIRST_PAGE_SIZE: u32 = 2;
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
pub enum Ending {
    /// By the outcome of the holder's own charge.
    Settled,
    /// By a release or a change of the invoice, which the holder may have requested itself.
    Closed,
    /// By a forced release, an expiry, the end of the session, or a restore.
    Revoked,
}

/// Reads the invoice's audit records back to the grant of `token`, and returns how that lease has
/// ended. `read_page` calls `GetInvoiceHistory`.
pub async fn read_ending<F>(
    invoice_id: &str,
    token: FencingToken,
    read_page: impl Fn(v1::GetInvoiceHistoryRequest) -> F,
) -> Result<Ending, Failure>
where
    F: Future<Output = Result<v1::GetInvoiceHistoryResponse, Failure>>,
{
    let mut request = v1::GetInvoiceHistoryRequest {
        invoice_id: invoice_id.to_owned(),
        page_size: FIRST_PAGE_SIZE,
        ..Default::default()
    };
    let mut records = Vec::new();
    loop {
        let page = match read_page(request.clone()).await {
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
        request.page_size = (2 * request.page_size).min(PAGE_MAX as u32);
    }
}

/// Returns how the lease with `token` has ended. Without a record of its end it counts as revoked:
/// a restore has lost it.
fn ending(records: &[v1::AuditRecord], token: FencingToken) -> Ending {
    let own = || records.iter().filter(|record| record.token == token.0);
    let has = |word: &str| own().any(|record| record.what == word);
    let own_keys: Vec<_> = own()
        .filter(|record| record.what == "begun" || record.what == "taken over")
        .map(|record| &record.idempotency_key)
        .collect();
    // A webhook can report the holder's payment first. Its record has the key, but no token.
    let is_own_payment = |record: &v1::AuditRecord| {
        record.what == "charged" && own_keys.contains(&&record.idempotency_key)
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
        let cases: [(&[Record], Ending); 11] = [
            (&[begun, (7, "charged", "key-1"), ended], Settled),
            (&[begun, (7, "declined", "key-1"), ended], Settled),
            (&[begun, (0, "charged", "key-1"), ended], Settled),
            (&[begun, (0, "charged", "key-0"), ended], Closed),
            (&[(0, "charged", ""), ended], Closed),
            // The payment of an earlier holder's attempt.
            (&[(0, "charged", "k"), (7, "lease ended", "k")], Closed),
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
