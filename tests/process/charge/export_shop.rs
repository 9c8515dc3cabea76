//! An application with its node and its provider's books, from which the tests of exports write
//! their files.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::v1::{self, ChargeReason, InvoiceStatus};
use billing_client::{ChargeOutcome, OwnCharge, Permission};
use billing_testkit::harness::steps::{billingctl, start_cluster};
use billing_testkit::harness::{Cluster, TIMEOUT, wait_for, wait_until};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;

const HEADER: &str = "payment_id,status,date,amount,currency,reference,invoice_id,return_id";
pub const LOAD: &str = "charge resolve --file export.csv --time-zone UTC --yes";

/// What becomes of the application's request.
#[derive(Clone, Copy, PartialEq)]
pub enum Fate {
    Charged,
    ChargedWithoutId,
    Debit,
    /// The provider's payment gets this status, and its answer is lost.
    ReplyLost(&'static str),
    RequestLost,
}

#[derive(Clone)]
pub struct Payment {
    pub id: String,
    pub invoice: String,
    pub reference: String,
    pub status: &'static str,
}

/// An application that charges invoices of 80 euros, with its node and its provider's books.
pub struct Shop {
    pub cluster: Cluster,
    pub books: RefCell<Vec<Payment>>,
    pub opened_at: Timestamp,
}

/// Each invoice has a provider of its own, so that many lost replies cause no pause.
pub fn bill(id: &str) -> OwnCharge {
    OwnCharge::new(id, 8_000, "EUR", &format!("cus-{id}"))
        .provider(id)
        .sends_reference()
        .send_window(Duration::from_secs(2))
        .in_flight(Duration::from_secs(1))
}

pub fn today() -> String {
    Timestamp::now().strftime("%F").to_string()
}

impl Shop {
    pub fn new(cluster: Cluster) -> Shop {
        Shop {
            cluster,
            books: RefCell::default(),
            opened_at: Timestamp::now() - Duration::from_secs(60),
        }
    }

    /// Calls until the request has left, or `Begin` refuses for more than a moment.
    pub async fn charge(&self, id: &str, fate: Fate) -> Result<ChargeReason> {
        wait_for("Begin decides", TIMEOUT, async || {
            let send = |permission| async move { Ok(self.send(id, &permission, fate)) };
            let client = &self.cluster.client;
            let result = client.charge_once(&bill(id), "app/1", send).await?;
            let state = result.state;
            let must_repeat = match (result.outcome, state.reason()) {
                (Some(outcome), _) => matches!(outcome, ChargeOutcome::NotSent { .. }),
                (None, ChargeReason::NotBefore) => state.wait_ms < 60_000,
                (None, reason) => reason == ChargeReason::Paused,
            };
            Ok((!must_repeat).then_some(state.reason()))
        })
        .await
    }

    pub async fn charge_all(&self, fates: &[(impl AsRef<str>, Fate)]) -> Result<Vec<ChargeReason>> {
        let calls = stream::iter(fates).map(|(id, fate)| self.charge(id.as_ref(), *fate));
        calls.buffered(16).try_collect().await
    }

    fn send(&self, invoice: &str, permission: &Permission, fate: Fate) -> ChargeOutcome {
        let tries = self.payments(invoice).len();
        let id = format!("pay-{invoice}-{}", tries + 1);
        let unknown = ChargeOutcome::no_answer("time-out");
        let (status, outcome) = match fate {
            Fate::Charged => ("succeeded", ChargeOutcome::charged(&id)),
            Fate::ChargedWithoutId => ("succeeded", ChargeOutcome::charged("")),
            Fate::Debit => (
                "pending",
                ChargeOutcome::pending(&id, Duration::from_hours(1)),
            ),
            Fate::ReplyLost(status) => (status, unknown),
            Fate::RequestLost => return unknown,
        };
        self.books.borrow_mut().push(Payment {
            id,
            invoice: invoice.to_owned(),
            reference: permission.reference().to_owned(),
            status,
        });
        outcome
    }

