//! Finds the void rows that a row may replace, just before its charge. An accounting program
//! corrects a paid invoice of 80 by voiding it and issuing a *copy*, whose charge would take 160.
//!
//! A search lists the customer's invoices in the ledger, and reads the rows of those with recent
//! money. For most customers that is one page and a few rows.
//!
//! A `billing.toml` without the query `state` shows only that a row is no longer owed, and a paid
//! row looks like a void one. The search then finds both. [`VoidRow::sign`] and [`lookalike`] pick
//! among them. A row that `state` calls paid may have a sign too, and a deleted row always has one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use billing_client::{Failure, Rejection, v1};
use billing_env::MonoTime;
use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_source::{Row, RowState};
use billing_types::{Bill, Money};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::Source;
use super::ledger::{StatedInvoice, is_payment};
use super::plan::RowQuestion;
use super::released::was_held_as_copy;

/// A payment is recent if it came at most this long before the copy fell due. So it stays recent
/// while the copy waits.
const RECENT_MS: u64 = 90 * 24 * 60 * 60 * 1_000;
/// The most rows that one search reads. It takes those with the newest payments.
const ROWS_MAX: usize = 200;
/// A customer with more invoices is *large*: the charges of that customer share a search.
const UNSHARED_INVOICES_MAX: usize = 100;
/// The most invoices that one search lists, in order of id.
const INVOICES_MAX: usize = 10_000;
const PAGE_INVOICES_MAX: usize = 1_000;
/// How long a shared search holds.
const SHARED_FOR: Duration = Duration::from_secs(60);
/// With more large customers, the worker forgets their searches.
const SHARED_MAX: usize = 64;

/// A void row whose invoice has money, or may still get some.
#[derive(Clone)]
pub struct VoidRow {
    pub id: String,
    bill: Option<Bill>,
    /// See [`money_time`].
    money_at_ms: u64,
    /// The row's status says that it is void.
    pub is_voided: bool,
    /// Its invoice has an open attempt, a lease, or another customer's payment in question.
    pub is_running: bool,
    /// The outcome can take days, as that of a debit or an operator's answer does.
    pub is_waiting: bool,
    /// What shows that the application may have voided the row, although no status says so.
    pub sign: Option<String>,
    /// A payment or transfer that an operator has struck. The ledger no longer counts it, but the
    /// customer may have paid it.
    struck_payment: Option<String>,
    /// The money that the row has counted as paid, and that the ledger has no entry for.
    other_money: Option<Money>,
    /// A worker has booked a payment that the query `payments` no longer lists.
    is_booking_gone: bool,
}

impl VoidRow {
    /// Returns the question that holds a copy back for money that the ledger cannot move: a struck
    /// payment, or the row's other money.
    pub fn question_about_money(&self) -> Option<RowQuestion> {
        let id = self.id.clone();
        match (self.struck_payment.clone(), self.other_money) {
            (Some(payment), _) => Some(RowQuestion::MayReplaceStruck(id, payment)),
            (None, Some(money)) => Some(RowQuestion::MayReplaceOtherMoney(id, money)),
            (None, None) => None,
        }
    }
}

/// The last search of each large customer.
#[derive(Default)]
pub struct VoidRowFinder(Mutex<BTreeMap<String, SharedSearch>>);

type SharedSearch = Arc<tokio::sync::Mutex<Option<Search>>>;

struct Search {
    began: MonoTime,
    /// It has left out the rows whose payments are older.
    since_ms: u64,
    /// The ids of the listed invoices.
    listed: BTreeSet<String>,
    void_rows: Vec<VoidRow>,
}

