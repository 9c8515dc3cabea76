//! `source check` and the worker name the indexes that the statements lack, and no others.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::shop::{Billing, Shop, on_all_databases};

on_all_databases!(
    each_missing_index_is_named_until_it_is_created,
    an_index_that_does_not_fit_is_no_excuse,
    the_total_needs_its_index_too,
);

/// Only the column `id` of each table has an index.
const TABLES: &str = "
    CREATE TABLE digits (n integer);
    INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9);
    CREATE TABLE invoices (id integer PRIMARY KEY, code varchar(20), status varchar(9), customer integer);
    CREATE TABLE payments (id integer PRIMARY KEY, invoice_id integer, code text, status varchar(9));
    CREATE TABLE accounts (id integer PRIMARY KEY, customer integer, code varchar(20), paid integer)";

const OWED: &str = r#"amounts = "minor"
owed = "SELECT id, customer, 100 AS amount, 'EUR' AS currency FROM invoices WHERE status = 'open'"
"#;

/// Gives each table the rows whose ids, from 0 to 2,999, meet the condition.
async fn fill(shop: &Shop, condition: &str) -> Result<()> {
    let ids = format!(
        "FROM (SELECT a.n + 10 * b.n + 100 * c.n + 1000 * d.n AS id
            FROM digits a, digits b, digits c, digits d WHERE d.n < 3) AS ids WHERE {condition}"
    );
    shop.admin(&format!(
        "INSERT INTO invoices SELECT id, concat('R', id), 'open', id + 5000 {ids};
        INSERT INTO payments SELECT id, id, concat('R', id), 'done' {ids};
        INSERT INTO accounts SELECT id, id + 5000, concat('R', id), 0 {ids}"
    ))
    .await?;
    match shop.mariadb {
        Some(_) => {
            shop.admin("ANALYZE TABLE invoices, payments, accounts")
                .await
        }
        None => shop.admin("ANALYZE").await,
    }
}

/// Returns the advice for each table as `TABLE(COLUMNS): STATEMENTS`, and the `CREATE INDEX`s.
async fn advice(shop: &Shop) -> Result<(String, Vec<String>)> {
    let missing = shop.table().await?.missing_indexes().await?;
    let mut lines = Vec::new();
    for index in &missing {
        let create = index.create.as_deref().unwrap_or_default();
        let columns = create.split(['(', ')']).nth(1).unwrap_or_default();
        let columns = columns.replace(['"', '`'], "");
        let statements = index.statements.join(" ");
        lines.push(format!("{}({columns}): {statements}", index.table));
    }
    lines.sort();
    let creates = missing.into_iter().filter_map(|index| index.create);
    Ok((lines.join(", "), creates.collect()))
}

