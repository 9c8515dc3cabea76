//! The arguments of `billingctl charge ...`.

use std::path::PathBuf;

use billing_explain::typed::TimeArg;
use clap::{Args, Subcommand};

use super::{
    charge_due::Due,
    charge_run::Run,
    shared::{Limit, Read, Zone},
    sheet::{Amounts, Dates, PaymentSheet, Sheet},
};

const RESOLVE_EXAMPLES: &str = "\
Examples:
  billingctl charge resolve inv-7 --key demo.2.inv-7 --not-charged \\
      --evidence \"dashboard, 12:04 UTC\"
  billingctl charge resolve inv-7 --charged pi_3MtwBw \\
      --evidence \"dashboard, 12:04 UTC\"
  billingctl charge resolve inv-7 --key demo.2.inv-7 --pending PM0042
  billingctl charge resolve --file export.csv --time-zone UTC --dry-run \\
      --complete-since 2026-12-01T00:00Z --complete-before 2026-12-02T09:00Z";

const EXPORT: &str = "Reading the file";

const STRIKE_EXAMPLES: &str = "\
Examples:
  billingctl charge strike inv-7 --reference pi_3MtwBw \\
      --evidence \"a test payment\"";

const FORGET_EXAMPLES: &str = "\
Example:
  billingctl charge forget-object inv-7 --object pi_3MtwBw \\
      --evidence \"404, account was closed\"";

