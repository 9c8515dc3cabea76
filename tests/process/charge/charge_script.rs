//! `billingctl charge run ... -- SCRIPT`: which outcome a script's file states, and that no second
//! script runs while the first may have charged.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use billing_client::{OwnEntry, OwnSubmission};
use billing_testkit::harness::steps::{billingctl, command, start_cluster};
use billing_testkit::harness::{
    Cluster, Output, Process, Signal, TIMEOUT, invoice, run, wait_until,
};
use rustix::process::{Pid, kill_process_group};
use serde_json::Value;
use tempfile::TempDir;

pub const INVOICE: &str = "--total 49.00 --currency EUR --customer cus_42";
/// The provider takes no idempotency key. Its books are a file with one line for each charge.
pub const TAKE: &str = "echo $BILLING_INVOICE $BILLING_AMOUNT_MINOR >> books";
pub const CHARGED: &str = "echo charged pay_$BILLING_INVOICE > $BILLING_OUTCOME";
pub const UNTIL_GO: &str = "echo ready; until [ -e go ]; do sleep 0.1; done";
pub const NOT_RUN: &str = "the script was not run";

/// A cluster, whose folder is the working folder of all scripts.
pub struct Shop {
    pub cluster: Cluster,
    folder: TempDir,
}

impl Shop {
    pub async fn start(nodes: usize) -> Result<Shop> {
        let (folder, cluster) = start_cluster(nodes, &[]).await?;
        Ok(Shop { cluster, folder })
    }

    pub fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap_or_default()
    }

    fn go(&self) -> Result<()> {
        Ok(fs::write(self.folder.path().join("go"), "")?)
    }

    fn spawn(&self, line: &str, script: Option<&str>) -> Result<Process> {
        let mut command = command(line)?;
        command.args(script).current_dir(&self.folder);
        command.env("BILLINGCTL_ENDPOINTS", self.cluster.endpoints().join(","));
        command.env("TMPDIR", self.folder.path());
        let (_, log) = tempfile::NamedTempFile::new_in(&self.folder)?.keep()?;
        Process::start_in_session("billingctl", command, &Output::File(log))
    }

    /// Starts `script` in a shell as the charge of 49.00 EUR. `id` may be followed by flags.
    pub fn charge(&self, id: &str, script: &str) -> Result<Process> {
        let line = format!("billingctl charge run {id} {INVOICE} -- sh -c");
        self.spawn(&line, Some(script))
    }

    pub async fn expect(&self, id: &str, script: &str, code: i32, words: &[&str]) -> Result<()> {
        let ended = self.charge(id, script)?.expect_exit(code, words).await;
        ended.with_context(|| format!("{id}: {script}"))
    }

    /// Fails if another run gets a permission, or exits with another code.
    async fn expect_no_permission(&self, id: &str, code: i32) -> Result<()> {
        self.expect(id, TAKE, code, &[NOT_RUN]).await
    }

    pub async fn wait_for_end_of_lease(&self, id: &str) -> Result<()> {
        let is_free = async || Ok(self.cluster.client.get_lease(id, false).await?.is_none());
        wait_until("the lease ends", TIMEOUT, is_free).await
    }
}

#[tokio::test]
async fn the_example_of_the_help_charges_once_on_two_machines() -> Result<()> {
    let shop = Shop::start(3).await?;
    let help = run(&mut command("billingctl --help")?)?.expect(0, &[])?;
    let help = help.replace("\\\n", "");
    let example = help
        .lines()
        .find(|line| line.contains("./charge.sh"))
        .and_then(|line| line.split('#').next())
        .context("no example")?;
    let script = shop.folder.path().join("charge.sh");
    let text = format!("#!/bin/sh\n{TAKE}\n{UNTIL_GO}\n{CHARGED}\n");
    fs::write(&script, text)?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o700))?;

    let mut first = shop.spawn(example, None)?;
    first.wait_for_words("ready").await?;
    let mut second = shop.spawn(example, None)?;
    second.expect_exit(1, &[NOT_RUN, "holds the lease"]).await?;
    shop.go()?;
    first.expect_exit(0, &["charged (pay_inv-8)"]).await?;
    let mut third = shop.spawn(example, None)?;
    third.expect_exit(0, &[NOT_RUN, "is paid"]).await?;
    assert_eq!(shop.read("books"), "inv-8 4900\n");
    Ok(())
}

