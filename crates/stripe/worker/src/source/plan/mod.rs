//! Decides the next step for an invoice and its row in the user's database. Pure: reads no clock
//! and does no I/O. `tests.rs` is the table of its cases.
//!
//! These words have a fixed meaning here:
//!
//! - A row is *open* if it asks for money. Otherwise it is *closed*: paid, void, gone or hidden.
//!   A *hidden* row is missing from `owed`, although its state is open or failed.
//! - A *report* tells the ledger what the row shows. The first one submits the invoice.
//! - *Our* payments are the payments that this ledger has started. All others are from *outside*.
//! - A row *lists* an entry if the table names its id, or a worker has booked it there.
//! - A row *counts* an entry if its amount has that entry subtracted already.
//! - To *book* is to write a payment, or its return, into the database.
//! - A row's *fence* is the fencing token of its last result. A worker writes the first fence just
//!   before the charge, so a fence shows that billingd has worked on this very row.
//! - A *question* is a problem with a row that only an operator can decide.
//! - The ledger *awaits* a debt if the id has entries or a running payment, but no stated debt.
//! - A *reading* is a report with the row's total, or one that asks for it: see `books.rs`.
//! - A *return* is a payment's dispute, or its strike.

mod books;
mod closed;
mod open;
mod question;
mod rise;
#[cfg(test)]
mod tests;

use billing_client::v1::{self, EntryKind};
use billing_explain::facts::EntryFacts;
use billing_gate::ModeConflict;
use billing_source::{Debt, Row, RowState};
use billing_types::limits::ENTRIES_MAX;
use billing_types::{
    AmountMinor, Awaited, Currency, CustomerId, InvoiceStatus, Money, Owner, Reference,
};
use jiff::Timestamp;

pub use self::question::{
    ListedBy, RowQuestion, VOID_ROW_ADVICE, lowered_row_advice, paid_void_row_advice,
};
use super::ledger::{InLedger, StatedInvoice, unix_second};

/// What [`plan`] must know about the source and about its caller.
#[derive(Clone, Copy, Default)]
pub struct PlanSetup<'a> {
    /// The source's name in the ledger.
    pub name: &'a str,
    /// The name under which the source has submitted invoices before, from `billing.toml`.
    pub former_name: Option<&'a str>,
    /// The ledger has registered the former name for this very database and query. The caller reads
    /// that only for an invoice of the former name.
    pub has_former_rows: bool,
    /// The ledger knows no other source. The caller reads that only for a closed row whose debt the
    /// ledger awaits.
    pub is_only_source: bool,
    /// `billing.toml` has the query `payments`.
    pub lists_payments: bool,
    /// `billing.toml` has the query `total`.
    pub has_total: bool,
    /// The rows for which [`follows_readings`] holds were read with their sums and bookings. False:
    /// the plan neither reports nor charges such a row.
    pub compares_books: bool,
    /// A worker marks a row as failed after its last attempt.
    pub marks_failures: bool,
    /// The total rise of a row that needs no operator, from `billing.toml`.
    pub accepted_rises: &'a [(Currency, AmountMinor)],
    /// The worker charges real money.
    pub live: bool,
    /// `--trust-row-ids`: the application never gives one id to two debts.
    pub trust_row_ids: bool,
    /// False: the plan skips the steps that change the ledger.
    pub may_change_ledger: bool,
    /// The database has had the invoice's present result before, or may have had it. If the row
    /// lacks that result now, the database may have been restored.
    pub was_written: bool,
}

impl PlanSetup<'_> {
    /// Returns the total rise that `billing.toml` accepts in this currency, in minor units.
    fn accepted_rise(&self, currency: Currency) -> u64 {
        let accepted = self.accepted_rises.iter().find(|(own, _)| *own == currency);
        accepted.map_or(0, |(_, amount)| amount.get())
    }
}

/// Whether the invoice follows the readings of its row, and no longer its remainder. An invoice that
/// was settled before the file had the query `total` stays as it is until its money changes.
pub fn follows_readings(setup: &PlanSetup, invoice: &StatedInvoice) -> bool {
    invoice.facts.books().is_some_and(|books| {
        books.reading.is_some() || books.needs_total || (setup.has_total && !invoice.is_settled())
    })
}