impl VoidRowFinder {
    /// Returns the void rows of this invoice's customer about which no operator has decided, the
    /// newest payment first. If `billing.toml` cannot tell void rows, these are all closed rows.
    pub async fn find(&self, source: &Source, copy: &InvoiceFacts) -> Result<Vec<VoidRow>> {
        let since_ms = recent_since_ms(source, copy).await?;
        let customer = copy.customer_id();
        let known = self.0.lock().get(customer).cloned();
        let shared = match known {
            Some(shared) => shared,
            None => {
                let invoices = list(source, customer, UNSHARED_INVOICES_MAX + 1).await?;
                if invoices.len() <= UNSHARED_INVOICES_MAX {
                    return void_rows_among(source, &invoices, copy, since_ms).await;
                }
                self.share(customer)
            }
        };
        let mut last = shared.lock().await;
        let began = source.client.env().clock.monotonic();
        // A copy that is newer than the search may be newer than its void row, too.
        let holds = |search: &&Search| {
            let is_listed = search.listed.contains(copy.invoice_id());
            began.since(search.began) < SHARED_FOR
                && search.since_ms <= since_ms
                && (is_listed || search.listed.len() == INVOICES_MAX)
        };
        if let Some(search) = last.as_ref().filter(holds) {
            let recent = search
                .void_rows
                .iter()
                .filter(|row| row.money_at_ms >= since_ms);
            return Ok(recent.cloned().collect());
        }
        let invoices = list(source, customer, INVOICES_MAX).await?;
        let void_rows = void_rows_among(source, &invoices, copy, since_ms).await?;
        let listed = invoices.iter().map(|facts| facts.invoice_id().to_owned());
        *last = Some(Search {
            began,
            since_ms,
            listed: listed.collect(),
            void_rows: void_rows.clone(),
        });
        Ok(void_rows)
    }

    fn share(&self, customer: &str) -> SharedSearch {
        let mut searches = self.0.lock();
        if searches.len() >= SHARED_MAX {
            searches.clear();
        }
        searches.entry(customer.to_owned()).or_default().clone()
    }
}

/// Returns the question about a closed row that `copy` may replace, although no status calls it
/// void. A row whose payment is still running raises none yet.
pub async fn question_about(
    source: &Source,
    closed: &[VoidRow],
    copy: &StatedInvoice,
) -> Result<Option<RowQuestion>> {
    for row in closed.iter().filter(|row| !row.is_running) {
        if let Some(sign) = &row.sign {
            let question = RowQuestion::MayBeVoid(row.id.clone(), sign.clone());
            return Ok(Some(row.question_about_money().unwrap_or(question)));
        }
    }
    let Some(id) = lookalike(source, closed, copy).await? else {
        return Ok(None);
    };
    let row = closed.iter().find(|row| row.id == id);
    let about_strike = row.and_then(VoidRow::question_about_money);
    Ok(Some(about_strike.unwrap_or(RowQuestion::LooksLike(id))))
}

/// Returns the id of a closed row that `copy` may replace, although it has no sign of being void.
///
/// Equal rows alone prove nothing: a run with `--limit`, a long scan and a restore all bring a row
/// to the ledger after its twin was paid. So the table must also have dropped the closed row's
/// payment, as an application does when it voids an invoice.
///
/// A query `payments` need not list billingd's own payments. So the row must have been paid before
/// the ledger heard of `copy`. Unless `on_paid` inserts each payment, the row must also have the
/// amount and the stated due date of `copy`.
async fn lookalike(
    source: &Source,
    closed: &[VoidRow],
    copy: &StatedInvoice,
) -> Result<Option<String>> {
    let terms = |bill: &Bill| (bill.amount, bill.currency, bill.due_at);
    let is_twin = |row: &VoidRow| {
        copy.due_s.is_some() && row.bill.as_ref().map(terms) == Some(terms(&copy.bill))
    };
    let lists_bookings = source.database.lists_bookings();
    let ids: Vec<_> = closed
        .iter()
        .filter(|row| !row.is_running && row.is_booking_gone && (lists_bookings || is_twin(row)))
        .map(|row| row.id.as_str())
        .collect();
    if ids.is_empty() {
        return Ok(None);
    }
    let of_copy = history(source, copy.bill.invoice.as_str()).await?;
    let Some(heard) = of_copy.first().map(|record| record.index) else {
        return Ok(None);
    };
    for id in ids {
        let of_row = history(source, id).await?;
        let is_earlier_payment =
            |record: &v1::AuditRecord| is_payment(record) && record.index < heard;
        if of_row.iter().any(is_earlier_payment) {
            return Ok(Some(id.to_owned()));
        }
    }
    Ok(None)
}

/// Returns the invoice's audit records. Empty: the audit log no longer reaches back to it.
async fn history(source: &Source, id: &str) -> Result<Vec<v1::AuditRecord>> {
    match source.client.get_invoice_history(id, false).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(Vec::new()),
        records => Ok(records?),
    }
}

