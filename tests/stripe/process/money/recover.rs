//! An operator restores yesterday's backup and brings the ledger up to date. The gate's own
//! search for payments is off, so only the ledger protects the customers.

use anyhow::{Context, Result};
use billing_client::{Terms, v1};
use billing_testkit::harness::steps::{back_up, restore, shell};
use billing_testkit::harness::{TIMEOUT, invoice, wait_until};
use futures::TryStreamExt;
use serde_json::Value;

use crate::common::TestBed;
use crate::money::reconcile::POOR;
use crate::source::balances::open_shop;
use crate::source::shop::Shop;

const CHARGE: &str = "--until-empty --patience 30s --session-ttl 5s --skip-earlier-payments";
const DEBIT: &str = "--payment-method pm_usBankAccount_processing";

/// Runs `billingctl LINE` in a shell, checks its exit code and words, and returns its standard
/// output.
fn ctl(test: &TestBed, line: &str, code: i32, words: &[&str]) -> Result<String> {
    shell(&test.cluster, &format!("billingctl {line}"))?.expect(code, words)
}

impl TestBed {
    async fn restorable() -> Result<TestBed> {
        let flags = vec!["--ttl-max=5s".to_owned()];
        TestBed::with_options(&[], |options| options.bootstrap_flags = flags).await
    }

    /// A day later, when the provider has forgotten the idempotency keys.
    async fn restore(&mut self) -> Result<()> {
        self.restore_as("restored").await
    }

    /// `name` is that of the new cluster's folder.
    async fn restore_as(&mut self, name: &str) -> Result<()> {
        self.cluster.kill(1)?;
        self.post("/_config/forget_keys", "").await?;
        self.cluster = restore(&self.cluster, name).await?;
        let client = &self.cluster.client;
        wait_until("the restore is complete", TIMEOUT, async || {
            let records: Vec<_> = client.read_audit_log(0, 0).try_collect().await?;
            Ok(records.iter().any(|record| record.what == "restored"))
        })
        .await
    }

    fn recover(&self, flags: &str, code: i32) -> Result<Value> {
        let finished = self.worker(&format!("recover -o json {flags}"))?;
        Ok(serde_json::from_str(&finished.expect(code, &[])?)?)
    }

    async fn transfer(&self, id: &str, amount_minor: i64) -> Result<()> {
        let mut transfer = v1::RecordEntryRequest::new(id, "bank-1", v1::EntryKind::Transfer);
        transfer.amount_minor = amount_minor;
        Ok(self.cluster.client.record_entry(transfer).await.map(drop)?)
    }

    /// Lets a worker cancel the outdated payments, and try each due invoice with a card that lacks
    /// funds.
    fn decline(&self) -> Result<()> {
        let worker = self.worker(&format!("{CHARGE} --payment-method {POOR}"))?;
        worker.expect(0, &[]).map(drop)
    }

    /// Ends the wait of each PENDING invoice, and charges it with a card that works.
    fn retry_all(&self) -> Result<()> {
        ctl(self, "invoice retry --status PENDING --yes", 0, &[])?;
        self.worker(CHARGE)?.expect(0, &[]).map(drop)
    }

    /// Charges a new invoice, which shows that workers are at work again.
    async fn charge_again(&self) -> Result<()> {
        self.submit(&["fresh"]).await?;
        self.worker(CHARGE)?.expect(0, &[])?;
        self.expect_balances(&["fresh PAID"]).await
    }
}

fn source_flag(shop: &Shop) -> String {
    format!("--source {}/billing.toml", shop.folder.path().display())
}

