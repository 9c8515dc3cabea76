//! The database is restored, read-only or migrated, or the ledger has a rehearsal. The customer
//! still pays what is owed, once, and no unpaid row is called paid.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use billing_testkit::harness::steps::{one_node, repository_path};
use billing_testkit::harness::{
    Output, Process, Provider, Signal, TIMEOUT, binary, free_ports, run, wait_until,
};

use super::shop::{Billing, Shop, on_all_databases, on_both_databases};
use crate::common::certificate;

on_both_databases!(
    #[ignore = "long"]
    columns_survive_a_restore,
    #[ignore = "long"]
    ignored_columns_hold_a_row_until_the_user_decides,
);
on_all_databases!(
    #[ignore = "long"]
    queries_survive_a_restore,
    an_id_of_two_rows_and_an_update_that_misses_book_nothing,
    #[ignore = "long"]
    a_migration_stops_the_charges_and_shows_in_the_probes,
);

const STATUSES: &str = "SELECT status FROM invoices ORDER BY id";
const RECONCILE: &str = "reconcile --since yesterday --source billing.toml --wait 0s";
const COLUMNS: &str = r#"version = 1
    table = "invoices"
    amounts = "minor"
    currency = "EUR"
    database.url_env = "DATABASE_URL"
    columns = { id = "id", customer = "customer", amount = "cents", status = "status", due = "due", payment_method = "card" }
    status = { open = ["open"], paid = "paid", failed = "failed" }
    results = { reference = "reference", paid_at = "paid_at", fence = "fence" }"#;
const QUERIES: &str = r#"version = 2
    amounts = "minor"
    database.url_env = "DATABASE_URL"
    owed = """SELECT id, customer, cents AS amount, 'EUR' AS currency, due, card AS payment_method
        FROM invoices WHERE status = 'open'"""
    on_paid = "UPDATE invoices SET status = 'paid', reference = :reference WHERE id = :id"
    on_failed = "UPDATE invoices SET status = 'failed' WHERE id = :id""#;

/// Creates the table with one invoice of 10.00 EUR for each `(id, 'customer')`.
async fn open_shop(shop: &Shop, config: &str, rows: &str) -> Result<()> {
    shop.write_config(config)?;
    shop.sql(
        "CREATE TABLE invoices (id integer PRIMARY KEY, customer varchar(20),
            cents integer DEFAULT 1000, status varchar(10) DEFAULT 'open',
            due date DEFAULT '2020-01-31', card varchar(60) DEFAULT 'pm_card_visa',
            reference varchar(60), paid_at date, fence bigint,
            CHECK (cents <> 13 OR status = 'open'))",
    )
    .await?;
    add(shop, rows).await
}

async fn add(shop: &Shop, rows: &str) -> Result<()> {
    let insert = format!("INSERT INTO invoices (id, customer) VALUES {rows}");
    shop.sql(&insert).await.map(drop)
}

async fn columns_survive_a_restore(shop: Shop) -> Result<()> {
    check_restore(&shop, COLUMNS, "").await
}

async fn queries_survive_a_restore(shop: Shop) -> Result<()> {
    let forget = "DELETE FROM billingd_results WHERE invoice_id <> '1';
        DELETE FROM billingd_events WHERE invoice_id <> '1'";
    check_restore(&shop, QUERIES, forget).await
}

