//! Compares the ledger with the payment provider's own records ("books"): was each invoice charged
//! exactly once?

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use billing_client::Client;
use billing_client::v1::{self, InvoiceStatus as Status};
use futures::TryStreamExt;
use serde::Deserialize;

use crate::http;

/// The most invoices or leases that a list call returns at once.
pub const PAGE_SIZE: u32 = 1_000;
/// The sandbox files charges without an invoice in their metadata under this name.
const NO_INVOICE: &str = "?";

/// One charge in the provider's books: id, amount in minor units, currency, status.
#[derive(Debug, Clone, Deserialize)]
pub struct BookedCharge(pub String, pub u64, pub String, pub String);

impl BookedCharge {
    pub fn succeeded(&self) -> bool {
        self.3 == "succeeded"
    }
}

/// The provider's charges, by the invoice id in their metadata.
#[derive(Debug, Default, Deserialize)]
pub struct Books {
    pub invoices: BTreeMap<String, Vec<BookedCharge>>,
}

/// Reads the books of the sandbox at `address` (`host:port`).
pub async fn ask(address: &str) -> Result<Books> {
    let response = http::get(&format!("http://{address}/_config/books"))
        .await
        .and_then(http::Response::ok)
        .with_context(|| format!("cannot read the provider's books at {address}"))?;
    serde_json::from_str(&response.body).context("cannot parse the provider's books")
}

/// One invoice as the ledger has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerEntry {
    pub status: Status,
    pub amount_minor: u64,
    pub currency: String,
    /// Empty when the ledger has no charge.
    pub reference: String,
    /// Unix seconds. The ledger refuses a charge before this time.
    pub due_at: i64,
}

/// Reads every invoice of the ledger, linearizably.
pub async fn ledger(client: &Client) -> Result<BTreeMap<String, LedgerEntry>> {
    let mut all = BTreeMap::new();
    let request = v1::ListInvoicesRequest {
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    let mut found = std::pin::pin!(client.invoices(request));
    while let Some(found) = found.try_next().await? {
        let status = found.status();
        let Some(invoice) = found.invoice else {
            continue;
        };
        // Never submitted: a lease on an id without an invoice, such as the demo's probe takes.
        if invoice.customer_id.is_empty() {
            continue;
        }
        let entry = LedgerEntry {
            status,
            amount_minor: invoice.amount_minor.unsigned_abs(),
            currency: invoice.currency,
            reference: found.charge_reference,
            due_at: invoice.due_at.map_or(0, |due| due.seconds),
        };
        all.insert(invoice.invoice_id, entry);
    }
    Ok(all)
}

/// Counts over all invoices, and the contradictions between ledger and provider.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Comparison {
    pub invoices: usize,
    pub paid: usize,
    pub failed: usize,
    pub in_doubt: usize,
    pub review: usize,
    /// Any other status: PENDING, leased, WAITING or CANCELLED.
    pub unfinished: usize,
    /// Successful charges in the provider's books.
    pub charges: usize,
    /// Invoices with more than one successful charge.
    pub charged_twice: usize,
    /// Invoices that are PAID without a charge of that amount in the provider's books, or that the
    /// provider charged while the ledger has no charge.
    pub missing: usize,
    /// One sentence for each contradiction.
    pub findings: Vec<String>,
}

