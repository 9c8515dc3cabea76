//! What `source check` shows before the first charge, and that a worker can run a file that passes.

use anyhow::Result;
use billing_testkit::harness::run;
use billing_testkit::harness::steps::command;
use serde_json::{Value, json};

use super::shop::{Billing, Shop, on_all_databases};

on_all_databases!(
    check_shows_three_payers_the_oldest_row_and_duplicates,
    #[ignore = "long"]
    a_number_that_other_documents_share_is_charged_if_each_statement_says_which,
    #[ignore = "long"]
    a_document_that_gets_the_number_after_the_charge_stays_as_it_is,
    check_finds_what_would_stop_a_worker_or_its_booking,
);

const SCHEMA: &str = "
    CREATE TABLE customers (id integer PRIMARY KEY, name varchar(99));
    CREATE TABLE invoices (id integer PRIMARY KEY, customer_id integer DEFAULT 1,
        cents integer DEFAULT 8000, status varchar(9) DEFAULT 'sent', due date DEFAULT '2020-03-01');
    CREATE TABLE payments (invoice_id integer, reference varchar(60), note varchar(9) NOT NULL);
    INSERT INTO customers VALUES (1, 'Ana Ruiz'), (2, 'Ben\n\u{1b}[2J'), (3, 'Cy');
    INSERT INTO invoices (id) VALUES (1)";
const QUERIES: &str = r#"amounts = "minor"
    owed = "SELECT id, customer_id AS customer, cents AS amount, 'EUR' AS currency, due FROM invoices WHERE status = 'sent'"
    state = "SELECT replace(status, 'sent', 'open') AS state FROM invoices WHERE id = :id"
    payer_name = "SELECT name FROM customers WHERE id = :customer"
    on_paid = ["UPDATE invoices SET status = 'paid' WHERE id = :id",
        "INSERT INTO payments (invoice_id, reference, note) VALUES (:id, :reference, 'card')"]"#;
const CANNOT_RUN: &str = "a worker cannot run this file";
const LACKS_ACCESS: &str = "a worker with this access would charge nothing";

async fn open_shop(shop: &Shop) -> Result<()> {
    shop.admin(SCHEMA).await?;
    shop.write_queries(QUERIES)
}

/// Checks [`QUERIES`] with one text replaced.
fn check_edited(shop: &Shop, [old, new]: [&str; 2], code: i32, words: &[&str]) -> Result<()> {
    assert!(QUERIES.contains(old), "{old}");
    shop.write_queries(&QUERIES.replace(old, new))?;
    shop.check(code, words).map(drop)
}

async fn check_shows_three_payers_the_oldest_row_and_duplicates(shop: Shop) -> Result<()> {
    open_shop(&shop).await?;
    shop.admin(
        "INSERT INTO invoices (id, customer_id, due) VALUES (2, 1, '2020-03-01'),
            (3, 1, '2020-02-01'), (4, 2, '2020-03-01'), (5, 3, '2017-07-01')",
    )
    .await?;
    // Midnight in Tokyo is still the day before in UTC. MariaDB has no tables of zones here.
    if shop.mariadb.is_none() {
        shop.edit_mapping("version = 2", "version = 2\ntime_zone = 'Asia/Tokyo'")?;
    }
    let without_payers = shop.read("billing.toml")?;
    shop.edit_mapping("version = 2", "version = 2\npayers = 'payers.csv'")?;
    shop.write(
        "payers.csv",
        "customer_id,provider_customer,payment_method\n1,cus_ana,\n",
    )?;
    let anomalies = [
        "oldest due date: 2017-07-01 (5)",
        "possible duplicates of 80.00 EUR: 1 invoice has the same customer",
        "1, 2: each 80.00 EUR from customer 1, due 2020-03-01",
    ];
    let payers = [
        r#"row "1", 80.00 EUR, due 2020-03-01: "Ana Ruiz", customer 1, at the provider "cus_ana""#,
        r#"row "4", 80.00 EUR, due 2020-03-01: "Ben\n\u{1b}[2J", customer 2"#,
        r#"row "5", 80.00 EUR, due 2017-07-01: "Cy", customer 3"#,
    ];
    let all = [anomalies, payers].concat();
    shop.check(0, &all)?;
    shop.source(&["check", "--rows"])?.expect(0, &all)?;
    let report = shop.source(&["check", "-o", "json"])?.expect(0, &[])?;
    let report: Value = serde_json::from_str(&report)?;
    let first = json!({
        "invoice_id": "1", "amount_minor": 8000, "currency": "EUR", "due_date": "2020-03-01",
        "customer_id": "1", "payer_name": "Ana Ruiz", "provider_customer": "cus_ana",
    });
    assert_eq!(report["sample"][0], first);
    assert_eq!(report["oldest_due_date"], "2017-07-01");
    assert_eq!(
        report["duplicate_groups"][0]["invoice_ids"],
        json!(["1", "2"])
    );

    // The query for names changes neither the mapping nor what a worker needs.
    shop.write_config(&without_payers)?;
    let mapping = shop.table().await?.mapping();
    shop.edit_mapping("FROM customers", "FROM missing")?;
    assert_eq!(shop.table().await?.mapping(), mapping);
    shop.check(
        0,
        &[
            "cannot show the payers' names",
            "due 2017-07-01: customer 3",
        ],
    )?;
    let billing = Billing::start(&shop).await?;
    let quiet = "--source billing.toml --yes --until-empty --log warn";
    billing.run(quiet, 0, &anomalies).await?;
    assert_eq!(billing.provider.charged().await?, 5);
    Ok(())
}

