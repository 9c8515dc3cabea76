//! A file without the query `state`: the signs on a paid row tell a copy from the next invoice.

use anyhow::Result;

use super::shop::{Billing, Shop, on_all_databases};

on_all_databases!(a_void_row_has_a_sign_and_a_filed_one_has_none);

const SCHEMA: &str = "
    CREATE TABLE invoices (id integer PRIMARY KEY, customer varchar(9) DEFAULT 'ana',
        cents integer DEFAULT 8000, paid integer DEFAULT 0, status varchar(12) DEFAULT 'sent',
        etat integer DEFAULT 2, deleted_at date DEFAULT '1900-01-01', due date DEFAULT '2020-01-01');
    CREATE TABLE avoirs (facture integer);
    INSERT INTO invoices (id) VALUES (1)";

/// Writes a file whose `owed` has this condition, and whose `on_paid` has these assignments.
fn write_file(shop: &Shop, condition: &str, assignments: &str) -> Result<()> {
    shop.write_queries(&format!(
        r#"amounts = "minor"
        archived = ["7"]
        owed = "SELECT i.id, customer, cents - paid AS amount, 'EUR' AS currency, due FROM invoices i WHERE {condition}"
        on_paid = "UPDATE invoices SET {assignments} WHERE id = :id""#
    ))
}

async fn a_void_row_has_a_sign_and_a_filed_one_has_none(shop: Shop) -> Result<()> {
    // The condition of `owed`, what `on_paid` sets, what the application sets later, and the sign.
    const CASES: &str = "
        paid < cents                   | paid = :amount  | etat = 5                  |
        paid < cents                   | paid = :amount  | status = 'Cancelled'      | status is \"Cancelled\"
        paid < cents                   | paid = :amount  | deleted_at = '2020-02-02' | deleted_at is \"2020-02-02\"
        i.etat = 2 AND paid < cents    | paid = :amount  | due = '2020-01-02'        |
        i.etat = 2 AND paid < cents    | paid = :amount  | etat = 5                  | i.etat = 2 no longer holds for it
        i.etat = 2 AND paid < cents    | paid = :amount  | etat = 7                  |
        i.etat IN (2, 3)               | etat = 4        | due = '2020-01-02'        |
        i.etat IN (2, 3)               | etat = 4        | etat = 5                  | i.etat IN (2, 3) no longer holds for it
        status = 'sent'                | status = 'done' | status = 'paid'           |
        status = 'sent'                | status = 'done' | status = 'mitatoity'      | status = 'sent' no longer holds for it
        etat = 2                       | paid = :amount  | etat = 4                  |
        paid = 0 AND i.id NOT IN (SELECT facture FROM avoirs) | paid = 1 | etat = 2  | i.id NOT IN (SELECT facture FROM avoirs) no longer holds for it";
    shop.admin(SCHEMA).await?;
    shop.admin("INSERT INTO invoices (id) VALUES (2);\nINSERT INTO avoirs VALUES (1)")
        .await?;
    for case in CASES.lines().skip(1) {
        let cells: Vec<_> = case.split('|').map(str::trim).collect();
        write_file(&shop, cells[0], cells[1])?;
        shop.sql(&format!(
            "DELETE FROM invoices WHERE id = 1;
            INSERT INTO invoices (id) VALUES (1);
            UPDATE invoices SET {} WHERE id = 1;
            UPDATE invoices SET {} WHERE id = 1",
            cells[1].replace(":amount", "8000"),
            cells[2]
        ))
        .await?;
        let source = shop.table().await?;
        source.create_tables().await?;
        let sign = source.void_signs(&["1"], "2").await?.remove("1");
        assert_eq!(sign.unwrap_or_default(), cells[3], "{case}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_with_another_amount_and_date_waits_for_an_answer() -> Result<()> {
    for (void, answer, charges) in [
        ("status = 'void'", "--move-to 2", "1:8000 2:1000"),
        ("etat = 5", "--archived", "1:8000 2:9000"),
    ] {
        let shop = Shop::sqlite()?;
        shop.admin(SCHEMA).await?;
        write_file(&shop, "etat = 2 AND paid < cents", "paid = paid + :amount")?;
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        shop.sql(&format!(
            "UPDATE invoices SET {void};
            INSERT INTO invoices (id, cents, due) VALUES (2, 9000, '2020-02-01')"
        ))
        .await?;
        let question = "may replace the paid row \"1\", which may be void";
        billing.charge_all(1, &[question]).await?;
        assert_eq!(billing.charges().await?, "1:8000");

        billing
            .operator(&format!("invoice answer 1 {answer}"))
            .await?;
        billing.operator("invoice retry 2").await?;
        billing.charge_all(0, &[]).await?;
        assert_eq!(billing.charges().await?, charges);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn monthly_invoices_are_charged_although_the_application_files_the_paid_ones() -> Result<()> {
    let shop = Shop::sqlite()?;
    shop.admin(SCHEMA).await?;
    shop.sql("INSERT INTO invoices (id, customer) VALUES (2, 'b'), (3, 'c'), (4, 'd'), (5, 'e')")
        .await?;
    write_file(&shop, "etat = 2 AND paid < cents", "paid = paid + :amount")?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=5 "]).await?;
    shop.sql(
        "UPDATE invoices SET etat = 4;
        INSERT INTO invoices (id, customer, due) SELECT id + 10, customer, '2020-02-01' FROM invoices",
    )
    .await?;
    billing.charge_all(0, &["charged=5 "]).await?;

    // A word for void is never routine.
    shop.sql(
        "UPDATE invoices SET status = 'void';
        INSERT INTO invoices (id) VALUES (21)",
    )
    .await?;
    billing.charge_all(1, &["status is \"void\""]).await?;
    assert_eq!(billing.provider.charged().await?, 10);
    Ok(())
}
