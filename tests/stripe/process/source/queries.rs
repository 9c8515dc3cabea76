//! Version 2 of billing.toml on all databases: the user's SQL says what is owed, and books each
//! result once.

use anyhow::Result;
use billing_source::{Row, Source, Survey};
use billing_testkit::harness::{TIMEOUT, invoice, wait_until};

use super::shop::{Billing, Shop, on_all_databases, on_both_databases};
use crate::common::certificate;

on_all_databases!(
    a_view_of_sums_is_charged_and_hostile_text_stays_text,
    #[ignore = "long"]
    only_the_one_row_of_an_id_is_charged_and_only_once,
    #[ignore = "long"]
    each_event_runs_once_through_kills_and_a_lost_state_file,
    #[ignore = "long"]
    the_statements_of_an_event_commit_together,
    a_source_for_reading_refuses_a_query_that_writes,
    an_older_table_of_results_learns_the_source_of_each_row,
);
on_both_databases!(
    #[ignore = "long"]
    a_payment_that_version_1_has_booked_is_not_booked_again
);

/// The journal has no unique key, so a statement that runs twice leaves two lines.
const SCHEMA: &str = "
    CREATE TABLE customers (id varchar(99) PRIMARY KEY, card varchar(99));
    CREATE TABLE invoices (id integer PRIMARY KEY, customer_id varchar(99) DEFAULT 'ana',
        status varchar(9) DEFAULT 'sent', total decimal(12,2) DEFAULT 19.99,
        paid decimal(12,2) DEFAULT 0);
    CREATE TABLE journal (kind varchar(9), invoice_id varchar(99), customer_id varchar(99),
        amount decimal(12,2), reference varchar(99), reason text);
    INSERT INTO customers VALUES ('ana', 'pm_card_visa'), ('ben', 'pm_card_chargeDeclined'),
        ('cy', 'pm_card_visa_chargeDeclinedStolenCard')";

const OWED: &str = r#"
amounts = "decimal"
owed = """
SELECT i.id, i.customer_id AS customer, round(i.total - i.paid, 2) AS amount, 'EUR' AS currency,
       c.card AS payment_method
FROM invoices i JOIN customers c ON c.id = i.customer_id
WHERE i.status = 'sent' AND i.total > i.paid"""
"#;

const EVENTS: &str = r#"
on_paid = ["UPDATE invoices SET paid = round(paid + :amount, 2) WHERE id = :id",
    "INSERT INTO journal VALUES ('paid', :id, :customer, :amount, :reference, NULL)"]
on_failed = ["INSERT INTO journal VALUES ('failed', :id, :customer, :amount, :reference, :reason)"]
on_returned = ["UPDATE invoices SET paid = round(paid - :amount, 2) WHERE id = :id",
    "INSERT INTO journal VALUES ('returned', :id, :customer, :amount, :reference, :reason)"]
"#;

/// Creates the invoices 1 to `count`, each of 19.99 EUR, and billing.toml.
async fn open_shop(shop: &Shop, count: usize) -> Result<()> {
    let ids: Vec<_> = (1..=count).map(|id| format!("({id})")).collect();
    shop.admin(SCHEMA).await?;
    shop.admin(&format!(
        "INSERT INTO invoices (id) VALUES {}",
        ids.join(", ")
    ))
    .await?;
    shop.write_queries(&format!("{OWED}{EVENTS}"))
}

async fn a_source_for_reading_refuses_a_query_that_writes(shop: Shop) -> Result<()> {
    open_shop(&shop, 2).await?;
    let due = async || {
        let source = Source::open_for_reading(shop.config()?).await?;
        let mut survey = Survey::begin(&source, shop.folder.path()).await?;
        anyhow::Ok(survey.next(|_, _| true).await?.unwrap_or_default().len())
    };
    assert_eq!(due().await?, 2);

    let write = "INSERT INTO journal (kind, invoice_id, amount) VALUES ('read', 1, 0)";
    let body = match (&shop.postgres, &shop.mariadb) {
        (Some(_), _) => format!("LANGUAGE sql AS $$ {write}; SELECT 0 $$"),
        (_, Some(_)) => format!("BEGIN {write}; RETURN 0; END"),
        // SQLite has no stored functions.
        (None, None) => return Ok(()),
    };
    let function = format!("CREATE FUNCTION noted() RETURNS integer {body}");
    match shop.mariadb {
        Some(_) => shop.admin(&format!("DELIMITER //\n{function}")).await?,
        None => shop.admin(&function).await?,
    }
    shop.edit_mapping("i.total > i.paid", "i.total > noted()")?;
    let refused = due().await.expect_err("the query writes").to_string();
    assert!(refused.contains("this command only reads"), "{refused}");
    assert_eq!(journal(&shop).await?, "");
    Ok(())
}