#[test]
fn the_dry_run_of_a_file_shows_the_oldest_line_and_duplicates() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.write(
        "open.csv",
        "invoice_id,customer_id,amount_minor,currency,due_at
a,ana,8000,EUR,2020-03-01T09:00
b,ana,8000,EUR,2020-03-01T09:05
c,ana,8000,EUR,2017-07-01\n",
    )?;
    let mut submit =
        command("billingctl invoice submit open.csv --dry-run --time-zone Asia/Tokyo")?;
    let words = [
        "oldest due date: 2017-07-01 (c)",
        "a, b: each 80.00 EUR from customer ana, due 2020-03-01",
    ];
    run(submit.current_dir(&shop.folder))?.expect(0, &words)?;
    Ok(())
}

async fn a_number_that_other_documents_share_is_charged_if_each_statement_says_which(
    shop: Shop,
) -> Result<()> {
    const FILE: &str = r#"amounts = "minor"
        owed = "SELECT num AS id, 7 AS customer, cents - alloc AS amount, 'EUR' AS currency FROM trans WHERE kind = 10 AND cents > alloc"
        lock = "SELECT 1 FROM trans t WHERE t.kind = 10 AND t.num = :id"
        state = "SELECT CASE alloc WHEN 0 THEN 'open' ELSE 'paid' END AS state FROM trans WHERE 10 = kind AND num = :id"
        on_paid = "UPDATE trans SET alloc = alloc + :amount WHERE num = :id AND kind = 10"
        on_returned = "UPDATE trans SET alloc = alloc - :amount WHERE kind=10 AND num = :id""#;
    shop.admin(
        "CREATE TABLE trans (kind integer, num integer, cents integer, alloc integer);
        INSERT INTO trans VALUES (10, 1, 8000, 0), (10, 2, 12000, 0), (13, 1, 8000, 0)",
    )
    .await?;
    for (old, new) in [
        ("lock = ", "# lock = "),
        (":id AND kind = 10", ":id"),
        ("kind=10 AND", "alloc > 0 AND"),
        ("10 = kind AND", ""),
        // `owed` may return a row that `lock` does not mean.
        ("kind = 10 AND cents", "kind < 12 AND cents"),
        ("alloc = alloc + :amount", "kind = 11"),
        (
            "on_returned = ",
            "on_failed = 'INSERT INTO trans SELECT 99, num, 0, 0 FROM trans WHERE num = :id'\non_returned = ",
        ),
    ] {
        shop.write_queries(&FILE.replace(old, new))?;
        let held = "held row \"1\": its table has several rows with this id";
        shop.check(1, &["1 due, 120.00 EUR; 1 held row", held])?;
    }
    shop.write_queries(FILE)?;
    shop.check(0, &["2 due, 200.00 EUR"])?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=2 "]).await?;
    let booked = "SELECT concat(alloc) FROM trans ORDER BY kind, num";
    assert_eq!(shop.sql(booked).await?, "8000 12000 0");
    Ok(())
}

async fn a_document_that_gets_the_number_after_the_charge_stays_as_it_is(shop: Shop) -> Result<()> {
    const READS: &str = r#"amounts = "minor"
        owed = "SELECT num AS id, 7 AS customer, cents - alloc AS amount, 'EUR' AS currency FROM trans WHERE kind = 10 AND cents > alloc"
        state = "SELECT CASE alloc WHEN 0 THEN 'open' ELSE 'paid' END AS state FROM trans WHERE kind = 10 AND num = :id""#;
    const UPDATES: &str = r#"on_paid = "UPDATE trans SET alloc = alloc + :amount WHERE num = :id"
        on_returned = "UPDATE trans SET alloc = alloc - :amount WHERE num = :id""#;
    const SHARED: &str = "its table has several rows with this id";
    shop.admin(
        "CREATE TABLE trans (kind integer, num integer, cents integer, alloc integer);
        CREATE TABLE receipts (num integer, cents integer);
        INSERT INTO trans VALUES (10, 1, 8000, 0), (13, 1, 500, 500)",
    )
    .await?;
    let insert = "on_paid = 'INSERT INTO receipts SELECT num, :amount FROM trans WHERE num = :id'";
    shop.write_queries(&format!("{READS}\n{insert}"))?;
    shop.check(1, &[SHARED])?;

    shop.admin("UPDATE trans SET num = 2 WHERE kind = 13")
        .await?;
    shop.write_queries(&format!("{READS}\n{UPDATES}"))?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    shop.admin("UPDATE trans SET num = 1").await?;
    billing.strike("1").await?;
    billing.charge_all(1, &[SHARED]).await?;
    let booked = "SELECT concat(alloc) FROM trans ORDER BY kind";
    assert_eq!(shop.sql(booked).await?, "8000 500");
    Ok(())
}