/// What an invoice and its row need next.
#[derive(Debug, PartialEq)]
pub enum RowStep {
    /// There is nothing to do, or nothing that the caller may do.
    Nothing,
    /// The invoice is not of this source, and the database must not get its result.
    NotOurs,
    /// The row allows a charge of this amount, in minor units.
    Charge(u64),
    /// The debt is still owed, but the row does not ask for it now.
    Wait,
    /// Tell the ledger what the row shows.
    Report(v1::Row),
    /// Cancel the invoice until its row is open and due again.
    Cancel,
    /// Undo that cancellation, because the row is open and due again.
    Requeue,
    /// Write the invoice's result to the database, because the row lacks it.
    Book,
    /// Change nothing, and tell an operator.
    Ask(RowQuestion),
}

impl RowStep {
    pub fn changes_ledger(&self) -> bool {
        matches!(
            self,
            RowStep::Report(_) | RowStep::Cancel | RowStep::Requeue
        )
    }
}

/// Returns the next step for a row and for what the ledger has under its id. A step that changes
/// the ledger may lead to another, so the caller reads both sides again and repeats the call.
/// Without `may_change_ledger`, it never returns such a step.
pub fn plan(setup: &PlanSetup, ledger: &InLedger, row: &Row) -> RowStep {
    let step = match ledger {
        InLedger::Nothing => plan_new(setup, row),
        InLedger::Awaiting(awaited, entries) if row.owed && row.state != RowState::Paid => {
            plan_awaited(setup, awaited, entries, row)
        }
        InLedger::Awaiting(awaited, entries) => report_as_charged(setup, awaited, entries, row)
            .map_or(RowStep::Nothing, RowStep::Report),
        InLedger::Stated(invoice) => InvoiceAndRow {
            setup,
            invoice,
            row,
        }
        .plan(),
    };
    if step.changes_ledger() && !setup.may_change_ledger {
        return RowStep::Nothing;
    }
    step
}

/// Returns the step for a row that the ledger does not know. The worker submits an open row, unless
/// it is unusable or shows a payment or failure of which this ledger has no record.
fn plan_new(setup: &PlanSetup, row: &Row) -> RowStep {
    match (&row.debt, &row.hold) {
        _ if has_booked_payment(row) && (row.reopened || !row.owed) => {
            RowStep::Ask(RowQuestion::LedgerLacksPayment)
        }
        _ if !row.owed || row.state == RowState::Paid => RowStep::Nothing,
        (Err(why), _) | (_, Some(why)) => RowStep::Ask(RowQuestion::Unusable(why.clone())),
        _ if row.state == RowState::Failed => RowStep::Ask(RowQuestion::FailedElsewhere),
        (Ok(debt), None) => books::first_report(setup, row, debt, &[]).unwrap_or_else(RowStep::Ask),
    }
}

/// Returns the step for an open row whose id has entries that wait for their debt. The row states
/// that debt only if each of our payments is known to be for this row.
///
/// For example, we charged 80, and the row has no trace of that. It may be another database's row
/// with that id, or the customer's next 80 in a restored database. So an operator decides.
///
/// No proof is needed with `--trust-row-ids`, or if the ledger awaits a statement by an
/// application: it then answers a row's statement with a REVIEW by itself.
fn plan_awaited(
    setup: &PlanSetup,
    awaited: &Awaited,
    entries: &[EntryFacts],
    row: &Row,
) -> RowStep {
    let needs_proof = awaited.owner != Some(Owner::Api) && !setup.trust_row_ids;
    let unproved = entries
        .iter()
        .find(|entry| entry.own && !was_charged_for(setup, row, entry));
    match (unproved.filter(|_| needs_proof), usable_debt(row)) {
        (Some(payment), _) => RowStep::Ask(RowQuestion::PaymentLost(payment.id.to_string())),
        (None, Ok(debt)) => {
            books::first_report(setup, row, debt, entries).unwrap_or_else(RowStep::Ask)
        }
        (None, Err(question)) => RowStep::Ask(question),
    }
}

