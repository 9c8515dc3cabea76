//! An operator rolls the provider's key and the webhooks' secret under a running worker.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, ensure};
use billing_client::v1::PersonReason;
use billing_testkit::harness::steps::start_in;
use billing_testkit::harness::{
    Process, Provider, TEST_KEY, TIMEOUT, free_ports, invoice, wait_until,
};
use billing_testkit::http::{self, Request};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::common::{TestBed, worker_command};
use crate::money::webhooks::{delivery, sign};

const OLD_KEY: &str = "sk_test_old1secret";
const NEW_KEY: &str = "rk_test_new2secret";
const FOREIGN_KEY: &str = "sk_test_foreign3secret";
const KEY_REFUSED: &str = "billingd_worker_secret_file_refused{secret=\"provider_key\"}";

/// Stands in front of sandboxes, so that several keys share an account, as they do at Stripe.
#[derive(Clone, Default)]
struct Accounts(Arc<Mutex<AccountsState>>);

#[derive(Default)]
struct AccountsState {
    /// The address of each valid key's sandbox.
    sandboxes: BTreeMap<&'static str, String>,
    /// The key and the idempotency key of each request that has confirmed a payment.
    confirms: Vec<(String, String)>,
    /// The next confirmation loses its answer, and its key is revoked.
    revokes_in_mid_charge: bool,
    is_down: bool,
}

impl Accounts {
    fn state(&self) -> MutexGuard<'_, AccountsState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves until the test's runtime ends. Returns the URL.
    async fn listen(&self) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let accounts = self.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(accounts.clone().answer(BufReader::new(stream)));
            }
        });
        Ok(url)
    }

    async fn answer(self, mut stream: BufReader<TcpStream>) -> Result<()> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(stream.read_line(&mut head).await? > 0, "no request");
        }
        let header = |name: &str| {
            let mut headers = head.lines().filter_map(|line| line.split_once(": "));
            let found = headers.find(|(own, _)| own.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value)
        };
        let mut body = vec![0; header("content-length").unwrap_or("0").parse()?];
        stream.read_exact(&mut body).await?;
        let (line, _) = head.split_once(" HTTP/").context("no request line")?;
        let key = header("authorization").context("no key")?;
        let key = key.trim_start_matches("Bearer ");
        ensure!(!self.state().is_down, "the provider is down");
        let sandbox = self.state().sandboxes.get(key).cloned();
        let (status, body) = if let Some(sandbox) = sandbox {
            let mut request = Request::new(line).bearer(TEST_KEY);
            for name in ["idempotency-key", "stripe-version"] {
                if let Some(value) = header(name) {
                    request = request.header(name, value);
                }
            }
            let response = request
                .form(&String::from_utf8(body)?)
                .send(&sandbox)
                .await?;
            if line.ends_with("/confirm") {
                self.note_confirm(key, header("idempotency-key").unwrap_or_default())?;
            }
            (response.status, response.body)
        } else {
            let error = json!({"type": "invalid_request_error", "message": "Invalid API Key"});
            (401, json!({"error": error}).to_string())
        };
        let response = format!(
            "HTTP/1.1 {status} \r\ncontent-type: application/json\r\nconnection: close\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        );
        Ok(stream.write_all(response.as_bytes()).await?)
    }

    /// Fails if the confirmation must lose its answer.
    fn note_confirm(&self, key: &str, idempotency_key: &str) -> Result<()> {
        let mut state = self.state();
        state
            .confirms
            .push((key.to_owned(), idempotency_key.to_owned()));
        if std::mem::take(&mut state.revokes_in_mid_charge) {
            state.sandboxes.remove(key);
            anyhow::bail!("the key is revoked");
        }
        Ok(())
    }
}

/// A worker that has charged the invoice `first` with the old key.
struct Rolling {
    bed: TestBed,
    accounts: Accounts,
    worker: Process,
    metrics_url: String,
    versions: usize,
}

impl Rolling {
    async fn start() -> Result<Rolling> {
        let bed = TestBed::start(&[]).await?;
        let accounts = Accounts::default();
        let ours = [OLD_KEY, NEW_KEY].map(|key| (key, bed.provider.address().to_owned()));
        accounts.state().sandboxes.extend(ours);
        let url = accounts.listen().await?;
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        symlink(bed.write("key-0", OLD_KEY)?, bed.folder.path().join("key"))?;
        let flags = format!("--provider-key-file key --http-listen {address} --log debug,h2=off");
        let mut command = worker_command(&bed.cluster, &url, &flags)?;
        command.env_remove("BILLING_PROVIDER_KEY");
        let test = Rolling {
            worker: start_in(&bed.folder, "worker", command)?,
            bed,
            accounts,
            metrics_url: format!("http://{address}/metrics"),
            versions: 0,
        };
        test.submit("first").await?;
        test.wait_until_paid("first").await?;
        Ok(test)
    }

    /// Replaces a link, as Kubernetes does in a mounted Secret.
    fn write_key(&mut self, text: &str) -> Result<()> {
        self.versions += 1;
        let folder = self.bed.folder.path();
        let file = self.bed.write(&format!("key-{}", self.versions), text)?;
        symlink(file, folder.join("next"))?;
        Ok(fs::rename(folder.join("next"), folder.join("key"))?)
    }

    async fn submit(&self, id: &str) -> Result<()> {
        self.bed.cluster.submit([invoice(id, id, 500)]).await
    }

