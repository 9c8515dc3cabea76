//! An operator compares the ledger with the provider, fixes it, and signs statements for an
//! auditor.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_client::{Outcome, Terms, v1};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Finished, Output, Process, Provider, Signal, TEST_KEY, TIMEOUT,
    binary, invoice, invoices, run, wait_until,
};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

struct TestBed {
    cluster: Cluster,
    provider: Provider,
    folder: tempfile::TempDir,
}

impl TestBed {
    async fn start(sandbox_flags: &[&str]) -> Result<TestBed> {
        let folder = tempfile::tempdir()?;
        let mut options = ClusterOptions::new(folder.path().join("cluster"));
        options.nodes = 1;
        Ok(TestBed {
            cluster: Cluster::start(options).await?,
            provider: Provider::start(folder.path(), sandbox_flags).await?,
            folder,
        })
    }

    fn command(&self, line: &str) -> Result<Command> {
        let mut command = Command::new(binary("billing-worker")?);
        command
            .args(line.split_whitespace())
            .current_dir(self.folder.path())
            .env(
                "BILLING_WORKER_ENDPOINTS",
                self.cluster.endpoints().join(","),
            )
            .env(
                "BILLING_WORKER_PROVIDER_URL",
                format!("http://{}", self.provider.address()),
            )
            .env("BILLING_PROVIDER_KEY", TEST_KEY);
        Ok(command)
    }

    fn worker(&self, line: &str) -> Result<Finished> {
        run(&mut self.command(line)?)
    }

    /// Expects exactly these findings, each as `invoice kind`. Returns the report.
    fn reconcile(&self, flags: &str, expected: &[&str]) -> Result<Value> {
        let finished = self.worker(&format!("reconcile -o json {flags}"))?;
        let report: Value =
            serde_json::from_str(&finished.expect((!expected.is_empty()).into(), &[])?)?;
        let findings = report["findings"].as_array().context("no findings")?.iter();
        let findings: Vec<_> = findings
            .map(|finding| {
                format!("{} {}", finding["invoice_id"], finding["kind"]).replace('"', "")
            })
            .collect();
        ensure!(findings == expected, "{flags}: {findings:?}\n{report}");
        Ok(report)
    }

    async fn submit(&self, ids: &[&str]) -> Result<()> {
        self.cluster
            .submit(ids.iter().map(|id| invoice(*id, "ana", 500)))
            .await
    }

    /// Returns the id in the provider's response.
    async fn post(&self, path: &str, form: &str) -> Result<String> {
        let mut stream = tokio::net::TcpStream::connect(self.provider.address()).await?;
        let length = form.len();
        let request = format!(
            "POST {path} HTTP/1.0\r\nAuthorization: Bearer {TEST_KEY}\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: {length}\r\n\r\n{form}"
        );
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
        ensure!(head.contains(" 200 "), "{response}");
        let body: Value = serde_json::from_str(body)?;
        Ok(body["id"].as_str().unwrap_or_default().to_owned())
    }

    /// Charges without the ledger.
    async fn charge(&self, invoice: &str, amount: u32, currency: &str) -> Result<String> {
        let form = format!(
            "amount={amount}&currency={currency}&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]={invoice}"
        );
        self.post("/v1/payment_intents", &form).await
    }

    async fn refund(&self, invoice: &str) -> Result<String> {
        let paid = self.cluster.client.get_invoice(invoice, false).await?;
        self.post(
            "/v1/refunds",
            &format!("payment_intent={}", paid.charge_reference),
        )
        .await
    }
}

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

    test.submit(&["double", "refunded"]).await?;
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

    test.submit(&["both", "copied", "dashboard", "dollars", "doubt"])
        .await?;
    test.submit(&["less", "other", "transfer", "unpaid"])
        .await?;
    let ledger = client.status().await?.ledger_id;
    let with_our_key = format!("unpaid&metadata[idempotency_key]={ledger}.1.unpaid");
    for id in ["", "both", "double", "stranger", &with_our_key] {
        test.charge(id, 500, "eur").await?;
    }
    test.charge("less", 400, "eur").await?;
    test.charge("dollars", 500, "usd").await?;
    client.mark_invoice_paid("both", "transfer 1").await?;
    client.mark_invoice_paid("transfer", "transfer 2").await?;
    let unnamed = test.charge("", 500, "eur").await?;
    client.mark_invoice_paid("dashboard", &unnamed).await?;
    let of_another = client.get_invoice("double", false).await?.charge_reference;
    client.mark_invoice_paid("copied", &of_another).await?;

    let session = client.session("script").await?;
    let lease = session.acquire("other").await?;
    let attempt = lease.begin_charge(Terms::default()).await?;
    attempt.settle(Outcome::charged("ch_elsewhere")?).await?;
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
    attempt.settle(Outcome::Unknown { detail: None }).await?;

    let mut findings = vec![
        "null unknown",
        "both twice",
        "copied missing",
        "dollars other_amount",
        "double twice",
        "doubt not_paid",
        "less other_amount",
        "lost missing",
        "refunded returned",
        "stranger unknown",
        "unpaid not_paid",
    ];
    let report = test.reconcile("--since yesterday --wait 0s", &findings)?;
    assert_eq!(report["charged"], 15);
    assert_eq!(report["not_compared"]["by hand"], 2);

    findings.retain(|finding| !finding.ends_with("not_paid"));
    let report = test.reconcile("--since yesterday --wait 0s --fix", &findings)?;
    assert_eq!(report["fixed"], 2);
    let report = test.reconcile("--since yesterday --fix --ignore-unnamed", &findings[1..])?;
    assert_eq!(report["fixed"], 0);
    Ok(())
}

#[tokio::test]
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
    // The ledger names the first charge of `again`, so it is found at any age.
    test.reconcile(
        &format!("--since {boundary} --look-back 0s"),
        &findings[..1],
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
async fn a_running_worker_and_a_rate_limit_cause_no_false_alarm() -> Result<()> {
    let test = TestBed::start(&["--reply-delay-ms", "50..150", "--lose-reply-every", "9"]).await?;
    test.cluster.submit(invoices(330)).await?;
    let mut worker = test
        .provider
        .worker("w", &test.cluster.endpoints(), &["--until-empty"])?;
    wait_until("the worker ends", TIMEOUT, async || {
        test.reconcile("--since yesterday --wait 2m", &[])?;
        Ok(worker.exited()?.is_some())
    })
    .await?;
    test.post("/_config/faults", "rate=3").await?;
    let all = "330 charged, 0 twice, 0 missing, 0 with another amount\n";
    test.worker("reconcile --since yesterday")?
        .expect(0, &[all])?;
    Ok(())
}

#[tokio::test]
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

    let manual = include_str!("../../docs/internals/providers.md");
    let example = manual
        .split("```")
        .find_map(|block| block.strip_prefix("toml\n"));
    std::fs::write(
        test.folder.path().join("acme.toml"),
        example.context("no example profile")?,
    )?;
    test.worker(&format!("{line} --profiles acme.toml --provider acme"))?
        .expect(2, &["cannot list its charges"])?;
    Ok(())
}
