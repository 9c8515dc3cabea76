//! A standby with a worker goes live, and is restored.

use anyhow::Result;

use super::sandbox_site::SandboxSite;
use super::{GO_LIVE, charge};
use crate::shared::machines::{AT_STANDBY, BOOTSTRAP, FIRST_START, RESTORE, are, submit};

const WORKER_STATE: &str = "systemctl show --value --property ActiveState billing-worker";

/// A live ledger with a voter on machine 1 and a standby on machine 2. The standby has the paid
/// invoice inv-1, and inv-2 with a transfer. `None`: the test is skipped.
async fn live_site() -> Result<Option<SandboxSite>> {
    if !billing_testkit::require_command("curl", &["--json", "{}", "--version"]) {
        return Ok(None);
    }
    let site = SandboxSite::new(2, &[1], &[2], &[2, 1]).await?;
    let live = charge("live", 1, "inv-1");
    let second = submit("inv-2");
    site.check(&format!(
        r#"1$ {FIRST_START} {BOOTSTRAP} => 0
           2$ {FIRST_START} join --cluster $NETWORK.1:7101 => 0 => only after a restore
           2$ {GO_LIVE} => 2 => A standby comes last
           2$ systemctl stop billingd => 0
           1$ {GO_LIVE} --ttl-max 15s => 0 => switch the standby at
           desk$ {live} => 0 => "paid"
           2$ systemctl start billingd; {GO_LIVE} => 0 => acme-live
           2$ systemctl restart billing-worker; {WORKER_STATE} => 0 => inactive
           desk$ {second}; billingctl invoice paid inv-2 --reference t-1 => 0
           desk$ billingctl cluster members => 0 => learner"#
    ))?;
    let has_both = format!("{AT_STANDBY}; {}", are("PAID", "inv-1 inv-2"));
    site.eventually(0, &has_both).await?;
    Ok(Some(site))
}

#[tokio::test]
#[ignore = "long"]
async fn an_interrupted_restore_of_a_standby_is_repeated_and_loses_nothing() -> Result<()> {
    let Some(site) = live_site().await? else {
        return Ok(());
    };
    site.check(&format!(
        "2$ {RESTORE} </dev/null => 2 => revoke the old workers' key
         2$ echo sk_live_invented | {RESTORE} => 2 => that is the old key
         2$ echo sk_test_new | {RESTORE} => 2 => in the mode of the old one
         2$ echo sk_live_new | {RESTORE} => 7 => in a running cluster
         2$ grep -c invented $ROOT/etc/billing-worker/provider.key => 0
         desk$ billingctl cluster members => 0 => learner
         1$ systemctl stop billing-worker billingd => 0"
    ))?;
    let decided = site.path().join("2/var/lib/billingd-restoring/decided");
    let mut was_decided = false;
    let mut tried = String::new();
    loop {
        let finished =
            site.run_interrupted(2, &format!("echo sk_live_new | {RESTORE}"), &mut tried)?;
        if finished.code.is_some() {
            finished.expect(0, &["The old data is in"])?;
            break;
        }
        if decided.exists() {
            was_decided = true;
            site.check(&format!(
                "2$ echo sk_live_other | {RESTORE} => 2 => has another key
                 2$ echo other >other.backup; {RESTORE} other.backup --keep-key => 2 => has other data"
            ))?;
        }
        // The name of the last step's folder has the time.
        if tried.contains("--no-target-directory") {
            site.check(&format!(
                "2$ {RESTORE} </dev/null => 0 => Finishing the restore"
            ))?;
            break;
        }
    }
    assert!(was_decided && tried.lines().count() >= 20, "{tried}");
    let both = are("PAID", "inv-1 inv-2");
    site.eventually(0, &format!("{AT_STANDBY}; {both}")).await?;
    site.check(&format!(
        "2$ {RESTORE} --keep-key => 7 => 1 of 1 voters are left
         2$ cd $ROOT; cat etc/billing-worker/provider.key => 0 => sk_live_new
         2$ cd $ROOT; ls var/lib/billingd-old-*/data/identity => 0
         2$ {WORKER_STATE} => 0 => inactive
         2$ billingd-run recover => 0
         desk$ {AT_STANDBY}; billingctl cluster allow-charges --evidence recovered => 0
         2$ systemctl start billing-worker => 0"
    ))?;
    let paid = format!(r#"{} | grep '"paid"'"#, charge("live", 2, "inv-3"));
    site.eventually(0, &paid).await
}