/// `forget`: restores billingd's own tables.
async fn check_restore(shop: &Shop, config: &str, forget: &str) -> Result<()> {
    open_shop(shop, config, "(1, 'ana')").await?;
    let billing = Billing::start(shop).await?;
    billing.charge_all(0, &[]).await?;
    add(shop, "(2, 'ben'), (3, 'cleo'), (4, 'dan'), (5, 'eve')").await?;
    shop.sql("UPDATE invoices SET due = NULL WHERE id = 5")
        .await?;
    billing.charge_all(0, &[]).await?;
    billing
        .run(
            RECONCILE,
            0,
            &["0 differing in the database", "not whether `owed`"],
        )
        .await?;

    // Rows 2 and 5 lose their results. Id 3 goes to the next month's invoice, and the application
    // creates row 4 again as row 34.
    shop.sql(forget).await?;
    shop.sql(
        "UPDATE invoices SET status = 'open', reference = NULL, fence = NULL WHERE id > 1;
        UPDATE invoices SET due = '2020-02-29' WHERE id = 3;
        UPDATE invoices SET id = 34 WHERE id = 4",
    )
    .await?;
    add(shop, "(35, 'fay')").await?;
    let differences = [
        "2  paid as an invoice of 10.00 EUR from customer ben, but the row is open",
        "3  it is due at 2020-02-2",
        "4  paid as an invoice of 10.00 EUR from customer dan, but the database has no such row",
        "4 differing in the database",
    ];
    billing.run(RECONCILE, 1, &differences).await?;
    let reports = [
        "row \"3\": it is due at",
        "row \"34\": cancelled, because it may repeat a paid invoice that the database has lost: 4",
        "row \"5\": the database lacks its payment",
    ];
    billing.charge_all(1, &reports).await?;
    assert_eq!(
        billing.charges().await?,
        "1:1000 2:1000 3:1000 35:1000 4:1000 5:1000"
    );
    assert_eq!(shop.sql(STATUSES).await?, "paid paid open open open paid");

    // A new state file reads all payments again, and still proves nothing about row 5.
    let flags = "--source billing.toml --yes --until-empty --source-state other.state";
    billing.run(flags, 1, &reports).await?;
    assert_eq!(shop.sql(STATUSES).await?, "paid paid open open open paid");

    // The operator knows that row 5 is the old invoice, and that row 34 is a new one.
    shop.sql("DELETE FROM invoices WHERE id = 3").await?;
    billing.operator("invoice requeue 34 --reason new").await?;
    billing.operator("invoice answer 4 --archived").await?;
    let mut worker = billing.worker("--source billing.toml --until-empty --trust-row-ids")?;
    worker.expect_exit(0, &["charged=1 "]).await?;
    assert_eq!(shop.sql(STATUSES).await?, "paid paid paid paid paid");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_reopened_failure_is_reported() -> Result<()> {
    for config in [COLUMNS, QUERIES] {
        let shop = &Shop::sqlite()?;
        open_shop(shop, config, "(1, 'ana')").await?;
        shop.sql("UPDATE invoices SET card = 'pm_card_chargeDeclinedExpiredCard'")
            .await?;
        let billing = Billing::start(shop).await?;
        billing.charge_all(0, &["declined=1"]).await?;
        assert_eq!(shop.sql(STATUSES).await?, "failed");
        shop.sql("UPDATE invoices SET status = 'open', card = 'pm_card_visa'")
            .await?;
        billing
            .charge_all(1, &["row \"1\": it is open again", "invoice retry"])
            .await?;
        assert_eq!(shop.sql(STATUSES).await?, "open");
        billing.operator("invoice retry 1").await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        assert_eq!(shop.sql(STATUSES).await?, "paid");
    }
    Ok(())
}

async fn ignored_columns_hold_a_row_until_the_user_decides(shop: Shop) -> Result<()> {
    open_shop(
        &shop,
        COLUMNS,
        "(1, 'a'), (2, 'b'), (3, 'c'), (4, 'd'), (5, 'e')",
    )
    .await?;
    shop.sql(
        "ALTER TABLE invoices ADD COLUMN deleted_at date;
        ALTER TABLE invoices ADD COLUMN amount_paid integer DEFAULT 0;
        ALTER TABLE invoices ADD COLUMN balance integer DEFAULT 1000;
        UPDATE invoices SET deleted_at = '2020-02-01' WHERE id = 2;
        UPDATE invoices SET amount_paid = 1 WHERE id = 3;
        UPDATE invoices SET balance = 999 WHERE id = 4",
    )
    .await?;
    let held = [
        "row \"2\": deleted_at is",
        "row \"3\": amount_paid is",
        "row \"4\": balance is",
    ];
    let check = shop.check(1, &held)?;
    assert!(
        check.starts_with("2 due, 20.00 EUR; 3 held rows"),
        "{check}"
    );
    let billing = Billing::start(&shop).await?;
    billing.submit_only(&held).await?;
    shop.sql("UPDATE invoices SET amount_paid = 400 WHERE id = 5")
        .await?;
    billing
        .charge_all(1, &["row \"5\": amount_paid is"])
        .await?;
    assert_eq!(billing.charges().await?, "1:1000");
    shop.edit_mapping("version = 1", "version = 1\nignore = ['balance']")?;
    billing.charge_all(1, &[]).await?;
    assert_eq!(billing.charges().await?, "1:1000 4:1000");
    Ok(())
}

#[tokio::test]
async fn a_live_worker_books_no_test_payment() -> Result<()> {
    let shop = &Shop::sqlite()?;
    open_shop(shop, COLUMNS, "(1, 'ana'), (2, 'ben')").await?;
    shop.sql("UPDATE invoices SET card = 'pm_card_chargeDeclinedExpiredCard' WHERE id = 2")
        .await?;
    let billing = Billing::start(shop).await?;
    billing.charge_all(0, &["charged=1 declined=1"]).await?;
    shop.sql("UPDATE invoices SET status = 'open', reference = NULL, fence = NULL")
        .await?;

    let [cert, key] = certificate("127.0.0.1")?;
    shop.write("live.crt", &format!("{cert}{key}"))?;
    let pem = shop.path("live.crt").display().to_string();
    let flags = ["--live", "--tls-cert", &pem, "--tls-key", &pem];
    let live = Provider::start(&shop.path("live"), &flags).await?;
    shop.write("live.key", "sk_live_invented")?;
    let mut worker = billing.worker(&format!(
        "--source billing.toml --yes --until-empty --live --provider-key-file live.key --provider-ca live.crt --provider-url https://{}",
        live.address()
    ))?;
    let reports = [
        "row \"1\": the ledger has its outcome from test mode",
        "row \"2\": the ledger",
    ];
    worker.expect_exit(1, &reports).await?;
    assert_eq!(shop.sql(STATUSES).await?, "open open");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn columns_allow_an_application_to_remove_paid_rows() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, COLUMNS, "(1, 'ana')").await?;
    let billing = Billing::start(&shop).await?;
    for id in 2..=4 {
        billing.charge_all(0, &["charged=1 "]).await?;
        shop.sql("DELETE FROM invoices WHERE status = 'paid'")
            .await?;
        let archive = format!("invoice answer {} --archived", id - 1);
        billing.operator(&archive).await?;
        add(&shop, &format!("({id}, 'ana')")).await?;
    }
    assert_eq!(billing.charges().await?, "1:1000 2:1000 3:1000");
    Ok(())
}

