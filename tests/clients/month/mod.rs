//! A month of invoices, with seconds in place of days. Each invoice is submitted once, and the
//! instances only call `run`. The suite never tells them what to charge.

mod judge;
mod provider;

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, anyhow, ensure};
use billing_testkit::harness::own_charges::TOTAL_MINOR;
use billing_testkit::harness::own_charges::provider::{Call, serve};
use futures::future::try_join_all;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::instance::Instance;
use crate::nodes::Nodes;
use provider::{Customer, Provider};

/// How long after its submission a [`Customer::DueLater`] may be charged.
const DUE_LATER_IN: Duration = Duration::from_secs(3);
const WATCH_PROVIDER_EVERY: Duration = Duration::from_millis(20);
/// `run` must return sooner than its call for due invoices would by itself.
const STOP_TIME_MAX: Duration = Duration::from_secs(15);

/// The size of a month, and its faults. Each fault begins at the provider's nth request to charge.
#[derive(Debug)]
pub struct Plan {
    pub invoices: usize,
    pub instances: usize,
    /// The setting `max_handlers` of each instance. A kill interrupts at most so many charges.
    pub handlers: usize,
    pub kills: &'static [Kill],
    pub outage: Outage,
    pub leader_killed_at: usize,
    pub is_long: bool,
}

/// Kills the sender of a request. A new instance takes its place.
#[derive(Debug)]
pub struct Kill {
    pub at: usize,
    /// Whether the provider still acts on that request.
    pub has_arrived: bool,
}

/// Every second request to charge fails, until both minimums are reached.
#[derive(Debug)]
pub struct Outage {
    pub at: usize,
    pub time_min: Duration,
    pub failures_min: usize,
    /// So many of the next look-ups fail too, also if the outage has ended by then. That makes
    /// their handlers raise an exception.
    pub failed_look_ups: usize,
}

/// Runs the month, and returns its figures. `start` starts an instance for a provider's address.
/// The invoices' ids begin with `name`.
pub async fn play(
    plan: &Plan,
    name: &str,
    nodes: &Nodes,
    start: &dyn Fn(&str) -> Result<Instance>,
) -> Result<String> {
    let month = Month {
        plan,
        prefix: format!("{name}-"),
        nodes,
        start,
        provider: RefCell::new(Provider::new(plan)),
        handler_calls: Cell::new(0),
        is_over: watch::Sender::new(false),
    };
    let mut machines = try_join_all((0..plan.instances).map(|_| month.start_machine())).await?;
    try_join_all((0..).zip(&mut machines).map(|(first, machine)| {
        let numbers = (first..plan.invoices).step_by(plan.instances);
        month.submit(&mut machine.instance, numbers)
    }))
    .await?;

    let started = Instant::now();
    let collecting = try_join_all(machines.into_iter().map(|machine| month.collect(machine)));
    let watching = async {
        month.kill_leader().await?;
        let ids: Vec<_> = (0..plan.invoices).map(|number| month.id(number)).collect();
        let invoices = judge::wait_until_settled(&nodes.client, &ids).await?;
        month.is_over.send_replace(true);
        Ok(invoices)
    };
    let (_, invoices) = tokio::try_join!(collecting, watching)?;
    let seconds = started.elapsed().as_secs_f64();
    let calls = month.handler_calls.get();
    let figures = judge::judge(plan, &invoices, &mut month.provider.borrow_mut(), calls)?;
    Ok(format!("{figures}, collected in {seconds:.1} s"))
}

struct Month<'a> {
    plan: &'a Plan,
    prefix: String,
    nodes: &'a Nodes,
    start: &'a dyn Fn(&str) -> Result<Instance>,
    provider: RefCell<Provider<'a>>,
    handler_calls: Cell<usize>,
    is_over: watch::Sender<bool>,
}

/// An instance with its own port at the provider, so that a kill hits the sender of a request.
struct Machine {
    instance: Instance,
    provider_address: String,
    requests: mpsc::Receiver<Call>,
    _listener: JoinSet<()>,
}

impl Month<'_> {
    fn id(&self, number: usize) -> String {
        format!("{}{number}", self.prefix)
    }

    async fn start_machine(&self) -> Result<Machine> {
        let port = TcpListener::bind("127.0.0.1:0").await?;
        let provider_address = port.local_addr()?.to_string();
        let (sender, requests) = mpsc::channel(1);
        let mut listener = JoinSet::new();
        listener.spawn(serve(port, 0, sender));
        Ok(Machine {
            instance: (self.start)(&provider_address)?,
            provider_address,
            requests,
            _listener: listener,
        })
    }

    async fn submit(
        &self,
        instance: &mut Instance,
        numbers: impl Iterator<Item = usize>,
    ) -> Result<()> {
        for number in numbers {
            let id = self.id(number);
            let customer = Customer::of(number);
            let due_at = if customer == Customer::DueLater {
                SystemTime::now() + DUE_LATER_IN
            } else {
                UNIX_EPOCH
            };
            let due_at_ms = due_at.duration_since(UNIX_EPOCH)?.as_millis();
            self.provider.borrow_mut().expect(&id, customer, due_at);
            let command = format!("submit {id} {TOTAL_MINOR} {due_at_ms}");
            instance.tell(&command).await?;
            let answer = instance.answer().await?;
            ensure!(
                answer == "not_before",
                "{command}: the answer is {answer:?}"
            );
        }
        Ok(())
    }

    /// Keeps an instance in `run` until the month is over, and then stops it with SIGTERM.
    async fn collect(&self, mut machine: Machine) -> Result<()> {
        let run = format!("run {} {TOTAL_MINOR} {}", self.prefix, self.plan.handlers);
        machine.instance.tell(&run).await?;
        let mut is_over = self.is_over.subscribe();
        loop {
            tokio::select! {
                Some(request) = machine.requests.recv() => {
                    let is_killed = self.provider.borrow().kills_sender_of(&request);
                    if is_killed {
                        machine.instance = (self.start)(&machine.provider_address)?;
                    }
                    self.provider.borrow_mut().serve(request)?;
                    if is_killed {
                        machine.instance.tell(&run).await?;
                    }
                }
                line = machine.instance.answer() => self.count_call(&line?)?,
                _ = is_over.changed() => break,
            }
        }
        let stopped = timeout(STOP_TIME_MAX, self.stop(machine)).await;
        stopped.map_err(|_| anyhow!("`run` goes on {STOP_TIME_MAX:?} after SIGTERM"))?
    }

    /// Serves the instance's last handlers, until `run` has returned.
    async fn stop(&self, mut machine: Machine) -> Result<()> {
        machine.instance.terminate()?;
        loop {
            tokio::select! {
                Some(request) = machine.requests.recv() => self.provider.borrow_mut().serve(request)?,
                line = machine.instance.answer() => match line?.as_str() {
                    "stopped" => return machine.instance.wait_for_exit().await,
                    line => self.count_call(line)?,
                },
            }
        }
    }

    fn count_call(&self, line: &str) -> Result<()> {
        ensure!(line.starts_with(&self.prefix), "`run` has printed {line:?}");
        self.handler_calls.update(|calls| calls + 1);
        Ok(())
    }

    async fn kill_leader(&self) -> Result<()> {
        while self.provider.borrow().requests < self.plan.leader_killed_at {
            sleep(WATCH_PROVIDER_EVERY).await;
        }
        self.nodes.kill_leader().await
    }
}
