//! The arguments of `billingctl charge due`.

use std::time::Duration;

use clap::{Args, builder::NonEmptyStringValueParser, value_parser};

use super::shared::span;

/// The longest wait that a node accepts.
const WAIT_MAX: Duration = Duration::from_secs(60);

const EXAMPLES: &str = "\
Example:
  billingctl charge due --provider acme --limit 10 --wait 30s";

/// Hand out the ids of the invoices that are due for your own charge, one a line.
///
/// An invoice is due when `charge run` or `charge_once` would be of use: an attempt may begin, or
/// a look-up, a check or a probe is due.
///
/// This hands the ids out, so the next caller gets others, and your application gets them later.
/// An id whose state no run changes comes again after ten seconds, and then at doubling intervals
/// of up to an hour. To only look at invoices, use `invoice list`.
///
/// Exits with 0 and prints no id if no invoice is due.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Due {
    /// The provider's name, as in `charge run`. Default: the invoices that name no provider.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub provider: Option<String>,
    /// Only ids that begin with this text.
    #[arg(long, value_name = "TEXT")]
    pub prefix: Option<String>,
    /// Hand out at most so many ids (1 to 1000). Ask only for as many as you can begin at once.
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000))]
    pub limit: u32,
    /// How long to wait while no invoice is due (up to 1m). Default: do not wait.
    #[arg(long, value_name = "SPAN", value_parser = wait)]
    pub wait: Option<Duration>,
}

fn wait(text: &str) -> Result<Duration, String> {
    let wait = span(text)?;
    if wait > WAIT_MAX {
        return Err("must be at most 1m".to_owned());
    }
    Ok(wait)
}
