//! An operator follows billingd's advice to the letter, for invoices that their application charges
//! itself. No worker runs, and the books of the application's provider judge.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::v1::ChargeReason;
use billing_client::{ChargeOutcome, OwnCharge};
use billing_testkit::harness::application::{Application, Fate, TOTAL, bill};
use billing_testkit::harness::steps::{
    back_up, billingctl, one_node, restore, shell, start_cluster,
};
use billing_testkit::harness::{Cluster, Finished, TIMEOUT, wait_until};

const RESTORE_PAGE: &str = include_str!("../../../docs/operate/backup.md");

/// Returns the story of an invoice. Fails if it or another view of the invoice names something that
/// this cluster does not have.
pub fn explain(cluster: &Cluster, id: &str) -> Result<String> {
    let story = shell(cluster, &format!("billingctl invoice explain {id}"))?.expect(0, &[])?;
    let views =
        format!("billingctl invoice get {id} && billingctl charge list | sed -n '/^{id} /p'");
    let views = shell(cluster, &views)?.expect(0, &[])?;
    println!("{story}\n{views}");
    expect_no_worker(&story)?;
    expect_no_worker(&views)?;
    Ok(story)
}

fn expect_no_worker(text: &str) -> Result<()> {
    for word in [
        "worker",
        "Stripe",
        "webhook",
        "payers file",
        "PUT",
        "LIVE",
        "Begin",
    ] {
        ensure!(!text.contains(word), "{word} in: {text}");
    }
    Ok(())
}

/// Returns the first command that the invoice's story gives after `cue`.
pub fn advised(cluster: &Cluster, id: &str, cue: &str) -> Result<String> {
    let story = explain(cluster, id)?;
    let (_, rest) = story.split_once(cue).with_context(|| story.clone())?;
    let (_, command) = rest.split_once(": ").with_context(|| story.clone())?;
    let end = command.find([';', '\n']).unwrap_or(command.len());
    Ok(command[..end].to_owned())
}

/// Runs that command, which must leave the invoice with this status.
pub fn follow(cluster: &Cluster, id: &str, cue: &str, status: &str) -> Result<()> {
    shell(cluster, &advised(cluster, id, cue)?)?.expect(0, &[status])?;
    Ok(())
}

/// Waits until "not charged" needs only its confirmation, and answers the question in a terminal.
async fn answer_not_charged(cluster: &Cluster, id: &str, answer: &str) -> Result<Finished> {
    let line = advised(cluster, id, "search again\n")?;
    let is_asked = async || {
        let refused = shell(cluster, &line)?;
        Ok(refused.expect(1, &["app/1", "in a terminal"]).is_ok())
    };
    wait_until("the wait is over", TIMEOUT, is_asked).await?;
    shell(
        cluster,
        &format!("echo {answer} | script -qec \"{line}\" /dev/null"),
    )
}

fn correct_total(cluster: &Cluster, id: &str, total_minor: i64) -> Result<()> {
    let line = advised(cluster, id, "another total")?;
    let line = line.replace("TOTAL_MINOR", &total_minor.to_string());
    shell(cluster, &line)?.expect(0, &["1 of them corrected"])?;
    Ok(())
}

