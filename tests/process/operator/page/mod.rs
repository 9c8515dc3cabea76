//! Uses the web page of real nodes in headless Chromium. The scripts beside this file hold the
//! checks. Needs `chromium` on the PATH, and the packages of package.json in NODE_PATH.

mod both_tools;
mod races;
mod returns;
mod search;
mod stalled;

use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use billing_client::v1::{self, EntryKind, PaymentNews};
use billing_client::{AcquireOptions, AttemptOutcome, Terms};
use billing_core::{AmountMinor, Charged, DeclineCode, Finality, Reference, WallTime};
use billing_testkit::harness::application::{Application, Fate, TOTAL, bill};
use billing_testkit::harness::steps::{repository_path, run_in};
use billing_testkit::harness::{Cluster, ClusterOptions, TIMEOUT, invoice, invoices, wait_until};

use crate::office::{Office, ctl, declined_for_a_day, declined_for_good};
use crate::shared::browser::{has_browser, run_script};
use crate::shared::worker::Worker;

/// Runs a script of this folder against the page of node `id`.
fn browse(cluster: &Cluster, id: usize, script: &str, arguments: &[String]) -> Result<()> {
    let script = repository_path("tests/process/operator/page").join(script);
    run_script(cluster, id, &script, arguments)
}

/// Makes one attempt through the object `pi_ID`, and reports these outcomes for it.
async fn attempt(
    worker: &Worker,
    id: &str,
    valid_for_ms: u64,
    outcomes: &[AttemptOutcome],
) -> Result<()> {
    let terms = v1::ChargeTerms {
        valid_for_ms,
        in_flight_max_ms: 0,
        ..(&Terms::manual()).into()
    };
    let (lease, key) = worker.begin(id, Some(terms)).await?;
    let client = &worker.client;
    let token = lease.token();
    for outcome in outcomes {
        client.settle_charge(id, token, &key, outcome).await?;
    }
    lease.settled();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_team_watches_a_run_and_corrects_invoices() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = Office::with_http(2).await?;
    let cluster = &mut test.cluster;
    cluster.submit(invoices(60)).await?;
    let worker = Worker::start(cluster).await?;
    let unknown = || vec![AttemptOutcome::Unknown { detail: None }];
    let twice = vec![
        AttemptOutcome::charged("pi_twice")?,
        AttemptOutcome::charged("pi_again")?,
    ];
    for (id, valid_for_ms, outcomes) in [
        ("unanswered", 2_000, unknown()),
        ("doubt", 3_600_000, unknown()),
        (
            "declined",
            3_600_000,
            vec![declined("expired_card", false)?],
        ),
        ("twice", 3_600_000, twice),
        ("held", 3_600_000, vec![]),
    ] {
        cluster
            .submit([invoice(id, "cus-2", 125_050)].into_iter())
            .await?;
        attempt(&worker, id, valid_for_ms, &outcomes).await?;
    }
    let pids = [cluster.node(1)?.pid(), cluster.node(2)?.pid()];
    browse(cluster, 1, "run.js", &pids.map(|pid| pid.to_string()))?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_clerk_answers_for_an_application_that_charges_by_itself() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = Office::with_http(1).await?;
    let cluster = &mut test.cluster;
    let app = Application::default();
    app.abandon(cluster, "lost").await?;
    for id in ["debit-paid", "debit-failed", "ended"] {
        app.charge(cluster, id, Fate::RequestLost).await?;
    }
    app.charge(cluster, "returned", Fate::Charged).await?;
    let returned = billing_client::PaymentNews::returned("returned", "pay_0", "back-0", 8_000);
    cluster.client.report_payment(returned).await?;
    app.charge(cluster, "failed", Fate::DeclinedForGood).await?;
    app.charge(cluster, "twice", Fate::Charged).await?;
    let client = &cluster.client;
    client.report_charged("local.1.twice", "pi_2").await?;
    add_later_news(cluster).await?;
    add_changed_invoices(cluster).await?;
    let may_look_up = async || {
        let state = app.charge(cluster, "ended", Fate::Charged).await?;
        Ok(state.wait_ms == 0)
    };
    wait_until("a look-up counts", TIMEOUT, may_look_up).await?;
    browse(cluster, 1, "own.js", &[])?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_new_clerk_reads_nothing_false() -> Result<()> {
    use billing_client::{ChargeOutcome, OwnCharge, PaymentFailure, PaymentNews};
    if !has_browser() {
        return Ok(());
    }
    let mut test = Office::with_http(1).await?;
    let client = &test.cluster.client;
    let failed = ChargeOutcome::PaymentFailed {
        payment_id: "tr_1".to_owned(),
        failure: PaymentFailure::new("insufficient_funds").retry_in(Duration::from_secs(1)),
    };
    let long_id = format!("pi_{}", "3Nk8".repeat(15));
    for (id, customer, outcome) in [
        ("back", "bea", ChargeOutcome::charged("pi_back")),
        ("long", "leo", ChargeOutcome::charged(&long_id)),
        ("later", "lia", failed),
        ("later", "lia", ChargeOutcome::charged("tr_2")),
        ("named-twice", "tom", ChargeOutcome::charged("pi_1")),
        ("unknown", "tom", ChargeOutcome::no_answer("504")),
        ("declined", "dan", declined_for_good("expired_card")),
    ] {
        let charge = OwnCharge::new(id, 4_900, "EUR", customer);
        wait_until("a permission", TIMEOUT, async || {
            let send = |_| async { Ok(outcome.clone()) };
            let result = client.charge_once(&charge, "app/1", send).await?;
            Ok(result.outcome.is_some())
        })
        .await?;
    }
    let second_id = PaymentNews::succeeded("named-twice", "ch_1", None);
    client.report_payment(second_id).await?;
    ctl(
        &test,
        "lease acquire report-1 --ttl 5m --holder ana",
        0,
        &[],
    )?;
    browse(&test.cluster, 1, "new_clerk.js", &[])?;
    test.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_follower_shows_declines_and_a_lost_node() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = Office::with_http(3).await?;
    let poor = [("cus-1", declined_for_a_day("insufficient_funds"))];
    test.cluster.submit(invoices(4)).await?;
    test.charge_all(&poor).await?;
    test.cluster.submit(invoices(10).skip(4)).await?;
    test.charge_all(&[]).await?;
    assert_eq!(test.app.amounts().len(), 6);
    let cluster = &mut test.cluster;
    let viewer = cluster.wait_for_leader().await? % 3 + 1;
    let other = viewer % 3 + 1;
    let arguments = [
        other.to_string(),
        cluster.node(other)?.pid().to_string(),
        cluster.http_address(other),
    ];
    browse(cluster, viewer, "faults.js", &arguments)?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_viewer_sees_sums_names_and_the_mode() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    cluster.submit([invoice("paid", "ben", 33_333)]).await?;
    test.charge_all(&[]).await?;
    cluster
        .submit([
            invoice("small", "ben", 5_000),
            invoice("large", "ben", 90_000),
        ])
        .await?;
    let part =
        "invoice paid large --amount 100.00 --date 2020-02-03T12:00:00Z --reference 'Ü 4711'";
    ctl(&test, part, 0, &[])?;
    test.charge_all(&[("ben", declined_for_a_day("insufficient_funds"))])
        .await?;
    browse(cluster, 1, "money.js", &[])?;
    test.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_clerk_works_through_a_day() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    let bills = [
        invoice("secure", BAKERY, 8_000),
        invoice("INV-2026-2001", BAKERY, 24_900),
    ];
    cluster.submit(bills).await?;
    test.charge_all(&[(BAKERY, declined_for_good("expired_card"))])
        .await?;
    cluster.submit([invoice("twice", "Bolt", 15_000)]).await?;
    let at_stripe = v1::ChargeTerms {
        provider: "stripe".into(),
        ..(&Terms::manual()).into()
    };
    let worker = Worker::start(cluster).await?;
    let (lease, key) = worker.begin("twice", Some(at_stripe)).await?;
    let charged = AttemptOutcome::charged("pi_twice")?;
    worker
        .client
        .settle_charge("twice", lease.token(), &key, &charged)
        .await?;
    lease.settled();
    put_into_review(cluster).await?;
    browse(cluster, 1, "day.js", &[])?;
    test.cluster.stop().await
}

/// Makes a REVIEW for each kind of next step that concerns money.
async fn put_into_review(cluster: &Cluster) -> Result<()> {
    use EntryKind::{Payment, Transfer};
    let client = &cluster.client;
    let bills = [
        invoice("keep", "Kiosk", 15_000),
        invoice("january", "Jana", 8_000),
        invoice("february", "Jana", 5_000),
        invoice("other-sum", "Otto", 8_000),
        invoice("dollars", "Dora", 8_000),
        invoice("mixed", "Mia", 8_000),
        invoice("short", "Sam", 8_000),
        invoice("above", "Abel", 8_000),
    ];
    cluster.submit(bills).await?;
    for (id, customer) in [("row", "Rosa"), ("half", "Hal")] {
        let mut row = v1::Row::new(invoice(id, customer, 5_000));
        row.remainder = true;
        client.report_rows("shop", vec![row]).await?;
    }
    // With the number of an attempt, a payment is one of ours that a restore has lost.
    for (id, reference, kind, amount_minor, currency, own_attempt) in [
        ("keep", "transfer 4715", Transfer, 17_000, "EUR", None),
        ("twice", "transfer 4716", Transfer, 2_000, "EUR", None),
        ("january", "transfer 4717", Transfer, 13_000, "EUR", None),
        ("dollars", "pi_dollars", Payment, 8_000, "USD", None),
        ("mixed", "pi_mixed", Payment, 8_000, "USD", None),
        ("half", "pi_half", Payment, 5_000, "EUR", None),
        ("row", "pi_row", Payment, 3_000, "EUR", None),
        ("short", "pi_short", Payment, 6_000, "EUR", Some(1)),
        ("above", "deposit", Transfer, 3_000, "EUR", None),
        ("above", "pi_above", Payment, 5_500, "EUR", Some(2)),
        ("unknown", "pi_unknown", Payment, 4_000, "EUR", None),
    ] {
        let mut entry = v1::RecordEntryRequest::new(id, reference, kind);
        entry.amount_minor = amount_minor;
        entry.currency = currency.into();
        entry.idempotency_key = own_attempt
            .map(|number| format!("local.{number}.{id}"))
            .unwrap_or_default();
        client.record_entry(entry).await?;
    }
    let less = AttemptOutcome::Charged(Charged {
        reference: Reference::new("pi_other-sum")?,
        amount: Some(AmountMinor::new(7_000)?),
        currency: None,
    });
    let worker = Worker::start(cluster).await?;
    attempt(&worker, "other-sum", 3_600_000, &[less]).await
}

/// Adds invoices whose application has stated a fee or another customer after their payment.
async fn add_changed_invoices(cluster: &Cluster) -> Result<()> {
    use billing_client::{ChargeOutcome, OwnCharge};
    for (id, total_minor, customer) in [
        ("fee-owed", 8_500, "cus-1"),
        ("fee-waived", 8_500, "cus-1"),
        ("moved", 8_000, "cus-2"),
    ] {
        let first = OwnCharge::new(id, 8_000, "EUR", "cus-1");
        let changed = OwnCharge::new(id, total_minor, "EUR", customer).version(1);
        let send = |_| async { Ok(ChargeOutcome::charged(&format!("pi_{id}"))) };
        cluster.client.charge_once(&first, "app/1", send).await?;
        let result = cluster.client.charge_once(&changed, "app/1", send).await;
        assert_eq!(result.is_ok(), customer == "cus-1", "{id}: {result:?}");
    }
    Ok(())
}

/// Adds paid invoices with a second id, an unclear reversal, or a return that is not recorded.
async fn add_later_news(cluster: &Cluster) -> Result<()> {
    use billing_client::{ChargeOutcome, PaymentNews};
    let client = &cluster.client;
    for id in ["renamed", "won", "lost-again", "unrecorded"] {
        let charge = bill(id, TOTAL).send_window(TIMEOUT);
        let send = |_| async { Ok(ChargeOutcome::charged(&format!("pi_{id}"))) };
        client.charge_once(&charge, "app/1", send).await?;
    }
    for news in [
        PaymentNews::succeeded("renamed", "ch_1", None).reference("local.1.renamed"),
        PaymentNews::returned("won", "pi_won", "dp_1", TOTAL),
        PaymentNews::reversed("won", "pi_won", "dp_1"),
        PaymentNews::returned("lost-again", "pi_lost-again", "dp_2", TOTAL),
        PaymentNews::reversed("lost-again", "pi_lost-again", "dp_2"),
        PaymentNews::returned("unrecorded", "pi_unrecorded", "pi_unrecorded", TOTAL),
    ] {
        client.report_payment(news).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_clerk_undoes_slips_and_sees_disputes() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = Office::with_http(1).await?;
    add_troubled_payments(&test.cluster).await?;
    add_failed_refund(&test.cluster).await?;
    add_late_return(&test.cluster).await?;
    browse(&test.cluster, 1, "undo.js", &[])?;
    test.cluster.stop().await
}

/// Adds the paid invoice `gift`, whose refund has failed.
async fn add_failed_refund(cluster: &Cluster) -> Result<()> {
    let client = &cluster.client;
    cluster.submit([invoice("gift", "gina", 8_000)]).await?;
    let mut payment = v1::RecordEntryRequest::new("gift", "pi_gift", EntryKind::Payment);
    payment.amount_minor = 8_000;
    client.record_entry(payment).await?;
    let mut refund = v1::RecordEntryRequest::new("gift", "re_gift", EntryKind::Refund);
    refund.payment_id = "pi_gift".into();
    refund.amount_minor = 1_000;
    client.record_entry(refund).await?;
    let mut failure = v1::ReportOnPaymentRequest::new("gift", "pi_gift", PaymentNews::RefundFailed);
    failure.entry_id = "re_gift".into();
    client.report_on_payment(failure).await?;
    Ok(())
}

/// Adds the cancelled invoice `returned`, whose kept payment has gone back since.
async fn add_late_return(cluster: &Cluster) -> Result<()> {
    let client = &cluster.client;
    cluster.submit([invoice("returned", "rita", 8_000)]).await?;
    let mut payment = v1::RecordEntryRequest::new("returned", "pi_part", EntryKind::Payment);
    payment.amount_minor = 3_000;
    client.record_entry(payment).await?;
    client.cancel_invoice("returned", "goodwill").await?;
    let mut dispute = v1::RecordEntryRequest::new("returned", "du_part", EntryKind::Dispute);
    dispute.payment_id = "pi_part".into();
    client.record_entry(dispute).await?;
    Ok(())
}

/// Adds invoices of 80.00 EUR with open disputes, with a finished and a running debit, with a
/// refund of an overpayment, and with a job's repeat.
async fn add_troubled_payments(cluster: &Cluster) -> Result<()> {
    let client = &cluster.client;
    let worker = Worker::start(cluster).await?;
    for id in ["disputed", "disputed-twice", "debited", "refunded"] {
        cluster.submit([invoice(id, id, 8_000)]).await?;
        let charged = AttemptOutcome::charged(&format!("pi_{id}"))?;
        attempt(&worker, id, HOUR_MS, &[charged]).await?;
    }
    for (id, reference) in [
        ("disputed-twice", "bank 1"),
        ("debited", "bank 2"),
        ("refunded", "bank 3"),
    ] {
        let mut transfer = v1::RecordEntryRequest::new(id, reference, EntryKind::Transfer);
        transfer.amount_minor = 8_000;
        client.record_entry(transfer).await?;
    }
    for id in ["disputed", "disputed-twice"] {
        let news = PaymentNews::DisputeOpened;
        let mut dispute = v1::ReportOnPaymentRequest::new(id, &format!("pi_{id}"), news);
        dispute.entry_id = format!("dp_{id}");
        dispute.amount_minor = 8_000;
        client.report_on_payment(dispute).await?;
    }
    let debit = v1::ReportOnPaymentRequest::new("debited", "pi_debited", PaymentNews::IsDebit);
    client.report_on_payment(debit).await?;
    let mut refund = v1::RecordEntryRequest::new("refunded", "re_1", EntryKind::Refund);
    refund.payment_id = "pi_refunded".into();
    client.record_entry(refund).await?;

    cluster.submit([invoice("repeated", "rolf", 8_000)]).await?;
    let charged = AttemptOutcome::charged("pi_repeated")?;
    attempt(&worker, "repeated", HOUR_MS, &[charged]).await?;
    let repeat = v1::ReportRepeatRequest {
        invoice_id: "repeated".into(),
        payment_id: "pi_repeated".into(),
        metadata_keys: vec!["<i>part</i>".into()],
        ..Default::default()
    };
    client.report_repeat(repeat).await?;

    cluster.submit([invoice("running", "rita", 8_000)]).await?;
    attempt(&worker, "running", HOUR_MS, &[running_debit()?]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_clerk_reads_five_currencies_and_every_status() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    let worker = Worker::start(cluster).await?;
    for currency in ["CHF", "EUR", "GBP", "JPY", "USD"] {
        add_common_cases(cluster, &worker, currency).await?;
    }
    add_rare_cases(cluster, &worker).await?;
    let _lock = worker
        .session
        .acquire("nightly-job", AcquireOptions::default())
        .await?;
    browse(cluster, 1, "clerk.js", &[])?;
    test.cluster.stop().await
}

const BAKERY: &str = "B%C3%A4ckerei%20M%C3%BCller";
const HOUR_MS: u64 = 3_600_000;

fn declined(code: &str, retryable: bool) -> Result<AttemptOutcome> {
    Ok(AttemptOutcome::Declined {
        code: DeclineCode::new(code)?,
        retryable,
        finality: Finality::SoleSend,
    })
}

fn running_debit() -> Result<AttemptOutcome> {
    let now_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    let expected_by = WallTime(now_ms + HOUR_MS);
    Ok(AttemptOutcome::Pending { expected_by })
}

/// Adds an invoice to each sum of this currency.
async fn add_common_cases(cluster: &Cluster, worker: &Worker, currency: &str) -> Result<()> {
    let id = |kind: &str| format!("{kind}_{currency}");
    let bills = [
        ("paid", 123_456_700),
        ("open", 4_250_000),
        ("failed", 24_900),
        ("retry", 9_900_000),
        ("doubt", 1_815_000),
        ("overpaid", 15_000),
    ];
    let bills = bills.map(|(kind, amount)| v1::Invoice {
        currency: currency.to_owned(),
        ..invoice(id(kind), BAKERY, amount)
    });
    cluster.submit(bills).await?;
    for (kind, outcome) in [
        ("paid", AttemptOutcome::charged(&id("pi_paid"))?),
        ("failed", declined("expired_card", false)?),
        ("retry", declined("insufficient_funds", true)?),
        ("doubt", AttemptOutcome::Unknown { detail: None }),
    ] {
        attempt(worker, &id(kind), HOUR_MS, &[outcome]).await?;
    }
    let mut transfer =
        v1::RecordEntryRequest::new(&id("overpaid"), &id("bank"), EntryKind::Transfer);
    transfer.amount_minor = 17_000;
    cluster.client.record_entry(transfer).await?;
    Ok(())
}

/// Adds the other states, in EUR.
async fn add_rare_cases(cluster: &Cluster, worker: &Worker) -> Result<()> {
    let client = &cluster.client;
    let ids = [
        "secure",
        "form",
        "debit",
        "chargeback",
        "held",
        "no-card",
        "blocked",
        "voided",
        "cancelled",
    ];
    cluster
        .submit(ids.map(|id| invoice(id, BAKERY, 8_000)))
        .await?;
    for (id, outcomes) in [
        ("secure", vec![declined("authentication_required", false)?]),
        ("debit", vec![running_debit()?]),
        (
            "chargeback",
            vec![AttemptOutcome::charged("pi_chargeback")?],
        ),
        ("held", vec![]),
    ] {
        attempt(worker, id, HOUR_MS, &outcomes).await?;
    }
    let terms = v1::ChargeTerms {
        fingerprint: b"customer".to_vec(),
        ..(&Terms::manual()).into()
    };
    client.open_customer_attempt("form", terms).await?;
    let mut dispute = v1::RecordEntryRequest::new("chargeback", "dp_1", EntryKind::Dispute);
    dispute.payment_id = "pi_chargeback".into();
    client.record_entry(dispute).await?;
    let mut early = v1::RecordEntryRequest::new("early", "deposit 12", EntryKind::Transfer);
    early.amount_minor = 3_000;
    early.currency = "EUR".into();
    early.awaited = Some(Default::default());
    client.record_entry(early).await?;
    let no_card = format!("customer {BAKERY} has no payment method");
    for (id, reason) in [
        ("no-card", no_card.as_str()),
        ("blocked", "start the worker with --skip-search"),
    ] {
        let lease = worker
            .session
            .acquire(id, AcquireOptions::default())
            .await?;
        let wait = Duration::from_millis(HOUR_MS);
        client
            .postpone_invoice(id, lease.token(), reason, wait)
            .await?;
        lease.settled();
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs the browser"]
async fn tokens_and_certificates_decide_what_a_viewer_may_do() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let init = "billingctl cluster init-tls --dir tls --node 1=127.0.0.1";
    run_in(&folder, init)?.expect(0, &[])?;
    std::fs::write(folder.path().join("tokens"), "")?;
    let files = [
        ("cacert", "tls/ca.crt"),
        ("cert", "tls/node-1.crt"),
        ("key", "tls/node-1.key"),
        ("token-hashes", "tokens"),
    ];
    let flags =
        files.map(|(flag, file)| format!("--{flag}={}", folder.path().join(file).display()));
    let mut cluster = Cluster::spawn(ClusterOptions {
        nodes: 1,
        http: true,
        flags: flags.into(),
        ..ClusterOptions::new(folder.path())
    })?;
    browse(&cluster, 1, "access.js", &[])?;
    cluster.stop().await
}
