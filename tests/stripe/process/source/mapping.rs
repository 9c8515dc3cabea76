//! `source check` on many kinds of tables, and the conditions of a write.

use anyhow::Result;
use billing_client::FencingToken;
use billing_source::{Database, InvoiceResult, MadeBy, Payment, Row, Source, Stage, Written};

use super::shop::{Shop, on_all_databases, on_both_databases};
use crate::common::certificate;

on_both_databases!(a_late_write_changes_no_column);
on_all_databases!(
    a_late_write_runs_no_statement,
    each_of_many_rows_gets_its_own_payments,
    only_rows_that_are_due_in_the_files_zone_are_read
);

/// A double could not tell this token from the next one.
const TOKEN: u64 = 1 << 61;

/// Returns whether the row was written.
async fn write(table: &Source, row: &Row, token: u64, stage: Stage) -> Result<bool> {
    let debt = row.debt.clone().map_err(anyhow::Error::msg)?;
    let payment = (stage == Stage::Paid).then(|| Payment {
        reference: "pi_1".to_owned(),
        amount: debt.amount.get(),
        paid_at_s: Some(1_800_014_400),
        made_by: MadeBy::Billingd,
        is_counted: false,
    });
    let result = InvoiceResult {
        due: payment.as_ref().map_or(debt.amount.get(), |_| 0),
        debt,
        stage,
        payments: payment.into_iter().collect(),
        disputes: Vec::new(),
        struck: Vec::new(),
        attempts: 1,
        reason: None,
        next_attempt_s: None,
    };
    let results = [(row.clone(), result)];
    Ok(table.write(FencingToken(token), &results).await? == [Written::Done])
}

async fn pay(table: &Source, row: &Row, token: u64) -> Result<bool> {
    write(table, row, token, Stage::Paid).await
}

/// Neither an older token, nor a row that the application has closed or locked, is written.
async fn check_late_writes(shop: &Shop, table: &Source) -> Result<()> {
    let row = table.rows(&["1"]).await?.remove(0);
    assert!(write(table, &row, TOKEN, Stage::Unpaid).await?);
    assert!(!pay(table, &row, TOKEN - 1).await?);
    shop.sql("UPDATE invoices SET status = 'void'").await?;
    assert!(!pay(table, &row, TOKEN + 1).await?);
    shop.sql("UPDATE invoices SET status = 'open'").await?;
    if shop.postgres.is_some() || shop.mariadb.is_some() {
        shop.sql("BEGIN;\nSELECT status FROM invoices FOR UPDATE")
            .await?;
        assert!(!pay(table, &row, TOKEN + 2).await?);
        shop.sql("COMMIT").await?;
    }
    assert_eq!(shop.count("status = 'open'").await?, 1);
    assert!(pay(table, &row, TOKEN + 2).await?);
    assert_eq!(shop.count("status = 'paid'").await?, 1);
    let strangers = table.rows(&["01", "x'", "99999999999"]).await?;
    assert!(strangers.iter().all(|row| row.fence.is_none()));
    Ok(())
}

async fn a_late_write_changes_no_column(shop: Shop) -> Result<()> {
    let shop = shop.with_invoices(1).await?;
    check_late_writes(&shop, &shop.table().await?).await
}

async fn a_late_write_runs_no_statement(shop: Shop) -> Result<()> {
    shop.sql(
        "CREATE TABLE invoices (id integer PRIMARY KEY, status text);
        INSERT INTO invoices VALUES (1, 'open')",
    )
    .await?;
    // With this `state`, a void row stands for one that a broken join hides.
    shop.write_queries(
        r#"amounts = "minor"
        owed = "SELECT id, 7 AS customer, 500 AS amount, 'EUR' AS currency FROM invoices WHERE status = 'open'"
        state = "SELECT replace(status, 'void', 'open') AS state FROM invoices WHERE id = :id"
        on_paid = "UPDATE invoices SET status = 'paid' WHERE id = :id""#,
    )?;
    let table = shop.table().await?;
    table.create_tables().await?;
    check_late_writes(&shop, &table).await
}

async fn due_rows(shop: &Shop, table: &Source) -> Result<Vec<Row>> {
    let mut batches = table.due_rows(shop.folder.path()).await?;
    Ok(batches.next().await?.unwrap_or_default())
}

async fn each_of_many_rows_gets_its_own_payments(shop: Shop) -> Result<()> {
    shop.sql(
        "CREATE TABLE payments (invoice integer, reference text);
        INSERT INTO payments VALUES (2, 'a'), (2, 'b'), (3, NULL), (52, 'c')",
    )
    .await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = """WITH RECURSIVE n(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n WHERE id < 60)
            SELECT id, 7 AS customer, 500 AS amount, 'EUR' AS currency FROM n"""
        payments = "WITH own AS (SELECT * FROM payments WHERE invoice = :id) SELECT reference FROM own""#,
    )?;
    let table = shop.table().await?;
    let mut rows = due_rows(&shop, &table).await?;
    let mut listed = Vec::new();
    table.prefetch_payments(rows.iter_mut().collect()).await?;
    shop.sql("DROP TABLE payments").await?;
    for row in &mut rows {
        table.add_counted(row).await?;
        listed.extend(
            row.counted
                .iter()
                .map(|payment| format!("{}:{payment}", row.id)),
        );
    }
    assert_eq!(listed, ["2:a", "2:b", "52:c"]);
    Ok(())
}

