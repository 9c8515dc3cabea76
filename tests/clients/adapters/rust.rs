//! The Rust client's adapter: see docs/reference/client-suite.md. It cancels a charge by dropping its
//! future.

use std::env;
use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use billing_client::{
    ChargeOutcome, Client, Found, LookUp, LookUpOutcome, OwnCharge, OwnSubmission, PaymentFailure,
    PaymentNews, PaymentStatus, Permission, RunOptions, v1,
};
use billing_testkit::http::{Request, Response};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};

type AnyError = Box<dyn Error + Send + Sync>;

const RETRY_IN: Duration = Duration::from_secs(1);
const EXPECTED_IN: Duration = Duration::from_secs(1);

/// Runs commands until SIGTERM or the end of stdin.
pub async fn serve() -> Result<()> {
    let mut builder = Client::builder()
        .endpoints(env::var("BILLINGD_ENDPOINTS")?.split(','))
        .ledger(&env::var("BILLINGD_LEDGER")?);
    let provider = env::var("PROVIDER_NAME")?;
    if !provider.is_empty() {
        builder = builder.provider(&provider);
    }
    let client = builder.build()?;
    let mut sigterm = signal(SignalKind::terminate())?;
    let stdin = pipe::Receiver::from_owned_fd(rustix::io::dup(std::io::stdin())?)?;
    let mut lines = BufReader::new(stdin).lines();
    loop {
        let line = tokio::select! {
            line = lines.next_line() => line?,
            _ = sigterm.recv() => None,
        };
        let Some(line) = line else { break };
        tokio::select! {
            answer = run(&client, &line) => match answer {
                Ok(answer) => println!("{answer}"),
                Err(error) => println!("error {:?}", error.to_string()),
            },
            Ok(Some(_cancel)) = lines.next_line() => println!("error cancelled"),
        }
    }
    client.given_back(Duration::from_secs(60)).await;
    Ok(())
}

/// The reason as an adapter prints it, such as `not_before`.
pub fn reason_word(reason: v1::ChargeReason) -> String {
    reason
        .as_str_name()
        .trim_start_matches("CHARGE_REASON_")
        .to_lowercase()
}

/// Runs one command, and returns its answer.
async fn run(client: &Client, line: &str) -> Result<String> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["charge", id, total, version, ref rest @ ..] => {
            let at_most_minor = rest.first().map(|word| word.parse()).transpose()?;
            let reason =
                charge(client, id, total.parse()?, version.parse()?, at_most_minor).await?;
            Ok(reason_word(reason))
        }
        ["submit", id, total, due_at_ms] => {
            let mut invoice = OwnSubmission::new(id, total.parse()?, "EUR", "cus_42").version(1);
            if due_at_ms != "0" {
                invoice = invoice.due_at(UNIX_EPOCH + Duration::from_millis(due_at_ms.parse()?));
            }
            let state = client.submit_own_invoice(invoice).await?.state;
            Ok(reason_word(state.context("no state")?.reason()))
        }
        ["run", prefix, total, max_handlers] => {
            collect_until_sigterm(client, prefix, total.parse()?, max_handlers.parse()?).await?;
            Ok("stopped".to_owned())
        }
        ["burst", prefix, count, total] => {
            let paid = burst(client, prefix, count.parse()?, total.parse()?).await;
            Ok(format!("paid {paid}"))
        }
        ["news", id, status, payment, reference, amount, at_ms] => {
            let amount = amount.parse()?;
            let back = format!("back_{payment}");
            let news = match status {
                "succeeded" => PaymentNews::succeeded(id, payment, Some(amount)),
                "failed" => PaymentNews::failed(id, payment, failure()),
                "returned" => PaymentNews::returned(id, payment, &back, amount),
                "refunded" => PaymentNews::refunded(id, payment, &back, amount),
                _ => bail!("an unknown status: {status}"),
            };
            let at = UNIX_EPOCH + Duration::from_millis(at_ms.parse()?);
            let news = news.reference(reference).at(at);
            Ok(reason_word(client.report_payment(news).await?.reason()))
        }
        _ => bail!("an unknown command: {line}"),
    }
}

async fn charge(
    client: &Client,
    id: &str,
    total: i64,
    version: u64,
    at_most_minor: Option<i64>,
) -> Result<v1::ChargeReason> {
    let mut charge = OwnCharge::new(id, total, "EUR", "cus_42")
        .version(version)
        .sends_reference()
        .ttl(time("TTL_MS")?)
        .send_window(time("SEND_WINDOW_MS")?)
        .in_flight(time("IN_FLIGHT_MS")?);
    if let Some(at_most_minor) = at_most_minor {
        charge = charge.at_most_minor(at_most_minor);
    }
    if !time("KEYS_HONOURED_MS")?.is_zero() {
        charge = charge.keys_honoured(time("KEYS_HONOURED_MS")?);
    }
    let holder = format!("rust-{}", std::process::id());
    let result = client.charge_once_with_look_up(&charge, &holder, send, look_up);
    Ok(result.await?.state.reason())
}

