//! The three ways to take something back. None removes a fact.
//!
//! - An *undo* leaves the invoice as it would have been without the action.
//! - A *correction* gives a typed entry another amount or date.
//! - A *strike* voids any entry. It gives the sums of an undo, but starts no charge.

use billing_account::{Account, Line};
use billing_types::{
    ActionKind, AmountMinor, AuditEvent, CorrectEntry, EntryDate, EntryKind, Evidence, Fact,
    FactKind, Origin, Reference, Rejection, Reply, StrikePayment, UndoAction, UndoWarning,
    UndoableAction, invalid,
};

use super::additions::{
    await_retry_after_typed, corrects_guessed_amounts, end_wait_after_undo, undoes_all_entries,
};
use super::change::{append_facts, change_money};
use super::doubts::doubt_money_back;
use super::entries::check_credit;
use super::journal::{append_fact, check_entry_limit, check_room};
use super::returns::audit_void;
use super::status::MoneyChangeCause;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Takes one of the invoice's undoable actions back. A repeat changes nothing.
pub(crate) fn undo_action(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    undo: &UndoAction,
    undoable: &[UndoableAction],
) -> Result<Reply, Rejection> {
    let journal = invoice.journal();
    let fact = journal
        .get(undo.number as usize)
        .filter(|fact| fact.recorded_at == undo.recorded_at)
        .ok_or_else(|| invalid("number", "that of an action on this invoice"))?;
    let undone = match &fact.kind {
        // An undone payment leaves no trace, so that news can bring it after all.
        FactKind::Entry(posting)
            if posting.kind != EntryKind::Payment || !undoes_all_entries(cx) =>
        {
            FactKind::Retracted {
                entry: posting.id.clone(),
            }
        }
        _ => FactKind::Undone {
            position: undo.number,
        },
    };
    if journal.iter().any(|fact| fact.kind == undone) {
        return invoice.status_reply();
    }
    let mut facts = vec![undone];
    let mut rise = None;
    match &fact.kind {
        FactKind::RiseAccepted(accepted) => rise = Some(accepted.clone()),
        FactKind::Requeued => {
            let waivers = waivers_of_reopening(&journal, undo.number as usize);
            facts.extend(waivers.map(|waiver| FactKind::Undone {
                position: waiver as u32,
            }));
        }
        FactKind::VoidRowDecided(_) => {
            let splits = splits_of_answer(&journal, undo.number as usize);
            facts.extend(splits.map(|split| FactKind::Undone {
                position: split as u32,
            }));
        }
        _ => {}
    }
    let action = undoable
        .iter()
        .find(|action| action.number == undo.number)
        .ok_or_else(|| invalid("number", "that of an operator's action which still stands"))?;
    match action.warning.filter(|_| !cx.act.confirmed) {
        Some(UndoWarning::MoneyMovedSince) => {
            return Err(invalid(
                "confirmed",
                "true: money was charged or refunded since",
            ));
        }
        Some(UndoWarning::NotByOperator) => {
            let bound = "true: a worker or an earlier version has made this strike";
            return Err(invalid("confirmed", bound));
        }
        None => check_room(invoice)?,
    }
    let what = AuditEvent::Undone {
        action: action.kind,
        entry: action.entry.clone(),
        reason: undo.reason.clone(),
    };
    cx.audit_invoice(&invoice.id, what);
    cx.evidence = undo
        .reason
        .clone()
        .or(Evidence::new("an operator has undone it").ok());
    if action.kind == ActionKind::Cancellation {
        invoice.change().extension.stop_reason = None;
    }
    if let Some(entry) = action
        .entry
        .as_ref()
        .filter(|_| action.kind == ActionKind::Dispute)
    {
        end_wait_after_undo(cx, invoice, entry);
    }
    if let Some(rise) = rise {
        // The ledger asks again, about the newest amount that it has heard of.
        invoice.change().extension.rise.get_or_insert(rise);
    }
    append_facts(cx, invoice, MoneyChangeCause::Correction, facts)
}

/// Returns the positions of the splits that belong to the answer at this position.
fn splits_of_answer(journal: &[Fact], position: usize) -> impl Iterator<Item = usize> {
    (position + 1..journal.len()).take_while(|next| {
        let fact = &journal[*next];
        fact.origin == Origin::Ledger && matches!(fact.kind, FactKind::Split { .. })
    })
}

/// Returns the positions of the facts with which the reopening at this position has given up the rest.
fn waivers_of_reopening(journal: &[Fact], position: usize) -> impl Iterator<Item = usize> {
    (position + 1..journal.len()).take_while(move |next| {
        let fact = &journal[*next];
        fact.recorded_at == journal[position].recorded_at
            && matches!(
                fact.kind,
                FactKind::Waived(_) | FactKind::RefundExplained { .. }
            )
    })
}

