//! A worker: claims due invoices and charges each of them until none is due.
//!
//! With `make cluster` running in another terminal, submit invoices with the `submit` example,
//! then: `cargo run -p billing-client --example claim_loop [HOST:PORT]`
//!
//! Start several at once, and stop any of them at any time. `billing-worker` is such a worker for
//! Stripe and other providers.

use std::{env, time::Duration};

use billing_client::{AttemptOutcome, Client, LeaseGuard, Terms, v1::Invoice};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let endpoint = env::args().nth(1).unwrap_or("127.0.0.1:7101".to_owned());
    let client = Client::connect([endpoint]).await?;
    let session = client.session("claim-loop-example").await?;
    loop {
        let claimed = session.claim(10).await?;
        if claimed.invoices.is_empty() {
            println!(
                "no invoice is due; the next one in {:?}",
                claimed.next_due_in
            );
            break;
        }
        for due in claimed.invoices {
            let lease = &due.guard;
            let id = &due.invoice.invoice_id;
            let Err(error) = charge(lease, &due.invoice).await else {
                println!("{id}: charged");
                continue;
            };
            println!("{id}: {error}");
            // Otherwise the next claim returns the invoice at once. Refused while an attempt is
            // open: the cluster then sets the time of the next try itself.
            let reason = error.to_string();
            let retry_in = Duration::from_secs(60);
            let postponed = client.postpone_invoice(id, lease.token(), &reason, retry_in);
            if let Err(failure) = postponed.await {
                println!("{id}: not postponed: {failure}");
            }
        } // Dropping `due` gives its lease back.
    }
    session.close().await?;
    Ok(())
}

async fn charge(lease: &LeaseGuard, invoice: &Invoice) -> anyhow::Result<()> {
    // An earlier worker may have charged. The invoice goes to REVIEW if no worker settles its
    // attempt. Continue that attempt only if your provider honours idempotency keys.
    anyhow::ensure!(lease.open_attempt().is_none(), "an attempt has no outcome");
    let attempt = lease.begin_charge(Terms::default()).await?;
    anyhow::ensure!(attempt.may_send(), "too late to send a request");
    let payment_id = pay(invoice, attempt.idempotency_key());
    attempt
        .settle(AttemptOutcome::charged(&payment_id)?)
        .await?;
    Ok(())
}

/// Stands for the request to your payment provider. The `charge_once` example also handles a decline
/// and a time-out.
fn pay(invoice: &Invoice, idempotency_key: &str) -> String {
    format!(
        "{}-{}-{idempotency_key}",
        invoice.amount_minor, invoice.currency
    )
}
