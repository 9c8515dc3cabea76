//! A due row that no worker charges needs a person, until it is mended or no longer owed.

use anyhow::{Context, Result};
use billing_client::v1::PersonReason;
use billing_core::limits::UNCHARGED_ROWS_MAX;
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::billingctl;

use super::shop::{Billing, Shop};

/// Creates a table with these values of id, customer, cents and due date.
async fn shop_with(rows: &str) -> Result<Shop> {
    let shop = Shop::sqlite()?;
    shop.admin(&format!(
        "CREATE TABLE invoices (id text, customer text, cents, due text, status text DEFAULT 'open');
         INSERT INTO invoices (id, customer, cents, due) VALUES {rows}"
    ))
    .await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = """SELECT id, customer, cents AS amount, 'EUR' AS currency, due,
            'pm_card_visa' AS payment_method FROM invoices WHERE status = 'open'"""
        state = "SELECT status AS state FROM invoices WHERE id = :id"
        on_paid = ["UPDATE invoices SET status = 'paid' WHERE id = :id"]"#,
    )?;
    Ok(shop)
}

/// Returns the invoice id of each finding, its words, and the time of its report.
async fn findings(billing: &Billing<'_>) -> Result<Vec<(String, String, String)>> {
    let report = billing.cluster.client.collection_report(false).await?;
    let mut found = Vec::new();
    for open in report.findings {
        let finding = open.finding.context("no finding")?;
        let id = finding.key.context("no key")?.invoice_id;
        found.push((id, finding.detail, format!("{:?}", open.reported_at)));
    }
    found.sort();
    Ok(found)
}

async fn listed_ids(billing: &Billing<'_>) -> Result<Vec<String>> {
    let found = findings(billing).await?;
    Ok(found.into_iter().map(|(id, ..)| id).collect())
}

#[tokio::test]
#[ignore = "long"]
async fn a_bad_row_needs_a_person_until_it_is_mended_or_void() -> Result<()> {
    let shop = shop_with(
        "('good', 'ana', 800, '2020-01-31'), ('inexact', 'ben', 19.99, '2020-01-31'),
         ('later', NULL, 800, '2999-01-31'), ('nobody', NULL, 800, '2020-01-31'),
         ('taken', 'eva', 800, '2020-01-31'), ('zero', 'ana', 0, '2020-01-31')",
    )
    .await?;
    let billing = Billing::start(&shop).await?;
    let cluster = &billing.cluster;
    cluster.submit([invoice("taken", "tom", 500)]).await?;
    billing
        .operator("invoice cancel taken --reason test")
        .await?;
    billing.charge_all(1, &[]).await?;
    assert_eq!(listed_ids(&billing).await?, ["inexact", "nobody", "taken"]);
    for line in ["doctor", "invoice list --needs-person"] {
        billingctl(cluster, line, 0, &["inexact: no worker charges its row"]).await?;
    }
    let taken = cluster.client.get_balance("taken", false).await?;
    assert_eq!(taken.person_reason(), Some(PersonReason::ReconcileFinding));

    // Neither `reconcile` nor a further scan ends or repeats them.
    let before = findings(&billing).await?;
    let reconcile = "reconcile --since yesterday --source billing.toml";
    billing.run(reconcile, 0, &[]).await?;
    billing.charge_all(1, &[]).await?;
    assert_eq!(findings(&billing).await?, before);

    shop.sql(
        "UPDATE invoices SET cents = 1999 WHERE id = 'inexact';
         UPDATE invoices SET status = 'void' WHERE id IN ('nobody', 'taken', 'zero')",
    )
    .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(findings(&billing).await?, []);
    assert_eq!(billing.charges().await?, "good:800 inexact:1999");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn one_finding_counts_the_rows_without_room_or_a_valid_id() -> Result<()> {
    let mut rows: Vec<_> = (0..UNCHARGED_ROWS_MAX + 2)
        .map(|nth| format!("('row-{nth:03}', NULL, 800, '2020-01-31')"))
        .collect();
    rows.push(format!("('{}', 'ana', 800, '2020-01-31')", "a".repeat(300)));
    let shop = shop_with(&rows.join(", ")).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(1, &[]).await?;
    let before = findings(&billing).await?;
    assert_eq!(before.len(), UNCHARGED_ROWS_MAX + 1);
    assert!(
        before[0].1.contains(": 3, such as \"aaa"),
        "{:?}",
        before[0]
    );
    billing.charge_all(1, &[]).await?;
    assert_eq!(findings(&billing).await?, before);

    shop.sql("DELETE FROM invoices WHERE id <> 'row-051'")
        .await?;
    billing.charge_all(1, &[]).await?;
    assert_eq!(listed_ids(&billing).await?, ["row-051"]);
    Ok(())
}