/// Gives a typed entry, or an own invoice's payment in question, another amount or date. A
/// repeat changes nothing. To bring back an entry that was struck or undone, or an earlier
/// amount, the act must be confirmed: it may be a late copy of an earlier request.
pub(crate) fn correct_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    correct: &CorrectEntry,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let id = &correct.entry;
    let is_guess = corrects_guessed_amounts(cx, invoice) && account.question_about(id).is_some();
    let line = account
        .book
        .line(id)
        .filter(|line| match line.kind() {
            EntryKind::Payment => {
                let is_charged = account.book.is_plain(line.position) && line.is_typed(&account);
                (is_guess || is_charged) && line.posting.share_of.is_none()
            }
            _ => line.is_typed(&account),
        })
        .ok_or_else(|| invalid("entry_id", "that of an entry which a person has typed"))?;
    let amount = correct.amount.or(line.posting.amount);
    let amount = amount.ok_or_else(|| invalid("amount_minor", "set: the entry has no amount"))?;
    let date = correct.date.or(line.posting.date);
    let is_void = line.void.is_some();
    if !is_void && line.posting.amount == Some(amount) && line.posting.date == date {
        return invoice.status_reply();
    }
    if (is_void || had_values(invoice, id, amount, date)) && !cx.act.confirmed {
        return Err(invalid(
            "confirmed",
            "true: this entry was struck, undone or corrected",
        ));
    }
    check_room(invoice)?;
    if is_void {
        check_entry_limit(invoice, &account)?;
    }
    check_new_amount(cx, invoice, &account, line, amount.get())?;
    if is_void {
        await_retry_after_typed(cx, invoice, line.kind());
    }
    change_money(cx, invoice, MoneyChangeCause::Correction, |cx, invoice| {
        let entry = id.clone();
        append_fact(
            cx,
            invoice,
            FactKind::Corrected {
                entry,
                amount,
                date,
            },
        );
        audit_correction(cx, invoice, id, amount, correct.reason.clone());
    });
    invoice.status_reply()
}

/// Refuses an amount that the entry could not have had when it was recorded, or that is less
/// than a transfer's refunds, disputes and shares.
fn check_new_amount(
    cx: &mut Context,
    invoice: &Invoice,
    account: &Account,
    line: &Line,
    amount: u64,
) -> Result<(), Rejection> {
    let rise = amount.saturating_sub(if line.counts { line.amount } else { 0 });
    let payment = line.kind().payment().and_then(|id| account.book.line(id));
    let left = payment.map(|payment| {
        payment.amount
            - if line.is_refund() {
                payment.refunded
            } else {
                payment.lost
            }
    });
    let gone = line.refunded + line.lost + line.moved;
    if *line.kind() == EntryKind::CreditNote && rise > 0 {
        cx.act.even_if_paid |= line.counts;
        check_credit(cx, invoice, account, Some(rise))?;
        let is_paid = rise > account.balance.due + account.balance.gap;
        if is_paid && !cx.act.confirmed && !invoice.awaits_debt() {
            return Err(invalid(
                "confirmed",
                "true: the credit note is then above the amount due",
            ));
        }
        Ok(())
    } else if left.is_some_and(|left| rise > left) {
        Err(invalid(
            "amount_minor",
            "at most what is left of the payment",
        ))
    } else if line.counts && amount < gone.min(line.amount) {
        Err(invalid(
            "amount_minor",
            "at least what was refunded or split off",
        ))
    } else {
        Ok(())
    }
}

/// Whether the entry has had this amount and date at any time.
fn had_values(
    invoice: &Invoice,
    id: &Reference,
    wanted: AmountMinor,
    on: Option<EntryDate>,
) -> bool {
    invoice.journal().iter().any(|fact| match &fact.kind {
        FactKind::Entry(posting) => {
            posting.id == *id && posting.amount == Some(wanted) && posting.date == on
        }
        FactKind::Corrected {
            entry,
            amount,
            date,
        } => entry == id && *amount == wanted && *date == on,
        _ => false,
    })
}

pub(crate) fn audit_correction(
    cx: &mut Context,
    invoice: &Invoice,
    id: &Reference,
    amount: AmountMinor,
    reason: Option<Evidence>,
) {
    let what = AuditEvent::EntryCorrected {
        id: id.clone(),
        amount,
        currency: invoice.currency(),
        reason,
    };
    cx.audit_invoice(&invoice.id, what);
}

pub(crate) fn strike_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    strike: &StrikePayment,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let id = &strike.reference;
    match account.book.line(id) {
        Some(line) if line.is_payer_asked => disown_payment(cx, invoice, strike)?,
        _ if account.book.is_void(id) && account.question_about(id).is_none() => {}
        // Clients of earlier releases strike a payment that the bank has taken back.
        Some(line) if line.is_all_lost() => {}
        // The ledger would copy the dispute to the share again.
        Some(line) if line.counts && account.book.is_copied_dispute(line) => {
            let bound = "no dispute of a share: strike it on the invoice of its payment";
            return Err(invalid("reference", bound));
        }
        Some(line) => {
            check_room(invoice)?;
            change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
                let entry = id.clone();
                append_fact(cx, invoice, FactKind::Struck { entry });
                audit_void(cx, invoice, line, strike.evidence.clone());
                doubt_money_back(cx, invoice, id);
            });
        }
        None => {
            let bound = "that of a payment which is recorded for the invoice";
            return Err(invalid("reference", bound));
        }
    }
    invoice.status_reply()
}

/// Records an operator's word that the payment in question is not for this invoice. Unlike any
/// other strike it is no loss, so the invoice goes on as before the question.
fn disown_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    strike: &StrikePayment,
) -> Result<(), Rejection> {
    check_room(invoice)?;
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        let entry = strike.reference.clone();
        append_fact(cx, invoice, FactKind::Struck { entry });
        let what = AuditEvent::PaymentDisowned {
            payment: strike.reference.clone(),
            evidence: strike.evidence.clone(),
        };
        cx.audit_invoice(&invoice.id, what);
    });
    Ok(())
}
