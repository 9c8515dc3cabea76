//! The arguments of `billingctl charge ...`.

use std::{ffi::OsString, time::Duration};

use billing_core::Currency;
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};

use super::shared::{Limit, Read, timeout};

const RUN_EXAMPLES: &str = "\
Outcomes:
  charged [PAYMENT_ID] [amount_minor=N]     N: what was taken, if it differs
  declined [CODE] [retry=SPAN|retry=never]  the provider has answered no
  not_sent                                  no request has left the script
  unknown                                   a time-out, or any other error

Example:
  billingctl charge run inv-8 --total 49.00 --currency EUR \\
      --customer cus_42 -- ./charge.sh";

const RESOLVE_EXAMPLES: &str = "\
Examples:
  billingctl charge resolve inv-7 --key demo.2.inv-7 --not-charged \\
      --evidence \"dashboard, 12:04 UTC\"
  billingctl charge resolve inv-7 --charged pi_3MtwBw \\
      --evidence \"dashboard, 12:04 UTC\"";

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
    /// Charge an invoice once with your own script, at any payment provider.
    ///
    /// Any number of machines may run this for the same invoice. It states the invoice if that is
    /// new, and runs the script only with the cluster's permission.
    ///
    /// The script finds BILLING_INVOICE, BILLING_CUSTOMER, BILLING_AMOUNT_MINOR, BILLING_CURRENCY
    /// and BILLING_KEY in its environment. It sends one request for that amount, with retries off,
    /// and before the Unix time BILLING_SEND_BY. Then it writes one of the outcomes below to the
    /// file that BILLING_OUTCOME names. Anything else is unknown, whatever its exit code. The
    /// invoice is then not charged again until a person has looked the payment up.
    ///
    /// If the script is killed or leaves a process running, only `charged` counts. billingctl stops
    /// such processes, and stops the script when --send-window and --in-flight are over.
    ///
    /// Exits with 0 only if the invoice is paid, now or earlier. 1: declined, or no permission.
    /// 2: nothing was sent. 3: the outcome is unknown or not recorded, or the payment needs a
    /// person. With another --output than table, the script's stdout goes to stderr.
    #[command(after_help = RUN_EXAMPLES)]
    Run(Run),
    /// List the charges whose outcome is not known yet: CHARGING, IN_DOUBT, WAITING and REVIEW.
    ///
    /// The flags select some of these statuses. For each invoice in REVIEW the column NEXT shows
    /// the command that ends it. To find all work, use `invoice list --needs-person`.
    List {
        /// Charges with an open attempt that no worker is working on.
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
    /// application has charged by itself, search for any payment of the invoice. --not-charged then
    /// asks in a terminal whether that application's process has stopped.
    ///
    /// --not-charged is refused while a worker holds the lease, and as long as a request under the
    /// key may still succeed. A search before that time proves nothing: search again, then repeat
    /// the command.
    ///
    /// --charged also confirms a payment that is recorded for an invoice in REVIEW. That can close
    /// the invoice even if less was paid than was owed. Copy the command from `invoice explain`,
    /// because an unknown reference records a new payment. After a restore, record a lost transfer
    /// with `invoice paid` before you confirm it.
    ///
    /// A reference is refused if it has paid another invoice, or if it is another payment (pi_...)
    /// than the attempt's own.
    ///
    /// Do not resolve a running bank debit as charged: billingd learns its outcome by itself. If
    /// you do and the debit fails, its amount is open again.
    #[command(group = clap::ArgGroup::new("word").required(true), after_help = RESOLVE_EXAMPLES)]
    Resolve(Resolve),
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
pub struct Run {
    /// The invoice's id. One debt must always have the same id.
    pub invoice_id: String,
    /// The whole invoice, with its decimal places: 49.00 or 49,00. Another total than the recorded
    /// one is refused.
    #[arg(long, value_name = "AMOUNT")]
    pub total: String,
    /// The currency (ISO 4217).
    #[arg(long, value_name = "CODE", value_parser = currency)]
    pub currency: Currency,
    /// Your id of the customer.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    pub customer: String,
    /// The amount to charge, if less than the total is due. It must be exactly what is due.
    #[arg(long, value_name = "AMOUNT")]
    pub amount: Option<String>,
    /// The holder's name, which others see. Default: user@host/pid.
    #[arg(long, value_name = "NAME")]
    pub holder: Option<String>,
    /// How long the lease lasts without a renewal (1s to 5m). Default: 30s.
    #[arg(long, value_name = "SPAN", value_parser = timeout)]
    pub ttl: Option<Duration>,
    /// How long after the permission the script may send its request. Default: 1m.
    #[arg(long, value_name = "SPAN", value_parser = timeout)]
    pub send_window: Option<Duration>,
    /// The longest time from sending until the provider's records show the charge. Default: 5m.
    #[arg(long, value_name = "SPAN", value_parser = timeout)]
    pub in_flight: Option<Duration>,
    /// Only if the script sends BILLING_KEY as an idempotency key: how long the provider promises
    /// to honour it. The next run then continues an attempt whose outcome is unknown.
    #[arg(long, value_name = "SPAN", value_parser = timeout)]
    pub keys_honoured: Option<Duration>,
    /// The script that charges, with its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

fn currency(code: &str) -> Result<Currency, String> {
    Currency::new(code).map_err(|error| error.to_string())
}

#[derive(Debug, Args)]
pub struct Resolve {
    /// The invoice's id.
    pub invoice_id: String,
    /// The idempotency key that you searched for. Default with --charged: the key of the newest
    /// attempt.
    #[arg(long, value_name = "KEY", required_unless_present = "charged")]
    pub key: Option<String>,
    /// The private key of --cert, since --key has another meaning here.
    // It has the id of the global --key, so clap leaves that flag out and passes this value up.
    #[arg(long, value_name = "FILE", help_heading = "TLS and identity")]
    pub tls_key: Option<std::path::PathBuf>,
    /// The money has moved. REFERENCE is the provider's id of the payment or of its charge.
    #[arg(long, group = "word", value_name = "REFERENCE")]
    pub charged: Option<String>,
    /// No money has moved, and none will.
    #[arg(long, group = "word")]
    pub not_charged: bool,
    /// The amount that moved in minor units (1250 for 12.50), if it is not the attempt's.
    #[arg(
        long,
        value_name = "MINOR",
        requires = "charged",
        requires = "currency"
    )]
    pub amount: Option<i64>,
    /// The currency of --amount.
    #[arg(long, value_name = "CODE", requires = "amount")]
    pub currency: Option<String>,
    /// Record the reference even if it has paid another invoice, or is another payment than the
    /// attempt's own.
    #[arg(long, requires = "charged")]
    pub other_reference: bool,
    /// Where the outcome can be seen.
    #[arg(long, value_name = "TEXT")]
    pub evidence: String,
}