fn has_terminal() -> bool {
    billing_testkit::require_command("script", &["--version"])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_unknown_outcome_ends_with_one_payment() -> Result<()> {
    if !has_terminal() {
        return Ok(());
    }
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let app = Application::default();
    app.charge(&cluster, "found", Fate::ReplyLost).await?;
    app.abandon(&cluster, "lost").await?;
    app.charge(&cluster, "ended", Fate::RequestLost).await?;
    let doctor = billingctl(&cluster, "doctor", 0, &["app/1", "local.1.lost"]).await?;
    expect_no_worker(&doctor)?;
    let json = ["\"own_charge\": {", "\"holder\": \"app/1\""];
    billingctl(&cluster, "invoice get lost -o json", 0, &json).await?;

    let steps = ["\n  1. if your provider shows", "\n  2. otherwise, if"];
    billingctl(&cluster, "invoice explain found", 0, &steps).await?;
    let charged = advised(&cluster, "found", "under any key or none")?;
    shell(&cluster, &charged.replace("PAYMENT_ID", "pay_0"))?.expect(0, &["PAID"])?;
    let declined = answer_not_charged(&cluster, "lost", "n").await?;
    declined.expect(1, &["app/1 was permitted", "not confirmed"])?;
    let state = app.charge(&cluster, "lost", Fate::Charged).await?;
    assert_eq!(state.reason(), ChargeReason::OutcomeUnknown);
    let confirmed = answer_not_charged(&cluster, "lost", "y").await?;
    confirmed.expect(0, &["PENDING", "needs no retry"])?;

    // This holder has reported the end of its function, so no process must be stopped.
    let is_over = async || Ok(!explain(&cluster, "ended")?.contains("may still succeed"));
    wait_until("the time in flight is over", TIMEOUT, is_over).await?;
    ensure!(!explain(&cluster, "ended")?.contains("stop"));
    follow(&cluster, "ended", "--pending PAYMENT_ID", "PENDING")?;

    for id in ["found", "lost", "ended"] {
        let state = app.charge(&cluster, id, Fate::Charged).await?;
        assert_eq!(state.reason(), ChargeReason::Paid);
        assert_eq!(app.taken(id), [TOTAL]);
        explain(&cluster, id)?;
    }
    let doctor = billingctl(&cluster, "doctor", 0, &["no invoice needs a person"]).await?;
    expect_no_worker(&doctor)?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_refund_is_advised_before_the_question_about_separate_money() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let app = Application::default();
    // An id such as `pi_2` must not send the operator to Stripe.
    for (id, second) in [("renamed", "ch_1"), ("twice", "pi_2")] {
        app.charge(&cluster, id, Fate::Charged).await?;
        let key = format!("local.1.{id}");
        cluster.client.report_charged(&key, second).await?;
    }
    follow(&cluster, "renamed", "is the same payment as", "PAID")?;
    follow(&cluster, "twice", "it is a further payment", "REVIEW")?;
    follow(&cluster, "twice", "refund 80.00 EUR of", "PAID")?;

    app.charge(&cluster, "keyed", Fate::ChargedWithoutId)
        .await?;
    let paid = "invoice paid keyed --reference pay_2 --amount 80.00";
    billingctl(&cluster, paid, 0, &["REVIEW", "is the same payment as"]).await?;
    follow(&cluster, "keyed", "is the same payment as", "PAID")?;

    // The provider has taken 70 of 80, and the operator wants the rest.
    let short = |_| async {
        Ok(ChargeOutcome::Charged {
            payment_id: "pay_short".to_owned(),
            amount_minor: Some(7_000),
        })
    };
    let charge = OwnCharge::new("short", TOTAL, "EUR", "cus-2");
    cluster.client.charge_once(&charge, "app/1", short).await?;
    ensure!(!explain(&cluster, "short")?.contains("gives up"));
    follow(&cluster, "short", "otherwise confirm it", "FAILED")?;
    follow(&cluster, "short", "once the customer can pay", "PENDING")?;
    let rest = charge.amount_minor(1_000);
    let state = app
        .charge_as(&cluster, "short", rest, Fate::Charged)
        .await?;
    assert_eq!(state.reason(), ChargeReason::Paid);
    assert_eq!(app.taken("short"), [1_000]);
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn begin_charges_after_a_retry_a_correction_or_a_missing_entry() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let app = Application::default();
    app.charge(&cluster, "failed", Fate::DeclinedForGood)
        .await?;
    follow(&cluster, "failed", "once the customer can pay", "PENDING")?;
    app.charge(&cluster, "failed", Fate::Charged).await?;
    assert_eq!(app.taken("failed"), [TOTAL]);

    app.charge(&cluster, "fee", Fate::Declined).await?;
    let raised = bill("fee", 8_500);
    let refused = app.charge_as(&cluster, "fee", raised.clone(), Fate::Charged);
    let refused = format!("{:#}", refused.await.err().context("it was charged")?);
    ensure!(refused.contains("--correct-attempted"), "{refused}");
    correct_total(&cluster, "fee", 8_500)?;
    let rest = raised.amount_minor(4_500);
    let state = app.charge_as(&cluster, "fee", rest.clone(), Fate::Charged);
    assert_eq!(state.await?.reason(), ChargeReason::OtherAmount);
    for entry in [
        "paid fee --reference T1 --amount 30.00",
        "credit fee --reference C1 --amount 10.00",
    ] {
        billingctl(&cluster, &format!("invoice {entry}"), 0, &["PENDING"]).await?;
    }
    app.charge_as(&cluster, "fee", rest, Fate::Charged).await?;
    assert_eq!(app.taken("fee"), [4_500]);
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_attempt_with_keys_is_continued_and_a_cancellation_waits_for_it() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let app = Application::default();
    let keyed = bill("inv", TOTAL).keys_honoured(Duration::from_hours(24));
    app.charge_as(&cluster, "inv", keyed, Fate::ReplyLost)
        .await?;
    ensure!(explain(&cluster, "inv")?.contains("with the same key"));
    let cancel = "invoice cancel inv --reason void";
    billingctl(&cluster, cancel, 3, &["waits for that outcome"]).await?;
    let charged = advised(&cluster, "inv", "under any key or none")?;
    shell(&cluster, &charged.replace("PAYMENT_ID", "pay_0"))?.expect(0, &["REVIEW"])?;
    follow(&cluster, "inv", "refund 80.00 EUR of", "CANCELLED")?;
    cluster.stop().await
}

/// Returns the manual's command for a step after a restore, for this invoice.
fn restore_step(begins: &str, id: &str) -> Result<String> {
    let (_, section) = RESTORE_PAGE
        .split_once("## Before you allow charges")
        .context("no such section")?;
    let command = section
        .split(['`', '\n'])
        .map(|code| code.trim().trim_start_matches("desk$ "))
        .find(|code| code.starts_with(&format!("billingctl {begins}")));
    let command = command.with_context(|| format!("no step runs {begins}"))?;
    Ok(command.replace(" ID ", &format!(" {id} ")))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_steps_after_a_restore_charge_each_invoice_once() -> Result<()> {
    if !has_terminal() {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let mut options = one_node(folder.path());
    options.bootstrap_flags = vec!["--ttl-max=5s".to_owned()];
    let mut lost = Cluster::start(options).await?;
    let app = Application::default();
    for (id, fate) in [
        ("open-paid", Fate::ReplyLost),
        ("old", Fate::Charged),
        ("old-keyed", Fate::ChargedWithoutId),
        ("later", Fate::Declined),
        ("raised", Fate::Declined),
        ("never", Fate::Declined),
        ("void", Fate::Declined),
    ] {
        app.charge(&lost, id, fate).await?;
    }
    app.abandon(&lost, "open-unpaid").await?;
    back_up(&lost).await?;
    for (id, fate) in [
        ("later", Fate::Charged),
        ("never", Fate::DeclinedForGood),
        ("new", Fate::Charged),
        ("new-never", Fate::DeclinedForGood),
        ("new-unpaid", Fate::Declined),
    ] {
        app.charge(&lost, id, fate).await?;
    }
    correct_total(&lost, "raised", 8_500)?;
    let raised = bill("raised", 8_500);
    app.charge_as(&lost, "raised", raised.clone(), Fate::Charged)
        .await?;
    billingctl(&lost, "invoice cancel void --reason void", 0, &[]).await?;
    lost.kill(1)?;

    let mut cluster = restore(&lost, "restored").await?;
    billingctl(&cluster, "doctor", 0, &["allow-charges --help"]).await?;
    let mut export = "payment_id,status,date,amount,currency,invoice_id,key\n".to_owned();
    let keyed = cluster.client.get_own_invoice("old-keyed").await?;
    let key = keyed.state.context("no state")?.payment_id;
    let today = jiff::Timestamp::now().strftime("%F");
    for (position, (id, minor)) in app.payments().iter().enumerate() {
        let key = if id == "old-keyed" { &key } else { "" };
        let amount = minor / 100;
        export += &format!("pay_{position},succeeded,{today}Z,{amount}.00,EUR,{id},{key}\n");
    }
    // Nothing may be lost for the lack of the last line break.
    std::fs::write(cluster.folder().join("export.csv"), export.trim_end())?;
    let load = restore_step("charge resolve --file", "")?;
    let load = format!("cd '{}' && {load} --yes", cluster.folder().display());
    let too_early = shell(&cluster, &format!("{load} --dry-run"))?;
    too_early.expect(0, &["would_keep", "does not know this invoice"])?;
    let mut stated = ["later", "never", "void", "new", "new-never", "new-unpaid"]
        .map(|id| bill(id, TOTAL))
        .to_vec();
    stated.push(raised.clone().version(2));
    for charge in &stated {
        let send = |_| async { Ok(ChargeOutcome::not_sent("a restore")) };
        let result = cluster.client.charge_once(charge, "app/1", send).await?;
        assert!(result.outcome.is_none(), "{result:?}");
    }
    cluster.client.cancel_own_invoice("void", "void").await?;
    shell(&cluster, &load)?.expect(0, &[])?;
    let unpaid = restore_step("invoice list --unpaid", "")?;
    let unpaid = shell(&cluster, &format!("{unpaid} -o name | sort | xargs"))?.expect(0, &[])?;
    assert_eq!(unpaid.trim(), "never new-never new-unpaid open-unpaid");
    let confirmed = answer_not_charged(&cluster, "open-unpaid", "y").await?;
    confirmed.expect(0, &["PENDING"])?;
    for id in ["never", "new-never"] {
        shell(&cluster, &restore_step("invoice cancel", id)?)?.expect(0, &["CANCELLED"])?;
    }
    shell(&cluster, &restore_step("cluster allow-charges", "")?)?.expect(0, &[])?;

    for id in [
        "open-paid",
        "open-unpaid",
        "old",
        "old-keyed",
        "later",
        "new",
        "new-unpaid",
    ] {
        let state = app.charge(&cluster, id, Fate::Charged).await?;
        assert_eq!(state.reason(), ChargeReason::Paid, "{id}");
        assert_eq!(app.taken(id), [TOTAL], "{id}");
    }
    app.charge_as(&cluster, "raised", raised, Fate::Charged)
        .await?;
    assert_eq!(app.taken("raised"), [8_500]);
    for id in ["never", "new-never", "void"] {
        let state = app.charge(&cluster, id, Fate::Charged).await?;
        assert_eq!(state.reason(), ChargeReason::Cancelled, "{id}");
        assert!(app.taken(id).is_empty(), "{id}");
    }
    billingctl(&cluster, "doctor", 0, &["no invoice needs a person"]).await?;

    // The customer has a new card.
    shell(&cluster, &restore_step("invoice requeue", "new-never")?)?.expect(0, &[])?;
    app.charge(&cluster, "new-never", Fate::Charged).await?;
    assert_eq!(app.taken("new-never"), [TOTAL]);
    cluster.stop().await
}

#[tokio::test]
async fn a_refusal_names_a_command_in_place_of_a_method() -> Result<()> {
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let submit = "printf '%s\\n' invoice_id,customer_id,amount_minor,currency inv,cus-1,4900,EUR \
                  | billingctl invoice submit -";
    shell(&cluster, submit)?.expect(0, &[])?;
    let command = "under the same id with `billingctl invoice submit --correct-attempted`";
    for debt in ["50.00 --customer cus-1", "49.00 --customer cus-2"] {
        let run = format!("billingctl charge run inv --currency EUR --total {debt} -- true 2>&1");
        let refusal = shell(&cluster, &run)?.expect(1, &[command])?;
        ensure!(!refusal.contains("StateDebts"), "{refusal}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn suggested_commands_work_for_ids_that_look_like_flags() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let client = &cluster.client;
    let suggested = |id: &str, words: &str| -> Result<String> {
        let story =
            shell(&cluster, &format!("billingctl invoice explain -- '{id}'"))?.expect(0, &[])?;
        let mut commands = story
            .split("billingctl ")
            .skip(1)
            .filter_map(|rest| rest.split([';', '\n']).next());
        let command = commands.find(|command| command.contains(words));
        Ok(format!(
            "billingctl {}",
            command.with_context(|| story.clone())?
        ))
    };
    for (nth, id) in ["-7", "--unpaid", "-y", "- a b"].into_iter().enumerate() {
        let charge = OwnCharge::new(id, 4_900, "EUR", &format!("cus-{nth}"));
        let send = |_| async { Ok(ChargeOutcome::Unknown("time-out".to_owned())) };
        client.charge_once(&charge, "app/1", send).await?;
        let resolve =
            suggested(id, "--charged PAYMENT_ID")?.replace(" PAYMENT_ID", &format!("=-a{nth}"));
        shell(&cluster, &resolve)?.expect(0, &["PAID"])?;

        // The second id of the payment is a question, whose answers name both ids.
        let attempts = client
            .get_balance(id, false)
            .await?
            .collection
            .and_then(|case| case.own_charge);
        let attempts = attempts.context("no own charge")?.attempts;
        client
            .report_charged(&attempts[0].key, &format!("-b{nth}"))
            .await?;
        let words = if nth % 2 == 0 {
            "--same-payment -"
        } else {
            "=-b"
        };
        shell(&cluster, &suggested(id, words)?)?.expect(0, &[])?;
    }
    shell(&cluster, "billingctl invoice cancel --dryrun --reason typo")?
        .expect(2, &["unexpected argument"])?;
    cluster.stop().await
}
