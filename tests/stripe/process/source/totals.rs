//! The table and the ledger must agree before a charge. The provider's books and the shop's table
//! show the result.

use anyhow::{Context, Result};
use billing_client::v1::{self, EntryKind, NextStepKind};
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::billingctl;

use super::balances::DECLINED;
use super::shop::{Billing, Shop, on_all_databases};

on_all_databases!(
    #[ignore = "long"]
    a_transfer_after_the_charge_is_seen,
    #[ignore = "long"]
    a_row_is_charged_what_its_deposit_and_its_transfer_leave,
);

const SCHEMA: &str = "
    CREATE TABLE invoices (id integer PRIMARY KEY, total integer DEFAULT 8000, paid integer DEFAULT 0,
        status varchar(9) DEFAULT 'open', card varchar(60), due date DEFAULT '2020-01-01');
    CREATE TABLE payments (id integer, cents integer, reference varchar(60))";
const QUERIES: &str = r#"amounts = "minor"
    owed = """SELECT id, 'ana' AS customer, total - paid AS amount, 'EUR' AS currency, due,
        card AS payment_method FROM invoices WHERE status = 'open' AND paid < total"""
    state = """SELECT CASE WHEN status = 'open' AND paid >= total THEN 'paid' ELSE status END AS state
        FROM invoices WHERE id = :id"""
    total = "SELECT total, paid FROM invoices WHERE id = :id"
    payments = "SELECT reference FROM payments WHERE id = :id"
    on_paid = ["UPDATE invoices SET paid = paid + :amount WHERE id = :id",
        "INSERT INTO payments VALUES (:id, :amount, :reference)"]
    on_returned = ["UPDATE invoices SET paid = paid - :amount WHERE id = :id",
        "INSERT INTO payments VALUES (:id, 0 - :amount, :reference)"]"#;
const VISA: &str = "pm_card_visa";
const RECONCILE: &str = "reconcile --since 1d --wait 0s --source billing.toml";

/// Which queries billing.toml has.
#[derive(Clone, Copy, PartialEq)]
enum File {
    WithTotal,
    WithoutTotal,
}

impl File {
    const BOTH: [File; 2] = [File::WithTotal, File::WithoutTotal];
}

/// Creates the invoice 1 of 80.00 EUR.
async fn open_shop(shop: &Shop, file: File, card: &str) -> Result<()> {
    shop.admin(SCHEMA).await?;
    shop.sql(&format!(
        "INSERT INTO invoices (id, card) VALUES (1, '{card}')"
    ))
    .await?;
    shop.write_queries(QUERIES)?;
    match file {
        File::WithTotal => Ok(()),
        File::WithoutTotal => shop.edit_mapping("total = \"", "# total = \""),
    }
}

/// Creates that invoice, and lets its first attempt be declined. The customer then has a good card.
async fn declined(shop: &Shop, file: File) -> Result<Billing<'_>> {
    open_shop(shop, file, DECLINED).await?;
    let billing = Billing::start(shop).await?;
    billing.charge_all(0, &["declined=1"]).await?;
    shop.sql(&format!("UPDATE invoices SET card = '{VISA}'"))
        .await?;
    Ok(billing)
}

/// The application books money on the invoice 1. A negative amount is a loss.
async fn book(shop: &Shop, reference: &str, cents: i64) -> Result<()> {
    shop.sql(&format!(
        "UPDATE invoices SET paid = paid + {cents} WHERE id = 1;
        INSERT INTO payments VALUES (1, {cents}, '{reference}')"
    ))
    .await
    .map(drop)
}

impl Billing<'_> {
    /// The customer pays on the shop's page. Returns the ids of the PaymentIntent and of its charge.
    async fn pay_in_shop(&self, cents: i64) -> Result<(String, String)> {
        let form = format!(
            "amount={cents}&currency=eur&payment_method={VISA}&confirm=true&metadata[invoice_id]=1"
        );
        let paid = self
            .provider
            .call("POST /v1/payment_intents", &form)
            .await?;
        let text = |key: &str| paid[key].as_str().map(str::to_owned).context("an id");
        Ok((text("id")?, text("latest_charge")?))
    }

    /// The next step of the invoice 1, and whether it is on the list for a person.
    async fn question(&self) -> Result<Option<(NextStepKind, bool)>> {
        let invoice = self.cluster.client.get_balance("1", false).await?;
        let is_listed = invoice.person_reason().is_some();
        Ok(invoice.next_step.map(|step| (step.kind(), is_listed)))
    }

    /// Reports that the dispute du_1 of this payment was won after all.
    async fn win_late(&self, payment: &str) -> Result<()> {
        let mut won = v1::ReportOnPaymentRequest::new("1", payment, v1::PaymentNews::DisputeWon);
        won.entry_id = "du_1".to_owned();
        self.cluster.client.report_on_payment(won).await?;
        Ok(())
    }
}

