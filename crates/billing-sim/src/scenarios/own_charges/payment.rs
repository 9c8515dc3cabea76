//! The application's own request to the provider: one POST to the sandbox's JSON API, without
//! retries.

use std::error::Error;
use std::time::Duration;

use billing_client::{ChargeOutcome, Permission};
use billing_env::{BoxIo, Net, within};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::company::Debt;
use crate::machines::Machine;
use crate::net::SimNet;
use crate::profile::{PROVIDER, PROVIDER_PORT, REQUEST_TIMEOUT};

pub const CURRENCY: &str = "USD";
/// The ledger's default waits would make a run last for hours.
pub const RETRY_IN: Option<Duration> = Some(Duration::from_secs(1));

/// An error means that the outcome is unknown.
pub type PaymentResult = Result<ChargeOutcome, Box<dyn Error + Send + Sync>>;

/// Connects to the provider. None: that has failed, or taken too long.
pub async fn connect(machine: &Machine) -> Option<BoxIo> {
    let address = format!("{PROVIDER}:{PROVIDER_PORT}");
    let connecting = SimNet(machine.clock.clone()).connect(&address);
    let connected = within(&machine.clock, REQUEST_TIMEOUT, connecting).await;
    connected?.ok()
}

/// Sends the request, and waits for the response. A provider without keys ignores the key.
pub async fn send(
    machine: &Machine,
    mut connection: BoxIo,
    debt: &Debt,
    permission: &Permission,
) -> PaymentResult {
    let body = json!({
        "amount": permission.amount_minor(),
        "currency": CURRENCY.to_lowercase(),
        "source": debt.method,
        "invoice": debt.id,
    })
    .to_string();
    let request = format!(
        "POST /json/payments HTTP/1.1\r\nHost: {PROVIDER}\r\nConnection: close\r\n\
         Authorization: Bearer sk_test_simulated\r\nIdempotency-Key: {}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        permission.key(),
        body.len()
    );
    connection.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    let reading = connection.read_to_string(&mut response);
    let read = within(&machine.clock, REQUEST_TIMEOUT, reading).await;
    read.ok_or("the provider has not answered in time")??;
    outcome_of(&response)
}

fn outcome_of(response: &str) -> PaymentResult {
    let (head, body) = response.split_once("\r\n\r\n").ok_or("no response")?;
    let status = head.split(' ').nth(1).ok_or("no status")?;
    let body: Value = serde_json::from_str(body)?;
    let code = body["error"]["code"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    match status {
        "200" if body["status"] == "succeeded" => {
            let payment_id = body["id"].as_str().ok_or("no payment id")?;
            Ok(ChargeOutcome::charged(payment_id))
        }
        "402" if code == "lost_card" => Ok(ChargeOutcome::DeclinedForGood { code }),
        // The card was declined, or the provider has refused the request before its execution.
        "401" | "402" | "403" | "429" => Ok(ChargeOutcome::Declined {
            code,
            retry_in: RETRY_IN,
        }),
        _ => Ok(ChargeOutcome::Unknown(format!("status {status}"))),
    }
}
