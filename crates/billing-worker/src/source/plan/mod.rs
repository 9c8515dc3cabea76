//! Decides the next step for an invoice and its row. Pure: reads no clock and does no I/O.
//! `tests.rs` is the table of its cases.

mod closed;
mod open;
mod question;
#[cfg(test)]
mod tests;

use billing_client::v1::{self, EntryKind, InvoiceStatus, Owner};
use billing_core::limits::ENTRIES_MAX;
use billing_core::{AmountMinor, Currency, CustomerId, Money, Reference};
use billing_gate::ModeConflict;
use billing_source::{Debt, Row, RowState};
use jiff::Timestamp;

pub use self::question::{Question, VOID_ROW_ADVICE};
use super::ledger::{InLedger, Recorded};

/// The facts about the source and the caller.
#[derive(Clone, Copy, Default)]
pub struct Setup<'a> {
    pub name: &'a str,
    pub former_name: Option<&'a str>,
    /// The ledger ties the former name to this file's rows. Read only for an invoice of that name.
    pub has_former_rows: bool,
    /// The ledger knows no other source. Read only for a closed row whose debt is awaited.
    pub is_only_source: bool,
    /// `billing.toml` has the query `payments`.
    pub lists_payments: bool,
    /// A row stops being open after its last attempt.
    pub marks_failures: bool,
    /// The worker charges real money.
    pub live: bool,
    pub trust_row_ids: bool,
    /// False: the plan skips the steps that change the ledger.
    pub may_change_ledger: bool,
    /// The database has had the invoice's present result before, or may have had it.
    pub was_written: bool,
}

/// What an invoice and its row need next.
#[derive(Debug, PartialEq)]
pub enum Step {
    Nothing,
    /// The invoice is not of this source, and the database must not get its result.
    NotOurs,
    /// The row allows a charge of this amount.
    Charge(i64),
    /// The debt stands, but the row does not ask for it now.
    Wait,
    /// Tell the ledger what the row shows.
    Report(v1::Row),
    /// Cancel the invoice until its row is open and due again.
    Cancel,
    Requeue,
    /// The row lacks the invoice's result.
    Book,
    Ask(Question),
}

impl Step {
    pub fn changes_ledger(&self) -> bool {
        matches!(self, Step::Report(_) | Step::Cancel | Step::Requeue)
    }
}

pub fn plan(setup: &Setup, ledger: &InLedger, row: &Row) -> Step {
    let step = match ledger {
        InLedger::Nothing => plan_new(row),
        InLedger::Awaiting(awaited, entries) if row.owed && row.state != RowState::Paid => {
            plan_awaited(setup, awaited, entries, row)
        }
        InLedger::Awaiting(awaited, entries) => {
            as_charged(setup, awaited, entries, row).map_or(Step::Nothing, Step::Report)
        }
        InLedger::Stated(invoice) => Pair {
            setup,
            invoice,
            row,
        }
        .plan(),
    };
    if step.changes_ledger() && !setup.may_change_ledger {
        return Step::Nothing;
    }
    step
}

fn plan_new(row: &Row) -> Step {
    match (&row.debt, &row.hold) {
        _ if has_booked_payment(row) && (row.reopened || !row.owed) => {
            Step::Ask(Question::LedgerLacksPayment)
        }
        _ if !row.owed || row.state == RowState::Paid => Step::Nothing,
        (Err(why), _) | (_, Some(why)) => Step::Ask(Question::Unusable(why.clone())),
        _ if row.state == RowState::Failed => Step::Ask(Question::FailedElsewhere),
        (Ok(debt), None) => Step::Report(statement(row, debt, &[])),
    }
}

/// We charged 80, and the row has no trace of that. It may be another database's row with that id, or
/// the customer's next 80 in a restored one. The ledger asks by itself if it awaits another owner.
fn plan_awaited(setup: &Setup, awaited: &v1::Awaited, entries: &[v1::Entry], row: &Row) -> Step {
    let is_tested = awaited.owner() == Owner::Api || setup.trust_row_ids;
    let unproved = (entries.iter()).find(|it| it.own && !was_charged(setup, row, it));
    match (unproved.filter(|_| !is_tested), usable_debt(row)) {
        (Some(payment), _) => Step::Ask(Question::PaymentLost(payment.entry_id.clone())),
        (None, Ok(debt)) => Step::Report(statement(row, debt, entries)),
        (None, Err(question)) => Step::Ask(question),
    }
}

