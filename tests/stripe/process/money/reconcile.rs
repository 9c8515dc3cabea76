//! An operator compares the ledger with the provider, fixes it, and signs statements for an
//! auditor.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_client::{AttemptOutcome, Terms, v1};
use billing_testkit::harness::steps::code_block;
use billing_testkit::harness::{
    Finished, Output, Process, Signal, TIMEOUT, invoice, invoices, run, wait_until,
};
use futures::TryStreamExt;
use serde_json::{Value, json};

use crate::common::{TestBed, worker_command};

impl TestBed {
    fn command(&self, line: &str) -> Result<Command> {
        let provider = format!("http://{}", self.provider.address());
        let mut command = worker_command(&self.cluster, &provider, line)?;
        command.current_dir(&self.folder);
        Ok(command)
    }

    pub fn worker(&self, line: &str) -> Result<Finished> {
        run(&mut self.command(line)?)
    }

    /// Expects exactly these findings, each as `invoice kind`. Returns the report.
    pub fn reconcile(&self, flags: &str, expected: &[&str]) -> Result<Value> {
        let finished = self.worker(&format!("reconcile -o json {flags}"))?;
        let report: Value =
            serde_json::from_str(&finished.expect((!expected.is_empty()).into(), &[])?)?;
        let findings: Vec<_> = report["findings"]
            .as_array()
            .context("no findings")?
            .iter()
            .map(|finding| {
                format!("{} {}", finding["invoice_id"], finding["kind"]).replace('"', "")
            })
            .collect();
        ensure!(findings == expected, "{flags}: {findings:?}\n{report}");
        Ok(report)
    }

    pub async fn submit(&self, ids: &[&str]) -> Result<()> {
        self.cluster
            .submit(ids.iter().map(|id| invoice(*id, "ana", 500)))
            .await
    }

    /// Returns the id in the provider's response.
    pub async fn post(&self, path: &str, form: &str) -> Result<String> {
        let body = self.provider.call(&format!("POST {path}"), form).await?;
        Ok(body["id"].as_str().unwrap_or_default().to_owned())
    }

    /// Charges without the ledger.
    pub async fn charge(&self, invoice: &str, amount: u32, currency: &str) -> Result<String> {
        let form = format!(
            "amount={amount}&currency={currency}&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]={invoice}"
        );
        self.post("/v1/payment_intents", &form).await
    }

    /// The payment that the ledger has recorded first.
    pub async fn payment(&self, invoice: &str) -> Result<String> {
        Ok(self
            .cluster
            .client
            .get_invoice(invoice, false)
            .await?
            .charge_reference)
    }

    /// Each line has an invoice, its status, and its sums that are not zero.
    pub async fn expect_balances(&self, lines: &[&str]) -> Result<()> {
        let mut found = Vec::new();
        for line in lines {
            let id = line.split(' ').next().unwrap_or_default();
            let read = self.cluster.client.get_balance(id, false).await?;
            let (invoice, sums) = read.invoice.zip(read.balance).context("no balance")?;
            let status = invoice.status().as_str_name();
            let mut line = format!("{id} {}", status.trim_start_matches("INVOICE_STATUS_"));
            for (name, sum) in [
                ("due", sums.due_minor),
                ("refunded", sums.refunded_minor),
                ("disputed", sums.disputed_minor),
                ("to_refund", sums.to_refund_minor),
                ("gap", sums.gap_minor),
            ] {
                if sum > 0 {
                    line += &format!(" {name}={sum}");
                }
            }
            found.push(line);
        }
        ensure!(found == lines, "{found:#?}");
        Ok(())
    }

    /// The invoices of the PaymentIntents that have this status, in order.
    pub async fn intents(&self, status: &str) -> Result<Vec<String>> {
        let objects = self.provider.call("GET /_config/objects", "").await?;
        let mut invoices: Vec<_> = objects["payment_intents"]
            .as_array()
            .context("no list")?
            .iter()
            .filter(|intent| intent["status"] == status)
            .filter_map(|intent| Some(intent["metadata"]["invoice_id"].as_str()?.to_owned()))
            .collect();
        invoices.sort();
        Ok(invoices)
    }

