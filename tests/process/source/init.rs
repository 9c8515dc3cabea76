//! `source init` on many kinds of tables: a draft charges what is owed, or it asks.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::shop::{Billing, Shop, on_all_databases, on_both_databases};

const RECIPES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/recipes");
const PLAIN: &str = "id integer PRIMARY KEY, customer_id varchar(9) DEFAULT 'ada', \
    currency char(3) DEFAULT 'EUR', status varchar(20)";

on_all_databases!(
    a_draft_books_a_payment_and_its_return,
    all_questions_come_in_one_run,
    names_and_values_stay_text,
    no_status_is_invented,
    a_table_needs_no_status,
);
on_both_databases!(version_1_guesses_nothing);

/// Expects exactly one question for each of `questions`, which is a part of it.
fn init(shop: &Shop, flags: &[&str], questions: &[&str]) -> Result<()> {
    let run = shop.source(&[&["init"], flags].concat())?;
    let is_numbered = |line: &&str| {
        let number = line.split_once(". ").map(|(number, _)| number);
        number.is_some_and(|number| number.parse::<u8>().is_ok())
    };
    let asked: Vec<_> = run.stderr.lines().filter(is_numbered).collect();
    let is_asked = |words: &&str| asked.iter().any(|line| line.contains(words));
    ensure!(
        asked.len() == questions.len() && questions.iter().all(is_asked),
        "expected {questions:?}, got:\n{}",
        run.stderr
    );
    run.expect(if questions.is_empty() { 0 } else { 2 }, &[])?;
    Ok(())
}

fn file(shop: &Shop) -> Result<String> {
    Ok(fs::read_to_string(shop.folder.path().join("billing.toml"))?)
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
        UPDATE invoices SET total = 200.30, amount_paid = 150.10, balance = 50.20 WHERE id = 2"
    ))
    .await?;
    init_with_grants(&mut shop, &[]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.charges().await?, "1:1010 2:5020");
    let booked = "status = 'paid' AND amount_paid = total AND balance = 0
        AND paid_at IS NOT NULL AND payment_intent_id LIKE 'pi_%'";
    assert_eq!(shop.count(booked).await?, 2);

    billing.strike("1").await?;
    billing.strike("2").await?;
    billing.charge_all(0, &[]).await?;
    let reopened = "paid_at IS NULL AND payment_intent_id IS NULL AND (
        (id = 1 AND status = 'sent' AND amount_paid = 0 AND balance = 10.10)
        OR (id = 2 AND status = 'partial' AND amount_paid = 150.10 AND balance = 50.20))";
    assert_eq!(shop.count(reopened).await?, 2);
    Ok(())
}

