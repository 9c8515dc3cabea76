//! An operator records part payments, credit notes and refunds with `billingctl`, on a real node.

use anyhow::Result;
use billing_testkit::harness::{Cluster, invoice};

use crate::office::{Office, charged};

async fn start(ids: &[&str]) -> Result<Office> {
    let test = Office::start().await?;
    let bills: Vec<_> = ids.iter().map(|id| invoice(*id, "ana", 8_000)).collect();
    test.cluster.submit(bills).await?;
    Ok(test)
}

/// Runs `billingctl LINE`, and checks its exit code and words, however wide its columns are.
async fn check(cluster: &Cluster, line: &str, code: i32, words: &[&str]) -> Result<()> {
    let finished = cluster
        .billingctl(&line.split(' ').collect::<Vec<_>>())
        .await?;
    let printed = format!("{} {}", finished.stdout, finished.stderr)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    assert_eq!(finished.code, Some(code), "{line}: {printed}");
    for words in words {
        assert!(printed.contains(words), "{line}: no {words:?} in {printed}");
    }
    Ok(())
}

#[tokio::test]
async fn an_application_charges_what_is_left_after_a_part_payment_and_a_credit_note() -> Result<()>
{
    let mut test = start(&["a", "b"]).await?;
    let cluster = &test.cluster;
    let part = "invoice paid a --reference t1 --amount 30,00 --date 2020-02-03";
    let credit = "invoice credit a --reference CN-1 --amount 10.00";
    for (line, open) in [(part, "50"), (part, "50"), (credit, "40"), (credit, "40")] {
        let open = format!("open {open}.00 EUR");
        check(cluster, line, 0, &["status PENDING", &open]).await?;
    }
    let cancel = "invoice cancel --customer ana --reason x --dry-run";
    check(cluster, cancel, 0, &["2 invoices, 120.00 EUR"]).await?;
    let february = "invoice list --payment-before 2020-03 -o csv";
    let row = ",7000,1000,3000,0,0,4000,0,2020-02-03T00:00:00Z,";
    check(cluster, february, 0, &[row]).await?;
    let since = ["no invoice matches"];
    check(cluster, "invoice list --payment-since 2020-03", 0, &since).await?;
    check(
        cluster,
        "invoice paid b --reference t2 --amount 5.00",
        0,
        &[],
    )
    .await?;
    let kept = ["CANCELLED", "5.00 EUR that the customer has paid"];
    check(cluster, "invoice cancel b --reason x", 0, &kept).await?;
    let requeue = "invoice requeue b --reason x --dry-run";
    check(cluster, requeue, 0, &["1 invoice, 75.00 EUR"]).await?;

    assert_eq!(charged(&test).await?, [4_000]);
    let story = [
        "It is paid.",
        r#"The amount of "t1" is 30.00 EUR."#,
        "Credit note CN-1 lowered the invoice by 10.00 EUR.",
    ];
    check(cluster, "invoice explain a", 0, &story).await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_recorded_refund_of_the_excess_ends_the_review() -> Result<()> {
    let mut test = start(&["a"]).await?;
    let cluster = &test.cluster;
    let refund = "invoice refunded a --payment t1 --amount 20.00 --reference";
    let too_much = "invoice paid a --reference t1 --amount 100.00";
    check(
        cluster,
        too_much,
        0,
        &["REVIEW", "20.00 EUR too much", refund],
    )
    .await?;
    for _ in 0..2 {
        let refunded = ["status PAID", "refunded 20.00 EUR"];
        check(cluster, &format!("{refund} r1"), 0, &refunded).await?;
    }
    let story = ["Refund r1 gave back 20.00 EUR of payment t1."];
    check(cluster, "invoice explain a", 0, &story).await?;
    test.cluster.stop().await
}