    pub async fn audit_records(&self) -> Result<usize> {
        let records = self.cluster.client.read_audit_log(0, 0);
        Ok(records.try_collect::<Vec<_>>().await?.len())
    }

    pub async fn refund(&self, invoice: &str) -> Result<String> {
        let form = format!("payment_intent={}", self.payment(invoice).await?);
        self.post("/v1/refunds", &form).await
    }
}

pub const POOR: &str = "pm_card_visa_chargeDeclinedInsufficientFunds";

#[tokio::test]
async fn every_kind_of_difference_is_reported_and_only_proved_ones_are_fixed() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let client = &test.cluster.client;
    test.submit(&["lost"]).await?;
    test.worker("--until-empty --provider stripe-charges")?
        .expect(0, &[])?;
    test.post("/_config/forget_objects", "").await?;
    let mistyped = "--since yesterday --account defualt";
    test.worker(&format!("reconcile {mistyped}"))?
        .expect(2, &["correct --account"])?;
    test.reconcile(&format!("{mistyped} --allow-idle-account"), &[])?;

    // An overpayment would stop the other open invoices of its customer.
    test.cluster.submit([invoice("double", "ben", 500)]).await?;
    test.submit(&["refunded"]).await?;
    let special_units = ["ISK", "MGA", "JPY", "KWD"].map(|currency| v1::Invoice {
        currency: currency.to_owned(),
        ..invoice(currency, "ana", 500_000)
    });
    test.cluster.submit(special_units).await?;
    test.worker("--until-empty")?.expect(0, &["charged=6"])?;
    test.refund("refunded").await?;
    test.submit(&["debit"]).await?;
    let debit = "--until-empty --patience 30s --payment-method pm_usBankAccount_processing";
    test.worker(debit)?.expect(0, &["pending=1"])?;

    test.cluster.submit([invoice("both", "cleo", 500)]).await?;
    test.submit(&["copied", "dashboard", "doubt"]).await?;
    test.submit(&["other", "transfer", "unpaid"]).await?;
    let ledger = client.status().await?.ledger_id;
    let with_our_key = format!("unpaid&metadata[idempotency_key]={ledger}.1.unpaid");
    for id in ["", "both", "double", "stranger", &with_our_key] {
        test.charge(id, 500, "eur").await?;
    }
    client.mark_invoice_paid("both", "transfer 1").await?;
    client.mark_invoice_paid("transfer", "transfer 2").await?;
    let unnamed = test.charge("", 500, "eur").await?;
    client.mark_invoice_paid("dashboard", &unnamed).await?;
    let of_another = client.get_invoice("double", false).await?.charge_reference;
    client.mark_invoice_paid("copied", &of_another).await?;

    let session = client.session("script").await?;
    let lease = session.acquire("other").await?;
    let attempt = lease.begin_charge(Terms::default()).await?;
    attempt
        .settle(AttemptOutcome::charged("ch_elsewhere")?)
        .await?;
    let lease = session.acquire("doubt").await?;
    let test_mode = Terms {
        live: false,
        ..Terms::default()
    };
    let attempt = lease.begin_charge(test_mode).await?;
    let object = test.charge("doubt", 500, "eur").await?;
    client
        .attach_provider_object("doubt", lease.token(), &object)
        .await?;
    attempt
        .settle(AttemptOutcome::Unknown { detail: None })
        .await?;

    let mut findings = vec![
        "null unknown",
        "both twice",
        "copied missing",
        "double twice",
        "doubt not_paid",
        "lost missing",
        "refunded returned",
        "stranger unknown",
        "unpaid not_paid",
    ];
    let report = test.reconcile("--since yesterday --wait 0s", &findings)?;
    assert_eq!(report["charged"], 13);
    assert_eq!(report["not_compared"]["by hand"], 2);

    findings.retain(|finding| !finding.ends_with("not_paid") && !finding.ends_with("returned"));
    let report = test.reconcile("--since yesterday --wait 0s --fix", &findings)?;
    assert_eq!(report["fixed"], 5, "{report}");
    test.expect_balances(&[
        "both REVIEW to_refund=500",
        "double REVIEW to_refund=500",
        "doubt PAID",
        "refunded PAID refunded=500",
        "unpaid PAID",
    ])
    .await?;
    let report = test.reconcile("--since yesterday --fix --ignore-unnamed", &findings[1..])?;
    assert_eq!(report["fixed"], 0);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn parts_of_a_payment_count_with_their_amounts_and_dates() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.submit(&["double", "goodwill"]).await?;
    // Repairs run in any order, and an excess asks for a split if its customer has another debt.
    test.cluster.submit([invoice("plan", "ben", 500)]).await?;
    test.worker("--until-empty")?.expect(0, &["charged=3"])?;
    test.submit(&["cancelled"]).await?;
    test.cluster.client.cancel_invoice("cancelled", "").await?;
    test.charge("cancelled", 500, "eur").await?;
    let extra = test.charge("double", 300, "eur").await?;
    let part = format!(
        "payment_intent={}&amount=50",
        test.payment("goodwill").await?
    );
    test.post("/v1/refunds", &part).await?;
    let bank = format!("/_config/return/{}", test.payment("plan").await?);
    test.post(&bank, "amount=100").await?;

    let findings = ["cancelled not_paid", "double twice", "plan returned"];
    let report = test.reconcile("--since yesterday", &findings)?;
    let sum = |kind, count, amount| json!({"kind": kind, "currency": "EUR", "count": count, "amount_minor": amount});
    assert_eq!(report["totals"][1], sum("returned", 2, 150));
    let sums = [
        sum("refunded", 1, 50),
        sum("taken_back", 1, 100),
        sum("to_refund", 2, 800),
    ];
    assert_eq!(report["sums"], json!(sums));
    assert_eq!(report["findings"][1]["amount_minor"], 300);

    let fix = "--since yesterday --fix";
    let left = ["cancelled other_amount", "double twice"];
    assert_eq!(test.reconcile(fix, &left)?["fixed"], 4);
    test.expect_balances(&[
        "cancelled REVIEW to_refund=500",
        "double REVIEW to_refund=300",
        "goodwill PAID refunded=50",
        "plan FAILED due=100 disputed=100",
    ])
    .await?;
    let records = test.audit_records().await?;
    assert_eq!(test.reconcile(fix, &left)?["fixed"], 0);
    assert_eq!(test.audit_records().await?, records);

    let refund = test
        .post("/v1/refunds", &format!("payment_intent={extra}"))
        .await?;
    test.reconcile(fix, &left[..1])?;
    test.expect_balances(&["double PAID refunded=300"]).await?;
    test.post(&format!("/_config/fail_refund/{refund}"), "")
        .await?;
    test.reconcile(fix, &left)?;
    test.expect_balances(&["double REVIEW to_refund=300"]).await
}

