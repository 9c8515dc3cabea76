//! The customer, the shop and the bank change what is owed while billingd works on it. The
//! provider's books and the shop's journal show the result.

use anyhow::{Context, Result};
use billing_client::v1::act_request::Action;
use billing_client::v1::{self, EntryKind, InvoiceStatus};
use billing_client::{AcquireOptions, Failure, LeaseGuard, Rejection};
use billing_testkit::harness::steps::{back_up, one_node, restore};
use billing_testkit::harness::{Cluster, Signal, TIMEOUT, invoice, wait_until};

use super::shop::{Billing, Shop, on_all_databases};

on_all_databases!(
    #[ignore = "long"]
    each_payment_and_dispute_is_booked_with_its_own_amount_and_date
);

const SCHEMA: &str = "
    CREATE TABLE invoices (id integer PRIMARY KEY, cents integer DEFAULT 8000,
        status varchar(9) DEFAULT 'open', card varchar(60) DEFAULT 'pm_card_visa',
        reference varchar(60), paid_at date, fence bigint, customer varchar(9) DEFAULT 'ana');
    CREATE TABLE journal (id integer, cents integer, reference varchar(60), at timestamp NULL)";
const QUERIES: &str = r#"amounts = "minor"
    owed = """SELECT id, customer, cents AS amount, 'EUR' AS currency, card AS payment_method
        FROM invoices WHERE status = 'open' AND cents > 0"""
    state = "SELECT CASE cents WHEN 0 THEN 'paid' ELSE status END AS state FROM invoices WHERE id = :id"
    payments = "SELECT reference FROM journal WHERE id = :id"
    on_paid = ["UPDATE invoices SET cents = cents - :amount WHERE id = :id",
        "INSERT INTO journal VALUES (:id, :amount, :reference, :paid_at)"]
    on_returned = ["UPDATE invoices SET cents = cents + :amount WHERE id = :id",
        "INSERT INTO journal VALUES (:id, 0 - :amount, :reference, NULL)"]"#;
pub(super) const COLUMNS: &str = r#"version = 1
    table = "invoices"
    amounts = "minor"
    currency = "EUR"
    database.url_env = "DATABASE_URL"
    columns = { id = "id", customer = "customer", amount = "cents", status = "status", payment_method = "card" }
    status = { open = ["open"], paid = "paid", failed = "failed" }
    results = { reference = "reference", paid_at = "paid_at", fence = "fence" }"#;
pub(super) const DECLINED: &str = "pm_card_chargeDeclined";
const CHALLENGED: &str = "pm_card_authenticationRequired";
const DEBIT: &str = "pm_usBankAccount_processing";
pub(super) const JOURNAL: &str = "SELECT concat(id, ':', cents) FROM journal ORDER BY id, cents";
/// 15 January 2021, noon.
const LONG_AGO_S: i64 = 1_610_712_000;

/// Creates the invoices 1, 2 and so on, each of 80.00 EUR, with these payment methods.
pub async fn open_shop(shop: &Shop, cards: &[&str]) -> Result<()> {
    shop.admin(SCHEMA).await?;
    for (id, card) in (1..).zip(cards) {
        shop.sql(&format!(
            "INSERT INTO invoices (id, card) VALUES ({id}, '{card}')"
        ))
        .await?;
    }
    shop.write_queries(QUERIES)
}