async fn all_questions_come_in_one_run(shop: Shop) -> Result<()> {
    shop.sql(
        "CREATE TABLE customers (id integer PRIMARY KEY, currency text, stripe_id text);
        INSERT INTO customers VALUES (7, 'DKK', 'cus_ada');
        CREATE TABLE payments (id integer, invoice_id integer);
        CREATE TABLE invoices (id integer PRIMARY KEY, customer_id integer, status text,
            amount integer, tenant_id integer, kind text, credit integer);
        INSERT INTO invoices VALUES (1, 7, 'open', 1250, 1, 'a', 0), (2, 7, 'dunned', 100, 1, 'a', 0),
            (3, 7, 'open', 100, 2, 'a', 0), (4, 7, 'open', 100, 1, 'b', 0), (5, 7, 'paid', 1, 1, 'a', 0)",
    )
    .await?;
    let mut open = vec![
        ("12.50 (--amounts minor)", "--amounts=minor"),
        (r#""status" is "dunned""#, "--open=open,dunned"),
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
        (r#"It has "a", "b""#, "--where=kind = 'a'"),
        ("--ignore credit", "--ignore=credit"),
        ("--ignore payments", "--ignore=payments"),
    ];
    let mut flags = Vec::new();
    while !open.is_empty() {
        init(
            &shop,
            &flags,
            &open.iter().map(|it| it.0).collect::<Vec<_>>(),
        )?;
        shop.source(&["check"])?.expect(1, &[open[0].0])?;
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
        ["it's :id '''", "order", "Sum \\ #"].map(|it| format!("{quote}{it}{quote}"));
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
    init(&shop, &flags, &[r#""x\"\"\"\nversion = 1""#])?;
    flags.extend(["--open=o'pen :amount", "--paid=p\\'\n\"\"\""]);
    init_with_grants(&mut shop, &flags).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.charges().await?, "1:100");
    let status = shop
        .sql(&format!("SELECT status FROM {table} WHERE id = 1"))
        .await?;
    assert_eq!(status, "p\\'\n\"\"\"");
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
        &["which rows are unpaid?"],
    )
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
    shop.source(&["init"])?.expect(2, &["Pass --table"])?;
    let mut flags = vec!["--table=invoices", "--file-version=1"];
    let questions = [
        r#"amount=NAME with one of ["amount", "total"]"#,
        "--currency EUR",
        "10.50 (--amounts minor) or 1050.00 (--amounts decimal)",
    ];
    init(&shop, &flags, &questions)?;
    assert!(file(&shop).is_err());
    let payers = "customer_id,provider_customer,payment_method\nana,,pm_card_visa\n";
    fs::write(shop.folder.path().join("payers.csv"), payers)?;
    // A result column asks for version 1, too.
    flags[1] = "--columns=amount=total,reason=,next_attempt=";
    flags.extend(["--currency=USD", "--amounts=minor", "--payers=payers.csv"]);
    init_with_grants(&mut shop, &flags).await?;
    shop.source(&["check"])?
        .expect(0, &["2 due, 14.50 USD; 1 customer without"])?;
    let payers = format!("{payers}ben,,pm_card_visa\n");
    fs::write(shop.folder.path().join("payers.csv"), payers)?;
    Billing::start(&shop).await?.charge_all(0, &[]).await?;
    assert_eq!(shop.count("paid").await?, 3);
    shop.edit_mapping("id = \"id\"", "id = \"customer\"")?;
    shop.source(&["check"])?
        .expect(2, &["CREATE UNIQUE INDEX"])?;
    Ok(())
}

#[tokio::test]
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
            "(1, 'overdue', 200.50, 50)",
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
        let shop = Shop::sqlite()?;
        let names = columns.split(", ").filter_map(|it| it.split(' ').next());
        shop.sql(&format!(
            "CREATE TABLE invoices ({PLAIN}, {columns});
            INSERT INTO invoices (id, status, {}) VALUES {rows}",
            names.collect::<Vec<_>>().join(", ")
        ))
        .await?;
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
async fn columns_that_contradict_their_names_are_questions() -> Result<()> {
    for (column, open, paid, question) in [
        ("balance_cents int", "0", "0", "0 in every open row"),
        ("balance_cents int", "900", "0", "does not fit"),
        (
            "amount_due_cents int",
            "100",
            "100",
            "not 0 in 1 of the paid rows",
        ),
        ("amount_paid decimal(9,2)", "0.5", "1", "same unit"),
        ("amount_paid text", "'50'", "'100'", "paid already"),
        ("deleted boolean", "'f'", "'t'", r#""f", "t""#),
        ("paid_at datetime", "'2024-01-01'", "NULL", "are they paid?"),
        (
            "stripe_invoice_id text",
            "'in_1'",
            "NULL",
            "stripe_invoice_id",
        ),
        ("state text", "'completed'", "'sent'", "another status"),
        ("livemode boolean", "1", "1", "livemode"),
        ("tax_cents int", "19", "19", "if the amount includes it"),
        (
            "base_currency text",
            "'USD'",
            "'USD'",
            "which column has the currency",
        ),
    ] {
        let shop = Shop::sqlite()?;
        shop.sql(&format!(
            "CREATE TABLE invoices ({PLAIN}, amount_cents int, {column});
            INSERT INTO invoices VALUES (1, 'a', 'EUR', 'open', 100, {open}), (2, 'a', 'EUR', 'paid', 100, {paid})"
        ))
        .await?;
        init(&shop, &[], &[question])?;
    }
    Ok(())
}

#[tokio::test]
async fn an_amount_due_that_keeps_the_total_is_no_balance() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.sql(&format!(
        "CREATE TABLE invoices ({PLAIN}, total int, amount_due int, amount_paid int);
        INSERT INTO invoices VALUES (1, 'a', 'EUR', 'open', 900, 800, 300)"
    ))
    .await?;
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
        ("(1, 'Open')", &[][..]),
        ("(1, 'Open'), (2, 'Done')", &["means paid?"]),
    ] {
        let shop = Shop::sqlite()?;
        shop.sql(&format!(
            "CREATE TABLE invoices ({PLAIN}, amount_cents int DEFAULT 1, deleted_at text);
            INSERT INTO invoices (id, status) VALUES {rows}"
        ))
        .await?;
        init(&shop, &["--add-columns"], questions)?;
        let assumes = file(&shop).is_ok_and(|text| text.contains("paid = \"Paid\""));
        assert_eq!(assumes, questions.is_empty());
    }
    Ok(())
}

#[tokio::test]
async fn only_an_unedited_draft_is_replaced_and_paths_stay_relative() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.sql(&format!(
        "CREATE TABLE invoices ({PLAIN}, amount_cents int);
        INSERT INTO invoices VALUES (1, 'ada', 'EUR', 'open', 100)"
    ))
    .await?;
    init(&shop, &["shop.db"], &["means paid?"])?;
    shop.edit_mapping("'open'", "'due'")?;
    shop.source(&["init", "--paid=paid"])?
        .expect(1, &["--force"])?;
    init(&shop, &["shop.db", "--paid=paid", "--force"], &[])?;
    assert!(file(&shop)?.contains("sqlite = \"shop.db\""));
    shop.source(&["init", "--paid=paid"])?
        .expect(1, &["--force"])?;

    let folder = shop.folder.path();
    fs::create_dir(folder.join("etc"))?;
    fs::write(
        folder.join("payers.csv"),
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
    let text = fs::read_to_string(folder.join("etc/b.toml"))?;
    assert!(
        text.contains("\"../shop.db\"") && text.contains("\"../payers.csv\""),
        "{text}"
    );
    shop.source(&["check", "etc/b.toml"])?
        .expect(0, &["1 due"])?;
    Ok(())
}

/// What init does with the schema of a recipe.
struct Adoption {
    /// The options of the first run, and a part of each of its questions.
    flags: &'static [&'static str],
    questions: &'static [&'static str],
    /// The options that answer them, and the rows that are then owed. `None`: it takes an edit.
    answered: Option<(&'static [&'static str], &'static str)>,
}

