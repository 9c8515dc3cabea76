//! An operator reads the results of a worker's charge run.

use anyhow::Result;
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::billingctl;

use crate::common::TestBed;

#[tokio::test]
#[ignore = "long"]
async fn the_declines_of_a_worker_are_listed_and_explained() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let cluster = &test.cluster;
    cluster.submit([invoice("b", "ben", 1_250)]).await?;
    let poor = "--payment-method=pm_card_visa_chargeDeclinedInsufficientFunds";
    test.charge_all(&[poor], &["declined=1"]).await?;
    let list = "invoice list -o name --declined insufficient_funds";
    assert_eq!(billingctl(cluster, list, 0, &[]).await?, "b\n");
    let declined = ["declined the charge (insufficient_funds)", "follows in 23h"];
    billingctl(cluster, "invoice explain b", 0, &declined).await?;
    Ok(())
}