impl Billing<'_> {
    async fn balance(&self, id: &str) -> Result<v1::InvoiceBalance> {
        Ok(self.cluster.client.get_balance(id, false).await?)
    }

    /// The status of each invoice, and after a plus sign what must be refunded.
    pub(super) async fn statuses(&self, ids: &str) -> Result<String> {
        let mut words = Vec::new();
        for id in ids.split(' ') {
            let found = self.balance(id).await?;
            let status = found.invoice.context("an invoice")?.status();
            words.push(match found.balance.context("a balance")?.to_refund_minor {
                0 => format!("{status:?}"),
                excess => format!("{status:?}+{excess}"),
            });
        }
        Ok(words.join(" "))
    }

    /// Records an entry as a webhook or an operator would. A dispute names the first payment.
    pub(super) async fn record(
        &self,
        id: &str,
        kind: EntryKind,
        entry: &str,
        cents: i64,
    ) -> Result<()> {
        let mut request = v1::RecordEntryRequest::new(id, entry, kind);
        request.amount_minor = cents;
        request.at.get_or_insert_default().seconds = LONG_AGO_S;
        if kind == EntryKind::Dispute {
            let invoice = self.cluster.client.get_invoice(id, false).await?;
            request.payment_id = invoice.charge_reference;
        }
        self.cluster.client.record_entry(request).await?;
        Ok(())
    }

    /// States the invoice's total and its other money, as a person does.
    pub(super) async fn state_total(&self, id: &str, total: i64, other: i64) -> Result<()> {
        let stated = Action::StateTotal(v1::StateTotalAction::new(id, total, other));
        self.cluster.client.act(v1::ActRequest::new(stated)).await?;
        Ok(())
    }

    /// The invoices that have a PaymentIntent which can still succeed.
    async fn payable(&self) -> Result<String> {
        let list = self
            .provider
            .call("GET /v1/payment_intents?limit=100", "")
            .await?;
        let mut ids: Vec<_> = list["data"]
            .as_array()
            .context("a list")?
            .iter()
            .filter(|intent| intent["status"] != "canceled" && intent["status"] != "succeeded")
            .filter_map(|intent| intent["metadata"]["invoice_id"].as_str())
            .collect();
        ids.sort_unstable();
        Ok(ids.join(" "))
    }

    /// Submits and leases an invoice as another program. Call it while no worker runs: a worker
    /// could claim the invoice between the two steps.
    async fn lease_elsewhere(&self, id: &str) -> Result<LeaseGuard> {
        self.cluster.submit([invoice(id, "ana", 500)]).await?;
        let client = &self.cluster.client;
        let options = AcquireOptions::default();
        Ok(client.acquire(id, "application", options).await?)
    }

    /// Begins a live attempt of another program, and gives up the lease.
    async fn begin_elsewhere(&self, lease: LeaseGuard) -> Result<()> {
        let client = &self.cluster.client;
        let id = lease.invoice_id();
        let terms = v1::ChargeTerms {
            provider: "stripe".to_owned(),
            account: "other".to_owned(),
            live: true,
            fingerprint: vec![1; 32],
            valid_for_ms: 3_600_000,
            in_flight_max_ms: 60_000,
            can_look_up: true,
            sticky: false,
        };
        client.begin_charge(id, lease.token(), Some(terms)).await?;
        lease.release().await?;
        Ok(())
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_hidden_row_is_not_payable_unless_on_failed_has_hidden_it() -> Result<()> {
    for (state, statuses) in [
        ("state = ", "Failed Pending"),
        ("# state = ", "Failed Cancelled"),
    ] {
        let shop = Shop::sqlite()?;
        open_shop(&shop, &[CHALLENGED, DECLINED]).await?;
        let hide = "UPDATE invoices SET fence = 1 WHERE id =";
        shop.edit_mapping("AND cents > 0", "AND fence IS NULL")?;
        shop.edit_mapping("state = ", &format!("on_failed = '{hide} :id'\n{state}"))?;
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["declined=2"]).await?;
        shop.sql(&format!("{hide} 2")).await?;
        billing.charge_all(0, &[]).await?;
        assert_eq!(billing.statuses("1 2").await?, statuses);
        assert_eq!(billing.payable().await?, "1");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_operator_answers_for_a_table_that_lists_no_payments() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED]).await?;
    shop.edit_mapping("payments = ", "# payments = ")?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["declined=1"]).await?;
    billing
        .record("1", EntryKind::Payment, "pi_part", 3000)
        .await?;
    billing.charge_all(1, &["may or may not count"]).await?;
    assert_eq!(billing.statuses("1").await?, "Review");
    shop.sql(
        "UPDATE invoices SET cents = 5000, card = 'pm_card_visa';
        INSERT INTO journal VALUES (1, 3000, 'pi_part', NULL)",
    )
    .await?;
    let mistyped = ["source", "counted", "1", "--reference", "pi_other"];
    let refused = billing.cluster.billingctl(&mistyped).await?;
    assert!(refused.stderr.contains("which the REVIEW asks about"));
    billing
        .operator("source counted 1 --reference pi_part")
        .await?;
    billing.charge_all(0, &[]).await?;
    // The wait after the decline goes on.
    assert_eq!(billing.statuses("1").await?, "Pending");
    billing.operator("invoice retry 1").await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    assert_eq!(billing.charges().await?, "1:5000");
    assert_eq!(shop.sql(JOURNAL).await?, "1:3000 1:5000");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_dispute_that_the_operator_has_booked_as_advised_is_not_booked_again() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["declined=1"]).await?;
    billing
        .record("1", EntryKind::Payment, "pi_part", 3000)
        .await?;
    billing
        .record("1", EntryKind::Dispute, "du_1", 1000)
        .await?;
    billing.charge_all(0, &["open question: 1"]).await?;
    shop.sql(
        "UPDATE invoices SET cents = 6000, card = 'pm_card_visa';
        INSERT INTO journal VALUES (1, 3000, 'pi_part', NULL), (1, -1000, 'du_1', NULL)",
    )
    .await?;
    billing.state_total("1", 8000, 0).await?;
    billing.operator("invoice retry 1").await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    assert_eq!(billing.charges().await?, "1:6000");
    assert_eq!(shop.sql(JOURNAL).await?, "1:-1000 1:3000 1:6000");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_booked_transfer_that_is_corrected_or_undone_leaves_its_rest_due() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED, DECLINED]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["declined=2"]).await?;
    for id in ["1", "2"] {
        billing.record(id, EntryKind::Transfer, "wire", 0).await?;
    }
    billing.charge_all(0, &[]).await?;
    assert_eq!(shop.sql(JOURNAL).await?, "1:8000 2:8000");

    let mut correction = v1::CorrectAction::new("1", "wire");
    correction.amount_minor = 3000;
    let journal = billing.balance("2").await?.journal.context("a journal")?;
    let undo = v1::UndoAction::new("2", &journal.undoable[0], "");
    for action in [Action::Correct(correction), Action::Undo(undo)] {
        let request = v1::ActRequest::new(action);
        billing.cluster.client.act(request).await?;
    }
    billing.charge_all(1, &["open question: 2"]).await?;
    assert_eq!(shop.sql(JOURNAL).await?, "1:8000 2:-8000 2:8000");

    shop.sql(
        "UPDATE invoices SET card = 'pm_card_visa';
        UPDATE invoices SET cents = 5000 WHERE id = 1",
    )
    .await?;
    for id in ["1", "2"] {
        billing.state_total(id, 8000, 0).await?;
        billing.operator(&format!("invoice retry {id}")).await?;
    }
    billing.charge_all(0, &["charged=2 "]).await?;
    assert_eq!(billing.charges().await?, "1:5000 2:8000");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn reconcile_says_to_book_a_returned_payment_that_counts_again() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["declined=1"]).await?;
    billing.record("1", EntryKind::Transfer, "wire", 0).await?;
    billing.charge_all(0, &[]).await?;
    billing
        .operator("charge strike 1 --reference wire --evidence slip")
        .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(shop.sql(JOURNAL).await?, "1:-8000 1:8000");

    let journal = billing.balance("1").await?.journal.context("a journal")?;
    let undo = Action::Undo(v1::UndoAction::new("1", &journal.undoable[0], ""));
    billing
        .cluster
        .client
        .act(v1::ActRequest::new(undo))
        .await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    let compare = "reconcile --since 1d --wait 0s --source billing.toml";
    billing
        .run(
            compare,
            1,
            &["book the payment in the application under its reference"],
        )
        .await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_booked_debit_that_fails_is_taken_out_of_the_table() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DEBIT]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["pending=1"]).await?;
    let debit = billing.balance("1").await?.provider_object;
    billing
        .operator(&format!(
            "charge resolve 1 --charged {debit} --evidence seen"
        ))
        .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(shop.sql(JOURNAL).await?, "1:8000");

    let end = format!("POST /_config/end_debit/{debit}");
    billing.provider.call(&end, "outcome=failure").await?;
    billing
        .run("reconcile --since 1d --fix", 0, &["has failed"])
        .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(shop.sql(JOURNAL).await?, "1:-8000 1:8000");
    assert_eq!(billing.statuses("1").await?, "Failed");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn reconcile_takes_no_payment_after_our_charge_for_a_deposit() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &["pm_card_visa"]).await?;
    let billing = Billing::start(&shop).await?;
    let mut bill = invoice("1", "ana", 8000);
    bill.currency = "EUR".to_owned();
    billing.cluster.submit([bill]).await?;
    billing.run("--until-empty", 0, &["charged=1 "]).await?;
    let form = "amount=8000&currency=eur&payment_method=pm_card_visa&confirm=true\
        &metadata[invoice_id]=1";
    let paid = billing.provider.call("POST /v1/payment_intents", form);
    let id = paid.await?["id"].as_str().context("an id")?.to_owned();
    shop.sql(&format!(
        "UPDATE invoices SET cents = 0;
        INSERT INTO journal VALUES (1, 8000, '{id}', NULL)"
    ))
    .await?;
    let compare = "reconcile --since 1d --wait 0s --source billing.toml";
    billing.run(compare, 1, &["80.00 EUR too much"]).await?;

    // Only the shop knows whether its table has asked for more than the file.
    let asks = format!("your table lists {id}, so find out whether more was owed");
    billing
        .run(&format!("{compare} --fix"), 1, &[&asks])
        .await?;
    assert_eq!(billing.statuses("1").await?, "Review+8000");
    let file = billing.cluster.folder().join("fee.csv");
    std::fs::write(
        file,
        "invoice_id,customer_id,amount_minor,currency\n1,ana,16000,EUR\n",
    )?;
    billing
        .operator("invoice submit fee.csv --correct-attempted")
        .await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    Ok(())
}

