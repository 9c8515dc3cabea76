//! Charges invoices without a payment provider: workers claim them, begin a charge on each and
//! settle it as charged.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{AttemptOutcome, ClaimedInvoice, Client, SessionOptions, v1};
use futures::future::try_join_all;

const TTL: Duration = Duration::from_secs(30);
const WORKERS: usize = 16;
/// Invoices that a worker claims at once, and then charges side by side.
const CLAIM: u32 = 64;

/// Charges until no invoice is due, and returns how many were charged.
pub async fn charge_all(client: &Client) -> Result<u64> {
    let workers = (0..WORKERS).map(|number| work(client, number));
    Ok(try_join_all(workers).await?.into_iter().sum())
}

/// The id of the invoice's payment.
pub fn reference(invoice_id: &str) -> String {
    format!("ch-{invoice_id}")
}

async fn work(client: &Client, number: usize) -> Result<u64> {
    let options = SessionOptions::new(format!("worker-{number}"), TTL);
    let session = client.open_session(options).await?;
    let mut charged = 0;
    loop {
        let claimed = session.claim(CLAIM).await?.invoices;
        if claimed.is_empty() {
            return Ok(charged);
        }
        let charges = claimed.into_iter().map(|claimed| charge(client, claimed));
        charged += try_join_all(charges).await?.len() as u64;
    }
}

async fn charge(client: &Client, claimed: ClaimedInvoice) -> Result<()> {
    let ClaimedInvoice { guard, invoice } = claimed;
    let begun = client
        .begin_charge(&invoice.invoice_id, guard.token(), None)
        .await?;
    let outcome = AttemptOutcome::try_from(v1::settle_charge_request::Outcome::Charged(
        v1::settle_charge_request::Charged {
            reference: reference(&invoice.invoice_id),
            ..Default::default()
        },
    ))
    .context("the ledger refuses such a reference")?;
    let status = client
        .settle_charge(
            &invoice.invoice_id,
            guard.token(),
            &begun.attempt.idempotency_key,
            &outcome,
        )
        .await?;
    ensure!(
        status == v1::InvoiceStatus::Paid,
        "settled, and {} is {}",
        invoice.invoice_id,
        status.as_str_name()
    );
    guard.settled();
    Ok(())
}
