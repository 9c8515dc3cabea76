//! `source init` drafts the rows of a payment, and asks for the columns that it cannot fill.

use anyhow::{Result, ensure};

use super::shop::{Billing, Shop, on_all_databases};
use super::trial::ShopCopy;

on_all_databases!(
    #[ignore = "long"]
    a_payment_gets_a_header_and_an_entry,
    #[ignore = "long"]
    init_asks_for_the_columns_that_it_cannot_fill,
    #[ignore = "long"]
    a_payment_in_a_journal_gets_its_counter_entry,
    #[ignore = "long"]
    a_payment_in_another_unit_needs_its_conversion,
    only_a_trigger_that_may_book_again_keeps_the_insert_a_comment,
);

/// Invoices 1 to 3 are paid, and 4 is open. SERIAL stands for a key that the database numbers.
const INVOICES: &str = "
    CREATE TABLE invoices (id integer PRIMARY KEY, customer_id integer, status varchar(9),
        currency char(3), total decimal(12,2), amount_paid decimal(12,2));
    INSERT INTO invoices VALUES (1, 71, 'paid', 'EUR', 100, 100), (2, 71, 'paid', 'EUR', 200, 200),
        (3, 72, 'paid', 'EUR', 300, 300), (4, 73, 'open', 'EUR', 80.50, 0)";

async fn open_shop(shop: &Shop, tables: &str) -> Result<ShopCopy> {
    let serial = match (&shop.postgres, &shop.mariadb) {
        (Some(_), _) => "integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY",
        (_, Some(_)) => "integer AUTO_INCREMENT PRIMARY KEY",
        (None, None) => "integer PRIMARY KEY",
    };
    let schema = format!("{INVOICES};\n{}", tables.replace("SERIAL", serial));
    ShopCopy::with(shop, &schema).await
}

/// Runs init, and expects one question about the payment for each of `columns`. Returns all that it
/// prints.
fn init(shop: &Shop, flags: &[&str], columns: &[&str]) -> Result<String> {
    let command = ["init", "--force", "--columns=customer=customer_id,due="];
    let run = shop.source(&[&command, flags].concat())?;
    let said = run.stderr.clone();
    let asked: Vec<_> = said
        .lines()
        .filter(|line| line.contains("a new payment get?"))
        .collect();
    let is_asked = |column: &&str| {
        let name = format!("{column:?} of ");
        asked.iter().any(|line| line.contains(&name))
    };
    ensure!(
        asked.len() == columns.len() && columns.iter().all(is_asked),
        "expected {columns:?}, got:\n{said}"
    );
    run.expect(if columns.is_empty() { 0 } else { 2 }, &[])?;
    Ok(said)
}

/// Charges invoice 4 with the privileges that init prints, and strikes the payment. `rows` shows
/// `booked` in between, and nothing afterwards.
async fn book_and_return(shop: &mut Shop, flags: &[&str], rows: &str, booked: &str) -> Result<()> {
    let command = ["init", "--force", "--columns=customer=customer_id,due="];
    let grants = shop.source(&[&command, flags].concat())?.expect(0, &[])?;
    shop.admin(&grants).await?;
    if let Some(postgres) = &shop.postgres {
        shop.url = postgres.url("billing_worker");
    }
    if let Some(mariadb) = &shop.mariadb {
        shop.url = mariadb.url("billing_worker:hunter2");
    }
    let billing = Billing::start(shop).await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.charges().await?, "4:8050");
    assert_eq!(shop.sql(rows).await?, booked);
    billing.strike("4").await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(shop.sql(rows).await?, "");
    assert_eq!(shop.count("status = 'open' AND amount_paid = 0").await?, 1);
    Ok(())
}

