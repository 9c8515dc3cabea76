//! A worker charges after a clerk has loaded a bank's statement.

use crate::common::TestBed;
use anyhow::Result;
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::billingctl;

#[tokio::test]
async fn workers_charge_what_a_statement_leaves_open() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.cluster
        .submit(["a", "b", "c"].map(|id| invoice(id, id, 8_000)))
        .await?;
    let statement = "invoice_id,reference,amount\na,t1,30.00\nb,t2,50.00\nb,t3,30.00\nc,t4,90.00\n";
    let load = format!(
        "invoice paid --file {} --yes",
        test.write("bank.csv", statement)?
    );
    billingctl(&test.cluster, &load, 0, &[]).await?;
    test.charge_all(&[], &[]).await?;
    assert_eq!(test.amounts().await?, [5_000]);
    Ok(())
}
