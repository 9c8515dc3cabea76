//! This version opens the data folders and backups of all released versions without loss.
//! `tests/released/` has both for each version, and the expected invoices.

use std::{fs, process::Command};

use anyhow::{Context, Result, ensure};
use billing_client::v1;
use billing_testkit::harness::{Cluster, NodeHost, binary, run};
use futures::TryStreamExt;
use serde_json::{Value, json};

use crate::shared::{
    features::{RELEASES, Release},
    node::{restore, start, unpack},
};

/// More than the number of invoices in any of these ledgers.
const PAGE: u32 = 1_000;

/// An invoice in the format of `expected.json`.
fn invoice_json(found: &v1::GetInvoiceResponse) -> Result<Value> {
    let invoice = found.invoice.clone().context("an invoice")?;
    let attempt = found.open_attempt.clone().unwrap_or_default();
    let status = v1::InvoiceStatus::try_from(found.status)?;
    let mut invoice_json = json!({
        "invoice": {
            "invoice_id": invoice.invoice_id,
            "customer_id": invoice.customer_id,
            "amount_minor": invoice.amount_minor.to_string(),
            "currency": invoice.currency,
        },
        "status": status.as_str_name(),
        "attempts": found.attempts,
        "charge_reference": found.charge_reference,
        "idempotency_key": attempt.idempotency_key,
        "provider_object": attempt.provider_object,
    });
    if invoice.priority != 0 {
        invoice_json["invoice"]["priority"] = invoice.priority.into();
    }
    Ok(invoice_json)
}

/// Compares every invoice with the release's `expected.json`.
async fn check_invoices(cluster: &Cluster, release: &Release) -> Result<()> {
    let request = v1::ListInvoicesRequest {
        page_size: PAGE,
        ..Default::default()
    };
    let mut found = cluster.client.list_invoices(request).await?.invoices;
    // Ignores a lease on an id that was never submitted. It expires soon after the start.
    found.retain(|found| found.status() != v1::InvoiceStatus::Processing);
    let found = found.iter().map(invoice_json).collect::<Result<Vec<_>>>()?;
    let expected = fs::read_to_string(release.folder().join("expected.json"))?;
    let mut expected: Vec<Value> = serde_json::from_str(&expected)?;
    expected.retain(|invoice| invoice["status"] != "INVOICE_STATUS_PROCESSING");
    ensure!(!expected.is_empty(), "nothing to compare");
    for (found, expected) in found.iter().zip(&expected) {
        ensure!(found == expected, "found {found:#}\nexpected {expected:#}");
    }
    ensure!(
        found.len() == expected.len(),
        "found {} invoices",
        found.len()
    );
    Ok(())
}

/// Gives each PAID invoice its journal by news that changes no sum. Each must stay PAID, and no
/// invoice may have other sums under today's rules.
async fn check_journals(cluster: &Cluster) -> Result<()> {
    let client = &cluster.client;
    let all = v1::ListBalancesRequest::default();
    let invoices: Vec<_> = client.balances(all).try_collect().await?;
    for shown in invoices {
        let state = shown.invoice.context("an invoice")?;
        if state.status() == v1::InvoiceStatus::Paid {
            let id = state.invoice.context("an invoice")?.invoice_id;
            let news = v1::PaymentNews::DisputeWon;
            let mut won = v1::ReportOnPaymentRequest::new(&id, &state.charge_reference, news);
            won.entry_id = "du_unheard".to_owned();
            let status = client.report_on_payment(won).await?;
            ensure!(status == v1::InvoiceStatus::Paid, "{id} is {status:?}");
        } else {
            let journal = shown.journal.context("a journal")?;
            ensure!(journal.rule_change.is_none(), "{state:?} has {journal:?}");
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs xz"]
async fn the_data_folder_of_every_release_opens_without_loss() -> Result<()> {
    for release in &RELEASES {
        let folder = tempfile::tempdir()?;
        let archive = release.folder().join("node.tar.xz");
        let mut cluster = start(NodeHost::here([]), folder.path(), |node, _| {
            unpack(&archive, node)
        })
        .await?;
        let opened = check_invoices(&cluster, release).await;
        opened.context(release.version)?;
        check_journals(&cluster).await.context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_backup_of_every_release_is_restored_without_loss() -> Result<()> {
    for release in &RELEASES {
        let backup = release.folder().join("ledger.backup");
        let mut verify = Command::new(binary("billingctl")?);
        run(verify.args(["cluster", "verify"]).arg(&backup))?.expect(0, &["20 PAID"])?;
        let folder = tempfile::tempdir()?;
        let mut cluster = restore(&backup, folder.path()).await?;
        let restored = check_invoices(&cluster, release).await;
        restored.context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}
