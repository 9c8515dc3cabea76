//! What `source init` shows and asks where it could guess, and the query `total` that it drafts.

use anyhow::Result;
use billing_client::v1::EntryKind;
use billing_core::Currency;

use super::shop::{Billing, Shop, on_all_databases};

on_all_databases!(
    a_draft_that_needs_null_in_a_column_without_it_fails,
    #[ignore = "long"]
    a_draft_has_a_total_where_on_paid_raises_a_paid_amount,
    #[ignore = "long"]
    a_draft_takes_no_money_back_that_stays_in_its_lines,
);

const COLUMNS: &str = "id integer PRIMARY KEY, status varchar(9), total decimal(9,2), \
    customer_id integer DEFAULT 7, currency char(3) DEFAULT 'EUR'";

async fn shop_with(rows: &str) -> Result<Shop> {
    let shop = Shop::sqlite()?;
    shop.sql(&format!(
        "CREATE TABLE invoices ({COLUMNS});
        INSERT INTO invoices (id, status, total) VALUES {rows}"
    ))
    .await?;
    Ok(shop)
}

fn init(shop: &Shop, flags: &str, code: i32, words: &[&str]) -> Result<()> {
    let arguments = ["init", "--force"].into_iter();
    let arguments: Vec<_> = arguments.chain(flags.split_whitespace()).collect();
    shop.source(&arguments)?.expect(code, words).map(drop)
}

#[tokio::test]
async fn a_percentage_is_shown_by_its_values_and_not_as_money() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.sql(
        "CREATE TABLE orders (id integer PRIMARY KEY, customer_id int, amount decimal(7,2),
            tax decimal(4,2) DEFAULT 23, currency text DEFAULT 'EUR', status text);
        INSERT INTO orders (id, customer_id, amount, status) VALUES (1, 1, 9, 'open'),
            (2, 2, 29.5, 'open'), (3, 3, 790, 'open'), (4, 4, 79, 'open'), (5, 5, 9, 'paid')",
    )
    .await?;
    let run = shop.source(&["init", "--table=orders"])?;
    assert!(!run.stderr.contains("92.00"), "{}", run.stderr);
    run.expect(2, &["has a number in 4 open rows (23)"])
        .map(drop)
}

#[tokio::test]
async fn a_draft_that_selects_nothing_fails_unless_all_rows_are_closed() -> Result<()> {
    let shop = shop_with("(1, 'open', 80.5), (2, 'paid', 30.5), (3, 'void', 9.5)").await?;
    for (flags, condition) in [
        ("--only=currency=USD", "currency = 'USD'"),
        ("--where=total<50", "total<50"),
        ("--open=opne --confirm=status", "status = 'opne'"),
    ] {
        init(&shop, flags, 2, &["the draft selects no row", condition])?;
        shop.check(1, &["open question"])?;
        init(&shop, &format!("{flags} --confirm=owed"), 0, &[])?;
    }
    shop.sql("DELETE FROM invoices WHERE id = 1").await?;
    init(&shop, "--open=open", 0, &[])?;
    init(
        &shop,
        "--open=open --only=currency=USD",
        2,
        &["selects no row"],
    )
}

