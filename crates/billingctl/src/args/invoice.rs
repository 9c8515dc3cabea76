//! The arguments of `billingctl invoice ...`.

use std::{path::PathBuf, time::Duration};

use billing_explain::facts::ActionId;
use billing_explain::typed::TimeArg;
use billing_proto::v1::{InvoiceStatus, PersonReason, RefundPurpose};
use billing_types::Money;
use clap::builder::{NonEmptyStringValueParser, TypedValueParser};

use clap::{Args, Subcommand, ValueEnum};

use super::movements::{self, Movements};
use super::selection::{FILTERS, Filter, PaymentFilter, Selection, person_reason};
use super::shared::{Limit, Read, Reason, Zone, customer, span};
use super::sheet::PaymentSheet;

const RETRY_USAGE: &str = "\
billingctl invoice retry [OPTIONS] <INVOICE_ID>...
       billingctl invoice retry [OPTIONS] --status <STATUS> [--customer <ID>]
       billingctl invoice retry [OPTIONS] --customer <ID>";

const PAID_USAGE: &str = "\
billingctl invoice paid [OPTIONS] <INVOICE_ID> --reference <TEXT> [--amount <AMOUNT>]
       billingctl invoice paid [OPTIONS] --file <FILE>
       billingctl invoice paid [OPTIONS] <FILTERS> --reference <TEXT>";

const CANCEL_USAGE: &str =
    "billingctl invoice cancel [OPTIONS] --reason <TEXT> <INVOICE_ID | --file <FILE> | FILTERS>";

const REQUEUE_USAGE: &str =
    "billingctl invoice requeue [OPTIONS] --reason <TEXT> <INVOICE_ID | --file <FILE> | FILTERS>";

const LIST_EXAMPLES: &str = "\
Examples:
  billingctl invoice list --needs-person                 # what waits for you
  billingctl invoice list --unpaid --since 2026-12-01    # who has not paid
  billingctl invoice list --payment-since today --time-zone local \\
      -o csv > paid.csv

A row has all payments of its invoice. For the money of a month, use
`billingctl invoice movements`.";

const FIND_EXAMPLES: &str = "\
Examples:
  billingctl invoice find pi_3MtwBw
  billingctl invoice find acme 2026-17
  billingctl invoice find 249.00 EUR";

const RETRY_EXAMPLES: &str = "\
Examples:
  billingctl invoice retry inv-7 inv-8
  billingctl invoice retry --customer cus-42         # after a new card
  billingctl invoice retry --status PENDING --yes    # the provider works again";

const PAID_EXAMPLES: &str = "\
Examples:
  billingctl invoice paid inv-7 --reference \"bank transfer 4711\"
  billingctl invoice paid inv-8 --reference \"bank transfer 4712\" \\
      --amount 40.00 --date yesterday
  billingctl invoice paid --file transfers.csv --time-zone Europe/Berlin
  billingctl invoice paid --file bank.csv --columns amount=Credit,date=Booked \\
      --time-zone local --dry-run
  billingctl invoice paid --file - --time-zone UTC --yes < transfers.csv
  billingctl invoice paid --customer cus-42 --reference \"bank transfer 4713\" \\
      --dry-run

The file, whose last three columns may be left out:
  invoice_id,reference,amount,currency,date
  inv-7,bank transfer 4711,40.00,EUR,2026-12-01";

const CREDIT_EXAMPLES: &str = "\
Example:
  billingctl invoice credit inv-7 --amount 10.00 --reference CN-2026-31";

const SPLIT_EXAMPLES: &str = "\
Examples:
  billingctl invoice split inv-7 --payment pi_3MtwBw --to inv-8 --amount 50.00
  billingctl invoice split inv-7 --payment pi_3MtwBw --to inv-9 --amount 0";

const REFUNDED_EXAMPLES: &str = "\
Example:
  billingctl invoice refunded inv-7 --amount 40.00 \\
      --reference \"bank transfer 815\"";

const RETURNED_EXAMPLES: &str = "\
Example:
  billingctl invoice returned inv-7 --amount 49.00 --reference dp_1 \\
      --date 2026-12-01";