#[tokio::test]
async fn a_payment_that_lists_two_invoices_counts_once_after_its_split() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.submit(&["first"]).await?;
    test.worker("--until-empty")?.expect(0, &[])?;
    test.submit(&["RE 1", "RE 2"]).await?;
    let payment = test.charge("RE+1,RE+2", 1_000, "eur").await?;
    let report = test.reconcile("--since yesterday --fix", &["RE 1 other_amount"])?;
    let step = &report["findings"][0]["next_step"]["step"];
    assert_eq!(step["kind"], "SPLIT_PAYMENT");
    let split = v1::SplitPaymentRequest::new("RE 1", &payment, "RE 2", 500);
    test.cluster.client.split_payment(split).await?;
    let report = test.reconcile("--since yesterday --fix", &[])?;
    let total = json!({"kind": "charged", "currency": "EUR", "count": 2, "amount_minor": 1_500});
    assert_eq!(report["totals"], json!([total]));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn money_that_goes_back_is_found_at_any_age_of_its_payment() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.submit(&["first"]).await?;
    test.worker("--until-empty")?.expect(0, &[])?;
    test.submit(&["disputed", "refunded"]).await?;
    let day = |ago: u64| anyhow::Ok(std::time::UNIX_EPOCH.elapsed()?.as_secs() - ago * 86_400);
    let paid_at = day(200)?;
    let disputed_at = day(90)?;
    let mut payments = Vec::new();
    for id in ["disputed", "refunded"] {
        let form = format!(
            "amount=500&currency=eur&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]={id}&at={paid_at}"
        );
        payments.push(test.post("/_config/v1/payment_intents", &form).await?);
    }
    let fix = "--since yesterday --fix";
    assert_eq!(test.reconcile(fix, &[])?["fixed"], 0);

    let bank = format!("/_config/return/{}", payments[0]);
    test.post(&bank, &format!("amount=200&at={disputed_at}"))
        .await?;
    test.post("/v1/refunds", &format!("payment_intent={}", payments[1]))
        .await?;
    assert_eq!(test.reconcile(fix, &[])?["fixed"], 4);
    test.expect_balances(&[
        "disputed FAILED due=200 disputed=200",
        "refunded PAID refunded=500",
    ])
    .await?;
    let read = test.cluster.client.get_balance("disputed", false).await?;
    let entries = read.balance.context("no balance")?.entries;
    let dates = entries
        .iter()
        .flat_map(|entry| entry.at)
        .map(|at| at.seconds.unsigned_abs());
    assert_eq!(dates.collect::<Vec<_>>(), [paid_at, disputed_at]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn only_our_objects_that_no_invoice_needs_are_cancelled() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let client = &test.cluster.client;
    test.submit(&["cancelled", "declined", "transfer"]).await?;
    test.worker(&format!(
        "--until-empty --patience 0s --payment-method {POOR}"
    ))?
    .expect(0, &[])?;
    client.cancel_invoice("cancelled", "").await?;
    client.mark_invoice_paid("transfer", "transfer 1").await?;
    let ledger = client.status().await?.ledger_id;
    test.submit(&["pilot", "shop", "stray"]).await?;
    for (id, key) in [
        ("pilot", "pilot.1.pilot"),
        ("shop", ""),
        ("stray", &format!("{ledger}.1.stray")),
    ] {
        let form = format!(
            "amount=500&currency=eur&metadata[invoice_id]={id}&metadata[customer_id]=ana&metadata[idempotency_key]={key}"
        );
        test.post("/v1/payment_intents", &form).await?;
    }

    let findings = ["cancelled payable", "stray payable", "transfer payable"];
    test.reconcile("--since yesterday --wait 0s", &findings)?;
    assert_eq!(test.intents("canceled").await?, [""; 0]);
    assert_eq!(
        test.reconcile("--since yesterday --wait 0s --fix", &[])?["fixed"],
        3
    );
    assert_eq!(
        test.intents("canceled").await?,
        ["cancelled", "stray", "transfer"]
    );
    test.expect_balances(&[
        "cancelled CANCELLED",
        "declined PENDING due=500",
        "transfer PAID",
    ])
    .await
}

