//! Own charges that go on while a test breaks something. Afterwards the provider's books must show
//! each invoice paid once.
//!
//! Three instances of an application run on threads of the test, each with its own client. They
//! compete for the invoices `own-0`, `own-1` and so on, until the test stops them. The provider has
//! no idempotency keys, and loses some requests and some replies.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use billing_client::{Client, ClientBuilder};
use tokio::sync::oneshot;

use super::books::{ProviderBooks, Tally};
use super::load_instance::{Hold, Instance, Moment, Shop, invoice_id};
use crate::harness::{TIMEOUT, wait_until};

const INSTANCES: usize = 3;
/// Each comparison reads the whole ledger.
const COMPARE_EVERY: Duration = Duration::from_millis(250);

/// A running load of own charges. Its instances are killed when it is dropped.
pub struct OwnChargeLoad {
    shop: Arc<Shop>,
    instances: Vec<Instance>,
    new_client: Box<dyn Fn() -> ClientBuilder + Send + Sync>,
}

/// A charge whose instance has the permission, and waits for the provider. The provider goes on
/// when this is dropped.
#[must_use]
pub struct HeldCharge {
    pub invoice_id: String,
    release: oneshot::Sender<()>,
}

impl HeldCharge {
    /// Loses the held request or reply, so that its instance reports an unknown outcome.
    pub fn lose(self) {
        // Fails only if the instance was killed.
        let _ = self.release.send(());
    }
}

impl OwnChargeLoad {
    /// Starts the instances with the endpoints, the ledger and the certificates of `client`.
    pub async fn start(client: &Client) -> Result<OwnChargeLoad> {
        OwnChargeLoad::start_with(client, |builder| builder).await
    }

    /// Like [`OwnChargeLoad::start`], after `change` has changed each instance's client.
    pub async fn start_with(
        client: &Client,
        change: impl Fn(ClientBuilder) -> ClientBuilder + Send + Sync + 'static,
    ) -> Result<OwnChargeLoad> {
        let ledger = client.ledger(false).await?.ledger_name;
        let endpoints = client.endpoints();
        let tls = client.tls().cloned();
        let new_client = move || {
            let mut builder = Client::builder()
                .endpoints(endpoints.clone())
                .ledger(&ledger)
                .deadline(TIMEOUT);
            if let Some(tls) = &tls {
                builder = builder.tls(tls.clone());
            }
            change(builder)
        };
        let mut load = OwnChargeLoad {
            shop: Arc::default(),
            instances: Vec::new(),
            new_client: Box::new(new_client),
        };
        load.start_instances()?;
        Ok(load)
    }

    /// Starts the instances after [`OwnChargeLoad::kill_instances`]. They remember nothing, so each
    /// calls for every invoice again.
    pub fn start_instances(&mut self) -> Result<()> {
        while self.instances.len() < INSTANCES {
            let client = (self.new_client)().build()?;
            let instance = Instance::start(client, Arc::clone(&self.shop))?;
            self.instances.push(instance);
        }
        Ok(())
    }

    /// Ends all instances as a crash would: they report nothing any more. Returns their number,
    /// which is the most attempts that they can have left without an outcome.
    pub fn kill_instances(&mut self) -> usize {
        self.instances.drain(..).count()
    }

    /// How many charges the cluster has acknowledged so far.
    pub fn charged(&self) -> usize {
        self.shop.acknowledged.load(Ordering::Relaxed)
    }

    /// The ids of all invoices so far.
    pub fn invoices(&self) -> Vec<String> {
        let count = self.shop.invoices.load(Ordering::Relaxed);
        (0..count).map(invoice_id).collect()
    }

    /// A copy of the provider's books.
    pub async fn books(&self) -> ProviderBooks {
        self.shop.books.lock().await.clone()
    }

    /// Waits until the cluster has acknowledged `count` more charges. Returns how long it took.
    pub async fn wait_for_charges(&self, count: usize) -> Result<Duration> {
        let begun = Instant::now();
        let goal = self.charged() + count;
        let waited = wait_until("invoices are charged", TIMEOUT, async || {
            self.shop.check()?;
            Ok(self.charged() >= goal)
        });
        waited.await.with_context(|| self.shop.last_answer())?;
        Ok(begun.elapsed())
    }

    /// Waits for the next request, and holds it before the provider takes the money.
    pub async fn hold_request(&self) -> Result<HeldCharge> {
        self.hold(Moment::BeforePayment).await
    }

    /// Waits until the provider has taken the next payment, and holds its reply. Only the open
    /// attempt then keeps the other instances from charging that invoice again.
    pub async fn hold_reply(&self) -> Result<HeldCharge> {
        self.hold(Moment::AfterPayment).await
    }

    async fn hold(&self, moment: Moment) -> Result<HeldCharge> {
        let (began, has_begun) = oneshot::channel();
        let (release, released) = oneshot::channel();
        self.shop.state().hold = Some(Hold {
            moment,
            began,
            released,
        });
        let invoice_id = tokio::time::timeout(TIMEOUT, has_begun)
            .await
            .with_context(|| format!("no charge to hold: {}", self.shop.last_answer()))??;
        Ok(HeldCharge {
            invoice_id,
            release,
        })
    }

    /// Makes no new invoice, and waits until each one is paid. Fails unless the provider has
    /// charged each once. Returns the number of invoices.
    pub async fn stop_and_check(self, client: &Client) -> Result<usize> {
        Ok(self.stop_and_tally(client, 0).await?.paid)
    }

    /// Like [`OwnChargeLoad::stop_and_check`], but up to `listed_max` invoices may be listed for a
    /// person instead, such as one for each killed instance.
    pub async fn stop_and_tally(mut self, client: &Client, listed_max: usize) -> Result<Tally> {
        self.shop.state().is_closed = true;
        let begun = Instant::now();
        loop {
            let tally = self.tally(client).await?;
            if tally.open.is_empty() && tally.listed.len() <= listed_max {
                break;
            }
            if begun.elapsed() >= TIMEOUT {
                bail!("not all are paid: {tally:?}; {}", self.shop.last_answer());
            }
            tokio::time::sleep(COMPARE_EVERY).await;
        }
        // An instance that remembers nothing gets the chance to charge each invoice twice.
        let last = (self.new_client)().build()?;
        for number in 0..self.invoices().len() {
            self.shop.charge(&last, "last", number).await;
        }
        let tally = self.tally(client).await?;
        self.kill_instances();
        Ok(tally)
    }

    /// Compares the books with the ledger, and fails if an invoice is wrong.
    async fn tally(&self, client: &Client) -> Result<Tally> {
        self.shop.check()?;
        // The lock keeps the ledger from getting ahead of the books.
        let books = self.shop.books.lock().await;
        let tally = books.tally(client, &self.invoices()).await?;
        ensure!(tally.wrong.is_empty(), "WRONG: {tally:?}");
        Ok(tally)
    }
}
