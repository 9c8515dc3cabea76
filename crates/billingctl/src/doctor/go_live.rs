//! The checks that `doctor --go-live` adds: what must hold before the first run with real money.

use std::collections::{BTreeMap, BTreeSet};

use billing_proto::v1::{self, ReportGroup};
use billing_types::Money;

use super::Check;
use crate::{output::InvoiceFacts, text::money};

/// The groups whose sum stays the same while a run charges.
const PAID_OR_DUE: [ReportGroup; 4] = [
    ReportGroup::Collected,
    ReportGroup::Open,
    ReportGroup::Declined,
    ReportGroup::InDoubt,
];

/// The groups of [`PAID_OR_DUE`] that billingd has not collected.
const DUE: [ReportGroup; 3] = [
    ReportGroup::Open,
    ReportGroup::Declined,
    ReportGroup::InDoubt,
];

/// Fails unless billingctl reaches the nodes over TLS.
pub fn security(has_tls: bool) -> Check {
    if has_tls {
        Check::ok("security", "TLS and roles are on")
    } else {
        Check::fail(
            "security",
            "the nodes speak plain text",
            "install bundles: billingctl cluster setup --help",
        )
    }
}

/// Warns if the client addresses of two members have the same host.
pub fn machines(members: &[&v1::Member]) -> Check {
    let mut hosts = members
        .iter()
        .map(|member| &member.client_address)
        .filter_map(|address| Some(address.rsplit_once(':')?.0));
    let mut seen = BTreeSet::new();
    match hosts.find(|host| !seen.insert(*host)) {
        None => Check::ok("machines", "no two nodes share a host"),
        Some(host) => Check::warn(
            "machines",
            format!("several nodes run on {host}, so they fail together"),
            "give each node a machine of its own",
        ),
    }
}

/// Fails if the ledger has test attempts and no live one, or counts a test payment.
pub fn test_money(ledger: &v1::GetLedgerResponse, report: &v1::GetReportResponse) -> Check {
    let is_in_test = !sums(report, &[ReportGroup::CollectedInTest]).is_empty();
    let name = "rehearsal";
    let id = &ledger.ledger_id;
    if ledger.has_test_attempts && !ledger.live {
        let next = "on each machine: sudo billingd-go-live";
        Check::fail(name, format!("ledger {id} is a rehearsal"), next)
    } else if is_in_test {
        let next = "stop every worker with a test key, and see the check mode";
        Check::fail(name, format!("ledger {id} counts test payments"), next)
    } else {
        Check::ok(name, format!("ledger {id} counts no test payment"))
    }
}

/// Returns a passed check if billingd has collected real money for this invoice, and otherwise
/// `None`.
pub fn trial_of(invoice: &InvoiceFacts) -> Option<Check> {
    let payment = invoice.receipts().find(|entry| entry.own && !entry.test)?;
    let amount = invoice.amount_text(payment.amount.cast_signed());
    let reference = &payment.id;
    let said = format!(
        "{} was charged {amount} as {reference}",
        invoice.invoice_id()
    );
    Some(Check::ok("trial", said))
}

/// The failed check for a ledger in which no invoice passes [`trial_of`].
pub fn no_trial() -> Check {
    Check::fail(
        "trial",
        "no invoice was charged with real money yet",
        "charge one with your application or through the HTTP API, or with: sudo billingd-run charge-one ID",
    )
}

/// Checks that paid plus due in the ledger equals `books`, the operator's own totals. Fails if they
/// differ, or if `books` is empty.
pub fn total(report: &v1::GetReportResponse, books: &[Money]) -> Check {
    let ledger = sums(report, &PAID_OR_DUE);
    let mut books: Vec<_> = books
        .iter()
        .map(|sum| (sum.currency.to_string(), sum.minor))
        .collect();
    books.sort();
    let said = format!("paid plus due is {} in the ledger", listed(&ledger));
    if books.is_empty() {
        let next = "add up these invoices in your own books, the paid ones too, and pass --total for each currency";
        Check::fail("total", said, next)
    } else if books == ledger {
        Check::ok("total", format!("{said} and in your books"))
    } else {
        let said = format!("{said}, and {} in your books", listed(&books));
        // A total that equals only the due invoices must not pass. The ledger shows the same sums
        // if a paid invoice was submitted again under another id.
        let next = if books == sums(report, &DUE) {
            let paid = listed(&sums(report, &[ReportGroup::Collected]));
            format!(
                "the difference is the {paid} that is paid already. Add it, if you left it out. If you counted it, a paid invoice may be due again under another id: billingctl invoice list -o csv"
            )
        } else {
            "count the paid invoices too, subtract credit notes and refunds, then look for a missing invoice or a wrong unit: billingctl invoice list -o csv".to_owned()
        };
        Check::fail("total", said, next)
    }
}

/// The sum of these groups for each currency that has one, in order of currency.
fn sums(report: &v1::GetReportResponse, groups: &[ReportGroup]) -> Vec<(String, u128)> {
    let mut sums = BTreeMap::<String, u128>::new();
    for currency in &report.currencies {
        for total in &currency.totals {
            if groups.contains(&total.group()) && total.amount_minor > 0 {
                let sum = sums.entry(currency.currency.clone()).or_default();
                *sum += u128::from(total.amount_minor.unsigned_abs());
            }
        }
    }
    sums.into_iter().collect()
}

fn listed(sums: &[(String, u128)]) -> String {
    let amounts: Vec<_> = sums
        .iter()
        .map(|(code, minor)| money(*minor, code))
        .collect();
    if amounts.is_empty() {
        "0".to_owned()
    } else {
        amounts.join(" + ")
    }
}