const UNDO_EXAMPLES: &str = "\
Examples:
  billingctl invoice undo inv-7    # what can be undone
  billingctl invoice undo inv-7 --action 3-1796083200000 --reason typo";

const CORRECT_EXAMPLES: &str = "\
Example:
  billingctl invoice correct inv-7 --reference \"bank transfer 4711\" \\
      --amount 593.81";

const ANSWER_EXAMPLES: &str = "\
Examples:
  billingctl invoice answer inv-7 --same-payment ch_3MtwBw pi_3MtwBw
  billingctl invoice answer inv-7 --total 80.00 --other-money 30.00";

const CANCEL_EXAMPLES: &str = "\
Examples:
  billingctl invoice cancel inv-7 --reason \"wrong amount\"
  billingctl invoice cancel inv-7 --reason \"wrong amount\" --wait 2m
  billingctl invoice cancel --customer cus-42 --reason \"has left\" --dry-run
  billingctl invoice cancel --file wrong.csv --reason \"billed twice\"";

#[derive(Debug, Subcommand)]
pub enum Invoice {
    /// Submit invoices from a CSV file or an .xlsx workbook.
    ///
    /// The columns are invoice_id,customer_id,amount_minor,currency,due_at,priority (the last two
    /// are optional). due_at is RFC 3339 (2026-12-01T09:00:00Z) or a date (2026-12-01, midnight in
    /// --time-zone); empty means now. amount_minor is in the currency's minor unit (cents).
    ///
    /// Exports of spreadsheets and accounting programs work too. billingctl finds the separator and
    /// the header, skips titles, totals and paid invoices, and proposes flags for other headings.
    /// Check the totals with --dry-run first.
    ///
    /// Broken lines are reported with their numbers and left out, and the exit code is then 1. A
    /// broken line keeps its whole invoice out, and so do lines of one invoice that disagree.
    /// Submitting the same file again is safe: invoices that are submitted already are counted as
    /// unchanged.
    ///
    /// Before the first charge attempt, a new line corrects the submitted invoice. A cancelled
    /// invoice stays cancelled. After an attempt or an entry, a correction needs
    /// --correct-attempted. A file never changes the customer, or an invoice of a table or of the
    /// worker's HTTP API. With that flag it corrects an invoice that its application charges itself.
    Submit(Submit),
    /// Generate invoices for tests, as CSV on stdout. The same seed gives the same invoices.
    Generate(Generate),
    /// Show an invoice.
    Get {
        /// The invoice's id.
        invoice_id: String,
        #[command(flatten)]
        read: Read,
    },
    /// Find invoices by an id, a payment, an attempt, a customer, an amount or a date.
    ///
    /// This takes what the web UI's search takes. It first looks for the whole text as the id of an
    /// invoice, a payment, a transfer or a refund, or as the reference or key of an attempt. It then
    /// looks for each word in the invoices' ids and the customers' names.
    ///
    /// If that finds nothing, it reads all invoices, and looks for parts of a payment's id, and for
    /// whole amounts and dates as `invoice list` shows them.
    #[command(after_help = FIND_EXAMPLES)]
    Find(Find),
    /// List invoices, sorted by id.
    #[command(after_help = LIST_EXAMPLES)]
    List(List),
    /// List the money that has come and gone in a month, with totals per currency.
    ///
    /// Each payment, transfer, refund and lost dispute is a row, sorted by invoice id. A strike, an
    /// undo or a corrected amount adds a reversal on the day when it was made, so a closed month
    /// changes only by late facts. A date that a person has typed stays that day in every time
    /// zone. Money in test mode has totals of its own.
    ///
    /// Without a period, this lists all movements. With CSV, the totals go to stderr. Money that
    /// only your database has is no movement: a note on stderr says how much of it billingd knows.
    #[command(after_help = movements::EXAMPLES)]
    Movements(Movements),
    /// Tell in plain sentences what happened to an invoice, and what happens next.
    Explain {
        /// The invoice's id.
        invoice_id: String,
        #[command(flatten)]
        read: Read,
    },
    /// Show the audit records of an invoice, oldest first.
    History {
        /// The invoice's id.
        invoice_id: String,
        #[command(flatten)]
        read: Read,
    },
    /// Let workers or its application charge an invoice now, instead of at its next attempt.
    ///
    /// Ends the wait of a PENDING, IN_DOUBT or WAITING invoice, and requeues a FAILED one. An
    /// invoice that is not due yet, or is deferred, still waits for that day.
    ///
    /// With --status, --customer or both instead of ids, this retries all FAILED invoices and all
    /// PENDING ones that wait for their next attempt. billingctl shows how many there are and asks
    /// first; without a terminal, --yes is needed. It skips FAILED invoices with a struck or
    /// disputed payment, since money went back to the customer. To charge one anyway, pass its id.
    /// It also skips deferred invoices.
    #[command(after_help = RETRY_EXAMPLES, override_usage = RETRY_USAGE)]
    Retry(Retry),
    /// Hold an invoice: do not charge it before a day, as when the customer will transfer the money.
    ///
    /// The debt stays open. An attempt that is open already goes on, and the customer can still pay.
    /// Only that day or --lift ends the wait; a retry or a new card does not.
    #[command(after_help = "Examples:\n  \
        billingctl invoice defer inv-7 --until 2027-01-15 --note \"will transfer\"\n  \
        billingctl invoice defer inv-7 --lift")]
    Defer(Defer),
    /// Record a payment that was not made through billingd, such as a bank transfer.
    ///
    /// For the invoice of a table, book the transfer in your application instead.
    ///
    /// Without --amount it pays all that is open, and the invoice is PAID. After a part payment
    /// workers charge only the rest. If the customer has paid too much, the invoice is in REVIEW
    /// with the sum to refund. The same reference again changes nothing. A reference that has paid
    /// another invoice is refused, since that is usually a typing error. So is one that was struck
    /// or undone: only `invoice correct` and `invoice undo` bring it back.
    ///
    /// A transfer with the amount and day of another one on the invoice needs --second-transfer,
    /// because two people may have named the same money differently. Without --date, it may be of
    /// any day.
    ///
    /// If a charge attempt is open, the payment is recorded and the exit code is 3: a worker
    /// cancels that charge at the provider, and its money may have moved already. An application's
    /// own charge cannot be cancelled: record its payment with `charge resolve`.
    ///
    /// With --file, billingctl shows how many payments there are and asks first; without a
    /// terminal, --yes is needed. Broken and refused lines are reported with their numbers, the
    /// others are recorded, and the exit code is then 1. Running the same file again is safe. Its
    /// dates need --time-zone, unless each has an offset.
    #[command(after_help = PAID_EXAMPLES, override_usage = PAID_USAGE)]
    Paid(Paid),
    /// Record a credit note. Workers charge only what is still open.
    ///
    /// The same reference again changes nothing. A credit note above the open amount needs
    /// --even-if-paid. One for the invoice of a table is refused: lower the amount in the table. An
    /// open charge attempt is cancelled first, as for `invoice paid`.
    #[command(after_help = CREDIT_EXAMPLES)]
    Credit(Credit),
    /// Give a part of a payment to another invoice.
    ///
    /// One payment may be meant for several invoices. Those that it could cover wait in REVIEW
    /// until you have said how much is for each. The other invoice gets a transfer with the
    /// payment's reference. This moves no money, and is safe to repeat.
    ///
    /// Another amount for the same invoice replaces the earlier one. If that makes money due,
    /// nothing is charged for an hour.
    #[command(after_help = SPLIT_EXAMPLES)]
    Split(Split),
    /// Record a refund that billingd cannot read at the provider, such as one by bank transfer.
    ///
    /// This moves no money, and never makes the invoice chargeable. Refunding all that was paid too
    /// much ends the REVIEW. The same reference again changes nothing. Refunds at Stripe need no
    /// command: webhooks and `billing-worker reconcile --fix --since 30d` record them.
    ///
    /// For a refund at your application's provider, give the provider's id of the refund as
    /// --reference. Its later news then counts as a repeat.
    #[command(after_help = REFUNDED_EXAMPLES)]
    Refunded(Refunded),
    /// Record that a bank has taken back an application's own payment, as in a chargeback.
    ///
    /// Give the provider's id of the return as --reference. This moves no money. The amount is owed
    /// again, so a PAID invoice becomes FAILED until you retry it. The same reference again changes
    /// nothing.
    #[command(after_help = RETURNED_EXAMPLES)]
    Returned(Returned),
    /// Take back an operator's action on an invoice's money.
    ///
    /// Without --action this only lists what can be undone: a transfer, credit note, refund, split,
    /// strike, correction, cancellation, or the answer to a REVIEW. What the provider has reported
    /// cannot be undone.
    ///
    /// The invoice then has the balance, the status and the schedule that it would have had without
    /// the action. If that makes money due, nothing is charged for an hour. This moves no money,
    /// and is safe to repeat.
    ///
    /// billingctl asks first if money was charged or refunded after the action, or if a worker or
    /// an earlier version has made the strike. Without a terminal, --yes is needed then.
    #[command(after_help = UNDO_EXAMPLES)]
    Undo(Undo),
    /// Correct the amount or the date of a transfer, credit note or refund that a person has typed.
    ///
    /// The entry keeps its reference. If the correction makes money due, nothing is charged for an
    /// hour. This moves no money, and is safe to repeat. To correct a split, repeat `invoice split`
    /// with the right amount.
    ///
    /// billingctl asks first if the entry was struck or undone, if it has had these values before,
    /// or if a credit note would then exceed the open amount. Without a terminal, --yes is needed
    /// then.
    #[command(
        group = clap::ArgGroup::new("value").required(true).multiple(true),
        after_help = CORRECT_EXAMPLES
    )]
    Correct(Correct),
    /// Answer a question about a payment's id, a return, a refund, an upgrade's sums, or a row.
    ///
    /// Also gives up an open sum, and ends the questions about a restore and about a job's calls
    /// with other metadata.
    /// `invoice explain` shows each question. `invoice undo` takes the answer to a REVIEW back,
    /// except that --reversed and --stands correct each other.
    ///
    /// --total and --other-money state the sums of any invoice from a table, also unasked. They
    /// stand until the row gives other sums, and can be undone. If they make more due, nothing is
    /// charged for an hour. Only an operator may state a total above the highest amount that the row
    /// or the ledger has shown, or make more due than the row asks for.
    #[command(
        group = clap::ArgGroup::new("word").required(true),
        after_help = ANSWER_EXAMPLES
    )]
    Answer(Box<Answer>),
    /// Cancel an invoice. It is not charged unless it is requeued. A part payment is kept.
    ///
    /// If a charge attempt is open, a worker first cancels the payment at the provider. Until then
    /// the invoice is CHARGING or IN_DOUBT and the exit code is 3, since the money may have moved
    /// already. In the end the invoice is CANCELLED (0), or in REVIEW with the sum to refund (1).
    /// Repeating the command is safe, and shows the current status. An application's own charge
    /// cannot be cancelled, so the cancellation waits for its outcome.
    ///
    /// After a decline the invoice is CANCELLED at once. The customer can complete the declined
    /// payment until a worker has cancelled it too, and --wait waits for that.
    #[command(after_help = CANCEL_EXAMPLES, override_usage = CANCEL_USAGE)]
    Cancel(Cancel),
    /// Return a FAILED, CANCELLED or REVIEW invoice with an open amount to PENDING.
    ///
    /// A filter without --status selects only FAILED invoices. An invoice with a struck or
    /// disputed payment is requeued only by its id, since money went back to the customer.
    ///
    /// If an invoice's row has risen once, requeuing it by its id accepts that amount. A bulk
    /// change refuses such an invoice: use `invoice answer --amount`.
    ///
    /// If a PAID or CANCELLED invoice that its application charges has an open sum, requeuing it by
    /// its id makes that sum due. Without --amount, what the cancellation has given up is due too.
    #[command(override_usage = REQUEUE_USAGE)]
    Requeue {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        reason: Reason,
        /// For a PAID or CANCELLED invoice that its application charges: make only this amount
        /// due, and give up the rest.
        #[arg(long, value_name = "AMOUNT", requires = "invoice_id", conflicts_with_all = ["file", "filter"])]
        amount: Option<String>,
    },
}

