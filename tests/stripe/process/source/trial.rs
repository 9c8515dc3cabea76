//! `source check --try-on-copy`: tries `on_paid` in a copy, and names the differences.

use anyhow::{Context, Result};
use billing_source::Database;
use billing_testkit::harness::steps::command;
use billing_testkit::harness::{Finished, run};
use serde_json::Value;

use super::shop::{Billing, Shop, on_all_databases};

on_all_databases!(
    a_trial_names_what_on_paid_leaves_out,
    a_trial_sees_a_trigger_book_the_payment_again,
    a_trial_refuses_the_files_own_database,
);

const QUERIES: &str = r#"
    amounts = "decimal"
    owed = "SELECT id, customer, balance AS amount, 'EUR' AS currency FROM invoices WHERE status = 'open'"
    state = "SELECT status AS state FROM invoices WHERE id = :id"
"#;
const UPDATE: &str = "UPDATE invoices SET status = 'paid', received = received + :amount, \
    balance = balance - :amount, closed_on = :paid_at WHERE id = :id";
const INSERT: &str = "INSERT INTO payments (id, invoice_id, amount, state, account, reference) \
    VALUES (99, :id, :amount, 'done', 1200, :reference)";
/// Invoices 1 to 3 are paid, 4 and 5 are open, and 6 is void.
const SCHEMA: &str = "
    CREATE TABLE invoices (id integer PRIMARY KEY, customer varchar(9), status varchar(9),
        total decimal(12,2), received decimal(12,2), balance decimal(12,2), closed_on date,
        note text);
    INSERT INTO invoices VALUES (1, 'ada', 'paid', 100, 100, 0, '2024-01-01', 'thanks'),
        (2, 'ada', 'paid', 200, 200, 0, '2024-01-02', NULL),
        (3, 'ada', 'paid', 300, 300, 0, '2024-01-03', NULL),
        (4, 'ben', 'open', 80.50, 30, 50.50, NULL, NULL), (5, 'cy', 'open', 70, 0, 70, NULL, NULL),
        (6, 'cy', 'void', 60, 0, 60, NULL, NULL);
    CREATE TABLE payments (id integer PRIMARY KEY, invoice_id integer, amount decimal(12,2),
        state varchar(9), account integer, reference varchar(40));
    INSERT INTO payments VALUES (1, 1, 100, 'done', 1200, 'a'), (2, 2, 200, 'done', 1200, 'b'),
        (3, 3, 300, 'done', 1210, 'c'), (4, 4, 30, 'done', 1200, 'd');
    CREATE TABLE history (entry varchar(40))";

/// A second database on the shop's server, or a second file.
pub struct ShopCopy {
    pub url: String,
    database: Database,
}

impl ShopCopy {
    /// Creates an empty database.
    pub async fn empty(shop: &Shop) -> Result<ShopCopy> {
        let url = if shop.url.contains("://") {
            shop.admin("CREATE DATABASE rehearsal").await?;
            let (server, options) = shop.url.split_once('?').context("no options")?;
            let (host, _) = server.rsplit_once('/').context("no database")?;
            format!("{host}/rehearsal?{options}")
        } else {
            shop.write("rehearsal.db", "")?;
            shop.path("rehearsal.db").display().to_string()
        };
        Ok(ShopCopy {
            database: Database::open(&url)?,
            url,
        })
    }

    /// Gives the shop and a new copy the same tables.
    pub async fn with(shop: &Shop, schema: &str) -> Result<ShopCopy> {
        let copy = ShopCopy::empty(shop).await?;
        shop.sql(schema).await?;
        copy.sql(schema).await?;
        Ok(copy)
    }

    /// Like [`Shop::sql`].
    pub async fn sql(&self, statements: &str) -> Result<String> {
        let mut cells = Vec::new();
        for sql in statements.split_terminator(";\n") {
            let rows = self.database.query(sql, &[]).await;
            cells.extend(
                rows.context(sql.to_owned())?
                    .into_iter()
                    .flatten()
                    .flatten(),
            );
        }
        Ok(cells.join(" "))
    }

    /// Runs the trial, and returns its differences as `kind:table.column`.
    pub fn differences(&self, shop: &Shop) -> Result<String> {
        let run = try_on(shop, &self.url, &["-o", "json"])?;
        let report: Value = serde_json::from_str(&run.stdout).context(run.stderr.clone())?;
        let found = report["differences"].as_array().context("no differences")?;
        run.expect(i32::from(!found.is_empty()), &[])?;
        let names = found.iter().map(|difference| {
            let [kind, table, column] =
                ["kind", "table", "column"].map(|key| difference[key].as_str().unwrap_or_default());
            let name = format!("{kind}:{table}.{column}");
            name.trim_end_matches(['.', ':']).to_owned()
        });
        Ok(names.collect::<Vec<_>>().join(" "))
    }
}

fn try_on(shop: &Shop, url: &str, flags: &[&str]) -> Result<Finished> {
    let mut command = command("billingctl source check --try-on-copy env:COPY_URL")?;
    command.args(flags).current_dir(&shop.folder);
    run(command.env("DATABASE_URL", &shop.url).env("COPY_URL", url))
}

