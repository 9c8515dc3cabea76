//! The provider has an outage while three instances collect 1,000 invoices with `run`. It may leave
//! unknown only the running charges, twenty more, and one for each probe. The run must then end
//! without a person, and the provider's books must show one payment for each invoice.
//!
//! In the variant, the leader is killed during the outage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{ChargeOutcome, Client, Permission, RunOptions};
use billing_env::Clock;
use futures::{StreamExt, stream};
use parking_lot::Mutex;

use super::INSTANCES;
use super::books::{Books, Request, Status};
use super::setup::{
    Fallible, IN_FLIGHT_MIN, PROVIDER, SEND_WINDOW, Search, Setup, no_answer, outcome_of,
};
use super::stage::{AMOUNT, KEYS, PLAIN};
use crate::machines::{DRIFT_DECLARED, Machine, endpoints};
use crate::profile::Provider;
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::record::RunRecord;
use crate::world::{World, WorldSettings};

const INVOICES: usize = 1_000;
const HANDLERS_PER_INSTANCE: usize = 4;
/// Each instance also has one job.
const RUNNING_MAX: usize = INSTANCES.len() * (HANDLERS_PER_INSTANCE + 1);
/// The unknown outcomes that begin the outage: a fifth of the newest 100.
const UNKNOWN_BEFORE_PAUSE_MAX: usize = 20;
/// Stands for the day between two submissions of the open invoices.
const SUBMIT_EVERY: Duration = Duration::from_secs(15);
/// The wait after the first probe. It doubles with each further one.
const PROBE_WAIT_MIN: Duration = Duration::from_secs(2);
/// From the end of the outage to the end of the run.
const RUN_ENDS_WITHIN: Duration = Duration::from_secs(120);
/// The provider honours no keys, so only a look-up frees an invoice whose outcome is unknown.
const SETUP: Setup = Setup {
    provider: Some(PROVIDER),
    look_up: Some(Search::ByAttempt),
    ..PLAIN
};

/// The settings of the simulated world for this scenario.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        provider: Provider::Nothing,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let provider = begin_outage(world)?;
    world.run_between_ms(3_000, 12_000)?;
    end_outage(world, &provider, 1)
}

/// Like [`run`], and kills the leader during the outage.
pub fn run_with_failover(world: &mut World) -> Result<()> {
    let provider = begin_outage(world)?;
    let leader = world.wait_for_leader(&world.node_ids())?;
    // Either while the leader counts the first unknown outcomes, or between the probes.
    let latest_ms = world.random.one_of(&[100, 3_000]);
    world.run_between_ms(0, latest_ms)?;
    world.crash(leader)?;
    world.run_between_ms(3_000, 6_000)?;
    world.restart(leader);
    world.run_between_ms(1_000, 3_000)?;
    // A new leader may begin its count afresh.
    end_outage(world, &provider, 2)
}

/// Starts the instances, and takes the provider down after some of their charges.
fn begin_outage(world: &mut World) -> Result<Arc<Mutex<OutageProvider>>> {
    world.guarantees.valid_for = SEND_WINDOW;
    world.guarantees.in_flight_max = IN_FLIGHT_MIN;
    world.guarantees.own_charges = true;
    let provider = Arc::new(Mutex::new(OutageProvider::new(world)));
    let nodes = world.settings.nodes;
    for (position, name) in INSTANCES.into_iter().enumerate() {
        let create = |machine| {
            Ok(Instance {
                machine,
                position,
                nodes,
                provider: provider.clone(),
            })
        };
        world.add_program(name, create, Instance::run)?;
    }
    let paid_before = 20 + world.random.below(300) as usize;
    world.wait_until("the run is under way", |_| {
        provider.lock().paid() >= paid_before
    })?;
    world.note(format_args!("the provider is down"));
    provider.lock().down_since = Some(world.record.now());
    Ok(provider)
}

/// Brings the provider back, and judges the run. `leaders`: how many the outage has had.
fn end_outage(world: &mut World, provider: &Mutex<OutageProvider>, leaders: usize) -> Result<()> {
    let down_since = provider.lock().down_since.take();
    let lasted = world.record.now() - down_since.unwrap_or_default();
    // Each answer to a running charge makes one more probe due.
    let probes = probes_within(lasted) + provider.lock().late_answers;
    let allowed = leaders * (RUNNING_MAX + UNKNOWN_BEFORE_PAUSE_MAX + probes);
    let unanswered = provider.lock().unanswered.len();
    let what = format!("an outage of {lasted:?} has left {unanswered} outcomes unknown");
    world.note(format_args!("{what}, of at most {allowed}"));
    if unanswered > allowed {
        return Err(broken("outage_costs_a_handful", None, what));
    }
    ensure!(unanswered >= 10, "{what}, so it has tested nothing");

    let ended = world.wait_until_within(RUN_ENDS_WITHIN, "all invoices are paid", |_| {
        provider.lock().stored_as_paid.len() == INVOICES
    });
    ended.map_err(|error| broken("run_goes_on", None, error.to_string()))?;
    for (invoice, books) in &provider.lock().books {
        let payments = books.payments();
        if payments.len() != 1 {
            return Err(broken("one_charge", Some(invoice), format!("{payments:?}")));
        }
    }
    world.wait_until_applied()?;
    world.check_final_state()
}

/// Returns how many probes fit into this time, if the first comes at once.
fn probes_within(time: Duration) -> usize {
    let is_within = |probe: &u32| PROBE_WAIT_MIN * (2_u32.pow(*probe) - 1) <= time;
    (0..).take_while(is_within).count()
}