#[derive(Debug, Args)]
pub struct Submit {
    /// The CSV or .xlsx file. `-` reads stdin.
    pub file: PathBuf,
    /// Only check the file, and report broken lines and totals. If a cluster answers, also look for
    /// ids that a spreadsheet has changed.
    #[arg(long)]
    pub dry_run: bool,
    /// An invoice that is owed by itself, although its id looks like what a spreadsheet makes of
    /// another's, as 2026.1 does beside 2026.10. May be repeated.
    #[arg(long, value_name = "ID")]
    pub separate_invoice: Vec<String>,
    /// Also correct unpaid invoices that have a charge attempt or an entry. The amount is the
    /// whole debt: billingd deducts the recorded payments and credit notes from it. An invoice that
    /// your application charges itself can also get another customer, until it has money.
    #[arg(long)]
    pub correct_attempted: bool,
    /// What your books say that the file's invoices owe, now or later, such as '412.50 EUR'.
    /// Repeat it for each currency. On a difference nothing is submitted, and the exit code is 1.
    #[arg(long, value_name = "SUM", value_parser = crate::expected::sum)]
    pub expect_total: Vec<Money>,
    #[command(flatten)]
    pub sheet: super::InvoiceSheet,
}

#[derive(Debug, Args)]
pub struct Find {
    /// What to search for. An invoice must have every word.
    #[arg(value_name = "TEXT", required = true, value_parser = NonEmptyStringValueParser::new())]
    pub words: Vec<String>,
    #[command(flatten)]
    pub limit: Limit,
}

