//! From a bundle to real money, with the package's scripts and real processes. Needs neither root
//! nor systemd; `make test-install` tests with both.

mod access;
mod sandbox_site;
mod standby;

use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::run;
use billing_testkit::python_with;

use self::sandbox_site::SandboxSite;
use crate::shared::machines::{BOOTSTRAP, FIRST_START, are, submit};

const GO_LIVE: &str = "echo sk_live_invented | billingd-go-live";
const CUSTOMER: &str = "cus_NffrFeUfNV2Hib";

/// The desk's call of the API at a machine, with the token of this mode.
fn charge(mode: &str, machine: usize, invoice: &str) -> String {
    let body = format!(r#"{{"amount_minor": 4900, "currency": "EUR", "customer": "{CUSTOMER}"}}"#);
    let url = format!("https://$NETWORK.{machine}:7300/v1/invoices/{invoice}/charge");
    format!("curl -K setup/api-{mode}.curl {url} --json '{body}'")
}

/// A rehearsal that has started on all machines. `None`: the test is skipped.
async fn rehearsal(
    machines: usize,
    nodes: &[usize],
    workers: &[usize],
) -> Result<Option<SandboxSite>> {
    if !billing_testkit::require_command("curl", &["--json", "{}", "--version"]) {
        return Ok(None);
    }
    let site = SandboxSite::new(machines, nodes, &[], workers).await?;
    for machine in 1..=machines {
        let arguments = if nodes.contains(&machine) {
            BOOTSTRAP
        } else {
            ""
        };
        site.check(&format!("{machine}$ {FIRST_START} {arguments} => 0"))?;
    }
    let has_ledger = "billingctl cluster check-rehearsal acme";
    site.eventually(0, has_ledger).await?;
    Ok(Some(site))
}

#[tokio::test]
#[ignore = "long"]
async fn a_run_waits_for_one_real_payment_and_the_total_of_the_books() -> Result<()> {
    let Some(site) = rehearsal(1, &[1], &[1]).await? else {
        return Ok(());
    };
    let test = charge("test", 1, "inv-1");
    let live = charge("live", 1, "inv-1");
    let second = submit("inv-2");
    let third = submit("inv-3");
    let waiting = are("PENDING", "inv-2 inv-3");
    site.check(&format!(
        r#"desk$ {test} => 0 => "paid"
           desk$ {live} => 0 => unauthorized
           desk$ billingctl doctor --go-live => 1 => ledger acme is a rehearsal
           1$ billingd-go-live --total '49.00 EUR' => 2 => without --total
           1$ echo sk_test_a | billingd-go-live => 2 => no live key
           1$ echo old >$ROOT/var/lib/billing-worker/source.state => 0
           1$ {GO_LIVE} => 0 => acme-live => The cluster is ready
           1$ cd $ROOT/var/lib; cat billingd-rehearsal-acme/*.key billingd-rehearsal-acme/*.state => 0 => sk_test => old
           1$ ls $ROOT/var/lib/billing-worker/source.state => 2
           desk$ {test} => 0 => unauthorized
           desk$ {second}; {third} => 0
           1$ billingd-go-live --total '20.00 EUR' => 2 => no invoice was charged with real money
           1$ billingd-go-live --total '20.00 EUR' --help => 2 => unknown option
           desk$ {live} => 0 => "paid" => "replayed":false
           1$ billingd-go-live --total '6900.00 EUR' => 2 => 69.00 EUR in the ledger, and 6,900.00 EUR
           1$ billingd-go-live --total '20.00 EUR' => 2 => the 49.00 EUR that is paid already
           1$ billingd-go-live --total '69.00 EUR' --total '1.00 USD' => 2 => 69.00 EUR + 1.00 USD
           1$ billingd-go-live </dev/null => 0 => acme-live
           desk$ {waiting} => 0
           1$ billingd-run charge-one => 0 => charged=1
           1$ billingd-run reconcile --since 1d => 0
           1$ billingd-run recover => 2 => no recent restore
           desk$ billingctl invoice list --status PENDING -o name | wc -l => 0 => 1
           1$ billingd-go-live --total '69.00 EUR' => 0 => charges all due invoices"#
    ))?;
    site.eventually(0, &are("PAID", "inv-1 inv-2 inv-3"))
        .await?;
    let paid = are("PAID", "inv-1 inv-2 inv-3");
    site.check(&format!(
        "1$ rm -r $ROOT/var/lib/billingd-rehearsal-acme; billingd-go-live => 0
         desk$ {paid} => 0
         desk$ billingctl cluster check-rehearsal acme-live => 1 => has charged real money
         1$ systemctl stop billingd; rm -r $ROOT/var/lib/billingd/* => 0
         1$ billingd-go-live => 2 => has lost the live ledger"
    ))
}

#[tokio::test]
#[ignore = "long"]
async fn a_ledger_that_may_have_real_money_stays_as_it_is() -> Result<()> {
    let Some(site) = rehearsal(2, &[1], &[2]).await? else {
        return Ok(());
    };
    let first = submit("inv-1");
    let second = submit("inv-2");
    let state = "cd $ROOT; ls var/lib; cat etc/*/*.toml etc/*/*.env";
    let before = site.run(1, state)?.stdout;
    let worker = "$ROOT/etc/billing-worker";
    site.check(&format!(
        "2$ systemctl stop billing-worker => 0
         desk$ {first}; billingctl invoice paid inv-1 --reference t-4711 => 0
         1$ billingd-go-live => 2 => t-4711, which may be real money
         desk$ billingctl charge strike inv-1 --reference t-4711 --evidence invented => 0
         desk$ billingctl cluster check-rehearsal acme => 0
         desk$ billingctl cluster check-rehearsal other => 1 => is not on this node
         2$ echo sk_live_invented >{worker}/provider.key; echo FLAGS=--live >>{worker}/worker.env => 0
         2$ {GO_LIVE} => 2 => already charges real money
         desk$ billingctl cluster backup --out early.backup; {second} => 0
         2$ billingd-run charge-one => 0 => charged=1
         1$ billingd-go-live => 2 => has charged real money
         1$ systemctl stop billingd; billingd-go-live => 2 => no node answers
         1$ rm -r $ROOT/var/lib/billingd/* => 0
         1$ billingd restore early.backup --config $ROOT/etc/billingd/billingd.toml => 0
         1$ systemctl start billingd => 0"
    ))?;
    site.eventually(1, "billingd-go-live 2>&1 | grep 'as after a restore'")
        .await?;
    assert_eq!(site.run(1, state)?.stdout, before);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn no_worker_charges_in_the_other_ledger_while_only_some_machines_are_live() -> Result<()> {
    let Some(site) = rehearsal(4, &[1, 2, 3], &[1, 4]).await? else {
        return Ok(());
    };
    site.eventually(4, "grep 'session opened' $ROOT/billing-worker.log")
        .await?;
    site.check(&format!(
        "3$ systemctl stop billingd => 0
         1$ {GO_LIVE} => 2 => node 3 does not answer
         3$ systemctl start billingd => 0"
    ))?;
    site.eventually(1, GO_LIVE).await?;
    site.eventually(1, "grep 'has the ledger `acme`' $ROOT/billing-worker.log")
        .await?;
    site.check("1$ billingd-run reconcile --since 1d => 2")?;
    site.eventually(2, "billingd-go-live").await?;
    // Without a quorum, and after two machines have rebooted.
    site.check(
        "1$ systemctl restart billingd => 0
         3$ systemctl restart billingd => 0
         3$ billingd-go-live => 0
         1$ billingd-go-live => 0",
    )?;
    site.eventually(0, &submit("inv-1")).await?;
    site.eventually(
        4,
        "grep 'refused: the cluster has the ledger `acme-live`' $ROOT/*.log",
    )
    .await?;
    site.check("4$ systemctl restart billing-worker => 0")?;
    site.eventually(
        4,
        "grep 'waiting, and changing nothing: the cluster has' $ROOT/*.log",
    )
    .await?;
    let pending = are("PENDING", "inv-1");
    let live = charge("live", 4, "inv-2");
    site.check(&format!(
        r#"desk$ {pending} => 0
           4$ {GO_LIVE} => 0
           desk$ {live} => 0 => "paid"
           desk$ billingctl doctor --go-live --total '59.00 EUR' | grep total => 0 => and in your books"#
    ))
}

/// A rehearsal with one node. The worker of the last machine charges the two rows of `shop.db`, of
/// which `real.db` is a copy. `setting` is another line of its settings.
async fn rehearsal_with_rows(workers: &[usize], setting: &str) -> Result<Option<SandboxSite>> {
    const SHOP: &str = "
        create table invoices (id integer primary key, customer_id text, amount_cents integer,
            currency text, status text, payment_method text, billing_reference text,
            billing_paid_at text, billing_fence bigint, billing_reason text, billing_next_attempt text);
        insert into invoices (customer_id, amount_cents, currency, status, payment_method)
            values ('c1', 1000, 'EUR', 'open', 'pm_card_visa'), ('c2', 2000, 'EUR', 'open', 'pm_card_visa');";
    let Some(mut python) = python_with("sqlite3").map(Command::new) else {
        return Ok(None);
    };
    let last = workers.len();
    let Some(site) = rehearsal(last, &[1], workers).await? else {
        return Ok(None);
    };
    let create = "import sqlite3, sys; sqlite3.connect('shop.db').executescript(sys.argv[1])";
    run(python.args(["-c", create, SHOP]).current_dir(site.path()))?.expect(0, &[])?;
    let settings = "$ROOT/etc/billing-worker/worker.env";
    site.check(&format!(
        "{last}$ cp shop.db real.db; cp $REPOSITORY/tests/released/1f04459/billing.toml . => 0
         {last}$ printf '%s\\n' FLAGS=--yes BILLING_WORKER_SOURCE=$PWD/billing.toml {setting} >>{settings} => 0
         {last}$ systemctl restart billing-worker => 0"
    ))?;
    Ok(Some(site))
}

#[tokio::test]
#[ignore = "long"]
async fn a_forgotten_test_worker_submits_no_row_to_the_live_ledger() -> Result<()> {
    // Without a provider the worker opens no session, so only its scans meet the new ledger.
    let no_provider = "BILLING_WORKER_PROVIDER_URL=http://$HOST:1";
    let Some(site) = rehearsal_with_rows(&[1, 2], no_provider).await? else {
        return Ok(());
    };
    site.eventually(0, &are("PENDING", "1 2")).await?;
    site.check(&format!("1$ {GO_LIVE} => 0"))?;
    let waits = "grep 'the due rows wait: .* --ledger-id' $ROOT/billing-worker.log";
    site.eventually(2, waits).await?;
    site.eventually(0, &are("PENDING", "")).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_live_worker_takes_no_row_before_the_operator_has_confirmed_the_database() -> Result<()> {
    let Some(site) = rehearsal_with_rows(&[1], "").await? else {
        return Ok(());
    };
    site.eventually(0, &are("PAID", "1 2")).await?;
    site.check(&format!("1$ {GO_LIVE} => 0"))?;
    site.eventually(1, "grep 'not confirmed yet' $ROOT/billing-worker.log")
        .await?;
    site.eventually(0, &are("PENDING", "")).await?;
    site.check(
        "1$ sed -i s/shop.db/real.db/ billing.toml => 0
         1$ billingd-run --yes charge-one => 0 => 30.00 EUR => charged=1",
    )?;
    // The worker has read the copy's name. systemd starts it again after this exit code.
    let exit_code = "systemctl show --value --property ExecMainStatus billing-worker | grep -x 2";
    site.eventually(1, exit_code).await?;
    site.check("1$ systemctl start billing-worker => 0")?;
    site.eventually(0, &are("PENDING", "2")).await?;
    site.check("1$ billingd-go-live --total '30.00 EUR' => 0")?;
    site.eventually(0, &are("PAID", "1 2")).await
}

/// Kills the command before each of its steps. With `boots`, the services start in between.
async fn check_interruptions(boots: bool) -> Result<()> {
    let Some(site) = rehearsal(1, &[1], &[1]).await? else {
        return Ok(());
    };
    let test = charge("test", 1, "inv-1");
    let live = charge("live", 1, "inv-2");
    // As with several workers, a further file names the sandbox's key. A live worker refuses it.
    site.check(&format!(
        r#"1$ cd $ROOT/etc/billing-worker; cp provider.key sandbox.key; echo BILLING_WORKER_PROVIDER_KEY_FILE=$PWD/sandbox.key >sandbox.env => 0
           1$ billingd-run export-settings => 2 => rehearses at a sandbox
           desk$ {test} => 0 => "paid""#
    ))?;
    let mut tried = String::new();
    loop {
        let finished = site.run_interrupted(1, GO_LIVE, &mut tried)?;
        if finished.code.is_some() {
            finished.expect(0, &["acme-live"])?;
            break;
        } else if boots {
            let boot = "systemctl start billingd || true; systemctl start billing-worker";
            site.run(1, &format!("rm -f $ROOT/run/billingd-first-start; {boot}"))?;
        }
    }
    assert!(tried.lines().count() >= 15, "{tried}");
    let only_new = are("PAID", "inv-2");
    let only_old = are("PAID", "inv-1");
    site.check(&format!(
        r#"desk$ {live} => 0 => "paid"
           desk$ {only_new} => 0
           1$ systemctl stop billing-worker billingd => 0
           1$ cd $ROOT/var/lib; mv billingd live; mv billingd-rehearsal-acme/data billingd => 0
           1$ cp $ROOT/var/lib/billingd-rehearsal-acme/billingd.toml $ROOT/etc/billingd => 0
           1$ systemctl start billingd => 0
           desk$ {only_old} => 0"#
    ))
}

#[tokio::test]
#[ignore = "long"]
async fn an_interrupted_go_live_is_repeated_and_loses_nothing() -> Result<()> {
    check_interruptions(false).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_machine_may_boot_between_any_two_steps_of_its_go_live() -> Result<()> {
    check_interruptions(true).await
}

#[tokio::test]
async fn a_worker_with_a_bundle_of_the_last_release_is_told_what_it_lacks() -> Result<()> {
    let site = SandboxSite::new(2, &[1], &[], &[2]).await?;
    // This machine starts no service, so nothing connects to the URL of Stripe.
    let settings = "$ROOT/etc/billing-worker/worker.env";
    site.check(&format!(
        "1$ billingd-go-live => 2 => has no bundle
         2$ rm $ROOT/units/* $ROOT/bundle/*/api-* => 0
         2$ sed -i -E '/_(API|LEDGER|PROVIDER)_/d' $ROOT/bundle/*/worker.env => 0
         2$ {FIRST_START} => 0
         2$ {GO_LIVE} => 2 => first set BILLING_WORKER_LEDGER_ID
         2$ printf 'BILLING_WORKER_LEDGER_ID=acme\\nFLAGS=\"--yes --skip-search\"' >>{settings} => 0
         2$ echo 'api_token_hashes = \"mine\"' >$ROOT/etc/billing-worker/worker.toml => 0
         2$ {GO_LIVE} => 2 => API tokens could charge real money
         2$ rm $ROOT/etc/billing-worker/worker.toml => 0
         2$ echo other | billingd-go-live => 2 => no key of Stripe
         2$ {GO_LIVE} => 0 => real money at https://api.stripe.com
         2$ cat {settings} => 0 => ID=acme-live => FLAGS=--live --calls-only --skip-search"
    ))
}