async fn an_id_of_two_rows_and_an_update_that_misses_book_nothing(shop: Shop) -> Result<()> {
    shop.sql(
        "CREATE TABLE invoices (id integer, tenant integer, status varchar(10));
        CREATE TABLE payments (id integer);
        INSERT INTO invoices VALUES (1, 1, 'open'), (1, 2, 'open'), (2, 1, 'open')",
    )
    .await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = """SELECT id, 'ana' AS customer, 500 AS amount, 'EUR' AS currency FROM invoices
            WHERE status = 'open' AND tenant = 1"""
        on_paid = ["UPDATE invoices SET status = 'paid' WHERE status = 'sent'",
            "INSERT INTO payments VALUES (:id)"]"#,
    )?;
    shop.check(2, &["add a condition with :id"])?;
    shop.edit_mapping("'sent'", "'sent' AND id = :id")?;
    let lock = "lock = 'SELECT 1 FROM invoices WHERE id = :id AND tenant = 1'";
    shop.edit_mapping("version = 2", &format!("version = 2\n{lock}"))?;
    let billing = Billing::start(&shop).await?;
    let reports = [
        "row \"1\": its table has several rows",
        "on_paid has found no row",
    ];
    billing.charge_all(1, &reports).await?;
    assert_eq!(billing.charges().await?, "2:500");
    assert_eq!(shop.sql("SELECT 'booked' FROM payments").await?, "");
    Ok(())
}

async fn wait_for_page(address: &str, path: &str, words: &str) -> Result<()> {
    let url = format!("http://{address}{path}");
    wait_until(words, TIMEOUT, async || {
        Ok(billing_testkit::http::get(&url).await?.body.contains(words))
    })
    .await
}

