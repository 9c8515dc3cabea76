//! The arguments of `billingctl charge run`.

use std::{ffi::OsString, time::Duration};

use billing_types::Currency;
use clap::{Args, builder::NonEmptyStringValueParser};

use super::shared::timeout;

const EXAMPLES: &str = "\
Outcomes of the script:
  charged [PAYMENT_ID] [amount_minor=N]          N: what was taken, if other
  pending PAYMENT_ID [expected_in=SPAN]          the provider decides later
  payment_failed PAYMENT_ID [CODE] [retry=WAIT]  it has failed for good
  declined [CODE] [retry=WAIT]                   a refusal without a payment
  not_sent                                       no request has left the script
  no_answer                                      the request is over: a time-out, a 5xx
  unknown                                        any other error
WAIT is a SPAN, or never. charged and pending also take currency=CODE.

Answers of the look-up: charged, pending, payment_failed (or failed), and
  returned PAYMENT_ID RETURN_ID amount_minor=N   the bank has taken N back
  refunded PAYMENT_ID REFUND_ID amount_minor=N   you have given N back
  reversed PAYMENT_ID ID                         only in a list: either is undone
  no_payment                                     the provider shows none
A list has one line for each of the invoice's payments. Each line adds
  reference=[TEXT] [at_unix_ms=N] [customer_id=ID]

Example:
  billingctl charge run inv-8 --total 49.00 --currency EUR \\
      --customer cus_42 --provider acme -- ./charge.sh";

/// Charge an invoice once with your own script, at any payment provider.
///
/// Any number of machines may run this for the same invoice. It states the invoice if that is
/// new, and runs the script only with the cluster's permission.
///
/// The script finds BILLING_INVOICE, BILLING_CUSTOMER, BILLING_AMOUNT_MINOR, BILLING_CURRENCY
/// and BILLING_KEY in its environment. It sends one request for that amount,
/// with retries off, and before the Unix time BILLING_SEND_BY. Then it writes one of the outcomes
/// below to the file that BILLING_OUTCOME names. Anything else is unknown, whatever its exit code.
/// The invoice is then not charged again until --look-up, `charge resolve` or a webhook has said
/// what happened. A look-up that finds no payment then asks a person, unless the script has
/// written `no_answer`.
///
/// If the script is killed or leaves a process running, only `charged` and `pending` count.
/// billingctl stops such processes, and stops the script when --send-window and --in-flight are
/// over.
///
/// Exits with 0 only if the invoice is paid, now or earlier. 1: declined, or no permission.
/// 2: nothing was sent. 3: the outcome is unknown or not recorded, or the payment needs a
/// person. 4: a payment is pending. With another --output than table, the script's stdout goes to
/// stderr. In JSON, state.call_again_in_ms says when to run this again, and state.needs_person
/// whether the invoice is listed for a person.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Run {
    /// The invoice's id. One debt must always have the same id.
    pub invoice_id: String,
    /// The whole invoice, with its decimal places: 49.00 or 49,00. Another total than the recorded
    /// one is refused, unless --invoice-version is higher. An invoice of 0 is paid at once.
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
    /// In place of --amount: the total, less the transfers and credit notes that your own code has
    /// booked. It may be 0 or less. The script charges what is due, if that is no more.
    #[arg(long, value_name = "AMOUNT", conflicts_with = "amount")]
    #[arg(allow_hyphen_values = true)]
    pub at_most: Option<String>,
    /// A number that you raise with each change of the invoice. A higher one corrects the total, and
    /// also the customer and the currency while no money is recorded. A lower one gets no permission.
    #[arg(long, value_name = "N")]
    pub invoice_version: Option<u64>,
    /// Your name for the payment provider, such as mollie. Once a fifth of the recent outcomes
    /// there are unknown, runs get no permission until probes get answers.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub provider: Option<String>,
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
    ///
    /// --look-up needs this flag, because a provider's search can lag by many hours.
    #[arg(long, value_name = "SPAN", value_parser = timeout)]
    pub in_flight: Option<Duration>,
    /// Only if the script sends the key or the reference as an idempotency key: how long the
    /// provider promises to honour it. The next run then continues an attempt whose outcome is
    /// unknown.
    #[arg(long, value_name = "SPAN", value_parser = timeout)]
    pub keys_honoured: Option<Duration>,
    /// Set BILLING_REFERENCE, which has 20 letters and digits, in place of BILLING_KEY. The script
    /// gives it to the provider.
    ///
    /// Only a run with the same setting continues the attempt or looks it up.
    #[arg(long)]
    pub sends_reference: bool,
    /// A command for `sh -c` that asks the provider for the invoice's payments. It runs before each
    /// attempt, while one is pending or unknown, and to check a new payment.
    ///
    /// It gets BILLING_INVOICE, BILLING_CUSTOMER, BILLING_CURRENCY, BILLING_KEY or BILLING_REFERENCE,
    /// BILLING_ATTEMPT_OPEN (1 or 0), and a pending payment's BILLING_PAYMENT_ID. It writes one of
    /// the answers below or a list to BILLING_OUTCOME, and exits with 0 within --send-window.
    /// After anything else, nothing is charged.
    #[arg(long, value_name = "COMMAND", requires = "in_flight")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub look_up: Option<String>,
    /// The script that charges, with its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

fn currency(code: &str) -> Result<Currency, String> {
    Currency::new(code).map_err(|error| error.to_string())
}