/// Lists at most `count` invoices of the customer, also archived ones.
async fn list(source: &Source, customer: &str, count: usize) -> Result<Vec<InvoiceFacts>> {
    let mut request = v1::ListBalancesRequest::default();
    let list = request.list.get_or_insert_default();
    customer.clone_into(&mut list.customer_id);
    list.page_size = u32::try_from(count.min(PAGE_INVOICES_MAX))?;
    let invoices = pin!(source.client.balances(request).take(count));
    Ok(invoices.map_ok(InvoiceFacts::from).try_collect().await?)
}

/// Reads the rows of this source's other invoices that have recent money or may still get some, and
/// returns the rows among them that are void, or cannot be told from a void one.
async fn void_rows_among(
    source: &Source,
    invoices: &[InvoiceFacts],
    copy: &InvoiceFacts,
    since_ms: u64,
) -> Result<Vec<VoidRow>> {
    let database = &source.database;
    let names = [
        Some(database.source_name()),
        database.config().former_name(),
    ];
    let mut recent: Vec<_> = invoices
        .iter()
        .filter(|facts| facts.id != copy.id)
        .filter(|facts| names.contains(&Some(facts.source_id())) && !facts.is_void_row_decided())
        .filter_map(|facts| Some((money_time(facts, source.gate.is_live())?, facts)))
        .filter(|(at_ms, _)| *at_ms >= since_ms)
        .collect();
    recent.sort_by_key(|(at_ms, _)| Reverse(*at_ms));
    recent.truncate(ROWS_MAX);
    let ids: Vec<_> = recent.iter().map(|(_, facts)| facts.invoice_id()).collect();
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let mut rows = database.rows(&ids).await?;
    let exists = |id: &str| {
        rows.iter()
            .any(|row| row.id == id && row.state != RowState::Missing)
    };
    let mut signs: BTreeMap<_, _> = ids
        .iter()
        .filter(|id| !exists(id))
        .map(|id| ((*id).to_owned(), "it is deleted".to_owned()))
        .collect();
    rows.retain(|row| !row.owed && row.state != RowState::Missing);
    // Any other word of `state` says that the row is void or archived.
    let unexplained: Vec<_> = rows
        .iter()
        .filter(|row| !row.is_voided && !row.has_unclear_status)
        .map(|row| row.id.as_str())
        .collect();
    signs.extend(database.void_signs(&unexplained, copy.invoice_id()).await?);
    // Only a row that may be void is worth the further queries.
    if database.config().tells_void_rows() {
        // A `state` that compares the sums calls an emptied row paid.
        let is_paid = |row: &&mut Row| row.status.as_deref() == Some("paid");
        if database.lists_bookings() && database.config().has_total() {
            database
                .read_books(rows.iter_mut().filter(is_paid).collect())
                .await?;
        }
        rows.retain(|row| row.is_voided || is_emptied(row, copy));
    } else if database.config().lists_payments() {
        database.read_books(rows.iter_mut().collect()).await?;
    }
    let row_of = |facts: &InvoiceFacts| rows.iter().find(|row| row.id == facts.invoice_id());
    recent.retain(|(_, facts)| row_of(facts).is_some() || signs.contains_key(facts.invoice_id()));
    let void_row = |(money_at_ms, facts): (u64, &InvoiceFacts)| VoidRow {
        id: facts.invoice_id().to_owned(),
        bill: facts.bill.clone(),
        money_at_ms,
        is_voided: row_of(facts).is_some_and(|row| row.is_voided),
        is_running: is_running(facts),
        is_waiting: facts.api_status() == v1::InvoiceStatus::Waiting || asks_about_payer(facts),
        sign: signs.get(facts.invoice_id()).cloned(),
        struck_payment: struck_payments(facts, source.gate.is_live())
            .next()
            .map(|payment| payment.id.to_string()),
        other_money: row_of(facts).and_then(|row| other_money(facts, row)),
        is_booking_gone: row_of(facts).is_some_and(|row| row.is_booking_gone),
    };
    Ok(recent.into_iter().map(void_row).collect())
}

/// Whether the row has lost a worker's booking, and the query `total` counts nothing as paid.
fn is_emptied(row: &Row, copy: &InvoiceFacts) -> bool {
    let sums = copy.currency.and_then(|currency| row.sums(currency).ok()?);
    row.is_booking_gone && sums.is_some_and(|sums| sums.paid == 0)
}

