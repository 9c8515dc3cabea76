//! An operator undoes and corrects slips with `billingctl`, and answers the questions of a journal.
//! The test reports what a gate would. Each invoice is for 80.00 EUR unless a test says otherwise.

use anyhow::{Context, Result};
use billing_client::v1::{self, EntryKind, PaymentNews};
use billing_client::{AttemptOutcome, Terms};
use billing_core::WallTime;
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::{back_up, restore, shell};
use serde_json::Value;

use crate::office::{Office, charged, ctl, submit};
use crate::shared::worker::Worker;

async fn start(ids: &[&str]) -> Result<Office> {
    let test = Office::start().await?;
    let bills: Vec<_> = ids.iter().map(|id| invoice(*id, "ana", 8_000)).collect();
    test.cluster.submit(bills).await?;
    Ok(test)
}

fn json(test: &Office, line: &str) -> Result<Value> {
    let printed = ctl(test, &format!("{line} -o json"), 0, &[])?;
    Ok(serde_json::from_str(&printed)?)
}

/// Checks an invoice's status, and the sums due and to refund in minor units.
fn check(test: &Office, id: &str, expected: (&str, i64, i64)) -> Result<()> {
    let state = json(test, &format!("invoice get {id}"))?;
    let sum = |name: &str| state["balance"][name].as_i64().context("a sum");
    let status = state["status"].as_str().context("a status")?;
    let found = (status, sum("due_minor")?, sum("to_refund_minor")?);
    assert_eq!(found, expected, "{state}");
    Ok(())
}

/// Returns the command that undoes the invoice's newest action.
fn undo_newest(test: &Office, id: &str) -> Result<String> {
    let listed = ctl(test, &format!("invoice undo {id} -o name"), 0, &[])?;
    let action = listed.lines().last().context("an action")?;
    Ok(format!("invoice undo {id} --action {action}"))
}

/// Records a payment of 80.00 EUR that another program has made at Stripe.
async fn pay_in_shop(test: &Office, id: &str, payment: &str) -> Result<()> {
    let mut entry = v1::RecordEntryRequest::new(id, payment, EntryKind::Payment);
    entry.amount_minor = 8_000;
    test.cluster.client.record_entry(entry).await?;
    Ok(())
}

/// Reports on a payment of the invoice `a`. News of a dispute is about `du_1`, for all of it.
async fn report(test: &Office, payment: &str, news: PaymentNews) -> Result<()> {
    let mut request = v1::ReportOnPaymentRequest::new("a", payment, news);
    if news != PaymentNews::IsDebit {
        request.entry_id = "du_1".into();
        request.amount_minor = 8_000;
    }
    test.cluster.client.report_on_payment(request).await?;
    Ok(())
}