async fn a_payment_gets_a_header_and_an_entry(mut shop: Shop) -> Result<()> {
    let copy = open_shop(
        &shop,
        "CREATE TABLE receipts (id SERIAL, payer integer NOT NULL, booked date NOT NULL,
            amount decimal(12,2), applied decimal(12,2), reference_no varchar(99));
        INSERT INTO receipts (payer, booked, amount, applied, reference_no) VALUES
            (71, '2024-01-02', 300, 300, 'bank-1'), (72, '2024-01-03', 300, 300, 'bank-2');
        CREATE TABLE entries (id SERIAL, receipt_id integer NOT NULL, invoice_id integer,
            part decimal(12,2), FOREIGN KEY (receipt_id) REFERENCES receipts (id));
        INSERT INTO entries (receipt_id, invoice_id, part) VALUES (1, 1, 100), (1, 2, 200), (2, 3, 300)",
    )
    .await?;
    let flags = ["--payments=entries.part"];
    init(&shop, &flags, &[])?;
    assert_eq!(copy.differences(&shop)?, "");
    let file = shop.read("billing.toml")?;
    assert!(file.contains("AND payer = (SELECT customer_id"), "{file}");
    let rows = "SELECT concat(payer, ':', invoice_id) FROM receipts r
        LEFT JOIN entries ON receipt_id = r.id AND part = amount AND part = applied
        WHERE reference_no LIKE 'pi%'";
    book_and_return(&mut shop, &flags, rows, "73:4").await?;
    let listed = "SELECT concat(count(*)) FROM receipts;\nSELECT concat(count(*)) FROM entries";
    assert_eq!(shop.sql(listed).await?, "2 3");
    Ok(())
}

async fn init_asks_for_the_columns_that_it_cannot_fill(mut shop: Shop) -> Result<()> {
    let copy = open_shop(
        &shop,
        "CREATE TABLE methods (id integer PRIMARY KEY, name text);
        INSERT INTO methods VALUES (11, 'Transfer'), (12, 'Stripe');
        CREATE TABLE payments (id varchar(36) PRIMARY KEY, serial_no integer NOT NULL UNIQUE,
            invoice_id integer, amount decimal(12,2), method_id integer NOT NULL, slip varchar(9),
            currency char(3), state varchar(9), created_at bigint NOT NULL, reference text,
            remark text);
        INSERT INTO payments VALUES
            ('a', 501, 1, 100, 11, 'S-1', 'EUR', 'done', 1704153600, 'b-1', NULL),
            ('b', 502, 2, 200, 11, 'S-2', 'EUR', 'done', 1704153700, 'b-2', NULL),
            ('c', 503, 3, 300, 11, 'S-3', 'EUR', 'done', 1704153800, 'b-3', NULL)",
    )
    .await?;
    let mut flags = vec!["--payments=payments.amount WHERE state = 'done'"];
    let said = init(&shop, &flags, &["serial_no", "method_id", "slip"])?;
    let next = "serial_no=(SELECT coalesce(max(other.serial_no), 0) + 1 FROM payments AS other)";
    for words in [r#""12" for "Stripe""#, "--payment-value slip=NULL", next] {
        assert!(said.contains(words), "{words} in {said}");
    }
    shop.check(1, &["open question"])?;

    for (flag, words) in [
        ("--payment-value=method=12", "has no column \"method\""),
        ("--payment-value=method_id=NULL", "allows no NULL"),
        ("--payment-value=slip=card", "a text needs quotes"),
    ] {
        shop.source(&["init", "--force", flags[0], flag])?
            .expect(2, &[words])?;
    }
    let by_hand = init(&shop, &[flags[0], "--payment-value=slip="], &[])?;
    assert!(by_hand.contains("on_paid adds no row"), "{by_hand}");
    let missing = "missing_rows:payments not_listed";
    assert_eq!(copy.differences(&shop)?, missing);

    let next = format!("--payment-value={next}");
    flags.extend([&next, "--payment-value=method_id=12"]);
    init(&shop, &flags, &["slip"])?;
    flags.push("--payment-value=slip=NULL");
    init(&shop, &flags, &[])?;
    assert_eq!(copy.differences(&shop)?, "");
    let rows = "SELECT concat_ws(':', length(id), serial_no, method_id, currency, state)
        FROM payments WHERE invoice_id = 4 AND created_at > 1704153800 AND remark IS NULL";
    book_and_return(&mut shop, &flags, rows, "36:504:12:EUR:done").await
}

