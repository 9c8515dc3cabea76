//! Files that the worker and the sandbox refuse to read.

use std::fs;

use anyhow::Result;
use billing_testkit::harness::free_ports;
use billing_testkit::harness::steps::{command, start_in};

#[tokio::test]
async fn worker_and_sandbox_refuse_a_file_that_is_too_large() -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::File::create(folder.path().join("large.csv"))?.set_len(2 << 30)?;
    let nobody = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let small = "has more than 1048576 bytes";
    for (line, words) in [
        (
            "billing-sandbox --tls-cert /dev/zero --tls-key /dev/zero",
            small,
        ),
        ("billing-worker --profiles /dev/zero", small),
        ("billing-worker --provider-key-file /dev/zero", small),
        ("billing-worker --payers large.csv", "split it"),
    ] {
        let mut command = command(line)?;
        command
            .env("BILLING_SANDBOX_LISTEN", "127.0.0.1:0")
            .env("BILLING_WORKER_ENDPOINTS", &nobody)
            .env("BILLING_WORKER_PROVIDER_URL", format!("http://{nobody}"));
        start_in(&folder, "program", command)?
            .expect_exit(2, &[words])
            .await?;
    }
    Ok(())
}
