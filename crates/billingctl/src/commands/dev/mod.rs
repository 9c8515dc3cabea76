//! `billingctl dev`: runs nodes, a worker and the sandbox on this machine until a signal comes. They
//! are the same programs as in production. `make cluster` runs it with `--nodes-only`.

mod folder;
mod http;
mod parent;
mod ports;
mod probes;
mod processes;
mod programs;
mod rehearsal;
mod sample;
mod watchdog;

use std::{convert::Infallible, pin::pin, time::Duration};

use billing_client::Client;
use billing_env::within;
use futures::{FutureExt, StreamExt, future::OptionFuture, stream::FuturesUnordered};
use humantime::format_duration;

use self::{
    folder::Folder,
    ports::Port,
    processes::{Logs, Processes, Role},
    programs::{NODES_ARE_INSECURE, Programs, Webhooks},
    rehearsal::Rehearsal,
    sample::Sample,
};
use super::{context::Context, signals::Signals};
use crate::{
    args::{Dev, Format},
    failure::{Exit, Problem},
    output::{Card, json::object},
};

const START_WAIT_MAX: Duration = Duration::from_secs(60);
/// Before a killed process starts again.
const RESTART_PAUSE: Duration = Duration::from_millis(500);
/// The same for one of several nodes: long enough to watch the others elect a leader.
const ELECTION_PAUSE: Duration = Duration::from_secs(5);

/// Starts all processes, prints their addresses, and restarts any process that is killed from
/// outside. With `--source`, also submits the due rows. With `--sample`, first fills a new ledger.
/// Stops all processes at a signal, or when one fails.
pub async fn run(mut context: Context<'_, '_>, args: Dev) -> Result<Exit, Problem> {
    if args.exit_with_parent {
        parent::terminate_with_parent()
            .map_err(|error| Problem::failed(format!("--exit-with-parent: {error}"), ""))?;
    }
    let programs = Programs::find(&args)?;
    let rehearsal = OptionFuture::from(args.source.as_deref().map(Rehearsal::open))
        .await
        .transpose()?;
    let mut signals = if args.nodes_only {
        Signals::listen_without_hang_up()?
    } else {
        Signals::listen()?
    };
    let folder = Folder::open(&args, &context.env)?;
    if NODES_ARE_INSECURE {
        context.say(
            "on macOS, the nodes run with --insecure: every user of this machine can call them",
        );
    }
    let client = Client::builder().endpoints(folder.setup.ports.endpoints());
    let logs = if args.nodes_only {
        Logs::Stderr
    } else {
        Logs::Files
    };
    let sandbox = folder.setup.ports.sandbox;
    let mut stack = Stack {
        webhooks: sandbox.map(|_| Webhooks::new(&context.env)).transpose()?,
        client: client.unary_only(true).build()?,
        processes: Processes::new(&folder.path, logs)?,
        programs,
        folder,
    };
    let problem = tokio::select! {
        Err(problem) = stack.serve(&mut context, rehearsal) => Some(problem),
        _ = signals.next() => None,
    };
    tokio::select! {
        () = stack.processes.stop(&*context.env.clock) => {}
        // The watchdog kills the processes.
        _ = signals.next() => {}
    }
    if let Some(problem) = problem {
        return Err(problem);
    }
    if !stack.folder.is_temporary() && context.options.output == Format::Table {
        let folder = stack.folder.path.display();
        if stack.folder.lacks_sample() {
            context.say("stopped before the sample was complete; the next start begins afresh");
        } else {
            context.say(&format!("stopped; the data stays in {folder}"));
        }
    }
    Ok(Exit::Done)
}

/// All processes, and what it takes to start them.
struct Stack {
    programs: Programs,
    processes: Processes,
    folder: Folder,
    client: Client,
    /// None: there is no sandbox.
    webhooks: Option<Webhooks>,
}