    async fn wait_until_paid(&self, id: &str) -> Result<()> {
        let is_paid = async || Ok(!self.bed.payment(id).await?.is_empty());
        wait_until("the invoice is paid", TIMEOUT, is_paid).await
    }

    async fn wait_for_refusal(&self, is_refused: bool) -> Result<()> {
        let line = format!("{KEY_REFUSED} {}", u8::from(is_refused));
        let shows_it = async || Ok(http::get(&self.metrics_url).await?.body.contains(&line));
        wait_until(&line, TIMEOUT, shows_it).await
    }

    fn last_key(&self) -> Option<String> {
        Some(self.accounts.state().confirms.last()?.0.clone())
    }

    /// Stops the worker. Each of `paid` invoices must be charged once, and no key be logged.
    async fn finish(mut self, paid: usize) -> Result<()> {
        self.worker.terminate(&[]).await?;
        let log = self.worker.printed();
        for secret in ["1secret", "2secret", "3secret", "4secret"] {
            ensure!(!log.contains(secret), "the log has a key");
        }
        let bed = &self.bed;
        bed.provider.expect_paid(&bed.cluster.client, paid).await
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_takes_only_a_key_of_its_own_account_and_mode() -> Result<()> {
    let mut test = Rolling::start().await?;
    let folder = tempfile::tempdir()?;
    let foreign = Provider::start(folder.path(), &[]).await?;
    let address = foreign.address().to_owned();
    test.accounts.state().sandboxes.insert(FOREIGN_KEY, address);
    let half_written = &NEW_KEY[..12];
    for text in [FOREIGN_KEY, "sk_live_real4secret", "", half_written] {
        test.write_key(text)?;
        test.wait_for_refusal(true).await?;
        test.write_key(OLD_KEY)?;
        test.wait_for_refusal(false).await?;
    }
    let refusal = "the key belongs to another account";
    test.worker.wait_for_words(refusal).await?;

    test.write_key(FOREIGN_KEY)?;
    test.wait_for_refusal(true).await?;
    test.submit("kept").await?;
    test.wait_until_paid("kept").await?;
    assert_eq!(test.last_key().as_deref(), Some(OLD_KEY));
    assert_eq!(foreign.charged().await?, 0);

    test.accounts.state().is_down = true;
    test.write_key(NEW_KEY)?;
    test.worker
        .wait_for_words("cannot check the key yet")
        .await?;
    test.accounts.state().is_down = false;
    test.wait_for_refusal(false).await?;
    test.submit("rolled").await?;
    test.wait_until_paid("rolled").await?;
    assert_eq!(test.last_key().as_deref(), Some(NEW_KEY));
    test.finish(3).await
}

#[tokio::test]
#[ignore = "long"]
async fn after_a_revocation_the_new_key_continues_each_charge_once() -> Result<()> {
    let mut test = Rolling::start().await?;
    test.accounts.state().revokes_in_mid_charge = true;
    test.submit("unanswered").await?;
    let is_revoked = async || Ok(!test.accounts.state().sandboxes.contains_key(OLD_KEY));
    wait_until("the key is revoked", TIMEOUT, is_revoked).await?;
    let client = test.bed.cluster.client.clone();
    wait_until("the invoice needs a person", TIMEOUT, async || {
        let invoice = client.get_balance("unanswered", false).await?;
        Ok(invoice.person_reason() == Some(PersonReason::AccountRefused))
    })
    .await?;
    test.submit("waiting").await?;

    test.write_key(NEW_KEY)?;
    test.wait_until_paid("unanswered").await?;
    test.wait_until_paid("waiting").await?;
    let confirms = test.accounts.state().confirms.clone();
    let mut repeats = confirms
        .iter()
        .filter(|(_, key)| key.contains("unanswered"));
    let (_, first) = repeats.next().context("no confirmation")?;
    assert!(repeats.all(|(_, key)| key == first), "{confirms:?}");
    test.finish(3).await
}

#[tokio::test]
async fn a_worker_follows_its_file_of_webhook_secrets() -> Result<()> {
    let bed = TestBed::start(&[]).await?;
    let file = bed.write("secrets", "whsec_before\n")?;
    let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let flags = ["--webhook-listen", &address, "--webhook-secret-file", &file];
    let mut worker = bed.start_worker("worker", &flags)?;
    worker.wait_for_words("session opened").await?;
    let event = json!({"id": "evt_1", "object": "event", "type": "ping", "livemode": false, "data": {"object": {}}});
    let accepts = async |secret: &str| {
        let response = delivery(&event, &sign(secret, &event, 0)?);
        anyhow::Ok(response.send(&address).await?.status == 200)
    };
    assert!(!accepts("whsec_after").await?);

    bed.write("secrets", "whsec_before\nwhsec_after\n")?;
    wait_until("it accepts", TIMEOUT, async || accepts("whsec_after").await).await?;
    assert!(accepts("whsec_before").await?);

    bed.write("secrets", "")?;
    let kept = "the previous webhook secrets stay in use";
    worker.wait_for_words(kept).await?;
    assert!(accepts("whsec_after").await?);

    bed.write("secrets", "whsec_after\n")?;
    let refuses = async || Ok(!accepts("whsec_before").await?);
    wait_until("it refuses the old secret", TIMEOUT, refuses).await?;
    assert!(accepts("whsec_after").await?);
    worker.terminate(&[]).await?;
    let log = worker.printed();
    assert!(!log.contains("whsec_before") && !log.contains("whsec_after"));
    Ok(())
}