macro_rules! adoptions {
    ($($name:ident on $shop:expr => $flags:expr, $questions:expr, $answered:expr;)*) => {$(
        #[tokio::test]
        async fn $name() -> Result<()> {
            let adoption = Adoption { flags: &$flags, questions: &$questions, answered: $answered };
            match $shop {
                Some(shop) => adopt(stringify!($name), &shop, &adoption).await,
                None => Ok(()),
            }
        }
    )*};
}

async fn adopt(name: &str, shop: &Shop, adoption: &Adoption) -> Result<()> {
    let schema = fs::read_to_string(Path::new(RECIPES).join(name).join("schema.sql"))?;
    shop.admin(&schema).await?;
    init(shop, adoption.flags, adoption.questions)?;
    match adoption.answered {
        Some((answers, right)) => {
            init(shop, &[adoption.flags, answers, &["--force"]].concat(), &[])?;
            assert_eq!(shop.owed()?, right);
        }
        None => drop(shop.source(&["check"])?.expect(1, adoption.questions)?),
    }
    Ok(())
}

adoptions! {
    antaeus on Some(Shop::sqlite()?) => [], [], Some((&[], "1:12035:EUR 3:31010:DKK"));
    prisma on Shop::postgres(None).await? => [], [], Some((&[], "part:5000:EUR plain:10000:EUR"));
    nextjs on Shop::postgres(None).await? => [], ["--amounts minor", "--currency EUR"], Some((
        &["--amounts=minor", "--currency=USD"],
        "00000000-0000-4000-8000-00000000000a:14250:USD 00000000-0000-4000-8000-00000000000b:725:USD",
    ));
    invoiceshelf on Some(Shop::sqlite()?) => [],
        ["--amounts minor", "currencies.code", "JPY", "company_id", "payments"], Some((
        &[
            "--amounts=minor", "--columns=currency=currencies.code", "--ignore=payments",
            "--where=company_id = 1 AND currency_id IN (SELECT id FROM currencies WHERE code = 'EUR')",
        ],
        "1:10000:EUR 2:5000:EUR",
    ));
    lago on Shop::postgres(None).await? => [],
        ["\"payment_status\" mean", "\"status\" may be", "organization_id", "payments"], Some((
        &["--open=0", "--paid=1", "--where=status = 1 AND organization_id = 1", "--ignore=payments"],
        "1:10000:EUR 2:5000:EUR",
    ));
    odoo on Shop::postgres(None).await? => [], ["--amounts decimal", "company_id"], Some((
        &["--amounts=decimal", "--where=company_id = 1"],
        "1:10000:EUR 2:5000:EUR 8:80000:USD",
    ));
    erpnext on Shop::mariadb().await? => [], ["docstatus", "\"company\"", "Payment Entry"], Some((
        &["--where=docstatus = 1 AND company = 'Oak Works'", "--ignore=tabPayment Entry Reference"],
        "S-1:10000:EUR S-2:5000:EUR",
    ));
    killbill on Shop::postgres(None).await? => [],
        ["invoice_items", "means paid?", "migrated", "tenant_record_id", "invoice_payments"], None;
    akaunting on Shop::mariadb().await? => ["--table=ak_documents"],
        ["\"partial\"", "company_id", "\"type\"", "ak_transactions"], None;
    invoiceninja on Shop::mariadb().await? => [], [
        "status_id", "currency", "company_id", "user_id", "\"partial\"", "auto_bill_enabled",
        "paymentables", "\"clients\"", "does not fit",
    ], None;
    invoiceplane on Shop::mariadb().await? => [],
        ["found no amount", "--amounts minor", "invoice_status_id", "currency", "ip_invoice_amounts"], None;
}
