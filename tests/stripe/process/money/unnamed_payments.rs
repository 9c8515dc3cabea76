//! A customer pays a row's amount through a link that passes no metadata on. `api/entrances.rs` has
//! the cases with calls.

use anyhow::{Context, Result};
use billing_client::v1::PersonReason;

use crate::source::shop::{Billing, Shop};

#[tokio::test]
#[ignore = "long"]
async fn a_row_is_charged_only_if_the_unnamed_payment_is_for_something_else() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.admin(
        "CREATE TABLE invoices (id text PRIMARY KEY, total integer, paid integer DEFAULT 0);
         CREATE TABLE payments (id text, amount integer, reference text);
         INSERT INTO invoices (id, total) VALUES ('other', 500), ('same', 700)",
    )
    .await?;
    shop.write_queries(
        r#"amounts = "minor"
        owed = """SELECT id, 'ana' AS customer, total - paid AS amount, 'EUR' AS currency,
            date('now', '-1 day') AS due, 'cus_ana' AS provider_customer,
            'pm_card_visa' AS payment_method FROM invoices WHERE paid < total"""
        state = "SELECT iif(paid < total, 'open', 'paid') AS state FROM invoices WHERE id = :id"
        total = "SELECT total, paid FROM invoices WHERE id = :id"
        payments = "SELECT reference, amount FROM payments WHERE id = :id"
        on_paid = ["UPDATE invoices SET paid = paid + :amount WHERE id = :id",
            "INSERT INTO payments VALUES (:id, :amount, :reference)"]"#,
    )?;
    let billing = Billing::with_sandbox(&shop, &["--create-payers", "all"]).await?;
    let pay = async |amount: u64| {
        let form = format!(
            "amount={amount}&currency=eur&customer=cus_ana&payment_method=pm_card_visa&confirm=true"
        );
        billing
            .provider
            .call("POST /v1/payment_intents", &form)
            .await
    };
    let need = async |id| -> Result<_> {
        let invoice = billing.cluster.client.get_balance(id, false).await?;
        Ok(invoice.person_reason())
    };
    // No worker has seen the rows yet.
    pay(500).await?;
    let paid = pay(700).await?;
    billing.charge_all(0, &[]).await?;
    for id in ["other", "same"] {
        assert_eq!(need(id).await?, Some(PersonReason::Held));
    }

    let reference = paid["id"].as_str().context("no id")?;
    shop.sql(&format!(
        "INSERT INTO payments VALUES ('same', 700, '{reference}');
         UPDATE invoices SET paid = 700 WHERE id = 'same'"
    ))
    .await?;
    billing.operator("invoice retry other").await?;
    billing.charge_all(0, &[]).await?;
    for id in ["other", "same"] {
        assert_eq!(need(id).await?, None, "{id}");
    }
    let charges = billing.charges().await?;
    assert!(charges.ends_with("other:500"), "{charges}");
    assert_eq!(shop.sql("SELECT sum(paid) FROM invoices").await?, "1200");
    Ok(())
}
