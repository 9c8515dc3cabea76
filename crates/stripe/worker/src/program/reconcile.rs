//! `billing-worker reconcile`: its flags.

use std::path::PathBuf;

use anyhow::{Context, Result};
use billing_env::Env;
use billing_source::{Config, Source};
use jiff::tz::TimeZone;

use super::args::Args;
use super::comparison::Comparison;
use super::output::OutputFormat;
use crate::reconcile::{
    CompareOptions, Options, Period, RecordOptions, StatementOptions, now, reconcile,
};
use crate::statement::SigningKey;

const AFTER_HELP: &str = "\
Examples:
  billing-worker reconcile --since today
  billing-worker reconcile --since 2026-12-01 --fix
  billing-worker reconcile --since yesterday --source billing.toml
  billing-worker reconcile --since 2026-12 --until 2026-12 \\
    --statement 2026-12.jsonl --signing-key signing.key

It moves no money, also with --live. Without --fix it changes no amount and no status. It stores its findings in the ledger, where \
they need a person until a later run finds them gone. With the role reader it only prints them.

Exit codes: 0 no difference is left; 1 the ledger differs from the provider or the database; 2 the comparison is incomplete.";

/// The flags of `billing-worker reconcile`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct ReconcileArgs {
    /// Start of the period: today, yesterday, last-month, 2026-12, 2026-12-01, a time such as
    /// 2026-12-01T08:00, or 30d for 30 days ago.
    #[arg(long, value_name = "DATE")]
    since: String,
    /// End of the period. A day or a month is included [default: now].
    #[arg(long, value_name = "DATE")]
    until: Option<String>,
    /// Time zone of the dates, such as UTC or Europe/Berlin [default: that of this machine].
    #[arg(long, value_name = "ZONE", value_parser = billing_explain::typed::time_zone)]
    time_zone: Option<TimeZone>,
    /// Also compare the database that this file describes. Needs only read access to it [default:
    /// the workers' source].
    #[arg(long, value_name = "FILE")]
    source: Option<PathBuf>,
    /// Leave out the database of the workers' source.
    #[arg(long, conflicts_with = "source")]
    skip_source: bool,
    /// End the stored findings about this invoice or payment, because a person has settled them.
    /// The name of a source, or PROVIDER/ACCOUNT, ends all of its findings. A difference in this
    /// run's period is stored again.
    #[arg(long, value_name = "ID")]
    dismiss: Vec<String>,
    #[command(flatten)]
    compare: CompareOptions,
    /// The form of the result.
    #[arg(short, long, default_value = "text", value_name = "FORMAT")]
    output: OutputFormat,
    /// Write the payments and the result to this new file, as a signed statement.
    #[arg(long, value_name = "FILE", help_heading = "Statement")]
    statement: Option<PathBuf>,
    /// The private key that signs the statement. `billing-worker statement key` creates it.
    #[arg(
        long,
        env = "BILLING_WORKER_SIGNING_KEY_FILE",
        value_name = "FILE",
        help_heading = "Statement"
    )]
    signing_key: Option<PathBuf>,
    /// Link the statement to this one, which must end where --since begins.
    #[arg(
        long,
        value_name = "FILE",
        requires = "statement",
        help_heading = "Statement"
    )]
    previous: Option<PathBuf>,
}

impl ReconcileArgs {
    /// Runs the comparison with the cluster and the provider that `worker` names, and prints its
    /// result. Returns the exit code.
    pub fn run(self, worker: &Args) -> Result<u8> {
        let now = now(&Env::real())?
            .to_zoned_datetime(self.time_zone.clone().unwrap_or_else(TimeZone::system));
        let period = Period::parse(&self.since, self.until.as_deref(), &now)?;
        // The provider's side is worth comparing even if the workers' database is away. A statement
        // must be complete, and a named file must work.
        let is_source_optional = self.source.is_none() && self.statement.is_none();
        let mut source_error = None;
        let source = match self.source_config(worker) {
            Err(error) if is_source_optional => {
                source_error = Some(error);
                None
            }
            source => source?,
        };
        let comparison = Comparison::new(worker, source.as_ref())?;
        eprintln!(
            "reading dates in time zone {}",
            billing_explain::typed::zone_name(&now)
        );
        let mut options = Options {
            period,
            source,
            statement: self.statement()?,
            compare: self.compare,
            record: Some(RecordOptions {
                dismiss: self.dismiss,
            }),
        };
        let work = async {
            if let Some(config) = options.source.clone().filter(|_| is_source_optional)
                && let Err(error) = Source::open(config).await
            {
                source_error = Some(error.into());
                options.source = None;
            }
            reconcile(
                &comparison.client,
                &comparison.gate,
                options,
                &comparison.steps,
            )
            .await
        };
        let code = comparison.run(work, self.output, |report| report.summary.ok)?;
        match source_error {
            Some(error) => Err(error.context("incomplete: the workers' database was not compared")),
            None => Ok(code),
        }
    }

    /// Reads the file of `--source`, or else that of the workers' source.
    fn source_config(&self, worker: &Args) -> Result<Option<Config>> {
        match &self.source {
            Some(file) => Ok(Some(Config::read(file)?)),
            None if self.skip_source => Ok(None),
            None => Ok(worker.source.options()?.map(|source| source.config)),
        }
    }

    fn statement(&self) -> Result<Option<StatementOptions>> {
        let Some(file) = self.statement.clone() else {
            return Ok(None);
        };
        let key = SigningKey::read(self.signing_key.as_ref().context(
            "--statement needs --signing-key FILE: create one with `billing-worker statement key FILE`",
        )?)?;
        let previous = self.previous.clone();
        Ok(Some(StatementOptions {
            file,
            key,
            previous,
        }))
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    #[test]
    fn the_library_compares_with_the_defaults_of_the_flags() {
        let matches = billing_settings::command::<CompareOptions>().get_matches_from(["reconcile"]);
        let of_flags = CompareOptions::from_arg_matches(&matches).expect("defaults");
        assert_eq!(of_flags, CompareOptions::default());
    }
}
