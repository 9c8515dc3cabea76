//! An application that charges invoices with its own call to a payment provider. Any number of
//! instances may run at once, and may die at any time: no invoice is charged twice.
//!
//! A timer runs it again and again. `make example` runs three instances of it on three nodes, and
//! kills an instance and the leader.

use std::error::Error;
use std::{env, process, time::Duration};

use billing_client::{
    ChargeOutcome, Client, LookUp, LookUpOutcome, OwnCharge, PaymentNews, Permission,
};
use billing_testkit::http::{Request, Response};
use serde_json::{Value, json};

type AnyError = Box<dyn Error + Send + Sync>;

/// The longest time from a request until the provider's search shows its payment.
const IN_FLIGHT: Duration = Duration::from_secs(300);

#[tokio::main]
async fn main() -> Result<(), AnyError> {
    // Another ledger than ours would permit each charge again. `billingctl cluster status` has the name.
    let client = Client::builder()
        .endpoints(env::var("BILLINGD_ENDPOINTS")?.split(','))
        .ledger(&env::var("BILLINGD_LEDGER")?)
        .build()?;
    let ttl = Duration::from_millis(env::var("TTL_MS")?.parse()?);
    let holder = format!("shop-{}", process::id());
    for id in env::args().skip(1) {
        let invoice = OwnCharge::new(&id, 4_900, "EUR", "cus_42")
            .sends_reference()
            .in_flight(IN_FLIGHT)
            .ttl(ttl);
        let send = |permission| charge(&id, permission);
        let result = client.charge_once_with_look_up(&invoice, &holder, send, look_up);
        match result.await {
            Ok(result) => println!("{id}: {}", result.state.message),
            Err(error) => println!("{id}: {error}"),
        }
    }
    let reported = report_returns(&client).await;
    // The client may still be giving back a permission whose response was lost.
    client.given_back(Duration::from_secs(30)).await;
    reported
}

/// Sends the one request. Every error passes, because a lost connection does not prove that nothing
/// was sent. billingd then treats the outcome as unknown.
async fn charge(invoice_id: &str, permission: Permission) -> Result<ChargeOutcome, AnyError> {
    let request = Request::new("POST /charges").json(&json!({
        "invoice_id": invoice_id,
        "amount_minor": permission.amount_minor(),
        "reference": permission.reference(),
    }));
    let response = call_provider(request).await?;
    let body = response.json()?;
    match response.status {
        200 => Ok(ChargeOutcome::charged(text(&body, "id")?)),
        402 => Ok(ChargeOutcome::declined(text(&body, "code")?)),
        status => Err(format!("the provider has answered {status}").into()),
    }
}

/// Searches for the payment of an attempt whose outcome is unknown. Only an empty list means "no
/// payment". After an error, nothing changes.
async fn look_up(attempt: LookUp) -> Result<LookUpOutcome, AnyError> {
    let reference = attempt.reference().ok_or("sends_reference is not set")?;
    let request = Request::new(&format!("GET /payments?reference={reference}"));
    let body = call_provider(request).await?.ok()?.json()?;
    let payment = match list(&body, "payments")?.as_slice() {
        [] => return Ok(LookUpOutcome::NoPayment),
        [payment] => payment,
        _ => return Err("several payments have this reference".into()),
    };
    let id = text(payment, "id")?;
    match text(payment, "status")? {
        "succeeded" => Ok(LookUpOutcome::charged(id)),
        "pending" => Ok(LookUpOutcome::pending(id)),
        // Only a final failure counts.
        "failed" if payment["will_retry"] == true => Ok(LookUpOutcome::pending(id)),
        "failed" => Ok(LookUpOutcome::failed(id, text(payment, "code")?)),
        status => Err(format!("payment {id} is {status}").into()),
    }
}

/// Reports the money that has gone back, which no look-up shows: a bank's returns, and the shop's
/// refunds. A repeat changes nothing. A webhook handler would make the same call.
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
            kind => return Err(format!("{id} is a {kind}").into()),
        };
        let news = news.reference(text(back, "reference")?);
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