/// `repair` takes the steps between the restore and the first charges.
async fn a_day_is_lost(repair: impl AsyncFn(&TestBed) -> Result<()>) -> Result<()> {
    let mut test = TestBed::restorable().await?;
    test.submit(&["before"]).await?;
    test.worker(CHARGE)?.expect(0, &["charged=1"])?;
    test.submit(&["goodwill", "returned", "short"]).await?;
    back_up(&test.cluster).await?;
    test.transfer("short", 200).await?;
    test.submit(&["new", "other"]).await?;
    test.worker(CHARGE)?.expect(0, &["charged=5"])?;
    test.refund("goodwill").await?;
    let bank = format!("/_config/return/{}", test.payment("returned").await?);
    test.post(&bank, "").await?;
    test.submit(&["declined"]).await?;
    test.worker(&format!("{CHARGE} --payment-method {POOR}"))?
        .expect(0, &[])?;
    test.submit(&["debit"]).await?;
    test.worker(&format!("{CHARGE} {DEBIT}"))?
        .expect(0, &["pending=1"])?;
    test.submit(&["link"]).await?;
    test.charge("link", 500, "eur").await?;

    test.restore().await?;
    repair(&test).await?;
    assert_eq!(test.intents("canceled").await?, ["declined"]);
    test.submit(&["debit", "declined", "link", "new"]).await?;
    let other_debt = [invoice("other", "ben", 500)];
    test.cluster.submit(other_debt).await?;
    test.charge_again().await?;
    test.expect_balances(&[
        "debit PENDING due=500",
        "declined PAID",
        "goodwill PAID refunded=500",
        "link PAID",
        "new PAID",
        "other REVIEW",
        "returned FAILED due=500 disputed=500",
        "short REVIEW due=200",
    ])
    .await?;
    let once = [
        "before", "declined", "fresh", "goodwill", "link", "new", "other", "returned", "short",
    ];
    assert_eq!(test.intents("succeeded").await?, once);
    Ok(())
}

#[tokio::test]
async fn after_recover_no_payment_of_the_lost_day_is_charged_again() -> Result<()> {
    a_day_is_lost(async |test| {
        let words = [
            "fixed goodwill",
            "recorded by hand",
            "billingctl cluster allow-charges",
        ];
        test.worker("recover")?.expect(0, &words)?;
        assert!(!test.cluster.client.status().await?.charges_allowed);
        let records = test.audit_records().await?;
        let report = &test.recover("", 0)?["report"];
        assert_eq!(report["fixed"], 0);
        assert_eq!(report["notices"][0]["kind"], "awaits_debt", "{report}");
        assert_eq!(test.audit_records().await?, records);
        assert_eq!(test.recover("--allow-charges", 0)?["charges_allowed"], true);
        Ok(())
    })
    .await
}

#[tokio::test]
#[ignore = "long"]
async fn the_steps_of_earlier_manuals_are_as_safe() -> Result<()> {
    a_day_is_lost(async |test| {
        test.reconcile("--since yesterday --fix", &["short not_paid"])?;
        Ok(test.cluster.client.allow_charges("reconciled").await?)
    })
    .await
}

