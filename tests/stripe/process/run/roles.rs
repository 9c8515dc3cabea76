//! The roles that a worker needs, and the roles with which a caller may state the total of a row.

use anyhow::Result;
use billing_testkit::harness::steps::{billingctl, code_block};
use billing_testkit::harness::{Provider, TIMEOUT, wait_until};

use crate::common::TestBed;
use crate::money::stated_totals::read_row;
use crate::shared::token_cluster::{TokenCluster, actors_of};

#[tokio::test]
async fn a_clerk_states_a_total_and_only_an_operator_raises_it() -> Result<()> {
    let bed = TokenCluster::start(1).await?;
    read_row(&bed.cluster.client, "row", 8_000, 0).await?;
    for (name, total, code, words) in [
        ("ben", "70.00", 2, "needs the role operator or clerk"),
        ("clerk", "70.00", 0, "70.00 EUR are due"),
        ("clerk", "80.00", 0, "80.00 EUR are due"),
        ("clerk", "80.01", 2, "a total above 80.00 EUR"),
        ("operator", "90.00", 0, "90.00 EUR are due"),
    ] {
        let line = format!("invoice answer row --total {total} --other-money 0");
        bed.billingctl(&format!("{line} --token-file {name}"))?
            .expect(code, &[words])?;
    }
    read_row(&bed.cluster.client, "deposit", 8_000, 3_000).await?;
    let line = "invoice answer deposit --total 80.00 --other-money 29.99";
    bed.billingctl(&format!("{line} --token-file clerk"))?
        .expect(2, &["more due than the 50.00 EUR"])?;
    bed.billingctl(&format!("{line} --token-file operator"))?
        .expect(0, &["50.01 EUR are due"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_roles_worker_and_gate_are_enough_for_a_charge_run() -> Result<()> {
    let bed = TokenCluster::start(1).await?;
    let provider = Provider::start(bed.folder.path(), &[]).await?;
    let flags = [&*bed.token_flag("ben"), "--until-empty"];
    provider
        .worker("ana", &bed.cluster.endpoints(), &flags)?
        .expect_exit(0, &["charged=20 "])
        .await?;
    provider.expect_paid(&bed.cluster.client, 20).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn without_the_operator_token_a_worker_makes_only_a_plain_charge_run() -> Result<()> {
    let flag = "--operator-token".to_owned();
    let test = TestBed::with_options(&[], |options| options.flags.push(flag)).await?;
    test.write(
        "invoices.csv",
        "invoice_id,customer_id,amount_minor,currency\ninv-1,ana,500,EUR\n",
    )?;
    billingctl(&test.cluster, "invoice submit invoices.csv", 0, &[]).await?;
    let client = &test.cluster.client;

    let secret = test.write("secret", "whsec_0123456789abcdef0123456789abcdef")?;
    let manual = include_str!("../../../../docs/stripe/database.md");
    let source = test.write("source.toml", code_block(manual, "toml")?)?;
    for flags in [
        &[
            "--webhook-listen=127.0.0.1:0",
            "--webhook-secret-file",
            &secret,
        ][..],
        &["--source", &source],
        &["reconcile", "--since=today", "--fix"],
    ] {
        let mut worker = test.start_worker("refused", flags)?;
        worker
            .expect_exit(2, &["needs a token", "--token-file"])
            .await?;
    }

    let payers = test.write_payers(&["ben,,pm_card_visa"])?;
    let _worker = test.start_worker("plain", &["--payers", &payers])?;
    let is_postponed = async || Ok(!actors_of(client, "postponed").await?.is_empty());
    wait_until("the invoice waits for its payer", TIMEOUT, is_postponed).await?;
    test.write_payers(&["ana,,pm_card_visa"])?;
    let is_charged = async || Ok(test.provider.charged().await? == 1);
    wait_until("the invoice is charged", TIMEOUT, is_charged).await?;
    Ok(())
}