#[derive(Debug, Args)]
pub struct List {
    /// Only invoices that need a person: for any reason, or for this one.
    #[arg(long, value_name = "REASON", value_parser = person_reason(), ignore_case = true, help_heading = FILTERS)]
    pub needs_person: Option<Option<PersonReason>>,
    #[command(flatten)]
    pub filter: Filter,
    #[command(flatten)]
    pub payment: PaymentFilter,
    #[command(flatten)]
    pub zone: Zone,
    /// Do not read the audit log, which is faster. That leaves paid_at empty, and the dates of
    /// payments that an early version of billingd recorded.
    #[arg(long, conflicts_with_all = ["paid_since", "paid_before", "payment_since", "payment_before"])]
    pub no_payment_dates: bool,
    #[command(flatten)]
    pub limit: Limit,
    #[command(flatten)]
    pub read: Read,
}

#[derive(Debug, Args)]
pub struct Generate {
    /// How many invoices to generate.
    #[arg(value_name = "N")]
    pub count: u64,
    /// The same seed gives the same invoices, for any count.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// The beginning of the invoice ids.
    #[arg(long, value_name = "TEXT", default_value = "inv-")]
    pub prefix: String,
    /// How many customers the invoices belong to.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub customers: u64,
    /// The currency (ISO 4217).
    #[arg(long, value_name = "CODE", default_value = "EUR")]
    pub currency: String,
    /// The due date of all invoices: 2026-12-01, RFC 3339, today, or 30d for 30 days ago. Default:
    /// due when submitted.
    #[arg(long, value_name = "TIME")]
    pub due: Option<String>,
    #[command(flatten)]
    pub zone: Zone,
    /// Submit the invoices instead of printing them.
    #[arg(long)]
    pub submit: bool,
}