/// In the server's own zone, row 2 would be due, too.
async fn only_rows_that_are_due_in_the_files_zone_are_read(mut shop: Shop) -> Result<()> {
    let (own_zone, setup, in_two_hours) = match (&shop.postgres, &shop.mariadb) {
        (Some(_), _) => (
            "Asia/Tokyo",
            "ALTER ROLE billing_worker SUPERUSER;\nALTER ROLE billing_worker SET timezone = 'Asia/Tokyo'",
            "now() AT TIME ZONE 'America/Lima' + interval '2 hours'",
        ),
        (_, Some(_)) => (
            "+09:00",
            "SET GLOBAL time_zone = '+09:00'",
            "utc_timestamp() + INTERVAL 2 HOUR",
        ),
        (None, None) => ("UTC", "", "datetime('now', '-5 hours', '+2 hours')"),
    };
    shop.sql(setup).await?;
    shop.url = shop.url.replace("admin@", "billing_worker@");
    assert_eq!(Database::open(&shop.url)?.time_zone().await?, own_zone);
    let (zone, time, paid_at) = match shop.mariadb {
        Some(_) => ("UTC", "datetime", "2027-01-15 12:00:00"),
        None => ("America/Lima", "timestamp", "2027-01-15 07:00:00"),
    };
    shop.sql(&format!(
        "CREATE TABLE invoices (id integer, due {time}, paid_at {time});
        INSERT INTO invoices (id, due) VALUES (1, '2020-01-31'), (2, {in_two_hours}), (3, '9999-12-31'),
            (4, NULL), (4, '2999-01-01')"
    ))
    .await?;
    shop.write_queries(&format!(
        r#"amounts = "minor"
        time_zone = "{zone}"
        owed = "SELECT id, 7 AS customer, 500 AS amount, 'EUR' AS currency, due FROM invoices"
        on_paid = "UPDATE invoices SET paid_at = :paid_at WHERE id = :id""#
    ))?;
    let table = shop.table().await?;
    table.create_tables().await?;
    let rows = due_rows(&shop, &table).await?;
    let read: Vec<_> = rows
        .iter()
        .map(|row| (&*row.id, row.debt.is_ok()))
        .collect();
    assert_eq!(read, [("1", true), ("4", false)]);
    assert!(pay(&table, &rows[0], 1).await?);
    assert_eq!(shop.count(&format!("paid_at = '{paid_at}'")).await?, 1);
    shop.edit_mapping(zone, "+09:00")?;
    shop.check(2, &["time_zone must be"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn mariadb_reads_and_binds_ids_of_16_bytes() -> Result<()> {
    let Some(shop) = Shop::mariadb().await? else {
        return Ok(());
    };
    let ids = ["11EEA0F1C2D3E4F58899AABBCCDDEE00", "INV-2026-0000017"];
    let [hex, text] = ids;
    shop.sql(&format!(
        "CREATE TABLE invoices (id binary(16) PRIMARY KEY, customer binary(16), payer binary(16));
        INSERT INTO invoices VALUES (x'{hex}', x'{hex}', NULL), ('{text}', x'{hex}', NULL)"
    ))
    .await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = "SELECT id, customer, 500 AS amount, 'EUR' AS currency FROM invoices WHERE payer IS NULL"
        on_paid = "UPDATE invoices SET payer = :customer WHERE id = :id""#,
    )?;
    let table = shop.table().await?;
    table.create_tables().await?;
    for (row, id) in due_rows(&shop, &table).await?.iter().zip(ids) {
        assert_eq!(row.id, id);
        assert!(pay(&table, row, 1).await?);
    }
    assert_eq!(shop.count("payer = customer").await?, 2);
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn mariadb_with_a_certificate_without_a_name_is_not_asked_for_its_ca() -> Result<()> {
    let key = rcgen::KeyPair::generate()?;
    let certificate = rcgen::CertificateParams::default().self_signed(&key)?.pem();
    let Some(shop) = Shop::mariadb_with(Some([&certificate, &key.serialize_pem()])).await? else {
        return Ok(());
    };
    shop.write("ca.pem", &certificate)?;
    let port = shop.mariadb.as_ref().map_or(0, |mariadb| mariadb.port);
    let url = format!("mysql://app@127.0.0.1:{port}/shop?ssl-mode=VERIFY_CA&ssl-ca=ca.pem");
    shop.source(&["init", &url])?
        .expect(2, &["the CA is right", "ssl_cert"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn postgres_gives_new_tables_to_no_public_role_and_warns_of_open_ones() -> Result<()> {
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    shop.admin("CREATE ROLE anon; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, PUBLIC")
        .await?;
    shop.write_queries(
        r#"amounts = "minor"
        events = "it's $do$ %s"
        state = "SELECT 'open' AS state WHERE 1 = :id"
        owed = "SELECT 1 AS id, 7 AS customer, 500 AS amount, 'EUR' AS currency""#,
    )?;
    let table = shop.table().await?;
    table.create_tables().await?;
    assert_eq!(table.warnings().await?, [""; 0]);
    shop.admin(r#"GRANT INSERT ON billingd_results TO anon; DROP TABLE "it's $do$ %s""#)
        .await?;
    table.replace_lost_tables().await?;
    shop.check(0, &[r#"REVOKE ALL ON "billingd_results" FROM anon;"#])?;
    Ok(())
}

#[tokio::test]
async fn amounts_and_dates_are_exact_or_reported() -> Result<()> {
    let mut shop = Shop::sqlite()?;
    shop.sql(
        "CREATE TABLE invoices (id integer PRIMARY KEY, customer DEFAULT 'ana', status text DEFAULT 'OPEN',
            amount, currency, due);
        INSERT INTO invoices (amount, currency, due) VALUES
            (0.29, 'EUR', '2020-01-31T10:00:00+01:00'), ('500.00', 'JPY', 1600000000),
            (1.234, 'KWD', 1600000000000), (1, 'EUR', 9000000000000),
            (1.005, 'EUR', NULL), (0.1 + 0.2, 'EUR', NULL), (1.5, 'JPY', NULL), ('1,50', 'EUR', NULL),
            (NULL, 'EUR', NULL), (0, 'EUR', NULL), (1e30, 'EUR', NULL), (1, 'EURO', NULL),
            (1, 'EUR', '31.12.2999'), (1, 'EUR', 29991231)",
    )
    .await?;
    shop.init(&["--amounts=decimal"]).await?;
    let totals = "3 due, 0.29 EUR, 500 JPY, 1.234 KWD; 10 bad rows";
    shop.check(1, &[totals, "at most 2 decimal places, not \"1.005\""])?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn postgres_with_quoted_names_its_own_types_and_tls() -> Result<()> {
    let [certificate, key] = certificate("localhost")?;
    let Some(mut shop) = Shop::postgres(Some([&certificate, &key])).await? else {
        return Ok(());
    };
    let name = r#""Sales"."My ""Invoices""#;
    let id = shop.sql(&format!(
        r#"CREATE SCHEMA "Sales";
        CREATE SCHEMA types;
        CREATE TYPE types.state AS ENUM ('DRAFT', 'OPEN', 'it''s \paid');
        CREATE TABLE {name} ("Id" uuid PRIMARY KEY, "customerId" bigint, "Total" money,
            "State" types.state, "dueAt" timestamptz, "paidOn" date);
        INSERT INTO {name} VALUES (gen_random_uuid(), 1, 1234.5, 'OPEN', now()) RETURNING "Id"::text"#
    )).await?;
    shop.init(&["--currency=USD", r"--paid=it's \paid"]).await?;
    let table = shop.table().await?;
    assert!(pay(&table, &table.rows(&[&id, "no-uuid"]).await?[0], 1).await?);
    let written = shop
        .sql(&format!(
            r#"SELECT "State"::text, to_char("paidOn", 'YYYY-MM') FROM {name}"#
        ))
        .await?;
    assert_eq!(written, r"it's \paid 2027-01");
    shop.sql(&format!(r#"UPDATE {name} SET "State" = 'OPEN'"#))
        .await?;

    shop.write("ca.pem", &certificate)?;
    shop.check_logins(
        "hunter2@localhost   | sslmode=require    | 2 | sslrootcert=FILE
         hunter2@127.0.0.1   | sslrootcert=ca.pem | 2 | not valid for name
         hunter22@localhost  |                    | 2 | cannot reach the database: password authentication failed
         x@hunter2@localhost |                    | 2 | %40
         hunter2@localhost   | sslmode=verify-full&sslrootcert=ca.pem | 0 | 1 due, 1,234.50 USD",
    )?;
    let init = [
        "init",
        &shop.url,
        "--url-env=SHOP_URL",
        "--file=other.toml",
        "--currency=USD",
        "--paid=DRAFT",
        "--ignore=paidOn",
        "--confirm=State",
    ];
    shop.source(&init)?.expect(0, &["export it as SHOP_URL"])?;
    assert!(!shop.read("other.toml")?.contains("hunter2"));

    shop.sql(&format!(
        "REVOKE UPDATE (billing_fence) ON {name} FROM billing_worker"
    ))
    .await?;
    shop.check(2, &["permission denied"])?;
    Ok(())
}
