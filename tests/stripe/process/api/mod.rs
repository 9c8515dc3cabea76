//! The worker's HTTP API, with real nodes, workers and a sandbox. The provider's books judge.

mod access;
mod charges;
mod debts;
mod deferrals;
mod entrances;
mod events;
mod fields;
mod instalments;
mod jobs;
mod mail;
mod manual;
mod pay_now;
mod returns;
mod server_errors;
mod stripe;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::run_in;
use billing_testkit::harness::{
    Cluster, HoldingProxy, Process, Provider, TIMEOUT, free_ports, run, wait_for, wait_until,
};
use billing_testkit::http::{Request, Response};
use serde_json::{Value, json};

use crate::common;

const POOR: &str = "pm_card_visa_chargeDeclinedInsufficientFunds";
const SECURE: &str = "pm_card_authenticationRequired";

struct TestBed {
    cluster: Cluster,
    provider: Provider,
    workers: Vec<Process>,
    addresses: Vec<String>,
    folder: tempfile::TempDir,
}

trait Expect {
    /// Fails unless the response has this status, and its body has all that `wanted` has. Returns
    /// the body.
    fn is(&self, status: u16, wanted: Value) -> Value;
}

impl Expect for Response {
    #[track_caller]
    fn is(&self, status: u16, wanted: Value) -> Value {
        let body = self.json().unwrap_or_default();
        assert!(
            self.status == status && has(&body, &wanted),
            "{self}\nis not {status} {wanted}"
        );
        body
    }
}

fn has(found: &Value, wanted: &Value) -> bool {
    match wanted.as_object() {
        Some(fields) => fields
            .iter()
            .all(|(name, expected)| has(&found[name], expected)),
        None => found == wanted,
    }
}

/// Repeats a call that gets 503, as the manual says.
async fn repeated(address: &str, request: &Request) -> Result<Response> {
    wait_for("the status is not 503", TIMEOUT, async || {
        let response = request.send(address).await?;
        Ok(Some(response).filter(|response| response.status != 503))
    })
    .await
}

/// A charge of 49 euros with these further fields.
fn charge_request(id: &str, more: Value) -> Request {
    let mut body = json!({"amount_minor": 4900, "currency": "EUR", "customer": "cus_42"});
    for (name, value) in more.as_object().into_iter().flatten() {
        body[name] = value.clone();
    }
    Request::new(&format!("POST /v1/invoices/{id}/charge")).json(&body)
}

fn debt_request(id: &str, amount: u64, customer: &str, replaces: u32) -> Request {
    let debt = json!({"amount_minor": amount, "currency": "EUR", "customer": customer, "replaces_revision": replaces});
    Request::new(&format!("PUT /v1/invoices/{id}")).json(&debt)
}

/// A transfer or a credit note in euro cents.
fn credit_request(id: &str, entry: &str, kind: &str, amount: u64) -> Request {
    let credit = json!({"kind": kind, "amount_minor": amount, "currency": "EUR"});
    Request::new(&format!("PUT /v1/invoices/{id}/credits/{entry}")).json(&credit)
}

impl TestBed {
    /// One node and one worker.
    async fn start(sandbox_flags: &[&str]) -> Result<TestBed> {
        let mut test = TestBed::without_workers(1, sandbox_flags).await?;
        test.add_worker(&[]).await?;
        Ok(test)
    }

    async fn without_workers(nodes: usize, sandbox_flags: &[&str]) -> Result<TestBed> {
        let mut flags = sandbox_flags.to_vec();
        if !flags.contains(&"--create-payers") {
            flags.extend(["--create-payers", "all"]);
        }
        let bed = common::TestBed::with_options(&flags, |options| options.nodes = nodes).await?;
        Ok(TestBed {
            cluster: bed.cluster,
            provider: bed.provider,
            workers: Vec::new(),
            addresses: Vec::new(),
            folder: bed.folder,
        })
    }

    async fn add_worker(&mut self, flags: &[&str]) -> Result<()> {
        let provider = self.provider.address().to_owned();
        self.add_worker_through(&provider, flags).await
    }