#[derive(Debug, Args)]
pub struct Retry {
    /// The invoices' ids.
    #[arg(value_name = "INVOICE_ID", required_unless_present_any = ["status", "customer"], conflicts_with_all = ["status", "customer"])]
    pub invoice_ids: Vec<String>,
    /// Instead of ids: all invoices with this status.
    #[arg(long, value_enum, ignore_case = true)]
    pub status: Option<RetryStatus>,
    /// Instead of ids: all invoices of this customer.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new().map(customer))]
    pub customer: Option<String>,
    /// The reason, for the audit log.
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Charge the customer's present default payment method, and no longer the one that the
    /// application named.
    #[arg(long)]
    pub default_method: bool,
    /// Do not ask before retrying many invoices. Needed without a terminal.
    #[arg(long, short)]
    pub yes: bool,
}

/// The statuses that `invoice retry` accepts, with their numbers in [`InvoiceStatus`].
#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum RetryStatus {
    /// Workers do not try these invoices again.
    Failed,
    /// These invoices wait for their next attempt.
    Pending,
}

#[derive(Debug, Args)]
pub struct Paid {
    #[command(flatten)]
    pub selection: Selection,
    /// The payment's reference, such as "bank transfer 4711".
    #[arg(
        long,
        value_name = "TEXT",
        required_unless_present = "file",
        conflicts_with = "file"
    )]
    pub reference: Option<String>,
    /// Record a reference that has paid another invoice: one transfer for several invoices.
    #[arg(long)]
    pub other_reference: bool,
    /// Record the transfer although the invoice has another one with this amount and day.
    #[arg(long, conflicts_with_all = ["file", "filter"])]
    pub second_transfer: bool,
    /// The amount that was paid, in the invoice's currency and with its decimal places: 40.00 or
    /// 40,00. Default: all that is open.
    #[arg(long, value_name = "AMOUNT", conflicts_with_all = ["file", "filter"])]
    pub amount: Option<String>,
    /// When the money arrived: 2026-12-01, RFC 3339, or yesterday. Default: now.
    #[arg(long, value_name = "TIME", conflicts_with_all = ["file", "filter"])]
    pub date: Option<TimeArg>,
    /// If the id is not known yet, let the payment wait for its invoice. --amount then names the
    /// currency too: "40.00 EUR".
    #[arg(long, conflicts_with_all = ["file", "filter", "dry_run"])]
    pub even_if_unknown: bool,
    #[command(flatten)]
    pub sheet: PaymentSheet,
}