    /// Gets a permission, and drops the call before its function ends.
    pub async fn vanish(&self, id: &str, holder: &str) -> Result<()> {
        let permitted = tokio::sync::Notify::new();
        let charge = bill(id);
        let call = self.cluster.client.charge_once(&charge, holder, |_| {
            permitted.notify_one();
            std::future::pending()
        });
        tokio::select! {
            result = call => anyhow::bail!("the call has ended: {result:?}"),
            () = permitted.notified() => Ok(()),
        }
    }

    pub fn payments(&self, invoice: &str) -> Vec<Payment> {
        let books = self.books.borrow();
        let payments = books.iter().filter(|payment| payment.invoice == invoice);
        payments.cloned().collect()
    }

    /// Returns how many payments of the invoice have taken money, or still may.
    pub fn taken(&self, invoice: &str) -> usize {
        let payments = self.payments(invoice).into_iter();
        payments
            .filter(|payment| payment.status != "failed")
            .count()
    }

    /// Returns a line for each payment, which names it by its reference.
    pub fn lines(&self) -> Vec<String> {
        let books = self.books.borrow();
        let line =
            |of: &Payment| format!("{},{},TODAY,80.00,EUR,{},,", of.id, of.status, of.reference);
        books.iter().map(line).collect()
    }

    pub fn write(&self, lines: &[impl AsRef<str>]) -> Result<()> {
        let mut text = format!("{HEADER}\n");
        for line in lines {
            text += &format!("{}\n", line.as_ref().replace("TODAY", &today()));
        }
        Ok(std::fs::write(
            self.cluster.folder().join("export.csv"),
            text,
        )?)
    }

    pub async fn ctl(&self, line: &str, code: i32, words: &[&str]) -> Result<String> {
        billingctl(&self.cluster, line, code, words).await
    }

    /// Writes the export, and records it.
    pub async fn load(&self, lines: &[&str], code: i32, words: &[&str]) -> Result<String> {
        self.write(lines)?;
        self.ctl(LOAD, code, words).await
    }

    pub async fn invoice(&self, id: &str) -> Result<v1::InvoiceBalance> {
        Ok(self.cluster.client.get_balance(id, false).await?)
    }

    pub async fn status(&self, id: &str) -> Result<InvoiceStatus> {
        Ok(self
            .invoice(id)
            .await?
            .invoice
            .context("no invoice")?
            .status())
    }

    pub async fn sums(&self, id: &str) -> Result<v1::Balance> {
        self.invoice(id).await?.balance.context("no balance")
    }

    pub async fn audit(&self) -> Result<String> {
        self.ctl("audit read --limit 0 -o jsonl", 0, &[]).await
    }

    /// Waits until the time in flight of these invoices is over, and returns the flags for a
    /// period from the shop's opening until now.
    pub async fn period(&self, ids: &[impl AsRef<str>]) -> Result<String> {
        for id in ids {
            wait_until("the time in flight is over", TIMEOUT, async || {
                let invoice = self.invoice(id.as_ref()).await?;
                let is_free = invoice.invoice.is_some_and(|state| state.lease.is_none());
                let own = invoice.collection.and_then(|case| case.own_charge);
                let until = own.and_then(|own| own.in_flight_until);
                let now = Timestamp::now().as_second();
                Ok(is_free && until.is_none_or(|until| until.seconds + 2 < now))
            })
            .await?;
        }
        let before = Timestamp::now() - Duration::from_secs(1);
        Ok(format!(
            "--complete-since {} --complete-before {before}",
            self.opened_at
        ))
    }
}

pub async fn open_shop() -> Result<(tempfile::TempDir, Shop)> {
    let (folder, cluster) = start_cluster(1, &[]).await?;
    Ok((folder, Shop::new(cluster)))
}
