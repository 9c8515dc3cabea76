//! Keeps a row and its invoice in step: takes a worker's reading of the row or a person's total,
//! and notes whether the two books agree. See docs/stripe/internals/totals.md.
//!
//! The journal has the total that counts. The newest reading stands beside it. Where that reading
//! would make more owed, it is a *rise*, and waits for an operator.

use billing_account::{Account, standing_facts};
use billing_types::entry::Row;
use billing_types::limits::{DIFFERENCE_AWAITED_MS, ENTRIES_MAX, FACTS_MAX};
use billing_types::{
    AmountMinor, AuditEvent, BooksView, Fact, FactKind, Money, Origin, Owner, PaymentLine,
    Rejection, Reply, ReportReading, RowReading, RowTotal, SourceId, StateDebt, Stated,
    SubmitInvoice, UnpaidCause, invalid, rule,
};

use super::missing_total::needs_total;
use super::remainders::{check_room_for_row, check_source, has_payments_query, has_renamed};
use crate::ledger::attempt::{check_same_bill, close_object, store_submission, withdraw_outdated};
use crate::ledger::money::{
    MoneyChangeCause, append_fact, apply_statement, audit_rise, change_money, check_owner,
    check_room, forget_amount_refusals, is_untouched, takes_totals,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, UNCHANGED};

/// Creates or corrects the invoice of a row, and stores the reading. Ignores a reading that rests
/// on another version of the invoice. Refuses an invoice of an application or of another table,
/// and another customer or currency once the invoice has an attempt or an entry.
pub(crate) fn report_reading(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportReading,
    lines: &[PaymentLine],
) -> Result<Reply, Rejection> {
    let id = &report.submit.invoice;
    let reading = &report.reading;
    if reading.listed.len() > ENTRIES_MAX {
        return Err(invalid("listed_ids", "at most 64 ids"));
    }
    if lines.len() > ENTRIES_MAX {
        return Err(invalid("payment_lines", "at most 64 lines"));
    }
    let version = if invoice.submission.is_some() {
        invoice.version()
    } else {
        0
    };
    if version != report.version {
        return Ok(UNCHANGED);
    }
    if reading.sums.is_none() && invoice.extension.row.is_none() {
        return Err(invalid("sums", "set for the first report of a row"));
    }
    check_owner(invoice, Owner::Source)?;
    if !has_renamed(cx, &report.source, invoice) && rule!(SourceKeepsItsInvoices) {
        check_source(invoice, &report.source)?;
    }
    if reading.open > 0 {
        check_room_for_row(invoice)?;
    } else {
        check_room(invoice)?;
    }
    let reading = &without_early_entries(invoice, reading);
    let is_free = is_freely_corrected(invoice);
    let reply = follow_bill(cx, invoice, &report.submit, is_free)?;
    let is_known = invoice
        .books()
        .is_some_and(|books| books.reading == *reading)
        && payment_lines_of(invoice) == lines
        && check_source(invoice, &report.source).is_ok();
    if reply == UNCHANGED && is_known && !awaits_reading(cx, invoice, &invoice.account()) {
        return Ok(UNCHANGED);
    }
    let is_new = reply == Reply::Submitted { unchanged: false };
    change_money(cx, invoice, MoneyChangeCause::RowRead, |cx, invoice| {
        if !is_new && !is_known {
            let what = AuditEvent::RowChanged { open: reading.open };
            cx.audit_invoice(id, what);
        }
        let changed = invoice.change();
        store_reading(changed, &report.source, reading);
        changed.extension.payment_lines = (!lines.is_empty()).then(|| lines.to_vec());
        take_reading(cx, invoice, is_free);
        compare_books(cx, invoice);
    });
    invoice.adopt(Owner::Source);
    Ok(if is_new { reply } else { Reply::Corrected })
}

