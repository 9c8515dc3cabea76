//! Runs a worker inside the test's process, as a program that embeds it would. Node and sandbox are
//! real processes.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use billing_client::Client;
use billing_env::{BoxFuture, BoxIo, Env, Listener, Net, RealNet};
use billing_gate::{GateConfig, Payer, Payers, Profile, SHIPPED, SecretKey, WebhookSecrets};
use billing_testkit::harness::{Cluster, ClusterOptions, Provider, TEST_KEY, TIMEOUT, wait_until};
use jiff::tz::TimeZone;
use parking_lot::Mutex;

use crate::reconcile::{self, Period, Steps};
use crate::source::rows::RowPlanner;
use crate::source::{Confirm, SourceOptions};
use crate::{Config, Ending, RunOptions, Stopper, WebhookOptions, Worker, start};

const ANY_PORT: &str = "127.0.0.1:0";

const SHOP: &str = "
    CREATE TABLE invoices (id TEXT PRIMARY KEY, customer TEXT, amount INTEGER, status TEXT);
    INSERT INTO invoices VALUES ('inv-1', 'ana', 1200, 'open'), ('inv-2', 'ben', 800, 'open')";

const BILLING_TOML: &str = r#"
version = 2
amounts = "minor"
owed = "SELECT id, customer, amount, 'EUR' AS currency FROM invoices WHERE status = 'open'"
state = "SELECT status AS state FROM invoices WHERE id = :id"
on_paid = ["UPDATE invoices SET status = 'paid' WHERE id = :id"]
[database]
sqlite = "shop.db"
"#;

/// The real network. Notes the addresses that the worker asks for.
#[derive(Default)]
struct NotingNet(Mutex<BTreeSet<String>>);

impl Net for NotingNet {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        self.0.lock().insert(address.to_owned());
        RealNet.connect(address)
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        self.0.lock().insert(address.to_owned());
        RealNet.listen(address)
    }
}

struct Shop {
    cluster: Cluster,
    provider: Provider,
    database: rusqlite::Connection,
    folder: tempfile::TempDir,
}

impl Shop {
    async fn start() -> Result<Shop> {
        let folder = tempfile::tempdir()?;
        let database = rusqlite::Connection::open(folder.path().join("shop.db"))?;
        database.execute_batch(SHOP)?;
        std::fs::write(folder.path().join("billing.toml"), BILLING_TOML)?;
        let mut options = ClusterOptions::new(folder.path().join("cluster"));
        options.nodes = 1;
        Ok(Shop {
            cluster: Cluster::start(options).await?,
            provider: Provider::start(folder.path(), &[]).await?,
            database,
            folder,
        })
    }

    fn source(&self) -> Result<billing_source::Config> {
        Ok(billing_source::Config::read(
            &self.folder.path().join("billing.toml"),
        )?)
    }

    fn config(&self, confirm: Confirm) -> Result<Config> {
        let gate = GateConfig {
            provider: "stripe".to_owned(),
            profile: Profile::named("stripe", SHIPPED)?,
            endpoint: format!("http://{}", self.provider.address()).parse()?,
            authority: None,
            account: "default".to_owned(),
            key: SecretKey::new(TEST_KEY)?,
            live: false,
            rate: None,
            look_for_earlier_payments: true,
            payers: Payers::Everyone(Payer {
                provider_customer: None,
                payment_method: "pm_card_visa".to_owned(),
            }),
        };
        let run = RunOptions {
            holder: "embedded".to_owned(),
            session_ttl: Duration::from_secs(10),
            concurrency: 4,
            until_empty: false,
            patience: TIMEOUT,
            grace: TIMEOUT,
            limit: None,
        };
        let mut config = Config::new(
            Client::builder().endpoints(self.cluster.endpoints()),
            gate,
            run,
        );
        let state_file = self.folder.path().join("source.state");
        config.source = Some(SourceOptions::new(self.source()?, state_file, confirm));
        config.webhooks = Some(WebhookOptions::new(
            ANY_PORT,
            WebhookSecrets::new("whsec_test")?,
        ));
        Ok(config)
    }

