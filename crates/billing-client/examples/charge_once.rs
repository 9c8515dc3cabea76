//! An application that charges invoices with its own call to a payment provider. Any number of
//! instances may run at once, and may die at any time: no invoice is charged twice.
//!
//! It submits the invoices in its arguments, and runs until each is paid or cancelled. `make example`
//! runs three instances of it on three nodes, and kills an instance and the leader.

use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};
use std::{env, process};

use billing_client::v1::ChargeReason;
use billing_client::{
    ChargeOutcome, Client, Found, LookUp, LookUpOutcome, OwnCharge, OwnSubmission, PaymentNews,
    PaymentStatus, Permission, RunOptions,
};
use billing_testkit::http::{Request, Response};
use serde_json::{Value, json};
use tokio::time::sleep;

type AnyError = Box<dyn Error + Send + Sync>;

/// The longest time from a request until the provider's search shows its payment.
const IN_FLIGHT: Duration = Duration::from_secs(300);
/// How often a long run reads the provider's returns. Each run also reads them at its end.
const REPORT_RETURNS_EVERY: Duration = Duration::from_hours(1);
const CHECK_FOR_END_EVERY: Duration = Duration::from_millis(250);

#[tokio::main]
async fn main() -> Result<(), AnyError> {
    // Another ledger than ours would permit each charge again. `billingctl cluster status` has the name.
    let client = Client::builder()
        .endpoints(env::var("BILLINGD_ENDPOINTS")?.split(','))
        .ledger(&env::var("BILLINGD_LEDGER")?)
        .provider("acme")
        .build()?;
    let ttl = Duration::from_millis(env::var("TTL_MS")?.parse()?);
    let ids: Vec<String> = env::args().skip(1).collect();
    // A repeat changes nothing, so submit all open invoices again each day.
    for id in &ids {
        let invoice = OwnSubmission::new(id, 4_900, "EUR", "cus_42").version(1);
        client.submit_own_invoice(invoice).await?;
    }
    // The default is 16. With one, the kill in `make example` interrupts no second charge, which
    // could then need a person.
    let options = RunOptions::default().max_handlers(1);
    tokio::select! {
        ended = client.run(|id| collect(&client, id, ttl), options) => ended?,
        () = stop_when_closed(&client, &ids) => {}
        () = keep_reporting_returns(&client) => {}
    }
    let reported = report_returns(&client).await;
    // The client may still be giving back a permission whose response was lost.
    client.drain(Duration::from_secs(30)).await;
    reported
}

/// Runs whenever billingd finds that the invoice needs a call, also after an error.
async fn collect(client: &Client, id: String, ttl: Duration) -> Result<(), AnyError> {
    // Read the invoice from your database each time, because it may have changed.
    let invoice = OwnCharge::new(&id, 4_900, "EUR", "cus_42")
        .version(1)
        .at_most_minor(4_900) // The total, less the transfers and credit notes that you have booked.
        .sends_reference()
        .in_flight(IN_FLIGHT)
        .ttl(ttl);
    let holder = format!("shop-{}", process::id());
    let call = client.charge_once_with_look_up(&invoice, &holder, charge, look_up);
    let result = call.await.inspect_err(|error| eprintln!("{id}: {error}"))?;
    if result.is_paid() {
        println!("{id}: paid"); // Mark it as paid in your database.
    } else {
        println!("{id}: {}", result.state.message);
    }
    if result.needs_person() {
        eprintln!("{id} needs a person: billingctl invoice explain {id}");
    }
    Ok(())
}

/// Stops the client once each invoice is closed, by any instance. A service would stop at SIGTERM
/// instead. Never completes, because that would cancel the run with its handler.
async fn stop_when_closed(client: &Client, ids: &[String]) {
    for id in ids {
        while !is_closed(client, id).await {
            sleep(CHECK_FOR_END_EVERY).await;
        }
    }
    client.stop();
    std::future::pending().await
}

/// Whether the invoice is paid or cancelled. False if the cluster does not answer.
async fn is_closed(client: &Client, id: &str) -> bool {
    let invoice = client.get_own_invoice(id).await;
    let state = invoice.ok().and_then(|invoice| invoice.state);
    state
        .is_some_and(|state| matches!(state.reason(), ChargeReason::Paid | ChargeReason::Cancelled))
}

async fn keep_reporting_returns(client: &Client) {
    loop {
        sleep(REPORT_RETURNS_EVERY).await;
        if let Err(error) = report_returns(client).await {
            eprintln!("the returns are not read: {error}");
        }
    }
}

/// Maps the provider's payment, for the charge and the look-up. A webhook handler would pass the
/// result to `PaymentNews::of`. Anything unexpected is an error, so billingd concludes nothing.
fn status_of(payment: &Value) -> Result<PaymentStatus, AnyError> {
    let id = text(payment, "id")?;
    match text(payment, "status")? {
        "succeeded" => Ok(PaymentStatus::Charged {
            payment_id: id.to_owned(),
            amount_minor: payment["amount_minor"].as_i64(),
        }),
        "pending" => Ok(PaymentStatus::pending(id)),
        // Only a final failure counts.
        "failed" if payment["will_retry"] == true => Ok(PaymentStatus::pending(id)),
        "failed" => Ok(PaymentStatus::failed(id, text(payment, "code")?)),
        status => Err(format!("payment {id} is {status}").into()),
    }
}