/// Lets the row correct the whole bill while that `is_free`. Later it only moves the due date of
/// an unfinished invoice.
fn follow_bill(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    submit: &SubmitInvoice,
    is_free: bool,
) -> Result<Reply, Rejection> {
    let Some(known) = invoice.submission.as_ref().filter(|_| !is_free) else {
        let mut debt = StateDebt::new(submit.clone(), Owner::Source);
        debt.former_customer = invoice
            .submission
            .as_ref()
            .filter(|_| invoice.owner() == Some(Owner::Source))
            .map(|known| known.customer.clone());
        return apply_statement(cx, invoice, &debt);
    };
    let submit = SubmitInvoice {
        amount: known.amount,
        priority: known.priority,
        ..submit.clone()
    };
    check_same_bill(known, &submit, None)?;
    let has_due_date = invoice.stated().and_then(|stated| stated.has_due_date) == Some(true);
    let is_known = submit
        .due_at
        .is_none_or(|at| has_due_date && at == known.due_at);
    if is_known || invoice.is_settled() {
        return Ok(UNCHANGED);
    }
    invoice.change().extension.stated = invoice.stated().map(|stated| Stated {
        has_due_date: Some(true),
        ..stated
    });
    Ok(store_submission(cx, invoice, &submit))
}

/// Appends the total of the newest reading. Of a rise, it takes only what lowers the amount due.
fn take_reading(cx: &mut Context, invoice: &mut InvoiceHandle, is_free: bool) {
    let account = invoice.account();
    let Some(mut total) = invoice.total_of_reading(&account) else {
        return;
    };
    let standing = account.book.stated_total();
    let is_correction = is_free && total.other >= account.book.other_money();
    if let Some(rise) = account.rise.filter(|_| !is_correction) {
        if is_rise_within_limit(invoice, &account, &total) {
            audit_rise(cx, invoice, rise, true);
        } else if let Some(standing) = standing {
            total.total = total.total.min(standing.total);
            total.other = total.other.max(standing.other);
        } else {
            return;
        }
    } else if let Some(standing) = standing.filter(|_| !is_correction) {
        // A debt that is given up asks about its higher total once it is owed again.
        total.total = total.total.min(standing.total);
    }
    let needs_fresh = account.is_money_unsure && !account.is_total_current;
    if standing != Some(&total) || needs_fresh {
        append_total(cx, invoice, total);
    }
    if is_free {
        drop_replaced_facts(invoice.change());
    }
}

fn append_total(cx: &Context, invoice: &mut InvoiceHandle, total: RowTotal) {
    invoice.change().extension.rise = None;
    append_fact(cx, invoice, FactKind::Total(Box::new(total)));
}

/// Notes whether the row asks for what is due. A difference becomes a question once a worker has
/// seen it for an hour. An attempt ends if its amount may be too high.
fn compare_books(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let account = invoice.account();
    let differs = invoice.books_differ(&account);
    let wall = cx.scalars.wall;
    let books = invoice.change().extension.books.get_or_insert_default();
    let had_differed = books.differs_since.is_some();
    books.differs_since = differs.then(|| books.differs_since.unwrap_or(wall));
    books.has_lasted = books
        .differs_since
        .is_some_and(|since| since.ms_until(wall) >= DIFFERENCE_AWAITED_MS);
    let asks_less = differs && books.reading.open < account.balance.due;
    if asks_less || (account.book.total.is_none() && account.rise.is_none()) {
        withdraw_outdated(cx, invoice);
        close_object(cx, invoice);
    } else if had_differed && !differs {
        end_wait_for_row(cx, invoice);
    }
}

/// Lets workers claim an invoice at once that they have postponed for its row.
fn end_wait_for_row(cx: &Context, invoice: &mut InvoiceHandle) {
    let cause = invoice.extension.unpaid.map(|unpaid| unpaid.cause);
    let is_held = matches!(cause, Some(UnpaidCause::Held | UnpaidCause::Temporary));
    if is_held && invoice.unresolved_attempt().is_none() {
        let changed = invoice.change();
        changed.extension.unpaid = None;
        changed.next_try = changed.next_try.min(cx.scalars.now);
    }
}

/// Records an operator's word that the rise in the newest reading is owed.
pub(super) fn accept_reading(cx: &mut Context, invoice: &mut InvoiceHandle, open: AmountMinor) {
    let Some(total) = invoice.total_of_reading(&invoice.account()) else {
        return;
    };
    audit_rise(cx, invoice, open, false);
    change_money(cx, invoice, MoneyChangeCause::RowRead, |cx, invoice| {
        append_total(cx, invoice, total);
        compare_books(cx, invoice);
    });
    forget_amount_refusals(cx, invoice, false);
}

