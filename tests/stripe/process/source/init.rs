//! `source init` on many kinds of tables: a draft charges what is owed, or it asks.

use std::fs;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::repository_path;
use toml::Value;

use super::shop::{Billing, Shop, on_all_databases, on_both_databases};

const PLAIN: &str = "id integer PRIMARY KEY, customer_id varchar(9) DEFAULT 'ada', \
    currency char(3) DEFAULT 'EUR', status varchar(20)";

on_all_databases!(
    #[ignore = "long"]
    a_draft_books_a_payment_and_its_return,
    #[ignore = "long"]
    all_questions_come_in_one_run,
    names_and_values_stay_text,
    no_status_is_invented,
    a_table_needs_no_status,
    a_line_that_loses_a_number_makes_a_bad_row,
    a_row_without_days_to_pay_is_a_bad_row,
    a_partly_paid_row_without_a_total_is_a_bad_row,
    no_statement_sets_a_generated_column,
    #[ignore = "long"]
    each_schema_charges_what_is_owed_or_asks,
);
on_both_databases!(
    #[ignore = "long"]
    version_1_guesses_nothing
);

/// Expects exactly one question for each of `questions`, which is a part of it, and no list.
/// Returns stderr.
fn init(shop: &Shop, flags: &[&str], questions: &[&str]) -> Result<String> {
    init_with_list(shop, flags, questions, &[])
}

fn init_with_list(shop: &Shop, flags: &[&str], asks: &[&str], lists: &[&str]) -> Result<String> {
    let run = shop.source(&[&["init"], flags].concat())?;
    let said = run.stderr.clone();
    let fits = |found: Vec<&str>, parts: &[&str]| {
        let is_found = |part: &&str| found.iter().any(|text| text.contains(part));
        found.len() == parts.len() && parts.iter().all(is_found)
    };
    let asked = questions(&said);
    ensure!(
        fits(asked.iter().map(String::as_str).collect(), asks) && fits(entries(&said), lists),
        "expected {asks:?} and {lists:?}, got:\n{said}"
    );
    let is_done = asks.is_empty() && lists.is_empty();
    run.expect(if is_done { 0 } else { 2 }, &[])?;
    Ok(said)
}

/// Returns each numbered line with the indented lines below it.
fn questions(said: &str) -> Vec<String> {
    let lines: Vec<_> = said.lines().collect();
    let is_numbered = |text: &String| {
        let number = text.split_once(". ").map(|(number, _)| number);
        number.is_some_and(|number| number.parse::<u8>().is_ok())
    };
    lines
        .chunk_by(|_, next| next.starts_with("     "))
        .map(|lines| lines.join("\n"))
        .filter(is_numbered)
        .collect()
}

fn entries(said: &str) -> Vec<&str> {
    let lines = said.lines();
    lines.filter(|line| line.starts_with("   - ")).collect()
}

/// An SQLite table with `columns` beside those of [`PLAIN`]. A row has id, status and `columns`.
async fn plain_shop(columns: &str, rows: &str) -> Result<Shop> {
    let shop = Shop::sqlite()?;
    let names = columns
        .split(", ")
        .filter_map(|column| column.split(' ').next());
    shop.sql(&format!(
        "CREATE TABLE invoices ({PLAIN}, {columns});
        INSERT INTO invoices (id, status, {}) VALUES {rows}",
        names.collect::<Vec<_>>().join(", ")
    ))
    .await?;
    Ok(shop)
}

fn file(shop: &Shop) -> Result<String> {
    shop.read("billing.toml")
}

/// Runs init and the SQL that it prints. The programs then have only the printed privileges.
async fn init_with_grants(shop: &mut Shop, flags: &[&str]) -> Result<()> {
    let sql = shop.source(&[&["init"], flags].concat())?.expect(0, &[])?;
    shop.admin(&sql).await?;
    if let Some(postgres) = &shop.postgres {
        shop.url = postgres.url("billing_worker");
    }
    if let Some(mariadb) = &shop.mariadb {
        shop.url = mariadb.url("billing_worker:hunter2");
    }
    Ok(())
}

