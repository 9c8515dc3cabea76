//! A live worker without payers, or with another account's key. The sandbox's books show that it
//! sends no test card, and charges nothing in the other account.

use anyhow::Result;
use billing_testkit::books::Books;
use billing_testkit::harness::steps::{billingctl, one_node, run_in, start_in};
use billing_testkit::harness::{Cluster, Process, Provider, free_ports, invoice};
use billing_testkit::http::Request;
use serde_json::json;

use crate::common::{TestBed, charge_lines, worker_command};
use crate::shared::tls::connect_tls;

const ADVICE: &str = "BILLING_WORKER_PAYERS";

/// A cluster with Mira's invoice of 80.00 EUR, and a sandbox that takes live keys.
struct LiveSite {
    test: TestBed,
}

impl LiveSite {
    async fn start() -> Result<LiveSite> {
        let folder = tempfile::tempdir()?;
        let init = "billingctl cluster init-tls --dir tls --node 1=127.0.0.1";
        run_in(&folder, init)?.expect(0, &[])?;
        let path = |name| folder.path().join(name).display().to_string();
        let cert = format!("--tls-cert={}", path("tls/node-1.crt"));
        let key = format!("--tls-key={}", path("tls/node-1.key"));
        let flags = ["--live", "--create-payers=all", &cert, &key];
        let test = TestBed {
            cluster: Cluster::start(one_node(folder.path())).await?,
            provider: Provider::start(folder.path(), &flags).await?,
            folder,
        };
        let invoices = [invoice("inv-1", "cus_mira", 8_000)];
        test.cluster.submit(invoices).await?;
        Ok(LiveSite { test })
    }

    fn worker(&self, key: &str, flags: &str) -> Result<Process> {
        let line = format!("--provider-ca tls/ca.crt {flags}");
        let url = format!("https://{}", self.test.provider.address());
        let mut command = worker_command(&self.test.cluster, &url, &line)?;
        command.env("BILLING_PROVIDER_KEY", key);
        start_in(&self.test.folder, "worker", command)
    }

    async fn charges(&self) -> Result<Vec<String>> {
        let tls = self.test.folder.path().join("tls");
        let stream = connect_tls(self.test.provider.address(), &tls, None).await?;
        let response = Request::new("GET /_config/books").send_over(stream).await?;
        let books: Books = serde_json::from_str(&response.ok()?.body)?;
        Ok(charge_lines(books))
    }

    async fn expect_nothing_sent(&self) -> Result<()> {
        assert_eq!(self.charges().await?, [""; 0]);
        let read = self.test.cluster.client.get_invoice("inv-1", false).await?;
        assert_eq!(read.attempts, 0);
        Ok(())
    }