fn write_on_paid(shop: &Shop, statements: &[&str]) -> Result<()> {
    shop.write_queries(&format!("{QUERIES}on_paid = {statements:?}"))
}

async fn a_trial_names_what_on_paid_leaves_out(shop: Shop) -> Result<()> {
    let copy = ShopCopy::with(&shop, SCHEMA).await?;
    write_on_paid(&shop, &[UPDATE, INSERT])?;
    let shown = [
        "invoice \"4\", 50.50 EUR from customer ben, and rolled back",
        "`paid` is invoice \"3\"",
        "pi_billingdTrialNotAPayment",
        "no difference from 3 paid invoices",
    ];
    shop.source(&["check", "--try-on-copy", &copy.url])?
        .expect(0, &shown)?;

    let only_status = "UPDATE invoices SET status = 'paid' WHERE id = :id";
    let insert = |old, new| INSERT.replace(old, new);
    for (statements, differences) in [
        (
            vec![only_status],
            "amount:invoices.received amount:invoices.balance missing_rows:payments \
            column:invoices.closed_on",
        ),
        (
            vec![&UPDATE.replace("'paid'", "'open'"), INSERT],
            "still_owed status:invoices.status",
        ),
        (
            vec![&UPDATE.replace("'paid'", "'closed'"), INSERT],
            "status status:invoices.status",
        ),
        (
            vec![UPDATE, &insert("1200,", "").replace("account,", "")],
            "column:payments.account",
        ),
        (vec![UPDATE, &insert("1200", "NULL")], ""),
        (
            vec![UPDATE, &insert("'done'", "'ok'")],
            "status:payments.state",
        ),
        (
            vec![UPDATE, &insert(":amount", ":amount * 100")],
            "amount:payments.amount",
        ),
        (
            vec![UPDATE, INSERT, &insert("99", "98")],
            "booked_twice:payments.amount",
        ),
        (vec![UPDATE, &insert("99", "1")], "refused"),
    ] {
        write_on_paid(&shop, &statements)?;
        assert_eq!(copy.differences(&shop)?, differences, "{statements:?}");
    }

    let state = "SELECT concat(count(*)) FROM payments;
        SELECT status FROM invoices WHERE id = 4";
    assert_eq!(copy.sql(state).await?, "4 open");
    assert_eq!(shop.sql(state).await?, "4 open");
    assert!(copy.sql("SELECT * FROM billingd_results").await.is_err());
    Ok(())
}

async fn a_trial_sees_a_trigger_book_the_payment_again(shop: Shop) -> Result<()> {
    let copy = ShopCopy::with(&shop, SCHEMA).await?;
    let body = "BEGIN UPDATE invoices SET received = received + NEW.amount \
        WHERE id = NEW.invoice_id; INSERT INTO history VALUES ('by trigger');";
    let trigger = "TRIGGER book AFTER INSERT ON payments";
    copy.sql(&if shop.postgres.is_some() {
        // Only a commit would run this trigger.
        format!(
            "CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS $$ {body} RETURN NEW; END $$;
            CREATE CONSTRAINT {trigger} INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION book()"
        )
    } else {
        format!("CREATE {trigger} FOR EACH ROW {body} END")
    })
    .await?;
    write_on_paid(&shop, &[UPDATE, INSERT])?;
    assert_eq!(copy.differences(&shop)?, "booked_twice:invoices.received");
    try_on(&shop, &copy.url, &[])?.expect(1, &["history:", "by trigger", "booked twice"])?;

    let update = UPDATE.replace("received = received + :amount,", "");
    write_on_paid(&shop, &[&update, INSERT])?;
    assert_eq!(copy.differences(&shop)?, "");
    assert_eq!(copy.sql("SELECT entry FROM history").await?, "");
    Ok(())
}

