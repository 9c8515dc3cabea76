//! A run of 1,000 invoices on three nodes, through an outage of its provider. The provider is a
//! server on loopback, and its books judge.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use billing_client::v1::ChargeReason;
use billing_client::{ChargeOutcome, Client, LookUp, LookUpOutcome, OwnCharge, Permission};
use billing_testkit::harness::steps::start_cluster;
use billing_testkit::harness::{TIMEOUT, wait_until};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

const INVOICES: usize = 1_000;
const CALLERS: usize = 8;
/// The ten that begin the outage. The report of an earlier payment can restart that count.
const ABOUT_TEN: usize = 15;
const OUTAGE: Duration = Duration::from_secs(5);
const RUN_ENDS_WITHIN: Duration = Duration::from_secs(180);

type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// What a provider and its callers have seen.
#[derive(Default)]
struct Books {
    /// The key and the invoice of each payment. The provider honours no keys.
    payments: Vec<(String, String)>,
    /// The keys of the requests that have got no answer.
    unanswered: BTreeSet<String>,
    /// The calls that have got PAUSED with a wait.
    withheld: usize,
    /// The permissions of the invoices whose function always fails.
    bugs_hit: usize,
}

/// A provider that refuses connections while it is down.
struct Provider {
    name: &'static str,
    address: SocketAddr,
    /// Keeps the port while no socket listens on it.
    _reserved: TcpSocket,
    books: Arc<Mutex<Books>>,
}

fn bound_socket(address: SocketAddr) -> Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseport(true)?;
    socket.bind(address)?;
    Ok(socket)
}

impl Provider {
    fn new(name: &'static str) -> Result<Provider> {
        let reserved = bound_socket("127.0.0.1:0".parse()?)?;
        Ok(Provider {
            name,
            address: reserved.local_addr()?,
            _reserved: reserved,
            books: Arc::default(),
        })
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        self.books.lock().unwrap()
    }

    /// Takes connections until the result is dropped.
    fn serve(&self) -> Result<tokio::task::JoinSet<()>> {
        let listener = bound_socket(self.address)?.listen(128)?;
        let mut server = tokio::task::JoinSet::new();
        server.spawn(take_payments(listener, self.books.clone()));
        Ok(server)
    }

    async fn request(&self, invoice: &str, key: &str) -> Fallible<ChargeOutcome> {
        let mut connection = TcpStream::connect(self.address).await?;
        let request = format!("{key} {invoice}");
        connection.write_all(request.as_bytes()).await?;
        connection.shutdown().await?;
        connection.read_u8().await?;
        Ok(ChargeOutcome::charged(&format!("pay-{key}")))
    }

    /// The application's charge function. It has a bug that always hits the invoices named `bad`.
    async fn send(&self, invoice: &str, permission: Permission) -> Fallible<ChargeOutcome> {
        if invoice.starts_with("bad") {
            self.books().bugs_hit += 1;
            return Err("a bug in the application".into());
        }
        let outcome = self.request(invoice, permission.key()).await;
        if outcome.is_err() {
            self.books().unanswered.insert(permission.key().to_owned());
        }
        outcome
    }

    fn look_up(&self, asked: &LookUp) -> LookUpOutcome {
        let books = self.books();
        let mut keys = books.payments.iter().map(|(key, _)| key);
        match keys.find(|key| Some(key.as_str()) == asked.key()) {
            Some(key) => LookUpOutcome::charged(&format!("pay-{key}")),
            None => LookUpOutcome::NoPayment,
        }
    }

    /// Calls `charge_once` once, and returns the wait until the next call. None: it is paid.
    async fn call(&self, client: &Client, invoice: &str) -> Result<Option<Duration>> {
        let charge = OwnCharge::new(invoice, 4_900, "EUR", invoice)
            .provider(self.name)
            .send_window(Duration::from_secs(3))
            .in_flight(Duration::from_secs(1));
        let send = |permission| self.send(invoice, permission);
        let look_up = async |asked| Ok(self.look_up(&asked));
        let block = client.charge_once_with_look_up(&charge, "app/1", send, look_up);
        let result = block.await?;
        if result.state.reason() == ChargeReason::Paused && result.state.wait_ms > 0 {
            self.books().withheld += 1;
        }
        Ok(result.call_again_in())
    }

    /// Calls for all open invoices, waits for the shortest advice, and does that again until all
    /// are paid but the `bad` ones.
    async fn run(&self, client: &Client, mut open: Vec<String>, callers: usize) -> Result<()> {
        let call = async |invoice: String| {
            let wait = self.call(client, &invoice).await?;
            anyhow::Ok(wait.map(|wait| (invoice, wait)))
        };
        loop {
            let calls = stream::iter(open).map(&call).buffered(callers);
            let waits: Vec<_> = calls.try_collect().await?;
            let (rest, waits): (Vec<_>, Vec<_>) = waits.into_iter().flatten().unzip();
            if rest.iter().all(|invoice| invoice.starts_with("bad")) {
                return Ok(());
            }
            tokio::time::sleep(waits.into_iter().min().unwrap_or_default()).await;
            open = rest;
        }
    }