/// A closed row as it was at our first payment, which took all that was open. `None`: an operator
/// must state the debt. If the row lists our 50 and another 30, those may be a deposit or too much.
fn as_charged(
    setup: &Setup,
    awaited: &v1::Awaited,
    entries: &[v1::Entry],
    row: &Row,
) -> Option<v1::Row> {
    let ours = entries
        .iter()
        .filter(|it| it.own && was_charged(setup, row, it));
    let first = ours.min_by_key(|it| second_of(it))?;
    let is_own = |id: &String| entries.iter().any(|it| it.own && it.entry_id == *id);
    // No seller's `owed` returns a closed row, so an unsigned result may be another seller's.
    let is_ours = row.written_by.is_some() || row.debt.is_ok() || setup.is_only_source;
    let debt = match &row.debt {
        _ if !is_ours || !row.counted.iter().all(is_own) => return None,
        Ok(total) if !row.is_remainder => total.clone(),
        _ => Debt {
            customer: CustomerId::new(&awaited.customer_id).ok()?,
            amount: AmountMinor::new(first.amount_minor.cast_unsigned()).ok()?,
            currency: Currency::new(&first.currency).ok()?,
        },
    };
    let mut report = statement(row, &debt, &[]);
    report.counted_payment_ids.clear();
    Some(report)
}

/// Whether our payment was for this row. A worker gives a row its fence just before the charge.
/// Two sellers may share the table of results.
fn was_charged(setup: &Setup, row: &Row, payment: &v1::Entry) -> bool {
    let is_own = |source: &String| source == setup.name;
    (row.fence.is_some() || row.counted.contains(&payment.entry_id))
        && row.written_by.iter().all(is_own)
}

/// The report that the row is open with this debt. It counts what the row lists, and the returns
/// that a worker has booked.
pub fn statement(row: &Row, debt: &Debt, entries: &[v1::Entry]) -> v1::Row {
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
    report.counted_payment_ids = counted_ids(row, entries, |it| is_listed(row, it));
    report
}

/// The chosen entries, and then the row's other references: the ledger may hear of those later.
fn counted_ids(
    row: &Row,
    entries: &[v1::Entry],
    is_chosen: impl Fn(&v1::Entry) -> bool,
) -> Vec<String> {
    let chosen = entries.iter().filter(|it| is_chosen(it));
    let is_new = |id: &&String| entries.iter().all(|it| it.entry_id != **id);
    let valid = row.counted.iter().filter(|id| Reference::new(id).is_ok());
    let ids = chosen.map(|it| &it.entry_id).chain(valid.filter(is_new));
    ids.take(ENTRIES_MAX).cloned().collect()
}

/// Whether the row lists this entry, or a worker has booked this dispute.
fn is_listed(row: &Row, entry: &v1::Entry) -> bool {
    let is_undone = row.returns.get(&entry.entry_id) == Some(&true);
    row.counted.contains(&entry.entry_id) || (is_undone && entry.kind() == EntryKind::Dispute)
}

fn usable_debt(row: &Row) -> Result<&Debt, Question> {
    // A payment that the row has not taken holds it too, and the ledger must hear of that row.
    let is_held = row.is_recognised || row.fence.is_none();
    match (&row.debt, row.hold.as_ref().filter(|_| is_held)) {
        (Err(why), _) | (_, Some(why)) => Err(Question::Unusable(why.clone())),
        (Ok(debt), None) => Ok(debt),
    }
}

pub fn has_booked_payment(row: &Row) -> bool {
    row.state == RowState::Paid && row.fence.is_some() && row.reference.is_some()
}

fn second_of(entry: &v1::Entry) -> Option<i64> {
    entry.at.map(|at| at.seconds)
}

/// A stated invoice and the row with its id.
#[derive(Clone, Copy)]
struct Pair<'a> {
    setup: &'a Setup<'a>,
    invoice: &'a Recorded,
    row: &'a Row,
}

