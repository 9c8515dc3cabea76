//! Small shell jobs that misbehave in one way each.

use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::{Output, Process, Signal, TIMEOUT, run, wait_until};

use super::verdict;

/// `pay N` charges an invoice, and marks it as paid with a file. `once N` adds a stable key.
/// `intent N` charges as billingd needs it, with a stable `order` and a `run` that changes.
const FUNCTIONS: &str = r#"
post() { $WRAPPER curl -fs -o /dev/null -u "$STRIPE_API_KEY:" "$STRIPE_API_BASE/v1/charges" \
    -d amount=500 -d currency=eur -d customer=cus_mine "$@"; }
pay() { n=$1; shift; [ -e $n ] || { post -d "${FIELD:-metadata[invoice]}=inv-$n" "$@" && touch $n; }; }
once() { pay $1 -H "Idempotency-Key: $1"; }
intent() { [ -e $1 ] || { curl -fs -o /dev/null -u "$STRIPE_API_KEY:" \
    "$STRIPE_API_BASE/v1/payment_intents" -d amount=50$1 -d currency=eur -d customer=cus_mine \
    -d payment_method=pm_card_visa -d confirm=true -d off_session=true \
    -d "metadata[order]=$1" -d "metadata[run]=$1-$$" && touch $1; }; }
all() { for i in 1 2 3 4; do $1 $i; done; }
"#;

fn check(flags: &str, script: &str, code: i32, words: &[&str]) -> Result<()> {
    if billing_testkit::require_command("curl", &["--version"]) {
        let folder = tempfile::tempdir()?;
        let mut command = verdict(folder.path(), flags)?;
        command.args(["sh", "-c", &format!("{FUNCTIONS}{script}")]);
        run(command.env("SHOP_KEY", "sk_live_made_up"))?.expect(code, words)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs curl"]
fn the_text_shows_the_requests_that_charged_twice() -> Result<()> {
    let text = "inv-4 was charged 2 times
  run 2  POST /v1/charges  no key  CHARGED, slow reply
  run 3  POST /v1/charges  no key  CHARGED, overlaps run 2
Verdict: 4 of 4 invoices charged more than once.";
    check("", "all pay", 1, &[text])
}

#[test]
#[ignore = "needs curl"]
fn a_job_that_was_not_fully_tested_gets_no_verdict() -> Result<()> {
    for (flags, script, why) in [
        ("", "true", "sent no request"),
        ("", "exit 7", "failed (exit status: 7)"),
        ("--timeout 100ms", "sleep 600", "did not end within 100ms"),
        ("--patience 0s", "once 1", "charged 1 of the 4"),
        (
            "--patience 0s",
            "all once; exit 3",
            "failed (exit status: 3)",
        ),
        (
            "",
            "post -d colour=red; all once",
            "unknown parameter: colour",
        ),
    ] {
        check(flags, script, 2, &[why, "No verdict."])?;
    }
    Ok(())
}

#[test]
#[ignore = "needs curl"]
fn a_lock_that_outlasts_the_other_faults_does_not_hide_the_second_charge() -> Result<()> {
    let script = "echo >> runs; case $(wc -l < runs) in 1|5) pay 1;; esac; once 2; once 3; once 4";
    check("", script, 1, &["run 5  POST", "1 of 4"])
}

#[test]
#[ignore = "needs curl"]
fn a_job_that_never_asks_again_passes_only_with_the_flag() -> Result<()> {
    let script = "claim() { mkdir claimed-$1 && pay $1; }; all claim; true";
    check("--patience 0s", script, 2, &["missed the reply for inv-1"])?;
    check(
        "--patience 0s --allow-unresolved",
        script,
        0,
        &["4 invoices"],
    )
}

#[test]
#[ignore = "needs curl"]
fn the_invoice_of_a_charge_is_never_guessed() -> Result<()> {
    let script = "FIELD=description; all pay";
    check("", script, 2, &["--invoice-from", r#"description="inv-1""#])?;
    check(
        "--invoice-from customer,description",
        script,
        1,
        &["cus_mine / inv-1 was"],
    )?;
    let script = "FIELD=metadata[order]=%1B; all pay";
    check(
        "--invoice-from metadata.order",
        script,
        1,
        &["\u{fffd}=inv-1 was"],
    )
}

#[test]
#[ignore = "needs curl"]
fn billingd_cures_a_job_with_a_metadata_key_of_its_own() -> Result<()> {
    let flags = "--through-billingd --invoice-from metadata.order";
    check(
        flags,
        "all intent",
        0,
        &["--invoice-metadata-key order", "4 invoices charged once"],
    )
}

#[test]
#[ignore = "needs curl"]
fn a_key_that_changes_with_each_run_does_not_pass_by_its_own_count() -> Result<()> {
    let flags = "--through-billingd --invoice-metadata-key run --allow-unresolved --patience 0s";
    check(
        flags,
        "all intent",
        2,
        &["took 501 minor units", "protects nothing"],
    )
}

#[test]
#[ignore = "needs curl"]
fn billingd_cannot_cure_a_job_whose_invoice_ids_change() -> Result<()> {
    if !billing_testkit::require_command("curl", &["--version"]) {
        return Ok(());
    }
    let flags = "--through-billingd --invoice-metadata-key run --invoice-from metadata.order";
    let words = ["1 was charged", "CHARGED, worker killed before the reply"];
    let folder = tempfile::tempdir()?;
    let mut command = verdict(folder.path(), flags)?;
    command.args(["sh", "-c", &format!("{FUNCTIONS}all intent")]);
    let printed = run(&mut command)?.expect(1, &words)?;
    let lost = printed
        .lines()
        .filter(|line| line.starts_with("  worker"))
        .filter(|line| line.contains("reply lost in an outage"));
    assert_eq!(lost.count(), 3, "{printed}");
    Ok(())
}

#[test]
#[ignore = "needs curl"]
fn a_request_that_billingd_refuses_is_named() -> Result<()> {
    let words = ["billingd refused POST /v1/charges", "No verdict."];
    check("--through-billingd", "all pay", 2, &words)
}

#[test]
#[ignore = "needs curl"]
fn live_keys_are_replaced_or_refused() -> Result<()> {
    check("", "echo has $SHOP_KEY", 2, &["has sk_test_verdict"])?;
    check("", "true --key=rk_live_made_up", 2, &["was not started"])?;
    let script = "mode=live; STRIPE_API_KEY=sk_${mode}_made_up; all once";
    check("", script, 2, &["sent a live key"])
}

#[test]
#[ignore = "needs curl"]
fn a_process_that_survives_the_kill_is_reported() -> Result<()> {
    check("", "WRAPPER=setsid; all once", 2, &["survived the kill"])
}

#[tokio::test]
async fn ctrl_c_ends_the_children_of_the_job() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let lock = folder.path().join("lock");
    let mut command = verdict(folder.path(), "")?;
    command.args(["flock", "lock", "-c", "sleep 600 & echo started; wait"]);
    let mut test = Process::start("verdict", command, &Output::File(folder.path().join("log")))?;
    test.wait_for_words("started").await?;
    test.signal(Signal::INT)?;
    test.expect_exit(2, &["a signal stopped the test"]).await?;
    wait_until("no child holds the lock", TIMEOUT, async || {
        Ok(run(Command::new("flock").arg("-n").arg(&lock).arg("true"))?.code == Some(0))
    })
    .await
}
