//! Arguments that select invoices, for a list or for a change of many.

use std::path::PathBuf;

use billing_explain::collection::reason_of_key;
use billing_explain::typed::TimeArg;
use billing_proto::v1::{InvoiceStatus, PersonReason};
use clap::Args;
use clap::builder::{
    NonEmptyStringValueParser, PossibleValuesParser, StringValueParser, TypedValueParser,
};

use super::shared::{Zone, customer};

pub const FILTERS: &str = "Filters";

// An invoice must match every flag that is given.
#[derive(Debug, Args)]
#[group(id = "filter")]
pub struct Filter {
    /// Only invoices with one of these statuses, separated by commas.
    #[arg(long, value_parser = status(), ignore_case = true, value_delimiter = ',', help_heading = FILTERS)]
    pub status: Vec<InvoiceStatus>,
    /// Only invoices that are neither PAID nor CANCELLED.
    #[arg(long, conflicts_with = "status", help_heading = FILTERS)]
    pub unpaid: bool,
    /// Only invoices of this customer, by id or name.
    #[arg(long, value_name = "ID", value_parser = StringValueParser::new().map(customer), help_heading = FILTERS)]
    pub customer: Option<String>,
    /// Only invoices whose last decline has this code, such as expired_card.
    #[arg(long, value_name = "CODE", value_parser = NonEmptyStringValueParser::new(), help_heading = FILTERS)]
    pub declined: Option<String>,
    /// Only invoices due at or after this time: 2026-12-01, 2026-12, 2026-12-01T09:00, RFC 3339,
    /// today, yesterday, last-month, now, or 30d for 30 days ago. A day or a month means its start.
    #[arg(long, visible_alias = "since", value_name = "TIME", help_heading = FILTERS)]
    pub due_since: Option<TimeArg>,
    /// Only invoices due before this time.
    #[arg(long, value_name = "TIME", help_heading = FILTERS)]
    pub due_before: Option<TimeArg>,
}

#[derive(Debug, Args)]
pub struct PaymentFilter {
    /// Only invoices that became PAID at or after this time.
    #[arg(long, value_name = "TIME", conflicts_with = "unpaid", help_heading = FILTERS)]
    pub paid_since: Option<TimeArg>,
    /// Only invoices that became PAID before this time.
    #[arg(long, value_name = "TIME", conflicts_with = "unpaid", help_heading = FILTERS)]
    pub paid_before: Option<TimeArg>,
    /// Only invoices whose newest payment was made at or after this time, by the provider's or the
    /// bank's date. billingd may have learned of it later. For the money of a period, use `invoice
    /// movements`.
    #[arg(long, value_name = "TIME", help_heading = FILTERS)]
    pub payment_since: Option<TimeArg>,
    /// Only invoices whose newest payment was made before this time.
    #[arg(long, value_name = "TIME", help_heading = FILTERS)]
    pub payment_before: Option<TimeArg>,
    /// Only ids whose payments or credit notes wait for their invoice.
    #[arg(long, help_heading = FILTERS)]
    pub awaiting: bool,
    /// Only invoices with a gap: a restore has lost a transfer, a credit note or a rise of the debt.
    #[arg(long, conflicts_with = "awaiting", help_heading = FILTERS)]
    pub gaps: bool,
}

// The invoices that a command changes: one id, a file, or a filter.
#[derive(Debug, Args)]
pub struct Selection {
    /// The invoice's id.
    #[arg(required_unless_present_any = ["file", "filter"], conflicts_with_all = ["file", "filter", "expect"])]
    pub invoice_id: Option<String>,
    /// Instead of an id: a CSV or .xlsx file with the column invoice_id. `-` reads stdin.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["filter", "expect"])]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub sheet: super::Sheet,
    /// Show what would happen to each invoice, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before changing the invoices of a file or a customer. Needed without a terminal.
    #[arg(long, short)]
    pub yes: bool,
    /// Go on, without asking, only if the filter changes exactly so many invoices. A filter without
    /// --customer needs this. --dry-run shows the number.
    #[arg(long, value_name = "N")]
    pub expect: Option<u64>,
    #[command(flatten)]
    pub filter: Filter,
    // Not a part of `Filter`: by itself, it would count as a filter that selects every invoice.
    #[command(flatten)]
    pub zone: Zone,
}

impl Selection {
    /// Returns the id if the command is to change one invoice. None for a file, a filter, or any
    /// dry run.
    pub fn single(&self) -> Option<String> {
        self.invoice_id.clone().filter(|_| !self.dry_run)
    }
}

/// Reads a reason by its name, such as `no_method`.
pub fn person_reason() -> impl TypedValueParser<Value = PersonReason> {
    let names = billing_types::PersonReason::ALL.map(billing_types::PersonReason::as_str);
    PossibleValuesParser::new(names)
        .try_map(|name| reason_of_key(&name.to_ascii_lowercase()).ok_or("there is no such reason"))
}

/// Reads a status by its name, such as `IN_DOUBT`.
fn status() -> impl TypedValueParser<Value = InvoiceStatus> {
    let names = billing_types::InvoiceStatus::ALL.map(billing_types::InvoiceStatus::as_str);
    PossibleValuesParser::new(names).try_map(|name| {
        let name = format!("INVOICE_STATUS_{}", name.to_ascii_uppercase());
        InvoiceStatus::from_str_name(&name).ok_or("the API has no such status")
    })
}
