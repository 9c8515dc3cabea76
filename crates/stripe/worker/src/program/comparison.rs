//! Runs a command that compares the ledger with the provider: its progress line, its output and its
//! exit code.

use std::fmt::Display;
use std::io::{BufWriter, Write};

use anyhow::{Context, Result, bail};
use billing_client::Client;
use billing_env::Env;
use billing_gate::Gate;
use billing_source::Config;
use billing_types::LedgerId;
use serde::Serialize;

use super::args::Args;
use super::output::OutputFormat;
use super::signals::Signals;
use super::{DONE, REFUSED_OR_UNFINISHED, live_key, progress, runtime};
use crate::admission::other_ledger;
use crate::reconcile::Steps;

/// The ledger and the provider that a command compares.
pub struct Comparison {
    pub client: Client,
    pub gate: Gate,
    pub steps: Steps,
    pub ledger_id: Option<LedgerId>,
}

impl Comparison {
    /// Builds the client and the gate from the flags. Connects to nothing yet. Fails if the
    /// provider has no list of charges.
    pub fn new(worker: &Args, source: Option<&Config>) -> Result<Comparison> {
        let env = Env::real();
        let provider = &worker.provider;
        let gate = provider.comparing_gate(source.and_then(Config::payers))?;
        let gate = Gate::with_looks(env.clone(), gate, provider.looks())?;
        gate.check_lists_charges()?;
        Ok(Comparison {
            client: worker.cluster()?.env(env).build()?,
            gate,
            steps: Steps::default(),
            ledger_id: worker.ledger_id.clone(),
        })
    }

    /// Runs `work` on a new runtime with a progress line, and prints its result. Returns the exit
    /// code: 0 if `is_done` accepts the result, and otherwise 1. Fails at the first signal, if
    /// the cluster has another ledger than `--ledger-id`, or for a live key of another account.
    pub fn run<T: Display + Serialize>(
        &self,
        work: impl Future<Output = Result<T>>,
        output: OutputFormat,
        is_done: impl Fn(&T) -> bool,
    ) -> Result<u8> {
        let work = async {
            if let Some(expected) = &self.ledger_id
                && let Some(why) = other_ledger(&self.client, expected).await?
            {
                bail!(why);
            }
            live_key::require(&self.client, &self.gate).await?;
            work.await
        };
        let result = runtime()?.block_on(async {
            let mut signals = Signals::handle()?;
            tokio::select! {
                result = work => result,
                never = progress::show_line(|| self.steps.line(&self.gate)) => match never {},
                effect = signals.next() => bail!(effect),
            }
        });
        progress::clear();
        let result = result.context("no result")?;
        let mut stdout = BufWriter::new(std::io::stdout().lock());
        output.write(&mut stdout, &result)?;
        stdout.flush()?;
        Ok(if is_done(&result) {
            DONE
        } else {
            REFUSED_OR_UNFINISHED
        })
    }
}