#[tokio::test]
async fn a_script_gets_the_charge_and_a_private_folder_and_json_has_stdout_to_itself() -> Result<()>
{
    let shop = Shop::start(1).await?;
    let script = format!(
        "echo noise; folder=$(dirname $BILLING_OUTCOME); printf %s $folder > folder
        echo $BILLING_CUSTOMER $BILLING_CURRENCY $(stat -c %a $folder) $BILLING_KEY > seen
        [ $(date +%s) -lt $BILLING_SEND_BY ] && {CHARGED}"
    );
    let endpoint = shop.cluster.endpoint(1);
    let invoice = INVOICE.replace("cus_42", "Müller");
    let line = format!("billingctl --endpoints {endpoint} -o json charge run a {invoice} -- sh -c");
    let finished = run(command(&line)?.arg(script).current_dir(&shop.folder))?;
    let json: Value = serde_json::from_str(&finished.expect(0, &[])?)?;
    assert_eq!(json["outcome"], "charged");
    assert_eq!(json["state"]["reason"], "PAID");
    assert_eq!(json["state"]["payment_id"], "pay_a");
    assert_eq!(json["state"]["needs_person"], false);
    assert_eq!(json["state"].get("call_again_in_ms"), None);
    let seen = shop.read("seen");
    let is_right = seen.starts_with("Müller EUR 700 ") && seen.ends_with(".1.a\n");
    ensure!(is_right, "{seen}");
    ensure!(!Path::new(&shop.read("folder")).exists());
    Ok(())
}

