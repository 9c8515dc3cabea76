//! Two shops share a Stripe account and their invoice ids. A payment by the other shop's customer
//! counts only if an operator says so. `webhooks.rs` has the cases with events.

use anyhow::{Context, Result};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{TIMEOUT, free_ports, invoice, wait_until};

use crate::common::TestBed;
use crate::money::webhooks::{SECRET, delivery, sign};
use crate::source::shop::{Billing, Shop};

/// The form of a payment of 3 euros by the other shop's customer.
fn strangers_payment(invoice: &str) -> String {
    format!(
        "amount=300&currency=eur&customer=cus_other&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]={invoice}"
    )
}

/// Returns the test bed, and the flag with Ana's id at Stripe.
async fn start() -> Result<(TestBed, String)> {
    let test = TestBed::start(&["--create-payers", "all"]).await?;
    test.write_payers(&["ana,cus_ana,pm_card_visa"])?;
    let settings = test.write("worker.toml", "payers = 'payers.csv'")?;
    Ok((test, format!("--config {settings}")))
}

impl TestBed {
    async fn stranger_pays(&self, invoice: &str) -> Result<String> {
        self.post("/v1/payment_intents", &strangers_payment(invoice))
            .await
    }

    async fn answer(&self, line: &str) -> Result<()> {
        let line = format!("charge {line} --evidence asked");
        billingctl(&self.cluster, &line, 0, &[]).await.map(drop)
    }

    fn charge_due(&self, payers: &str) -> Result<()> {
        let run = self.worker(&format!("--until-empty --patience 30s {payers}"))?;
        run.expect(0, &[]).map(drop)
    }
}