impl Pair<'_> {
    fn plan(self) -> Step {
        let (invoice, row) = (self.invoice, self.row);
        // The bank took 30 of our 80 back. A row that still says paid owes those 30, unless other
        // money has replaced them.
        let is_replaced = invoice.status() == InvoiceStatus::Review
            && invoice.is_partly_disputed()
            && invoice.balance.due_minor == 0;
        let is_open = (row.owed && !row.has_nothing_left())
            || (row.debt.is_ok() && invoice.is_returned_in(row) && !is_replaced);
        let is_submitted = invoice.owner == Owner::Operator && invoice.balance.due_minor > 0;
        if !self.is_ours(is_open) {
            return Step::Ask(match invoice.owner {
                Owner::Source if is_open => Question::OtherSource(invoice.source.clone()),
                _ if is_open => Question::OtherOwner,
                _ if is_submitted && row.debt.is_err() && !row.has_no_trace() => {
                    Question::MayBeSubmitted(invoice.debt.clone())
                }
                _ => return Step::NotOurs,
            });
        }
        let step = match self.other_invoice() {
            Some(question) => Step::Ask(question),
            None if is_open => self.plan_open().unwrap_or_else(Step::Ask),
            None => self.plan_closed(),
        };
        // A file has submitted 80, and the row is in question. The source adopts the 80 as it is,
        // so that no worker without the table charges it.
        if is_open && is_submitted && matches!(step, Step::Ask(_)) && self.setup.may_change_ledger {
            return Step::Report(self.report(invoice.row_open, |it| is_listed(row, it)));
        }
        step
    }

    fn is_ours(self, is_open: bool) -> bool {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let has_its_payment = row.names_any(invoice.payments()) || invoice.is_returned_in(row);
        let is_paid = invoice.balance.due_minor == 0 && !invoice.payments().is_empty();
        match invoice.owner {
            Owner::Source if invoice.source == setup.name => true,
            Owner::Source if setup.has_former_rows && !invoice.is_old => true,
            // Another source may have had that name too, so only the row can claim the invoice.
            Owner::Source if setup.former_name == Some(&invoice.source) => {
                let is_unattempted = !invoice.is_fixed() && row.debt.as_ref() == Ok(&invoice.debt);
                has_its_payment || (row.owed && (row.fence.is_some() || is_unattempted))
            }
            // Version 0.2 has submitted rows as an operator does.
            Owner::Operator if invoice.is_old && (is_open || is_paid) => true,
            // A file's invoice 17 for Ana's 80 is not the row 17 for Ben's 50, open or closed.
            Owner::Operator => match &row.debt {
                Ok(debt) => debt.customer == invoice.debt.customer,
                Err(_) if is_open => true,
                Err(_) => has_its_payment && row.written_by.iter().all(|it| it == setup.name),
            },
            _ => false,
        }
    }

    /// Says why the invoice's outcome may not belong to this row.
    fn other_invoice(self) -> Option<Question> {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let in_test_mode = invoice.invoice.last_terms.iter().any(|terms| !terms.live);
        let has_no_entries = invoice.balance.entries.is_empty() && !invoice.payments().is_empty();
        let is_test = invoice.money_in().any(|it| it.test)
            || (in_test_mode && (has_no_entries || invoice.status() == InvoiceStatus::Failed));
        if ModeConflict::between(setup.live, !is_test) == Some(ModeConflict::LiveOnTest) {
            return Some(Question::Rehearsal);
        }
        // Invoice 3 of January was paid with 80. After a restore of the database, February's 80 has
        // got the id 3. A row that has the result of a decline was only postponed.
        let attempts = invoice.invoice.attempts;
        let is_known = row.is_recognised && !(row.state == RowState::Paid && attempts == 1);
        let may_differ = row.owed && attempts > 0 && !is_known && !setup.trust_row_ids;
        let time = |seconds| Timestamp::from_second(seconds).unwrap_or_default();
        let (row, invoice) = (time(row.due_s?), time(invoice.due_s?));
        (may_differ && row != invoice).then_some(Question::OtherDueDate { row, invoice })
    }

    /// The report that the row is open with `amount_minor`.
    fn report(self, amount_minor: i64, is_counted: impl Fn(&v1::Entry) -> bool) -> v1::Row {
        let stated = self.invoice.invoice.invoice.clone().unwrap_or_default();
        let mut report = v1::Row::new(v1::Invoice {
            amount_minor,
            due_at: None,
            ..stated
        });
        report.remainder = self.row.is_remainder;
        report.counted_payment_ids =
            counted_ids(self.row, &self.invoice.balance.entries, is_counted);
        report
    }

    /// Whether the ledger knows that the row is open or closed, and which entries it counts.
    fn ledger_has(self, report: &v1::Row) -> bool {
        let is_reported = |it: &v1::Entry| report.counted_payment_ids.contains(&it.entry_id);
        let entries = self.invoice.balance.entries.iter();
        let mut compared = entries.filter(|it| report.closed || !it.struck);
        self.invoice.source == self.setup.name
            && self.invoice.row_closed == report.closed
            && compared.all(|it| it.counted_by_source == is_reported(it))
    }

    /// We charged 80 while the row fell to 50, so 30 is to be refunded.
    fn overpayment(self) -> Option<Question> {
        let invoice = self.invoice;
        let payment = invoice
            .money_in()
            .find(|it| it.own && !it.counted_by_source)?;
        let excess = invoice.balance.to_refund_minor.cast_unsigned();
        (excess > 0).then(|| Question::Overpaid {
            payment: payment.entry_id.clone(),
            excess: Money::new(excess, invoice.debt.currency),
        })
    }
}
