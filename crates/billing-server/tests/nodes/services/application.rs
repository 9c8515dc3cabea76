//! An application that charges its own invoices, with the Rust client on the cluster's network.

use std::error::Error;
use std::future::ready;

use anyhow::{Result, ensure};
use billing_client::{ChargeOutcome, Client, ClientBuilder, OwnCharge, v1};

use crate::harness::{Cluster, peer};

pub type AnyError = Box<dyn Error + Send + Sync>;

pub const TOTAL_MINOR: i64 = 4_900;

impl Cluster {
    /// A client of the running nodes.
    pub fn client(&self) -> Result<Client> {
        Ok(self.client_builder().build()?)
    }

    pub fn client_builder(&self) -> ClientBuilder {
        let endpoints = self.ids().into_iter().map(|id| peer(id).client);
        Client::builder()
            .env(self.client_env())
            .endpoints(endpoints)
    }
}

pub fn own_charge(invoice: &str) -> OwnCharge {
    OwnCharge::new(invoice, TOTAL_MINOR, "EUR", "cus_42")
}

/// Charges the invoice with this payment id, and returns the attempt's key.
pub async fn pay(client: &Client, invoice: &str, payment_id: &str) -> Result<String> {
    let mut key = String::new();
    let send = |permission: billing_client::Permission| {
        permission.key().clone_into(&mut key);
        ready(Ok(ChargeOutcome::charged(payment_id)))
    };
    let result = client
        .charge_once(&own_charge(invoice), "ana", send)
        .await?;
    let is_paid = result.state.reason() == v1::ChargeReason::Paid;
    ensure!(result.outcome.is_some() && is_paid, "{result:?}");
    Ok(key)
}

pub async fn status_of(client: &Client, invoice: &str) -> Result<v1::InvoiceStatus> {
    Ok(client.get_invoice(invoice, false).await?.status())
}

/// The ids of the invoices that need a person.
pub async fn needing_person(client: &Client) -> Result<Vec<String>> {
    let mut ids = Vec::new();
    let mut request = v1::ListCollectionRequest::default();
    loop {
        let page = client.list_collection(request.clone()).await?;
        let invoices = page.invoices.into_iter();
        ids.extend(invoices.filter_map(|row| Some(row.invoice?.invoice?.invoice_id)));
        if page.next_page_token.is_empty() {
            return Ok(ids);
        }
        request.page_token = page.next_page_token;
    }
}