#[derive(Debug, Args)]
pub struct Credit {
    #[command(flatten)]
    pub entry: Entry,
    /// If the id is not known yet, let the credit note wait for its invoice. --amount then names
    /// the currency too: "10.00 EUR".
    #[arg(long)]
    pub even_if_unknown: bool,
    /// The credit note may exceed the open amount, but not the debt. The invoice is then in REVIEW
    /// with the sum to refund.
    #[arg(long)]
    pub even_if_paid: bool,
}

#[derive(Debug, Args)]
pub struct Split {
    /// The invoice that has the payment.
    pub invoice_id: String,
    /// The payment or transfer, as `invoice get` shows it.
    #[arg(long, value_name = "REFERENCE")]
    pub payment: String,
    /// The invoice that gets the part.
    #[arg(long, value_name = "INVOICE_ID")]
    pub to: String,
    /// The part, with its decimal places: 50.00 or 50,00. With 0 the other invoice gets nothing,
    /// and continues as before.
    #[arg(long, value_name = "AMOUNT")]
    pub amount: String,
    /// If the id of --to is not known yet, let the part wait for an invoice of the same customer.
    #[arg(long)]
    pub even_if_unknown: bool,
    #[command(flatten)]
    pub preview: Preview,
}

// The flags of a command that shows a preview of its change.
#[derive(Debug, Args)]
pub struct Preview {
    /// Only show what would change.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask if the change needs a confirmation. Needed then without a terminal.
    #[arg(long, short)]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub struct Undo {
    /// The invoice's id.
    pub invoice_id: String,
    /// The action to undo, as the list shows it.
    #[arg(long, value_name = "ACTION", required_if_eq("yes", "true"))]
    pub action: Option<ActionId>,
    /// The reason, for the audit log.
    #[arg(long, value_name = "TEXT", requires = "action")]
    pub reason: Option<String>,
    #[command(flatten)]
    pub preview: Preview,
}

#[derive(Debug, Args)]
pub struct Correct {
    /// The invoice's id.
    pub invoice_id: String,
    /// The entry's reference, as `invoice get` shows it.
    #[arg(long, value_name = "REFERENCE")]
    pub reference: String,
    /// The right amount, with its decimal places: 40.00 or 40,00.
    #[arg(long, value_name = "AMOUNT", group = "value")]
    pub amount: Option<String>,
    /// The right date: 2026-12-01, RFC 3339, or yesterday.
    #[arg(long, value_name = "TIME", group = "value")]
    pub date: Option<TimeArg>,
    #[command(flatten)]
    pub zone: Zone,
    /// The reason, for the audit log.
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    #[command(flatten)]
    pub preview: Preview,
}