#[derive(Debug, Subcommand)]
pub enum Charge {
    Run(Box<Run>),
    Due(Due),
    /// List the charges whose outcome is not known yet: CHARGING, IN_DOUBT, WAITING and REVIEW.
    ///
    /// The flags select some of these statuses. For each invoice in REVIEW the column NEXT shows
    /// the command that ends it. To find all work, use `invoice list --needs-person`.
    List {
        /// Charges with the status IN_DOUBT: the outcome is unknown, and no client holds the lease.
        #[arg(long)]
        in_doubt: bool,
        /// Charges that an operator must decide.
        #[arg(long)]
        review: bool,
        /// Charges that are pending at the provider, and entries that wait for their invoice.
        #[arg(long)]
        waiting: bool,
        #[command(flatten)]
        limit: Limit,
        #[command(flatten)]
        read: Read,
    },
    /// Record the outcome of a charge that the cluster does not know. Audited.
    ///
    /// First search the provider's records for exactly the key that `charge list` shows. If an
    /// application has charged by itself, search for everything of this invoice, and report what
    /// you find as --charged, --pending or --failed. If a process of that application has not
    /// reported its end, --not-charged asks in a terminal whether it has stopped.
    ///
    /// --not-charged is refused while a worker holds the lease, and as long as a request under the
    /// key may still succeed. A search before that time proves nothing: search again, then repeat
    /// the command.
    ///
    /// For an application's invoice, --charged only records a payment, and a repeat changes nothing.
    /// To confirm an entry, or to keep or give up a sum, use `invoice answer`. `invoice undo` takes
    /// the payment back, and its attempt is then unknown again.
    ///
    /// For a worker's invoice in REVIEW, --charged also confirms a recorded payment. That can close
    /// the invoice even if less was paid than was owed. Unless an attempt is open, an unknown
    /// reference needs --key or --amount there, and records a new payment. After a restore, record
    /// a lost transfer with `invoice paid` before you confirm it.
    ///
    /// A reference is refused if it has paid another invoice, or if it is another payment (pi_...)
    /// than the attempt's own.
    ///
    /// A running bank debit is not charged yet. Report an application's as --pending; a worker
    /// learns the outcome of its own by itself. If an application's debit is resolved as charged
    /// and then reported as failed, the invoice goes to REVIEW, and a person is asked. If a
    /// worker's debit fails, its amount is open again.
    ///
    /// --file records a provider's export for the invoices that applications charge, after a
    /// preview. Its columns are payment_id, status, date and amount, and optionally currency,
    /// reference, key, invoice_id and return_id. A status is succeeded, pending, failed, returned,
    /// refunded, or reversed for a return or refund that is undone. Convert your provider's file
    /// to these columns. A date without an offset needs --time-zone. With --complete-since and
    /// --complete-before, the unknown attempts of that period end as not charged if the export has
    /// no payment for them.
    #[command(group = clap::ArgGroup::new("word").required(true), after_help = RESOLVE_EXAMPLES)]
    Resolve(Box<Resolve>),
    /// Remove a payment, credit note or refund from an invoice's balance. Audited.
    ///
    /// Use this for an entry that does not belong to the invoice, such as a test payment. It moves
    /// no money. The remaining entries decide the invoice's status, and later reports of the
    /// removed entry are ignored. If you strike a real payment, the customer gets nothing back, and
    /// may be charged again.
    ///
    /// The amount of a struck payment is open again. A PAID invoice becomes FAILED, and is charged
    /// again only if an operator retries it. Cancel it if it must never be charged. To record a
    /// refund that leaves the invoice PAID, see `invoice refunded`.
    ///
    /// If two ids name one payment of an application, use `invoice answer --same-payment` instead.
    /// A later chargeback under either id then counts.
    ///
    /// For an entry that a person has typed, prefer `invoice undo`, which also returns the invoice
    /// to its schedule, or `invoice correct`. `invoice undo` can take a strike back too.
    #[command(after_help = STRIKE_EXAMPLES)]
    Strike {
        /// The invoice's id.
        invoice_id: String,
        /// The entry's reference, as `invoice get` shows it.
        #[arg(long, value_name = "REFERENCE")]
        reference: String,
        /// Where the mistake can be seen.
        #[arg(long, value_name = "TEXT")]
        evidence: String,
    },
    /// Forget a payment object that no longer exists at the provider. Audited.
    ///
    /// Use this if the provider answers "no such payment" for the object that `charge list` shows,
    /// because the test data was deleted or the account was closed. The next attempt creates a new
    /// object.
    ///
    /// Do not use it if another API key or account may still see the object: the payment may then
    /// succeed, and the customer would pay twice. The command is refused while a request that was
    /// sent may still succeed.
    #[command(after_help = FORGET_EXAMPLES)]
    ForgetObject {
        /// The invoice's id.
        invoice_id: String,
        /// The provider's id of the object, as `charge list` shows it.
        #[arg(long, value_name = "OBJECT")]
        object: String,
        /// The provider's answer.
        #[arg(long, value_name = "TEXT")]
        evidence: String,
    },
}

