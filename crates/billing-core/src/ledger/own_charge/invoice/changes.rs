//! Lets an application cancel and retry its invoice, and record a transfer or a credit note. Leaves
//! the money to the rules that every invoice has. See docs/internals/own-invoices.md.

use billing_types::limits::OWN_RETRIES_MAX;
use billing_types::{
    AmountMinor, Awaited, CancelDebt, CancelInvoice, EntryKind, Evidence, OwnChange, OwnEntry,
    OwnInvoiceView, Owner, PersonReason, RecordEntry, Reference, Rejection, RetryInvoice,
    ReviewReason, invalid, rule,
};

use super::versions::follow_version;
use super::waivers::{reopen, was_reopened};
use crate::digest::{Tag, digest};
use crate::ledger::collection::{Note, needs_person, open_matter, store_note};
use crate::ledger::money::{cancel_debt, check_news_recorded, record_early, retry_invoice};
use crate::ledger::own_charge::next_call::with_next_call;
use crate::ledger::own_charge::no_charge::await_next_call;
use crate::ledger::own_charge::state::{check_is_own, give_to_application, own_state};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Applies the change. All but a retry may come before the first Begin. Refuses an invoice that
/// workers may charge.
pub(crate) fn apply_change(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    change: &OwnChange,
) -> Result<(), Rejection> {
    check_is_own(invoice)?;
    match change {
        OwnChange::Cancel { reason } => cancel_own(cx, invoice, reason.clone()),
        OwnChange::Retry { id } => retry_own(cx, invoice, id),
        OwnChange::ChargeRise { id, amount } => charge_rise(cx, invoice, id, *amount),
        // `apply/own_charge.rs` takes its steps, between which other invoices may change.
        OwnChange::Submit(_) => Ok(()),
        OwnChange::Transfer(entry) => record_own(cx, invoice, entry, EntryKind::Transfer),
        OwnChange::CreditNote(entry) => record_own(cx, invoice, entry, EntryKind::CreditNote),
    }
}

/// Makes a changed invoice an own one, and lets a waiting version count.
pub(crate) fn follow_change(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if !invoice.has_own_charges() {
        give_to_application(invoice);
        await_next_call(cx, invoice);
    }
    follow_version(cx, invoice);
}

/// Cancels the unpaid rest. During a charge, the cancellation counts when the attempt ends. After a
/// person has reopened the invoice, it gives up nothing, so that the open sum is listed.
fn cancel_own(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    reason: Option<Evidence>,
) -> Result<(), Rejection> {
    if invoice.is_cancelled() {
        return Ok(());
    }
    // A withdrawal needs an open invoice, and then asks for the missing outcome again.
    if invoice.phase == Phase::Review(ReviewReason::Unanswered)
        && invoice.unresolved_attempt().is_some()
        && invoice.balance().due > 0
    {
        invoice.change().set_phase(Phase::Ready);
    }
    cx.act.may_be_repeat = was_reopened(invoice);
    let mut debt = CancelDebt::from(&CancelInvoice {
        invoice: invoice.id.clone(),
        reason,
    });
    debt.even_if_unknown = rule!(EarlyCancellationHolds);
    cancel_debt(cx, invoice, &debt).map(drop)
}

/// Starts a new round of attempts, or ends the wait after a decline. Each id counts once, also if
/// there is nothing to retry: its late repeat could otherwise charge returned money.
fn retry_own(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
) -> Result<(), Rejection> {
    let Some(digest) = new_retry_id(cx, invoice, id)? else {
        return Ok(());
    };
    // The ledger may lack payments or a won dispute, or an operator may be correcting a mistake.
    let is_for_operator = invoice.asks_about_look_up()
        || check_news_recorded(invoice).is_err()
        || invoice.extension.grace_until > Some(cx.scalars.now);
    if invoice.is_open() && !invoice.may_be_charged() && !is_for_operator {
        let retry = RetryInvoice {
            invoice: invoice.id.clone(),
            reason: Evidence::new(&format!("its application has asked, for {id}")).ok(),
            only_waiting: false,
        };
        let had_failed = invoice.phase == Phase::Failed;
        retry_invoice(cx, invoice, &retry)?;
        if had_failed && invoice.phase != Phase::Failed && invoice.is_open_debt() {
            store_note(cx, invoice, Note::Retry);
        }
    }
    keep_retry_id(invoice, digest);
    Ok(())
}