/// Returns a report that states the awaited debt of a closed row: the row as it was just before our
/// first payment, which took all that was open then.
///
/// `None`: the row does not prove the debt, so an operator must state it. For example, if the row
/// lists our 50 and another 30, those 30 may be a deposit or an overpayment.
fn report_as_charged(
    setup: &PlanSetup,
    awaited: &Awaited,
    entries: &[EntryFacts],
    row: &Row,
) -> Option<v1::Row> {
    let first = entries
        .iter()
        .filter(|entry| entry.own && was_charged_for(setup, row, entry))
        .min_by_key(|entry| unix_second(entry))?;
    let is_our_payment = |id: &String| {
        entries
            .iter()
            .any(|entry| entry.own && entry.id.as_str() == id)
    };
    // Two sellers may share the table of results, and neither's `owed` returns a closed row. So a
    // result that does not name its source may be the other seller's.
    let is_ours = row.written_by.is_some() || row.debt.is_ok() || setup.is_only_source;
    let debt = match &row.debt {
        _ if !is_ours || !row.counted.iter().all(is_our_payment) => return None,
        Ok(total) if !row.is_remainder => total.clone(),
        // The constructors refuse a value of a newer node that this version could not submit.
        _ => Debt {
            customer: CustomerId::new(awaited.customer.as_ref()?.as_str()).ok()?,
            amount: AmountMinor::new(first.amount).ok()?,
            currency: Currency::new(first.currency?.as_str()).ok()?,
        },
    };
    let mut report = open_row_report(row, &debt, &[]);
    report.counted_payment_ids.clear();
    if is_listed(row, first) {
        books::add_reading_of_paid_row(&mut report, setup, row, &debt);
    }
    Some(report)
}

/// Whether our payment was for this row: the row has a fence or lists the payment, and no other
/// source has written its result. Two sellers may share the table of results.
fn was_charged_for(setup: &PlanSetup, row: &Row, payment: &EntryFacts) -> bool {
    (row.fence.is_some() || has_id(&row.counted, &payment.id))
        && row.written_by.iter().all(|source| source == setup.name)
}

/// Returns the report that the row is open with this debt. The report counts all that the row
/// lists, and those of `entries` that are disputes which a worker has booked.
pub fn open_row_report(row: &Row, debt: &Debt, entries: &[EntryFacts]) -> v1::Row {
    let mut invoice = v1::Invoice {
        invoice_id: row.id.clone(),
        customer_id: debt.customer.to_string(),
        amount_minor: debt.minor(),
        currency: debt.currency.to_string(),
        ..Default::default()
    };
    if let Some(seconds) = row.due_s {
        invoice.due_at.get_or_insert_default().seconds = seconds;
    }
    let mut report = v1::Row::new(invoice);
    report.remainder = row.is_remainder;
    report.counted_payment_ids = counted_ids(row, entries, |entry| is_listed(row, entry));
    report
}

/// Returns the ids that a report counts: the chosen entries, and then the ids in the row's list
/// that the ledger does not know. The ledger may record those payments later.
fn counted_ids(
    row: &Row,
    entries: &[EntryFacts],
    is_chosen: impl Fn(&EntryFacts) -> bool,
) -> Vec<String> {
    let chosen = entries
        .iter()
        .filter(|entry| is_chosen(entry))
        .map(|entry| entry.id.to_string());
    let unknown = row
        .counted
        .iter()
        .filter(|id| Reference::new(id).is_ok())
        .filter(|id| entries.iter().all(|entry| entry.id.as_str() != *id))
        .cloned();
    chosen.chain(unknown).take(ENTRIES_MAX).collect()
}

/// Whether one of the ids from the database is this id of the ledger.
fn has_id(ids: &[String], wanted: &Reference) -> bool {
    ids.iter().any(|id| id == wanted.as_str())
}

/// Whether the row lists this entry, or the entry is a dispute that a worker has booked.
fn is_listed(row: &Row, entry: &EntryFacts) -> bool {
    let is_undone = row.returns.get(entry.id.as_str()) == Some(&true);
    has_id(&row.counted, &entry.id) || (is_undone && entry.kind == EntryKind::Dispute)
}

/// Returns the row's debt, or why the ledger must not hear of it: its values are invalid, or the
/// database holds the row back.
fn usable_debt(row: &Row) -> Result<&Debt, RowQuestion> {
    // The database also holds back a row that has not taken its payment. The ledger must still hear
    // of such a row, which has a fence but was not recognised as the ledger's invoice.
    let is_held = row.is_recognised || row.fence.is_none();
    match (&row.debt, row.hold.as_ref().filter(|_| is_held)) {
        (Err(why), _) | (_, Some(why)) => Err(RowQuestion::Unusable(why.clone())),
        (Ok(debt), None) => Ok(debt),
    }
}