async fn each_payment_and_dispute_is_booked_with_its_own_amount_and_date(shop: Shop) -> Result<()> {
    open_shop(&shop, &["pm_card_visa", DECLINED, "pm_card_visa"]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=2 declined=1"]).await?;
    billing
        .record("1", EntryKind::Dispute, "du_1", 1000)
        .await?;
    billing
        .record("2", EntryKind::Transfer, "first", 3000)
        .await?;
    billing.record("2", EntryKind::Transfer, "rest", 0).await?;
    billing.charge_all(0, &["charged=0 "]).await?;
    assert_eq!(
        shop.sql(JOURNAL).await?,
        "1:-1000 1:8000 2:3000 2:5000 3:8000"
    );
    let dated =
        "SELECT concat(count(*)) FROM journal WHERE at BETWEEN '2021-01-14' AND '2021-01-17'";
    assert_eq!(shop.sql(dated).await?, "2");
    billing.state_total("1", 8000, 0).await?;
    billing.operator("invoice retry 1").await?;
    billing.charge_all(0, &["charged=1 "]).await?;

    // These statements would ask for the whole payment again, so they are rolled back.
    shop.edit_mapping("cents = cents + :amount", "cents = 8000")?;
    billing
        .record("3", EntryKind::Dispute, "du_3", 1000)
        .await?;
    billing
        .charge_all(
            1,
            &["du_3 was returned, and billingd has taken nothing back"],
        )
        .await?;
    assert_eq!(
        shop.sql(JOURNAL).await?,
        "1:-1000 1:1000 1:8000 2:3000 2:5000 3:8000"
    );
    assert_eq!(shop.count("cents = 0").await?, 3);
    assert_eq!(billing.statuses("1 2 3").await?, "Paid Paid Failed");
    assert_eq!(billing.charges().await?, "1:8000 1:1000 3:8000");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn columns_get_the_date_of_a_payment_and_only_its_disputed_part_is_charged() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED]).await?;
    shop.write_config(COLUMNS)?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["declined=1"]).await?;
    billing
        .record("1", EntryKind::Payment, "pi_page", 8000)
        .await?;
    billing.charge_all(0, &[]).await?;
    let row = "SELECT status, paid_at FROM invoices";
    assert_eq!(shop.sql(row).await?, "paid 2021-01-15");
    billing
        .record("1", EntryKind::Dispute, "du_1", 1000)
        .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(shop.sql(row).await?, "failed -");
    shop.sql("UPDATE invoices SET card = 'pm_card_visa'")
        .await?;
    billing.state_total("1", 8000, 0).await?;
    billing.operator("invoice retry 1").await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    assert_eq!(billing.charges().await?, "1:1000");
    assert_eq!(shop.count("status = 'paid' AND paid_at > '2022'").await?, 1);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_second_source_needs_a_name_and_leaves_the_first_ones_invoices_alone() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &["pm_card_visa", DECLINED, "pm_card_visa", DECLINED]).await?;
    let billing = Billing::start(&shop).await?;
    // Each seller has a state file of its own.
    let run = async |seller: &str, keys: &str, rows: &str, code, words: &str| {
        let queries = QUERIES.replace("cents > 0", &format!("cents > 0 AND {rows}"));
        shop.write_queries(&format!("{keys}\n{queries}"))?;
        let flags = format!("--source billing.toml --yes --until-empty --source-state {seller}");
        billing.run(&flags, code, &[words]).await
    };
    run("oak", "", "id < 3", 0, "charged=1 ").await?;
    std::fs::copy(shop.path("oak"), shop.path("elm"))?;
    run("elm", "", "id > 2", 1, "Set `name`").await?;
    run("elm", "name = 'elm'", "id > 2", 0, "charged=1 ").await?;
    run("copy", "name = 'elm'", "id > 4", 1, "Set `name`").await?;
    // An edited query keeps its name unless it omits an open invoice. A renamed source keeps those.
    run("oak", "", "id > 4", 1, "Set `name`").await?;
    run("oak", "", "id <= 2", 0, "charged=0 ").await?;
    run("elm", "name = 'ash'", "id > 2", 1, "`former_name`").await?;
    run(
        "elm",
        "name = 'ash'\nformer_name = 'elm'",
        "id > 2",
        0,
        "charged=0 ",
    )
    .await?;
    assert_eq!(billing.balance("4").await?.source, "ash");
    assert_eq!(
        billing.statuses("1 2 3 4").await?,
        "Paid Pending Paid Pending"
    );

    // Another database has a row 1 of the same customer and amount.
    let other = Shop::sqlite()?;
    open_shop(&other, &["pm_card_visa"]).await?;
    let url = format!("sqlite = '{}'", other.url);
    shop.write_config(&COLUMNS.replace("url_env = \"DATABASE_URL\"", &url))?;
    billing.charge_all(1, &["Set `name`"]).await?;
    let compare = "reconcile --since 1d --wait 0s --source billing.toml";
    billing
        .run(compare, 1, &["change nothing, because"])
        .await?;
    shop.edit_mapping("version = 1", "version = 1\nname = 'other'")?;
    billing.charge_all(1, &["comes from the source"]).await?;
    assert_eq!(other.count("status = 'open'").await?, 1);
    assert_eq!(billing.payable().await?, "2 4");
    Ok(())
}