#[tokio::test]
#[ignore = "long"]
async fn nothing_is_charged_before_the_answer_and_all_that_is_owed_after_it() -> Result<()> {
    let (test, payers) = start().await?;
    let for_ana = test.stranger_pays("counts").await?;
    let foreign = test.stranger_pays("foreign").await?;
    test.submit(&["counts", "foreign"]).await?;
    test.charge_due(&payers)?;
    test.expect_balances(&["counts REVIEW due=500", "foreign REVIEW due=500"])
        .await?;
    assert_eq!(test.provider.charged().await?, 2);
    let words = ["cus_other", "ana", "charge strike"];
    let shown = billingctl(&test.cluster, "invoice get foreign", 0, &words).await?;
    assert!(!shown.contains("refund"), "{shown}");
    let fix = format!("--since yesterday --fix {payers}");
    test.reconcile(&fix, &["counts not_paid", "foreign not_paid"])?;

    test.answer(&format!("resolve counts --charged {for_ana}"))
        .await?;
    test.answer(&format!("strike foreign --reference {foreign}"))
        .await?;
    test.charge_due(&payers)?;
    let mut books = test.provider.books().await?.invoices;
    for (id, rest) in [("counts", 200), ("foreign", 500)] {
        let charges = books.remove(id).unwrap_or_default();
        let amounts: Vec<_> = charges.iter().map(|charge| charge.1).collect();
        assert_eq!(amounts, [300, rest]);
    }
    // The other shop's refund is none of this invoice's business.
    test.post("/v1/refunds", &format!("payment_intent={foreign}"))
        .await?;
    for flags in [fix.as_str(), "--since yesterday --fix"] {
        test.reconcile(flags, &[])?;
    }
    test.expect_balances(&["counts PAID", "foreign PAID"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn reconcile_calls_such_a_payment_neither_right_nor_a_second_one() -> Result<()> {
    let (test, payers) = start().await?;
    test.submit(&["paid"]).await?;
    test.charge_due(&payers)?;
    test.submit(&["open"]).await?;
    let early = test.stranger_pays("open").await?;
    let late = test.stranger_pays("paid").await?;
    for fix in ["", "--fix", "--fix"] {
        let flags = format!("--since yesterday {payers} {fix}");
        let report = test.reconcile(&flags, &["open not_paid", "paid not_paid"])?;
        let findings = report["findings"].to_string();
        assert!(findings.contains("cus_other"), "{findings}");
    }
    test.expect_balances(&["open REVIEW due=500", "paid REVIEW"])
        .await?;
    test.answer(&format!("strike open --reference {early}"))
        .await?;
    test.answer(&format!("strike paid --reference {late}"))
        .await?;
    test.reconcile(&format!("--since yesterday --fix {payers}"), &[])?;
    test.expect_balances(&["open PENDING due=500", "paid PAID"])
        .await
}

#[tokio::test]
async fn a_debt_that_is_stated_for_the_customer_at_stripe_needs_no_payers() -> Result<()> {
    let (test, _) = start().await?;
    test.submit(&["first"]).await?;
    test.charge_due("")?;
    let debts = [("theirs", "cus_other"), ("ours", "cus_ana")];
    for (id, customer) in debts {
        test.stranger_pays(id).await?;
        test.cluster.submit([invoice(id, customer, 300)]).await?;
    }
    test.reconcile("--since yesterday --fix", &["ours not_paid"])?;
    test.expect_balances(&["theirs PAID", "ours REVIEW due=300"])
        .await
}

#[tokio::test]
#[ignore = "long"]
async fn the_write_back_books_only_the_payers_money() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.admin(
        "CREATE TABLE invoices (id text PRIMARY KEY, cents integer);
         CREATE TABLE journal (id text, cents integer, reference text);
         INSERT INTO invoices VALUES ('a', 500)",
    )
    .await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = """SELECT id, 'ana' AS customer, cents AS amount, 'EUR' AS currency,
            'cus_ana' AS provider_customer, 'pm_card_visa' AS payment_method
            FROM invoices WHERE cents > 0"""
        state = "SELECT CASE cents WHEN 0 THEN 'paid' ELSE 'open' END AS state FROM invoices WHERE id = :id"
        on_paid = ["UPDATE invoices SET cents = cents - :amount WHERE id = :id",
            "INSERT INTO journal VALUES (:id, :amount, :reference)"]"#,
    )?;
    let billing = Billing::with_sandbox(&shop, &["--create-payers", "all"]).await?;
    let form = strangers_payment("a");
    let paid = billing.provider.call("POST /v1/payment_intents", &form);
    let payment = paid.await?["id"].to_string().replace('"', "");
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.charges().await?, "a:300");
    assert_eq!(shop.sql("SELECT count(*) FROM journal").await?, "0");

    let strike = format!("charge strike a --reference {payment} --evidence asked");
    billing.operator(&strike).await?;
    for _ in 0..2 {
        billing.charge_all(0, &[]).await?;
    }
    assert_eq!(billing.charges().await?, "a:300 a:500");
    assert_eq!(shop.sql("SELECT cents FROM journal").await?, "500");
    let reconcile = "reconcile --since yesterday --fix --source billing.toml";
    billing.run(reconcile, 0, &[]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_webhook_at_a_worker_without_the_row_leaves_no_question_about_the_payer() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.admin("CREATE TABLE invoices AS SELECT 'debited' AS id")
        .await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = """SELECT id, 'ana' AS customer, 500 AS amount, 'USD' AS currency,
            'cus_ana' AS provider_customer, 'pm_usBankAccount_processing' AS payment_method
            FROM invoices""""#,
    )?;
    let billing = Billing::with_sandbox(&shop, &["--create-payers", "all"]).await?;
    billing.charge_all(0, &[]).await?;
    shop.sql("INSERT INTO invoices VALUES ('untried')").await?;
    billing
        .operator("cluster pause-charges --reason test")
        .await?;
    billing.charge_all(1, &[]).await?;

    let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    shop.write("secret", SECRET)?;
    let _other = billing.worker(&format!(
        "--webhook-listen {address} --webhook-secret-file secret"
    ))?;
    let counts = async |id: &str| -> Result<bool> {
        let invoice = billing.cluster.client.get_balance(id, false).await?;
        Ok(invoice
            .balance
            .is_some_and(|balance| balance.paid_minor == 300))
    };
    for id in ["debited", "untried"] {
        let form = strangers_payment(id)
            .replace("cus_other", "cus_ana")
            .replace("eur", "usd");
        let paid = billing
            .provider
            .call("POST /v1/payment_intents", &form)
            .await?;
        let events = billing.provider.call("POST /_config/events", "").await?;
        let event = events
            .as_array()
            .into_iter()
            .flatten()
            .rfind(|event| event["data"]["object"]["id"] == paid["id"])
            .context("no event")?;
        let request = delivery(event, &sign(SECRET, event, 0)?);
        let is_taken = async || {
            let answer = request.clone().send(&address).await;
            Ok(answer.is_ok_and(|answer| answer.to_string().starts_with("200 recorded")))
        };
        wait_until("the webhook is recorded", TIMEOUT, is_taken).await?;
    }
    // The running debit names the payer. Without an attempt, only the row does.
    assert!(counts("debited").await?);
    assert!(!counts("untried").await?);
    let _seller = billing.worker("--source billing.toml --yes")?;
    wait_until("the payment counts", TIMEOUT, async || {
        counts("untried").await
    })
    .await
}