/// Whether a worker has marked the row as paid, with the id of a payment.
pub fn has_booked_payment(row: &Row) -> bool {
    row.state == RowState::Paid && row.fence.is_some() && row.reference.is_some()
}

/// A stated invoice and the row with its id.
#[derive(Clone, Copy)]
struct InvoiceAndRow<'a> {
    setup: &'a PlanSetup<'a>,
    invoice: &'a StatedInvoice,
    row: &'a Row,
}

impl InvoiceAndRow<'_> {
    /// Returns the step. First decides whether the two are the same debt, and then follows the
    /// rules for an open row or for a closed one.
    fn plan(self) -> RowStep {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        // A row that still says paid is open if its payment has gone back.
        let is_open = (row.owed && !row.has_nothing_left())
            || (row.debt.is_ok() && invoice.is_returned_in(row));
        let is_due_from_file = facts.owner == Some(Owner::Operator) && facts.sums().due > 0;
        if !self.is_ours(is_open) {
            return RowStep::Ask(match facts.owner {
                Some(Owner::Source) if is_open => {
                    RowQuestion::OtherSource(invoice.source_name().to_owned())
                }
                _ if is_open => RowQuestion::OtherOwner,
                _ if is_due_from_file && row.debt.is_err() && !row.has_no_trace() => {
                    RowQuestion::MayBeSubmitted(invoice.debt.clone())
                }
                _ => return RowStep::NotOurs,
            });
        }
        let books = facts.books().filter(|_| follows_readings(setup, invoice));
        let step = match (self.doubt_about_outcome(), books) {
            (Some(question), _) => RowStep::Ask(question),
            (None, _) if self.may_still_be_owed() => RowStep::Ask(RowQuestion::MayStillBeOwed),
            (None, Some(books)) => self.plan_books(books).unwrap_or_else(RowStep::Ask),
            (None, None) if is_open => self.plan_open().unwrap_or_else(RowStep::Ask),
            (None, None) => self.plan_closed(),
        };
        if step == RowStep::Nothing && row.is_voided && invoice.is_paid_without_answer() {
            return RowStep::Ask(RowQuestion::VoidWithPayment(invoice.debt.clone()));
        }
        // The source adopts a file's invoice unchanged if its open row raises a question. Otherwise
        // a worker without the table would charge the file's 80 while an operator decides.
        if is_open && is_due_from_file && matches!(step, RowStep::Ask(_)) && setup.may_change_ledger
        {
            return RowStep::Report(self.report(invoice.row_open, |entry| is_listed(row, entry)));
        }
        step
    }

    /// Whether the invoice has money due, and its row has left `owed` without being called paid or
    /// void. For example, a card is declined, and the application sets the status `overdue`.
    fn may_still_be_owed(self) -> bool {
        let InvoiceAndRow { invoice, row, .. } = self;
        let facts = &invoice.facts;
        // An application may archive a row that billingd has paid, and must still get its loss.
        let is_unclear = row.has_unclear_status && (row.is_voided || row.state == RowState::Other);
        match facts.status {
            _ if facts.sums().due == 0 => false,
            Some(InvoiceStatus::Paid | InvoiceStatus::Cancelled) => false,
            Some(InvoiceStatus::Pending | InvoiceStatus::Processing) => {
                is_unclear || row.is_hidden()
            }
            // The customer could still complete the payment of a row that is marked as deleted.
            Some(InvoiceStatus::Failed) if row.is_hidden() && row.state != RowState::Failed => {
                facts.object.is_some() && row.status.as_deref() == Some("open")
            }
            _ => is_unclear,
        }
    }

    /// Whether this source owns the invoice, or may adopt it from a file or from its former name.
    fn is_ours(self, is_open: bool) -> bool {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        let has_its_payment = invoice.is_payment_named_in(row) || invoice.is_returned_in(row);
        let is_paid = facts.sums().due == 0 && !facts.payments.is_empty();
        match facts.owner {
            Some(Owner::Source) if invoice.source_name() == setup.name => true,
            Some(Owner::Source) if setup.has_former_rows && !invoice.predates_0_4() => true,
            // Another source may have had that name too, so the row must show that it is the
            // invoice.
            Some(Owner::Source) if setup.former_name == Some(invoice.source_name()) => {
                let is_unattempted =
                    !invoice.has_attempt_or_entry() && row.debt.as_ref() == Ok(&invoice.debt);
                has_its_payment || (row.owed && (row.fence.is_some() || is_unattempted))
            }
            // Version 0.2 has submitted rows as an operator does.
            Some(Owner::Operator) if invoice.predates_0_4() && (is_open || is_paid) => true,
            // The customers must agree: a file's invoice 17 for Ana's 80 is not the row 17 for
            // Ben's 50, whether that is open or closed.
            Some(Owner::Operator) => match &row.debt {
                Ok(debt) => debt.customer == invoice.debt.customer,
                Err(_) if is_open => true,
                Err(_) => {
                    has_its_payment && row.written_by.iter().all(|source| source == setup.name)
                }
            },
            Some(Owner::Source | Owner::Api) | None => false,
        }
    }

    /// Returns a question if the invoice's outcome may not belong to this row: it comes from test
    /// mode and the worker is live, or the row has another due date than the attempted invoice.
    fn doubt_about_outcome(self) -> Option<RowQuestion> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        let in_test_mode = facts.last_account.iter().any(|account| !account.live);
        let has_no_entries = facts.entries.is_empty() && !facts.payments.is_empty();
        let is_test = facts.receipts().any(|payment| payment.test)
            || (in_test_mode && (has_no_entries || invoice.has_status(InvoiceStatus::Failed)));
        if ModeConflict::between(setup.live, !is_test) == Some(ModeConflict::LiveOnTest) {
            return Some(RowQuestion::Rehearsal);
        }
        // Another due date may mean that the id was given out twice. For example, invoice 3 of
        // January was paid with 80. After a restore of the database, February's 80 has got the id
        // 3. But a row that already has the result of a decline is the same debt with a later date.
        let is_known = row.is_recognised && !(row.state == RowState::Paid && facts.attempts == 1);
        let may_differ = row.owed && facts.attempts > 0 && !is_known && !setup.trust_row_ids;
        let time = |seconds| Timestamp::from_second(seconds).unwrap_or_default();
        let row_due = time(row.due_s?);
        let invoice_due = time(invoice.due_s?);
        (may_differ && row_due != invoice_due).then_some(RowQuestion::OtherDueDate {
            row: row_due,
            invoice: invoice_due,
        })
    }

    /// Returns the report that the row is open with `amount_minor`, and counts the chosen entries.
    /// It leaves the invoice's customer, currency and due date as they are.
    fn report(self, amount_minor: i64, is_counted: impl Fn(&EntryFacts) -> bool) -> v1::Row {
        let mut report = v1::Row::new(v1::Invoice {
            amount_minor,
            due_at: None,
            ..self.invoice.bill.clone().into()
        });
        report.remainder = self.row.is_remainder;
        report.counted_payment_ids = counted_ids(self.row, &self.invoice.facts.entries, is_counted);
        report
    }

    /// Whether the ledger already has what the report says about the source, about whether the row
    /// is closed, and about the entries that it counts. Does not compare the amount.
    fn ledger_has(self, report: &v1::Row) -> bool {
        let facts = &self.invoice.facts;
        let is_reported = |entry: &EntryFacts| has_id(&report.counted_payment_ids, &entry.id);
        self.invoice.source_name() == self.setup.name
            && facts.row_closed == report.closed
            && facts
                .entries
                .iter()
                .filter(|entry| report.closed || !entry.struck)
                .all(|entry| entry.counted_by_source == is_reported(entry))
    }

    /// Returns a question if the customer has paid too much, and the row does not count one of our
    /// payments. For example, we charged 80 while the row fell to 50, so 30 is to be refunded.
    fn overpayment(self) -> Option<RowQuestion> {
        let facts = &self.invoice.facts;
        let payment = facts
            .receipts()
            .find(|payment| payment.own && !payment.counted_by_source)?;
        let excess = facts.sums().to_refund;
        (excess > 0).then(|| RowQuestion::Overpaid {
            payment: payment.id.to_string(),
            excess: Money::new(excess, self.invoice.debt.currency),
        })
    }
}