#[tokio::test]
#[ignore = "long"]
async fn a_jobs_payment_is_found_by_its_own_key_and_the_providers_customer() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    // A test payment counts only in a ledger that has charged in test mode.
    test.charge_again().await?;
    let debt = |id| [invoice(id, "cus_ana", 500)];
    test.cluster.submit(debt("known")).await?;
    back_up(&test.cluster).await?;
    test.post("/_config/customers", "id=cus_ana").await?;
    for ids in ["known&metadata[invoice_id]=in_9", "lost"] {
        let payer = "customer=cus_ana&source=tok_visa&metadata[customer_id]=42";
        let form = format!("amount=500&currency=eur&{payer}&metadata[order_id]={ids}");
        test.post("/v1/charges", &form).await?;
    }
    test.restore().await?;
    test.worker("--invoice-metadata-key order_id recover")?
        .expect(0, &[])?;
    test.cluster.submit(debt("lost")).await?;
    test.expect_balances(&["known PAID", "lost PAID"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn instalments_are_recovered_and_another_customers_payment_is_a_question() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    test.charge_again().await?;
    let debt = |id| [invoice(id, "cus_ana", 500)];
    for id in ["a~1", "a~2"] {
        test.cluster.submit(debt(id)).await?;
    }
    back_up(&test.cluster).await?;
    for customer in ["cus_ana", "cus_other"] {
        test.post("/_config/customers", &format!("id={customer}"))
            .await?;
    }
    for (part, customer) in (1..).zip(["cus_ana", "cus_other", "cus_ana", "cus_other"]) {
        let metadata = format!("metadata[invoice_id]=a&metadata[part]={part}");
        let form =
            format!("amount=500&currency=eur&customer={customer}&source=tok_visa&{metadata}");
        test.post("/v1/charges", &form).await?;
    }
    test.restore().await?;
    test.worker("--invoice-metadata-keys invoice_id,part recover")?
        .expect(0, &["a~2  charged 5.00 EUR to cus_other"])?;
    for id in ["a~3", "a~4"] {
        test.cluster.submit(debt(id)).await?;
    }
    test.expect_balances(&[
        "a~1 PAID",
        "a~2 REVIEW due=500",
        "a~3 PAID",
        "a~4 REVIEW due=500",
    ])
    .await
}

#[tokio::test]
#[ignore = "long"]
async fn an_invoice_waits_for_a_debit_of_the_lost_day_until_it_ends() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    test.submit(&["begun", "fails"]).await?;
    let client = &test.cluster.client;
    let options = billing_client::AcquireOptions::default().ttl(std::time::Duration::from_secs(5));
    let lease = client.acquire("begun", "old", options).await?;
    let terms = Terms {
        live: false,
        ..Terms::default()
    };
    drop(lease.begin_charge(terms).await?);
    back_up(&test.cluster).await?;
    drop(lease);
    let ledger = client.status().await?.ledger_id;
    let mut debits = Vec::new();
    for id in ["begun", "fails"] {
        let form = format!(
            "amount=500&currency=eur&payment_method=pm_usBankAccount_processing&confirm=true&metadata[invoice_id]={id}&metadata[customer_id]=ana&metadata[idempotency_key]={ledger}.1.{id}"
        );
        debits.push(test.post("/v1/payment_intents", &form).await?);
    }

    test.restore().await?;
    test.reconcile(
        "--since yesterday --wait 0s",
        &["begun running", "fails running"],
    )?;
    test.recover("--allow-charges", 0)?;
    let client = &test.cluster.client;
    let begun = client.get_invoice("begun", false).await?.open_attempt;
    assert_eq!(begun.context("no attempt")?.provider_object, debits[0]);
    let wait_ms = async || anyhow::Ok(client.get_invoice("fails", false).await?.next_attempt_in_ms);
    assert!(wait_ms().await? > 30 * 86_400_000);

    for (debit, outcome) in debits.iter().zip(["success", "failure"]) {
        test.post(
            &format!("/_config/end_debit/{debit}"),
            &format!("outcome={outcome}"),
        )
        .await?;
    }
    test.worker("reconcile --since yesterday --wait 0s --fix")?;
    test.expect_balances(&["begun PAID", "fails REVIEW due=500"])
        .await?;
    ctl(&test, "invoice answer fails --still-owed 5.00", 0, &[])?;
    test.reconcile("--since yesterday --wait 0s --fix", &[])?;
    assert_eq!(wait_ms().await?, 0);
    assert_eq!(test.intents("canceled").await?, ["fails"]);
    test.expect_balances(&["begun PAID", "fails PENDING due=500"])
        .await
}