/// Records a person's total and other money. Both stand until the row gives other sums. The
/// invoice goes on as after a correction. A repeat changes nothing.
pub(crate) fn state_total(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    total: u64,
    other: u64,
) -> Result<Reply, Rejection> {
    let (Some(row), Some(currency)) = (invoice.extension.row.clone(), invoice.currency()) else {
        return Err(invalid("invoice_id", "that of an invoice from a table"));
    };
    let account = invoice.account();
    let is_stated = |known: &RowTotal| (known.total, known.other) == (total, other);
    if invoice.overrides_row(&account) && account.book.stated_total().is_some_and(is_stated) {
        return invoice.status_reply();
    }
    check_room(invoice)?;
    let reading = match invoice.books() {
        Some(books) => books.reading.clone(),
        None => reading_of_remainder(invoice, &row),
    };
    let words = format!(
        "a person stated the total: {} in all, with {} of other money",
        Money::new(total, currency),
        Money::new(other, currency)
    );
    cx.audit_decision(&invoice.id, &words);
    change_money(cx, invoice, MoneyChangeCause::Correction, |cx, invoice| {
        let mut stated = RowTotal::new(total, other);
        stated.is_by_person = true;
        stated.is_void = reading.is_void;
        stated.listed = reading.listed.clone();
        let changed = invoice.change();
        store_reading(changed, &row.source, &reading);
        changed.extension.books.get_or_insert_default().answered = Some(reading);
        append_total(cx, invoice, stated);
        compare_books(cx, invoice);
        end_wait_for_row(cx, invoice);
    });
    invoice.status_reply()
}

/// Whether the stored reading, reported again, would change something: it would make an excess
/// sure, or begin or end a difference, or turn that into a question.
fn awaits_reading(cx: &Context, invoice: &Invoice, account: &Account) -> bool {
    let Some(books) = invoice.books() else {
        return false;
    };
    let is_stale = account.is_money_unsure
        && !account.is_total_current
        && books.reading.sums.is_some()
        && account.book.total.is_some()
        && invoice.total_of_reading(account).is_some();
    let has_lasted = books
        .differs_since
        .is_some_and(|since| since.ms_until(cx.scalars.wall) >= DIFFERENCE_AWAITED_MS);
    is_stale
        || invoice.books_differ(account) != books.differs_since.is_some()
        || has_lasted != books.has_lasted
}

/// Returns what readers see of both books, or None if the invoice comes from no table.
pub(crate) fn books_view(cx: &Context, invoice: &Invoice, account: &Account) -> Option<BooksView> {
    let row = invoice.extension.row.as_ref()?;
    if !takes_totals(cx) {
        return None;
    }
    let books = invoice.books();
    let journal = invoice.extension.journal.as_ref();
    let mut view = BooksView::default();
    view.highest_total = highest_total(cx, invoice, account);
    view.total = account.book.stated_total().cloned();
    view.reading = books.map(|books| books.reading.clone());
    view.needs_total = needs_total(cx, invoice, account);
    view.differs = books.is_some_and(|books| books.differs_since.is_some());
    view.overrides_row = invoice.overrides_row(account);
    view.awaits_reading = awaits_reading(cx, invoice, account);
    view.changed_at = journal.and_then(|journal| journal.last()?.recorded_at);
    view.lists_payments = has_payments_query(cx, &row.source);
    view.payment_lines = payment_lines_of(invoice).to_vec();
    Some(view)
}

fn payment_lines_of(invoice: &Invoice) -> &[PaymentLine] {
    invoice
        .extension
        .payment_lines
        .as_deref()
        .unwrap_or_default()
}

/// Whether the newest report or reading has said that the row asks for nothing.
pub(crate) fn shows_closed_row(invoice: &Invoice) -> bool {
    match invoice.books() {
        Some(books) => books.reading.open == 0,
        None => invoice.has_closed_row(),
    }
}

/// Whether the source's limit accepts a higher total. It does only while no money has come or can
/// still come, and for at most half of the journal.
fn is_rise_within_limit(invoice: &Invoice, account: &Account, total: &RowTotal) -> bool {
    let limit = invoice
        .books()
        .map_or(0, |books| books.reading.accepted_rise_max);
    let first = invoice
        .submission
        .as_ref()
        .map_or(0, |submission| submission.amount.get());
    (1..=limit).contains(&total.total.saturating_sub(first))
        && total.other == 0
        && account.book.other_money() == 0
        && account.book.lines.is_empty()
        && invoice.unresolved_attempt().is_none()
        && invoice.journal().len() < FACTS_MAX / 2
}

