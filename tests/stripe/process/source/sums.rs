//! The queries `total` and `payments`: how a source reads them, and what `source check` says about them.

use anyhow::{Context, Result};
use billing_client::v1::EntryKind;
use billing_core::Currency;
use billing_source::{Row, Source};
use billing_testkit::harness::steps::code_block;
use billing_testkit::harness::{TIMEOUT, wait_until};

use super::shop::{Billing, Shop, on_all_databases};
use super::trial::ShopCopy;

on_all_databases!(
    #[ignore = "long"]
    the_manuals_file_keeps_its_lines_right_through_a_dispute_and_a_strike,
    #[ignore = "long"]
    check_compares_the_total_with_the_other_queries,
    a_trial_sees_whether_on_paid_raises_paid,
    each_of_many_rows_has_its_own_sums_and_bookings,
);

/// The tables of the manual. Invoice 1 asks for 19.99 EUR, 2 for 80.00 EUR, and 3 is paid.
const SCHEMA: &str = "
    CREATE TABLE customers (id integer PRIMARY KEY, name text, stripe_id text);
    CREATE TABLE invoices (id integer PRIMARY KEY, total decimal(12,2), amount_paid decimal(12,2),
        status varchar(9) DEFAULT 'sent', customer_id integer DEFAULT 1, deleted_at date,
        currency char(3) DEFAULT 'EUR', due_date date DEFAULT '2020-01-01');
    CREATE TABLE payments (invoice_id integer, amount decimal(12,2), reference varchar(60));
    INSERT INTO customers VALUES (1, 'Ana', 'cus_NffrFeUfNV2Hib');
    INSERT INTO invoices (id, total, amount_paid, status)
        VALUES (1, 119.99, 100, 'sent'), (2, 80, 0, 'sent'), (3, 50, 50, 'paid');
    INSERT INTO payments VALUES (1, 100, 'bank-1'), (3, 50, 'bank-3')";

fn manuals_file() -> Result<&'static str> {
    code_block(include_str!("../../../../docs/stripe/database.md"), "toml")
}

/// Writes the manual's file with one text replaced.
fn write_edited(shop: &Shop, old: &str, new: &str) -> Result<()> {
    let file = manuals_file()?;
    assert!(file.contains(old), "{old}");
    shop.write_config(&file.replace(old, new))
}

/// Reads the rows with these ids, and then their books.
async fn books(source: &Source, ids: &[u32]) -> Result<Vec<Row>> {
    let ids: Vec<_> = ids.iter().map(u32::to_string).collect();
    let ids: Vec<_> = ids.iter().map(String::as_str).collect();
    let mut rows = source.rows(&ids).await?;
    source.read_books(rows.iter_mut().collect()).await?;
    Ok(rows)
}

/// Returns the row's total, what is paid, the sum of its lines and that of its bookings, in cents.
fn cents(row: &Row) -> Result<[i64; 4]> {
    let sums = row.sums(Currency::new("EUR")?);
    let sums = sums.map_err(anyhow::Error::msg)?.context("no sums")?;
    Ok([
        sums.total.cast_signed(),
        sums.paid.cast_signed(),
        sums.lines.values().sum(),
        sums.bookings.values().sum(),
    ])
}

async fn the_manuals_file_keeps_its_lines_right_through_a_dispute_and_a_strike(
    shop: Shop,
) -> Result<()> {
    shop.sql(SCHEMA).await?;
    shop.write_config(manuals_file()?)?;
    let first_row = async || cents(&books(&shop.table().await?, &[1]).await?[0]);
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=2 "]).await?;
    assert_eq!(first_row().await?, [11999, 11999, 11999, 1999]);

    billing.record("1", EntryKind::Dispute, "du_1", 999).await?;
    billing.strike("2").await?;
    billing.charge_all(0, &["charged=0 "]).await?;
    assert_eq!(first_row().await?, [11999, 11000, 11000, 1000]);
    assert_eq!(billing.statuses("1 2").await?, "Failed Failed");

    billing.operator("invoice retry 1").await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    assert_eq!(billing.charges().await?, "1:1999 1:999 2:8000");
    assert_eq!(billing.statuses("1 2").await?, "Paid Failed");
    let struck = books(&shop.table().await?, &[2]).await?;
    assert_eq!(cents(&struck[0])?, [8000, 0, 0, 0]);
    assert_eq!(first_row().await?, [11999, 11999, 11999, 1999]);
    let check = shop.source(&["check"])?;
    assert!(!check.stderr.contains("warning"), "{}", check.stderr);
    check.expect(0, &["0 due"]).map(drop)
}