async fn a_draft_books_a_payment_and_its_return(mut shop: Shop) -> Result<()> {
    let status = match (&shop.postgres, &shop.mariadb) {
        (Some(_), _) => {
            shop.sql("CREATE TYPE step AS ENUM ('draft', 'sent', 'partial', 'paid')")
                .await?;
            "step"
        }
        (_, Some(_)) => "enum('draft', 'sent', 'partial', 'paid')",
        (None, None) => "text CHECK (status IN ('draft', 'sent', 'partial', 'paid'))",
    };
    let serial = if shop.url.contains("://") {
        "serial"
    } else {
        "integer"
    };
    shop.sql(&format!(
        "CREATE TABLE currencies (id integer PRIMARY KEY, name text, code text);
        INSERT INTO currencies VALUES (1, 'Euro', 'EUR');
        CREATE TABLE invoices (id integer PRIMARY KEY, status {status}, total decimal(12,2),
            amount_paid decimal(12,2), balance decimal(12,2), deleted_at date, paid_at date,
            customer_id integer DEFAULT 7, currency_id integer DEFAULT 1,
            payment_intent_id varchar(99), FOREIGN KEY (currency_id) REFERENCES currencies (id));
        INSERT INTO invoices (id, status, total, amount_paid, balance, deleted_at) VALUES
            (1, 'sent', 10.10, NULL, 10.10, NULL), (2, 'partial', 20.30, 20.10, 0.20, NULL),
            (3, 'draft', 30, 0, 30, NULL), (4, 'sent', 40, 0, 40, '2024-02-01');
        UPDATE invoices SET total = 200.30, amount_paid = 150.10, balance = 50.20 WHERE id = 2;
        CREATE TABLE receipts (id {serial} PRIMARY KEY, invoice_id integer NOT NULL,
            amount decimal(12,2), state text, booked date NOT NULL, reference text);
        INSERT INTO receipts VALUES (99, 2, 150.10, 'done', '2024-01-01', 'pi_deposit')"
    ))
    .await?;
    let admin_url = shop.url.clone();
    let payments = "--payments=receipts.amount WHERE state = 'done'";
    init_with_grants(&mut shop, &[payments]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.charges().await?, "1:1010 2:5020");
    let booked = "status = 'paid' AND amount_paid = total AND balance = 0
        AND paid_at IS NOT NULL AND payment_intent_id LIKE 'pi_%'
        AND total = (SELECT round(sum(amount), 2) FROM receipts
            WHERE invoice_id = invoices.id AND state = 'done')";
    assert_eq!(shop.count(booked).await?, 2);

    billing.strike("1").await?;
    billing.strike("2").await?;
    billing.charge_all(0, &[]).await?;
    let reopened = "paid_at IS NULL AND payment_intent_id IS NULL AND (
        (id = 1 AND status = 'sent' AND amount_paid = 0 AND balance = 10.10)
        OR (id = 2 AND status = 'partial' AND amount_paid = 150.10 AND balance = 50.20))";
    assert_eq!(shop.count(reopened).await?, 2);
    drop(billing);
    shop.url = admin_url;
    let listed = shop.table().await?.counted_payments("2").await?;
    assert_eq!(listed.unwrap_or_default(), ["pi_deposit"]);
    Ok(())
}