async fn a_migration_stops_the_charges_and_shows_in_the_probes(shop: Shop) -> Result<()> {
    open_shop(&shop, QUERIES, "(1, 'ana')").await?;
    let billing = Billing::start(&shop).await?;
    let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let mut worker = billing.worker(&format!(
        "--source billing.toml --yes --http-listen {address}"
    ))?;
    shop.wait_for_row("status = 'paid'").await?;

    // Only on_paid needs this column.
    shop.sql("ALTER TABLE invoices RENAME COLUMN reference TO payment")
        .await?;
    wait_for_page(&address, "/readyz", "cannot submit the due rows").await?;
    wait_for_page(&address, "/metrics", "billingd_worker_source_up 0").await?;
    worker.wait_for_words("on_paid: ").await?;
    add(&shop, "(2, 'ben')").await?;
    billing
        .cluster
        .submit([billing_testkit::harness::invoice("2", "ben", 1_000)])
        .await?;
    worker
        .wait_for_words("the charge waits for the database")
        .await?;
    assert_eq!(billing.charges().await?, "1:1000");

    shop.sql("ALTER TABLE invoices RENAME COLUMN payment TO reference")
        .await?;
    shop.wait_for_row("id = 2 AND status = 'paid'").await?;
    wait_for_page(&address, "/metrics", "billingd_worker_source_up 1").await?;
    worker.signal(Signal::TERM)?;
    worker.expect_exit(0, &[]).await
}

#[tokio::test]
#[ignore = "long"]
async fn refused_payments_stop_the_charges() -> Result<()> {
    let shop = Shop::sqlite()?;
    let rows: Vec<_> = (1..=20).map(|id| format!("({id}, 'ana')")).collect();
    let config = QUERIES.replace("cents AS amount", "1000 AS amount");
    open_shop(&shop, &config, &rows.join(", ")).await?;
    shop.sql("UPDATE invoices SET cents = 13").await?;
    let billing = Billing::start(&shop).await?;
    let mut worker = billing.worker("--source billing.toml --yes")?;
    worker
        .wait_for_words("refused 20 payments in a row")
        .await?;
    billing.kill(worker).await?;

    add(&shop, "(21, 'ben')").await?;
    let mut worker = billing.worker("--source billing.toml")?;
    worker
        .wait_for_words("the charge waits for the database")
        .await?;
    assert_eq!(billing.provider.charged().await?, 20);
    shop.sql("UPDATE invoices SET cents = 1000").await?;
    // A row that the database refused just before may be written after row 21.
    wait_until("all rows are paid", TIMEOUT, async || {
        Ok(shop.count("status = 'paid'").await? == 21)
    })
    .await
}