fn invoice_id(number: usize) -> String {
    format!("inv-{number:04}")
}

/// The provider, with the truth by which the run is judged.
struct OutageProvider {
    record: RunRecord,
    books: BTreeMap<String, Books>,
    down_since: Option<Duration>,
    /// The provider still answers the requests that it has taken before the outage.
    drains: bool,
    late_answers: usize,
    /// The keys of the requests that have got no answer.
    unanswered: BTreeSet<String>,
    /// The application's database, which its instances share.
    stored_as_paid: BTreeSet<String>,
}

impl OutageProvider {
    fn new(world: &World) -> Self {
        let empty_books = |id: String| {
            let books = Books::new(&id, KEYS, world.record.clone());
            (id, books)
        };
        Self {
            record: world.record.clone(),
            books: (0..INVOICES).map(invoice_id).map(empty_books).collect(),
            down_since: None,
            drains: world.random.below(2) == 0,
            late_answers: 0,
            unanswered: BTreeSet::new(),
            stored_as_paid: BTreeSet::new(),
        }
    }

    fn paid(&self) -> usize {
        self.books.values().filter_map(Books::paid).count()
    }

    /// Charges the customer, unless the provider is down.
    fn receive(&mut self, invoice: &str, request: Request) -> Fallible<ChargeOutcome> {
        if self.down_since.is_some() {
            return Ok(self.leave_unanswered(&request.key));
        }
        let books = self.books.get_mut(invoice).ok_or("no such invoice")?;
        Ok(outcome_of(&books.create(request, Status::Succeeded)))
    }

    /// Answers a request that it has charged, unless the outage has broken the connection.
    fn respond(&mut self, key: &str, outcome: ChargeOutcome) -> ChargeOutcome {
        if self.down_since.is_some() && !self.unanswered.contains(key) {
            if !self.drains {
                return self.leave_unanswered(key);
            }
            self.late_answers += 1;
        }
        outcome
    }

    fn leave_unanswered(&mut self, key: &str) -> ChargeOutcome {
        self.record.note(format_args!("no answer for {key}"));
        self.unanswered.insert(key.to_owned());
        no_answer()
    }
}

/// One instance of the application.
struct Instance {
    machine: Machine,
    position: usize,
    nodes: u64,
    provider: Arc<Mutex<OutageProvider>>,
}

impl Instance {
    /// Collects what `run` hands it, and fails if that does.
    async fn run(self: Arc<Instance>) -> turmoil::Result {
        let client = Client::builder()
            .endpoints(endpoints(self.nodes))
            .env(self.machine.env())
            .drift(DRIFT_DECLARED)
            .build()?;
        let options = RunOptions::default()
            .provider(PROVIDER)
            .max_handlers(HANDLERS_PER_INSTANCE);
        tokio::select! {
            biased;
            ended = client.run(|invoice| self.collect(&client, invoice), options) => ended?,
            _ = futures::future::join(self.submit_daily(&client), self.run_job(&client)) => {}
        }
        Err("run has returned without a stop".into())
    }

    /// Returns this instance's share of the open invoices.
    fn open_invoices(&self) -> Vec<String> {
        let provider = self.provider.lock();
        (self.position..INVOICES)
            .step_by(INSTANCES.len())
            .map(invoice_id)
            .filter(|invoice| !provider.stored_as_paid.contains(invoice))
            .collect()
    }

    /// Submits its open invoices again and again. The next round makes up for a failure.
    async fn submit_daily(&self, client: &Client) {
        loop {
            let submit = async |invoice: String| {
                let submission = SETUP.submission(&invoice, AMOUNT);
                drop(client.submit_own_invoice(submission).await);
            };
            stream::iter(self.open_invoices())
                .for_each_concurrent(HANDLERS_PER_INSTANCE, &submit)
                .await;
            self.machine.clock.sleep(SUBMIT_EVERY).await;
        }
    }

    /// Calls once for each of its invoices, whatever the queue says. So only the ledger can keep this
    /// job from the provider, and only the queue brings back an invoice that it was refused.
    async fn run_job(&self, client: &Client) {
        for invoice in self.open_invoices().into_iter().rev() {
            drop(self.collect(client, invoice).await);
        }
    }

    /// Calls the block once, and stores its result.
    async fn collect(&self, client: &Client, invoice: String) -> Fallible<()> {
        let charge = SETUP
            .charge(&invoice, AMOUNT)
            .at_most_minor(AMOUNT.cast_signed());
        let send = |permission| self.send(&invoice, permission);
        // The search works during the outage, and must not end it.
        let look_up = async |asked| {
            let provider = self.provider.lock();
            Ok(SETUP.search(&provider.books[&invoice], &asked, Duration::ZERO))
        };
        let holder = &self.machine.name;
        let block = client.charge_once_with_look_up(&charge, holder, send, look_up);
        if block.await?.is_paid() {
            self.provider.lock().stored_as_paid.insert(invoice);
        }
        Ok(())
    }

    /// The application's charge function. A refusal comes at once, and a payment takes a while.
    async fn send(&self, invoice: &str, permission: Permission) -> Fallible<ChargeOutcome> {
        let request = SETUP.request(&permission);
        let outcome = self.provider.lock().receive(invoice, request)?;
        let takes = self.machine.random.between_ms(1, 200);
        self.machine.clock.sleep(takes).await;
        Ok(self.provider.lock().respond(permission.key(), outcome))
    }
}