#[derive(Debug, Args)]
pub struct Resolve {
    /// The invoice's id.
    #[arg(required_unless_present = "file")]
    pub invoice_id: Option<String>,
    /// The idempotency key that you searched for. Default with --charged: the key of the newest
    /// attempt. With --pending: that of the open attempt. A pending payment needs none.
    #[arg(
        long,
        value_name = "KEY",
        required_unless_present_any = ["charged", "pending", "failed", "file"]
    )]
    pub key: Option<String>,
    /// The private key of --cert, since --key has another meaning here.
    // It has the id of the global --key, so clap leaves that flag out and passes this value up.
    #[arg(long, value_name = "FILE", help_heading = "TLS and identity")]
    pub tls_key: Option<PathBuf>,
    /// The money has moved. REFERENCE is the provider's id of the payment or of its charge.
    #[arg(long, group = "word", value_name = "REFERENCE")]
    pub charged: Option<String>,
    /// The provider has not decided yet, as with a running bank debit. No attempt follows until
    /// its outcome is known. Only for an application's own charge.
    #[arg(long, group = "word", value_name = "PAYMENT_ID")]
    pub pending: Option<String>,
    /// This pending payment has failed for good, which counts as a decline. Only for an
    /// application's own charge.
    #[arg(long, group = "word", value_name = "PAYMENT_ID")]
    pub failed: Option<String>,
    /// No money has moved, and none will.
    #[arg(long, group = "word")]
    pub not_charged: bool,
    /// The amount that moved, if it is not the attempt's, with its decimal places: 12.50 or 12,50.
    #[arg(
        long,
        value_name = "AMOUNT",
        requires = "charged",
        conflicts_with_all = ["pending", "failed"]
    )]
    pub amount: Option<String>,
    /// The currency of --amount. Default: the invoice's.
    #[arg(long, value_name = "CODE", requires = "amount")]
    pub currency: Option<String>,
    /// With --charged: when the provider took the money: 2026-12-01, RFC 3339, or yesterday. It
    /// also replaces a date that billingd has only assumed. Default: now.
    #[arg(
        long,
        value_name = "TIME",
        requires = "charged",
        conflicts_with_all = ["pending", "failed", "not_charged", "file"]
    )]
    pub date: Option<TimeArg>,
    /// Record the reference even if it has paid another invoice, or is another payment than the
    /// attempt's own.
    #[arg(long, requires = "charged")]
    pub other_reference: bool,
    /// With --pending or --failed: if the id is not known yet, let the news wait for its invoice.
    #[arg(long, conflicts_with_all = ["charged", "not_charged", "file"])]
    pub even_if_unknown: bool,
    /// Where the outcome can be seen. Needed with --charged and --not-charged.
    #[arg(
        long,
        value_name = "TEXT",
        required_unless_present_any = ["pending", "failed", "file"]
    )]
    pub evidence: Option<String>,
    /// Instead of an id: the provider's export, as a CSV or .xlsx file. `-` reads stdin.
    #[arg(
        long,
        group = "word",
        value_name = "EXPORT",
        conflicts_with_all = ["invoice_id", "key", "amount", "other_reference"]
    )]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub export: ExportFile,
}

// The flags of `charge resolve --file`.
#[derive(Debug, Args)]
pub struct ExportFile {
    /// Show what would happen to each line and attempt, and change nothing.
    #[arg(long, conflicts_with = "invoice_id")]
    pub dry_run: bool,
    /// Do not ask before recording a file. Needed without a terminal. It does not confirm that a
    /// process has stopped.
    #[arg(long, short, conflicts_with = "invoice_id")]
    pub yes: bool,
    /// States that the export has every payment from this time on: 2026-12-01T09:00Z, or with
    /// --time-zone also 2026-12-01. A day means its start.
    #[arg(long, value_name = "TIME", requires = "complete_before", conflicts_with = "invoice_id", help_heading = EXPORT)]
    pub complete_since: Option<TimeArg>,
    /// States that the export has every payment before this time, which is at the latest when the
    /// provider began to write it. A day means its start.
    #[arg(long, value_name = "TIME", requires = "complete_since", conflicts_with = "invoice_id", help_heading = EXPORT)]
    pub complete_before: Option<TimeArg>,
    /// The unit of the amounts. Needed if none has decimal places.
    #[arg(long, value_enum, value_name = "UNIT", conflicts_with = "invoice_id", help_heading = EXPORT)]
    pub amounts: Option<Amounts>,
    /// The column after the amount has its own numbers: 12,50 without quotes is two values.
    #[arg(long, conflicts_with = "invoice_id", help_heading = EXPORT)]
    pub numbers_after_amount: bool,
    /// How to read 01/02/2026. Needed if no other date shows the order.
    #[arg(long, value_enum, value_name = "ORDER", conflicts_with = "invoice_id", help_heading = EXPORT)]
    pub dates: Option<Dates>,
    #[command(flatten)]
    pub sheet: Sheet,
    #[command(flatten)]
    pub zone: Zone,
}

impl ExportFile {
    /// Returns the flags that say how the file writes amounts and dates.
    pub fn notation(&self) -> PaymentSheet {
        PaymentSheet {
            amounts: self.amounts,
            numbers_after_amount: self.numbers_after_amount,
            dates: self.dates,
        }
    }
}