/// Takes the listed entries that wait for their debt out of a first reading's other money.
fn without_early_entries(invoice: &Invoice, reading: &RowReading) -> RowReading {
    let mut reading = reading.clone();
    if let Some(sums) = reading
        .sums
        .as_mut()
        .filter(|_| invoice.submission.is_none())
    {
        let early: u64 = invoice
            .account()
            .book
            .lines
            .iter()
            .filter(|line| line.kind().is_money_in() && reading.listed.contains(line.id()))
            .map(|line| line.amount)
            .sum();
        sums.other = sums.other.saturating_sub(early);
    }
    reading
}

/// Whether the row may still replace the bill without a question. A person's total ends that,
/// because its other money is that of the bill's customer.
fn is_freely_corrected(invoice: &Invoice) -> bool {
    let is_paid = matches!(invoice.phase, Phase::Paid | Phase::Review(_));
    let is_by_person = || {
        let book = &invoice.account().book;
        book.stated_total().is_some_and(|total| total.is_by_person)
    };
    invoice.submission.is_none() || (is_untouched(invoice) && !is_paid && !is_by_person())
}

/// Stores the reading, and the row's name and open amount where older rules read them.
fn store_reading(invoice: &mut Invoice, source: &SourceId, reading: &RowReading) {
    let last_open = invoice.extension.row.as_ref().and_then(|row| row.open);
    invoice.extension.row = Some(Box::new(Row {
        source: source.clone(),
        open: AmountMinor::new(reading.open).ok().or(last_open),
        remainder: true,
        counted: Vec::new(),
        closed_by: None,
        closing: None,
    }));
    let books = invoice.extension.books.get_or_insert_default();
    books.reading = reading.clone();
    books.readings = books.readings.saturating_add(1);
}

/// Returns the last report of the row's remainder as a reading.
fn reading_of_remainder(invoice: &Invoice, row: &Row) -> RowReading {
    let raised = invoice.extension.rise.as_ref().map(|rise| rise.open);
    let open = raised
        .or(invoice.row_open())
        .filter(|_| row.closed_by.is_none());
    RowReading {
        open: open.map_or(0, AmountMinor::get),
        sums: None,
        is_void: open.is_none() && row.closing.is_some_and(|closing| closing.is_void),
        listed: row.closed_by.as_ref().unwrap_or(&row.counted).clone(),
        accepted_rise_max: 0,
    }
}

/// Keeps only the newest debt and total of a journal without any money. Otherwise a row that
/// changes every day before its due date would fill it.
fn drop_replaced_facts(invoice: &mut Invoice) {
    let Some(journal) = &mut invoice.extension.journal else {
        return;
    };
    let is_debt = |fact: &Fact| matches!(fact.kind, FactKind::Debt { .. });
    let is_read = |fact: &Fact| {
        matches!(&fact.kind, FactKind::Total(total) if total.other == 0)
            && fact.origin == Origin::Program
    };
    if journal.iter().all(|fact| is_debt(fact) || is_read(fact)) {
        let debt = journal.iter().rfind(|fact| is_debt(fact));
        let total = journal.iter().rfind(|fact| is_read(fact));
        *journal = debt.into_iter().chain(total).cloned().collect();
    }
}

/// Returns the highest amount that the invoice's row or its journal has shown. The amount owed
/// counts only while it is no guess, and a total that was undone does not count.
fn highest_total(cx: &Context, invoice: &Invoice, account: &Account) -> u64 {
    let journal = invoice.journal();
    let in_journal = standing_facts(&journal, |_| true)
        .into_iter()
        .filter_map(|(_, fact)| match &fact.kind {
            FactKind::Debt { amount } => Some(amount.get()),
            FactKind::RowReported(row) | FactKind::RowAssumed(row) => {
                row.open.map(AmountMinor::get)
            }
            FactKind::RiseAccepted(rise) => Some(rise.open.get()),
            FactKind::Total(total) => Some(total.total),
            _ => None,
        });
    let in_row = invoice.books().map(|books| {
        let reading = &books.reading;
        reading.sums.map_or(reading.open, |sums| sums.total)
    });
    let raised = invoice.extension.rise.as_ref().map(|rise| rise.open.get());
    let owed = (!needs_total(cx, invoice, account)).then_some(account.balance.owed);
    let amounts = in_journal.chain(in_row).chain(raised).chain(owed);
    amounts.max().unwrap_or(0)
}
