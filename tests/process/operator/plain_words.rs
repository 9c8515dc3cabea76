//! `billingctl` speaks of leases and nodes in the operator's terms.

use anyhow::{Result, ensure};
use billing_testkit::harness::steps::run_in;

use crate::office::{Office, ctl, submit};

#[tokio::test]
async fn a_plain_lease_is_no_invoice_and_its_ttl_has_a_unit() -> Result<()> {
    let mut test =
        Office::with_options(|options| options.flags.push("--ttl-max=1m".into())).await?;
    let too_long = "lease acquire job --ttl 1h";
    ctl(&test, too_long, 1, &["--ttl must be from 1s to 5m"])?;
    let above_max = "lease acquire job --ttl 2m";
    ctl(&test, above_max, 1, &["--ttl must be at most 1m"])?;
    ctl(&test, "lease acquire job --ttl 1m", 0, &[])?;
    ctl(
        &test,
        &submit(&test, "a,ana,8000,EUR\nb,ben,8000,EUR")?,
        0,
        &[],
    )?;
    ctl(&test, "lease acquire b --ttl 1m", 0, &[])?;
    for (line, ids) in [
        ("invoice list", "a\nb\n"),
        ("invoice list --unpaid", "a\nb\n"),
        ("invoice list --status PROCESSING", "b\n"),
        ("invoice find job", ""),
    ] {
        assert_eq!(
            ctl(&test, &format!("{line} -o name"), 0, &[])?,
            ids,
            "{line}"
        );
    }
    ctl(&test, "lease list -o name", 0, &["job"])?;
    let status = test.cluster.client.status().await?;
    let invoices: u64 = status.invoices.iter().map(|status| status.count).sum();
    assert_eq!((invoices, status.leases), (2, 2));
    test.cluster.stop().await
}

#[tokio::test]
async fn the_status_has_the_ledger_name_while_a_node_is_down() -> Result<()> {
    let mut test = Office::with_options(|options| options.nodes = 3).await?;
    let name = test.cluster.client.ledger(false).await?.ledger_name;
    ensure!(!name.is_empty());
    test.cluster.kill(1)?;
    ctl(&test, "cluster status", 2, &["UNREACHABLE", &name])?;
    test.cluster.stop().await
}

#[test]
fn a_further_bundle_names_each_way_to_start_its_node() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let setup = "billingctl cluster setup --dir setup";
    let first = format!("{setup} --ledger-id shop --operator ana --node 1=127.0.0.1");
    run_in(&folder, &first)?.expect(0, &[])?;
    run_in(&folder, &format!("{setup} --join --node 2=127.0.0.2"))?
        .expect(0, &["--voter", "--replaces ID", "restore FILE"])?;
    Ok(())
}
