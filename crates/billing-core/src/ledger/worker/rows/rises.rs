//! Asks whether a row's higher amount is owed. A *rise* is an amount that the invoice's entries do
//! not explain, such as 85 after an attempt for 80.
//!
//! The cause may be a late fee, a lost deposit that the ledger has not heard of, or another debt
//! under the same id. So the invoice keeps its sums, and nothing is charged or refunded, until the
//! rise is accepted or the row is corrected. An unresolved attempt goes on to its end first.

use billing_types::entry::Row;
use billing_types::limits::FACTS_MAX;
use billing_types::{
    AmountMinor, AuditEvent, Fact, FactKind, Origin, Rejection, Reply, ReportRise, Rise, invalid,
};

use super::readings::accept_reading;
use super::remainders::{check_bounds, check_source, counted_ids, follows_row};
use crate::ledger::attempt::check_not_charged;
use crate::ledger::money::{
    MoneyChangeCause, append_from, audit_rise, change_money, check_room, forget_amount_refusals,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, UNCHANGED};

/// Accepts the rise of a row if the source's limit covers it, and otherwise asks an operator. A
/// newer rise replaces the one in question. Refuses an invoice that is not this table's, another
/// customer or currency, and a rise that would change no debt.
pub(crate) fn report_rise(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    command: &ReportRise,
) -> Result<Reply, Rejection> {
    let report = &command.report;
    check_bounds(report)?;
    check_source(invoice, &report.source)?;
    if invoice.books().is_some() {
        return Ok(UNCHANGED);
    }
    if report.closed || invoice.extension.row.is_none() || !follows_row(invoice, report)? {
        let bound = "set only for an open row whose invoice has an attempt or an entry";
        return Err(invalid("raised", bound));
    }
    let rise = Box::new(Rise {
        open: report.submit.amount,
        accepted_max: command.accepted_max,
        counted: counted_ids(report),
    });
    if invoice.has_taken(&rise) {
        return Ok(UNCHANGED);
    }
    if !invoice.changes_debt(&rise, &invoice.journal(), &invoice.account()) {
        let bound = "no higher than before, because the invoice's debt is closed";
        return Err(invalid("amount_minor", bound));
    }
    if is_within_limit(invoice, &rise) {
        take_rise(cx, invoice, rise, Origin::Ledger);
        return Ok(Reply::Corrected);
    }
    let known = invoice.extension.rise.as_ref();
    if known == Some(&rise) {
        return Ok(UNCHANGED);
    }
    let is_new_amount = known.is_none_or(|known| known.open != rise.open);
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        if is_new_amount {
            let what = AuditEvent::RowChanged {
                open: rise.open.get(),
            };
            cx.audit_invoice(&invoice.id, what);
            let asked = invoice.change().extension.rises_asked.get_or_insert(0);
            *asked = asked.saturating_add(1);
        }
        invoice.change().extension.rise = Some(rise);
    });
    Ok(Reply::Corrected)
}

/// Records an operator's word that the row's amount `open` is owed. Refused unless the ledger
/// asks about exactly that amount. A repeat changes nothing.
pub(crate) fn accept_rise(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    open: AmountMinor,
) -> Result<Reply, Rejection> {
    let Some(asked) = invoice.account().rise else {
        if invoice.row_open() == Some(open) {
            return invoice.status_reply();
        }
        return Err(invalid("invoice_id", "that of a row which asks for more"));
    };
    if asked != open {
        let bound = format!("{asked}, which the row asks for now");
        return Err(invalid("amount_minor", bound));
    }
    if invoice.unresolved_attempt().is_some() {
        check_not_charged(invoice)?;
    }
    check_room(invoice)?;
    match invoice.extension.rise.clone() {
        Some(rise) if !invoice.has_read_sums() => take_rise(cx, invoice, rise, Origin::Operator),
        Some(_) | None => accept_reading(cx, invoice, open),
    }
    invoice.status_reply()
}

/// Raises the debt. The invoice goes on as before the question, so a FAILED one stays FAILED,
/// unless the provider had refused only its amount.
fn take_rise(cx: &mut Context, invoice: &mut InvoiceHandle, rise: Box<Rise>, origin: Origin) {
    audit_rise(cx, invoice, rise.open, origin == Origin::Ledger);
    change_money(cx, invoice, MoneyChangeCause::WaitEnded, |cx, invoice| {
        invoice.change().extension.rise = None;
        append_from(cx, origin, invoice, FactKind::RiseAccepted(rise));
    });
    forget_amount_refusals(cx, invoice, false);
}

/// Whether the source's limit accepts the rise.
///
/// A row also rises when a deposit that it had counted is lost. So the limit holds only while no
/// money is known or can still come: the invoice has no entry and no unresolved attempt, and its
/// row has never listed a payment. Accepted rises fill at most half of the journal.
fn is_within_limit(invoice: &Invoice, rise: &Rise) -> bool {
    let journal = invoice.journal();
    let lists_payment =
        |row: &Row| !row.counted.is_empty() || row.closed_by.iter().flatten().next().is_some();
    let shows_money = |fact: &Fact| match &fact.kind {
        FactKind::Entry(_) => true,
        FactKind::RowReported(row) | FactKind::RowAssumed(row) => lists_payment(row),
        FactKind::RiseAccepted(earlier) => !earlier.counted.is_empty(),
        _ => false,
    };
    let first = invoice
        .submission
        .as_ref()
        .map_or(0, |submission| submission.amount.get());
    rise.accepted_max > 0
        && rise.open.get().saturating_sub(first) <= rise.accepted_max
        && rise.counted.is_empty()
        && !journal.iter().any(shows_money)
        && invoice.unresolved_attempt().is_none()
        && journal.len() < FACTS_MAX / 2
}