/// Only here is the gate's search on. It protects a ledger on which `recover` did not run.
#[tokio::test]
#[ignore = "long"]
async fn the_gate_waits_for_a_lost_debit_of_an_invoice_that_is_submitted_later() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    let customer = test.post("/v1/customers", "").await?;
    let charge = |test: &TestBed, method: &str| {
        test.write_payers(&[&format!("ana,{customer},{method}")])?;
        test.worker("--until-empty --patience 30s --session-ttl 5s --payers payers.csv")
    };
    back_up(&test.cluster).await?;
    test.submit(&["lost"]).await?;
    charge(&test, "pm_usBankAccount_processing")?.expect(0, &["pending=1"])?;

    test.restore().await?;
    test.cluster.client.allow_charges("unrepaired").await?;
    test.submit(&["lost", "fresh"]).await?;
    charge(&test, "pm_card_visa")?.expect(0, &["charged=1 "])?;
    assert_eq!(test.intents("succeeded").await?, ["fresh"]);
    assert_eq!(test.intents("processing").await?, ["lost"]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn charges_stay_forbidden_while_the_provider_may_hide_one() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    test.submit(&["old"]).await?;
    test.worker(CHARGE)?.expect(0, &["charged=1"])?;
    test.worker("recover")?.expect(2, &["no recent restore"])?;
    back_up(&test.cluster).await?;
    test.restore().await?;

    // Without objects, nothing can stop a request that is still on its way.
    let by_key = test.recover("--allow-charges --provider stripe-charges", 1)?;
    let wait_s = by_key["again_in_s"].as_u64().context("no wait")?;
    assert!((100 * 60..=105 * 60 + 1).contains(&wait_s), "{by_key}");
    test.post("/_config/forget_objects", "").await?;
    let words = ["check that the key", "Do not allow charges yet"];
    test.worker("recover --allow-charges")?.expect(1, &words)?;
    assert!(!test.cluster.client.status().await?.charges_allowed);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_row_is_paid_only_by_the_payment_that_was_made_for_it() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    let shop = Shop::sqlite()?.with_invoices(2).await?;
    let source = source_flag(&shop);
    back_up(&test.cluster).await?;
    test.worker(&format!("{CHARGE} {source} --yes"))?
        .expect(0, &["charged=2"])?;
    // The database has lost row 2 as well, and the customer's next debt has got its id.
    shop.sql("UPDATE invoices SET status = 'open', paid_at = NULL, billing_reference = NULL, billing_fence = NULL WHERE id = 2").await?;

    test.restore().await?;
    test.recover(&format!("{source} --allow-charges"), 0)?;
    shop.sql("INSERT INTO invoices (id) VALUES (3)").await?;
    test.worker(&format!("{CHARGE} {source} --yes"))?;
    test.expect_balances(&["1 PAID", "2 REVIEW", "3 PAID"])
        .await?;
    assert_eq!(shop.count("status = 'paid'").await?, 2);
    assert_eq!(test.intents("succeeded").await?, ["1", "2", "3"]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_second_payment_that_a_closed_row_lists_is_recovered() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    let shop = Shop::sqlite()?;
    open_shop(&shop, &["pm_card_visa"]).await?;
    shop.edit_mapping("url_env = \"DATABASE_URL\"", "sqlite = 'shop.db'")?;
    let source = source_flag(&shop);
    back_up(&test.cluster).await?;
    test.worker(&format!("{CHARGE} {source} --yes"))?
        .expect(0, &["charged=1"])?;
    let form = "amount=8000&currency=eur&payment_method=pm_card_visa&confirm=true\
        &metadata[invoice_id]=1";
    let id = test.post("/v1/payment_intents", form).await?;
    shop.sql(&format!(
        "INSERT INTO journal VALUES (1, 8000, '{id}', NULL)"
    ))
    .await?;

    test.restore().await?;
    test.worker(&format!("recover {source} --allow-charges"))?;
    test.cluster.submit([invoice("1", "ana", 8000)]).await?;
    test.expect_balances(&["1 REVIEW to_refund=8000"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn an_invoice_that_has_changed_since_the_backup_waits_for_a_person() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    test.submit(&["gone", "lower", "paid", "part", "same"])
        .await?;
    test.decline()?;
    back_up(&test.cluster).await?;
    ctl(&test, "invoice cancel gone --reason goodwill", 0, &[])?;
    for (id, amount) in [("lower", 200), ("paid", 500), ("part", 200)] {
        test.transfer(id, amount).await?;
    }
    test.decline()?;
    for id in ["lower", "same"] {
        test.cluster.client.retry_invoice(id, "new card").await?;
    }
    test.decline()?;

    test.restore().await?;
    let words = [
        "invoices that may have changed",
        "was cancelled after the backup",
        "asked customer ana for 3.00 EUR",
        "billingctl invoice answer paid --still-owed 5.00",
    ];
    test.worker("recover")?.expect(0, &words)?;
    let records = test.audit_records().await?;
    let report = &test.recover("", 0)?["report"];
    assert_eq!(report["notices"][0]["kind"], "lost_change", "{report}");
    assert_eq!(test.audit_records().await?, records);
    test.recover("--allow-charges", 0)?;
    test.submit(&["gone", "lower", "paid", "part"]).await?;
    test.retry_all()?;
    assert_eq!(test.intents("succeeded").await?, ["same"]);
    let listed = ctl(&test, "invoice list --status REVIEW -o name", 0, &[])?;
    assert_eq!(listed, "gone\nlower\npaid\npart\n");

    ctl(&test, "invoice cancel gone --reason goodwill", 0, &[])?;
    for (id, amount) in [("lower", 200), ("paid", 500), ("part", 200)] {
        test.transfer(id, amount).await?;
    }
    test.expect_balances(&["lower REVIEW due=300", "part REVIEW due=300"])
        .await?;
    for id in ["lower", "part"] {
        let answer = format!("invoice answer {id} --still-owed 3.00");
        ctl(&test, &answer, 0, &["PENDING"])?;
    }
    test.retry_all()?;
    assert_eq!(test.intents("succeeded").await?, ["lower", "part", "same"]);
    test.expect_balances(&["gone CANCELLED", "lower PAID", "paid PAID", "part PAID"])
        .await
}

#[tokio::test]
#[ignore = "long"]
async fn an_invoice_that_was_first_declined_after_the_backup_stays_listed() -> Result<()> {
    for provider in ["stripe", "stripe-charges"] {
        let mut test = TestBed::restorable().await?;
        back_up(&test.cluster).await?;
        test.submit(&["lower", "same"]).await?;
        test.transfer("lower", 200).await?;
        test.post("/_config/faults", "decline_share=1").await?;
        test.worker(&format!("{CHARGE} --provider {provider}"))?
            .expect(0, &[])?;

        test.restore().await?;
        // Without objects, a request of an old worker may still be on its way.
        let code = i32::from(provider == "stripe-charges");
        for _ in 0..2 {
            test.worker(&format!("recover --provider {provider}"))?
                .expect(code, &["which billingd has not collected"])?;
        }
        let listed = ctl(&test, "invoice list --awaiting -o name", 0, &[])?;
        assert_eq!(listed, "lower\nsame\n");
        test.submit(&["lower", "same"]).await?;
        test.expect_balances(&["lower REVIEW due=500", "same PENDING due=500"])
            .await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_that_recover_cannot_record_holds_its_invoice() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    test.submit(&["moved"]).await?;
    back_up(&test.cluster).await?;
    let mut to_ben = v1::DebtStatement::new(invoice("moved", "ben", 500), v1::Owner::Operator);
    to_ben.former_customer_id = "ana".to_owned();
    test.cluster.client.state_debt(to_ben.clone()).await?;
    test.worker(CHARGE)?.expect(0, &["charged=1"])?;

    test.restore().await?;
    for _ in 0..2 {
        test.worker("recover")?
            .expect(1, &["repeat its corrections"])?;
    }
    test.cluster.client.allow_charges("in haste").await?;
    test.charge_again().await?;
    test.expect_balances(&["moved REVIEW due=500"]).await?;
    test.cluster.client.state_debt(to_ben).await?;
    // A late run still records the payment.
    test.recover("", 1)?;
    assert_eq!(test.intents("succeeded").await?, ["fresh", "moved"]);
    test.expect_balances(&["moved PAID"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn recover_says_when_it_comes_too_late() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    test.submit(&["paid"]).await?;
    test.decline()?;
    back_up(&test.cluster).await?;
    test.transfer("paid", 500).await?;
    test.decline()?;

    test.restore().await?;
    test.cluster.client.allow_charges("in haste").await?;
    test.worker("recover")?
        .expect(1, &["came too late", "stop the workers"])?;
    let late = test.recover("--allow-charges", 1)?;
    assert_eq!(late["ready"], false);
    assert_eq!(late["charges_allowed"], true);
    assert_eq!(late["next_steps"][0]["action"], "repeat_lost_changes");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_debit_that_was_refused_after_the_backup_is_not_presented_again() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    test.submit(&["refused"]).await?;
    back_up(&test.cluster).await?;
    test.worker(&format!("{CHARGE} {DEBIT}"))?
        .expect(0, &["pending=1"])?;
    let state = test.cluster.client.get_invoice("refused", false).await?;
    let debit = state.open_attempt.context("no attempt")?.provider_object;
    test.post(&format!("/_config/end_debit/{debit}"), "outcome=failure")
        .await?;

    test.restore().await?;
    test.worker("recover")?
        .expect(0, &["a bank refused the debit"])?;
    test.expect_balances(&["refused REVIEW due=500"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_second_restore_takes_no_cancellation_by_recover_for_a_change() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    back_up(&test.cluster).await?;
    test.submit(&["late"]).await?;
    test.decline()?;
    test.restore().await?;
    let first = test.recover("", 0)?;
    back_up(&test.cluster).await?;
    test.restore_as("again").await?;
    // The first run has cancelled the payment, and the backup has its report.
    let second = test.recover("", 0)?;
    // Charges were never allowed in between, so the lost time begins at the first backup.
    assert_eq!(second["backup_at"], first["backup_at"]);
    let late = test.write(
        "late.csv",
        "invoice_id,customer_id,amount_minor,currency\nlate,ana,500,EUR\n",
    )?;
    ctl(&test, &format!("invoice submit {late}"), 0, &[])?;
    test.expect_balances(&["late PENDING due=500"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_wrong_booking_of_a_lost_invoice_needs_a_person_until_its_row_is_open() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    let shop = Shop::sqlite()?.with_invoices(1).await?;
    let source = source_flag(&shop);
    back_up(&test.cluster).await?;
    // A worker has booked a transfer, and the cluster is lost just after the undo of that.
    shop.sql("UPDATE invoices SET status = 'paid', billing_reference = 'typo', billing_fence = 1")
        .await?;

    test.restore().await?;
    let report = &test.recover(&format!("{source} --allow-charges"), 0)?["report"];
    let step = &report["findings"][0]["next_step"];
    assert_eq!(step["action"], "check_booking", "{report}");
    let stored = async || -> Result<usize> {
        let report = test.cluster.client.collection_report(false).await?;
        Ok(report.findings.len())
    };
    let reconcile = format!("reconcile --since 7d --wait 0s {source}");
    test.worker(&reconcile)?.expect(1, &["look typo up"])?;
    assert_eq!(stored().await?, 1);

    shop.sql("UPDATE invoices SET status = 'open'").await?;
    test.worker(&format!("{CHARGE} {source} --yes"))?
        .expect(0, &["charged=1"])?;
    test.worker(&reconcile)?.expect(0, &[])?;
    assert_eq!(stored().await?, 0);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_wrong_booking_of_a_known_invoice_is_not_given_up() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[POOR]).await?;
    shop.edit_mapping("url_env = \"DATABASE_URL\"", "sqlite = 'shop.db'")?;
    let source = source_flag(&shop);
    let work = format!("{CHARGE} {source} --yes");
    test.worker(&work)?.expect(0, &[])?;
    back_up(&test.cluster).await?;
    ctl(&test, "invoice paid 1 --reference typo", 0, &[])?;
    test.worker(&work)?.expect(0, &[])?;

    test.restore().await?;
    test.worker(&format!("recover {source} --allow-charges"))?
        .expect(0, &["look typo up"])?;
    test.worker(&work)?;
    test.expect_balances(&["1 REVIEW due=8000"]).await?;
    test.worker(&format!("reconcile --since 7d --wait 0s {source}"))?
        .expect(1, &["look typo up", "its event with this reference"])?;

    shop.sql(
        "UPDATE invoices SET cents = 8000, card = 'pm_card_visa';
        DELETE FROM journal;
        DELETE FROM billingd_results;
        DELETE FROM billingd_events WHERE reference = 'typo'",
    )
    .await?;
    ctl(&test, "invoice answer 1 --still-owed 80.00", 0, &[])?;
    let total = "invoice answer 1 --total 80.00 --other-money 0";
    ctl(&test, total, 0, &[])?;
    ctl(&test, "invoice retry --status PENDING --yes", 0, &[])?;
    test.worker(&work)?.expect(0, &["charged=1"])?;
    assert_eq!(shop.sql("SELECT sum(cents) FROM journal").await?, "8000");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_lost_split_of_a_payment_at_the_provider_needs_a_person() -> Result<()> {
    let mut test = TestBed::restorable().await?;
    let shop = Shop::sqlite()?.with_invoices(1).await?;
    let source = source_flag(&shop);
    test.worker(&format!("{CHARGE} {source} --yes"))?
        .expect(0, &["charged=1"])?;
    back_up(&test.cluster).await?;
    // A worker has booked a share of the first row's payment.
    shop.sql("INSERT INTO invoices (id) VALUES (2)").await?;
    shop.sql("UPDATE invoices SET status = 'paid', billing_fence = 1, billing_reference = (SELECT billing_reference FROM invoices WHERE id = 1) WHERE id = 2").await?;

    test.restore().await?;
    let report = &test.recover(&source, 0)?["report"];
    let finding = &report["findings"][0];
    assert_eq!(finding["invoice_id"], "2", "{report}");
    assert_eq!(finding["next_step"]["action"], "check_booking", "{report}");
    Ok(())
}
