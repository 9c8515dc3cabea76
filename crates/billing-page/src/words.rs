//! The names of statuses, groups, sums and entries. Every view takes them from here, so each has
//! one name on all pages.

use billing_explain::balance::{entry_date, kind_name};
use billing_explain::facts::EntryFacts;
use billing_explain::prose::without_method;
use billing_explain::text::clean;
use billing_proto::v1::{EntryKind, InvoiceStatus, ReportGroup};
use jiff::tz::TimeZone;
use tonic::Status;

/// `IN_DOUBT`, for URLs and the style sheet.
pub fn status_key(status: InvoiceStatus) -> &'static str {
    status.as_str_name().trim_start_matches("INVOICE_STATUS_")
}

/// Returns the status for people, such as `Paid`. It is `billingctl`'s name in other letters, except
/// for `IN_DOUBT`.
pub fn status_name(status: InvoiceStatus) -> String {
    if status == InvoiceStatus::InDoubt {
        return "Unknown outcome".to_owned();
    }
    capitalized(&status_key(status).to_lowercase().replace('_', " "))
}

/// Returns the heading of a sum on the overview, and of the list of its invoices.
pub fn group_name(group: ReportGroup) -> &'static str {
    match group {
        ReportGroup::Collected => "Collected",
        ReportGroup::CollectedInTest => "Test payments",
        // "Open" is all that is due, which is this group and the next two.
        ReportGroup::Open => "Not charged yet",
        // A chargeback or a voided payment also makes an invoice FAILED, without any decline.
        ReportGroup::Declined => "Failed or retrying",
        ReportGroup::InDoubt => "Unknown outcome or review",
        ReportGroup::ToRefund => "To refund",
        ReportGroup::Gap => "Lost in a restore",
        ReportGroup::Awaiting => "Unapplied payments",
        _ => "Invoices",
    }
}

/// Returns the name of a sum in an invoice's balance, given its label in `billingctl`.
pub fn sum_name(label: &str) -> String {
    match label {
        "disputed" => "Returned".to_owned(),
        "other money" => "Paid by other money".to_owned(),
        "gap" => group_name(ReportGroup::Gap).to_owned(),
        label => capitalized(label),
    }
}

/// Returns the kind of an entry. The ledger records a dispute only once the bank has taken the
/// money, so it is a return: a chargeback, or a returned debit.
pub fn entry_name(kind: EntryKind) -> String {
    match kind {
        EntryKind::Dispute => "Return".to_owned(),
        kind => capitalized(kind_name(kind)),
    }
}

/// Returns the day of an entry as `2026-12-01`: the typed one, or else that of its time in `zone`.
/// Empty: the entry has no date.
pub fn entry_day(entry: &EntryFacts, zone: &TimeZone) -> String {
    let date = entry_date(entry, zone);
    date.split(' ').next().unwrap_or_default().to_owned()
}

/// Puts the first letter in upper case, and escapes control characters.
pub fn capitalized(text: &str) -> String {
    let text = clean(text);
    let mut chars = text.chars();
    chars
        .next()
        .into_iter()
        .flat_map(char::to_uppercase)
        .chain(chars)
        .collect()
}

/// Capitalizes a message, and ends it with one full stop.
pub fn sentence(message: &str) -> String {
    capitalized(message.trim_end_matches('.')) + "."
}

/// Says why a call to the cluster has failed.
pub fn status_sentence(status: &Status) -> String {
    sentence(&without_method(status.message()))
}
