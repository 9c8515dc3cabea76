//! After a decline, the customer pays on the shop's own page, by card or by bank debit. The retry
//! meets lost replies and stalled gates. It records the shop's payment, and charges nothing.

use std::io;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::AuditEvent;
use billing_sandbox::Faults;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::TcpStream;

use super::steps::{bill, finish_run, insist, pick, submit_bills};
use crate::machines::worker_name;
use crate::pauses::CHARGE_PAUSE_POINTS;
use crate::profile::{PROVIDER, PROVIDER_PORT, Provider, id_at_provider};
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const ROUNDS: u64 = 4;
const CUSTOMER: &str = "ana";
const AMOUNT: u64 = 1_500;
const RECORDED_WITHIN: Duration = Duration::from_hours(1);

/// The settings of the simulated world for this scenario.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 2,
        provider: Provider::Objects,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    for number in 1..=ROUNDS {
        one_round(world, &format!("inv-{number}"))?;
    }
    world.provider.behave();
    finish_run(world)
}

fn one_round(world: &mut World, invoice: &str) -> Result<()> {
    world.provider.set_faults(Faults {
        decline_share: 1.0,
        ..world.provider.usual_faults()
    });
    world.invoices.insert(invoice.to_owned(), AMOUNT);
    submit_bills(world, vec![bill(invoice, CUSTOMER, AMOUNT)])?;
    wait_for_record(world, invoice, "the card is declined", |what| {
        matches!(what, AuditEvent::NotCharged { counted: true, .. })
    })?;

    world.provider.behave();
    let method = pick(world, &["pm_card_amex", "pm_usBankAccount"])?;
    let form = format!(
        "amount={AMOUNT}&currency=usd&customer={}&payment_method={method}&confirm=true\
         &metadata[invoice_id]={invoice}",
        id_at_provider(CUSTOMER)
    );
    let answer = world.run_as_operator("pay in the shop", move |_| create_payment(form))??;
    ensure!(answer.starts_with("HTTP/1.1 200"), "{answer}");

    world.provider.set_faults(Faults {
        lose_reply_share: 0.1 * world.random.below(4) as f64,
        ..world.provider.usual_faults()
    });
    let worker = worker_name(1 + world.random.below(2));
    let place = pick(world, &CHARGE_PAUSE_POINTS)?;
    let lasts = world.random.between_ms(100, 15_000);
    world.machines()[worker.as_str()]
        .pauses
        .stall_at(place, lasts);
    let id = invoice.to_owned();
    insist(world, "retry the invoice", async move |client| {
        client
            .retry_waiting_invoice(&id, "the card works again")
            .await
    })?;
    wait_for_record(world, invoice, "the invoice is paid", |what| {
        matches!(what, AuditEvent::Paid)
    })
}

fn wait_for_record(
    world: &mut World,
    invoice: &str,
    event: &str,
    wanted: fn(&AuditEvent) -> bool,
) -> Result<()> {
    world.wait_until_within(RECORDED_WITHIN, event, |world| {
        world
            .records()
            .iter()
            .any(|seen| seen.is_of(invoice) && wanted(&seen.record.what))
    })
}

/// Returns the provider's response.
async fn create_payment(form: String) -> io::Result<String> {
    let request = format!(
        "POST /v1/payment_intents HTTP/1.1\r\nHost: {PROVIDER}\r\nConnection: close\r\n\
         Authorization: Bearer sk_test_shop\r\nContent-Length: {}\r\n\
         Content-Type: application/x-www-form-urlencoded\r\n\r\n{form}",
        form.len()
    );
    let mut stream = TcpStream::connect((PROVIDER, PROVIDER_PORT)).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}