#[tokio::test]
#[ignore = "long"]
async fn postgres_that_cannot_take_the_result_gets_no_charge() -> Result<()> {
    let Some(mut shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    open_shop(&shop, QUERIES, "(1, 'ana'), (2, 'ben')").await?;
    shop.admin("GRANT SELECT ON invoices TO billing_worker")
        .await?;
    shop.url = shop.url.replace("admin@", "billing_worker@");
    let billing = Billing::start(&shop).await?;
    shop.check(0, &["2 due, 20.00 EUR", "would charge nothing"])?;
    billing.charge_all(2, &["permission denied"]).await?;
    shop.admin("GRANT UPDATE ON invoices TO billing_worker")
        .await?;
    billing
        .charge_all(2, &["CREATE TABLE IF NOT EXISTS"])
        .await?;
    shop.admin("GRANT CREATE ON SCHEMA public TO billing_worker")
        .await?;

    for config in [COLUMNS, QUERIES] {
        shop.write_config(config)?;
        shop.admin("ALTER ROLE billing_worker SET default_transaction_read_only = on")
            .await?;
        shop.check(0, &["2 due", "read-only"])?;
        billing.charge_all(2, &["read-only"]).await?;
        shop.admin(
            "ALTER ROLE billing_worker RESET ALL; ALTER TABLE invoices ENABLE ROW LEVEL SECURITY",
        )
        .await?;
        shop.check(2, &["row-level security"])?;
        shop.admin("CREATE POLICY reads ON invoices FOR SELECT USING (true)")
            .await?;
        billing.charge_all(2, &["row-level security"]).await?;
        shop.admin(
            "DROP POLICY reads ON invoices; ALTER TABLE invoices DISABLE ROW LEVEL SECURITY",
        )
        .await?;
    }
    assert_eq!(billing.charges().await?, "");

    shop.admin(
        "ALTER TABLE invoices ENABLE ROW LEVEL SECURITY;
        CREATE POLICY reads ON invoices FOR SELECT USING (true);
        CREATE POLICY writes ON invoices FOR UPDATE USING (id = 1)",
    )
    .await?;
    for config in [
        COLUMNS.to_owned(),
        format!("row_security = true\n{QUERIES}"),
    ] {
        shop.write_config(&config)?;
        billing
            .charge_all(1, &["row \"2\": row-level security"])
            .await?;
        billing.operator("invoice retry 2").await?;
    }
    assert_eq!(billing.charges().await?, "1:1000");
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn a_server_that_has_become_a_replica_gets_no_charge() -> Result<()> {
    let Some(shop) = Shop::mariadb().await? else {
        return Ok(());
    };
    open_shop(&shop, QUERIES, "(1, 'ana')").await?;
    let billing = Billing::start(&shop).await?;
    let mut worker = billing.worker("--source billing.toml --yes")?;
    shop.wait_for_row("status = 'paid'").await?;
    shop.admin("SET GLOBAL read_only = 1").await?;
    add(&shop, "(2, 'ben')").await?;
    worker.wait_for_words("is a replica").await?;
    shop.check(1, &["1 due", "is a replica"])?;
    assert_eq!(billing.charges().await?, "1:1000");
    Ok(())
}

#[tokio::test]
async fn a_read_only_file_gets_no_charge() -> Result<()> {
    use std::os::unix::{fs::PermissionsExt, process::CommandExt};
    const NOBODY: u32 = 65_534;
    let shop = Shop::sqlite()?;
    open_shop(&shop, COLUMNS, "(1, 'ana')").await?;
    let mut node = one_node(shop.path("cluster"));
    node.flags.push(format!("--worker-user={NOBODY}"));
    let billing = Billing::with_node(&shop, node, &[]).await?;
    let folder = shop.folder.path();
    let file = Path::new(&shop.url);
    // Another user may have no access to the folder of the build.
    let program = folder.join("billing-worker");
    run(Command::new("cp")
        .arg(binary("billing-worker")?)
        .arg(&program))?
    .expect(0, &[])?;
    let logs = tempfile::tempdir()?;
    for (file_mode, folder_mode) in [(0o666, 0o555), (0o444, 0o777)] {
        std::fs::set_permissions(file, PermissionsExt::from_mode(file_mode))?;
        std::fs::set_permissions(folder, PermissionsExt::from_mode(folder_mode))?;
        let mut command = Command::new(&program);
        command
            .args(["--source", "billing.toml", "--yes", "--endpoints"])
            .arg(billing.cluster.endpoint(1))
            .arg(format!(
                "--provider-url=http://{}",
                billing.provider.address()
            ))
            .current_dir(folder)
            .envs([
                ("DATABASE_URL", &*shop.url),
                ("BILLING_PROVIDER_KEY", "sk_test_x"),
            ]);
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        let log = Output::File(logs.path().join(file_mode.to_string()));
        let mut worker = Process::start("worker", command, &log)?;
        worker
            .expect_exit(2, &["or its folder is read-only"])
            .await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_files_of_the_last_release_keep_their_confirmation() -> Result<()> {
    let shop = Shop::sqlite()?;
    let released = repository_path("tests/released/27cb240");
    for name in ["shop.db", "billing.toml"] {
        std::fs::copy(released.join(name), shop.path(name))?;
    }
    // That release stored the database's absolute path, which this copy leaves out.
    let state = std::fs::read_to_string(released.join("billing.toml.state"))?;
    let database = shop.path("shop.db").canonicalize()?.display().to_string();
    shop.write("billing.toml.state", &state.replace("shop.db", &database))?;
    // The ledger is a new one, whose tokens begin again.
    shop.sql("UPDATE invoices SET billing_fence = 0, payment_method = 'pm_card_visa'")
        .await?;
    let billing = Billing::start(&shop).await?;
    let mut worker = billing.worker("--source billing.toml --until-empty")?;
    worker.expect_exit(0, &["charged=12 "]).await?;
    assert_eq!(shop.count("status = 'paid'").await?, 40);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_moved_database_needs_its_fingerprint_and_its_lost_rows_are_noticed() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, QUERIES, "(1, 'ana')").await?;
    let restored = shop.path("restored.db").display().to_string();
    shop.sql(&format!("VACUUM INTO '{restored}'")).await?;
    let insert = "INSERT INTO invoices (id, customer) VALUES (3, 'ben')";
    billing_source::Database::open(&restored)?
        .query(insert, &[])
        .await?;
    add(&shop, "(2, 'ben')").await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=2 "]).await?;
    let moved = format!("sqlite = '{restored}'\nname = 'invoices'");
    shop.edit_mapping("url_env = \"DATABASE_URL\"", &moved)?;
    let words = ["Add fingerprints", "a copy", "pg_upgrade", "`hostname:`"];
    billing.charge_all(1, &words).await?;

    let log = shop.read("worker.log")?;
    let (_, advice) = log.split_once("? Add ").context("advice")?;
    let line = advice.split_inclusive(']').next().context("a list")?;
    shop.edit_mapping("version = 2", &format!("version = 2\n{line}"))?;
    billing.charge_all(1, &["it may repeat a paid"]).await?;
    // The line does not confirm a copy of the file for other rows.
    shop.lose_state_file()?;
    shop.edit_mapping("status = 'open'", "status = 'open' AND id > 3")?;
    billing.charge_all(1, &["Set `name`"]).await?;
    assert_eq!(billing.provider.charged().await?, 2);
    Ok(())
}

/// The role's search path stands for all facts that tell apart two databases at one address.
#[tokio::test]
#[ignore = "needs a database server"]
async fn a_worker_with_its_state_file_takes_no_copy_for_an_edit() -> Result<()> {
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(());
    };
    open_shop(&shop, QUERIES, "(1, 'ana')").await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    add(&shop, "(2, 'ben')").await?;
    shop.admin(
        "CREATE SCHEMA staging;
        CREATE TABLE staging.invoices AS TABLE invoices;
        UPDATE invoices SET status = 'void' WHERE id = 2;
        ALTER ROLE CURRENT_USER SET search_path = staging",
    )
    .await?;
    billing.charge_all(1, &["Add fingerprints"]).await?;

    // The original still has the name, also after an edit.
    shop.admin("ALTER ROLE CURRENT_USER RESET search_path")
        .await?;
    shop.edit_mapping("status = 'open'", "status = 'open' AND id > 0")?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.charges().await?, "1:1000");
    Ok(())
}

#[tokio::test]
async fn a_commit_that_sqlite_refuses_stops_no_other_row() -> Result<()> {
    let shop = Shop::sqlite()?;
    let config = QUERIES.replace(
        "on_paid = \"UPDATE invoices SET status = 'paid',",
        "on_paid = \"UPDATE invoices SET status = 'paid', account = id,",
    );
    open_shop(&shop, &config, "(1, 'ana'), (2, 'ben')").await?;
    shop.sql(
        "CREATE TABLE accounts (id integer PRIMARY KEY);
        INSERT INTO accounts VALUES (2);
        ALTER TABLE invoices ADD COLUMN account REFERENCES accounts DEFERRABLE INITIALLY DEFERRED",
    )
    .await?;
    let billing = Billing::start(&shop).await?;
    billing
        .charge_all(1, &["row \"1\": cannot write", "FOREIGN KEY"])
        .await?;
    assert_eq!(shop.sql(STATUSES).await?, "open paid");
    Ok(())
}

#[test]
fn a_wrong_file_is_refused_without_reading_it_whole() -> Result<()> {
    let check = Shop::sqlite()?.source(&["check", "/dev/zero"])?;
    check.expect(2, &["has more than"]).map(drop)
}