async fn an_older_table_of_results_learns_the_source_of_each_row(shop: Shop) -> Result<()> {
    open_shop(&shop, 2).await?;
    shop.table().await?.create_tables().await?;
    let downgrade = "ALTER TABLE billingd_results DROP COLUMN billingd_source";
    shop.admin(downgrade).await?;
    let source = shop.table().await?;
    for (id, written_by) in [("1", None), ("2", Some("invoices"))] {
        source.check_writable().await?;
        source.announce_charge(&Row::missing(id)).await?;
        let rows = source.rows(&[id]).await?;
        assert_eq!(rows[0].written_by.as_deref(), written_by);
        source.create_tables().await?;
    }
    Ok(())
}

/// The lines of the journal as `invoice:kind:cents`, sorted.
async fn journal(shop: &Shop) -> Result<String> {
    let sql = "SELECT concat(invoice_id, ':', kind, ':', CAST(round(amount * 100) AS integer))
        FROM journal";
    Ok(sorted(shop.sql(sql).await?.split_whitespace()))
}

/// The cents that each invoice shows as paid, in the order of the ids.
async fn paid_cents(shop: &Shop) -> Result<String> {
    shop.sql("SELECT concat(CAST(round(paid * 100) AS integer)) FROM invoices ORDER BY id")
        .await
}

fn sorted(words: impl IntoIterator<Item = impl ToString>) -> String {
    let mut words: Vec<_> = words.into_iter().map(|word| word.to_string()).collect();
    words.sort();
    words.join(" ")
}

