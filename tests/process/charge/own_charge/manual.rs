//! Runs the gRPC program of the manual as a reader would copy it, at a provider without keys.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use billing_client::v1::InvoiceStatus;
use billing_testkit::harness::steps::{billingctl, start_cluster, start_in};
use billing_testkit::harness::{Cluster, TIMEOUT, wait_until};
use billing_testkit::python_with;

const PAGE: &str = include_str!("../../../../docs/reference/grpc.md");
const CHARGE_HERE: &str = "payments.append(";
/// The provider's books are a file, with one line for each charge.
const CHARGE: &str =
    "print(permission.amount_minor, file=open('books', 'a'), flush=True); payments.append(";
const OUTCOME: &str = r#"dict(charged={"payment_id": "pay_30"})"#;
/// The provider's search shows no payment.
const SEARCH_IS_EMPTY: (&str, &str) = ("for payment in payments", "for payment in []");
/// The program exits with the state's message, where it would wait for its next call.
const EXIT_AT_WAIT: (&str, &str) = (
    "time.sleep(state.call_again_in_ms / 1000)",
    "sys.exit(state.message)",
);

/// Runs the page's program with these replacements. It must exit with `code` and print `words`.
async fn run_program(
    cluster: &Cluster,
    python: &str,
    changes: &[(&str, &str)],
    (code, words): (i32, &str),
) -> Result<()> {
    let blocks = PAGE
        .split("```")
        .filter_map(|block| block.strip_prefix("python"));
    let mut program: String = blocks.collect();
    let node = cluster.endpoint(1);
    let nodes = (
        "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103",
        node.as_str(),
    );
    for (old, new) in changes.iter().chain([&nodes]) {
        ensure!(program.contains(old), "the page lacks {old}");
        program = program.replace(old, new);
    }
    let mut command = Command::new(python);
    command.args(["-c", &program]).env("no_proxy", "127.0.0.1");
    let mut process = start_in(cluster.folder(), "program", command)?;
    process.expect_exit(code, &[words]).await
}

fn books(cluster: &Cluster) -> String {
    fs::read_to_string(cluster.folder().join("books")).unwrap_or_default()
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_second_instance_does_not_charge_after_the_first_has_died() -> Result<()> {
    let Some(python) = python_with("grpc_reflection") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let short_lease = ("**invoice, ", "**invoice, ttl_ms=1000, ");
    let dies = (OUTCOME, "sys.exit(9)");
    let first = [(CHARGE_HERE, CHARGE), dies, short_lease];
    run_program(&cluster, &python, &first, (9, "")).await?;
    wait_until("the invoice is IN_DOUBT", TIMEOUT, async || {
        let invoice = cluster.client.get_invoice("inv-30", false).await?;
        Ok(invoice.status() == InvoiceStatus::InDoubt)
    })
    .await?;

    let refusal = (1, "may have charged the customer");
    let second = [(CHARGE_HERE, CHARGE), SEARCH_IS_EMPTY, EXIT_AT_WAIT];
    run_program(&cluster, &python, &second, refusal).await?;

    let shown = r#"payments = [{"id": "pay_30", "invoice_id": "inv-30", "key": KEY}]"#;
    let key = "call('OwnInvoiceService', 'GetOwnInvoice', invoice_id='inv-30').state.key";
    let shown = shown.replace("KEY", key);
    let third = [(CHARGE_HERE, CHARGE), ("payments = []", shown.as_str())];
    run_program(&cluster, &python, &third, (0, "the invoice is paid")).await?;
    assert_eq!(books(&cluster), "4900\n");
    cluster.stop().await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_late_fee_is_not_charged_until_the_total_is_corrected() -> Result<()> {
    let Some(python) = python_with("grpc_reflection") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let declined = [
        ("4900", "4400"),
        (OUTCOME, "dict(declined={})"),
        SEARCH_IS_EMPTY,
        EXIT_AT_WAIT,
    ];
    run_program(
        &cluster,
        &python,
        &declined,
        (1, "the next attempt may begin in"),
    )
    .await?;
    billingctl(&cluster, "invoice retry inv-30", 0, &[]).await?;

    let with_fee = [(CHARGE_HERE, CHARGE)];
    run_program(
        &cluster,
        &python,
        &with_fee,
        (1, "total_minor must be 4400"),
    )
    .await?;
    assert_eq!(books(&cluster), "");

    let corrected = "invoice_id,customer_id,amount_minor,currency\ninv-30,cus_42,4900,EUR\n";
    fs::write(cluster.folder().join("fee.csv"), corrected)?;
    billingctl(
        &cluster,
        "invoice submit fee.csv --correct-attempted",
        0,
        &[],
    )
    .await?;
    run_program(&cluster, &python, &with_fee, (0, "the invoice is paid")).await?;
    assert_eq!(books(&cluster), "4900\n");
    billingctl(&cluster, "invoice get inv-30", 0, &["PAID", "49.00"]).await?;
    cluster.stop().await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_program_calls_again_after_a_decline() -> Result<()> {
    let Some(python) = python_with("grpc_reflection") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let declines_first = (
        OUTCOME,
        "dict(charged={}) if 'state' in globals() else dict(declined={'retry_in_ms': 1000})",
    );
    let changes = [(CHARGE_HERE, CHARGE), declines_first, SEARCH_IS_EMPTY];
    run_program(&cluster, &python, &changes, (0, "the invoice is paid")).await?;
    assert_eq!(books(&cluster), "4900\n4900\n");
    cluster.stop().await
}