/// Makes the open sum of a paid invoice due, if only a higher total has caused it. Any other open
/// sum is for a person. For example, a fee raises 49 to 54 after the payment, and 5 become due.
fn charge_rise(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    amount: AmountMinor,
) -> Result<(), Rejection> {
    let Some(digest) = new_retry_id(cx, invoice, id)? else {
        return Ok(());
    };
    let account = invoice.account();
    let open = account.sums.uncollected();
    let is_rise = invoice.phase == Phase::Paid
        && open > 0
        && account.book.cancellation.is_none()
        && account.is_open_by_rise()
        && account.unexplained_refunds(&invoice.journal()).is_empty()
        && invoice.next_debt().is_none()
        && open_matter(invoice) == Some(PersonReason::InvoiceChanged);
    if !is_rise {
        let bound = "that of a paid invoice that only a higher total has left with an open sum";
        return Err(invalid("invoice_id", bound));
    }
    if amount.get() != open {
        return Err(invalid("amount_minor", format!("{open}, which is open")));
    }
    let reason = Evidence::new(&format!("its application has asked, for {id}")).ok();
    reopen(cx, invoice, amount, reason)?;
    keep_retry_id(invoice, digest);
    Ok(())
}

/// Returns the digest of a retry's id, or None if the invoice has had that id.
fn new_retry_id(
    cx: &mut Context,
    invoice: &InvoiceHandle,
    id: &Reference,
) -> Result<Option<u64>, Rejection> {
    invoice.check_is_invoice()?;
    let digest = digest(Tag::RetryId, id, &mut cx.scratch) as u64;
    let known = invoice.extension.retry_ids.as_deref().unwrap_or_default();
    if known.contains(&digest) && rule!(RetryCountsOnce) {
        return Ok(None);
    }
    if known.len() >= OWN_RETRIES_MAX {
        let bound = format!(
            "that of an invoice with fewer than {OWN_RETRIES_MAX} retries by its application"
        );
        return Err(invalid("invoice_id", bound));
    }
    Ok(Some(digest))
}

fn keep_retry_id(invoice: &mut InvoiceHandle, digest: u64) {
    let known = invoice.change().extension.retry_ids.get_or_insert_default();
    known.reserve_exact(1);
    known.push(digest);
}

fn record_own(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    entry: &OwnEntry,
    kind: EntryKind,
) -> Result<(), Rejection> {
    let mut record = RecordEntry::new(&invoice.id, &entry.id, kind);
    record.amount = Some(entry.amount);
    record.currency = Some(entry.currency);
    record.at = entry.at;
    let awaited = Awaited {
        owner: Some(Owner::Api),
        ..Awaited::default()
    };
    record_early(cx, invoice, &record, &awaited).map(drop)
}

pub(crate) fn own_invoice_of(cx: &Context, invoice: &Invoice, to_refund: u64) -> OwnInvoiceView {
    let balance = invoice.balance();
    let state = with_next_call(cx, invoice, own_state(cx, invoice, true), to_refund);
    let mut view = OwnInvoiceView::new(invoice.id.clone(), state);
    view.debt = invoice.debt();
    view.version = invoice.highest_version();
    view.credited = balance.credited;
    view.paid = balance.paid;
    view.refunded = balance.refunded;
    view.returned = balance.disputed;
    view.due = balance.due;
    view.needs_person = needs_person(cx, invoice);
    view
}