#[derive(Debug, Args)]
pub struct Answer {
    /// The invoice's id.
    pub invoice_id: String,
    /// Both ids name one payment of an application. It counts once, with the returns and refunds
    /// of both.
    #[arg(long, value_names = ["ENTRY", "OTHER"], num_args = 2, allow_hyphen_values = true, action = clap::ArgAction::Set, group = "word")]
    pub same_payment: Vec<String>,
    /// This entry belongs to the application's invoice, repeats no other one, and is not reversed.
    #[arg(long, value_name = "ENTRY", group = "word")]
    pub stands: Option<String>,
    /// This return or refund is reversed: the dispute is won, or the refund has failed.
    #[arg(long, value_name = "ENTRY", group = "word")]
    pub reversed: Option<String>,
    /// With --reversed: when the money came back: 2026-12-01, RFC 3339, or yesterday. Default: now.
    #[arg(long, value_name = "TIME", requires = "reversed")]
    pub date: Option<TimeArg>,
    #[command(flatten)]
    pub zone: Zone,
    /// You have dealt with the news under this id, which billingd could not record or assign.
    #[arg(long, value_name = "ID", group = "word")]
    pub news_checked: Option<String>,
    /// This refund was a gift. The customer never owes that money again.
    #[arg(long, value_name = "REFUND", group = "word")]
    pub gift: Option<String>,
    /// Only this much of a refund of an application's invoice was a gift: re_1 5.00.
    #[arg(long, value_names = ["REFUND", "AMOUNT"], num_args = 2, allow_hyphen_values = true, action = clap::ArgAction::Set, group = "word")]
    pub part_gift: Vec<String>,
    /// This refund has returned an overpayment. If that overpayment is gone, the money is due.
    #[arg(long, value_name = "REFUND", group = "word")]
    pub overpayment: Option<String>,
    /// Accept the invoice's sums after an upgrade. This starts no charge.
    #[arg(long, group = "word")]
    pub new_sums: bool,
    /// You have compared the calls with other metadata or another customer with your books. This moves no money.
    #[arg(long, group = "word")]
    pub repeats_checked: bool,
    /// The customer has got the money of a failed refund, or is not to get it. This moves no money.
    #[arg(long, group = "word")]
    pub refund_checked: bool,
    /// You have searched the provider, and recorded each missed payment. Also ends an alert that names this invoice.
    #[arg(long, group = "word")]
    pub look_up_checked: bool,
    /// The money that went back after the cancellation is given up too.
    #[arg(long, group = "word")]
    pub return_checked: bool,
    /// Give up the open sum of a PAID or CANCELLED invoice that its application charges. Name it as
    /// `invoice explain` shows it: 5.00.
    #[arg(long, value_name = "AMOUNT", group = "word")]
    pub give_up: Option<String>,
    /// Keep this much of a payment of an application's invoice, although it is too much: pay_1 5.00.
    #[arg(long, value_names = ["ENTRY", "AMOUNT"], num_args = 2, allow_hyphen_values = true, action = clap::ArgAction::Set, group = "word")]
    pub keep: Vec<String>,
    /// The row's higher amount is owed, as after a late fee. Name its whole open amount: 85.00.
    #[arg(long, value_name = "AMOUNT", group = "word")]
    pub amount: Option<String>,
    /// After a restore, your books show that this amount is still owed. billingd then collects it.
    #[arg(long, value_name = "AMOUNT", group = "word")]
    pub still_owed: Option<String>,
    /// The row is void, and its money pays this invoice. Any rest is then to be refunded.
    #[arg(long, value_name = "INVOICE", group = "word")]
    pub move_to: Option<String>,
    /// The row is void, and all of its money is to be refunded. This sends no money.
    #[arg(long, group = "word")]
    pub refund: bool,
    /// The void row is only archived. Its invoice stays paid, and other rows are charged in full.
    #[arg(long, group = "word")]
    pub archived: bool,
    /// What the customer must pay for this row in all, after credit notes: 80.00. It may be 0.
    #[arg(long, value_name = "AMOUNT", group = "word", requires = "other_money")]
    pub total: Option<String>,
    /// With --total: the money that you have got and kept for this row, and for which `invoice get`
    /// shows no entry. It may be 0.
    #[arg(
        long,
        value_name = "AMOUNT",
        requires = "total",
        conflicts_with_all = [
            "refund_checked", "look_up_checked", "return_checked", "give_up", "keep", "part_gift",
            "gift", "overpayment", "new_sums", "repeats_checked", "amount", "still_owed", "move_to",
            "refund", "archived", "same_payment", "stands", "reversed", "news_checked",
        ]
    )]
    pub other_money: Option<String>,
}

