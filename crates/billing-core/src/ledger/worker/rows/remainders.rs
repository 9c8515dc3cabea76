//! Follows the rows that give only what is open, and registers their table, called a *source*.
//!
//! A worker reports each row: its open amount, and the payments that it *counts*, which means that
//! the table has already taken them into account. A report that says something new is a fact of the
//! journal, and `billing-account` works out its meaning. A row is *closed* if it owes
//! nothing.

use billing_account::disputed_outside_payment;
use billing_types::entry::{Closing, Row};
use billing_types::limits::{ENTRIES_MAX, FACTS_MAX, FACTS_RESERVED, SOURCES_MAX};
use billing_types::{
    AuditEvent, FactKind, Owner, Reference, RegisterSource, Rejection, Reply, ReportRow, SourceId,
    StateDebt, SubmitInvoice, WallTime, invalid, rule,
};

use crate::ledger::attempt::check_same_bill;
use crate::ledger::money::{
    MoneyChangeCause, admit_early_entries, append_fact, apply_statement, change_money, check_facts,
    check_owner, check_room, is_untouched, new_fact,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, UNCHANGED};

/// Creates or corrects the invoice of a row, and stores what the row shows now. Refuses an
/// invoice that belongs to an application or to another table. The table becomes the owner, and
/// the entries that arrived before the invoice now count.
///
/// Once the invoice has an attempt or an entry, the report's amount is only what remains open,
/// and does not replace the debt. A table may take over the invoices of its former name.
/// Ignores the report for an invoice with a reading: see `readings.rs`.
pub(crate) fn report_row(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportRow,
) -> Result<Reply, Rejection> {
    check_bounds(report)?;
    if invoice.books().is_some() {
        return Ok(UNCHANGED);
    }
    check_owner(invoice, Owner::Source)?;
    // An invoice stays with its source. If two databases have an invoice 17 of 80, the
    // payment of one must not pay the other.
    if !has_renamed(cx, &report.source, invoice) && rule!(SourceKeepsItsInvoices) {
        check_source(invoice, &report.source)?;
    }
    let follows_row = follows_row(invoice, report)?;
    let row = row_after(invoice, report, cx.wall_latest());
    if invoice.extension.row.as_deref() != Some(&row) {
        check_room(invoice)?;
        if !report.closed {
            check_room_for_row(invoice)?;
        }
    }
    let reply = if follows_row {
        UNCHANGED
    } else {
        apply_statement(
            cx,
            invoice,
            &StateDebt::new(report.submit.clone(), Owner::Source),
        )?
    };
    let reply = follow_row(cx, invoice, report, reply);
    admit_early_entries(cx, invoice);
    if invoice.extension.row.is_some() {
        invoice.adopt(Owner::Source);
    }
    Ok(reply)
}

/// Stores what the row of a submitted invoice shows. Ignores a report that changes nothing, and
/// most reports of a PAID invoice: see `ignores`. Each report of an open row ends the question
/// about its rise.
///
/// If the report can change the amount due, audits it, and lets the balance decide the status.
/// That may withdraw the open attempt. Returns `reply`, or `Corrected` in place of "unchanged"
/// in that case.
fn follow_row(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportRow,
    reply: Reply,
) -> Reply {
    let is_fixed = !is_untouched(invoice) || report.closed;
    let row = Box::new(row_after(invoice, report, cx.wall_latest()));
    let known = invoice.extension.row.as_ref();
    let is_news = known != Some(&row) && !ignores(cx, invoice, &row);
    let ends_rise = invoice.extension.rise.is_some() && !report.closed;
    if !is_news && !ends_rise {
        return reply;
    }
    let is_same_debt = known.map_or(row.open.is_none() && !report.closed, |known| {
        (known.open, &known.closed_by, known.closing) == (row.open, &row.closed_by, row.closing)
    });
    let has_payments = invoice.has_balance()
        && invoice
            .account()
            .book
            .lines
            .iter()
            .any(|line| line.kind().is_money_in());
    if (is_same_debt || !is_fixed) && !has_payments && !ends_rise {
        if invoice.has_journal() {
            append_fact(cx, invoice, FactKind::RowReported(row.clone()));
        }
        invoice.change().extension.row = Some(row);
        return reply;
    }
    let open = if report.closed {
        0
    } else {
        report.submit.amount.get()
    };
    change_money(cx, invoice, MoneyChangeCause::Answer, |cx, invoice| {
        if ends_rise {
            invoice.change().extension.rise = None;
        }
        if is_news {
            append_fact(cx, invoice, FactKind::RowReported(row));
        }
        let what = AuditEvent::RowChanged { open };
        cx.audit_invoice(&invoice.id, what);
    });
    match reply {
        Reply::Submitted { unchanged: true } => Reply::Corrected,
        reply => reply,
    }
}