async fn a_payment_in_a_journal_gets_its_counter_entry(mut shop: Shop) -> Result<()> {
    let copy = open_shop(
        &shop,
        "CREATE TABLE journal (id SERIAL, invoice_id integer, account_id integer NOT NULL,
            side varchar(9) NOT NULL, amount decimal(12,2), booked date, source text);
        INSERT INTO journal (invoice_id, account_id, side, amount, booked)
            SELECT id, 1400, 'debtors', -total, DATE '2024-01-01' FROM invoices
            UNION ALL SELECT id, 1400, 'debtors', total, DATE '2024-02-01' FROM invoices WHERE id < 4
            UNION ALL SELECT id, 8400, 'sales', total, DATE '2024-01-01' FROM invoices;
        INSERT INTO journal (invoice_id, account_id, side, amount, booked, source)
            SELECT id, 1200, 'bank', -total, DATE '2024-02-01', 'statement 1' FROM invoices WHERE id < 4
            UNION ALL SELECT 1, 1200, 'bank', 5, DATE '2024-03-01', 'refund'
            UNION ALL SELECT 1, 8400, 'sales', -5, DATE '2024-03-01', NULL"
            .replace("DATE ", if shop.url.contains("://") { "DATE " } else { "" })
            .as_str(),
    )
    .await?;
    let mut flags = vec![
        "--payments=journal.amount WHERE side = 'bank'",
        "--ignore=journal",
    ];
    init(&shop, &flags, &["account_id", "source"])?;
    flags.extend([
        "--payment-value=account_id=1210",
        "--columns=payment_reference=source",
    ]);
    init(&shop, &flags, &[])?;
    assert_eq!(copy.differences(&shop)?, "");
    let rows = "SELECT concat_ws(':', account_id, side, CAST(amount * 100 AS integer))
        FROM journal WHERE source LIKE 'pi%' ORDER BY id";
    book_and_return(&mut shop, &flags, rows, "1210:bank:-8050 1400:debtors:8050").await
}

async fn a_payment_in_another_unit_needs_its_conversion(mut shop: Shop) -> Result<()> {
    open_shop(
        &shop,
        "CREATE TABLE payments (id SERIAL, invoice_id integer, cents integer, reference text);
        INSERT INTO payments (invoice_id, cents) VALUES (1, 10000), (2, 20000), (3, 30000)",
    )
    .await?;
    let mut flags = vec!["--payments=payments.cents"];
    let said = init(&shop, &flags, &[])?;
    assert!(said.contains("may have another unit"), "{said}");
    flags.push("--payment-value=cents=round(:amount * 100)");
    let rows = "SELECT concat(CAST(cents AS integer)) FROM payments WHERE invoice_id = 4";
    book_and_return(&mut shop, &flags, rows, "8050").await
}

async fn only_a_trigger_that_may_book_again_keeps_the_insert_a_comment(shop: Shop) -> Result<()> {
    open_shop(
        &shop,
        "CREATE TABLE payments (id SERIAL, invoice_id integer, amount decimal(12,2), reference text);
        INSERT INTO payments (invoice_id, amount) VALUES (1, 100), (2, 200), (3, 300)",
    )
    .await?;
    let raise = "UPDATE invoices SET amount_paid = amount_paid + NEW.amount;";
    let add = "INSERT INTO payments (invoice_id, amount) VALUES (NEW.id, NEW.total);";
    for (event, table, body, is_comment) in [
        ("UPDATE", "payments", raise, false),
        ("INSERT", "payments", raise, true),
        ("UPDATE", "invoices", add, true),
    ] {
        let trigger = format!("CREATE TRIGGER book AFTER {event} ON {table} FOR EACH ROW");
        let [create, drop] = if shop.postgres.is_some() {
            let function = format!(
                "CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body} RETURN NEW; END $$"
            );
            let create = format!("{function};\n{trigger} EXECUTE FUNCTION book()");
            [create, "DROP FUNCTION book CASCADE".to_owned()]
        } else {
            let create = format!("{trigger} BEGIN {body} END");
            [create, "DROP TRIGGER book".to_owned()]
        };
        shop.sql(&create).await?;
        let said = init(&shop, &["--payments=payments.amount"], &[])?;
        let warns = said.contains("a trigger may book the payment again");
        assert_eq!(warns, is_comment, "{trigger}");
        let file = shop.read("billing.toml")?;
        let insert = file.lines().find(|line| line.contains("INSERT INTO"));
        let is_marked = insert.map(|line| line.starts_with('#'));
        assert_eq!(is_marked, Some(is_comment), "{file}");
        shop.sql(&drop).await?;
    }
    Ok(())
}