    fn paid_rows(&self) -> Result<u32> {
        let count = "SELECT count(*) FROM invoices WHERE status = 'paid'";
        Ok(self.database.query_row(count, [], |row| row.get(0))?)
    }
}

#[tokio::test]
#[ignore = "long"]
async fn an_embedded_worker_charges_a_table_reconciles_and_stops() -> Result<()> {
    let shop = Shop::start().await?;
    let net = Arc::new(NotingNet::default());
    let env = Env {
        net: net.clone(),
        ..Env::real()
    };
    let worker = Worker::new(shop.config(Box::new(|_| Ok(())))?, env)?;
    let handle = worker.handle();
    let worker = worker.open().await?;
    assert!(
        worker
            .webhook_address()
            .is_some_and(|address| address.port() != 0)
    );
    let (stopper, shutdown) = Stopper::new();
    let owner = async {
        let paid = wait_until("both rows are paid", TIMEOUT, async || {
            Ok(shop.paid_rows()? == 2)
        })
        .await;
        stopper.stop();
        paid
    };
    let (ending, paid) = tokio::join!(worker.run(shutdown), owner);
    assert_eq!(ending?, Ending::Stopped);
    paid?;
    assert_eq!(handle.tally.totals().charged, 2);
    shop.provider.expect_paid(&shop.cluster.client, 2).await?;
    let mut addresses: BTreeSet<_> = shop.cluster.endpoints().into_iter().collect();
    addresses.extend([shop.provider.address(), ANY_PORT].map(str::to_owned));
    assert_eq!(*net.0.lock(), addresses);

    let now = reconcile::now(handle.client.env())?.to_zoned_datetime(TimeZone::UTC);
    let mut options = reconcile::Options::new(Period::parse("yesterday", None, &now)?);
    options.source = Some(shop.source()?);
    let steps = Steps::default();
    let report = reconcile::reconcile(&handle.client, &handle.gate, options, &steps).await?;
    let summary = "2 charged, 0 twice, 0 missing, 0 with another amount; 0 differing";
    assert!(report.to_string().contains(summary), "{report}");
    Ok(())
}

#[tokio::test]
async fn a_worker_that_may_not_start_charges_nothing() -> Result<()> {
    let shop = Shop::start().await?;
    let (stopper, shutdown) = Stopper::new();
    let outcome = async |config| match start(config, Env::real(), shutdown.clone()).await {
        Ok(ending) => format!("no error: {ending:?}"),
        Err(error) => error.to_string(),
    };
    let refusal = outcome(shop.config(Box::new(|totals| bail!("refused {totals}")))?).await;
    assert!(refusal.starts_with("refused 2 due, 20.00 EUR"), "{refusal}");

    let mut idle = shop.config(Box::new(|_| Ok(())))?;
    idle.run.concurrency = 0;
    assert_eq!(outcome(idle).await, "--concurrency must be 1 or more");

    stopper.stop();
    assert_eq!(
        outcome(shop.config(Box::new(|_| Ok(())))?).await,
        "no error: Stopped"
    );
    assert_eq!((shop.provider.charged().await?, shop.paid_rows()?), (0, 0));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_reports_no_row_to_another_ledger() -> Result<()> {
    let shop = Shop::start().await?;
    let client = &shop.cluster.client;
    let database = billing_source::Source::open(shop.source()?).await?;
    database.create_tables().await?;
    let expected = "another".parse()?;
    let mut planner = RowPlanner::without_books(client, &database);
    planner.is_worker = true;
    planner.ledger_id = Some(&expected);
    let mut plans = planner.plan_ids(&["inv-1"]).await?;
    let refusal = planner.carry_out(&mut plans).await.expect_err("barred");
    assert!(refusal.to_string().contains("--ledger-id"), "{refusal}");
    assert!(client.get_balance("inv-1", false).await.is_err());
    Ok(())
}
