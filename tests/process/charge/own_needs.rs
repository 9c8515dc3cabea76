//! Own charges that need a person. Every tool must list the same ones, until each is dealt with.

use anyhow::Result;
use billing_client::PaymentNews;
use billing_testkit::harness::application::{Fate, TOTAL};

use crate::office::{Office, ctl};
use crate::shared::needs::{check_all_agree, page};

#[tokio::test]
#[ignore = "long"]
async fn every_tool_shows_the_same_needs_of_own_charges() -> Result<()> {
    let test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    for (id, fate) in [
        ("returned", Fate::Charged),
        ("overpaid", Fate::Charged),
        ("paid", Fate::Charged),
        ("expired", Fate::DeclinedForGood),
    ] {
        test.app.charge(cluster, id, fate).await?;
    }
    let returned = PaymentNews::returned("returned", "pay_0", "back-0", TOTAL);
    cluster.client.report_payment(returned).await?;
    ctl(
        &test,
        "invoice paid overpaid --reference t1 --amount 5.00",
        0,
        &[],
    )?;
    let needs = [
        ("question", "overpaid"),
        ("money_returned", "returned"),
        ("failed", "expired"),
    ];
    check_all_agree(cluster, &needs).await?;
    let listed = page(cluster, "/invoices?needs=failed").await?;
    assert!(listed.contains("<tr data-key=\"expired\""), "{listed}");

    for line in [
        "invoice refunded overpaid --payment t1 --amount 5.00 --reference r1",
        "invoice retry returned",
        "invoice retry expired",
    ] {
        ctl(&test, line, 0, &[])?;
    }
    test.charge_all(&[]).await?;
    check_all_agree(cluster, &[]).await?;
    for (id, payments) in [
        ("returned", 2),
        ("overpaid", 1),
        ("paid", 1),
        ("expired", 1),
    ] {
        assert_eq!(test.app.taken(id), vec![TOTAL; payments], "{id}");
    }
    Ok(())
}
