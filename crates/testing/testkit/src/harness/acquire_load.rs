//! Clients that acquire leases while a test breaks something. Afterwards every acknowledged lease
//! must still have its token.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use billing_client::{AcquireOptions, Client, Failure, LeaseGuard, Session, SessionOptions};
use tokio::{sync::watch, task::JoinHandle};

use super::{TIMEOUT, wait_until};

/// No lease expires during a test.
const LONG_TTL: Duration = Duration::from_secs(300);
/// The most leases that a test may acquire: it looks up each one at the end.
const LEASES_MAX: usize = 20_000;
/// Pause of a client between two leases, which keeps the load low.
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Default)]
struct GrantedLeases {
    leases: Mutex<Vec<LeaseGuard>>,
    failed: AtomicUsize,
}

impl GrantedLeases {
    fn leases(&self) -> MutexGuard<'_, Vec<LeaseGuard>> {
        self.leases.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Clients that acquire one invoice after the other and keep every lease. Each client checks that
/// its tokens grow.
pub struct AcquireLoad {
    granted: Arc<GrantedLeases>,
    stop: watch::Sender<bool>,
    clients: Vec<JoinHandle<Result<()>>>,
    session: Session,
}

impl AcquireLoad {
    pub async fn start(client: &Client, clients: usize) -> Result<AcquireLoad> {
        let session = client
            .open_session(SessionOptions::new("witness", LONG_TTL))
            .await?;
        let granted = Arc::new(GrantedLeases::default());
        let (stop, _) = watch::channel(false);
        let start_client = |number| {
            tokio::spawn(acquire_leases(
                number,
                session.clone(),
                granted.clone(),
                stop.subscribe(),
            ))
        };
        let clients = (0..clients).map(start_client).collect();
        Ok(AcquireLoad {
            granted,
            stop,
            clients,
            session,
        })
    }

    /// How many leases were granted so far.
    pub fn granted(&self) -> usize {
        self.granted.leases().len()
    }

    /// How many calls were not applied, or have an unknown outcome.
    pub fn failed(&self) -> usize {
        self.granted.failed.load(Ordering::Relaxed)
    }

    /// Waits until `count` more leases are granted. Returns how long it took.
    pub async fn wait_for_grants(&self, count: usize) -> Result<Duration> {
        let begun = Instant::now();
        let goal = self.granted() + count;
        wait_until("leases are granted", TIMEOUT, async || {
            if let Some(ended) = self.clients.iter().position(JoinHandle::is_finished) {
                bail!("client {ended} stopped");
            }
            Ok(self.granted() >= goal)
        })
        .await?;
        Ok(begun.elapsed())
    }

    /// Stops the clients and checks that every acknowledged lease still has its token. Returns the
    /// number of leases.
    pub async fn stop_and_check(self, client: &Client) -> Result<usize> {
        self.stop.send_replace(true);
        for client in self.clients {
            client.await??;
        }
        let leases = std::mem::take(&mut *self.granted.leases());
        let mut tokens: Vec<_> = leases.iter().map(LeaseGuard::token).collect();
        tokens.sort_unstable();
        ensure!(
            tokens.windows(2).all(|pair| pair[0] < pair[1]),
            "a token was granted twice"
        );
        check_leases(client, leases).await?;
        ensure!(self.session.is_valid(), "the session was lost");
        self.session.close().await?;
        Ok(tokens.len())
    }
}

/// Checks that every acknowledged lease still has its token.
pub async fn check_leases(client: &Client, leases: Vec<LeaseGuard>) -> Result<()> {
    for lease in leases {
        check_lease(client, &lease).await?;
        // It ends with its session.
        lease.settled();
    }
    Ok(())
}

async fn acquire_leases(
    number: usize,
    session: Session,
    granted: Arc<GrantedLeases>,
    stop: watch::Receiver<bool>,
) -> Result<()> {
    let mut last = None;
    for attempt in 0_u64.. {
        if *stop.borrow() {
            break;
        }
        ensure!(
            granted.leases().len() < LEASES_MAX,
            "the test acquired more than {LEASES_MAX} leases"
        );
        let invoice = format!("inv-{number}-{attempt}");
        match session.acquire(&invoice, AcquireOptions::default()).await {
            Ok(lease) => {
                let token = lease.token();
                ensure!(
                    last.is_none_or(|last| last < token),
                    "token {token} was granted after {last:?}"
                );
                last = Some(token);
                granted.leases().push(lease);
            }
            // The outcome is unknown, or nothing happened. Continue with another invoice.
            Err(Failure::Unknown(_) | Failure::NotApplied(_)) => {
                granted.failed.fetch_add(1, Ordering::Relaxed);
            }
            Err(refused) => return Err(refused).context("a new invoice was refused"),
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Checks that an acknowledged lease still has its token.
pub async fn check_lease(client: &Client, lease: &LeaseGuard) -> Result<()> {
    let found = client.get_lease(lease.invoice_id(), false).await?;
    let token = found.map(|found| found.token);
    ensure!(
        token == Some(lease.token().0),
        "LOST: {} was acknowledged with token {} and now has {token:?}",
        lease.invoice_id(),
        lease.token()
    );
    Ok(())
}