const ASKS_FOR_TOTAL: Option<(NextStepKind, bool)> = Some((NextStepKind::StateTotal, true));

async fn a_transfer_after_the_charge_is_seen(shop: Shop) -> Result<()> {
    open_shop(&shop, File::WithTotal, VISA).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    billing.run(RECONCILE, 0, &[]).await?;
    book(&shop, "transfer 4711", 8000).await?;
    billing
        .run(RECONCILE, 1, &["its paid amount has changed"])
        .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Review");
    assert_eq!(billing.question().await?, ASKS_FOR_TOTAL);
    billing.state_total("1", 8000, 8000).await?;
    assert_eq!(billing.statuses("1").await?, "Review+8000");
    Ok(())
}

async fn a_row_is_charged_what_its_deposit_and_its_transfer_leave(shop: Shop) -> Result<()> {
    let billing = declined(&shop, File::WithTotal).await?;
    shop.edit_mapping(
        "SELECT reference FROM",
        "SELECT reference, cents AS amount FROM",
    )?;
    billing
        .record("1", EntryKind::Payment, "pi_part", 3000)
        .await?;
    billing.operator("invoice retry 1").await?;
    // The row lacks the deposit, and asks for 80.00.
    billing.charge_all(0, &["charged=0 "]).await?;
    book(&shop, "pi_part", 3000).await?;
    book(&shop, "4711", 1000).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    assert_eq!(billing.charges().await?, "1:4000");
    assert_eq!(shop.count("paid = 8000").await?, 1);
    assert_eq!(billing.statuses("1").await?, "Paid");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_typed_transfer_pays_and_is_booked_in_either_form() -> Result<()> {
    for file in File::BOTH {
        for amount in ["", "--amount 80.00"] {
            let shop = Shop::sqlite()?;
            let billing = declined(&shop, file).await?;
            billing
                .operator(&format!("invoice paid 1 --reference T1 {amount}"))
                .await?;
            billing.charge_all(0, &[]).await?;
            assert_eq!(billing.statuses("1").await?, "Paid");
            assert_eq!(shop.count("paid = 8000").await?, 1);
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_transfer_under_two_texts_is_not_advised_for_a_refund() -> Result<()> {
    let shop = Shop::sqlite()?;
    let billing = declined(&shop, File::WithTotal).await?;
    book(&shop, "4711", 8000).await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    billing
        .record("1", EntryKind::Transfer, "T4711", 8000)
        .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Review");
    billing.state_total("1", 8000, 0).await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    assert_eq!(shop.count("paid = 8000").await?, 1);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_that_is_booked_under_its_charge_counts_once() -> Result<()> {
    let shop = Shop::sqlite()?;
    let billing = declined(&shop, File::WithTotal).await?;
    let (payment, charge) = billing.pay_in_shop(8000).await?;
    book(&shop, &charge, 8000).await?;
    billing.charge_all(0, &[]).await?;
    billing
        .record("1", EntryKind::Payment, &payment, 8000)
        .await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    billing.run(RECONCILE, 0, &[]).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_row_is_submitted_when_it_is_issued_and_charged_when_it_is_due() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, File::WithTotal, VISA).await?;
    shop.sql("UPDATE invoices SET due = '2099-01-01'").await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=0 "]).await?;
    billing
        .record("1", EntryKind::Payment, "pi_early", 3000)
        .await?;
    assert_eq!(billing.statuses("1").await?, "Pending");
    book(&shop, "pi_early", 3000).await?;
    billing.charge_all(0, &["charged=0 "]).await?;
    shop.sql("UPDATE invoices SET due = '2020-01-01'").await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    assert_eq!(billing.charges().await?, "1:5000");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_deposit_that_is_won_late_is_not_charged_again() -> Result<()> {
    for file in File::BOTH {
        let shop = Shop::sqlite()?;
        let billing = declined(&shop, file).await?;
        book(&shop, "pi_part", 3000).await?;
        billing
            .record("1", EntryKind::Payment, "pi_part", 3000)
            .await?;
        billing.charge_all(0, &[]).await?;
        billing
            .record("1", EntryKind::Dispute, "du_1", 3000)
            .await?;
        book(&shop, "pi_part", -3000).await?;
        billing.win_late("pi_part").await?;
        billing.operator("invoice retry 1").await?;
        let exit_code = i32::from(file == File::WithoutTotal);
        billing.charge_all(exit_code, &[]).await?;
        assert_eq!(billing.charges().await?, "");

        book(&shop, "pi_part", 3000).await?;
        if file == File::WithoutTotal {
            assert_eq!(billing.question().await?, ASKS_FOR_TOTAL);
            billing.state_total("1", 8000, 0).await?;
        }
        billing.operator("invoice retry 1").await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        assert_eq!(billing.charges().await?, "1:5000");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_fee_that_is_paid_between_two_scans_is_not_advised_for_a_refund() -> Result<()> {
    for (file, step) in File::BOTH
        .into_iter()
        .zip([NextStepKind::AcceptRise, NextStepKind::StateTotal])
    {
        let shop = Shop::sqlite()?;
        let billing = declined(&shop, file).await?;
        shop.sql("UPDATE invoices SET total = 8500").await?;
        book(&shop, "pi_all", 8500).await?;
        billing
            .record("1", EntryKind::Payment, "pi_all", 8500)
            .await?;
        billing.charge_all(0, &[]).await?;
        assert_eq!(billing.statuses("1").await?, "Review");
        assert_eq!(billing.question().await?, Some((step, true)));
        billing.state_total("1", 8500, 0).await?;
        assert_eq!(billing.statuses("1").await?, "Paid");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_source_switches_to_the_total_and_leaves_finished_invoices_alone() -> Result<()> {
    let shop = Shop::sqlite()?;
    let billing = declined(&shop, File::WithoutTotal).await?;
    shop.sql(&format!(
        "INSERT INTO invoices (id, card) VALUES (2, '{VISA}')"
    ))
    .await?;
    book(&shop, "pi_part", 3000).await?;
    billing
        .record("1", EntryKind::Payment, "pi_part", 3000)
        .await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    // A transfer comes before the shop has booked the loss of the deposit.
    billing
        .record("1", EntryKind::Dispute, "du_1", 3000)
        .await?;
    book(&shop, "4711", 1000).await?;
    assert_eq!(billing.question().await?, ASKS_FOR_TOTAL);

    shop.edit_mapping("# total = ", "total = ")?;
    shop.edit_mapping(
        "SELECT reference FROM",
        "SELECT reference, cents AS amount FROM",
    )?;
    book(&shop, "pi_part", -3000).await?;
    billing.charge_all(0, &[]).await?;
    billing.operator("invoice retry 1").await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    assert_eq!(billing.charges().await?, "1:7000 2:8000");
    let finished = billing.cluster.client.get_balance("2", false).await?;
    assert_eq!(
        finished.journal.and_then(|journal| journal.books?.total),
        None
    );
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_waits_if_its_void_row_has_had_other_money() -> Result<()> {
    // Some applications empty the row that they void.
    for paid in [3000, 0] {
        let shop = Shop::sqlite()?;
        let billing = declined(&shop, File::WithTotal).await?;
        book(&shop, "4711", 3000).await?;
        billing.charge_all(0, &[]).await?;
        shop.sql(&format!(
            "UPDATE invoices SET status = 'void', paid = {paid};
            INSERT INTO invoices (id, card) VALUES (2, '{VISA}')"
        ))
        .await?;
        billing.charge_all(1, &["has counted 30.00 EUR"]).await?;
        shop.sql("UPDATE invoices SET paid = CASE id WHEN 1 THEN 0 ELSE 3000 END")
            .await?;
        billing.operator("invoice answer 1 --archived").await?;
        billing.operator("invoice retry 2").await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        assert_eq!(billing.charges().await?, "2:5000");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_transfer_that_is_typed_before_the_closed_row_is_read_asks() -> Result<()> {
    for amount in ["", "--amount 80.00"] {
        let shop = Shop::sqlite()?;
        let billing = declined(&shop, File::WithTotal).await?;
        book(&shop, "4711", 8000).await?;
        billing
            .operator(&format!("invoice paid 1 --reference T1 {amount}"))
            .await?;
        billing.charge_all(0, &[]).await?;
        assert_eq!(billing.statuses("1").await?, "Review");
        assert_eq!(billing.question().await?, ASKS_FOR_TOTAL);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn without_a_total_two_transfers_in_two_books_ask() -> Result<()> {
    for (in_table, question) in [("4711", ASKS_FOR_TOTAL), ("T1", None)] {
        let shop = Shop::sqlite()?;
        let billing = declined(&shop, File::WithoutTotal).await?;
        book(&shop, in_table, 8000).await?;
        billing.operator("invoice paid 1 --reference T1").await?;
        billing.charge_all(0, &[]).await?;
        assert_eq!(billing.question().await?, question);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_that_makes_up_for_a_lost_deposit_is_not_refunded() -> Result<()> {
    let shop = Shop::sqlite()?;
    let billing = declined(&shop, File::WithoutTotal).await?;
    book(&shop, "pi_part", 3000).await?;
    billing
        .record("1", EntryKind::Payment, "pi_part", 3000)
        .await?;
    billing.charge_all(0, &[]).await?;
    billing
        .record("1", EntryKind::Dispute, "du_1", 3000)
        .await?;
    book(&shop, "4711", 1000).await?;
    billing.charge_all(0, &[]).await?;
    book(&shop, "pi_part", -3000).await?;
    book(&shop, "pi_rest", 7000).await?;
    billing
        .record("1", EntryKind::Payment, "pi_rest", 7000)
        .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Review");
    assert_eq!(billing.question().await?, ASKS_FOR_TOTAL);

    billing
        .operator("invoice answer 1 --total 80.00 --other-money 10.00")
        .await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_loss_that_a_worker_has_booked_is_no_other_money() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, File::WithTotal, VISA).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    billing
        .record("1", EntryKind::Dispute, "du_1", 3000)
        .await?;
    billing.charge_all(0, &[]).await?;
    book(&shop, "4711", 4000).await?;
    for _ in 0..2 {
        billing.charge_all(0, &[]).await?;
        let invoice = billing.cluster.client.get_balance("1", false).await?;
        assert_eq!(invoice.balance.context("a balance")?.paid_minor, 9000);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_that_only_the_state_names_counts_once() -> Result<()> {
    let shop = Shop::sqlite()?;
    let billing = declined(&shop, File::WithTotal).await?;
    shop.edit_mapping("payments = ", "# payments = ")?;
    shop.edit_mapping(
        "END AS state",
        "END AS state, (SELECT max(reference) FROM payments WHERE id = :id) AS reference",
    )?;
    let (payment, _) = billing.pay_in_shop(8000).await?;
    book(&shop, &payment, 8000).await?;
    billing
        .record("1", EntryKind::Payment, &payment, 8000)
        .await?;
    billing.charge_all(0, &[]).await?;
    billing.run(RECONCILE, 0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_waits_if_a_booked_payment_has_left_the_table() -> Result<()> {
    for (has_state, queries) in [(false, File::WithoutTotal), (true, File::WithTotal)] {
        let shop = Shop::sqlite()?;
        open_shop(&shop, queries, VISA).await?;
        if !has_state {
            let file = shop.read("billing.toml")?;
            let state =
                file.find("state = ").context("state")?..file.find("# total").context("total")?;
            shop.edit_mapping(&file[state], "")?;
        }
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        shop.sql(&format!(
            "UPDATE invoices SET total = 0, paid = 0;
            DELETE FROM payments;
            INSERT INTO invoices (id, card, due) VALUES (2, '{VISA}', '2020-02-02')"
        ))
        .await?;
        billing
            .charge_all(1, &["whose payment the table does not list"])
            .await?;
        assert_eq!(billing.charges().await?, "1:8000");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_waits_if_the_share_of_its_void_row_was_struck_elsewhere() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, File::WithoutTotal, DECLINED).await?;
    shop.sql(&format!(
        "INSERT INTO invoices (id, total, card) VALUES (2, 5000, '{DECLINED}')"
    ))
    .await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["declined=2"]).await?;
    let (payment, _) = billing.pay_in_shop(13_000).await?;
    billing.run(&format!("{RECONCILE} --fix"), 1, &[]).await?;
    billing
        .operator(&format!(
            "invoice split 1 --payment {payment} --to 2 --amount 50.00"
        ))
        .await?;
    shop.sql(&format!(
        "UPDATE invoices SET status = 'void' WHERE id = 2;
        INSERT INTO invoices (id, total, card) VALUES (3, 5000, '{VISA}')"
    ))
    .await?;
    billing
        .operator(&format!(
            "charge strike 1 --reference {payment} --evidence slip"
        ))
        .await?;
    billing
        .charge_all(1, &["on which an operator has struck"])
        .await?;
    assert_eq!(billing.charges().await?, "1:13000");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_waits_if_a_person_has_stated_other_money_for_its_void_row() -> Result<()> {
    let shop = Shop::sqlite()?;
    let billing = declined(&shop, File::WithTotal).await?;
    billing.state_total("1", 8000, 3000).await?;
    shop.sql(&format!(
        "UPDATE invoices SET status = 'void';
        INSERT INTO invoices (id, card) VALUES (2, '{VISA}')"
    ))
    .await?;
    billing.charge_all(1, &["has counted 30.00 EUR"]).await?;
    assert_eq!(billing.charges().await?, "");
    Ok(())
}

/// Voids the row 1, issues it again as the row 2, and strikes its payment.
async fn reissue_and_strike(shop: &Shop, billing: &Billing<'_>, payment: &str) -> Result<()> {
    shop.sql(&format!(
        "UPDATE invoices SET status = 'void';
        INSERT INTO invoices (id, card) VALUES (2, '{VISA}')"
    ))
    .await?;
    let strike = format!("charge strike 1 --reference {payment} --evidence slip");
    billing.operator(&strike).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_waits_if_another_customers_payment_was_accepted_and_struck() -> Result<()> {
    for is_accepted in [true, false] {
        let shop = Shop::sqlite()?;
        let billing = declined(&shop, File::WithTotal).await?;
        let mut payment = v1::RecordEntryRequest::new("1", "pi_ben", EntryKind::Payment);
        payment.amount_minor = 8000;
        payment.currency = "EUR".to_owned();
        payment.test = true;
        payment.paid_by.get_or_insert_default().provider_customer_id = "cus_ben".to_owned();
        billing.cluster.client.record_entry(payment).await?;
        if is_accepted {
            billing
                .operator("charge resolve 1 --charged pi_ben --evidence agreed")
                .await?;
        }
        reissue_and_strike(&shop, &billing, "pi_ben").await?;
        if is_accepted {
            billing.charge_all(1, &["has struck pi_ben"]).await?;
            assert_eq!(billing.charges().await?, "");
        } else {
            billing.charge_all(0, &["charged=1 "]).await?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_waits_even_if_its_due_date_moves_far_from_the_payment() -> Result<()> {
    let shop = Shop::sqlite()?;
    let billing = declined(&shop, File::WithTotal).await?;
    billing
        .operator("invoice paid 1 --reference t1 --amount 80.00 --date 2020-01-15")
        .await?;
    reissue_and_strike(&shop, &billing, "t1").await?;
    let held = ["has struck t1", "has paid nothing, refund nothing"];
    billing.charge_all(1, &held).await?;
    shop.sql("UPDATE invoices SET due = '2021-01-01' WHERE id = 2")
        .await?;
    billing.operator("invoice retry 2").await?;
    billing.charge_all(1, &held).await?;
    let copy = billing.cluster.client.get_balance("2", false).await?;
    assert_eq!(copy.revision, 2, "the ledger has the new date");
    assert_eq!(billing.charges().await?, "");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn reconcile_takes_no_payment_of_a_files_invoice_for_a_deposit() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, File::WithoutTotal, VISA).await?;
    let billing = Billing::start(&shop).await?;
    let (payment, _) = billing.pay_in_shop(8000).await?;
    book(&shop, &payment, 8000).await?;
    // A deposit is older than our charge, and the provider counts whole seconds.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let mut bill = invoice("1", "ana", 8000);
    bill.currency = "EUR".to_owned();
    billing.cluster.submit([bill]).await?;
    billing
        .run("--until-empty --skip-earlier-payments", 0, &["charged=1 "])
        .await?;
    billing.run(RECONCILE, 1, &["80.00 EUR too much"]).await
}

#[tokio::test]
async fn an_answer_that_the_query_payments_would_take_back_is_refused() -> Result<()> {
    // The application has the transfer under another text, or under none.
    for reference in ["'4711'", "NULL"] {
        let shop = Shop::sqlite()?;
        let billing = declined(&shop, File::WithoutTotal).await?;
        shop.sql(&format!(
            "UPDATE invoices SET paid = 3000;
            INSERT INTO payments VALUES (1, 3000, {reference})"
        ))
        .await?;
        billing.charge_all(0, &[]).await?;
        billing
            .operator("invoice paid 1 --reference t4711 --amount 30.00")
            .await?;
        let cluster = &billing.cluster;
        let advice = billingctl(cluster, "invoice explain 1", 0, &["--other-money"]).await?;
        assert!(!advice.contains("source counted"), "{advice}");
        let counted = "source counted 1 --reference t4711";
        billingctl(cluster, counted, 1, &["would take this answer back"]).await?;

        billing.state_total("1", 8000, 0).await?;
        billing.charge_all(0, &[]).await?;
        let invoice = cluster.client.get_balance("1", false).await?;
        assert_eq!(invoice.balance.context("a balance")?.due_minor, 5000);
        assert_eq!(billing.question().await?, None);
    }
    Ok(())
}

#[tokio::test]
async fn reconcile_names_a_paid_row_that_has_fallen_before_its_booking() -> Result<()> {
    for discount in [1100, 0] {
        let shop = Shop::sqlite()?;
        let billing = declined(&shop, File::WithoutTotal).await?;
        billing.state_total("1", 8000, 0).await?;
        let (payment, _) = billing.pay_in_shop(8000).await?;
        billing
            .record("1", EntryKind::Payment, &payment, 8000)
            .await?;
        shop.sql(&format!("UPDATE invoices SET total = total - {discount}"))
            .await?;
        billing
            .charge_all(1, &["book it in the application"])
            .await?;
        book(&shop, &payment, 8000).await?;
        let fix = format!("{RECONCILE} --fix");
        if discount == 0 {
            billing.run(&fix, 0, &[]).await?;
            continue;
        }
        // Neither a repair nor a scan ends the difference.
        for _ in 0..2 {
            let words = ["has asked for 69.00 EUR", "invoice answer 1 --total"];
            billing.run(&fix, 1, &words).await?;
            billing.charge_all(0, &[]).await?;
            let invoice = billing.cluster.client.get_balance("1", false).await?;
            assert!(invoice.person_reason().is_some());
        }
        billing.state_total("1", 6900, 0).await?;
        billing.charge_all(0, &[]).await?;
        assert_eq!(billing.statuses("1").await?, "Review+1100");
    }
    Ok(())
}

#[tokio::test]
async fn the_question_whether_money_came_twice_shows_the_payments_of_the_row() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, File::WithTotal, VISA).await?;
    shop.edit_mapping(
        "SELECT reference FROM",
        "SELECT reference, cents AS amount FROM",
    )?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    // Too long for an id of the ledger.
    let decorated = format!("pi_1:cus_1@pk_{}", "x".repeat(130));
    book(&shop, &decorated, 5000).await?;
    shop.sql(
        "UPDATE invoices SET paid = paid + 3000;
        INSERT INTO payments VALUES (1, 3000, NULL)",
    )
    .await?;
    billing.run(&format!("{RECONCILE} --fix"), 1, &[]).await?;
    let words = [
        "really came twice",
        "with 80.00 EUR (an entry in billingd)",
        &format!("{decorated}\" with 50.00 EUR (no entry in billingd)"),
        "a line without a reference with 30.00 EUR",
    ];
    for command in ["invoice explain 1", "invoice get 1"] {
        billingctl(&billing.cluster, command, 0, &words).await?;
    }
    Ok(())
}
