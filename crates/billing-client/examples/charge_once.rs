//! An application that charges invoices with its own call to a payment provider. Any number of
//! instances may run at once, and may die at any time: no invoice is charged twice.
//!
//! `make example` runs three instances of it on three nodes, and kills an instance and the leader.

use std::error::Error;
use std::{env, process, time::Duration};

use billing_client::{ChargeOutcome, Client, OwnCharge, Permission};
use billing_testkit::http::Request;
use serde_json::json;

type AnyError = Box<dyn Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), AnyError> {
    let client = Client::connect(env::var("BILLINGD_ENDPOINTS")?.split(',')).await?;
    let ttl = Duration::from_millis(env::var("TTL_MS")?.parse()?);
    let holder = format!("shop-{}", process::id());
    for id in env::args().skip(1) {
        let invoice = OwnCharge::new(&id, 4_900, "EUR", "cus_42").ttl(ttl);
        let send = |permission| charge(&id, permission);
        match client.charge_once(&invoice, &holder, send).await {
            Ok(result) => println!("{id}: {}", result.state.message),
            Err(error) => println!("{id}: {error}"),
        }
    }
    Ok(())
}

/// Stands for your provider's library. It sends one request, and never repeats it. After an error,
/// billingd treats the outcome as unknown.
async fn charge(invoice_id: &str, permission: Permission) -> Result<ChargeOutcome, AnyError> {
    let provider = env::var("PROVIDER_URL")?;
    let request = Request::new("POST /charges").json(&json!({
        "invoice_id": invoice_id,
        "amount_minor": permission.amount_minor(),
        "reference": permission.key(),
    }));
    let response = request.send(provider.trim_start_matches("http://")).await?;
    let body = response.json()?;
    let text = |field: &str| body[field].as_str().unwrap_or_default();
    match response.status {
        200 => Ok(ChargeOutcome::charged(text("id"))),
        402 => Ok(ChargeOutcome::declined(text("code"))),
        status => Err(format!("the provider has answered {status}").into()),
    }
}
