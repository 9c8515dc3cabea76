//! The arguments of `billingctl charge ...`.

use clap::{Args, Subcommand};

use super::shared::{Limit, Read};

const RESOLVE_EXAMPLES: &str = "\
Examples:
  billingctl charge resolve inv-7 --key demo.2.inv-7 --not-charged \\
      --evidence \"dashboard, 12:04 UTC\"
  billingctl charge resolve inv-7 --charged pi_3MtwBw \\
      --evidence \"dashboard, 12:04 UTC\"";

const STRIKE_EXAMPLES: &str = "\
Examples:
  billingctl charge strike inv-7 --reference \"bank transfer 4711\" \\
      --evidence \"belongs to inv-8\"
  billingctl charge strike inv-7 --reference pi_3MtwBw \\
      --evidence \"a test payment\"";

const FORGET_EXAMPLES: &str = "\
Example:
  billingctl charge forget-object inv-7 --object pi_3MtwBw \\
      --evidence \"404, account was closed\"";

#[derive(Debug, Subcommand)]
pub enum Charge {
    /// List the charges whose outcome is not known yet: CHARGING, IN_DOUBT, WAITING and REVIEW.
    ///
    /// The flags select some of these statuses. For each invoice in REVIEW the column NEXT shows
    /// the command that ends it.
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
    /// First search the provider's records for exactly the key that `charge list` shows.
    ///
    /// --not-charged is refused while a worker holds the lease, and as long as a request under the
    /// key may still succeed. A search before that time proves nothing: search again, then repeat
    /// the command.
    ///
    /// --charged also confirms a payment that is recorded for an invoice in REVIEW: what was paid
    /// counts as what was owed, and the invoice is PAID. A reference is refused if it has paid
    /// another invoice, or if it is another payment (pi_...) than the attempt's own.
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
