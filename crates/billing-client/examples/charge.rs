//! Charges one invoice: records the attempt, calls the payment provider, and records its answer.
//!
//! With `make cluster` running in another terminal:
//! `cargo run -p billing-client --example charge [HOST:PORT]`

use std::env;

use billing_client::{AttemptOutcome, Client, Terms, types::Finality, v1::Invoice};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let endpoint = env::args().nth(1).unwrap_or("127.0.0.1:7101".to_owned());
    let client = Client::connect([endpoint]).await?;
    let invoice = Invoice {
        invoice_id: "charge-example".to_owned(),
        customer_id: "cus-1".to_owned(),
        amount_minor: 1_250, // 12.50 EUR
        currency: "EUR".to_owned(),
        ..Default::default()
    };
    client.submit_invoices([invoice], |_| {}).await?;

    let session = client.session("charge-example").await?;
    // Refused with "is paid already" when you run this program again.
    let lease = session.acquire("charge-example").await?;
    let attempt = lease.begin_charge(Terms::default()).await?;
    anyhow::ensure!(attempt.may_send(), "too late to send a request");
    let outcome = match post_payment(attempt.idempotency_key()).await {
        Some(Ok(payment_id)) => AttemptOutcome::charged(&payment_id)?,
        Some(Err(decline_code)) => AttemptOutcome::Declined {
            code: decline_code.parse()?,
            retryable: true,
            // This program sends one request with the key. The ledger knows whether another worker
            // sent one too.
            finality: Finality::SoleSend,
        },
        // The customer may have been charged. The next holder of the lease continues the attempt.
        None => AttemptOutcome::Unknown { detail: None },
    };
    let status = attempt.settle(outcome).await?;
    println!("{}: {}", attempt.idempotency_key(), status.as_str_name());
    session.close().await?;
    Ok(())
}

/// Stands for the HTTP request to your provider. Returns the payment's id or a decline code; `None`
/// after a time-out, or when the answer is not understood.
async fn post_payment(idempotency_key: &str) -> Option<Result<String, String>> {
    Some(Ok(format!("payment-for-{idempotency_key}")))
}
