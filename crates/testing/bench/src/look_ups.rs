//! Times the reads that must not get slower as the ledger grows. They ask for the oldest invoices,
//! which a large ledger has archived, and check each answer.

use std::time::Instant;

use anyhow::{Result, ensure};
use billing_client::{Client, v1};
use serde::Serialize;

use crate::{
    charges,
    invoices::{self, EARLY, OF_EARLY_CUSTOMER},
};

/// Each look-up is timed this often, each time with another customer.
const SAMPLES: u64 = 200;

#[derive(Debug, Serialize)]
pub struct LookUp {
    pub what: &'static str,
    /// The median.
    pub ms: f64,
}

/// Times each kind of read, and returns the medians. The ledger must have `paid` paid invoices,
/// among them the first [`invoices::EARLY`].
pub async fn measure(client: &Client, paid: u64) -> Result<Vec<LookUp>> {
    let of_customer = async |number| {
        let request = v1::ListInvoicesRequest {
            customer_id: invoices::customer(number),
            ..Default::default()
        };
        let page = client.list_invoices(request).await?;
        let whole = page.invoices.len() as u64 == OF_EARLY_CUSTOMER;
        ensure!(whole && page.next_page_token.is_empty(), "{page:?}");
        Ok(())
    };
    let with_payment = async |number| {
        let request = v1::ListBalancesRequest {
            reference: charges::reference(&invoices::id(number)),
            ..Default::default()
        };
        let page = client.list_balances(request).await?;
        let whole = page.invoices.len() == 1 && page.next_page_token.is_empty();
        ensure!(whole, "{page:?}");
        Ok(())
    };
    // The calls of `billingctl invoice explain`.
    let explain = async |number| {
        let id = invoices::id(number);
        client.get_invoice(&id, false).await?;
        let history = client.get_invoice_history(&id, false).await?;
        let has = |what: &str| history.iter().any(|record| record.what == what);
        ensure!(has("submitted") && has("paid"), "{history:?}");
        Ok(())
    };
    Ok(vec![
        time("the invoices of a customer", of_customer).await?,
        time("the invoice with a payment", with_payment).await?,
        time("an invoice with its history", explain).await?,
        time("the report", async |_| check_report(client, paid).await).await?,
    ])
}

/// Fails unless the report counts `paid` invoices as collected.
pub async fn check_report(client: &Client, paid: u64) -> Result<()> {
    let report = client.report(10, false).await?;
    let count: u64 = report
        .currencies
        .iter()
        .flat_map(|currency| &currency.totals)
        .filter(|total| total.group() == v1::ReportGroup::Collected)
        .map(|total| total.count)
        .sum();
    ensure!(count == paid, "{paid} invoices are paid: {report:?}");
    Ok(())
}

async fn time(what: &'static str, look_up: impl AsyncFn(u64) -> Result<()>) -> Result<LookUp> {
    let mut times = Vec::new();
    for sample in 0..SAMPLES {
        let begun = Instant::now();
        look_up(sample * (EARLY / SAMPLES)).await?;
        times.push(begun.elapsed());
    }
    times.sort_unstable();
    let ms = times[times.len() / 2].as_secs_f64() * 1e3;
    Ok(LookUp { what, ms })
}