    /// Adds a worker whose requests to the provider the test can hold back.
    async fn add_worker_behind_proxy(&mut self) -> Result<HoldingProxy> {
        let proxy = HoldingProxy::in_front_of(&[self.provider.address().to_owned()]).await?;
        self.add_worker_through(&proxy.addresses()[0], &[]).await?;
        Ok(proxy)
    }

    async fn add_worker_through(&mut self, provider: &str, flags: &[&str]) -> Result<()> {
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let name = format!("worker-{}", self.workers.len());
        let flags = [&["--api-listen", &address, "--log", "debug,h2=off"], flags].concat();
        let mut worker =
            self.provider
                .worker_through(provider, &name, &self.cluster.endpoints(), &flags)?;
        worker.wait_for_words("serving the API").await?;
        worker.wait_for_words("session opened").await?;
        self.workers.push(worker);
        self.addresses.push(address);
        Ok(())
    }

    /// Starts a worker without the API.
    fn start_worker(&self, name: &str, flags: &[&str]) -> Result<Process> {
        self.provider.worker(name, &self.cluster.endpoints(), flags)
    }

    /// Runs `billingctl` in the test's folder.
    fn at_desk(&self, words: &str) -> Result<String> {
        run_in(&self.folder, &format!("billingctl {words}"))?.expect(0, &[])
    }

    /// Adds a token to the file `tokens`.
    fn token(&self, roles: &str) -> Result<String> {
        let created = self.at_desk(&format!(
            "token create --hashes tokens --name shop --roles {roles}"
        ));
        Ok(created?.trim().to_owned())
    }

    /// At the newest worker.
    async fn send(&self, request: Request) -> Result<Response> {
        repeated(self.addresses.last().context("no worker")?, &request).await
    }

    /// A call without a body.
    async fn call(&self, line: &str) -> Result<Response> {
        self.send(Request::new(line)).await
    }

    async fn charge(&self, id: &str, more: Value) -> Result<Response> {
        self.send(charge_request(id, more)).await
    }

    /// A charge with this payment method, which the bank must decline. Returns the problem.
    async fn decline(&self, id: &str, method: &str) -> Result<Value> {
        let declined = self.charge(id, json!({"payment_method": method})).await?;
        Ok(declined.is(402, json!({})))
    }

    /// A debt in euro cents. `replaces` is 0 for the first statement.
    async fn state_debt(&self, id: &str, amount: u64, replaces: u32) -> Result<Response> {
        self.send(debt_request(id, amount, "cus_42", replaces))
            .await
    }

    async fn credit(&self, id: &str, entry: &str, kind: &str, amount: u64) -> Result<Response> {
        self.send(credit_request(id, entry, kind, amount)).await
    }

    async fn wait_for_status(&self, id: &str, status: &str) -> Result<()> {
        let line = format!("GET /v1/invoices/{id}");
        let has_it = async || Ok(self.call(&line).await?.json()?["status"] == status);
        wait_until(status, TIMEOUT, has_it).await
    }

    /// The customer pays 10 euros of the invoice, and billingd is not told.
    async fn pay_in_shop(&self, id: &str, method: &str) -> Result<Value> {
        let form = format!(
            "amount=1000&currency=eur&customer=cus_42&confirm=true&off_session=true&payment_method={method}&metadata[invoice_id]={id}"
        );
        self.provider.call("POST /v1/payment_intents", &form).await
    }

    async fn intent(&self, id: &Value) -> Result<Value> {
        let id = id.as_str().context("no PaymentIntent")?;
        self.provider
            .call(&format!("GET /v1/payment_intents/{id}"), "")
            .await
    }

    /// The amounts that the provider has taken for the invoice, and how often it has declined.
    async fn books(&self, id: &str) -> Result<(Vec<u64>, usize)> {
        let mut books = self.provider.books().await?;
        let all = books.invoices.remove(id).unwrap_or_default();
        let taken: Vec<_> = all
            .iter()
            .filter(|charge| charge.succeeded())
            .map(|charge| charge.1)
            .collect();
        let declines = all.len() - taken.len();
        Ok((taken, declines))
    }
}