#[tokio::test]
#[ignore = "long"]
async fn a_status_that_the_operator_calls_archived_is_not_void() -> Result<()> {
    const RECONCILE: &str = "reconcile --since 1d --wait 0s --source billing.toml";
    let rows = "(1, 'open', 80.5), (2, 'paid', 30.5), (3, 'archived', 9.5), (4, 'void', 5.5)";
    for version in ["--file-version=2", "--add-columns"] {
        let shop = shop_with(rows).await?;
        let flags = format!("{version} --open=open");
        let asked = [r#"if it is "archived" in 1 row. If a paid row"#];
        init(&shop, &flags, 2, &asked)?;
        let paid_too = format!("{flags} --archived=paid");
        init(&shop, &paid_too, 2, &["cannot mean archived"])?;
        init(&shop, &format!("{flags} --archived=archived"), 0, &[])?;
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        shop.sql("UPDATE invoices SET status = 'archived' WHERE id = 1")
            .await?;
        billing.run(RECONCILE, 0, &[]).await?;

        init(&shop, &format!("{flags} --confirm=status,owed"), 0, &[])?;
        let rows = shop.table().await?.rows(&["1"]).await?;
        assert!(rows[0].is_voided, "{version}");
    }
    Ok(())
}

/// Creates an open invoice of 119.99 EUR, of which 100.00 EUR are paid, and a paid one. Each has a
/// further column with these values, and a line in `payments`.
async fn create_tables(shop: &Shop, column: &str, [open, paid]: [&str; 2]) -> Result<()> {
    shop.sql(&format!(
        "DROP TABLE IF EXISTS payments;
        DROP TABLE IF EXISTS invoices;
        CREATE TABLE invoices ({COLUMNS}, {column} decimal(9,2));
        CREATE TABLE payments (invoice_id integer, amount decimal(9,2), reference varchar(60));
        INSERT INTO invoices (id, status, total, {column})
            VALUES (1, 'open', 119.99, {open}), (2, 'paid', 30.5, {paid});
        INSERT INTO payments VALUES (1, 100, 'bank-1'), (2, 30.5, 'bank-2')"
    ))
    .await
    .map(drop)
}

async fn a_draft_has_a_total_where_on_paid_raises_a_paid_amount(shop: Shop) -> Result<()> {
    // A column with its two values, the options, and the open row's total, paid and lines in cents.
    const CASES: &str = "
        amount_paid 100 30.5 | --payments=payments.amount               | 11999 10000 10000
        amount_paid 100 30.5 | --ignore=payments                        | 11999 10000 0
        balance 19.99 0      | --payments=payments.amount               | 11999 10000 10000
        credit 5 0           | --deduct=credit --deduct=payments.amount | none
        freight 5 0          | --add=freight --deduct=payments.amount   | 12499 10000 10000
        credit 5 0           | --deduct=credit --ignore=payments        | none";
    for case in CASES.lines().skip(1) {
        let cells: Vec<_> = case.split('|').map(str::trim).collect();
        let column: Vec<_> = cells[0].split(' ').collect();
        create_tables(&shop, column[0], [column[1], column[2]]).await?;
        init(&shop, cells[1], 0, &[])?;
        let source = shop.table().await?;
        let mut rows = source.rows(&["1"]).await?;
        source.read_books(rows.iter_mut().collect()).await?;
        let sums = rows[0].sums(Currency::new("EUR")?);
        let shown = match sums.map_err(anyhow::Error::msg)? {
            Some(sums) => {
                let lines: i64 = sums.lines.values().sum();
                format!("{} {} {lines}", sums.total, sums.paid)
            }
            None => "none".to_owned(),
        };
        assert_eq!(shown, cells[2], "{case}");
        let check = shop.source(&["check"])?;
        assert!(!check.stderr.contains("warning"), "{}", check.stderr);
        check.expect(0, &["1 due"])?;
    }
    Ok(())
}

async fn a_draft_takes_no_money_back_that_stays_in_its_lines(shop: Shop) -> Result<()> {
    create_tables(&shop, "amount_paid", ["100", "30.5"]).await?;
    init(&shop, "--payments=payments.amount", 0, &[])?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    billing.record("1", EntryKind::Dispute, "du_1", 999).await?;
    let report = "du_1 was returned, and billingd has taken nothing back";
    billing.charge_all(1, &[report]).await?;
    assert_eq!(shop.count("amount_paid = total").await?, 2);
    assert_eq!(billing.statuses("1").await?, "Failed");
    Ok(())
}

async fn a_draft_that_needs_null_in_a_column_without_it_fails(shop: Shop) -> Result<()> {
    shop.admin(
        "CREATE TABLE invoices (id integer PRIMARY KEY, customer_id integer, total decimal(7,2),
            currency char(3), payment_date date NOT NULL DEFAULT '2020-01-01')",
    )
    .await?;
    let words = ["can select no row", "--columns due=payment_date"];
    init(&shop, "", 2, &words)?;
    shop.sql("INSERT INTO invoices VALUES (1, 1, 80.5, 'EUR', '2020-01-09')")
        .await?;
    for flags in ["", "--confirm=owed", "--skip=payment_date"] {
        init(&shop, flags, 2, &words)?;
    }
    init(&shop, "--columns=due=payment_date", 2, &["paid"])
}