    async fn end_wait(&self) -> Result<()> {
        billingctl(&self.test.cluster, "invoice retry inv-1", 0, &[]).await?;
        Ok(())
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_live_worker_holds_an_invoice_back_until_it_has_payers() -> Result<()> {
    let mut site = LiveSite::start().await?;
    let held = "charged nothing; held back 80.00 EUR (1 invoice)";
    for (key, flags, code) in [
        ("sk_live_a", "--until-empty", 0),
        ("rk_live_a", "--until-empty", 0),
        ("sk_live_a", "--until-empty --provider stripe-charges", 0),
        ("sk_live_a", "--until-empty --payment-method tok_visa", 0),
        ("sk_live_a", "charge-one", 0),
        ("sk_live_a", "charge-one --invoice inv-1", 1),
    ] {
        let mut worker = site.worker(key, &format!("--live {flags}"))?;
        worker.expect_exit(code, &[held, ADVICE]).await?;
        site.expect_nothing_sent().await?;
        billingctl(&site.test.cluster, "invoice explain inv-1", 0, &[ADVICE]).await?;
        site.end_wait().await?;
    }
    let mut without_live = site.worker("sk_live_a", "--until-empty")?;
    without_live.expect_exit(2, &["pass --live"]).await?;
    site.expect_nothing_sent().await?;

    let payers = site
        .test
        .write_payers(&["cus_mira,cus_mira,pm_1MqLiJLkdIwHu7ixUEgbFdYF"])?;
    let flags = format!("--live --until-empty --payers {payers}");
    let mut worker = site.worker("sk_live_a", &flags)?;
    worker.expect_exit(0, &["charged 80.00 EUR"]).await?;
    assert_eq!(site.charges().await?, ["inv-1 8000 succeeded"]);
    site.test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_live_key_of_another_account_is_refused_at_the_start() -> Result<()> {
    let mut site = LiveSite::start().await?;
    let payers = site
        .test
        .write_payers(&["cus_mira,cus_mira,pm_1MqLiJLkdIwHu7ixUEgbFdYF"])?;
    let live = format!("--live --grace 1s --payers {payers}");
    let until_empty = format!("{live} --until-empty");
    let client = site.test.cluster.client.clone();
    let mut worker = site.worker("sk_live_a", &until_empty)?;
    worker.expect_exit(0, &["charged 80.00 EUR"]).await?;

    // The second start has a payment to look for.
    let invoices = [invoice("inv-2", "cus_mira", 2_000)];
    site.test.cluster.submit(invoices).await?;
    let mut worker = site.worker("sk_live_a", &until_empty)?;
    worker.expect_exit(0, &["charged 20.00 EUR"]).await?;

    // A new sandbox is another account.
    let folder = site.test.folder.path().to_owned();
    let cert = format!("--tls-cert={}", folder.join("tls/node-1.crt").display());
    let key = format!("--tls-key={}", folder.join("tls/node-1.key").display());
    let flags = ["--live", "--create-payers=all", &cert, &key];
    site.test.provider = Provider::start(&folder.join("other"), &flags).await?;
    let invoices = [invoice("inv-3", "cus_mira", 3_000)];
    site.test.cluster.submit(invoices).await?;
    let refusal = ["the key belongs to another account", "a new name"];
    for (command, code) in [
        ("", 1),
        ("charge-one", 1),
        ("reconcile --since 1d --fix", 2),
        ("recover", 2),
    ] {
        let mut worker = site.worker("sk_live_b", &format!("{live} {command}"))?;
        worker.expect_exit(code, &refusal).await?;
        assert_eq!(site.charges().await?, [""; 0], "{command}");
    }
    assert_eq!(client.get_invoice("inv-3", false).await?.attempts, 0);

    // The advice for a merchant who has moved.
    let mut worker = site.worker("sk_live_b", &format!("{until_empty} --account new"))?;
    worker.expect_exit(0, &["charged 30.00 EUR"]).await?;
    assert_eq!(site.charges().await?, ["inv-3 3000 succeeded"]);
    site.test.cluster.stop().await
}

#[tokio::test]
async fn a_live_worker_without_payers_serves_the_api() -> Result<()> {
    let mut site = LiveSite::start().await?;
    let create = "billingctl token create --hashes tokens --name shop --roles application";
    let token = run_in(&site.test.folder, create)?.expect(0, &[])?;
    let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let flags = format!("--live --api-listen {address} --api-token-hashes tokens");
    let mut worker = site.worker("sk_live_a", &flags)?;
    worker.wait_for_words("cannot be charged yet").await?;
    site.expect_nothing_sent().await?;

    let body = json!({
        "amount_minor": 4900, "currency": "EUR", "customer": "cus_42",
        "payment_method": "pm_1MqLiJLkdIwHu7ixUEgbFdYF",
    });
    let call = Request::new("POST /v1/invoices/inv-2/charge").bearer(token.trim());
    call.json(&body).send(&address).await?.ok()?;
    let sums = "charged 49.00 EUR (1 payment); held back 80.00 EUR (1 invoice)";
    worker.terminate(&[sums]).await?;
    assert_eq!(site.charges().await?, ["inv-2 4900 succeeded"]);
    site.test.cluster.stop().await
}