/// Compares the ledger's invoices with the provider's charges.
pub fn compare(ledger: &BTreeMap<String, LedgerEntry>, books: &Books) -> Comparison {
    let mut result = Comparison {
        invoices: ledger.len(),
        ..Comparison::default()
    };
    for (invoice, entry) in ledger {
        match entry.status {
            Status::Paid => result.paid += 1,
            Status::Failed => result.failed += 1,
            Status::InDoubt => result.in_doubt += 1,
            Status::Review => result.review += 1,
            _ => result.unfinished += 1,
        }
        let booked = books.invoices.get(invoice).map_or(&[][..], Vec::as_slice);
        let succeeded: Vec<_> = booked.iter().filter(|charge| charge.succeeded()).collect();
        if entry.status == Status::Paid {
            let as_invoiced = succeeded.iter().any(|charge| {
                charge.1 == entry.amount_minor && charge.2.eq_ignore_ascii_case(&entry.currency)
            });
            if !as_invoiced {
                result.missing += 1;
                result.findings.push(format!(
                    "{invoice} is PAID with reference {}, and the provider has no charge of {} {}",
                    entry.reference, entry.amount_minor, entry.currency
                ));
            }
        } else if !succeeded.is_empty() && entry.reference.is_empty() {
            result.missing += 1;
            result.findings.push(format!(
                "the provider charged {invoice} ({}), and the ledger knows of no charge",
                succeeded[0].0
            ));
        }
    }
    for (invoice, booked) in &books.invoices {
        let succeeded: Vec<_> = booked.iter().filter(|charge| charge.succeeded()).collect();
        result.charges += succeeded.len();
        if succeeded.len() > 1 && invoice != NO_INVOICE {
            result.charged_twice += 1;
            let ids: Vec<_> = succeeded.iter().map(|charge| charge.0.as_str()).collect();
            result.findings.push(format!(
                "{invoice} was charged {} times: {}",
                ids.len(),
                ids.join(", ")
            ));
        }
        if !succeeded.is_empty() && !ledger.contains_key(invoice) {
            result.missing += 1;
            result.findings.push(format!(
                "the provider charged {invoice}, which the ledger does not know"
            ));
        }
    }
    result
}

impl Comparison {
    /// Whether every invoice is PAID or FAILED, with exactly one successful charge for each PAID
    /// one.
    pub fn holds(&self) -> bool {
        self.findings.is_empty()
            && self.paid + self.failed == self.invoices
            && self.charges == self.paid
            && self.charged_twice == 0
            && self.missing == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger(entries: &[(&str, Status)]) -> BTreeMap<String, LedgerEntry> {
        let entry = |status| LedgerEntry {
            status,
            amount_minor: 1500,
            currency: "USD".to_owned(),
            reference: if status == Status::Paid {
                "pi_1".to_owned()
            } else {
                String::new()
            },
            due_at: 0,
        };
        entries
            .iter()
            .map(|(id, status)| ((*id).to_owned(), entry(*status)))
            .collect()
    }

    fn books(json: &str) -> Books {
        serde_json::from_str(json).expect("a test's own books")
    }

    #[test]
    fn one_charge_for_each_paid_invoice_holds() {
        let books = books(
            r#"{"invoices":{"a":[["ch_0",1500,"usd","failed"],["ch_1",1500,"usd","succeeded"]]}}"#,
        );
        let result = compare(
            &ledger(&[("a", Status::Paid), ("b", Status::Failed)]),
            &books,
        );
        assert!(result.holds(), "{result:?}");
        assert_eq!(
            (result.invoices, result.paid, result.failed, result.charges),
            (2, 1, 1, 1)
        );
    }

    #[test]
    fn every_contradiction_is_found() {
        let twice = r#"{"invoices":{"a":[["ch_1",1500,"usd","succeeded"],["ch_2",1500,"usd","succeeded"]]}}"#;
        let result = compare(&ledger(&[("a", Status::Paid)]), &books(twice));
        assert!(!result.holds() && result.charged_twice == 1 && result.charges == 2);

        let other_sum = r#"{"invoices":{"a":[["ch_1",999,"usd","succeeded"]]}}"#;
        let once = r#"{"invoices":{"a":[["ch_1",1500,"usd","succeeded"]]}}"#;
        let paid = [("a", Status::Paid)];
        let failed = [("a", Status::Failed)];
        for (case, entries, json) in [
            ("paid without a charge", &paid[..], r#"{"invoices":{}}"#),
            ("charged with another sum", &paid[..], other_sum),
            ("charged, and the ledger does not know", &failed[..], once),
            ("charged, and never submitted", &[], once),
        ] {
            let result = compare(&ledger(entries), &books(json));
            assert!(!result.holds() && result.missing == 1, "{case}");
        }

        for status in [Status::InDoubt, Status::Review, Status::Pending] {
            assert!(!compare(&ledger(&[("a", status)]), &books(r#"{"invoices":{}}"#)).holds());
        }
    }
}
