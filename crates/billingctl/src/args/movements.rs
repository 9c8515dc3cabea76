//! The arguments of `billingctl invoice movements`.

use billing_explain::typed::TimeArg;
use clap::Args;

use super::shared::{Limit, Read, Zone};

pub const EXAMPLES: &str = "\
Examples:
  billingctl invoice movements --month last-month --time-zone local
  billingctl invoice movements --from 2026-01 --to 2026-12 -o csv > 2026.csv";

#[derive(Debug, Args)]
pub struct Movements {
    /// Only this month: 2026-12 or last-month.
    #[arg(long, value_name = "MONTH", conflicts_with_all = ["from", "to"])]
    pub month: Option<TimeArg>,
    /// Only from this day or month on: 2026-12-01, 2026-12, today, yesterday or last-month.
    #[arg(long, value_name = "DAY")]
    pub from: Option<TimeArg>,
    /// Only up to and including this day or month.
    #[arg(long, value_name = "DAY")]
    pub to: Option<TimeArg>,
    #[command(flatten)]
    pub zone: Zone,
    #[command(flatten)]
    pub limit: Limit,
    #[command(flatten)]
    pub read: Read,
}