/// Sends the one request. After an error, billingd assumes that it may still leave.
async fn charge(permission: Permission) -> Result<ChargeOutcome, AnyError> {
    let request = Request::new("POST /charges").json(&json!({
        "invoice_id": permission.invoice_id(),
        "customer_id": permission.customer_id(),
        "amount_minor": permission.amount_minor(),
        "currency": permission.currency(),
        "reference": permission.reference(),
    }));
    // The library's own error says that the request is over, but not that nothing was charged.
    let Ok(response) = call_provider(request).await else {
        return Ok(ChargeOutcome::no_answer("no response"));
    };
    match response.status {
        200 => Ok(status_of(&response.json()?)?.into()),
        // The provider has refused, and made no payment.
        402 => Ok(ChargeOutcome::declined(text(&response.json()?, "code")?)),
        // Only if your provider documents that its rate limit charges nothing.
        429 => Ok(ChargeOutcome::not_sent("the rate limit")),
        status @ 500..600 => Ok(ChargeOutcome::no_answer(&format!("status {status}"))),
        status => Err(format!("the provider has answered {status}").into()),
    }
}

/// Lists all that the provider has for the invoice, on all pages, and billingd ranks it. After an
/// error, nothing is charged.
async fn look_up(asked: LookUp) -> Result<LookUpOutcome, AnyError> {
    let mut all = Vec::new();
    let mut next_page = Some(format!("/payments?invoice_id={}", asked.invoice_id()));
    while let Some(path) = next_page {
        let request = Request::new(&format!("GET {path}"));
        let page = call_provider(request).await?.ok()?.json()?;
        for payment in list(&page, "payments")? {
            all.push(found(payment)?);
        }
        next_page = page["next_page"].as_str().map(str::to_owned);
    }
    Ok(all.into())
}

/// A payment from the checkout has no reference. Its customer, currency and amount then show that it
/// pays this invoice.
fn found(payment: &Value) -> Result<Found, AnyError> {
    let id = text(payment, "id")?;
    let reference = payment["reference"].as_str();
    let amount_minor = payment["amount_minor"].as_i64().ok_or("no amount_minor")?;
    let mut found = match text(payment, "status")? {
        "returned" => Found::returned(id, text(payment, "return_id")?, amount_minor, reference),
        "refunded" => Found::refunded(id, text(payment, "return_id")?, amount_minor, reference),
        _ => Found::new(status_of(payment)?, reference),
    };
    if let Some(unix_ms) = payment["at_unix_ms"].as_u64() {
        found = found.at(UNIX_EPOCH + Duration::from_millis(unix_ms));
    }
    Ok(found
        .customer_id(text(payment, "customer_id")?)
        .currency(text(payment, "currency")?))
}

/// Reports a bank's returns, the shop's refunds, and the reversals of both, because billingd checks a
/// payment only once. A repeat changes nothing. A webhook handler would make the same call.
async fn report_returns(client: &Client) -> Result<(), AnyError> {
    let response = call_provider(Request::new("GET /returns")).await?;
    let body = response.ok()?.json()?;
    for back in list(&body, "returns")? {
        let invoice_id = text(back, "invoice_id")?;
        let payment_id = text(back, "payment_id")?;
        let id = text(back, "id")?;
        let amount_minor = back["amount_minor"].as_i64().ok_or("no amount_minor")?;
        let news = match text(back, "kind")? {
            "return" => PaymentNews::returned(invoice_id, payment_id, id, amount_minor),
            "refund" => PaymentNews::refunded(invoice_id, payment_id, id, amount_minor),
            "dispute_won" | "refund_failed" => PaymentNews::reversed(invoice_id, payment_id, id),
            kind => return Err(format!("{id} is a {kind}").into()),
        };
        let mut news = news.reference(text(back, "reference")?);
        // The dates tell whether a return or its reversal is newer. Without them, a person must.
        if let Some(unix_ms) = back["at_unix_ms"].as_u64() {
            news = news.at(UNIX_EPOCH + Duration::from_millis(unix_ms));
        }
        // One refusal must not hide the entries after it.
        if let Err(failure) = client.report_payment(news).await {
            eprintln!("{invoice_id}: {id} is not recorded: {failure}");
        }
    }
    Ok(())
}

/// Stands for your provider's library. It sends one request, and never repeats it.
async fn call_provider(request: Request) -> Result<Response, AnyError> {
    let provider = env::var("PROVIDER_URL")?;
    Ok(request.send(provider.trim_start_matches("http://")).await?)
}

fn text<'a>(object: &'a Value, field: &str) -> Result<&'a str, String> {
    object[field].as_str().ok_or(format!("no {field}"))
}

fn list<'a>(object: &'a Value, field: &str) -> Result<&'a Vec<Value>, String> {
    object[field].as_array().ok_or(format!("no {field}"))
}