async fn all_questions_come_in_one_run(shop: Shop) -> Result<()> {
    shop.sql(
        "CREATE TABLE customers (id integer PRIMARY KEY, currency text, stripe_id text);
        INSERT INTO customers VALUES (7, 'DKK', 'cus_ada');
        CREATE TABLE payments (id integer, invoice_id integer, amount integer);
        CREATE TABLE invoices (id integer PRIMARY KEY, customer_id integer, status text,
            amount integer, tenant_id integer, kind text, credit integer);
        INSERT INTO invoices VALUES (1, 7, 'open', 1250, 1, 'a', 0), (2, 7, 'dunned', 100, 1, 'a', 0),
            (3, 7, 'open', 100, 2, 'a', 0), (4, 7, 'open', 100, 1, 'b', 0), (5, 7, 'paid', 1, 1, 'a', 0)",
    )
    .await?;
    let mut open = vec![
        ("12.50: --amounts minor", "--amounts=minor"),
        (r#""dunned" in 1 row"#, "--open=open,dunned"),
        (
            "currency=customers.currency",
            "--columns=currency=customers.currency",
        ),
        (
            "customers.stripe_id",
            "--columns=provider_customer=customers.stripe_id",
        ),
        (
            r#""tenant_id" may be the seller"#,
            "--where=tenant_id = 1 OR tenant_id = 9",
        ),
        (r#""b" in 1 open row"#, "--where=kind = 'a'"),
        ("--ignore credit", "--ignore=credit"),
        ("--ignore payments", "--ignore=payments"),
    ];
    let mut flags = Vec::new();
    while !open.is_empty() {
        init(
            &shop,
            &flags,
            &open.iter().map(|row| row.0).collect::<Vec<_>>(),
        )?;
        shop.check(1, &[open[0].0])?;
        flags.push(open.remove(0).1);
    }
    init(&shop, &flags, &[])?;
    assert_eq!(shop.owed()?, "1:1250:DKK 2:100:DKK");
    for (flag, words) in [
        ("--ignore=tenant", "neither a table nor a column"),
        ("--where=tenant = 1", "--where \"tenant = 1\""),
    ] {
        shop.source(&["init", "--force", flag])?
            .expect(2, &[words])?;
    }
    Ok(())
}

async fn names_and_values_stay_text(mut shop: Shop) -> Result<()> {
    let quote = if shop.mariadb.is_some() { "`" } else { "\"" };
    let [table, order, total] =
        ["it's :id '''", "order", "Sum \\ #"].map(|name| format!("{quote}{name}{quote}"));
    shop.sql(&format!(
        "CREATE TABLE {table} (id integer PRIMARY KEY, {order} integer, {total} integer, status text);
        INSERT INTO {table} VALUES (1, 7, 100, 'o''pen :amount'), (2, 7, 200, 'x\"\"\"\nversion = 1')"
    ))
    .await?;
    let mut flags = vec![
        r"--columns=customer=order,amount=Sum \ #",
        "--amounts=minor",
        "--currency=EUR",
    ];
    let value = r#""x\"\"\"\nversion = 1""#;
    init(&shop, &flags, &[value, "means paid?"])?;
    flags.extend(["--open=o'pen :amount", "--paid=p\\'\n\"\"\""]);
    init(&shop, &flags, &["void or archived?"])?;
    flags.push("--archived=x\"\"\"\nversion = 1");
    let owner_url = shop.url.clone();
    init_with_grants(&mut shop, &flags).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.charges().await?, "1:100");
    let status = shop
        .sql(&format!("SELECT status FROM {table} WHERE id = 1"))
        .await?;
    assert_eq!(status, "p\\'\n\"\"\"");
    // `Shop::table` takes no password, and the worker has one in MariaDB.
    drop(billing);
    shop.url = owner_url;
    assert!(!shop.table().await?.rows(&["2"]).await?[0].is_voided);
    Ok(())
}

async fn no_status_is_invented(shop: Shop) -> Result<()> {
    let table = async |status: &str, values: &str| {
        shop.sql(&format!(
            "DROP TABLE IF EXISTS invoices;
            CREATE TABLE invoices ({PLAIN} {status}, amount_cents integer DEFAULT 100);
            INSERT INTO invoices (id, status) VALUES {values}"
        ))
        .await
    };
    table("", "(1, 'open')").await?;
    init(&shop, &[], &["means paid?"])?;
    assert!(!file(&shop)?.contains("'paid'"));
    table("CHECK (status IN ('open', 'Settled'))", "(1, 'open')").await?;
    init(&shop, &["--paid=paid"], &["allows only"])?;
    init(&shop, &[], &[])?;
    assert!(file(&shop)?.contains("SET status = 'Settled'"));
    table("", "(1, 'open'), (2, 'paid')").await?;
    init(&shop, &["--force"], &[])?;
    assert_eq!(shop.owed()?, "1:100:EUR");
    Ok(())
}

async fn a_table_needs_no_status(shop: Shop) -> Result<()> {
    for (id, column, unpaid, paid) in [
        (10, "paid boolean", "NULL", "true"),
        (20, "paid_on date", "NULL", "'2024-01-01'"),
        (30, "balance_cents integer", "100", "0"),
    ] {
        shop.sql(&format!(
            "DROP TABLE IF EXISTS invoices;
            CREATE TABLE invoices (id integer PRIMARY KEY, customer integer, total_cents integer, {column});
            INSERT INTO invoices VALUES ({id}, 7, 100, {unpaid}), (1, 7, 200, {paid})"
        ))
        .await?;
        init(&shop, &["--force", "--currency=EUR"], &[])?;
        assert_eq!(shop.owed()?, format!("{id}:100:EUR"));
    }
    shop.sql("ALTER TABLE invoices DROP COLUMN balance_cents")
        .await?;
    init(
        &shop,
        &["--force", "--currency=EUR", "--where=customer = 7"],
        &["Which rows are unpaid?"],
    )
    .map(drop)
}

async fn version_1_guesses_nothing(mut shop: Shop) -> Result<()> {
    shop.sql(
        "CREATE TABLE bills (id integer);
        CREATE TABLE invoices (id char(8) UNIQUE, customer text, amount integer, total integer, paid boolean);
        INSERT INTO invoices VALUES ('a''1', 'ana', 1050, 1250, false), ('b', 'ben', 1, 200, false),
            ('c', 'ben', 1, 2, true);
        ALTER TABLE invoices ADD COLUMN payment_method text DEFAULT 'card'",
    )
    .await?;
    shop.source(&["init"])?.expect(2, &["--table NAME"])?;
    let mut flags = vec!["--table=invoices", "--file-version=1"];
    let questions = [
        "Which column has the amount?",
        "--currency CODE",
        "10.50: --amounts minor",
    ];
    init(&shop, &flags, &questions)?;
    assert!(file(&shop).is_err());
    let payers = "customer_id,provider_customer,payment_method\nana,,pm_card_visa\n";
    shop.write("payers.csv", payers)?;
    // A result column asks for version 1, too.
    flags[1] = "--columns=amount=total,reason=,next_attempt=";
    flags.extend(["--currency=USD", "--amounts=minor", "--payers=payers.csv"]);
    init_with_grants(&mut shop, &flags).await?;
    shop.check(0, &["2 due, 14.50 USD; 1 customer without"])?;
    shop.write("payers.csv", &format!("{payers}ben,,pm_card_visa\n"))?;
    Billing::start(&shop).await?.charge_all(0, &[]).await?;
    assert_eq!(shop.count("paid").await?, 3);
    shop.edit_mapping("id = \"id\"", "id = \"customer\"")?;
    shop.check(2, &["CREATE UNIQUE INDEX"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn version_2_derives_what_version_1_must_ask() -> Result<()> {
    for (columns, rows, question, right) in [
        (
            "total_cents int, deleted_at text",
            "(1, 'open', 10000, NULL), (2, 'open', 30000, '2024-02-01')",
            "deleted_at",
            "1:10000:EUR",
        ),
        (
            "total decimal(12,2), due_amount decimal(12,2)",
            "(1, 'overdue', 200.50, 50), (2, 'PAID', 7, 0)",
            "due_amount",
            "1:5000:EUR",
        ),
        (
            "total decimal(12,2), amount_paid decimal(12,2)",
            "(1, 'overdue', 200.50, 150.50)",
            "amount_paid",
            "1:5000:EUR",
        ),
        (
            "total_cents int, document_type text",
            "(1, 'open', 10000, 'invoice'), (2, 'open', 2, 'credit_note'), (3, 'open', 4, 'vendor_bill')",
            "document_type",
            "1:10000:EUR",
        ),
        (
            "total_cents int, paid_status text",
            "(1, 'SENT', 100, 'UNPAID'), (2, 'COMPLETED', 100, 'PAID'), (3, 'DRAFT', 1, 'UNPAID')",
            "COMPLETED",
            "1:100:EUR",
        ),
    ] {
        let shop = plain_shop(columns, rows).await?;
        init(&shop, &["--add-columns"], &[question])?;
        assert!(
            shop.sql("SELECT billing_fence FROM invoices")
                .await
                .is_err()
        );
        init(&shop, &["--paid=PAID"], &[])?;
        assert_eq!(shop.owed()?, right);
    }
    Ok(())
}

#[tokio::test]
async fn check_compares_with_the_books_and_shows_what_the_file_leaves_unread() -> Result<()> {
    let rows = "(1, NULL, 1000, NULL, 0), (2, NULL, 250, NULL, 1), (3, NULL, 400, '2999-01-01', 0)";
    let shop = plain_shop("amount int, due date, storniert boolean", rows).await?;
    shop.write_queries(
        "amounts = 'minor'
        owed = 'SELECT id, customer_id AS customer, amount, currency, due FROM invoices'",
    )?;
    let shown = [
        "due now: 12.50 EUR; due later: 4.00 EUR",
        r#"1. "storniert" may be the mark of a deleted or void row. It is set in 1 open row, 2.50 EUR"#,
        "is read in UTC",
    ];
    for (sum, code) in [
        ("12.50 EUR", 0),
        ("16.50 EUR", 0),
        ("10 EUR", 1),
        ("12.50 USD", 1),
    ] {
        shop.source(&["check", "--expect", sum])?
            .expect(code, &shown)?;
    }
    Ok(())
}

#[tokio::test]
async fn an_amount_due_that_keeps_the_total_is_no_balance() -> Result<()> {
    let columns = "total int, amount_due int, amount_paid int";
    let shop = plain_shop(columns, "(1, 'open', 900, 800, 300)").await?;
    let flags = ["--amounts=minor", "--paid=paid"];
    init(&shop, &flags, &["stay as it is"])?;
    shop.sql("INSERT INTO invoices VALUES (2, 'a', 'EUR', 'paid', 100, 100, 100)")
        .await?;
    init(&shop, &flags, &[])?;
    assert_eq!(shop.owed()?, "1:500:EUR");
    assert!(!file(&shop)?.contains("amount_due ="));
    Ok(())
}

#[tokio::test]
async fn version_1_assumes_paid_only_without_another_convention() -> Result<()> {
    for (rows, questions) in [
        ("(1, 'Open', 1, NULL)", &[][..]),
        (
            "(1, 'Open', 1, NULL), (2, 'Done', 1, NULL)",
            &["means paid?"],
        ),
    ] {
        let shop = plain_shop("amount_cents int, deleted_at text", rows).await?;
        init(&shop, &["--add-columns"], questions)?;
        let assumes = file(&shop).is_ok_and(|text| text.contains("paid = \"Paid\""));
        assert_eq!(assumes, questions.is_empty());
    }
    Ok(())
}

#[tokio::test]
async fn only_an_unedited_draft_is_replaced_and_paths_stay_relative() -> Result<()> {
    let shop = plain_shop("amount_cents int", "(1, 'open', 100)").await?;
    init(&shop, &["shop.db"], &["means paid?"])?;
    shop.edit_mapping("'open'", "'due'")?;
    shop.source(&["init", "--paid=paid"])?
        .expect(1, &["--force"])?;
    init(&shop, &["shop.db", "--paid=paid", "--force"], &[])?;
    assert!(file(&shop)?.contains("sqlite = \"shop.db\""));
    shop.source(&["init", "--paid=paid"])?
        .expect(1, &["--force"])?;

    fs::create_dir(shop.path("etc"))?;
    shop.write(
        "payers.csv",
        "customer_id,provider_customer,payment_method\n",
    )?;
    let flags = [
        "init",
        "./shop.db",
        "--paid=paid",
        "--payers=payers.csv",
        "--file=etc/b.toml",
        "-ojson",
    ];
    let fields = [
        "\"file\"",
        "\"table\"",
        "\"add_columns\"",
        "\"grants\"",
        "CREATE TABLE",
    ];
    shop.source(&flags)?.expect(0, &fields)?;
    let text = shop.read("etc/b.toml")?;
    assert!(
        text.contains("\"../shop.db\"") && text.contains("\"../payers.csv\""),
        "{text}"
    );
    shop.source(&["check", "etc/b.toml"])?
        .expect(0, &["1 due"])?;
    Ok(())
}

async fn a_line_that_loses_a_number_makes_a_bad_row(shop: Shop) -> Result<()> {
    shop.sql(&format!(
        "CREATE TABLE invoices ({PLAIN}, freight decimal(10,2));
        CREATE TABLE items (invoice_id int, price decimal(10,2), quantity int,
            FOREIGN KEY (invoice_id) REFERENCES invoices (id));
        INSERT INTO invoices (id, status) VALUES (1, 'open'), (2, 'paid')"
    ))
    .await?;
    let amount = "--columns=amount=items.price*quantity";
    for freight in ["--ignore=freight", "--add=freight"] {
        shop.sql(
            "DELETE FROM items;
            INSERT INTO items VALUES (1, 10, 2), (1, 5, 1), (1, 0, NULL), (2, 7, 1)",
        )
        .await?;
        init(&shop, &["--force", amount, freight], &[])?;
        assert_eq!(shop.owed()?, "1:2500:EUR");
        for change in [
            "quantity = NULL WHERE price = 5",
            "quantity = 1, price = NULL WHERE price = 5",
            "price = NULL",
        ] {
            shop.sql(&format!("UPDATE items SET {change}")).await?;
            shop.check(1, &["1 bad row"])?;
        }
    }
    Ok(())
}

async fn a_row_without_days_to_pay_is_a_bad_row(shop: Shop) -> Result<()> {
    shop.sql(&format!(
        "CREATE TABLE invoices ({PLAIN}, total_cents int, issued date, due_days int);
        INSERT INTO invoices (id, status, total_cents, issued, due_days)
        VALUES (1, 'open', 100, '2024-01-01', 30), (2, 'paid', 200, '2024-01-01', 30)"
    ))
    .await?;
    init(&shop, &["--columns=due=issued+due_days"], &[])?;
    assert_eq!(shop.owed()?, "1:100:EUR");
    shop.sql("UPDATE invoices SET due_days = NULL").await?;
    shop.check(1, &["1 bad row"]).map(drop)
}

async fn a_partly_paid_row_without_a_total_is_a_bad_row(shop: Shop) -> Result<()> {
    shop.sql(&format!(
        "CREATE TABLE invoices ({PLAIN}, total decimal(10,2), amount_paid decimal(10,2));
        INSERT INTO invoices (id, status, total, amount_paid)
        VALUES (1, 'open', 100, 40), (2, 'paid', 30, 30)"
    ))
    .await?;
    init(&shop, &[], &[])?;
    assert_eq!(shop.owed()?, "1:6000:EUR");
    shop.sql("UPDATE invoices SET total = NULL").await?;
    shop.check(1, &["1 bad row"]).map(drop)
}

async fn no_statement_sets_a_generated_column(shop: Shop) -> Result<()> {
    shop.sql(&format!(
        "CREATE TABLE invoices ({PLAIN}, total decimal(10,2), amount_paid decimal(10,2),
            balance decimal(10,2) GENERATED ALWAYS AS (total - amount_paid) STORED);
        INSERT INTO invoices (id, status, total, amount_paid)
        VALUES (1, 'open', 100, 40), (2, 'paid', 30, 30)"
    ))
    .await?;
    let said = init(&shop, &[], &[])?;
    assert!(said.contains("generated column \"balance\""), "{said}");
    assert!(!file(&shop)?.contains("balance - :amount"), "{said}");
    assert_eq!(shop.owed()?, "1:6000:EUR");

    shop.sql(
        "CREATE TABLE payments (invoice_id int, net decimal(10,2),
            amount decimal(10,2) GENERATED ALWAYS AS (net * 2) STORED,
            FOREIGN KEY (invoice_id) REFERENCES invoices (id));
        INSERT INTO payments (invoice_id, net) VALUES (1, 20), (2, 15)",
    )
    .await?;
    let run = shop.source(&["init", "--force", "--payments=payments.amount"])?;
    let warning = "no INSERT can set the generated column";
    assert!(run.stderr.contains(warning), "{}", run.stderr);
    Ok(())
}

fn list<'a>(table: &'a Value, key: &str) -> &'a [Value] {
    table
        .get(key)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

fn texts<'a>(table: &'a Value, key: &str) -> Vec<&'a str> {
    list(table, key).iter().filter_map(Value::as_str).collect()
}