// A credit note, a refund or a return.
#[derive(Debug, Args)]
pub struct Entry {
    /// The invoice's id.
    pub invoice_id: String,
    /// The amount, in the invoice's currency and with its decimal places: 10.00 or 10,00.
    #[arg(long, value_name = "AMOUNT")]
    pub amount: String,
    /// Its number or name in your books.
    #[arg(long, value_name = "TEXT")]
    pub reference: String,
    /// Its date: 2026-12-01, RFC 3339, or yesterday. Default: now.
    #[arg(long, value_name = "TIME")]
    pub date: Option<TimeArg>,
    #[command(flatten)]
    pub zone: Zone,
}

#[derive(Debug, Args)]
pub struct Refunded {
    #[command(flatten)]
    pub entry: Entry,
    /// The payment that was refunded, as `invoice get` shows it. Needed if there are several.
    #[arg(long, value_name = "REFERENCE")]
    pub payment: Option<String>,
    /// What the refund of an application's invoice was for. Without it, billingd may have to ask.
    #[arg(long, value_enum)]
    pub purpose: Option<Purpose>,
    /// The payment was made at Stripe, but the money went back another way.
    #[arg(long)]
    pub outside_stripe: bool,
    /// Record an id that another invoice has: one refund for several invoices.
    #[arg(long)]
    pub other_reference: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Purpose {
    /// You give all of it up.
    Goodwill,
    /// It returns money that is too much, or will be once the invoice is lowered.
    Overpayment,
}

impl From<Purpose> for RefundPurpose {
    fn from(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Goodwill => Self::Goodwill,
            Purpose::Overpayment => Self::Overpayment,
        }
    }
}

#[derive(Debug, Args)]
pub struct Returned {
    #[command(flatten)]
    pub entry: Entry,
    /// The payment that was taken back, as `invoice get` shows it. Needed if there are several.
    #[arg(long, value_name = "REFERENCE")]
    pub payment: Option<String>,
    /// Record an id that another invoice has: one return for several invoices.
    #[arg(long)]
    pub other_reference: bool,
}

#[derive(Debug, Args)]
pub struct Cancel {
    #[command(flatten)]
    pub selection: Selection,
    #[command(flatten)]
    pub reason: Reason,
    /// How long to wait until a worker has cancelled an open payment at the provider.
    #[arg(long, value_name = "SPAN", value_parser = span, default_value = "0s")]
    pub wait: Duration,
    /// Cancel the id even if it is not known yet. It stays CANCELLED when its invoice arrives.
    #[arg(long, conflicts_with_all = ["file", "filter", "dry_run"])]
    pub even_if_unknown: bool,
}

impl From<RetryStatus> for InvoiceStatus {
    fn from(status: RetryStatus) -> Self {
        match status {
            RetryStatus::Failed => Self::Failed,
            RetryStatus::Pending => Self::Pending,
        }
    }
}

#[derive(Debug, Args)]
pub struct Defer {
    /// The invoice's id.
    pub invoice_id: String,
    /// The first day on which it may be charged, at most a year ahead: 2027-01-15.
    #[arg(
        long,
        value_name = "DAY",
        required_unless_present = "lift",
        requires = "note"
    )]
    pub until: Option<String>,
    /// Why it waits, for your colleagues and the audit log.
    #[arg(long, value_name = "TEXT", requires = "until")]
    pub note: Option<String>,
    /// End the wait now.
    #[arg(long, conflicts_with_all = ["until", "note"])]
    pub lift: bool,
    #[command(flatten)]
    pub zone: Zone,
}
