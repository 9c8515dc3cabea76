//! Workers charge rows and write results, while the application, operators and faults interfere.

use anyhow::Result;
use billing_client::AcquireOptions;
use billing_testkit::harness::{Signal, invoice};

use super::shop::{Billing, Shop, on_both_databases};

on_both_databases!(
    #[ignore = "long"]
    the_first_hour,
    a_row_that_changes_after_its_submission_is_not_charged_wrongly,
    #[ignore = "long"]
    later_rows_and_later_results_are_followed,
    #[ignore = "long"]
    killed_workers_charge_and_write_each_row_once,
);

const PAID: &str = "status = 'paid' AND billing_reference LIKE 'pi_%' AND paid_at > '2020-01-01'";
const STATUSES: &str = "SELECT status FROM invoices ORDER BY id";

async fn the_first_hour(shop: Shop) -> Result<()> {
    let shop = shop.with_invoices(1_206).await?;
    shop.sql(
        "UPDATE invoices SET payment_method = NULL WHERE id <= 3;
        UPDATE invoices SET status = 'draft' WHERE id = 4;
        UPDATE invoices SET due_date = '2999-01-01' WHERE id = 5;
        UPDATE invoices SET amount = 990 WHERE id = 700",
    )
    .await?;
    let totals = "1,204 due, 25,037.97 EUR; 3 customers without a payment method";
    shop.check(0, &[totals, "nothing charged"])?;
    let billing = Billing::start(&shop).await?;
    let ten = "--source billing.toml --limit 10";
    billing
        .run(ten, 2, &[totals, "largest 990.00 EUR (700)", "--yes"])
        .await?;
    let client = &billing.cluster.client;
    assert!(client.get_invoice("6", false).await.is_err());

    billing
        .run(&format!("{ten} --yes"), 0, &["charged=10 "])
        .await?;
    assert_eq!(shop.count(PAID).await?, 10);
    assert_eq!(
        shop.count("billing_reason LIKE '%no payment method%'")
            .await?,
        3
    );
    let proof = "10 charged, 0 twice, 0 missing, 0 with another amount";
    billing
        .run("reconcile --since yesterday", 0, &[proof])
        .await?;

    // The confirmation holds until the mapping changes.
    billing.run(ten, 0, &["charged=10 "]).await?;
    shop.edit_mapping("due = ", "# due = ")?;
    billing.run(ten, 2, &["not confirmed"]).await?;
    assert_eq!(billing.provider.charged().await?, 20);
    Ok(())
}

async fn a_row_that_changes_after_its_submission_is_not_charged_wrongly(shop: Shop) -> Result<()> {
    let shop = shop.with_invoices(9).await?;
    let billing = Billing::start(&shop).await?;
    billing.submit_only(&["rows=9"]).await?;
    billing
        .cluster
        .submit([invoice("from-a-file", "ana", 500)])
        .await?;
    shop.sql(
        "UPDATE invoices SET status = 'paid', billing_reference = 'cash' WHERE id = 1;
        UPDATE invoices SET status = 'void' WHERE id = 2;
        UPDATE invoices SET amount = 5.10 WHERE id = 3;
        DELETE FROM invoices WHERE id = 4;
        UPDATE invoices SET customer_id = 99 WHERE id = 5;
        UPDATE invoices SET due_date = '2999-01-01' WHERE id = 6;
        UPDATE invoices SET amount = -1 WHERE id = 7",
    )
    .await?;
    billing.operator("invoice cancel 8 --reason test").await?;
    billing
        .charge_all(
            1,
            &[
                "row \"from-a-file\": the table has no such row",
                "customer 99",
                "above zero",
            ],
        )
        .await?;
    assert_eq!(billing.charges().await?, "3:510 9:1999");
    assert_eq!(
        shop.sql(STATUSES).await?,
        "paid void paid open open open open paid"
    );
    assert_eq!(
        shop.count("billing_reference = 'cash' AND paid_at IS NULL")
            .await?,
        1
    );

    // Row 8 stays cancelled, and row 9 is neither charged again nor overwritten.
    shop.sql("UPDATE invoices SET status = 'open', due_date = NULL WHERE id IN (2, 6, 9)")
        .await?;
    shop.lose_state_file()?;
    billing
        .charge_all(1, &["row \"9\": it is open again"])
        .await?;
    assert_eq!(billing.charges().await?, "2:1999 3:510 6:1999 9:1999");
    assert_eq!(
        shop.sql(STATUSES).await?,
        "paid paid paid open paid open open open"
    );
    Ok(())
}