async fn a_trial_refuses_the_files_own_database(shop: Shop) -> Result<()> {
    shop.sql(SCHEMA).await?;
    write_on_paid(&shop, &[UPDATE, INSERT])?;
    let mut addresses = vec![shop.url.clone()];
    if let Some(postgres) = &shop.postgres {
        addresses.push(postgres.url("billing_worker"));
        addresses.push(format!("{}&schema=other", shop.url));
    } else if let Some(mariadb) = &shop.mariadb {
        shop.admin("GRANT ALL ON shop.* TO billing_worker").await?;
        addresses.push(mariadb.url("billing_worker:hunter2"));
        addresses.push(shop.url.replace("/socket", "/./socket"));
    } else {
        std::os::unix::fs::symlink(&shop.url, shop.path("soft.db"))?;
        std::fs::hard_link(&shop.url, shop.path("hard.db"))?;
        addresses.extend(["soft.db", "sqlite:hard.db", "./shop.db"].map(str::to_owned));
    }
    for address in addresses {
        try_on(&shop, &address, &[])?.expect(2, &["the file's own database"])?;
    }
    let with_password = "--try-on-copy=postgres://ada:hunter2@/shop?host=/nowhere";
    let refused = shop.source(&["check", with_password])?;
    assert!(!refused.stderr.contains("hunter2"), "{}", refused.stderr);
    refused.expect(2, &["env:COPY_URL"]).map(drop)
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn a_trial_stays_out_of_mysql_tables_that_it_cannot_roll_back_or_must_not_touch() -> Result<()>
{
    let Some(shop) = Shop::mariadb().await? else {
        return Ok(());
    };
    let copy = ShopCopy::with(&shop, SCHEMA).await?;
    let qualified = INSERT.replace("payments", "`shop`.payments");
    write_on_paid(&shop, &[UPDATE, &qualified])?;
    try_on(&shop, &copy.url, &[])?.expect(2, &["names tables of \"shop\""])?;

    write_on_paid(&shop, &[UPDATE, INSERT])?;
    copy.sql("ALTER TABLE payments ENGINE = MyISAM").await?;
    try_on(&shop, &copy.url, &[])?.expect(2, &["has no transactions"])?;
    assert_eq!(copy.sql("SELECT count(*) FROM payments").await?, "4");
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn a_trial_refuses_a_copy_with_a_foreign_table() -> Result<()> {
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    let copy = ShopCopy::with(&shop, SCHEMA).await?;
    write_on_paid(&shop, &[UPDATE, INSERT])?;
    copy.sql(
        "CREATE FOREIGN DATA WRAPPER stub;
        CREATE SERVER books FOREIGN DATA WRAPPER stub;
        CREATE FOREIGN TABLE postings (id integer) SERVER books",
    )
    .await?;
    try_on(&shop, &copy.url, &[])?.expect(2, &["another database through [\"postings\"]"])?;
    Ok(())
}

#[tokio::test]
async fn a_trial_compares_with_no_row_that_billingd_has_booked() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.sql(SCHEMA).await?;
    write_on_paid(
        &shop,
        &["UPDATE invoices SET status = 'paid' WHERE id = :id"],
    )?;
    Billing::start(&shop).await?.charge_all(0, &[]).await?;
    std::fs::copy(&shop.url, shop.path("shop.db.copy"))?;
    try_on(&shop, "shop.db.copy", &[])?.expect(2, &["no due row"])?;

    let copy = Database::open(&format!("{}.copy", shop.url))?;
    let open = "INSERT INTO invoices VALUES (7, 'cy', 'open', 90, 0, 90, NULL, NULL)";
    copy.query(open, &[]).await?;
    let words = ["`paid` is invoice \"3\"", "4 differences from 3 paid"];
    try_on(&shop, "shop.db.copy", &[])?.expect(1, &words)?;
    Ok(())
}

#[tokio::test]
async fn a_trial_finds_a_missing_counter_entry_in_a_large_journal() -> Result<()> {
    let shop = Shop::sqlite()?;
    let journal = "
        DROP TABLE payments;
        CREATE TABLE journal (id integer PRIMARY KEY, invoice_id integer, account text, amount real);
        WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 30000)
            INSERT INTO journal SELECT NULL, NULL, 'other', 0 FROM n;
        INSERT INTO journal SELECT NULL, id, 'debtors', total FROM invoices
            UNION ALL SELECT NULL, id, 'sales', -total FROM invoices
            UNION ALL SELECT NULL, id, 'debtors', -total FROM invoices WHERE status = 'paid'
            UNION ALL SELECT NULL, id, 'bank', total FROM invoices WHERE status = 'paid'";
    let copy = ShopCopy::with(&shop, &format!("{SCHEMA};\n{journal}")).await?;
    let bank = "INSERT INTO journal VALUES (NULL, :id, 'bank', :amount)";
    let debtors = "INSERT INTO journal VALUES (NULL, :id, 'debtors', -:amount)";
    let from_bank = bank.replace(":amount", "-:amount");
    let to_debtors = debtors.replace("-:amount", ":amount");
    for (statements, differences) in [
        (&[UPDATE][..], "missing_rows:journal"),
        (&[UPDATE, bank], "amount:journal.amount"),
        (&[UPDATE, &from_bank, &to_debtors], "amount:journal.amount"),
        (&[UPDATE, bank, debtors], ""),
    ] {
        write_on_paid(&shop, statements)?;
        assert_eq!(copy.differences(&shop)?, differences, "{statements:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_trial_sees_a_deferred_key_of_sqlite_fail() -> Result<()> {
    let shop = Shop::sqlite()?;
    let key = "REFERENCES invoices DEFERRABLE INITIALLY DEFERRED";
    let schema = SCHEMA.replace("invoice_id integer", &format!("invoice_id integer {key}"));
    let copy = ShopCopy::with(&shop, &schema).await?;
    write_on_paid(&shop, &[UPDATE, &INSERT.replace(":id", "77")])?;
    assert_eq!(copy.differences(&shop)?, "refused");
    Ok(())
}

#[tokio::test]
async fn a_trial_refuses_a_version_1_file() -> Result<()> {
    let shop = Shop::sqlite()?.with_invoices(1).await?;
    let copy = ShopCopy::empty(&shop).await?;
    try_on(&shop, &copy.url, &[])?.expect(2, &["version 1 file has no on_paid"])?;
    Ok(())
}