/// Whether the invoice is PAID and this row must not change it.
///
/// A row shows payments and disputes only some time after the ledger. So it changes a PAID
/// invoice only if it says that a payment was not owed, or that it had counted a lost one.
fn ignores(cx: &Context, invoice: &Invoice, row: &Row) -> bool {
    if invoice.phase != Phase::Paid {
        return false;
    }
    let assumed = FactKind::RowAssumed(Box::new(row.clone()));
    let after = invoice.account_after([new_fact(cx, invoice, assumed)]);
    let balance = after.sums.balance;
    let is_overpaid = balance.to_refund > 0
        && after
            .received()
            .any(|payment| !after.is_listed(payment.id()));
    let asks_for_loss = row.closed_by.is_none()
        && balance.due > 0
        && after
            .book
            .counted()
            .any(|line| disputed_outside_payment(&after.book, line).is_some());
    !(is_overpaid || asks_for_loss)
}

/// Whether the report's amount is only what remains open, and so must not replace the debt.
/// That holds for a closed row, and once the invoice has an attempt or an entry. For example,
/// after an attempt for 80, a row of 50 may count a payment of 30.
///
/// In that case it refuses another customer or currency, and another amount while the invoice
/// has credit notes.
pub(crate) fn follows_row(invoice: &Invoice, report: &ReportRow) -> Result<bool, Rejection> {
    let is_fixed = !is_untouched(invoice) || report.closed;
    let Some(known) = invoice.submission.as_ref().filter(|_| is_fixed) else {
        return Ok(false);
    };
    let amount = known.amount;
    let submit = SubmitInvoice {
        amount,
        ..report.submit.clone()
    };
    check_same_bill(known, &submit, None)?;
    if amount != report.submit.amount && invoice.balance().credited > 0 {
        let bound = "the submitted one until the invoice's credit notes are struck, because the row may count them";
        return Err(invalid("amount_minor", bound));
    }
    Ok(true)
}

/// Returns the row to store after this report. A closed row keeps its last open amount, which
/// says whether its payments cover it.
pub(crate) fn row_after(invoice: &Invoice, report: &ReportRow, now: WallTime) -> Row {
    let known = invoice.extension.row.as_deref();
    let submitted = invoice.stated_amount();
    let counted = counted_ids(report);
    let source = report.source.clone();
    let remainder = report.remainder;
    let last_closing = known.and_then(|row| row.closing);
    let earlier = last_closing.filter(|_| invoice.has_closed_row());
    let closing = Closing {
        at: earlier.map_or(now, |closing| closing.at),
        is_void: report.void,
        had_failed: earlier.map_or(invoice.has_failed(), |closing| closing.had_failed),
    };
    if report.closed {
        Row {
            source,
            open: known.and_then(|row| row.open),
            remainder,
            counted: known.map(|row| row.counted.clone()).unwrap_or_default(),
            closed_by: Some(counted),
            closing: Some(closing),
        }
    } else {
        Row {
            source,
            open: Some(report.submit.amount).filter(|open| Some(*open) != submitted),
            remainder,
            counted,
            closed_by: None,
            closing: last_closing,
        }
    }
}