async fn a_view_of_sums_is_charged_and_hostile_text_stays_text(shop: Shop) -> Result<()> {
    const TEXTS: [&str; 11] = [
        "x');DELETE/**/FROM/**/journal;--",
        "'OR''='",
        r"back\'slash\",
        "\"`quotes",
        ":amount",
        "$1",
        "?",
        "%",
        "NULL",
        "case",
        "CASE",
    ];
    // By default, MariaDB would take the last two for the same id.
    let (text, backslash) = match shop.mariadb {
        Some(_) => ("varchar(99) COLLATE utf8mb4_bin", r"\\"),
        None => ("varchar(99)", r"\"),
    };
    shop.admin(&format!(
        "CREATE TABLE bills (id {text} PRIMARY KEY, customer {text}, due date);
        CREATE TABLE items (bill_id {text}, cents integer);
        CREATE TABLE journal (bill_id {text}, customer {text}, cents integer, note text, at timestamp);
        CREATE VIEW balances AS SELECT id, customer, due, sum(items.cents)
                - (SELECT coalesce(sum(cents), 0) FROM journal WHERE bill_id = id) AS cents
            FROM bills JOIN items ON items.bill_id = id GROUP BY id, customer, due;
        INSERT INTO bills VALUES ('later', 'ana', '2999-01-01'), ('padded ', 'ana', NULL);
        INSERT INTO items VALUES ('later', 100), ('padded ', 100)"
    ))
    .await?;
    for (index, text) in TEXTS.iter().enumerate() {
        let text = text.replace('\'', "''").replace('\\', backslash);
        shop.admin(&format!(
            "INSERT INTO bills VALUES ('{text}', '{text}', '2020-01-31');
            INSERT INTO items VALUES ('{text}', 700), ('{text}', 300), ('{text}', {index})"
        ))
        .await?;
    }
    shop.write_queries(
        r#"amounts = "minor"
        owed = """SELECT id, customer, cents AS amount, 'EUR' AS currency, due -- what's :left?
            FROM balances WHERE cents > 0"""
        lock = "SELECT 1 FROM bills WHERE id = :id"
        on_paid = ["INSERT INTO journal VALUES (:id, :customer, :amount, ':id?$1', :paid_at)"]"#,
    )?;
    shop.check(1, &["11 due, 110.55 EUR", "padded "])?;

    let billing = Billing::start(&shop).await?;
    billing.charge_all(1, &["row \"padded \""]).await?;
    let owed = || TEXTS.iter().zip(1000..);
    assert_eq!(
        sorted(billing.charges().await?.split(' ')),
        sorted(owed().map(|(id, cents)| format!("{id}:{cents}")))
    );
    let lines = "SELECT concat_ws('|', bill_id, customer, cents, note) FROM journal
        WHERE at > '2020-01-01'";
    assert_eq!(
        sorted(shop.sql(lines).await?.split(' ')),
        sorted(owed().map(|(id, cents)| format!("{id}|{id}|{cents}|:id?$1")))
    );
    Ok(())
}

async fn only_the_one_row_of_an_id_is_charged_and_only_once(shop: Shop) -> Result<()> {
    open_shop(&shop, 3).await?;
    // Without on_paid, the query still returns a paid row. The join can return a row twice.
    shop.admin("CREATE TABLE tags (invoice_id integer)").await?;
    shop.write_queries(&OWED.replace("WHERE", "LEFT JOIN tags t ON t.invoice_id = i.id WHERE"))?;
    let billing = Billing::start(&shop).await?;
    billing.submit_only(&["submitted"]).await?;

    // Row 2 is in the ledger already, and row 4 is not.
    shop.admin(
        "INSERT INTO invoices (id) VALUES (4);
        INSERT INTO tags VALUES (2), (2), (3), (4), (4)",
    )
    .await?;
    shop.check(1, &["2 due, 39.98 EUR", "returns this id 2 times"])?;
    // A database that compares these ids as numbers finds row 1.
    let alike = ["01", "1.0", "1x"].map(|id| invoice(id, "ana", 1999));
    billing.cluster.submit(alike).await?;
    billing
        .charge_all(1, &["row \"2\": the query", "row \"4\": the query"])
        .await?;
    assert_eq!(billing.charges().await?, "1:1999 3:1999");

    shop.admin("DELETE FROM tags;\nUPDATE invoices SET total = 50 WHERE id = 3")
        .await?;
    billing.operator("invoice retry 2").await?;
    shop.lose_state_file()?;
    billing.charge_all(1, &["row \"3\""]).await?;
    assert_eq!(billing.charges().await?, "1:1999 2:1999 3:1999 4:1999");
    let results =
        "SELECT concat(invoice_id) FROM billingd_results WHERE status = 'paid' ORDER BY 1";
    assert_eq!(shop.sql(results).await?, "1 2 3 4");
    Ok(())
}

async fn each_event_runs_once_through_kills_and_a_lost_state_file(shop: Shop) -> Result<()> {
    const ROWS: usize = 40;
    /// However late the kills come, the four workers leave rows for their successors.
    const FLAGS: &str = "--source billing.toml --yes --concurrency 1 --limit 8";
    open_shop(&shop, ROWS).await?;
    shop.admin("UPDATE invoices SET customer_id = 'cy' WHERE id % 10 = 0")
        .await?;
    let (failed, paid): (Vec<_>, Vec<_>) = (1..=ROWS).partition(|id| id % 10 == 0);
    let lines = async || -> Result<usize> {
        let count = shop.sql("SELECT concat(count(*)) FROM journal").await?;
        Ok(count.parse()?)
    };
    let billing = Billing::with_sandbox(&shop, &["--confirm-delay-ms", "200"]).await?;
    for _ in 0..2 {
        // One commit of each killed worker may arrive late, and is no growth by these workers.
        let before = lines().await? + 2;
        let workers = [billing.worker(FLAGS)?, billing.worker(FLAGS)?];
        wait_until("the journal grows", TIMEOUT, async || {
            Ok(lines().await? > before)
        })
        .await?;
        futures::future::try_join_all(workers.map(|worker| billing.kill(worker))).await?;
        shop.lose_state_file()?;
    }
    // Both workers write every result, because each has its own position in the audit log.
    let two_workers = async || {
        let flags = "--source billing.toml --yes --until-empty --source-state other.state";
        let mut other = billing.worker(flags)?;
        billing.charge_all(0, &[]).await?;
        other.expect_exit(0, &[]).await
    };
    two_workers().await?;
    let mut events: Vec<_> = paid.iter().map(|id| format!("{id}:paid:1999")).collect();
    events.extend(failed.iter().map(|id| format!("{id}:failed:1999")));
    assert_eq!(journal(&shop).await?, sorted(&events));
    let mut charges: Vec<_> = paid.iter().map(|id| format!("{id}:1999")).collect();
    assert_eq!(
        sorted(billing.charges().await?.split(' ')),
        sorted(&charges)
    );

    // A strike makes an invoice FAILED. Row 2 is paid again, 20 at last, and 10 fails again.
    billing.strike("1").await?;
    billing.strike("2").await?;
    shop.admin("UPDATE customers SET card = 'pm_card_visa' WHERE id = 'cy'")
        .await?;
    two_workers().await?;
    billing.state_total("2", 1999, 0).await?;
    billing.operator("invoice retry 2").await?;
    billing.operator("invoice retry 20").await?;
    two_workers().await?;
    shop.admin("UPDATE customers SET card = 'pm_card_chargeDeclinedExpiredCard' WHERE id = 'cy'")
        .await?;
    billing.operator("invoice retry 10").await?;
    two_workers().await?;
    shop.lose_state_file()?;
    two_workers().await?;
    let later = "1:returned 1:failed 2:returned 2:failed 2:paid 20:paid 10:failed";
    events.extend(later.split(' ').map(|event| format!("{event}:1999")));
    assert_eq!(journal(&shop).await?, sorted(&events));
    charges.extend(["2:1999", "20:1999"].map(String::from));
    assert_eq!(
        sorted(billing.charges().await?.split(' ')),
        sorted(&charges)
    );
    assert_eq!(shop.count("paid = total").await?, paid.len());
    assert_eq!(shop.count("paid = 0").await?, failed.len());

    let mut references = Vec::new();
    for id in 1..=ROWS {
        let client = &billing.cluster.client;
        let invoice = client.get_invoice(&id.to_string(), false).await?;
        let payments = [invoice.charge_references, invoice.struck_references].concat();
        references.extend(payments.iter().map(|payment| format!("{id}:{payment}")));
    }
    let booked = "SELECT concat(invoice_id, ':', reference) FROM journal WHERE kind = 'paid'";
    assert_eq!(
        sorted(shop.sql(booked).await?.split(' ')),
        sorted(references)
    );
    Ok(())
}

async fn the_statements_of_an_event_commit_together(shop: Shop) -> Result<()> {
    open_shop(&shop, 3).await?;
    // The second statement of on_paid fails for row 2.
    shop.admin(
        "CREATE UNIQUE INDEX one_line_each ON journal (invoice_id);
        INSERT INTO journal (invoice_id, kind, amount) VALUES ('2', 'note', 0)",
    )
    .await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(1, &["row \"2\": cannot write"]).await?;
    assert_eq!(paid_cents(&shop).await?, "1999 0 1999");

    shop.admin("DELETE FROM journal WHERE kind = 'note'")
        .await?;
    billing.charge_all(0, &["charged=0 "]).await?;
    assert_eq!(paid_cents(&shop).await?, "1999 1999 1999");
    assert_eq!(journal(&shop).await?, "1:paid:1999 2:paid:1999 3:paid:1999");
    assert_eq!(billing.charges().await?, "1:1999 2:1999 3:1999");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_open_attempt_is_resolved_while_its_row_is_missing() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, 1).await?;
    let state = "SELECT CASE WHEN paid < total THEN 'open' ELSE 'paid' END AS state \
        FROM invoices WHERE id = :id";
    shop.write_queries(&format!("{OWED}{EVENTS}state = \"{state}\""))?;
    let billing = Billing::start(&shop).await?;
    let (worker, _proxy) = billing.worker_in_mid_charge("").await?;
    billing.kill(worker).await?;
    shop.admin("UPDATE customers SET id = 'anna' WHERE id = 'ana'")
        .await?;
    billing
        .charge_all(1, &["row \"1\": received 19.99 EUR"])
        .await?;
    billing
        .provider
        .expect_paid(&billing.cluster.client, 1)
        .await?;
    assert_eq!(journal(&shop).await?, "");

    shop.admin("UPDATE customers SET id = 'ana' WHERE id = 'anna'")
        .await?;
    billing.charge_all(0, &["charged=0 "]).await?;
    assert_eq!(journal(&shop).await?, "1:paid:1999");
    assert_eq!(billing.charges().await?, "1:1999");
    Ok(())
}

