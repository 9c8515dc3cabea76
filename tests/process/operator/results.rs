//! An operator reads the results of a charge run and changes many invoices at once, on a real
//! cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use billing_testkit::harness::steps::{billingctl, command, start_cluster};
use billing_testkit::harness::{Cluster, invoice, invoices, run};
use tokio::net::TcpListener;

use crate::counting_proxy::count_answers;
use crate::office::{Office, declined_for_a_day, declined_for_good};

/// Runs `billingctl invoice LINE`, checks its exit code and words, and returns its stdout.
async fn check(cluster: &Cluster, line: &str, code: i32, words: &[&str]) -> Result<String> {
    billingctl(cluster, &format!("invoice {line}"), code, words).await
}

async fn ids(cluster: &Cluster, filter: &str) -> Result<String> {
    let names = check(cluster, &format!("list -o name {filter}"), 0, &[]).await?;
    Ok(names.trim().replace('\n', " "))
}

#[tokio::test]
#[ignore = "long"]
async fn unpaid_invoices_are_listed_explained_and_changed_together() -> Result<()> {
    let mut test = Office::start().await?;
    let cluster = &test.cluster;
    let bills = [("=1+1", "cem"), ("a", "ana"), ("b", "ben"), ("c", "cem")];
    cluster
        .submit(bills.map(|(id, customer)| invoice(id, customer, 1_250)))
        .await?;
    let declines = [
        ("ben", declined_for_a_day("insufficient_funds")),
        ("cem", declined_for_good("expired_card")),
    ];
    test.charge_all(&declines).await?;
    assert_eq!(test.app.amounts(), [1_250]);

    assert_eq!(ids(cluster, "--unpaid --since 1h").await?, "=1+1 b c");
    assert_eq!(ids(cluster, "--declined insufficient_funds").await?, "b");
    assert_eq!(ids(cluster, "--paid-since 1h").await?, "a");
    assert_eq!(ids(cluster, "--paid-before 1h").await?, "");
    check(cluster, "explain a", 0, &["12.50 EUR", "It is paid"]).await?;
    let declined = [
        "declined the charge (insufficient_funds)",
        "may do so in 23h",
    ];
    check(cluster, "explain b", 0, &declined).await?;

    let csv = check(cluster, "list -o csv", 0, &["\n'=1+1,cem,1250,EUR,"]).await?;
    test.write("list.csv", &csv)?;
    let three = ["3 invoices, 37.50 EUR"];
    let two = ["2 invoices, 25.00 EUR"];
    let listed = "cancel --file list.csv --reason x";
    check(cluster, &format!("{listed} --dry-run"), 1, &three).await?;
    check(cluster, "cancel --unpaid --reason x --yes", 1, &three).await?;
    check(cluster, "cancel --unpaid --reason x --expect 2", 1, &three).await?;
    check(cluster, "cancel b --reason x --dry-run", 0, &[]).await?;
    check(cluster, "paid b --reference x --dry-run", 0, &[]).await?;
    check(cluster, "requeue c --reason x --dry-run", 0, &[]).await?;
    assert_eq!(ids(cluster, "--status pending").await?, "b");
    assert_eq!(ids(cluster, "--status failed").await?, "=1+1 c");

    check(cluster, &format!("{listed} --yes"), 1, &three).await?;
    check(cluster, "requeue --customer cem --reason x -y", 0, &[]).await?;
    assert_eq!(ids(cluster, "--status cancelled").await?, "=1+1 b c");
    let requeue = "requeue --customer cem --status cancelled --reason x -y";
    check(cluster, requeue, 0, &two).await?;
    check(cluster, "paid --customer cem --reference t1 -y", 0, &two).await?;
    assert_eq!(ids(cluster, "--status paid").await?, "=1+1 a c");

    cluster.client.strike_payment("c", "t1", "returned").await?;
    test.write("list.csv", "invoice_id,reference\nc,t1")?;
    for selection in ["--file list.csv", "--customer cem --reference t1"] {
        let again = format!("paid {selection} --other-reference -y");
        check(cluster, &again, 1, &["t1 was struck"]).await?;
    }
    assert_eq!(ids(cluster, "--status failed").await?, "c");
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_long_list_is_complete_and_has_the_same_payment_dates_as_a_short_one() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    cluster.submit(invoices(1_100)).await?;
    check(
        &cluster,
        "paid --unpaid --reference t1 --expect 1100",
        0,
        &[],
    )
    .await?;
    let long = check(&cluster, "list --paid-since 1h -o csv", 0, &[]).await?;
    assert_eq!(long.lines().count(), 1 + 1_100);
    let short = check(&cluster, "list --limit 70 -o csv", 0, &["there are more"]).await?;
    assert!(long.starts_with(&short), "{short}");
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_cancellations_reads_no_history_of_a_submitted_or_declined_invoice() -> Result<()>
{
    let mut test = Office::start().await?;
    let cluster = &test.cluster;
    cluster.submit([invoice("declined", "ben", 1_250)]).await?;
    test.charge_all(&[("ben", declined_for_a_day("insufficient_funds"))])
        .await?;
    cluster.submit([invoice("submitted", "ana", 1_250)]).await?;
    test.write("list.csv", "invoice_id\ndeclined\nsubmitted\n")?;

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let bytes = Arc::new(AtomicU64::new(0));
    let counter = tokio::spawn(count_answers(listener, cluster.endpoint(1), bytes.clone()));
    let read_by_plan = || {
        let line = "invoice cancel --file list.csv --reason x --dry-run";
        let mut command = command(&format!("billingctl --endpoints {address} {line}"))?;
        run(command.current_dir(cluster.folder()))?.expect(0, &["2 invoices"])?;
        anyhow::Ok(bytes.swap(0, Ordering::Relaxed))
    };
    let short = read_by_plan()?;
    // Each round adds two records to each history, with some 200 bytes each.
    let session = cluster.client.session("cem").await?;
    for _ in 0..20 {
        for id in ["declined", "submitted"] {
            session.acquire(id).await?.release().await?;
        }
    }
    let long = read_by_plan()?;
    assert!(long < short + 4_000, "{short} and {long} bytes");
    counter.abort();
    test.cluster.stop().await
}