#[tokio::test]
async fn an_undone_payment_returns_the_invoice_to_its_schedule_after_an_hour() -> Result<()> {
    let test = start(&["a"]).await?;
    ctl(&test, "invoice undo a", 0, &["nothing can be undone"])?;
    ctl(
        &test,
        "invoice credit a --reference CN-1 --amount 10.00",
        0,
        &[],
    )?;
    ctl(&test, "invoice paid a --reference t1", 0, &["PAID"])?;
    let action = r#"the marking as paid by transfer "t1" of 70.00 EUR"#;
    for command in ["undo", "get", "explain"] {
        ctl(&test, &format!("invoice {command} a"), 0, &[action])?;
    }
    let undo = undo_newest(&test, "a")?;
    let preview = [action, "PAID -> PENDING", "nothing is charged for"];
    ctl(&test, &format!("{undo} --dry-run"), 0, &preview)?;
    check(&test, "a", ("PAID", 0, 0))?;
    ctl(&test, &undo, 0, &preview)?;
    ctl(&test, &undo, 0, &["done already"])?;
    // The repeat has left the credit note alone.
    check(&test, "a", ("PENDING", 7_000, 0))?;
    let story = ctl(
        &test,
        "invoice explain a",
        0,
        &["A person undid", "nothing is charged for"],
    )?;
    assert!(!story.contains("voided"), "{story}");
    let retry_all = "invoice retry --status PENDING --yes";
    ctl(&test, retry_all, 0, &["skipped 1 invoice with an undo"])?;
    assert!(charged(&test).await?.is_empty());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_undo_needs_the_whole_id_and_asks_if_money_has_moved_since() -> Result<()> {
    let test = start(&["a"]).await?;
    ctl(
        &test,
        "invoice paid a --reference t1 --amount 30.00",
        0,
        &[],
    )?;
    let undo = undo_newest(&test, "a")?;
    let (other_time, _) = undo.rsplit_once('-').context("a time")?;
    ctl(
        &test,
        &format!("{other_time}-1 --yes"),
        1,
        &["no such action"],
    )?;
    assert_eq!(charged(&test).await?, [5_000]);
    ctl(&test, &undo, 1, &["Money was charged", "add --yes"])?;
    check(&test, "a", ("PAID", 0, 0))?;
    ctl(&test, &format!("{undo} --yes"), 0, &["Money was charged"])?;
    check(&test, "a", ("PENDING", 3_000, 0))
}

#[tokio::test]
#[ignore = "long"]
async fn a_strike_starts_no_charge_and_it_and_a_cancellation_can_be_undone() -> Result<()> {
    let test = start(&["a"]).await?;
    ctl(&test, "invoice paid a --reference t1", 0, &[])?;
    let strike = "charge strike a --reference t1 --evidence typo";
    ctl(
        &test,
        strike,
        0,
        &["FAILED", "billingctl invoice undo a --action"],
    )?;
    ctl(&test, &undo_newest(&test, "a")?, 0, &["FAILED -> PAID"])?;
    ctl(&test, &undo_newest(&test, "a")?, 0, &["PAID -> PENDING"])?;
    ctl(&test, "invoice cancel a --reason slip", 0, &["CANCELLED"])?;
    ctl(
        &test,
        &undo_newest(&test, "a")?,
        0,
        &["undoes the cancellation"],
    )?;
    check(&test, "a", ("PENDING", 8_000, 0))
}

#[tokio::test]
#[ignore = "long"]
async fn a_transfer_is_corrected_under_its_reference_also_after_a_strike() -> Result<()> {
    let test = start(&["a", "b"]).await?;
    let typo = "invoice paid a --reference 'KA 88/3' --amount 8.00";
    let correct = "invoice correct a --reference 'KA 88/3' --amount";
    ctl(&test, typo, 0, &[])?;
    ctl(&test, &typo.replace("8.00", "80.00"), 1, &[correct])?;
    ctl(&test, &format!("{correct} 80.00"), 0, &["PENDING -> PAID"])?;
    ctl(&test, &format!("{correct} 80.00"), 0, &["done already"])?;
    ctl(&test, typo, 1, &["recorded already"])?;
    ctl(&test, &format!("{correct} 8.00"), 1, &["add --yes"])?;
    check(&test, "a", ("PAID", 0, 0))?;

    ctl(&test, "invoice paid b --reference t2 --amount 8.00", 0, &[])?;
    ctl(
        &test,
        "charge strike b --reference t2 --evidence typo",
        0,
        &[],
    )?;
    let correct = "invoice correct b --reference t2 --amount";
    ctl(
        &test,
        "invoice paid b --reference t2",
        1,
        &["was struck", correct],
    )?;
    ctl(&test, &format!("{correct} 80.00"), 1, &["add --yes"])?;
    ctl(&test, &format!("{correct} 80.00 --yes"), 0, &[])?;
    check(&test, "b", ("PAID", 0, 0))
}

#[tokio::test]
#[ignore = "long"]
async fn a_repeated_file_brings_back_nothing_that_was_struck_undone_or_corrected() -> Result<()> {
    let test = start(&["a", "b", "c"]).await?;
    let file = test.write("paid.csv", "invoice_id,reference\na,t1\nb,t2\nc,t3\n")?;
    let paid = format!("invoice paid --file {file} --yes");
    ctl(&test, &paid, 0, &[])?;
    ctl(
        &test,
        "charge strike a --reference t1 --evidence typo",
        0,
        &[],
    )?;
    ctl(&test, &undo_newest(&test, "b")?, 0, &[])?;
    ctl(
        &test,
        "invoice correct c --reference t3 --amount 50.00",
        0,
        &[],
    )?;
    let said = [
        "t1 was struck",
        "t2 was struck or undone",
        "takes no correction back",
    ];
    ctl(&test, &paid, 1, &said)?;
    check(&test, "a", ("FAILED", 8_000, 0))?;
    check(&test, "b", ("PENDING", 8_000, 0))?;
    check(&test, "c", ("PENDING", 3_000, 0))
}

#[tokio::test]
#[ignore = "long"]
async fn a_typed_day_is_that_day_in_every_time_zone() -> Result<()> {
    let test = start(&["a"]).await?;
    let berlin = "--time-zone Europe/Berlin";
    let paid = format!("invoice paid a --reference t1 --date 2020-12-01 {berlin}");
    ctl(&test, &paid, 0, &[])?;
    let state = json(&test, "invoice get a")?;
    assert_eq!(state["payment_date"], "2020-12-01T00:00:00Z");
    assert_eq!(state["payment_day"], "2020-12-01");
    assert_eq!(state["balance"]["entries"][0]["day"], "2020-12-01");
    ctl(&test, "invoice get a", 0, &["t1, 80.00 EUR, 2020-12-01\n"])?;
    let december = "invoice list --payment-since 2020-12 --payment-before 2021-01 -o csv";
    ctl(&test, december, 0, &[",2020-12-01,,,,\n"])?;
    let exported = ctl(&test, december, 0, &[",2020-12-01T00:00:00Z,"])?;
    assert!(!exported.contains("2020-11-30"), "{exported}");
    let correct = format!("invoice correct a --reference t1 --date 2020-11-01 {berlin}");
    ctl(&test, &correct, 0, &[])?;
    assert_eq!(json(&test, "invoice get a")?["payment_day"], "2020-11-01");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_mistyped_split_is_corrected_or_undone() -> Result<()> {
    let test = Office::start().await?;
    ctl(
        &test,
        &submit(&test, "a,ana,8000,EUR\nb,ana,5000,EUR")?,
        0,
        &[],
    )?;
    ctl(
        &test,
        "invoice paid a --reference t1 --amount 130.00",
        0,
        &[],
    )?;
    let split = "invoice split a --payment t1 --to b --amount";
    ctl(&test, &format!("{split} 5.00"), 0, &[])?;
    ctl(&test, &format!("{split} 60.00"), 1, &["at most 50.00 EUR"])?;
    ctl(
        &test,
        &format!("{split} 50.00"),
        0,
        &["instead of 5.00 EUR"],
    )?;
    ctl(&test, &format!("{split} 5.00"), 1, &["corrected or undone"])?;
    check(&test, "a", ("PAID", 0, 0))?;
    check(&test, "b", ("PAID", 0, 0))?;
    let both = ["invoice a: PAID -> REVIEW", "invoice b: PAID -> "];
    ctl(&test, &undo_newest(&test, "a")?, 0, &both)?;
    assert!(charged(&test).await?.is_empty());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_overpayment_waits_for_the_next_invoice() -> Result<()> {
    let test = start(&["jan"]).await?;
    ctl(
        &test,
        "invoice paid jan --reference t1 --amount 85.95",
        0,
        &[],
    )?;
    let split = "invoice split jan --payment t1 --to feb --amount 5.95";
    ctl(&test, split, 1, &["--even-if-unknown"])?;
    ctl(
        &test,
        &format!("{split} --even-if-unknown"),
        0,
        &["WAITING"],
    )?;
    check(&test, "jan", ("PAID", 0, 0))?;
    ctl(&test, &submit(&test, "feb,ana,5710,EUR")?, 0, &[])?;
    assert_eq!(charged(&test).await?, [5_115]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_credit_note_that_is_meant_after_the_payment_makes_a_sum_to_refund() -> Result<()> {
    let test = start(&["a"]).await?;
    pay_in_shop(&test, "a", "pi_1").await?;
    let credit = "invoice credit a --reference CN-1 --amount";
    ctl(&test, &format!("{credit} 10.00"), 1, &["--even-if-paid"])?;
    ctl(
        &test,
        &format!("{credit} 90.00 --even-if-paid"),
        1,
        &["at most 80.00 EUR"],
    )?;
    ctl(
        &test,
        &format!("{credit} 10.00 --even-if-paid"),
        0,
        &["refund 10.00 EUR of pi_1"],
    )?;
    let why = "80.00 EUR were paid, but only 70.00 EUR are owed after credit notes of 10.00 EUR.";
    ctl(&test, "invoice explain a", 0, &[why])?;
    ctl(
        &test,
        "invoice correct a --reference pi_1 --amount 70.00",
        1,
        &["the provider has reported"],
    )?;
    check(&test, "a", ("REVIEW", 0, 1_000))
}

#[tokio::test]
#[ignore = "long"]
async fn no_command_advises_a_refund_until_the_dispute_is_decided() -> Result<()> {
    let test = start(&["a"]).await?;
    pay_in_shop(&test, "a", "pi_1").await?;
    report(&test, "pi_1", PaymentNews::DisputeOpened).await?;
    ctl(
        &test,
        "invoice get a",
        0,
        &["PAID", "open dispute", "du_1, 80.00 EUR"],
    )?;
    ctl(
        &test,
        "invoice explain a",
        0,
        &["disputes 80.00 EUR of payment pi_1"],
    )?;
    pay_in_shop(&test, "a", "pi_2").await?;
    let wait = "refund nothing until the bank has decided the dispute du_1";
    for command in ["invoice get a", "invoice explain a", "charge list --review"] {
        let printed = ctl(&test, command, 0, &[wait])?;
        assert!(!printed.contains("refund 80.00"), "{printed}");
    }
    let doctor = test.cluster.billingctl(&["doctor"]).await?.stdout;
    assert!(
        doctor.contains(wait) && doctor.contains("no payment waits"),
        "{doctor}"
    );
    report(&test, "pi_1", PaymentNews::DisputeWon).await?;
    ctl(
        &test,
        "invoice explain a",
        0,
        &["du_1 was won", "refund 80.00 EUR of pi_"],
    )?;
    Ok(())
}

#[tokio::test]
async fn advice_names_the_safest_payment_and_warns_of_a_debit() -> Result<()> {
    let test = start(&["a"]).await?;
    ctl(
        &test,
        "invoice paid a --reference t1 --amount 30.00",
        0,
        &[],
    )?;
    pay_in_shop(&test, "a", "pi_1").await?;
    pay_in_shop(&test, "a", "pi_2").await?;
    for debit in ["pi_1", "pi_2"] {
        report(&test, debit, PaymentNews::IsDebit).await?;
    }
    // Either debit would cover more of the 110.00 EUR.
    let advice = [
        "refund 30.00 EUR of t1",
        "the customer's bank can still return it",
    ];
    ctl(&test, "invoice explain a", 0, &advice)?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_operator_says_what_a_refund_was_for_and_can_take_that_back() -> Result<()> {
    let test = start(&["a"]).await?;
    ctl(
        &test,
        "invoice paid a --reference t1 --amount 80.00 --date 2020-01-01",
        0,
        &[],
    )?;
    ctl(
        &test,
        "invoice paid a --reference t2 --amount 20.00 --date 2020-01-02",
        0,
        &[],
    )?;
    ctl(
        &test,
        "invoice refunded a --payment t1 --reference r1 --amount 20.00",
        0,
        &["PAID"],
    )?;
    let gift = "invoice answer a --gift r1";
    let overpayment = "invoice answer a --overpayment r1";
    let strike = "charge strike a --reference t2 --evidence other";
    ctl(&test, strike, 0, &["REVIEW", gift, overpayment])?;
    ctl(&test, gift, 0, &[])?;
    check(&test, "a", ("PAID", 0, 0))?;
    ctl(&test, &undo_newest(&test, "a")?, 0, &["PAID -> REVIEW"])?;
    ctl(&test, overpayment, 0, &[])?;
    check(&test, "a", ("FAILED", 2_000, 0))
}

#[tokio::test]
async fn an_operator_keeps_a_payment_from_before_the_cancellation() -> Result<()> {
    let test = start(&["a"]).await?;
    ctl(&test, "invoice cancel a --reason rest", 0, &[])?;
    let keep = "charge resolve a --charged t1 --evidence TEXT";
    let late = "invoice paid a --reference t1 --amount 30.00 --date 2020-01-01";
    ctl(
        &test,
        late,
        0,
        &["was owed", keep, "refund 30.00 EUR of t1"],
    )?;
    ctl(&test, keep, 0, &[])?;
    check(&test, "a", ("CANCELLED", 0, 0))
}

#[tokio::test]
async fn a_mistyped_confirmation_invents_no_payment() -> Result<()> {
    let test = start(&["a"]).await?;
    let keep = "charge resolve a --charged t5 --evidence TEXT";
    let paid = "invoice paid a --reference t5 --amount 90.00";
    ctl(&test, paid, 0, &[keep])?;
    for reference in ["t6", "pi_6"] {
        let mistyped = keep.replace("t5", reference);
        ctl(&test, &mistyped, 1, &["has no entry", "add its", keep])?;
    }
    check(&test, "a", ("REVIEW", 0, 1_000))?;
    let further = "charge resolve a --charged pi_6 --amount 5.00 --evidence dashboard";
    ctl(&test, further, 0, &[])?;
    check(&test, "a", ("REVIEW", 0, 1_500))
}

#[tokio::test]
async fn confirming_a_transfer_that_a_restore_has_lost_invents_no_payment() -> Result<()> {
    let mut test = start(&["a"]).await?;
    ctl(
        &test,
        "invoice paid a --reference t1 --amount 30.00",
        0,
        &[],
    )?;
    back_up(&test.cluster).await?;
    test.cluster.kill(1)?;
    test.cluster = restore(&test.cluster, "restored").await?;
    let confirm = "charge resolve a --charged t2 --evidence again";
    ctl(&test, confirm, 1, &["has no entry t2"])?;
    check(&test, "a", ("PENDING", 5_000, 0))
}

#[tokio::test]
async fn after_a_restore_the_key_of_an_attempt_admits_a_reference_that_is_no_stripe_id()
-> Result<()> {
    let mut test = start(&["a"]).await?;
    let worker = Worker::start(&test.cluster).await?;
    let terms = v1::ChargeTerms {
        provider: "stripe".into(),
        ..(&Terms::manual()).into()
    };
    let (lease, key) = worker.begin("a", Some(terms)).await?;
    lease.release().await?;
    back_up(&test.cluster).await?;
    test.cluster.kill(1)?;
    test.cluster = restore(&test.cluster, "restored").await?;
    let resolve = "charge resolve a --charged receipt-7 --evidence dashboard";
    ctl(&test, resolve, 1, &["has no entry receipt-7", "--key"])?;
    ctl(&test, &format!("{resolve} --key {key}"), 0, &[])?;
    check(&test, "a", ("PAID", 0, 0))
}

#[tokio::test]
async fn an_early_transfer_without_an_amount_gets_one_before_its_confirmation() -> Result<()> {
    let test = Office::start().await?;
    let early = "invoice paid a --even-if-unknown --reference";
    ctl(&test, &format!("{early} t1 --amount '80.00 EUR'"), 0, &[])?;
    ctl(&test, &format!("{early} t2"), 0, &[])?;
    test.cluster.submit([invoice("a", "ana", 8_000)]).await?;
    let confirm = "charge resolve a --charged t2";
    let correct = "invoice correct a --reference t2 --amount";
    let advice = json(&test, "invoice explain a")?.to_string();
    assert!(
        advice.contains(correct) && !advice.contains(confirm),
        "{advice}"
    );
    ctl(&test, &format!("{correct} 80.00"), 0, &[confirm])?;
    ctl(&test, &format!("{confirm} --evidence statement"), 0, &[])?;
    check(&test, "a", ("REVIEW", 0, 8_000))
}

#[tokio::test]
async fn resolving_a_running_debit_as_charged_warns_and_goes_on() -> Result<()> {
    let test = start(&["a"]).await?;
    let worker = Worker::start(&test.cluster).await?;
    let (lease, key) = worker.begin("a", None).await?;
    let expected_by = WallTime(worker.client.env().clock.wall_ms() + 3_600_000);
    let pending = AttemptOutcome::Pending { expected_by };
    worker
        .client
        .settle_charge("a", lease.token(), &key, &pending)
        .await?;
    lease.settled();
    let resolve = "charge resolve a --charged pi_a --evidence dashboard";
    ctl(&test, resolve, 0, &["PAID", "a bank debit can fail"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_file_does_not_repeat_a_cancellation_that_was_undone() -> Result<()> {
    let test = start(&["a"]).await?;
    let file = test.cluster.folder().join("wrong.csv");
    std::fs::write(&file, "invoice_id\na\n")?;
    let cancel = format!(
        "invoice cancel --file {} --reason slip --yes",
        file.display()
    );
    ctl(&test, &cancel, 0, &[])?;
    ctl(&test, &undo_newest(&test, "a")?, 0, &[])?;
    ctl(&test, &cancel, 1, &["has undone its cancellation"])?;
    check(&test, "a", ("PENDING", 8_000, 0))?;
    let cancel = "invoice cancel a --reason waived";
    ctl(&test, cancel, 1, &["may be a late repeat"])?;
    let in_terminal = format!("echo y | script -qec 'billingctl {cancel}' /dev/null");
    shell(&test.cluster, &in_terminal)?.expect(0, &[])?;
    check(&test, "a", ("CANCELLED", 0, 0))
}