async fn check_compares_the_total_with_the_other_queries(shop: Shop) -> Result<()> {
    const PAID: &str = "round(amount_paid, 2) AS paid";
    const BY_ID: &str = "AS paid FROM invoices WHERE id = :id";
    // A text of the manual's file, its replacement, the exit code, and what check says.
    const CASES: &str = r#"
        total = " | # " | 0 | the file has no query `total`
        payments = " | # " | 0 | has `total` and no query `payments`
        PAID | 0 AS paid | 1 | held row "1": `total` gives a total of 119.99 EUR with 0.00 EUR paid, but `owed` asks for 19.99 EUR
        PAID | nullif(amount_paid, 0) AS paid | 1 | held row "2": paid is NULL
        PAID | -amount_paid AS paid | 1 | held row "1": paid must not be negative
        PAID | amount_paid + 0.001 AS paid | 1 | at most 2 decimal places
        PAID | amount_paid AS received | 2 | name it with AS as one of total, paid
        BY_ID | AS paid FROM invoices WHERE id >= :id | 1 | held row "1": the query `total` returns 3 rows
        BY_ID | BY_ID AND amount_paid > 0 | 1 | held row "2": the query `total` does not return it
        BY_ID | BY_ID AND status = 'sent' | 1 | `total` returns none of the paid rows
        PAID | CASE id WHEN 3 THEN 0 ELSE amount_paid END AS paid | 0 | row "3": `paid` is below its total
        SELECT reference, amount | SELECT reference, 2 * amount AS amount | 0 | row "1": they add up to more
        SELECT reference, amount | SELECT reference, nullif(amount, 100) AS amount | 1 | the amount of a payment is NULL"#;
    shop.sql(SCHEMA).await?;
    shop.write_config(manuals_file()?)?;
    let check = shop.source(&["check"])?;
    assert!(!check.stderr.contains("`total`"), "{}", check.stderr);
    check.expect(0, &["2 due, 99.99 EUR"])?;
    for case in CASES.lines().skip(1) {
        let case = case.replace("PAID", PAID).replace("BY_ID", BY_ID);
        let cells: Vec<_> = case.trim().split(" | ").collect();
        write_edited(&shop, cells[0], cells[1])?;
        shop.check(cells[2].parse()?, &[cells[3]])
            .context(case.clone())?;
    }

    shop.sql("UPDATE invoices SET due_date = '2999-01-01' WHERE id = 1")
        .await?;
    write_edited(&shop, PAID, "0 AS paid")?;
    shop.check(
        1,
        &["1 due, 80.00 EUR;", "due later, and a worker would not"],
    )?;
    if shop.url.contains("://") {
        shop.sql("ALTER TABLE invoices ADD received float4").await?;
        write_edited(&shop, PAID, "received AS paid")?;
        shop.check(2, &["total: paid is a float with only six exact digits"])?;
    }
    Ok(())
}

async fn a_trial_sees_whether_on_paid_raises_paid(shop: Shop) -> Result<()> {
    const PAID: &str = "round(amount_paid, 2) AS paid";
    let copy = ShopCopy::with(&shop, SCHEMA).await?;
    shop.write_config(manuals_file()?)?;
    assert_eq!(copy.differences(&shop)?, "");
    for (old, new, words) in [
        (
            PAID,
            "100 AS paid",
            "is 100.00 EUR before the payment of 19.99 EUR, and 100.00 EUR after it",
        ),
        (
            "AS paid FROM invoices WHERE",
            "AS paid FROM invoices WHERE status = 'sent' AND",
            "`total` does not return the paid row",
        ),
        (
            "SELECT total,",
            "SELECT round(total - amount_paid, 2) AS total,",
            "changes the total from 19.99 EUR to 0.00 EUR",
        ),
        (
            "SELECT reference, amount",
            "SELECT reference, -amount AS amount",
            "lists the new payment with another amount than 19.99 EUR",
        ),
    ] {
        write_edited(&shop, old, new)?;
        shop.source(&["check", "--try-on-copy", &copy.url])?
            .expect(1, &[words])?;
    }
    Ok(())
}

/// Adds the invoices 10 to 129, each of 200.00 EUR. An even one is paid, and an odd one has its id
/// paid.
async fn add_many_rows(shop: &Shop) -> Result<()> {
    let row = |id: u32| match id % 2 {
        0 => format!("({id}, 200, 200, 'paid')"),
        _ => format!("({id}, 200, {id}, 'sent')"),
    };
    let rows: Vec<_> = (10..130).map(row).collect();
    shop.sql(&format!(
        "INSERT INTO invoices (id, total, amount_paid, status) VALUES {};
        INSERT INTO payments SELECT id, amount_paid, concat('pi_', id) FROM invoices WHERE id >= 10",
        rows.join(", ")
    ))
    .await
    .map(drop)
}