    /// Fails unless the books have one payment for each of these invoices, and no other.
    fn check_paid_once(&self, invoices: &[String]) {
        let books = self.books();
        let mut counts = BTreeMap::new();
        for (_, invoice) in &books.payments {
            *counts.entry(invoice).or_insert(0) += 1;
        }
        let once: BTreeMap<_, _> = invoices.iter().map(|invoice| (invoice, 1)).collect();
        assert_eq!(counts, once, "the payments at {}", self.name);
    }
}

async fn take_payments(listener: TcpListener, books: Arc<Mutex<Books>>) {
    while let Ok((mut connection, _)) = listener.accept().await {
        let mut request = String::new();
        if connection.read_to_string(&mut request).await.is_ok()
            && let Some((key, invoice)) = request.split_once(' ')
        {
            let payment = (key.to_owned(), invoice.to_owned());
            books.lock().unwrap().payments.push(payment);
            // A caller that misses this byte notes its request as unanswered.
            let _ = connection.write_u8(1).await;
        }
    }
}

fn invoice_ids(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|nth| format!("{prefix}-{nth}")).collect()
}

/// Returns how many probes fit into this time: one at once, and then after 2, 4, 8 seconds.
fn probes_within(time: Duration) -> usize {
    let is_within = |probe: &u32| 2 * (2_u64.pow(*probe) - 1) <= time.as_secs();
    (0..).take_while(is_within).count()
}

#[tokio::test]
#[ignore = "long"]
async fn an_outage_costs_a_handful_of_a_thousand_invoices_and_the_run_goes_on() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let client = &cluster.client;
    let cards = Provider::new("cards")?;
    let bank = Provider::new("bank")?;
    let invoices = invoice_ids("inv", INVOICES);
    let debits = invoice_ids("debit", 50);
    let server = cards.serve()?;
    let _bank_server = bank.serve()?;

    let outage = async {
        let is_under_way = async || Ok(cards.books().payments.len() >= 100);
        wait_until("the run is under way", TIMEOUT, is_under_way).await?;
        drop(server);
        let down_since = Instant::now();
        let is_withheld = async || Ok(cards.books().withheld > 0);
        wait_until("a permission is withheld", TIMEOUT, is_withheld).await?;
        bank.run(client, debits.clone(), 2).await?;
        tokio::time::sleep(OUTAGE.saturating_sub(down_since.elapsed())).await;
        anyhow::Ok((cards.serve()?, down_since.elapsed()))
    };
    let both = async { tokio::try_join!(outage, cards.run(client, invoices.clone(), CALLERS)) };
    let ended = tokio::time::timeout(RUN_ENDS_WITHIN, both).await;
    let ((_server, lasted), ()) = ended.context("the run has not gone on")??;

    let unknown = cards.books().unanswered.len();
    let allowed = CALLERS + ABOUT_TEN + probes_within(lasted);
    println!("an outage of {lasted:?} has left {unknown} outcomes unknown, of at most {allowed}");
    ensure!((10..=allowed).contains(&unknown), "{unknown} are unknown");
    assert_eq!(bank.books().withheld, 0);
    cards.check_paid_once(&invoices);
    bank.check_paid_once(&debits);
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn invoices_whose_function_always_fails_do_not_keep_the_others_waiting() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let client = &cluster.client;
    let cards = Provider::new("cards")?;
    let _server = cards.serve()?;
    let bad = invoice_ids("bad", 10);
    let good = invoice_ids("inv", 20);
    for invoice in &bad {
        cards.call(client, invoice).await?;
    }
    // The first probe fails too, and a good invoice is turned away meanwhile.
    let probe = OwnCharge::new("probe", 4_900, "EUR", "ana").provider(cards.name);
    let send = async |_| {
        cards.call(client, &good[0]).await?;
        Err("a bug in the application".into())
    };
    client.charge_once(&probe, "app/1", send).await?;
    assert_eq!(cards.books().withheld, 1);

    wait_until("a look-up frees a bad invoice", TIMEOUT, async || {
        cards.call(client, &bad[0]).await?;
        Ok(cards.books().withheld > 1)
    })
    .await?;
    // The bad invoices ask first in each pass, and must get no probe.
    let all = bad.iter().chain(&good).cloned().collect();
    cards.run(client, all, 1).await?;
    assert_eq!(cards.books().bugs_hit, bad.len());
    cards.check_paid_once(&good);
    cluster.stop().await
}
