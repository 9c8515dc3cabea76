//! A reconciliation meets the payments of an application that charges by itself.

use anyhow::{Context, Result};
use billing_testkit::harness::application::{Application, Fate, TOTAL};

use crate::common::TestBed;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn reconcile_neither_misses_nor_repeats_an_applications_payment() -> Result<()> {
    let test = TestBed::start(&["--create-payers", "all"]).await?;
    let app = Application::default();
    app.charge(&test.cluster, "elsewhere", Fate::Charged)
        .await?;
    // These two go through the workers' account, with the invoice in their metadata.
    for (id, fate) in [("keyed", Fate::ChargedWithoutId), ("open", Fate::ReplyLost)] {
        app.charge(&test.cluster, id, fate).await?;
        let form = format!(
            "amount={TOTAL}&currency=eur&customer=cus-1&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]={id}"
        );
        test.post("/v1/payment_intents", &form).await?;
    }
    test.reconcile("--since yesterday --fix --wait 1s", &[])?;
    for (id, paid) in [("elsewhere", TOTAL), ("keyed", TOTAL), ("open", 0)] {
        let invoice = test.cluster.client.get_balance(id, false).await?;
        assert_eq!(invoice.balance.context("no balance")?.paid_minor, paid);
    }
    Ok(())
}