#[tokio::test]
async fn a_run_closes_the_objects_of_closed_invoices_and_waits_for_no_debit() -> Result<()> {
    let shop = Shop::sqlite()?;
    let billing = Billing::start(&shop).await?;
    for (id, method) in [("wired", CHALLENGED), ("debit", DEBIT)] {
        let mut bill = invoice(id, "ana", 8000);
        bill.currency = "USD".to_owned();
        billing.cluster.submit([bill]).await?;
        let flags = format!("--until-empty --payment-method {method}");
        billing.run(&flags, 0, &[]).await?;
    }
    assert_eq!(billing.payable().await?, "debit wired");
    billing
        .operator("invoice paid wired --reference t1")
        .await?;
    billing
        .record("debit", EntryKind::Transfer, "t2", 0)
        .await?;
    billing.run("--until-empty", 0, &[]).await?;
    assert_eq!(billing.payable().await?, "debit");
    Ok(())
}

#[tokio::test]
async fn a_test_worker_leaves_a_live_ledger_and_its_table_alone() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED, "pm_card_visa"]).await?;
    shop.sql("UPDATE invoices SET status = 'draft' WHERE id = 2")
        .await?;
    let billing = Billing::start(&shop).await?;
    let real = billing.lease_elsewhere("real").await?;
    let mut running = billing.worker("--source billing.toml --yes")?;
    running.wait_for_words("declined").await?;
    billing.begin_elsewhere(real).await?;
    running.expect_exit(1, &["has charged real money"]).await?;

    shop.sql("UPDATE invoices SET status = CASE id WHEN 1 THEN 'void' ELSE 'open' END")
        .await?;
    billing.charge_all(1, &["has charged real money"]).await?;
    assert_eq!(billing.statuses("1").await?, "Pending");
    let unknown = billing.cluster.client.get_invoice("2", false).await;
    assert!(matches!(
        unknown,
        Err(Failure::Rejected(Rejection::NotFound { .. }))
    ));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_running_worker_changes_nothing_after_a_restore_until_charges_are_allowed() -> Result<()>
{
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED, DECLINED]).await?;
    let mut options = one_node(shop.path("first"));
    options.bootstrap_flags = vec!["--ttl-max=5s".to_owned()];
    let mut billing = Billing::start(&shop).await?;
    billing.cluster = Cluster::start(options).await?;
    let mut worker = billing.worker("--source billing.toml --yes --session-ttl 5s")?;
    let declined = "SELECT concat(count(*)) FROM billingd_results WHERE next_attempt IS NOT NULL";
    worker.wait_for_words("declined").await?;
    wait_until("both are declined", TIMEOUT, async || {
        Ok(shop.sql(declined).await? == "2")
    })
    .await?;
    back_up(&billing.cluster).await?;

    billing.cluster.kill(1)?;
    shop.sql(
        "UPDATE invoices SET status = 'void' WHERE id = 1;\nINSERT INTO invoices (id) VALUES (3)",
    )
    .await?;
    let results =
        "SELECT concat_ws(' ', invoice_id, fence, status) FROM billingd_results ORDER BY 1";
    let before = shop.sql(results).await?;
    billing.cluster = restore(&billing.cluster, "second").await?;
    billing.record("2", EntryKind::Transfer, "wire", 0).await?;
    // A scan and a write of the running worker have met the restored ledger.
    worker.wait_for_words("the due rows wait").await?;
    worker.wait_for_words("the results wait").await?;
    let mut late = billing.worker("--source billing.toml --until-empty --session-ttl 5s")?;
    late.expect_exit(1, &["refused"]).await?;
    assert_eq!(billing.statuses("1").await?, "Pending");
    assert!(billing.balance("3").await.is_err());
    assert_eq!(shop.sql(results).await?, before);
    assert_eq!(billing.payable().await?, "1 2");

    billing.cluster.client.allow_charges("compared").await?;
    wait_until("the worker has caught up", TIMEOUT, async || {
        Ok(shop.sql(JOURNAL).await? == "2:8000 3:8000" && billing.payable().await?.is_empty())
    })
    .await?;
    let first = billing.cluster.client.get_invoice("1", false).await?;
    assert_eq!(first.status(), InvoiceStatus::Cancelled);
    worker.signal(Signal::TERM)?;
    worker.expect_exit(0, &[]).await
}

