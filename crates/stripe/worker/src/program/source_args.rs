//! The flags for `--source`, and the question that the worker asks before its first submission.

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_source::Config;

use crate::source::SourceOptions;
use crate::source::error::Unconfirmed;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Database")]
pub struct SourceArgs {
    /// Charge the due rows of the database that this file describes, and write the results back.
    /// `billingctl source init` writes the file.
    #[arg(long, env = "BILLING_WORKER_SOURCE", value_name = "FILE")]
    source: Option<PathBuf>,
    /// Do not ask before the first submission.
    #[arg(long, requires = "source")]
    yes: bool,
    /// The shortest pause between two searches for due rows.
    #[arg(long, env = "BILLING_WORKER_SOURCE_POLL", default_value = "5s", value_name = "TIME", value_parser = humantime::parse_duration)]
    source_poll: Duration,
    /// Where the worker remembers the confirmation, and how far it has written results [default:
    /// the --source file, with .state appended].
    #[arg(long, env = "BILLING_WORKER_SOURCE_STATE", value_name = "FILE")]
    source_state: Option<PathBuf>,
    /// Take a row for the ledger's invoice with its id, customer and amount, even if no due date
    /// proves that. For one run after a restore of the database, when you know that no id was
    /// given out twice.
    #[arg(long, requires = "source")]
    trust_row_ids: bool,
}

impl SourceArgs {
    /// Reads the file of `--source`, and returns the source's options. Their `confirm` prints the
    /// totals, and asks on the terminal unless `--yes` is set. `None`: the worker has no source.
    pub fn options(&self) -> Result<Option<SourceOptions>> {
        let Some(file) = &self.source else {
            return Ok(None);
        };
        let yes = self.yes;
        Ok(Some(SourceOptions {
            config: Config::read(file)?,
            state_file: self.source_state.clone().unwrap_or_else(|| {
                let mut path = file.clone();
                path.as_mut_os_string().push(".state");
                path
            }),
            confirm: Box::new(move |totals| {
                eprintln!("{totals}");
                if yes { Ok(()) } else { ask() }
            }),
            confirm_later: Some(Arc::new(move |totals| {
                eprintln!("{totals}");
                ensure!(yes, Unconfirmed);
                Ok(())
            })),
            poll: self.source_poll,
            trust_row_ids: self.trust_row_ids,
        }))
    }
}

fn ask() -> Result<()> {
    ensure!(io::stdin().is_terminal(), Unconfirmed);
    eprint!("Charge these rows, and those that become due later? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    let confirmed = matches!(answer.trim().to_lowercase().as_str(), "y" | "yes");
    ensure!(confirmed, "not confirmed; nothing was submitted");
    Ok(())
}