async fn collect_until_sigterm(
    client: &Client,
    prefix: &str,
    total: i64,
    max_handlers: usize,
) -> Result<()> {
    let mut sigterm = signal(SignalKind::terminate())?;
    let to_stop = client.clone();
    tokio::spawn(async move {
        sigterm.recv().await;
        to_stop.stop();
    });
    let collect = |id: String| async move {
        println!("{id}");
        charge(client, &id, total, 1, Some(total)).await?;
        Ok(())
    };
    let options = RunOptions::default()
        .prefix(prefix)
        .max_handlers(max_handlers);
    Ok(client.run(collect, options).await?)
}

/// Charges `count` invoices at once, and returns how many are paid.
async fn burst(client: &Client, prefix: &str, count: usize, total: i64) -> usize {
    let ids: Vec<_> = (0..count)
        .map(|number| format!("{prefix}-{number}"))
        .collect();
    let results = join_all(ids.iter().map(|id| charge(client, id, total, 1, None))).await;
    let mut paid = 0;
    for (id, result) in ids.iter().zip(results) {
        match result {
            Ok(v1::ChargeReason::Paid) => paid += 1,
            Ok(reason) => eprintln!("{id}: {}", reason_word(reason)),
            Err(error) => eprintln!("{id}: {error}"),
        }
    }
    paid
}

async fn send(permission: Permission) -> Result<ChargeOutcome, AnyError> {
    let request = Request::new("POST /charges").json(&json!({
        "invoice_id": permission.invoice_id(),
        "amount_minor": permission.amount_minor(),
        "reference": permission.reference(),
    }));
    let Ok(response) = call_provider(request).await else {
        return Ok(ChargeOutcome::no_answer("no response"));
    };
    let body = response.json()?;
    match response.status {
        200 => Ok(ChargeOutcome::from(status_of(&body)?).currency(permission.currency())),
        402 if body["payment_id"].is_string() => {
            let failed = PaymentStatus::Failed {
                payment_id: text(&body, "payment_id")?.to_owned(),
                failure: failure(),
            };
            Ok(failed.into())
        }
        402 => Ok(ChargeOutcome::Declined {
            code: text(&body, "code")?.to_owned(),
            retry_in: Some(RETRY_IN),
        }),
        500..600 => Ok(ChargeOutcome::no_answer("a server error")),
        _ => Err(response.to_string().into()),
    }
}

async fn look_up(asked: LookUp) -> Result<LookUpOutcome, AnyError> {
    let request = Request::new(&format!("GET /payments?invoice_id={}", asked.invoice_id()));
    let body = call_provider(request).await?.ok()?.json()?;
    let payments = body["payments"].as_array().context("no list")?;
    let all: Result<Vec<Found>> = payments.iter().map(found).collect();
    Ok(all?.into())
}

fn found(payment: &Value) -> Result<Found> {
    let id = text(payment, "id")?;
    let back = format!("back_{id}");
    let amount = payment["amount_minor"].as_i64().context("no amount")?;
    let reference = payment["reference"].as_str();
    let found = match text(payment, "status")? {
        "returned" => Found::returned(id, &back, amount, reference),
        "refunded" => Found::refunded(id, &back, amount, reference),
        _ => Found::new(status_of(payment)?, reference),
    };
    Ok(found
        .customer_id(text(payment, "customer_id")?)
        .currency(text(payment, "currency")?))
}

fn status_of(payment: &Value) -> Result<PaymentStatus> {
    let payment_id = text(payment, "id")?.to_owned();
    match text(payment, "status")? {
        "succeeded" => Ok(PaymentStatus::Charged {
            payment_id,
            amount_minor: payment["amount_minor"].as_i64(),
        }),
        "pending" => Ok(PaymentStatus::Pending {
            payment_id,
            expected_in: Some(EXPECTED_IN),
        }),
        "failed" => Ok(PaymentStatus::Failed {
            payment_id,
            failure: failure(),
        }),
        status => bail!("an unknown status: {status}"),
    }
}

/// The time-out drops the request's future, which closes its connection.
async fn call_provider(request: Request) -> Result<Response, AnyError> {
    let url = env::var("PROVIDER_URL")?;
    let response = request.send(url.trim_start_matches("http://"));
    Ok(tokio::time::timeout(time("PROVIDER_TIMEOUT_MS")?, response).await??)
}

fn failure() -> PaymentFailure {
    PaymentFailure::new("no_funds").retry_in(RETRY_IN)
}

fn time(variable: &str) -> Result<Duration> {
    Ok(Duration::from_millis(env::var(variable)?.parse()?))
}

fn text<'a>(object: &'a Value, field: &'static str) -> Result<&'a str> {
    object[field].as_str().context(field)
}