async fn a_payment_that_version_1_has_booked_is_not_booked_again(shop: Shop) -> Result<()> {
    let shop = shop.with_invoices(2).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=2 "]).await?;

    shop.admin(
        "CREATE TABLE journal (kind text, invoice_id text, amount decimal(12,2));
        INSERT INTO invoices (id) VALUES (3)",
    )
    .await?;
    if shop.postgres.is_some() {
        shop.admin(
            "GRANT CREATE ON SCHEMA public TO billing_worker;
            GRANT INSERT ON journal TO billing_worker",
        )
        .await?;
    }
    shop.write_queries(
        r#"amounts = "decimal"
        owed = "SELECT id, customer_id AS customer, amount, currency FROM invoices WHERE status = 'open'"
        on_paid = ["UPDATE invoices SET status = 'paid' WHERE id = :id",
            "INSERT INTO journal VALUES ('paid', :id, :amount)"]
        on_returned = ["INSERT INTO journal VALUES ('returned', :id, :amount)"]"#,
    )?;
    billing.charge_all(1, &["row \"1\"", "row \"2\""]).await?;
    assert_eq!(journal(&shop).await?, "3:paid:1999");

    shop.admin("UPDATE invoices SET status = 'open' WHERE id = 2")
        .await?;
    billing.strike("1").await?;
    billing.strike("3").await?;
    billing.charge_all(1, &["row \"1\"", "row \"2\""]).await?;
    assert_eq!(journal(&shop).await?, "3:paid:1999 3:returned:1999");
    assert_eq!(billing.charges().await?, "1:1999 2:1999 3:1999");
    Ok(())
}

