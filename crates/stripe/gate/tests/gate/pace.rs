//! Gates charge at a sandbox with Stripe's live limits. Tokio's time is paused and the network is
//! in memory, so the figures do not depend on the machine.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{BootTime, BoxFuture, BoxIo, Clock, Env, Listener, MonoTime, Net, RandomSource};
use billing_gate::{CONNECTIONS_MAX, Gate, Payer, Payers, urgently};
use billing_sandbox::{CreatePayers, SandboxHandle, Settings};
use billing_types::InvoiceStatus;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use http::{HeaderValue, Request};
use http_body_util::BodyExt;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};

use crate::world::World;

const FAULTS: &str = "stripe_limits=true&delay_ms=175..325&confirm_delay_ms=665..1235";
const INVOICES: usize = 750;
const CHARGES_PER_SECOND_MAX: f64 = 25.0;

/// Tokio's time. It begins at the boot time of the ledger's clock, which ends each send window.
struct PausedClock(Instant, BootTime);

impl Clock for PausedClock {
    fn monotonic(&self) -> MonoTime {
        MonoTime(0) + self.0.elapsed()
    }

    fn boottime(&self) -> BootTime {
        self.1 + self.0.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        1_700_000_000_000 + self.0.elapsed().as_millis() as u64
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(sleep(duration))
    }
}

/// Gives each run the same pauses between retries.
struct Seeded(Mutex<StdRng>);

impl RandomSource for Seeded {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().fill(bytes);
    }
}

/// Delays each request unevenly, and gives it a live key, which a gate would send only over TLS.
#[derive(Clone)]
struct MemoryNet(SandboxHandle, Arc<Mutex<StdRng>>);

impl Net for MemoryNet {
    fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let net = self.clone();
        let (client, server) = tokio::io::duplex(1 << 16);
        let service = service_fn(move |request: Request<Incoming>| {
            let sandbox = net.0.clone();
            let delay_ms = net.1.lock().random_range(11..20);
            async move {
                let (mut parts, body) = request.into_parts();
                let body = body.collect().await.expect("a body").to_bytes();
                let key = HeaderValue::from_static("Bearer sk_live_pace");
                parts.headers.insert("authorization", key);
                sleep(Duration::from_millis(delay_ms)).await;
                let request = Request::from_parts(parts, body.into());
                sandbox
                    .answer(request)
                    .await
                    .ok_or_else(|| io::Error::other("lost"))
            }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(server), service));
        Box::pin(async { Ok(Box::new(client) as BoxIo) })
    }

    fn listen(&self, _: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        unreachable!("a gate does not listen")
    }
}

/// Charges one invoice of each customer, to `method` or else to their default. Returns the used
/// fraction of Stripe's limit, from the first charge to the last, and the fraction of refused
/// requests.
async fn charge_all(gates: usize, method: &str) -> (f64, f64) {
    let world = World::new().await;
    let mut env = Env::real();
    env.clock = Arc::new(PausedClock(Instant::now(), env.clock.boottime()));
    env.random = Arc::new(Seeded(Mutex::new(StdRng::seed_from_u64(0))));
    let settings = Settings {
        live: true,
        create_payers: CreatePayers::All,
        ..Settings::default()
    };
    let sandbox = SandboxHandle::new(env.clone(), settings).expect("a sandbox");
    sandbox.configure("/_config/faults", FAULTS).expect("valid");
    let random = Arc::new(Mutex::new(StdRng::seed_from_u64(0)));
    env.net = Arc::new(MemoryNet(sandbox.clone(), random));
    let ids: Vec<_> = (0..INVOICES).map(|nth| format!("cus_{nth}")).collect();
    let mut config = world.config("");
    config.rate = Some(100.0);
    config.profile.rate_test = config.profile.rate_live;
    let payer = |id: &String| Payer {
        provider_customer: Some(id.clone()),
        payment_method: method.to_owned(),
    };
    let payers = ids.iter().map(|id| (id.parse().expect("an id"), payer(id)));
    config.payers = Payers::Listed(payers.collect());

    let ends = RefCell::new(Vec::new());
    let charge = async |gate: &Gate, id: &str| {
        world.submit_for(id, id, 1500, "EUR");
        while world.status(id) != InvoiceStatus::Paid {
            world.run(gate, id).await;
        }
        ends.borrow_mut().push(Instant::now());
    };
    join_all(ids.chunks(INVOICES / gates).map(async |ids| {
        let gate = Gate::new(env.clone(), config.clone()).expect("a gate");
        let mut ids = ids.iter();
        let mut running = FuturesUnordered::new();
        // Admits charges as the worker does.
        while ids.len() + running.len() > 0 {
            let wanted = gate.concurrency_wanted().min(CONNECTIONS_MAX);
            let admitted = ids.by_ref().take(wanted.saturating_sub(running.len()));
            running.extend(admitted.map(|id| charge(&gate, id)));
            let _ = timeout(Duration::from_millis(50), running.next()).await;
        }
    }))
    .await;

    assert_eq!(sandbox.books()["totals"]["succeeded"], INVOICES);
    let ends = ends.take();
    let per_second = (INVOICES - 1) as f64 / (ends[INVOICES - 1] - ends[0]).as_secs_f64();
    let requests = sandbox
        .execute("GET", "/_config/requests", "")
        .expect("counts");
    let count = |name: &str| requests[name].as_f64().expect("a count");
    (
        per_second / CHARGES_PER_SECOND_MAX,
        count("rate_limited") / count("admitted"),
    )
}

/// A charge takes 4.2 of the account's 100 requests a second, which allows 95.2 % without any
/// margin.
#[tokio::test(start_paused = true)]
#[ignore = "long"]
async fn a_run_with_default_methods_uses_93_percent_of_the_limit_and_is_never_refused() {
    let (used, refused) = charge_all(1, "").await;
    assert!(used >= 0.93 && refused == 0.0, "{used}, {refused} refused");
}

#[tokio::test(start_paused = true)]
#[ignore = "long"]
async fn a_burst_at_three_gates_uses_85_percent_with_under_1_percent_refused() {
    let (used, refused) = urgently(charge_all(3, "")).await;
    assert!(used >= 0.85 && refused < 0.01, "{used}, {refused} refused");
}

#[tokio::test(start_paused = true)]
#[ignore = "long"]
async fn a_run_with_named_methods_uses_95_percent_of_the_limit_and_is_never_refused() {
    let (used, refused) = charge_all(1, "pm_card_visa").await;
    assert!(used >= 0.95 && refused == 0.0, "{used}, {refused} refused");
}