impl Stack {
    /// Starts all processes, and starts those again that are killed from outside.
    async fn serve(
        &mut self,
        context: &mut Context<'_, '_>,
        rehearsal: Option<Rehearsal>,
    ) -> Result<Infallible, Problem> {
        let clock = context.env.clock.clone();
        let client = self.client.clone();
        if self.folder.lacks_sample() && context.options.output == Format::Table {
            context.say("charging a month of sample invoices at the sandbox");
        }
        self.start_all().await?;
        let mut summary = None;
        if self.folder.setup.sample {
            let sample = Sample::new(&client);
            summary = Some(self.processes.during(sample.summary()).await??);
        }
        let ledger = probes::ledger_name(&client, &self.folder.setup.ports);
        let ledger = self.processes.during(ledger).await?;
        self.announce(context, ledger, summary)?;
        let outcome = rehearsal.is_some().then(|| rehearsal::outcome(&client));
        let mut outcome = pin!(OptionFuture::from(outcome).fuse());
        if let Some(rehearsal) = rehearsal {
            let submitted = rehearsal.submit(context, &client);
            self.processes.during(submitted).await??;
        }
        let mut restarts = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(outcome) = &mut outcome => context.say(&outcome),
                ended = self.processes.next_end() => {
                    let ended = ended?;
                    if !ended.was_stopped() {
                        return Err(ended.into());
                    }
                    let role = ended.role;
                    let pause = self.restart_pause(role);
                    restarts.push(clock.sleep(pause).map(move |()| role));
                    let name = role.name();
                    let pause = format_duration(pause);
                    let status = ended.status;
                    context.say(&format!("{name} ended ({status}), and starts again in {pause}"));
                }
                Some(role) = restarts.next() => self.start(role)?,
            }
        }
    }

    fn restart_pause(&self, role: Role) -> Duration {
        match role {
            Role::Node(_) if self.folder.setup.ports.nodes.len() > 1 => ELECTION_PAUSE,
            Role::Node(_) | Role::Sandbox(_) | Role::Worker(_) => RESTART_PAUSE,
        }
    }

    /// Starts all processes, and fills a ledger that lacks its sample. Records the bootstrap last,
    /// so that the next start begins afresh after an interruption.
    async fn start_all(&mut self) -> Result<(), Problem> {
        let env = self.client.env().clone();
        let ports = self.folder.setup.ports.clone();
        for id in 1..=ports.nodes.len() {
            self.start(Role::Node(id))?;
        }
        if let Some(api) = ports.api {
            let sample = self
                .folder
                .lacks_sample()
                .then(|| Sample::new(&self.client));
            let start = self.start_charging(api, sample.as_ref());
            let started = within(&*env.clock, START_WAIT_MAX, start).await;
            started.ok_or_else(|| {
                let limit = format_duration(START_WAIT_MAX);
                let next = format!("read the logs in {}", self.folder.path.display());
                Problem::failed(format!("billingd was not ready within {limit}"), next)
            })??;
            if let Some((sample, sandbox)) = sample.zip(ports.sandbox) {
                self.processes.during(sample.complete(sandbox)).await??;
            }
        } else {
            // No time limit: a large ledger loads for long, and the user sees the nodes' logs.
            let serve = probes::nodes_serve(&env, &ports);
            self.processes.during(serve).await?;
        }
        self.folder.record_bootstrap()
    }

    /// Starts the sandbox, submits the sample if there is one, and then starts the worker with its
    /// HTTP API on `api`.
    async fn start_charging(&mut self, api: Port, sample: Option<&Sample>) -> Result<(), Problem> {
        let env = self.client.env().clone();
        if let Some(port) = self.folder.setup.ports.sandbox {
            self.start(Role::Sandbox(port))?;
            let listens = probes::answers(&env, port, "/");
            self.processes.during(listens).await?;
        }
        let nodes = probes::nodes_have_ledger(&self.client, &self.folder.setup.ledger_id);
        self.processes.during(nodes).await?;
        if let Some((sample, sandbox)) = sample.zip(self.folder.setup.ports.sandbox) {
            self.processes.during(sample.submit(sandbox)).await??;
        }
        self.start(Role::Worker(api))?;
        let can_charge = probes::answers(&env, api, "/readyz");
        self.processes.during(can_charge).await
    }

    fn start(&mut self, role: Role) -> Result<(), Problem> {
        let webhooks = self.webhooks.as_ref();
        let command = match role {
            Role::Node(id) => self.programs.node(&self.folder, id),
            Role::Sandbox(port) => self.programs.sandbox(&self.folder, port, webhooks),
            Role::Worker(api) => self.programs.worker(&self.folder, api, webhooks),
        };
        self.processes.start(role, command)
    }

    /// Prints the addresses and the summary of the sample. Adds a first command for people, and the
    /// ledger's name for programs.
    fn announce(
        &self,
        context: &mut Context<'_, '_>,
        ledger: Option<String>,
        sample: Option<String>,
    ) -> Result<(), Problem> {
        let ports = &self.folder.setup.ports;
        let api = ports.api.map(Port::url);
        let sandbox = ports.sandbox.map(Port::url);
        let web_ui = ports.nodes.first().map(|node| node.web_ui.url());
        let endpoints = ports.endpoints();
        let data = self.folder.path.display().to_string();
        context.printer().card(Card {
            lines: vec![
                ("HTTP API", api.clone().unwrap_or_default()),
                ("web UI", web_ui.clone().unwrap_or_default()),
                ("sandbox", sandbox.clone().unwrap_or_default()),
                ("data", data.clone()),
                ("sample", sample.clone().unwrap_or_default()),
            ],
            name: api.clone().unwrap_or_else(|| endpoints.join(",")),
            json: object! { api: api.clone(), web_ui, sandbox, endpoints: endpoints.clone(), data, sample, ledger },
        })?;
        if context.options.output == Format::Table {
            let endpoints = endpoints.join(",");
            let advice = match api {
                Some(api) => format!(
                    r#"charge an invoice:
  curl {api}/v1/invoices/inv-7/charge --json '{{"amount_minor": 4900, "currency": "EUR", "customer": "cus_42"}}'
Then see what happened:
  billingctl --endpoints {endpoints} invoice explain inv-7"#
                ),
                None => {
                    format!("see who leads:\n  billingctl --endpoints {endpoints} cluster status")
                }
            };
            writeln!(
                context.streams.stdout,
                "\nReady. Ctrl-C ends all processes. In another terminal, {advice}"
            )?;
        }
        Ok(context.streams.stdout.flush()?)
    }
}