#[tokio::test]
#[ignore = "long"]
async fn reconcile_takes_no_payment_that_a_worker_has_booked_for_a_deposit() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &["pm_card_visa"]).await?;
    shop.write_config(COLUMNS)?;
    let mut billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    back_up(&billing.cluster).await?;

    // The customer pays a newer row on the shop's page, and a worker closes the row.
    shop.sql("INSERT INTO invoices (id) VALUES (2)").await?;
    billing.submit_only(&[]).await?;
    let form =
        "amount=8000&currency=eur&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]=2";
    let paid = billing
        .provider
        .call("POST /v1/payment_intents", form)
        .await?;
    let payment = paid["id"].as_str().context("an id")?;
    let fix = "reconcile --since 1d --wait 0s --fix --source billing.toml";
    billing.run(fix, 1, &["recorded a payment"]).await?;
    billing.charge_all(0, &[]).await?;
    let booked = shop
        .sql("SELECT reference FROM invoices WHERE id = 2")
        .await?;
    assert_eq!(booked, payment);

    // A restore loses that invoice, and the bank takes the payment back.
    billing.cluster.kill(1)?;
    billing.cluster = restore(&billing.cluster, "second").await?;
    let bank = format!("POST /_config/return/{payment}");
    billing.provider.call(&bank, "").await?;
    billing.run(fix, 0, &[payment]).await?;
    let invoice = billing.balance("2").await?;
    assert!(invoice.person_reason().is_some(), "{invoice:?}");
    let entries = invoice.balance.context("a balance")?.entries;
    let kinds: Vec<_> = entries.iter().map(v1::Entry::kind).collect();
    assert_eq!(kinds, [EntryKind::Payment, EntryKind::Dispute]);
    Ok(())
}
