//! Requests over plain HTTP, and the values in a scrape.

use anyhow::{Context, Result};

use super::{TIMEOUT, wait_until};
use crate::http::{self, Request};

/// Sends a request such as `GET /livez`. Returns the status, a space and the body.
pub async fn ask(address: &str, request: &str) -> Result<String> {
    Ok(Request::new(request).send(address).await?.to_string())
}

/// The body of a response with status 200.
pub async fn get(address: &str, path: &str) -> Result<String> {
    let response = http::get(&format!("http://{address}{path}")).await?;
    Ok(response.ok()?.body)
}

/// Waits until status and body begin with `expected`.
pub async fn wait_for_answer(address: &str, path: &str, expected: &str) -> Result<()> {
    let mut last = Ok(String::new());
    let waited = wait_until(expected, TIMEOUT, async || {
        last = ask(address, &format!("GET {path}")).await;
        Ok(last.as_ref().is_ok_and(|last| last.starts_with(expected)))
    });
    waited.await.with_context(|| format!("{path}: {last:?}"))
}

/// Scrapes `address` for the value of a series, which is named without `billingd_`.
pub async fn value(address: &str, series: &str) -> Result<f64> {
    let scrape = get(address, "/metrics").await?;
    let start = format!("billingd_{series} ");
    let found = scrape.lines().find_map(|line| line.strip_prefix(&start));
    Ok(found.with_context(|| format!("no {start}"))?.parse()?)
}

/// Waits until a series has reached `least`.
pub async fn wait_for_value(address: &str, series: &str, least: f64) -> Result<()> {
    let reached = async || {
        Ok(value(address, series)
            .await
            .is_ok_and(|measured| measured >= least))
    };
    wait_until(&format!("{series} is {least}"), TIMEOUT, reached).await
}
