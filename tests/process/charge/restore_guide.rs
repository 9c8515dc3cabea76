//! An operator follows "Before you allow charges" of docs/operate/backup.md, and the restored
//! ledger has what the lost one had.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::OwnSubmission;
use billing_client::v1::InvoiceStatus;
use billing_testkit::harness::steps::{back_up, restore};
use jiff::Timestamp;

use super::export_shop::{Shop, open_shop};

const PAGE: &str = include_str!("../../../docs/operate/backup.md");

/// Returns how long before the backup the guide's export begins.
fn export_lead() -> Result<Duration> {
    let (before, _) = PAGE
        .split_once(" days before the backup")
        .context("the export has no period")?;
    let days: u64 = before.rsplit(' ').next().unwrap_or_default().parse()?;
    Ok(Duration::from_hours(24 * days))
}

/// Returns the arguments of the guide's command that has these words, for this invoice.
fn command(words: &str, id: &str) -> Result<String> {
    let line = PAGE
        .split(['`', '\n'])
        .filter(|code| code.contains(words))
        .find_map(|code| code.split_once("billingctl "));
    let (_, line) = line.with_context(|| format!("no step has {words}"))?;
    let line = line.split(" > ").next().unwrap_or_default();
    Ok(line.replace(" ID ", &format!(" {id} ")))
}

/// The guide's function `state`, for an invoice without entries.
async fn state(shop: &Shop, id: &str, total_minor: i64, version: u64) -> Result<()> {
    let invoice = OwnSubmission::new(id, total_minor, "EUR", &format!("cus-{id}")).version(version);
    shop.cluster.client.submit_own_invoice(invoice).await?;
    Ok(())
}

async fn lose_the_ledger(shop: &mut Shop) -> Result<()> {
    shop.cluster.kill(1)?;
    shop.cluster = restore(&shop.cluster, "restored").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chargeback_that_was_loaded_after_the_backup_survives_a_restore() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let now = Timestamp::now();
    let paid_at = now - Duration::from_hours(24 * 50);
    let returned_at = now - Duration::from_hours(24 * 29);
    let payment = format!("pay_1,succeeded,{paid_at},49.00,EUR,,inv-1,");
    let chargeback = format!("pay_1,returned,{returned_at},49.00,EUR,,inv-1,cb_1");
    shop.load(&[&payment], 0, &["kept"]).await?;
    state(&shop, "inv-1", 4_900, 1).await?;
    back_up(&shop.cluster).await?;
    shop.load(&[&chargeback], 0, &["recorded"]).await?;
    lose_the_ledger(&mut shop).await?;

    state(&shop, "inv-1", 4_900, 1).await?;
    let compare = command("--status PAID", "")?;
    shop.ctl(&compare, 0, &["inv-1", "paid_minor"]).await?;
    let since = now - export_lead()?;
    let export: Vec<_> = [(paid_at, &payment), (returned_at, &chargeback)]
        .into_iter()
        .filter(|(at, _)| *at >= since)
        .map(|(_, line)| line.as_str())
        .collect();
    shop.load(&export, 0, &[]).await?;
    assert_eq!(shop.status("inv-1").await?, InvoiceStatus::Failed);
    assert_eq!(shop.sums("inv-1").await?.due_minor, 4_900);
    let paid = shop.ctl(&compare, 0, &[]).await?;
    ensure!(!paid.contains("inv-1"), "{paid}");
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fee_keeps_its_answer_if_the_changes_are_repeated_in_their_order() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    back_up(&shop.cluster).await?;
    lose_the_ledger(&mut shop).await?;
    for (id, answer, expected) in [
        ("waived", "--give-up", (InvoiceStatus::Paid, 4_900, 0)),
        ("owed", "--amount", (InvoiceStatus::Pending, 5_400, 500)),
    ] {
        state(&shop, id, 4_900, 1).await?;
        let payment = format!("pay_{id},succeeded,TODAY,49.00,EUR,,{id},");
        shop.load(&[&payment], 0, &["recorded"]).await?;
        state(&shop, id, 5_400, 2).await?;
        shop.ctl("invoice list --needs-person -o name", 0, &[id])
            .await?;
        shop.ctl(&command(answer, id)?, 0, &[]).await?;
        // The whole export has the payment again.
        shop.load(&[&payment], 0, &["unchanged"]).await?;
        let sums = shop.sums(id).await?;
        let status = shop.status(id).await?;
        assert_eq!((status, sums.owed_minor, sums.due_minor), expected, "{id}");
    }
    shop.cluster.stop().await
}