async fn each_of_many_rows_has_its_own_sums_and_bookings(shop: Shop) -> Result<()> {
    shop.sql(SCHEMA).await?;
    add_many_rows(&shop).await?;
    shop.write_config(manuals_file()?)?;
    shop.table().await?.create_tables().await?;
    shop.sql(
        "INSERT INTO billingd_results (invoice_id, fence, status)
            SELECT concat(id), 1, 'open' FROM invoices WHERE id % 3 = 0;
        INSERT INTO billingd_events
            SELECT concat(id), concat('pi_', id), 'paid', 1, '1', concat(id), 'EUR', current_timestamp
            FROM invoices WHERE id % 3 = 0",
    )
    .await?;
    let ids: Vec<_> = (10..130).collect();
    let reading = Source::open_for_reading(shop.config()?).await?;
    for source in [shop.table().await?, reading] {
        let rows = books(&source, &ids).await?;
        assert_eq!(rows.len(), ids.len());
        for row in rows {
            let id: i64 = row.id.parse()?;
            let paid = if id % 2 == 0 { 20_000 } else { 100 * id };
            let booked = if id % 3 == 0 { 100 * id } else { 0 };
            assert_eq!(cents(&row)?, [20_000, paid, paid, booked], "{id}");
            assert_eq!(row.status.as_deref(), (id % 2 == 0).then_some("paid"));
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn a_payment_between_two_queries_of_a_reading_is_in_neither() -> Result<()> {
    for shop in [Shop::postgres(None).await?, Shop::mariadb().await?] {
        let Some(shop) = shop else { continue };
        shop.sql(SCHEMA).await?;
        add_many_rows(&shop).await?;
        // `total` waits for a lock of the application, and `payments` runs after it.
        let [passes, lock, waiters, unlock] = match shop.postgres {
            Some(_) => [
                "pg_advisory_xact_lock_shared(1)::text = ''",
                "BEGIN;\nSELECT pg_advisory_xact_lock(1)::text",
                "SELECT 'waits' FROM pg_locks WHERE NOT granted",
                "COMMIT",
            ],
            None => [
                "get_lock('gate', 60) + release_lock('gate') = 2",
                "SELECT get_lock('gate', 60)",
                "SELECT 'waits' FROM information_schema.processlist WHERE state = 'User lock'",
                "SELECT release_lock('gate')",
            ],
        };
        let by_id = "AS paid FROM invoices WHERE";
        write_edited(&shop, by_id, &format!("{by_id} {passes} AND"))?;
        let reading = Source::open_for_reading(shop.config()?).await?;
        let ids: Vec<_> = (11..30).collect();
        for (source, paid) in [(shop.table().await?, 1100), (reading, 1200)] {
            shop.sql(lock).await?;
            let pay = async {
                let is_waiting = async || Ok(!shop.sql(waiters).await?.is_empty());
                wait_until("the reading waits", TIMEOUT, is_waiting).await?;
                shop.sql(&format!(
                    "UPDATE invoices SET amount_paid = amount_paid + 1 WHERE id = 11;
                    INSERT INTO payments VALUES (11, 1, 'late');\n{unlock}"
                ))
                .await
            };
            let (rows, _) = tokio::try_join!(books(&source, &ids), pay)?;
            assert_eq!(cents(&rows[0])?, [20_000, paid, paid, 0]);
        }
    }
    Ok(())
}

#[tokio::test]
async fn payments_lists_the_bookings_only_if_it_reads_the_table_of_an_insert() -> Result<()> {
    const CASES: &str = r#"
        yes | SELECT reference FROM payments WHERE invoice_id = :id
        yes | SELECT reference FROM invoices i, main."Payments" p WHERE p.invoice_id = i.id AND i.id = :id
        yes | SELECT reference FROM invoices JOIN payments ON invoice_id = id WHERE id = :id
        yes | SELECT (SELECT max(reference) FROM payments WHERE invoice_id = :id) AS reference
        no  | SELECT reference FROM deposits WHERE invoice_id = :id
        no  | SELECT reference FROM deposits payments WHERE invoice_id = :id
        yes | SELECT reference FROM receipts WHERE invoice_id = :id
        no  | SELECT coalesce(reference, payments) AS reference FROM deposits WHERE invoice_id = :id"#;
    let shop = Shop::sqlite()?;
    shop.sql(SCHEMA).await?;
    shop.sql("CREATE TABLE deposits (invoice_id integer, reference text, payments text)")
        .await?;
    shop.sql("CREATE VIEW receipts AS SELECT * FROM payments")
        .await?;
    write_edited(&shop, "INSERT INTO", "INSERT OR IGNORE INTO")?;
    assert!(shop.table().await?.lists_bookings());
    let listed = r#""SELECT reference, amount FROM payments WHERE invoice_id = :id""#;
    for (answer, query) in CASES.lines().filter_map(|line| line.split_once(" | ")) {
        write_edited(&shop, listed, &format!("'{query}'"))?;
        let lists_bookings = shop.table().await?.lists_bookings();
        assert_eq!(lists_bookings, answer.trim() == "yes", "{query}");
    }
    write_edited(&shop, "(:id, :amount, :reference)", "(:id, :amount, NULL)")?;
    assert!(!shop.table().await?.lists_bookings());
    Ok(())
}
