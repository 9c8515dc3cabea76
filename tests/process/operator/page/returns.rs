//! A person with the role `clerk` records a return and its reversal in the web UI. The same return
//! never counts twice without a word.

use std::fs;

use anyhow::{Context, Result, ensure};
use billing_client::v1::{self, InvoiceStatus};
use billing_client::{Client, PaymentNews, Token};
use billing_explain::facts::InvoiceFacts;
use billing_testkit::harness::application::{Application, Fate, TOTAL};
use billing_testkit::harness::steps::{one_node, run_in};
use billing_testkit::harness::{Cluster, TIMEOUT};
use billing_testkit::http::{Request, Response};
use tempfile::TempDir;

use super::browse;
use crate::shared::browser::has_browser;

/// A node with roles, and the paid invoices `inv-0` to `inv-2` with the payments `pay_0` to `pay_2`.
struct Desk {
    cluster: Cluster,
    clerk_token: String,
    _folder: TempDir,
}

impl Desk {
    async fn start() -> Result<Desk> {
        let folder = tempfile::tempdir()?;
        let create = |name: &str, roles: &str| {
            let line =
                format!("billingctl token create --hashes hashes --name {name} --roles {roles}");
            run_in(&folder, &line)?.expect(0, &[])
        };
        let clerk_token = create("dee", "clerk")?.trim().to_owned();
        let app_file = folder.path().join("app.token");
        fs::write(&app_file, create("app", "charger,reader")?)?;
        let mut options = one_node(folder.path());
        options.http = true;
        let hashes = format!("--token-hashes={}/hashes", folder.path().display());
        options.flags.push(hashes);
        let mut cluster = Cluster::spawn(options)?;
        cluster.client = Client::builder()
            .endpoints(cluster.endpoints())
            .deadline(TIMEOUT)
            .token(Token::read(app_file)?)
            .build()?;
        cluster.wait_for_agreement().await?;
        let app = Application::default();
        for id in ["inv-0", "inv-1", "inv-2"] {
            app.charge(&cluster, id, Fate::Charged).await?;
        }
        Ok(Desk {
            cluster,
            clerk_token,
            _folder: folder,
        })
    }

    async fn send(&self, request: Request) -> Result<Response> {
        let address = self.cluster.http_address(1);
        request
            .bearer(&self.clerk_token)
            .header("Origin", &format!("http://{address}"))
            .send(&address)
            .await
    }

    async fn page(&self, id: &str) -> Result<String> {
        let request = Request::new(&format!("GET /invoice?id={id}"));
        Ok(self.send(request).await?.ok()?.body.replace("&quot;", "\""))
    }

    /// Opens the form, fills it in, and looks at its preview. Returns the form that confirms it.
    async fn fill(&self, action: &str, id: &str, fields: &str) -> Result<Filled> {
        let path = format!("/action?do={action}&id={id}");
        let empty = self.send(Request::new(&format!("GET {path}"))).await?;
        let line = format!("POST {path}");
        let form = format!("{fields}&preview=1&version={}", version(empty)?);
        let previewed = self.send(Request::new(&line).form(&form)).await?;
        let form = format!("{fields}&version={}", version(previewed)?);
        Ok(Filled { line, form })
    }

    async fn submit(&self, filled: &Filled) -> Result<u16> {
        let request = Request::new(&filled.line).form(&filled.form);
        Ok(self.send(request).await?.status)
    }

    /// Returns the invoice's status, and the minor units that are open.
    async fn open(&self, id: &str) -> Result<(InvoiceStatus, i64)> {
        let state = InvoiceFacts::from(self.cluster.client.get_balance(id, false).await?);
        Ok((state.api_status(), state.open_minor()))
    }
}

struct Filled {
    line: String,
    form: String,
}

pub(super) fn version(form: Response) -> Result<String> {
    let html = form.ok()?.body;
    let after = html.split_once("name=\"version\" value=\"");
    let version = after.and_then(|(_, rest)| rest.split('"').next());
    Ok(version.context("no version")?.to_owned())
}

#[tokio::test]
async fn a_clerks_return_counts_once_and_can_be_reversed() -> Result<()> {
    let mut desk = Desk::start().await?;
    let client = desk.cluster.client.clone();
    let fields = "payment=pay_0&amount=80.00&reference=dp_0";
    let form = desk.fill("return", "inv-0", fields).await?;
    let (first, second) = tokio::try_join!(desk.submit(&form), desk.submit(&form))?;
    assert_eq!((first.min(second), first.max(second)), (303, 409));
    let webhook = || PaymentNews::returned("inv-0", "pay_0", "dp_0", TOTAL);
    client.report_payment(webhook()).await?;
    assert_eq!(desk.open("inv-0").await?, (InvoiceStatus::Failed, TOTAL));
    let page = desk.page("inv-0").await?;
    for words in ["A bank took back 80.00 EUR", "dee"] {
        ensure!(page.contains(words), "no {words}: {page}");
    }
    ensure!(!page.to_lowercase().contains("chargeback"), "{page}");
    let form = desk.fill("reversed", "inv-0", "reference=dp_0").await?;
    assert_eq!(desk.submit(&form).await?, 303);
    assert_eq!(desk.open("inv-0").await?, (InvoiceStatus::Paid, 0));

    // The provider has another id for the return, and perhaps another amount.
    for (nth, reported_minor) in [(1, 3_000), (2, 3_500)] {
        let id = format!("inv-{nth}");
        let payment = format!("pay_{nth}");
        let fields = format!("payment={payment}&amount=30.00&reference=typed-{nth}");
        let form = desk.fill("return", &id, &fields).await?;
        assert_eq!(desk.submit(&form).await?, 303);
        let webhook = PaymentNews::returned(&id, &payment, "dp_9", reported_minor);
        client.report_payment(webhook).await?;
        let page = desk.page(&id).await?;
        let words = format!("It needs a decision: \"typed-{nth}\" was typed by a person");
        ensure!(page.contains(&words), "no {words}: {page}");
    }
    desk.cluster.stop().await
}

#[tokio::test]
async fn a_typed_return_or_refund_counts_where_its_payment_does() -> Result<()> {
    let mut desk = Desk::start().await?;
    for (action, id, fields) in [
        (
            "return",
            "inv-0",
            "payment=pay_0&amount=80.00&reference=dp_0",
        ),
        (
            "refund",
            "inv-1",
            "payment=pay_1&amount=9.00&reference=re_1",
        ),
        ("transfer", "inv-0", "amount=30.00&reference=bank"),
        ("refund", "inv-0", "payment=bank&amount=5.00&reference=back"),
    ] {
        let form = desk.fill(action, id, fields).await?;
        assert_eq!(desk.submit(&form).await?, 303, "{action} {id}");
    }
    let request = v1::ListMovementsRequest::default();
    let movements = desk.cluster.client.list_movements(request).await?.movements;
    let sum = |by_transfer: bool| -> i64 {
        let rows = movements
            .iter()
            .filter(|row| row.by_transfer == by_transfer);
        rows.map(|row| row.amount_minor).sum()
    };
    assert_eq!((sum(false), sum(true)), (15_100, 2_500));
    desk.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_clerk_records_a_return_and_its_reversal_in_the_browser() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut desk = Desk::start().await?;
    Application::default()
        .charge(&desk.cluster, "lost", Fate::ReplyLost)
        .await?;
    fs::write(desk.cluster.folder().join("dee.token"), &desk.clerk_token)?;
    browse(&desk.cluster, 1, "returns.js", &[])?;
    desk.cluster.stop().await
}