fn project_file(path: &str) -> std::io::Result<String> {
    fs::read_to_string(repository_path(path))
}

async fn each_schema_charges_what_is_owed_or_asks(shop: Shop) -> Result<()> {
    let cases: Value = toml::from_str(&project_file(
        "tests/stripe/process/source/schemas/cases.toml",
    )?)?;
    let (database, reset) = match (&shop.postgres, &shop.mariadb) {
        (Some(_), _) => (
            "postgres",
            "DROP SCHEMA public CASCADE; CREATE SCHEMA public".to_owned(),
        ),
        (_, Some(_)) => {
            let name = shop.sql("SELECT database()").await?;
            (
                "mariadb",
                format!("DROP DATABASE {name}; CREATE DATABASE {name}"),
            )
        }
        (None, None) => ("sqlite", String::new()),
    };
    let mut failures = Vec::new();
    for case in cases[database].as_array().context("no cases")? {
        shop.admin(&reset).await?;
        let fresh = reset.is_empty().then(Shop::sqlite).transpose()?;
        if let Err(error) = adopt(fresh.as_ref().unwrap_or(&shop), case).await {
            failures.push(format!("case {}: {error:#}", case["name"]));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

async fn adopt(shop: &Shop, case: &Value) -> Result<()> {
    let text = |key| case.get(key).and_then(Value::as_str);
    let schema = match text("file") {
        Some(file) => project_file(file)?,
        None => text("sql").context("no schema")?.replace("PLAIN", PLAIN),
    };
    shop.admin(&schema).await?;
    let mut flags = vec!["--force"];
    let mut said = String::new();
    for step in list(case, "runs") {
        let asks = texts(step, "asks");
        flags.extend(texts(step, "add"));
        said = init_with_list(shop, &flags, &asks, &texts(step, "lists"))?;
        if !shop.url.contains("://") {
            try_each_answer(shop, &flags, &said)?;
        }
    }
    ensure!(
        texts(case, "says").iter().all(|words| said.contains(words)),
        "{said}"
    );
    let Some(owed) = text("owed") else {
        return shop.check(1, &["open question"]).map(drop);
    };
    ensure!(shop.owed()? == owed, "{} after:\n{said}", shop.owed()?);
    let mut check = vec!["check"];
    for sum in texts(case, "expect") {
        check.extend(["--expect", sum]);
    }
    let check = shop.source(&check)?;
    let repeated = questions(&check.stderr);
    ensure!(repeated.is_empty(), "check repeats {repeated:?}");
    check.expect(0, &[]).map(drop)
}

/// Gives each printed answer that needs no value, and expects that it ends its question.
fn try_each_answer(shop: &Shop, flags: &[&str], said: &str) -> Result<()> {
    for question in questions(said) {
        let mut lines = question.lines();
        let (_, headline) = lines
            .next()
            .and_then(|line| line.split_once(". "))
            .context("empty")?;
        for (_, options) in lines.filter_map(|line| line.split_once(": --")) {
            if options.contains(|c: char| c.is_uppercase() || c == '"')
                || options.contains("without")
            {
                continue;
            }
            let options = format!("--{options}");
            let mut arguments = [&["init", "--file=tried.toml"], flags].concat();
            arguments.extend(options.split(' '));
            let run = shop.source(&arguments)?;
            ensure!(
                (run.code == Some(0) || run.stderr.contains("what is charged"))
                    && !run.stderr.contains(headline),
                "{options} does not end {headline}:\n{}",
                run.stderr
            );
        }
    }
    Ok(())
}

/// Adds 40 open and 80 paid invoices, whose further `columns` take turns between two values.
async fn wide_shop(columns: &[(&str, &str, [&str; 2])]) -> Result<Shop> {
    let types: Vec<_> = columns
        .iter()
        .map(|(name, sql_type, _)| format!("{name} {sql_type}"))
        .collect();
    let rows = (0..120).map(|id| {
        let status = if id % 3 == 0 { "open" } else { "paid" };
        let values: Vec<_> = columns.iter().map(|(.., values)| values[id % 2]).collect();
        format!("({id}, '{status}', 1000, {})", values.join(", "))
    });
    let columns = format!("total_cents int, {}", types.join(", "));
    plain_shop(&columns, &rows.collect::<Vec<_>>().join(", ")).await
}

#[tokio::test]
async fn ordinary_columns_stand_in_one_list_and_check_names_only_a_new_one() -> Result<()> {
    let shop = wide_shop(&[
        ("billing_city", "text", ["'York'", "'Bath'"]),
        ("client_note", "text", ["''", "'Thank you'"]),
        ("salesman_id", "int", ["3", "4"]),
        ("direct_debit", "boolean", ["0", "1"]),
    ])
    .await?;
    let listed = ["billing_city", "client_note", "salesman_id"];
    let said = init_with_list(&shop, &[], &["direct_debit"], &listed)?;
    let ignore = format!("--ignore {}", listed.join(","));
    assert!(said.contains(&ignore), "{said}");
    let flags = ["--skip=direct_debit", "--ignore", &listed.join(",")];
    init(&shop, &flags, &[])?;
    let selection = shop.table().await?.selection();
    let mapping = shop.table().await?.mapping();
    shop.edit_mapping("\"salesman_id\",", "\"salesman_id\", \"other\",")?;
    let edited = shop.table().await?;
    assert_eq!([edited.selection(), edited.mapping()], [selection, mapping]);

    shop.sql("ALTER TABLE invoices ADD anulada boolean;\nUPDATE invoices SET anulada = id = 6")
        .await?;
    let named = questions(&shop.source(&["check"])?.stderr);
    assert!(
        named.len() == 1 && named[0].contains("anulada"),
        "{named:?}"
    );
    init(&shop, &[&flags[..], &["--force"]].concat(), &["anulada"])?;
    let said = init_with_list(&shop, &[], &["direct_debit", "anulada"], &listed)?;
    assert!(said.contains("also had these answers: --skip direct_debit --ignore billing_city"));
    Ok(())
}

#[tokio::test]
async fn a_ninth_way_of_paying_waits_for_the_next_run_and_unknown_flags_go_to_the_list()
-> Result<()> {
    let debits: Vec<_> = (1..=9).map(|nth| format!("debit_{nth}")).collect();
    let mut names: Vec<_> = debits.iter().map(String::as_str).collect();
    names.push("xyz");
    let columns: Vec<_> = names
        .iter()
        .map(|name| (*name, "boolean", ["0", "1"]))
        .collect();
    let shop = wide_shop(&columns).await?;
    let said = init_with_list(&shop, &[], &names[..8], &[])?;
    assert!(said.contains("The next run has 1 further question"));
    let flags = ["--ignore", &names[..8].join(",")];
    init_with_list(&shop, &flags, &["debit_9"], &["xyz"]).map(drop)
}

#[tokio::test]
async fn a_typing_error_or_another_payers_card_is_refused() -> Result<()> {
    let shop = plain_shop(
        "total_cents int, user_id int",
        "(1, 'open', 1, 1), (2, 'paid', 1, 1)",
    )
    .await?;
    shop.sql("CREATE TABLE users (id integer PRIMARY KEY, stripe_id text)")
        .await?;
    for (flag, code, words) in [
        ("--skip=stauts=void", 2, "neither a column"),
        ("--skip=users.blocked", 2, "has no column"),
        ("--count=payments.state=done", 2, "--count"),
        ("--add=status", 2, "is no number"),
        (
            "--columns=provider_customer=users.stripe_id",
            2,
            "not the customer who pays",
        ),
        ("--skip=currency=ERU", 0, "no row has \"ERU\""),
    ] {
        shop.source(&["init", "--columns=customer=customer_id", flag])?
            .expect(code, &[words])?;
    }
    Ok(())
}

#[tokio::test]
async fn the_drafted_state_tells_a_deleted_row_from_a_paid_one() -> Result<()> {
    let columns = "total_cents int, storniert int, paid_on int";
    let rows =
        "(1, 'open', 1, 0, NULL), (2, 'paid', 1, 0, 1700000000), (3, 'paid', 1, 1, 1700000000)";
    for (flags, states) in [
        (&[][..], ["open", "paid", "other"]),
        (
            &["--columns=status=", "--skip=paid_on"],
            ["open", "paid", "other"],
        ),
        (
            &["--columns=status=", "--skip=paid_on=1700000000"],
            ["open", "archived", "other"],
        ),
    ] {
        let shop = plain_shop(columns, rows).await?;
        let answers = ["--skip=storniert", "--ignore=paid_on,storniert"];
        shop.source(&[&["init"], &answers[..], flags].concat())?;
        let config: Value = toml::from_str(&file(&shop)?)?;
        let query = config.get("state").and_then(Value::as_str);
        let query = query.context("no state")?;
        for (id, state) in ["1", "2", "3"].into_iter().zip(states) {
            assert_eq!(shop.sql(&query.replace(":id", id)).await?, state);
        }
    }
    Ok(())
}