/// Returns the other money of a void row. The ledger's sum counts, because an application may empty
/// the row and keep the money.
fn other_money(facts: &InvoiceFacts, row: &Row) -> Option<Money> {
    let currency = facts.currency?;
    let minor = facts.other_money();
    (row.is_voided && minor > 0).then(|| Money::new(minor, currency))
}

/// Returns the Unix time in milliseconds from which a payment is recent for this copy.
/// The ledger's due date may still lie ahead if the row's has changed.
///
/// Every payment is recent for a corrected copy that a worker has held back, because a later due
/// date must not end the hold.
async fn recent_since_ms(source: &Source, copy: &InvoiceFacts) -> Result<u64> {
    if copy.revision > 1 && was_held_as_copy(&source.client, copy.invoice_id()).await? {
        return Ok(0);
    }
    let now_ms = source.client.env().clock.wall_ms();
    let due_ms = copy.bill.as_ref().map_or(0, |bill| bill.due_at.0);
    Ok(due_ms.min(now_ms).saturating_sub(RECENT_MS))
}

/// Returns the Unix time in milliseconds of the invoice's newest payment that still has money, also
/// a struck one. A running payment is newer than any other. `None`: the invoice has neither.
fn money_time(facts: &InvoiceFacts, live: bool) -> Option<u64> {
    let kept = facts
        .receipts()
        .filter(|receipt| facts.kept_minor(receipt) > 0 && !(live && receipt.test));
    let times = kept
        .chain(struck_payments(facts, live))
        .filter_map(|receipt| Some(receipt.at?.0));
    let books = facts.books().filter(|_| facts.other_money() > 0);
    let times = times.chain(books.and_then(|books| Some(books.changed_at?.0)));
    times.chain(is_running(facts).then_some(u64::MAX)).max()
}

/// Returns the customer's payments and transfers that would pay the invoice if an operator had not
/// struck them, here or on the invoice that has shared them. A program's strike does not count: that
/// is how earlier releases record a dispute.
fn struck_payments(facts: &InvoiceFacts, live: bool) -> impl Iterator<Item = &EntryFacts> {
    let shares = facts
        .entries
        .iter()
        .filter(|entry| entry.split_from.is_some() && entry.void_reason == v1::VoidReason::Struck);
    facts
        .journal
        .iter()
        .flat_map(|journal| &journal.undoable)
        .filter(|action| action.kind == v1::ActionKind::Strike)
        .filter(|action| action.warning != Some(v1::UndoWarning::NotByOperator))
        .filter_map(|action| {
            let is_struck = |entry: &&EntryFacts| Some(&entry.id) == action.entry.as_ref();
            facts.entries.iter().find(is_struck)
        })
        .chain(shares)
        .filter(|entry| entry.is_receipt())
        .filter(|payment| !payment.is_of_other_customer() || was_accepted(facts, payment))
        .filter(|payment| payment.currency_code() == facts.currency_code())
        .filter(move |payment| !(live && payment.test))
        .filter(|payment| facts.kept_minor(payment) > 0)
}

/// Whether an operator has answered that this payment counts, and has not undone that answer.
fn was_accepted(facts: &InvoiceFacts, payment: &EntryFacts) -> bool {
    facts
        .journal
        .iter()
        .flat_map(|journal| &journal.undoable)
        .filter(|action| action.kind == v1::ActionKind::Answer)
        .any(|action| action.entry.as_ref() == Some(&payment.id))
}

/// The holder of a lease may have read the row before it was voided.
fn is_running(facts: &InvoiceFacts) -> bool {
    facts.open_attempt.is_some() || facts.is_leased || asks_about_payer(facts)
}

/// Whether another customer's payment waits for an operator, who may still say that it counts.
fn asks_about_payer(facts: &InvoiceFacts) -> bool {
    facts
        .entries
        .iter()
        .any(|entry| entry.doubtful && entry.is_of_other_customer())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_customers_payment_holds_a_copy_back_until_it_is_struck() {
        for (is_asked, time) in [(true, Some(u64::MAX)), (false, None)] {
            let mut entry = v1::Entry {
                struck: true,
                doubtful: is_asked,
                ..Default::default()
            };
            entry.set_void_reason(v1::VoidReason::OtherCustomer);
            let mut message = v1::InvoiceBalance::default();
            message.balance.get_or_insert_default().entries.push(entry);
            assert_eq!(money_time(&message.into(), true), time);
        }
    }
}
