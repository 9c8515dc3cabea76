//! An export may have a payment deducted that billingd then finds at the provider.

use anyhow::Result;
use billing_testkit::harness::steps::billingctl;

use crate::common::TestBed;

#[tokio::test]
#[ignore = "long"]
async fn an_open_amount_waits_for_its_total_if_an_older_payment_exists() -> Result<()> {
    let test = TestBed::start(&["--create-payers", "all"]).await?;
    let payers = test.write_payers(&["ana,cus_ana,pm_card_visa"])?;
    for id in ["deducted", "whole"] {
        let form = format!(
            "amount=3000&currency=eur&customer=cus_ana&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]={id}"
        );
        test.provider
            .call("POST /v1/payment_intents", &form)
            .await?;
    }
    let export = test.write(
        "export.csv",
        "Invoice,Customer,Total,Amount Paid,Currency\n\
         deducted,ana,80.00,30.00,EUR\nwhole,ana,80.00,0.00,EUR\ncash,ana,80.00,30.00,EUR\n",
    )?;
    let columns = "invoice_id=Invoice,customer_id=Customer,amount=Total,currency=Currency";
    let submit = format!("invoice submit {export} --amounts decimal --columns {columns}");
    let charge = format!("--until-empty --patience 30s --payers {payers}");
    // The same file again answers nothing.
    for line in [submit.clone(), format!("{submit} --correct-attempted")] {
        billingctl(&test.cluster, &line, 0, &[]).await?;
        test.worker(&charge)?;
        test.expect_balances(&["deducted REVIEW due=2000", "whole PAID", "cash PAID"])
            .await?;
    }
    let words = ["gave an open amount", "--correct-attempted"];
    billingctl(&test.cluster, "invoice explain deducted", 0, &words).await?;

    let total = test.write(
        "total.csv",
        "invoice_id,customer_id,amount_minor,currency\ndeducted,ana,8000,EUR\n",
    )?;
    let correct = format!("invoice submit {total} --correct-attempted");
    billingctl(&test.cluster, &correct, 0, &[]).await?;
    test.worker(&charge)?.expect(0, &[])?;
    let books = test.provider.books().await?.invoices;
    for (id, taken) in [("deducted", 8000), ("whole", 8000), ("cash", 5000)] {
        let sum: u64 = books[id].iter().map(|charge| charge.1).sum();
        assert_eq!(sum, taken, "{id}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_amount_that_is_called_partly_paid_is_an_open_amount() -> Result<()> {
    let test = TestBed::start(&["--create-payers", "all"]).await?;
    let payers = test.write_payers(&["ana,cus_ana,pm_card_visa"])?;
    let form = "amount=3000&currency=eur&customer=cus_ana&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]=inv";
    test.provider.call("POST /v1/payment_intents", form).await?;
    let export = test.write(
        "export.csv",
        "Invoice,Customer,Amount,Balance,Status,Currency\ninv,ana,50.00,50.00,Partially paid,EUR\n",
    )?;
    let columns = "invoice_id=Invoice,customer_id=Customer,amount=Balance";
    let submit = format!("invoice submit {export} --amounts decimal --columns {columns}");
    billingctl(&test.cluster, &submit, 0, &[]).await?;
    test.worker(&format!("--until-empty --patience 30s --payers {payers}"))?;
    test.expect_balances(&["inv REVIEW due=2000"]).await
}