#[tokio::test]
async fn a_script_that_calls_its_error_failed_is_not_run_again() -> Result<()> {
    let shop = Shop::start(1).await?;
    let script = format!("{TAKE}; echo failed timeout > $BILLING_OUTCOME");
    shop.expect("a", &script, 3, &["may have charged"]).await?;
    shop.expect_no_permission("a", 3).await?;
    assert_eq!(shop.read("books"), "a 4900\n");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn only_a_valid_line_states_an_outcome_whatever_the_exit_code() -> Result<()> {
    let shop = Shop::start(1).await?;
    let invalid = "not a valid outcome";
    let cases = [
        ("charged", 0, "charged; the invoice is paid"),
        ("\u{feff}charged p1\r\n\r\n", 0, "charged (p1)"),
        ("charged cDI=\ncharged cDI=\n", 0, "charged (cDI=)"),
        ("charged p3 amount_minor=4900", 0, "is paid"),
        ("charged p4 amount_minor=4400", 3, "needs a person"),
        ("pending p8", 4, "pending (p8); the payment p8 is pending"),
        ("pending p9 expected_in=5d", 4, "p9 is pending"),
        ("declined", 1, "may begin in"),
        ("declined poor retry=2h", 1, "may begin in 7200000 ms"),
        ("declined stolen retry=never", 1, "needs a person"),
        ("payment_failed p11 poor", 1, "may begin in 60000 ms"),
        (
            "payment_failed p12 poor retry=2h",
            1,
            "may begin in 7200000 ms",
        ),
        ("payment_failed p13 retry=never", 1, "needs a person"),
        ("payment_failed", 3, invalid),
        ("payment_failed retry=1s", 3, invalid),
        ("failed p14 poor", 3, invalid),
        ("returned p15 back amount_minor=4900", 3, invalid),
        ("not_sent\n", 2, "may begin in"),
        ("unknown\n", 3, "does not know"),
        ("", 3, "no outcome"),
        ("not_sent\ncharged p5\n", 3, "different lines"),
        ("declined\rcharged", 3, "different lines"),
        ("charged amount=44.00", 3, invalid),
        ("charged p6 4400", 3, invalid),
        ("charged p7 amount_minor=0", 3, invalid),
        ("charged amount_minor=", 3, invalid),
        ("declined poor retry=soon", 3, invalid),
        ("not_sent perhaps", 3, invalid),
        ("pending", 3, invalid),
        ("pending expected_in=5d", 3, invalid),
        ("pending p10 expected_in=5", 3, invalid),
        ("no_payment", 3, invalid),
        ("ok", 3, invalid),
    ];
    for (nth, (text, code, words)) in cases.into_iter().enumerate() {
        fs::write(shop.folder.path().join("text"), text)?;
        let script = format!("cp text $BILLING_OUTCOME; exit {}", nth % 2);
        let id = format!("t{nth}");
        shop.expect(&id, &script, code, &[words])
            .await
            .context(text)?;
    }
    for (id, script, words) in [
        ("none", "true", "no outcome"),
        ("pipe", "mkfifo $BILLING_OUTCOME", "not a regular file"),
        (
            "huge",
            "yes declined | head -n 999 > $BILLING_OUTCOME",
            "more than",
        ),
        (
            "bytes",
            r"printf 'declined \377' > $BILLING_OUTCOME",
            "UTF-8",
        ),
    ] {
        shop.expect(id, script, 3, &[words]).await?;
        shop.expect_no_permission(id, 3).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn only_a_payment_counts_if_the_script_is_killed_or_leaves_a_process() -> Result<()> {
    let shop = Shop::start(1).await?;
    let orphan = "setsid env -i sleep 300 & echo $! > orphan";
    for (id, line, rest, code) in [
        ("a", "charged", "kill -KILL $$", 0),
        ("b", "not_sent", "kill -KILL $$", 3),
        ("c", "charged", orphan, 0),
        ("d", "declined", orphan, 3),
        ("e", "not_sent", orphan, 3),
        ("f", "pending p1", orphan, 4),
        ("g", "payment_failed p2", orphan, 3),
    ] {
        let script = format!("echo {line} > $BILLING_OUTCOME; {rest}");
        shop.expect(id, &script, code, &[]).await?;
        if rest == orphan {
            ensure!(!Path::new("/proc").join(shop.read("orphan").trim()).exists());
        }
        shop.expect_no_permission(id, code).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_script_that_cannot_start_is_not_sent_and_a_wrong_line_begins_nothing() -> Result<()> {
    let shop = Shop::start(1).await?;
    let line = format!("charge run a {INVOICE} -- ./missing");
    billingctl(&shop.cluster, &line, 2, &["not_sent", "may begin in"]).await?;
    for (line, words) in [
        (format!("charge run b {INVOICE} --"), "<COMMAND>"),
        (
            format!("charge run b {INVOICE} --amount 49 -- true"),
            "decimal places",
        ),
        (
            format!("charge run b {INVOICE} --amount 49,000 -- true"),
            "two readings",
        ),
        ("lease acquire b --".to_owned(), "no command follows"),
    ] {
        billingctl(&shop.cluster, &line, 2, &[words]).await?;
    }
    let line = format!("billingctl charge run b {INVOICE} --");
    let mut empty = shop.spawn(&line, Some(""))?;
    empty.expect_exit(2, &["is empty"]).await?;
    shop.expect("b", CHARGED, 0, &["charged"]).await
}

#[tokio::test]
async fn a_script_charges_what_is_due_within_its_limit_and_nothing_for_a_total_of_zero()
-> Result<()> {
    let shop = Shop::start(1).await?;
    let script = format!("{TAKE}; {CHARGED}");
    let free = "billingctl charge run free --total 0.00 --currency EUR --customer cus_42 -- sh -c";
    let mut free = shop.spawn(free, Some(&script))?;
    free.expect_exit(0, &[NOT_RUN]).await?;

    let transfer = OwnEntry::new("transfer-1", 2_000, "EUR");
    let client = &shop.cluster.client;
    client.record_own_transfer("a", transfer).await?;
    for too_low in ["-49.00", "0", "28.99"] {
        let id = format!("a --at-most {too_low}");
        shop.expect(&id, &script, 1, &[NOT_RUN, "report each transfer"])
            .await?;
    }
    shop.expect("a --at-most 49.00", &script, 0, &[]).await?;
    assert_eq!(shop.read("books"), "a 2900\n");
    Ok(())
}

#[tokio::test]
async fn a_due_id_is_handed_out_once_and_only_for_its_provider_and_prefix() -> Result<()> {
    let shop = Shop::start(1).await?;
    for (id, provider) in [("sub/1", "acme"), ("sub/2", "other"), ("shop/1", "acme")] {
        let invoice = OwnSubmission::new(id, 4_900, "EUR", "cus_42").provider(provider);
        shop.cluster.client.submit_own_invoice(invoice).await?;
    }
    for expected in ["sub/1\n", ""] {
        let line = "charge due --provider acme --prefix sub/ --wait 1s";
        assert_eq!(billingctl(&shop.cluster, line, 0, &[]).await?, expected);
    }
    Ok(())
}

#[tokio::test]
async fn beyond_loopback_a_charge_needs_the_ledgers_name() -> Result<()> {
    let shop = Shop::start(1).await?;
    // This spelling leads to our node, but billingctl does not take it for a loopback address.
    let endpoint = shop.cluster.endpoint(1).replace("127.0.0.1", "127.1");
    let ledger = shop.cluster.client.ledger(false).await?.ledger_name;
    let charge = format!("billingctl --endpoints {endpoint} charge");
    let script = format!("{TAKE}; {CHARGED}");
    let named = format!("--ledger {ledger}");
    for (flag, code, words, books) in [
        ("", 2, &["BILLINGCTL_LEDGER"][..], ""),
        (named.as_str(), 0, &[][..], "a 4900\n"),
    ] {
        let line = format!("{charge} run a {flag} {INVOICE} -- sh -c");
        let mut running = shop.spawn(&line, Some(&script))?;
        running.expect_exit(code, words).await?;
        assert_eq!(shop.read("books"), books);
        let mut asking = shop.spawn(&format!("{charge} due {flag}"), None)?;
        asking.expect_exit(code, words).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn after_a_part_payment_the_caller_names_what_is_due() -> Result<()> {
    let shop = Shop::start(1).await?;
    let invoices = [invoice("a", "cus_42", 4_900)];
    shop.cluster
        .client
        .submit_invoices(invoices, |_| {})
        .await?;
    let line = "invoice paid a --amount 20.00 --reference transfer-1";
    billingctl(&shop.cluster, line, 0, &[]).await?;
    let script = format!("{TAKE}; {CHARGED}");
    shop.expect("a", &script, 1, &["--amount 29.00"]).await?;
    shop.expect("a --amount 29.00", &script, 0, &[]).await?;
    assert_eq!(shop.read("books"), "a 2900\n");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn sigterm_and_ctrl_c_end_with_a_report() -> Result<()> {
    let shop = Shop::start(1).await?;
    // With this TTL, only a report ends a lease during the test.
    let mut stopped = shop.charge("a --ttl 5m", UNTIL_GO)?;
    stopped.wait_for_words("ready").await?;
    stopped.signal(Signal::TERM)?;
    stopped.expect_exit(3, &["was interrupted"]).await?;
    shop.expect_no_permission("a", 3).await?;

    let mut paid = shop.charge("b --ttl 5m", &format!("{CHARGED}; {UNTIL_GO}"))?;
    paid.wait_for_words("ready").await?;
    let group = Pid::from_raw(paid.pid().try_into()?).context("no process id")?;
    kill_process_group(group, Signal::INT)?;
    let signal = paid.ended(TIMEOUT).await?.and_then(|end| end.signal());
    assert_eq!(signal, Some(Signal::INT.as_raw()), "{}", paid.printed());
    shop.expect_no_permission("b", 0).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_script_outlives_its_lease_but_not_the_time_in_flight() -> Result<()> {
    let shop = Shop::start(1).await?;
    let mut hung = shop.charge("a --send-window 8s --in-flight 2s", "sleep 300")?;
    let mut late = shop.charge("b --ttl 3s", &format!("{UNTIL_GO}; {CHARGED}"))?;
    late.wait_for_words("ready").await?;
    shop.cluster.client.force_release("b", "a test").await?;
    hung.expect_exit(3, &["was stopped at the end"]).await?;
    shop.expect_no_permission("b", 3).await?;
    shop.go()?;
    late.expect_exit(0, &["charged (pay_b)"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn an_outcome_that_no_node_takes_is_printed() -> Result<()> {
    let mut shop = Shop::start(1).await?;
    let mut first = shop.charge("a --timeout 5s", &format!("{CHARGED}; {UNTIL_GO}"))?;
    first.wait_for_words("ready").await?;
    shop.cluster.kill(1)?;
    first.signal(Signal::TERM)?;
    let words = ["has not confirmed", ".1.a ", "charged (pay_a)"];
    first.expect_exit(3, &words).await
}

#[tokio::test]
#[ignore = "long"]
async fn with_keys_the_next_run_continues_and_a_plain_lease_shows_the_attempt() -> Result<()> {
    let shop = Shop::start(1).await?;
    let id = "a --keys-honoured 24h";
    let note_key = "echo $BILLING_KEY >> keys";
    shop.expect(id, note_key, 3, &["no outcome"]).await?;
    let key = shop.read("keys").trim().to_owned();
    let warning = format!("warning: the open attempt {key} may have charged");

    let line = "billingctl lease acquire a --quiet -- sh -c";
    let mut holder = shop.spawn(line, Some("echo open=$BILLING_OPEN_ATTEMPT"))?;
    let variable = format!("open={key}\n");
    holder.expect_exit(0, &[&warning, &variable]).await?;
    for format in ["table", "json"] {
        let line = format!("lease acquire a --ttl 5m -o {format}");
        let stdout = billingctl(&shop.cluster, &line, 0, &[&warning]).await?;
        ensure!(stdout.contains(&key), "{stdout}");
        shop.cluster.client.force_release("a", "a test").await?;
    }

    let script = format!("{note_key}; {CHARGED}");
    // The ledger backs off after each lease that has left the attempt open.
    wait_until("a run pays the invoice", TIMEOUT, async || {
        let status = shop.charge(id, &script)?.ended(TIMEOUT).await?;
        Ok(status.is_some_and(|status| status.success()))
    })
    .await?;
    assert_eq!(shop.read("keys"), format!("{key}\n{key}\n"));
    Ok(())
}