#[tokio::test]
#[ignore = "long"]
async fn consecutive_statements_see_across_their_boundary_and_verify_offline() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    let key = test.worker("statement key key")?.expect(0, &["created"])?;
    assert_eq!(test.worker("statement key key")?.expect(0, &[])?, key);
    test.submit(&["again", "good", "returned"]).await?;
    test.worker("--until-empty")?.expect(0, &[])?;
    test.submit(&["late", "unseen"]).await?;
    let late = test.charge("late", 500, "eur").await?;
    test.charge("unseen", 500, "eur").await?;
    let sign_first = "--since yesterday --signing-key key --statement first";
    let first = test.reconcile(sign_first, &["late not_paid", "unseen not_paid"])?;
    let boundary = first["until"].as_str().context("no end")?;
    // The provider dates a debit by its start, so the next period must report these too.
    test.reconcile(
        &format!("--since {boundary}"),
        &["late not_paid", "unseen not_paid"],
    )?;

    test.cluster.client.mark_invoice_paid("late", &late).await?;
    // While the finding stands, a worker would record its payment and charge nothing.
    let report = test.cluster.client.collection_report(false).await?;
    for open in &report.findings {
        let open = billing_core::finding::OpenFinding::try_from(open)?;
        test.cluster.client.end_finding((&open).into()).await?;
    }
    test.charge("again", 500, "eur").await?;
    let books = test.provider.books().await?;
    let debit = &books.invoices["returned"][0].0;
    test.post(&format!("/_config/return/{debit}"), "").await?;
    test.worker("--until-empty")?.expect(0, &["charged=1"])?;
    let sign_second = "--signing-key key --statement second --previous first";
    test.worker(&format!("reconcile --since yesterday {sign_second}"))?
        .expect(2, &["it ends at"])?;
    let findings = ["again twice", "returned returned", "unseen twice"];
    let second = test.reconcile(&format!("--since {boundary} {sign_second}"), &findings)?;
    assert_eq!(second["charged"], 2);
    // The ledger names the first charge of `again`, and the dispute its own. So both are found at
    // any age.
    test.reconcile(
        &format!("--since {boundary} --look-back 0s"),
        &findings[..2],
    )?;
    let earlier = test.reconcile(
        &format!("--since yesterday --until {boundary}"),
        &findings[1..],
    )?;
    assert_eq!(earlier["charged"], 5);
    test.worker(&format!("reconcile {sign_first}"))?
        .expect(2, &["first exists"])?;

    test.cluster.stop().await?;
    test.provider.process().kill()?;
    let verify = |files| test.worker(&format!("statement verify {files} --public-key {key}"));
    verify("first second")?.expect(0, &["5 charged, 0 twice", "2 charged, 2 twice"])?;
    verify("second first")?.expect(1, &["does not continue"])?;
    verify("third")?.expect(2, &["third"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_running_worker_and_a_rate_limit_cause_no_false_alarm() -> Result<()> {
    let test = TestBed::start(&["--reply-delay-ms", "50..150", "--lose-reply-every", "9"]).await?;
    // More than one page of the provider's lists.
    test.cluster.submit(invoices(110)).await?;
    let mut worker = test.start_worker("w", &["--until-empty"])?;
    wait_until("the worker ends", TIMEOUT, async || {
        test.reconcile("--since yesterday --wait 2m", &[])?;
        Ok(worker.exited()?.is_some())
    })
    .await?;
    test.post("/_config/faults", "rate=3").await?;
    let all = "110 charged, 0 twice, 0 missing, 0 with another amount\n";
    test.worker("reconcile --since yesterday")?
        .expect(0, &[all])?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_incomplete_comparison_leaves_no_result_and_no_statement() -> Result<()> {
    let test = TestBed::start(&["--refuse-all", "403"]).await?;
    // A new leader's audit log is empty for a moment.
    test.cluster.submit([invoice("inv-1", "ana", 100)]).await?;
    test.worker("statement key key")?.expect(0, &[])?;
    let statements = test.folder.path().join("out");
    std::fs::create_dir(&statements)?;
    let files = || anyhow::Ok(std::fs::read_dir(&statements)?.count());
    let line = "reconcile --since today --signing-key key --statement out/month";
    assert_eq!(test.worker(line)?.expect(2, &["refuses the key"])?, "");
    assert_eq!(files()?, 0);

    test.post("/_config/faults", "refuse_all=429").await?;
    let log = Output::File(test.folder.path().join("reconcile.log"));
    let mut waiting = Process::start("reconcile", test.command(line)?, &log)?;
    wait_until(
        "the statement is begun",
        TIMEOUT,
        async || Ok(files()? == 1),
    )
    .await?;
    waiting.signal(Signal::INT)?;
    waiting.expect_exit(2, &["no result: interrupted"]).await?;
    assert_eq!(files()?, 0);

    let manual = include_str!("../../../../docs/stripe/internals/providers.md");
    test.write("acme.toml", code_block(manual, "toml")?)?;
    test.worker(&format!("{line} --profiles acme.toml --provider acme"))?
        .expect(2, &["cannot list its charges"])?;
    Ok(())
}