async fn the_total_needs_its_index_too(shop: Shop) -> Result<()> {
    shop.admin(TABLES).await?;
    fill(&shop, "id >= 0").await?;
    shop.write_queries(&format!(
        r#"{OWED}total = """SELECT 100 AS total,
            (SELECT count(*) FROM payments p WHERE p.invoice_id = i.id) AS paid
            FROM invoices i WHERE id = :id""""#
    ))?;
    assert_eq!(advice(&shop).await?.0, "payments(invoice_id): total");
    Ok(())
}

async fn each_missing_index_is_named_until_it_is_created(shop: Shop) -> Result<()> {
    shop.admin(TABLES).await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = """SELECT code AS id, customer, 'EUR' AS currency,
            100 * (SELECT count(*) FROM payments p WHERE p.invoice_id = i.id) AS amount
            FROM invoices i WHERE status = 'open'"""
        state = "SELECT status AS state FROM invoices WHERE code = :id"
        payments = "SELECT code AS reference FROM payments AS p WHERE p.code = :id AND status = 'done'"
        lock = "SELECT 1 FROM accounts WHERE code = :id"
        on_paid = ["UPDATE accounts SET paid = paid + :amount WHERE customer = :customer",
            "INSERT INTO payments SELECT id, id, :reference, 'done' FROM invoices WHERE code = :id",
            "INSERT INTO payments (id, code) VALUES (-1, :id)"]"#,
    )?;
    fill(&shop, "id < 30").await?;
    assert_eq!(advice(&shop).await?.0, "", "the tables are small");

    fill(&shop, "id >= 30").await?;
    let (named, creates) = advice(&shop).await?;
    assert_eq!(
        named,
        "accounts(code): lock, accounts(customer): on_paid, invoices(code): owed state on_paid, \
        payments(code): payments, payments(invoice_id): owed"
    );
    let open_source = shop.table().await?;
    assert_eq!(open_source.missing_indexes().await?.len(), creates.len());
    for create in creates {
        shop.admin(&create).await?;
    }
    assert_eq!(open_source.missing_indexes().await?, []);
    Ok(())
}

async fn an_index_that_does_not_fit_is_no_excuse(shop: Shop) -> Result<()> {
    shop.admin(TABLES).await?;
    shop.admin("CREATE INDEX by_status ON payments (status, id);\nCREATE INDEX by_code ON accounts (code);\nCREATE INDEX by_two ON accounts (paid, customer)")
        .await?;
    fill(&shop, "true").await?;
    let select = "SELECT p.code AS reference FROM payments p";
    let of_accounts = "SELECT code AS reference FROM accounts WHERE";
    for (query, expected) in [
        (format!("{select} WHERE id = :id AND status = 'done'"), ""),
        (format!("{of_accounts} paid = 0 AND customer = :id"), ""),
        (
            format!("{select} WHERE invoice_id = :id AND status = 'done'"),
            "payments(invoice_id): payments",
        ),
        (
            format!("{select} WHERE invoice_id = :id ORDER BY id DESC LIMIT 1"),
            "payments(invoice_id): payments",
        ),
        (
            format!("{select} JOIN invoices i ON i.code = p.code WHERE i.id = :id"),
            "payments(code): payments",
        ),
        (
            format!("{select} WHERE invoice_id = (SELECT id FROM invoices WHERE id = :id)"),
            "payments(invoice_id): payments",
        ),
        (
            format!("{of_accounts} lower(code) = :id"),
            "accounts(): payments",
        ),
    ] {
        shop.write_queries(&format!("{OWED}payments = \"{query}\""))?;
        assert_eq!(advice(&shop).await?.0, expected, "{query}");
    }
    Ok(())
}

/// PostgreSQL makes no index for a foreign key.
#[tokio::test]
#[ignore = "long"]
async fn check_and_the_worker_name_the_index_that_a_drafted_file_lacks() -> Result<()> {
    const CREATE: &str = r#"CREATE INDEX CONCURRENTLY ON "public"."payments" ("invoice_id");"#;
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    shop.admin(
        "CREATE TABLE invoices (id int PRIMARY KEY, customer_id int, status text,
            total numeric(12,2), currency text, due_date date);
        CREATE TABLE payments (id serial PRIMARY KEY, invoice_id int REFERENCES invoices,
            amount numeric(12,2), reference text);
        INSERT INTO invoices SELECT n, n, CASE WHEN n <= 200 THEN 'paid' ELSE 'open' END,
            50, 'EUR', '2024-01-01' FROM generate_series(1, 220) n;
        INSERT INTO payments (invoice_id, amount, reference)
            SELECT n % 200 + 1, 5, 'pi_' || n FROM generate_series(1, 2000) n",
    )
    .await?;
    shop.source(&["init", "--payments", "payments.amount"])?
        .expect(0, &[])?;
    let missing = || -> Result<Value> {
        let printed = shop.source(&["check", "-o", "json"])?.expect(0, &[])?;
        let summary: Value = serde_json::from_str(&printed)?;
        summary.get("missing_indexes").cloned().context("no field")
    };
    shop.check(0, &["missing index", CREATE])?;
    let statements = ["payments", "on_returned"];
    assert_eq!(
        missing()?,
        json!([{ "table": "payments", "statements": statements, "create": CREATE }])
    );
    let billing = Billing::start(&shop).await?;
    billing.submit_only(&[CREATE, "submitted rows=20"]).await?;

    shop.admin(CREATE).await?;
    assert_eq!(missing()?, json!([]));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_index_of_a_partitioned_table_is_named_once() -> Result<()> {
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    shop.admin(&TABLES.replace(
        "text, status varchar(9))",
        "text, status text) PARTITION BY HASH (id)",
    ))
    .await?;
    shop.admin(
        "CREATE TABLE even PARTITION OF payments FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE odd PARTITION OF payments FOR VALUES WITH (MODULUS 2, REMAINDER 1)",
    )
    .await?;
    fill(&shop, "true").await?;
    let payments = "SELECT code AS reference FROM payments WHERE invoice_id = :id";
    shop.write_queries(&format!("{OWED}payments = \"{payments}\""))?;
    let (named, creates) = advice(&shop).await?;
    assert_eq!(named, "payments(invoice_id): payments");
    shop.admin(&creates.concat()).await?;
    assert_eq!(advice(&shop).await?.0, "");
    Ok(())
}
