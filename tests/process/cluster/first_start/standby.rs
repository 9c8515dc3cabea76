//! A standby's way through the package's scripts: its first start, and the restore.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::shared::machines::{
    AT_STANDBY, BOOTSTRAP, FIRST_START, JOIN, RESTORE, Site, are, submit,
};

/// The arguments of `billingctl` that charge inv-1. The file `books` stands for the provider.
const CHARGE: &str = "charge run inv-1 --total 49.00 --currency EUR --customer cus-1 -- \
                      sh -c 'echo 4900 >>books; echo charged pay-1 >$BILLING_OUTCOME'";

#[tokio::test]
#[ignore = "long"]
async fn a_backup_replaces_newer_data_only_on_request_and_the_standby_joins_again() -> Result<()> {
    let site = site_with_standby().await?;
    let third = submit("inv-3");
    let none_pending = are("PENDING", "");
    site.check(&format!(
        "desk$ billingctl cluster backup --compress --out backup; {third} => 0
         1$ {RESTORE} backup => 7 => newer data than the backup
         1$ head -c 100 backup >cut; {RESTORE} cut --even-if-older => 2 => cut short
         2$ systemctl stop billingd => 0
         1$ {RESTORE} backup --even-if-older => 0 => is given up => could not ask node 2
         desk$ {none_pending} => 0
         2$ billingd-first-start join --cluster $NETWORK.1:7101 => 9 => move the folder aside
         2$ mv $ROOT/var/lib/billingd $ROOT/var/lib/billingd-old => 0
         2$ billingd-first-start join --cluster $NETWORK.1:7101 => 0
         desk$ billingctl doctor => 0 => standby   node 2 is"
    ))
}

#[test]
fn setup_says_what_a_standby_lacks() -> Result<()> {
    let site = Site::new(0, &[1], &[], &[1], "")?;
    let new = "billingctl cluster setup --dir other --ledger-id acme --operator ana";
    let join = "billingctl cluster setup --dir setup --join";
    site.check(&format!(
        "desk$ {new} --node 1=127.0.0.1 --standby 9=10.0.0.9 => 2 => has a loopback address
         desk$ {new} --node 1=10.0.0.1 --standby 9=10.0.0.9 --worker 10.0.0.9 => 2 => no other
         desk$ {new} --node 1=10.0.0.1 --standby 1=10.0.0.9 => 2 => node 1 is named twice
         desk$ {new} --node 1=10.0.0.1 --standby 9=10.0.0.1 => 2 => 10.0.0.1 is named twice
         desk$ {new} --standby 9=10.0.0.9 => 2 => --node
         desk$ {join} => 2 => --standby
         desk$ {join} --standby 9=10.0.0.9 => 0 => From 127.0.0.1 => only if it has a worker"
    ))
}

#[tokio::test]
#[ignore = "long"]
async fn an_application_needs_no_worker_from_its_setup_to_a_restore() -> Result<()> {
    let site = Site::new(2, &[1], &[2], &[], "")?;
    let says_no_worker = |machine: usize, line: &str, words: &[&str]| -> Result<String> {
        let printed = site.run(machine, &format!("exec 2>&1; {line}"))?;
        let printed = printed.expect(0, words)?;
        for word in ["worker", "stripe", "sandbox"] {
            let is_said = printed.to_lowercase().contains(word);
            ensure!(!is_said, "{word} in: {printed}");
        }
        Ok(printed)
    };
    let setup = "billingctl cluster setup --dir other --ledger-id acme --operator ana \
                 --node 1=10.0.0.1 --standby 9=10.0.0.9";
    says_no_worker(0, setup, &["10.0.0.1:7101", "other/application/token"])?;
    let join = "billingctl cluster setup --dir other --join --standby 8=10.0.0.8";
    says_no_worker(0, join, &[])?;
    let started = says_no_worker(1, &format!("{FIRST_START} {BOOTSTRAP}"), &[".1:7101"])?;
    let mut words = started.split_whitespace();
    let ledger = words.find(|word| word.starts_with("acme."));
    let ledger = ledger.context("no ledger name")?;
    let join = format!("{FIRST_START} join --cluster $NETWORK.1:7101");
    says_no_worker(2, &join, &[ledger])?;

    let charge = format!(
        "env -u BILLINGCTL_CERT -u BILLINGCTL_KEY billingctl --ledger {ledger} \
         --cacert setup/application/ca.crt --token-file setup/application/token {CHARGE}"
    );
    says_no_worker(0, &charge, &["paid"])?;
    says_no_worker(0, "billingctl doctor", &[])?;
    let is_copied = format!("{AT_STANDBY}; {} ", are("PAID", "inv-1"));
    site.eventually(0, &is_copied).await?;

    site.check("1$ systemctl stop billingd => 0")?;
    says_no_worker(0, &format!("{AT_STANDBY}; ! billingctl doctor"), &[])?;
    let restore = format!("{RESTORE} </dev/null");
    says_no_worker(2, &restore, &[ledger, ".2:7101", "backup.md"])?;
    says_no_worker(0, &format!("{AT_STANDBY}; billingctl doctor"), &["WARN"])?;
    says_no_worker(0, &format!("{AT_STANDBY}; {charge}"), &["paid"])?;
    assert_eq!(fs::read_to_string(site.path().join("books"))?, "4900\n");
    Ok(())
}

/// A voter on machine 1 and a standby on machine 2. The standby has inv-1, which the application
/// has charged, and inv-2 with a transfer.
async fn site_with_standby() -> Result<Site> {
    let site = Site::new(2, &[1], &[2], &[], "")?;
    let second = submit("inv-2");
    site.check(&format!(
        "1$ {FIRST_START} {BOOTSTRAP} => 0
         2$ {FIRST_START} {BOOTSTRAP} => 2 => bootstraps no cluster
         2$ {FIRST_START} {JOIN} --voter => 2 => gets no vote
         2$ {FIRST_START} {JOIN} => 0
         desk$ billingctl {CHARGE} => 0 => paid
         desk$ {second}; billingctl invoice paid inv-2 --reference t-1 => 0
         desk$ billingctl cluster members => 0 => learner"
    ))?;
    let has_both = format!("{AT_STANDBY}; {}", are("PAID", "inv-1 inv-2"));
    site.eventually(0, &has_both).await?;
    Ok(site)
}

#[tokio::test]
#[ignore = "long"]
async fn an_interrupted_restore_without_workers_is_repeated_and_loses_no_charge() -> Result<()> {
    let site = site_with_standby().await?;
    site.check(&format!(
        "2$ {RESTORE} </dev/null => 7 => in a running cluster
         1$ systemctl stop billingd => 0"
    ))?;
    let restore = format!("{RESTORE} </dev/null");
    let mut tried = String::new();
    // The name of the last step's folder has the time, so that step is always a new one.
    while !tried.contains("--no-target-directory") {
        let finished = site.run_interrupted(2, &restore, &mut tried)?;
        ensure!(finished.code.is_none(), "{finished:?}");
    }
    assert!(tried.lines().count() >= 10, "{tried}");
    site.check(&format!("2$ {restore} => 0 => Finishing the restore"))?;
    let both = are("PAID", "inv-1 inv-2");
    site.eventually(0, &format!("{AT_STANDBY}; {both}")).await?;
    site.check(&format!(
        "desk$ {AT_STANDBY}; billingctl {CHARGE} => 0 => paid"
    ))?;
    assert_eq!(fs::read_to_string(site.path().join("books"))?, "4900\n");
    Ok(())
}