/// Returns the ids that the report counts, in order and each once.
pub(super) fn counted_ids(report: &ReportRow) -> Vec<Reference> {
    let mut counted = report.counted.clone();
    counted.sort_unstable();
    counted.dedup();
    counted
}

/// Refuses a report that lists more than [`ENTRIES_MAX`] payments.
pub(crate) fn check_bounds(report: &ReportRow) -> Result<(), Rejection> {
    if report.counted.len() > ENTRIES_MAX {
        return Err(invalid("counted_payment_ids", "at most 64 ids"));
    }
    Ok(())
}

/// Refuses the report of an open row before `check_room` would. A row that gains a late fee every
/// day must leave room for its payment or its cancellation.
pub(super) fn check_room_for_row(invoice: &Invoice) -> Result<(), Rejection> {
    check_facts(invoice, FACTS_MAX - FACTS_RESERVED - FACTS_RESERVED / 2)
}

/// Refuses the report of another table than the invoice's.
pub(crate) fn check_source(invoice: &Invoice, source: &SourceId) -> Result<(), Rejection> {
    match invoice.extension.row.as_ref().map(|row| &row.source) {
        Some(own) if own != source => Err(invalid(
            "source",
            format!("{own}, the table of this invoice"),
        )),
        Some(_) | None => Ok(()),
    }
}

/// Whether the invoice was reported under the former name of this source.
pub(crate) fn has_renamed(cx: &Context, source: &SourceId, invoice: &Invoice) -> bool {
    let reported = invoice.extension.row.as_ref().map(|row| &row.source);
    cx.extension
        .sources
        .iter()
        .flatten()
        .any(|registered| registered.name == *source && registered.former_name.as_ref() == reported)
}

/// Registers a source, and notes whether it has the query `payments`.
pub(crate) fn register_source(
    cx: &mut Context,
    register: &RegisterSource,
    lists_payments: bool,
) -> Result<Reply, Rejection> {
    let reply = tie_name_to_table(cx, register)?;
    let name = &register.source.name;
    if has_payments_query(cx, name) != lists_payments {
        let mut names = cx
            .extension
            .sources_with_payments
            .take()
            .unwrap_or_default();
        names.retain(|known| known != name);
        if lists_payments {
            names.push(name.clone());
        }
        cx.extension.sources_with_payments = (!names.is_empty()).then_some(names);
    }
    Ok(reply)
}

/// Ties the name of a source to a table. Refuses a name that belongs to another table, unless
/// the command names that table as the one to replace. Also refuses more than [`SOURCES_MAX`]
/// names. A repeat changes nothing.
fn tie_name_to_table(cx: &mut Context, register: &RegisterSource) -> Result<Reply, Rejection> {
    let new = &register.source;
    let is_named = |reference: &Reference| {
        *reference == new.identity || Some(reference) == register.replaces_identity.as_ref()
    };
    let sources = cx.extension.sources.as_deref().unwrap_or_default();
    match sources.iter().find(|known| known.name == new.name) {
        Some(known) if known == new => return Ok(Reply::Done),
        Some(known) if !is_named(&known.identity) => {
            let bound = format!("{}, to which this name belongs", known.identity);
            return Err(invalid("identity", bound));
        }
        None if sources.len() >= SOURCES_MAX => {
            return Err(invalid("source", "one of at most 256 names"));
        }
        Some(_) | None => {}
    }
    let sources = cx.extension.sources.get_or_insert_default();
    sources.retain(|known| known.name != new.name);
    sources.push(new.clone());
    let source = new.name.clone();
    let identity = new.identity.clone();
    cx.append_ledger_audit(AuditEvent::SourceRegistered { source, identity });
    Ok(Reply::Done)
}

/// Whether a worker has last registered this source with the query `payments`.
pub(crate) fn has_payments_query(cx: &Context, source: &SourceId) -> bool {
    let names = cx.extension.sources_with_payments.as_deref();
    names.unwrap_or_default().contains(source)
}
