//! The arguments of `billingctl events`.

use clap::Args;

const EXAMPLES: &str = "\
Examples:
  billingctl events                         # all events so far
  billingctl events --after now --follow    # new ones, as they happen
  billingctl events | jq -c 'select(.kind == \"person_needed\")'";

/// Print what has happened to invoices, as JSON lines.
///
/// Each line has a cursor, the kind of the change, its entry, and the invoice as it is now. The
/// option --output has no effect. Exits with 1 if the cursor is too old, or from before a restore.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Events {
    /// Begin after this cursor, or with `now` after the newest event. Default: with the oldest one.
    #[arg(long, value_name = "CURSOR")]
    pub after: Option<String>,

    /// Keep printing new events until Ctrl-C.
    #[arg(long)]
    pub follow: bool,
}