async fn check_finds_what_would_stop_a_worker_or_its_booking(shop: Shop) -> Result<()> {
    const START: &str = "amounts = ";
    open_shop(&shop).await?;
    shop.check(0, &["not checked: the statements on billingd's tables"])?;
    let head = "customer_id,provider_customer,payment_method";
    shop.write("twice.csv", &format!("{head}\n1,cus_1,\n1,cus_2,\n"))?;
    let lock = "lock = 'SELECT 1 FROM customers WHERE id = 9 AND id = :id'\namounts = ";
    let no_note = ", note) VALUES (:id, :reference, 'card')";
    for (edit, code, words) in [
        ([START, lock], 1, "held row \"1\": `owed` returns it, but"),
        (
            ["'paid' WHERE", "'paid' WHERE status = 'open' AND"],
            1,
            "unbookable row \"1\": on_paid finds no row to change",
        ),
        (
            [no_note, ") VALUES (:id, :reference)"],
            1,
            "must set [\"note\"]",
        ),
        (
            [START, "results = 'payments'\namounts = "],
            1,
            "is not billingd's table",
        ),
        (
            [START, "events = 'nowhere.events'\namounts = "],
            1,
            "cannot create",
        ),
        (
            [START, "events = 'billingd_results'\namounts = "],
            1,
            CANNOT_RUN,
        ),
        (
            [START, "payers = 'twice.csv'\namounts = "],
            2,
            "listed twice",
        ),
        (
            [
                "AS state FROM invoices WHERE",
                "AS state FROM invoices WHERE cents = 0 AND",
            ],
            0,
            "`state` returns nothing",
        ),
    ] {
        check_edited(&shop, edit, code, &[words])?;
    }
    assert!(shop.sql("SELECT '' FROM billingd_results").await.is_err());
    assert_eq!(shop.count("status = 'sent'").await?, 1);
    Ok(())
}

#[tokio::test]
async fn sqlite_ids_that_no_search_finds_are_held() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop).await?;
    let blob = ["SELECT id,", "SELECT CAST('a' || id AS blob) AS id,"];
    check_edited(&shop, blob, 1, &["not when the worker asks for its id"])
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn postgres_refuses_values_that_only_a_real_row_has() -> Result<()> {
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    open_shop(&shop).await?;
    for (edit, words) in [
        (
            ["(:id, :reference,", "(:reference, :id,"],
            "on_paid: invalid input syntax",
        ),
        (["'card'", ":reference"], "on_paid: value too long"),
        (
            [
                "AS state FROM invoices WHERE id = :id",
                "AS state FROM invoices WHERE due = :id",
            ],
            "unbookable row \"1\": state: invalid input syntax",
        ),
    ] {
        check_edited(&shop, edit, 1, &[words])?;
    }

    shop.write_queries(QUERIES)?;
    shop.admin("ALTER ROLE admin SET default_transaction_read_only = on")
        .await?;
    shop.check(0, &["read-only"])?;
    check_edited(&shop, ["SET status", "SET statos"], 2, &["statos"])
}

#[tokio::test]
#[ignore = "long"]
async fn a_role_that_only_reads_passes_and_one_with_half_the_privileges_fails() -> Result<()> {
    for shop in [Shop::postgres(None).await?, Shop::mariadb().await?] {
        let Some(mut shop) = shop else { continue };
        open_shop(&shop).await?;
        let (login, creation) = match shop.postgres {
            Some(_) => (["admin@", "billing_worker@"], "CREATE ON SCHEMA public"),
            None => (
                ["root@", "billing_worker:hunter2@"],
                "CREATE, SELECT, INSERT, UPDATE ON shop.*",
            ),
        };
        shop.url = shop.url.replace(login[0], login[1]);
        for (grant, code, words) in [
            ("SELECT ON invoices", 0, [LACKS_ACCESS, "not checked: "]),
            ("UPDATE ON invoices", 1, [LACKS_ACCESS, "on_paid: "]),
            ("INSERT ON payments", 1, [LACKS_ACCESS, "CREATE TABLE"]),
            (creation, 0, ["1 due", "nothing charged"]),
        ] {
            shop.admin(&format!("GRANT {grant} TO billing_worker"))
                .await?;
            shop.check(code, &words)?;
        }
        if shop.postgres.is_some() {
            shop.admin("ALTER TABLE payments ADD COLUMN id serial")
                .await?;
            shop.check(1, &["USAGE on the sequence public.payments_id_seq"])?;
            shop.admin("GRANT USAGE ON payments_id_seq TO billing_worker")
                .await?;
            shop.check(0, &[])?;
        }
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        assert_eq!(shop.count("status = 'paid'").await?, 1);
    }
    Ok(())
}
