//! An operator resolves own charges with `billingctl charge resolve`, one by one and from the
//! provider's export. The provider's books judge, and the export is written from them.

use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use billing_client::v1::{ChargeReason, InvoiceStatus};
use billing_client::{ChargeOutcome, PaymentNews};
use billing_testkit::harness::steps::{back_up, one_node, restore};
use billing_testkit::harness::{Cluster, binary, run};
use jiff::Timestamp;
use serde_json::Value;

use super::export_shop::{Fate, LOAD, Shop, bill, open_shop, today};

const RESTORE_PAGE: &str = include_str!("../../../docs/operate/backup.md");
const SHELL_PAGE: &str = include_str!("../../../docs/reference/shell.md");

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn one_command_resolves_an_outage_of_200_invoices() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let fate = |nth: usize| match nth % 10 {
        0..4 => Fate::ReplyLost("succeeded"),
        4 => Fate::ReplyLost("pending"),
        5 => Fate::ReplyLost("failed"),
        _ => Fate::RequestLost,
    };
    let fates: Vec<_> = (0..200)
        .map(|nth| (format!("inv-{nth}"), fate(nth)))
        .collect();
    let ids: Vec<_> = fates.iter().map(|(id, _)| id.as_str()).collect();
    shop.charge("before", Fate::Charged).await?;
    let reasons = shop.charge_all(&fates).await?;
    assert_eq!(reasons, [ChargeReason::OutcomeUnknown; 200]);
    let period = shop.period(&ids).await?;
    let mut lines = shop.lines();
    lines.push("pay-mug,paid,TODAY,80.00,EUR,order 17,,".to_owned());
    shop.write(&lines)?;

    let audit = shop.audit().await?;
    let command = format!("charge resolve --file export.csv --time-zone UTC {period}");
    let words = ["would_record", "would_end", "pay-mug"];
    shop.ctl(&format!("{command} --dry-run"), 0, &words).await?;
    let words = ["records 100 lines, and ends 100 attempts", "--yes"];
    shop.ctl(&command, 1, &words).await?;
    assert_eq!(shop.audit().await?, audit);

    let command = format!("{command} --yes -o json");
    let counts = async || {
        let report: Value = serde_json::from_str(&shop.ctl(&command, 0, &[]).await?)?;
        anyhow::Ok(["recorded", "unchanged", "other", "ended"].map(|name| report[name].clone()))
    };
    assert_eq!(counts().await?, [100, 21, 1, 100]);
    let audit = shop.audit().await?;
    assert_eq!(counts().await?, [0, 121, 1, 0]);
    assert_eq!(shop.audit().await?, audit);

    let again: Vec<_> = ids.iter().map(|id| (id, Fate::Charged)).collect();
    let reasons = shop.charge_all(&again).await?;
    for ((id, fate), reason) in fates.iter().zip(reasons) {
        let expected = match fate {
            Fate::ReplyLost("pending") => ChargeReason::Pending,
            _ => ChargeReason::Paid,
        };
        assert_eq!((reason, shop.taken(id)), (expected, 1), "{id}");
    }
    let listed = shop
        .ctl("invoice list --needs-person -o name", 0, &[])
        .await?;
    assert_eq!(listed, "");
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_export_that_may_hide_a_payment_ends_no_attempt() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("known", Fate::Charged).await?;
    shop.charge("debit", Fate::Debit).await?;
    shop.charge("lost", Fate::ReplyLost("succeeded")).await?;
    let period = shop.period(&["lost"]).await?;
    let command = format!("{LOAD} {period}");
    let lines = shop.lines();
    let known = lines[0].as_str();
    let debit = lines[1].as_str();
    let reference = shop.payments("lost")[0].reference.clone();
    let audit = shop.audit().await?;

    let in_text = format!("pay-lost-1,paid,TODAY,79.00,EUR,order/{reference},,");
    let cut = format!("pay-lost-1,paid,TODAY,79.00,EUR,{},,", &reference[..12]);
    let in_dollars = format!("pay-lost-1,paid,TODAY,80.00,USD,{reference},,");
    let for_other = format!("pay-lost-1,paid,TODAY,80.00,EUR,{reference},known,");
    let may_be_it = "line 4 may be its payment";
    let cases: [(&[&str], &str); 9] = [
        (
            &[known],
            "lacks at least 1 payment from this period, such as pay-debit-1",
        ),
        (&[debit], "pay-known-1 of invoice known"),
        (
            &[known, debit, "pay-x,reversed,TODAY,1.00,EUR,,,"],
            "cannot be read",
        ),
        (
            &[known, debit, "pay-lost-1,paid,TODAY,80.00,EUR,,,"],
            may_be_it,
        ),
        (
            &[known, debit, "pay-lost-1,paid,TODAY,79.00,EUR,lost,,"],
            may_be_it,
        ),
        (&[known, debit, &in_text], may_be_it),
        (&[known, debit, &cut], may_be_it),
        (&[known, debit, &in_dollars], "line 4 is refused"),
        (&[known, debit, &for_other], may_be_it),
    ];
    for (lines, words) in cases {
        shop.write(lines)?;
        shop.ctl(&command, 1, &[words]).await?;
    }
    // The column has the provider's own references.
    shop.write(&[
        "pay-known-1,paid,TODAY,80.00,EUR,GC-1,,",
        "pay-debit-1,pending,TODAY,80.00,EUR,GC-2,,",
        "pay-lost-1,paid,TODAY,80.00,EUR,GC-3,,",
    ])?;
    shop.ctl(&command, 1, &[may_be_it]).await?;
    // The invoices' ids do not show what the column of references holds.
    shop.write(&[
        "pay-known-1,paid,TODAY,80.00,EUR,GC-1,known,",
        "pay-debit-1,pending,TODAY,80.00,EUR,GC-2,debit,",
        "pay-lost-1,paid,TODAY,80.00,EUR,GC-3,,",
    ])?;
    shop.ctl(&command, 1, &[may_be_it]).await?;
    shop.write(&[known, debit])?;
    let unnamed = format!("{command} --columns reference=,invoice_id=");
    shop.ctl(&unnamed, 1, &["has no column"]).await?;
    let since = format!("{LOAD} --complete-since {}", shop.opened_at);
    let future = format!("{since} --complete-before 2999-01-01T00:00Z");
    shop.ctl(&future, 1, &["is in the future"]).await?;
    let day = format!("{since} --complete-before {}", today());
    let day = day.replace(" --time-zone UTC", "");
    shop.ctl(&day, 2, &["has no time zone"]).await?;
    let now = Timestamp::now();
    let start = now - Duration::from_secs(1);
    shop.write(&[known, debit])?;
    let late = format!("{LOAD} --complete-since {start} --complete-before {now}");
    shop.ctl(&late, 0, &["begun before the period"]).await?;
    let path = shop.cluster.folder().join("export.csv");
    let file = std::fs::File::options().write(true).open(path)?;
    file.set_modified(shop.opened_at.try_into()?)?;
    shop.ctl(&command, 1, &["after the file was saved"]).await?;

    assert_eq!(shop.audit().await?, audit);
    shop.write(&[known, debit, "pay-lost-1,paid,TODAY,80.00,EUR,,LO-ST,"])?;
    shop.ctl(&command, 1, &[may_be_it]).await?;
    let reason = shop.charge("lost", Fate::Charged).await?;
    assert_eq!(
        (reason, shop.taken("lost")),
        (ChargeReason::OutcomeUnknown, 1)
    );
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn only_holders_that_have_vanished_need_a_confirmation() -> Result<()> {
    if !billing_testkit::require_command("script", &["--version"]) {
        return Ok(());
    }
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("ended", Fate::RequestLost).await?;
    shop.charge("single", Fate::RequestLost).await?;
    shop.vanish("gone-1", "app/7").await?;
    shop.vanish("gone-2", "app/8").await?;
    let period = shop
        .period(&["ended", "single", "gone-1", "gone-2"])
        .await?;
    let single = "charge resolve single --key local.1.single --not-charged --evidence search";
    shop.ctl(single, 0, &["PENDING"]).await?;
    let gone = single.replace("single", "gone-1");
    shop.ctl(&gone, 1, &["app/7", "in a terminal"]).await?;

    shop.write(&shop.lines())?;
    let command = format!("{LOAD} {period}");
    shop.ctl(&command, 1, &["2 attempts were left", "in a terminal"])
        .await?;
    assert_eq!(
        shop.charge("ended", Fate::Charged).await?,
        ChargeReason::Paid
    );
    let answer = |word: &str| {
        let script = format!("echo {word} | script -qec '\"$BILLINGCTL\" {command}' /dev/null");
        run(Command::new("sh")
            .args(["-c", &script])
            .current_dir(shop.cluster.folder())
            .env("BILLINGCTL", binary("billingctl")?)
            .env("BILLINGCTL_ENDPOINTS", shop.cluster.endpoints().join(",")))
    };
    answer("n")?.expect(1, &["app/7, app/8", "not confirmed"])?;
    let reason = shop.charge("gone-1", Fate::Charged).await?;
    assert_eq!(reason, ChargeReason::OutcomeUnknown);
    let printed = answer("y")?.expect(0, &[])?;
    assert_eq!(printed.matches("Go on?").count(), 1);
    for id in ["gone-1", "gone-2", "single"] {
        let reason = shop.charge(id, Fate::Charged).await?;
        assert_eq!((reason, shop.taken(id)), (ChargeReason::Paid, 1), "{id}");
    }
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_that_names_only_its_invoice_settles_the_attempt_only_if_it_fits() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let ids = ["fits", "runs", "two", "less", "old", "failed"];
    shop.charge_all(&ids.map(|id| (id, Fate::RequestLost)))
        .await?;
    shop.charge("unnamed", Fate::ChargedWithoutId).await?;
    shop.charge("both", Fate::RequestLost).await?;
    let lines = [
        "p1,paid,TODAY,80.00,EUR,,fits,",
        "p2,pending,TODAY,80.00,EUR,,runs,",
        "p3,pending,TODAY,80.00,EUR,,two,",
        "p4,pending,TODAY,80.00,EUR,,two,",
        "p5,paid,TODAY,30.00,EUR,,less,",
        "p6,pending,2020-01-01,80.00,EUR,,old,",
        "p7,failed,TODAY,80.00,EUR,,failed,",
        "p1-first-try,failed,TODAY,80.00,EUR,local.1.both,,",
        "p1-second-try,paid,TODAY,80.00,EUR,local.1.both,,",
    ];
    let printed = shop.load(&lines, 0, &["payment of local.1.fits"]).await?;
    assert_eq!(printed.matches("taken for the payment").count(), 2);
    assert_eq!(shop.status("both").await?, InvoiceStatus::Paid);
    let expected = [ChargeReason::Paid, ChargeReason::Pending];
    for (nth, id) in ids.iter().enumerate() {
        let reason = expected.get(nth).unwrap_or(&ChargeReason::OutcomeUnknown);
        assert_eq!(shop.charge(id, Fate::Charged).await?, *reason, "{id}");
    }

    let audit = shop.audit().await?;
    shop.load(&lines, 0, &["no news"]).await?;
    let cases: [(&[&str], &str); 8] = [
        (
            &["p1,paid,TODAY,80.00,EUR,,failed,"],
            "payment of invoice fits",
        ),
        (
            &["p2,paid,TODAY,80.00,EUR,,failed,"],
            "payment of invoice runs",
        ),
        (&["p1,paid,TODAY,70.00,EUR,,fits,"], "another amount"),
        (&["p8,paid,TODAY,70.00,EUR,,unnamed,"], "without an id"),
        (&["p9,failed,TODAY,80.00,EUR,,unnamed,"], "without an id"),
        (
            &[
                "p8,paid,TODAY,80.00,EUR,,old,",
                "p8,paid,TODAY,80.00,EUR,,two,",
            ],
            "two invoices",
        ),
        (
            &["p2,paid,TODAY,80.00,EUR,,,", "p2,failed,TODAY,80.00,EUR,,,"],
            "neither is newer",
        ),
        (
            &[
                "p2,failed,TODAY,80.00,EUR,,,",
                "p2,retrying,TODAY,80.00,EUR,,,",
            ],
            "may be newer",
        ),
    ];
    for (lines, words) in cases {
        shop.load(lines, 1, &[words]).await?;
    }
    assert_eq!(shop.audit().await?, audit);
    shop.load(&["p8,paid,TODAY,80.00,EUR,local.1.unnamed,,"], 0, &[])
        .await?;
    shop.load(&["p8,paid,TODAY,80.00,EUR,,,"], 0, &["no news"])
        .await?;
    assert_eq!(shop.sums("unnamed").await?.paid_minor, 8_000);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_the_provider_may_have_cut_pays_no_invoice() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("inv-6", Fate::RequestLost).await?;
    shop.charge("inv-61", Fate::ReplyLost("succeeded")).await?;
    let cut = "p1,paid,TODAY,80.00,EUR,local.1.inv-6,,";
    let other_sale = "p2,paid,TODAY,9.00,EUR,the order of a mug and a spoon,,";
    shop.load(&[cut, other_sale], 1, &["may have cut local.1.inv-61"])
        .await?;
    shop.load(&["p1,paid,TODAY,80.00,EUR,local.1.inv-6,inv-61,"], 0, &[])
        .await?;
    assert_eq!(shop.sums("inv-6").await?.paid_minor, 0);
    assert_eq!(shop.status("inv-61").await?, InvoiceStatus::Paid);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_exports_count_each_return_and_refund_once() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let ids = ["back", "row", "refund", "fails", "again", "hook"];
    shop.charge_all(&ids.map(|id| (id, Fate::Debit))).await?;
    // A webhook has dated this success, and the export has only the day of the payment's creation.
    let success = PaymentNews::succeeded("row", "pay-row-1", None).at(SystemTime::now());
    shop.cluster.client.report_payment(success).await?;
    let back = PaymentNews::returned("hook", "pay-hook-1", "ret-9", 8_000);
    shop.cluster.client.report_payment(back).await?;
    let lines = [
        "pay-back-1,returned,TODAY,-80.00,EUR,,,ret-1",
        "pay-back-1,pending,2020-01-01,80.00,EUR,,,",
        "pay-back-1,paid_out,2020-01-05,80.00,EUR,,,",
        "pay-row-1,charged_back,2020-01-01,80.00,EUR,,,",
        "pay-refund-1,paid,TODAY,80.00,EUR,,,",
        "pay-refund-1,refunded,TODAY,10.00,EUR,,,ref-1",
        "pay-refund-1,refunded,TODAY,10.00,EUR,,,ref-2",
        "pay-fails-1,failed,2020-01-01,80.00,EUR,,fails,",
        "pay-fails-1,pending,2020-01-01,80.00,EUR,,,",
        "pay-again-1,returned,2020-01-08,80.00,EUR,,,ret-2",
        "pay-again-1,paid,2020-01-15,80.00,EUR,,,",
        "pay-hook-1,returned,TODAY,80.00,EUR,,,",
    ];
    shop.load(&lines, 0, &[]).await?;
    let audit = shop.audit().await?;
    shop.load(&lines, 0, &["no news"]).await?;
    let with_id = "pay-row-1,returned,TODAY,80.00,EUR,,,ret-3";
    shop.load(&[with_id], 0, &["no news"]).await?;
    let whole = "pay-refund-1,refunded,TODAY,80.00,EUR,,,";
    shop.load(&[whole], 1, &["same money as ref-1"]).await?;
    assert_eq!(shop.audit().await?, audit);

    for id in ["back", "row", "hook"] {
        assert_eq!(shop.status(id).await?, InvoiceStatus::Failed, "{id}");
        assert_eq!(shop.sums(id).await?.disputed_minor, 8_000, "{id}");
        assert_eq!(
            shop.charge(id, Fate::Charged).await?,
            ChargeReason::NeedsPerson,
            "{id}"
        );
    }
    assert_eq!(shop.sums("refund").await?.refunded_minor, 2_000);
    assert_eq!(shop.status("refund").await?, InvoiceStatus::Paid);
    assert_eq!(
        shop.charge("fails", Fate::Charged).await?,
        ChargeReason::NotBefore
    );
    assert_eq!(shop.status("again").await?, InvoiceStatus::Review);

    // The provider shows a returned debit as paid, with the day of its creation.
    let paid = "pay-back-1,paid,2020-01-01,80.00,EUR,,,";
    shop.load(&[paid], 0, &["needs a person"]).await?;
    assert_eq!(shop.status("back").await?, InvoiceStatus::Review);
    shop.load(&[paid], 0, &["no news"]).await?;
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_without_an_id_is_refused_if_it_could_count_wrongly() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("a", Fate::Charged).await?;
    let part = "pay-a-1,returned,TODAY,30.00,EUR,,,";
    shop.load(&[part], 1, &["only a part"]).await?;
    let paid = "pay-a-1,paid,2020-01-01,80.00,EUR,,,";
    let first = "pay-a-1,refunded,2020-01-02,10.00,EUR,,,";
    shop.load(&[paid, first], 1, &["only a part"]).await?;
    let with_id = format!("{first}ref-1");
    shop.load(&[paid, &with_id], 0, &["recorded"]).await?;
    shop.load(&[paid, first], 0, &["no news"]).await?;
    let second = "pay-a-1,refunded,TODAY,10.00,EUR,,,";
    shop.load(&[paid, second], 1, &["may be the same money"])
        .await?;
    let sums = shop.sums("a").await?;
    assert_eq!((sums.refunded_minor, sums.disputed_minor), (1_000, 0));

    shop.charge("b", Fate::Charged).await?;
    let whole = "pay-b-1,refunded,TODAY,80.00,EUR,,,";
    shop.load(&[whole], 0, &["recorded"]).await?;
    let webhook = PaymentNews::refunded("b", "pay-b-1", "ref-2", 8_000);
    shop.cluster.client.report_payment(webhook).await?;
    assert_eq!(shop.sums("b").await?.refunded_minor, 8_000);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_debit_that_runs_again_is_known_by_its_id() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge_all(&[("a", Fate::Debit), ("b", Fate::Debit)])
        .await?;
    let failed = [
        "pay-a-1,failed,TODAY,80.00,EUR,,,",
        "pay-b-1,failed,TODAY,80.00,EUR,,,",
    ];
    shop.load(&failed, 0, &["counts as a decline"]).await?;
    let again = [
        "pay-a-1,pending,TODAY,80.00,EUR,,,",
        "pay-b-1,paid,TODAY,80.00,EUR,,,",
    ];
    shop.load(&again, 0, &[]).await?;
    assert_eq!(shop.charge("a", Fate::Debit).await?, ChargeReason::Pending);
    assert_eq!(shop.status("b").await?, InvoiceStatus::Review);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_from_before_the_newest_news_ends_no_debit() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("a", Fate::Debit).await?;
    let again = PaymentNews::pending("a", "pay-a-1", None).at(SystemTime::now());
    shop.cluster.client.report_payment(again).await?;
    let old = "pay-a-1,failed,2020-01-01,80.00,EUR,,,";
    shop.load(&[old], 1, &["later news says"]).await?;
    assert_eq!(shop.charge("a", Fate::Debit).await?, ChargeReason::Pending);
    shop.ctl(
        "charge resolve a --failed pay-a-1 --evidence dashboard",
        0,
        &[],
    )
    .await?;
    assert_eq!(
        shop.charge("a", Fate::Debit).await?,
        ChargeReason::NotBefore
    );
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_column_that_is_not_read_hides_no_money_of_an_own_payment() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("a", Fate::Charged).await?;
    let load = async |lines: &str, code, words: &str| {
        let header =
            "payment_id,status,amount,return_id,invoice_id,Related,Amount Refunded,Disputed Amount";
        let path = shop.cluster.folder().join("export.csv");
        std::fs::write(path, format!("{header}\n{lines}\n"))?;
        shop.ctl(&format!("{LOAD} --columns date="), code, &[words])
            .await
    };
    let second_id = "also has pay-a-1";
    load("cb-1,completed,-80.00,,,pay-a-1,,", 1, second_id).await?;
    load("ch-1,paid,80.00,,a,pay-a-1,,", 1, second_id).await?;
    load("pay-a-1,paid,80.00,,,,0.00,80.00", 1, "the status returned").await?;
    load("pay-a-1,refunded,80.00,,,,9.00,", 1, "the status refunded").await?;
    let partly_refunded = "pay-a-1,paid,80.00,,,,9.00,";
    load(partly_refunded, 1, "the status refunded").await?;
    let with_refund = format!("{partly_refunded}\npay-a-1,refunded,9.00,ref-1,,,,");
    load(&with_refund, 0, "recorded").await?;
    load(partly_refunded, 0, "no news").await?;
    let sums = shop.sums("a").await?;
    assert_eq!((sums.paid_minor, sums.refunded_minor), (8_000, 900));
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_complete_export_has_the_payments_that_no_attempt_lists() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("back", Fate::Charged).await?;
    let back = PaymentNews::returned("back", "pay-back-1", "ret-1", 8_000);
    shop.cluster.client.report_payment(back).await?;
    shop.charge("hook", Fate::ReplyLost("succeeded")).await?;
    let without_reference = PaymentNews::succeeded("hook", "pay-hook-1", None);
    shop.cluster
        .client
        .report_payment(without_reference)
        .await?;
    shop.charge("failed", Fate::Debit).await?;
    let failed = "pay-failed-1,failed,TODAY,80.00,EUR,,,";
    shop.load(&[failed], 0, &[]).await?;
    shop.charge("lost", Fate::RequestLost).await?;
    let command = format!("{LOAD} {}", shop.period(&["lost"]).await?);
    shop.write(&["pay-mug,paid,TODAY,9.00,EUR,order 17,,"])?;
    let words = [
        "lacks at least 3 payments",
        "pay-back-1",
        "pay-failed-1",
        "pay-hook-1",
    ];
    shop.ctl(&command, 1, &words).await?;
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manual_s_export_is_recorded() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let ids = ["inv-7", "inv-8", "inv-3"];
    shop.charge_all(&ids.map(|id| (id, Fate::RequestLost)))
        .await?;
    let (_, rest) = SHELL_PAGE.split_once("```csv\n").context("no export")?;
    let (export, _) = rest.split_once("```").context("no end")?;
    let export = export
        .replace("2026-12-01", &today())
        .replace("2026-12-02", &today())
        .replace("49.00", "80.00");
    std::fs::write(shop.cluster.folder().join("export.csv"), export)?;
    shop.ctl(LOAD, 0, &[]).await?;
    assert_eq!(shop.status("inv-7").await?, InvoiceStatus::Paid);
    assert_eq!(
        shop.charge("inv-8", Fate::Charged).await?,
        ChargeReason::Pending
    );
    assert_eq!(shop.sums("inv-3").await?.disputed_minor, 8_000);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_from_a_statement_settles_its_attempt() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("a", Fate::ReplyLost("succeeded")).await?;
    let statement = "invoice_id,reference,amount,currency\na,pay-a-1,80.00,EUR\n";
    std::fs::write(shop.cluster.folder().join("paid.csv"), statement)?;
    shop.ctl("invoice paid --file paid.csv --yes", 0, &[])
        .await?;
    let resolve = "charge resolve a --key local.1.a --charged pay-a-1 --evidence export";
    shop.ctl(resolve, 0, &["PAID"]).await?;
    assert_eq!(shop.charge("a", Fate::Charged).await?, ChargeReason::Paid);
    assert_eq!(
        (shop.taken("a"), shop.sums("a").await?.paid_minor),
        (1, 8_000)
    );
    let listed = shop
        .ctl("invoice list --needs-person -o name", 0, &[])
        .await?;
    assert_eq!(listed, "");
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_reports_a_debit_and_its_outcome() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    for id in ["a", "b"] {
        shop.charge(id, Fate::ReplyLost("pending")).await?;
        let failed = format!("charge resolve {id} --failed earlier-{id}");
        shop.ctl(&failed, 0, &["ends no attempt"]).await?;
        assert_eq!(
            shop.charge(id, Fate::Charged).await?,
            ChargeReason::OutcomeUnknown
        );
        shop.ctl(&format!("charge resolve {id} --pending pay-{id}-1"), 0, &[])
            .await?;
        assert_eq!(shop.charge(id, Fate::Charged).await?, ChargeReason::Pending);
    }
    let not_charged = "charge resolve a --key local.1.a --not-charged --evidence search";
    shop.ctl(not_charged, 1, &["pay-a-1"]).await?;
    shop.ctl("charge resolve a --failed typo", 1, &["pay-a-1 is"])
        .await?;
    shop.ctl(
        "charge resolve a --key local.1.b --pending p",
        1,
        &["no key of"],
    )
    .await?;
    shop.ctl(
        "charge resolve a --charged pay-a-1 --evidence search",
        0,
        &["PAID"],
    )
    .await?;
    shop.ctl(
        "charge resolve b --pending pay-a-1",
        1,
        &["payment of invoice a"],
    )
    .await?;
    shop.ctl("charge resolve b --failed pay-b-1", 0, &["PENDING"])
        .await?;
    assert_eq!(
        shop.charge("b", Fate::Charged).await?,
        ChargeReason::NotBefore
    );
    shop.ctl("charge resolve a --failed pay-a-1", 0, &["REVIEW"])
        .await?;
    assert_eq!([shop.taken("a"), shop.taken("b")], [1, 1]);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_steps_after_a_restore_block_the_running_debits() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = one_node(folder.path());
    options.bootstrap_flags = vec!["--ttl-max=5s".to_owned()];
    let mut shop = Shop::new(Cluster::start(options).await?);
    shop.charge("open", Fate::ReplyLost("pending")).await?;
    back_up(&shop.cluster).await?;
    for id in ["typed", "exported"] {
        shop.charge(id, Fate::Debit).await?;
    }
    shop.cluster.kill(1)?;
    shop.cluster = restore(&shop.cluster, "restored").await?;

    let step = RESTORE_PAGE
        .split('`')
        .find(|code| code.contains("--pending"));
    let step = step
        .and_then(|step| step.strip_prefix("billingctl "))
        .context("no step")?;
    let step = step
        .replace("PAYMENT_ID", "pay-typed-1")
        .replace("ID", "typed");
    shop.ctl(&step, 1, &["add --even-if-unknown"]).await?;
    let early = format!("{step} --even-if-unknown");
    shop.ctl(&early, 0, &["lacks invoice typed", "calls charge_once"])
        .await?;
    let by_invoice = "pay-exported-1,pending,TODAY,80.00,EUR,,exported,";
    shop.load(&[by_invoice], 0, &["kept", "does not know this invoice"])
        .await?;
    let mut lines = shop.lines();
    lines.retain(|line| !line.contains("typed"));
    shop.write(&lines)?;
    shop.ctl(LOAD, 1, &["has the reference", "call charge_once"])
        .await?;
    for id in ["typed", "exported"] {
        let send = |_| async { Ok(ChargeOutcome::not_sent("charges are not allowed")) };
        let result = shop
            .cluster
            .client
            .charge_once(&bill(id), "app/1", send)
            .await?;
        ensure!(result.outcome.is_none(), "{id} has got a permission");
    }
    shop.ctl(&step, 0, &[]).await?;
    shop.ctl(LOAD, 0, &[]).await?;
    shop.ctl("cluster allow-charges --evidence export", 0, &[])
        .await?;
    assert_eq!(shop.charge("new", Fate::Charged).await?, ChargeReason::Paid);
    let ids = ["open", "typed", "exported"];
    for id in ids {
        let reason = shop.charge(id, Fate::Charged).await?;
        assert_eq!((reason, shop.taken(id)), (ChargeReason::Pending, 1), "{id}");
    }

    let charged = "charge resolve typed --charged pay-typed-1 --evidence search";
    shop.ctl(charged, 0, &["PAID"]).await?;
    for payment in shop.books.borrow_mut().iter_mut() {
        payment.status = "succeeded";
    }
    shop.write(&shop.lines())?;
    shop.ctl(LOAD, 0, &[]).await?;
    for id in ids {
        let reason = shop.charge(id, Fate::Charged).await?;
        assert_eq!((reason, shop.taken(id)), (ChargeReason::Paid, 1), "{id}");
    }
    shop.cluster.stop().await
}