async fn later_rows_and_later_results_are_followed(shop: Shop) -> Result<()> {
    let shop = shop.with_invoices(5).await?;
    shop.edit_mapping("[status]", "[status]\nfailed = 'failed'")?;
    shop.sql(
        "UPDATE invoices SET payment_method = 'pm_card_chargeDeclined' WHERE id = 2;
        UPDATE invoices SET frozen = true WHERE id >= 3",
    )
    .await?;
    let billing = Billing::start(&shop).await?;
    billing
        .charge_all(1, &["row \"3\": cannot write", "not in the table yet: 3"])
        .await?;
    assert_eq!(shop.sql(STATUSES).await?, "paid open open open open");
    assert_eq!(
        shop.count("billing_reason LIKE '%declined%' AND billing_next_attempt > current_timestamp")
            .await?,
        1
    );

    // No worker runs during these changes. Rows 4 and 5 change between charge and write.
    let reference = shop
        .sql("SELECT billing_reference FROM invoices WHERE id = 1")
        .await?;
    billing
        .operator(&format!(
            "charge strike 1 --reference {reference} --evidence returned"
        ))
        .await?;
    shop.sql(
        "UPDATE invoices SET frozen = false;
        UPDATE invoices SET status = 'void' WHERE id = 4;
        UPDATE invoices SET amount = 50 WHERE id = 5",
    )
    .await?;
    let mut worker = billing.worker("--source billing.toml")?;
    shop.wait_for_row(
        "id = 1 AND status = 'failed' AND paid_at IS NULL AND billing_reference IS NULL",
    )
    .await?;
    shop.wait_for_row(&format!("id = 3 AND {PAID}")).await?;
    shop.wait_for_row("id = 4 AND status = 'void' AND billing_reason LIKE 'received 19.99%'")
        .await?;
    shop.wait_for_row("id = 5 AND status = 'open' AND billing_reason LIKE '%asks for 50.00%'")
        .await?;

    billing
        .operator("invoice paid 2 --reference o'transfer")
        .await?;
    shop.wait_for_row(
        "status = 'paid' AND billing_reference = 'o''transfer' AND billing_next_attempt IS NULL",
    )
    .await?;
    billing.state_total("1", 1999, 0).await?;
    billing.operator("invoice retry 1").await?;
    shop.wait_for_row(&format!("id = 1 AND {PAID}")).await?;
    // This id is lower than all that the worker has seen.
    shop.sql("INSERT INTO invoices (id) VALUES (0)").await?;
    shop.wait_for_row(&format!("id = 0 AND {PAID}")).await?;

    // A declined payment stays open at the provider until the worker cancels it.
    shop.sql("INSERT INTO invoices (id, payment_method) VALUES (6, 'pm_card_chargeDeclined')")
        .await?;
    shop.wait_for_row("id = 6 AND billing_next_attempt IS NOT NULL")
        .await?;
    shop.sql("UPDATE invoices SET status = 'void', payment_method = 'pm_card_visa' WHERE id = 6")
        .await?;

    worker
        .wait_for_words("cancelled at the provider invoice=\"6\"")
        .await?;
    shop.sql("UPDATE invoices SET status = 'open' WHERE id = 6")
        .await?;
    shop.wait_for_row(&format!("id = 6 AND {PAID}")).await?;
    worker.signal(Signal::TERM)?;
    worker.expect_exit(0, &[]).await
}

async fn killed_workers_charge_and_write_each_row_once(shop: Shop) -> Result<()> {
    const ROWS: usize = 60;
    let shop = shop.with_invoices(ROWS).await?;
    let billing = Billing::start(&shop).await?;
    // The test leases the last row, so that one charge is left when the database refuses the login.
    let client = &billing.cluster.client;
    let last_id = ROWS.to_string();
    let last_row = client
        .acquire(&last_id, "test", AcquireOptions::default())
        .await?;
    let flags = "--source billing.toml --yes --concurrency 4 --rate 150";
    for charged in [1, 12, 24] {
        let worker = billing.worker(flags)?;
        billing.provider.wait_for_charges(charged).await?;
        billing.kill(worker).await?;
    }
    let mut first = billing.worker(&format!("{flags} --until-empty"))?;
    first.wait_for_words("session opened").await?;
    if let Some(postgres) = &shop.postgres {
        postgres.psql("ALTER ROLE billing_worker NOLOGIN")?;
        postgres.psql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'billing_worker'")?;
    }
    last_row.release().await?;
    if let Some(postgres) = &shop.postgres {
        first
            .wait_for_words("the charge waits for the database")
            .await?;
        postgres.psql("ALTER ROLE billing_worker LOGIN")?;
    }
    billing.charge_all(0, &[]).await?;
    first.expect_exit(0, &[]).await?;
    billing
        .provider
        .expect_paid(&billing.cluster.client, ROWS)
        .await?;
    assert_eq!(shop.count(PAID).await?, ROWS);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_chosen_row_is_confirmed_checked_and_charged_alone() -> Result<()> {
    let shop = Shop::sqlite()?.with_invoices(4).await?;
    shop.sql("UPDATE invoices SET status = 'draft' WHERE id = 4")
        .await?;
    let billing = Billing::start(&shop).await?;
    let one = |flags: &str, id: u32| format!("{flags} charge-one --invoice {id}");
    let source = "--source billing.toml";
    let unconfirmed = ["59.97 EUR", "not confirmed"];
    billing.run(&one(source, 2), 2, &unconfirmed).await?;
    let confirming = one("--source billing.toml --yes", 4);
    billing.run(&confirming, 1, &["no due row"]).await?;
    billing
        .run(&one(source, 2), 0, &["for invoice 2 succeeded"])
        .await?;
    assert_eq!(shop.sql(STATUSES).await?, "open paid open draft");
    let client = &billing.cluster.client;
    assert!(client.get_invoice("1", false).await.is_err());

    billing.submit_only(&[]).await?;
    shop.sql(
        "UPDATE invoices SET status = 'void' WHERE id = 1;
        UPDATE invoices SET amount = 5.10 WHERE id = 3",
    )
    .await?;
    billing
        .run(&one("", 1), 1, &["its row must be checked"])
        .await?;
    billing.run(&one(source, 1), 1, &["cancelled"]).await?;
    billing
        .run(&one(source, 3), 0, &["charged 5.10 EUR"])
        .await?;
    assert_eq!(billing.provider.charged().await?, 2);
    Ok(())
}