/// SQLite needs no such lock, because its transactions lock the whole file.
#[tokio::test]
#[ignore = "long"]
async fn on_paid_waits_for_the_shops_transaction() -> Result<()> {
    for shop in [Shop::postgres(None).await?, Shop::mariadb().await?] {
        let Some(shop) = shop else { continue };
        open_shop(&shop, 1).await?;
        // This statement alone would not meet the shop's lock.
        let on_paid =
            "INSERT INTO journal (kind, invoice_id, amount) VALUES ('paid', :id, :amount)";
        shop.write_queries(&format!("{OWED}on_paid = [\"{on_paid}\"]"))?;
        let billing = Billing::start(&shop).await?;
        let (mut worker, proxy) = billing.worker_in_mid_charge("--until-empty").await?;
        shop.sql("BEGIN;\nUPDATE invoices SET paid = total").await?;
        proxy.release();
        worker.expect_exit(1, &["not in the table yet: 1"]).await?;
        shop.sql("COMMIT").await?;
        billing
            .charge_all(1, &["row \"1\": received 19.99 EUR"])
            .await?;
        assert_eq!(journal(&shop).await?, "");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn mariadb_tables_without_transactions_are_refused() -> Result<()> {
    let Some(shop) = Shop::mariadb().await? else {
        return Ok(());
    };
    open_shop(&shop, 1).await?;
    let billing = Billing::start(&shop).await?;
    for (table, engine) in [("invoices", "MyISAM"), ("journal", "Aria")] {
        shop.admin(&format!("ALTER TABLE {table} ENGINE = {engine}"))
            .await?;
        billing.charge_all(2, &[table, engine, "InnoDB"]).await?;
        shop.admin(&format!("ALTER TABLE {table} ENGINE = InnoDB"))
            .await?;
    }
    // No statement in the file names this table.
    shop.admin(
        "CREATE TABLE history (id int) ENGINE = MyISAM;
        CREATE TRIGGER copy AFTER INSERT ON journal FOR EACH ROW INSERT INTO history VALUES (1)",
    )
    .await?;
    billing.charge_all(2, &["history uses MyISAM"]).await?;
    shop.admin("DROP TRIGGER copy").await?;
    shop.edit_mapping("on_paid = [", "on_paid = ['CALL may_commit()', ")?;
    billing.charge_all(2, &["on_paid must begin with"]).await?;
    shop.edit_mapping("'CALL may_commit()', ", "")?;
    assert_eq!(billing.charges().await?, "");
    billing.charge_all(0, &["charged=1 "]).await?;

    shop.admin(
        "ALTER TABLE billingd_results ENGINE = MyISAM;
        INSERT INTO invoices (id) VALUES (2)",
    )
    .await?;
    billing
        .charge_all(2, &["billingd_results", "MyISAM"])
        .await?;
    assert_eq!(billing.charges().await?, "1:1999");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn mariadb_with_tls_and_a_password_that_no_output_shows() -> Result<()> {
    let [certificate, key] = certificate("localhost")?;
    let Some(mut shop) = Shop::mariadb_with(Some([&certificate, &key])).await? else {
        return Ok(());
    };
    open_shop(&shop, 1).await?;
    shop.admin(
        "ALTER USER billing_worker REQUIRE SSL;
        GRANT SELECT, INSERT, UPDATE, CREATE ON shop.* TO billing_worker",
    )
    .await?;
    shop.write("ca.pem", &certificate)?;
    shop.check_logins(
        "hunter2@localhost   |                   | 2 | Access denied
         hunter2@localhost   | ssl-mode=required | 2 | certificate
         hunter2@127.0.0.1   | ssl-ca=ca.pem     | 2 | not valid for name
         hunter22@localhost  | ssl-ca=ca.pem     | 2 | Access denied
         hunter2/x@localhost |                   | 2 | URL
         hunter2@localhost   | ssl-ca=ca.pem     | 0 | 1 due, 19.99 EUR",
    )?;
    let billing = Billing::start(&shop).await?;
    billing
        .run(
            "--source billing.toml --yes --until-empty --log trace",
            0,
            &["charged=1 "],
        )
        .await?;
    assert_eq!(journal(&shop).await?, "1:paid:1999");
    for file in ["worker.log", "billing.toml.state"] {
        let text = shop.read(file)?;
        assert!(!text.contains("hunter2"), "{file} has the password");
    }
    Ok(())
}

/// `.ci/databases` runs this behind PgBouncer, which hands each program the session of the last.
#[tokio::test]
#[ignore = "needs a database server"]
async fn own_types_leave_no_statement_in_a_session_of_postgres() -> Result<()> {
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    shop.admin(
        "CREATE TYPE status AS ENUM ('open', 'paid', 'void');
        CREATE TYPE currency AS ENUM ('EUR');
        CREATE DOMAIN number AS integer;
        CREATE TABLE invoices (id number PRIMARY KEY, currency currency, status status);
        INSERT INTO invoices SELECT generate_series(1, 12), 'EUR', 'open';
        CREATE PROCEDURE book(paid number) LANGUAGE sql
            AS $$ UPDATE invoices SET status = 'paid' WHERE id = paid $$",
    )
    .await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = "SELECT id, id AS customer, 1999 AS amount, currency FROM invoices WHERE status = 'open'"
        state = "SELECT status AS state FROM invoices WHERE id = CAST(:id AS number)"
        on_paid = ["CALL book(:id)"]"#,
    )?;
    for _ in 0..2 {
        shop.check(0, &["12 due"])?;
        assert_eq!(
            shop.sql("SELECT name FROM pg_prepared_statements").await?,
            ""
        );
    }
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=12 "]).await?;
    assert_eq!(shop.count("status = 'paid'").await?, 12);
    assert_eq!(
        shop.sql("SELECT name FROM pg_prepared_statements").await?,
        ""
    );
    Ok(())
}
