//! What an operator's "charged" does in release 8 for a payment that counts already. From release 9
//! it does nothing, and each of these meanings has an answer of its own.

use billing_account::{Account, Line, Question};
use billing_types::{EntryKind, Fact, FactKind, Origin, Reference, Rejection, invalid};

use super::waivers::{keep, may_keep, waive};
use crate::ledger::money::{MoneyChangeCause, append_fact, change_money, needs_review};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// What an operator's "charged" does for a payment that counts already.
enum Confirmation {
    /// The merchant keeps this much of the excess.
    Keep(u64),
    /// The merchant gives up this open sum.
    GiveUp(u64),
    /// The question about the payment ends, and no sum changes.
    EndQuestion,
    Nothing,
}

/// What an operator's "charged" has just done. The same command may then be its repeat.
#[derive(Clone, Copy)]
enum LastReport {
    Recorded,
    Confirmed,
}

/// Takes an operator's "charged" for a payment that counts already. A command that may be a
/// repeat keeps money only if the act is confirmed or has a version.
pub(crate) fn confirm_own_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    payment: &Line,
) -> Result<(), Rejection> {
    let id = payment.id();
    let last_report = last_report_of(invoice, id);
    let is_deliberate = cx.act.is_deliberate();
    match confirmation_of(invoice, account, payment, last_report) {
        Confirmation::Keep(_) if last_report.is_some() && !is_deliberate => {
            let bound = "set: this payment is confirmed already, and a second confirmation \
                         keeps the money that is too much";
            return Err(invalid("confirmed", bound));
        }
        Confirmation::Keep(kept) => keep(cx, invoice, account, id, kept),
        Confirmation::GiveUp(open) => waive(cx, invoice, account, open.cast_signed(), None),
        Confirmation::EndQuestion => {
            change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
                append_fact(cx, invoice, FactKind::Confirmed { entry: id.clone() });
            });
        }
        Confirmation::Nothing => {}
    }
    Ok(())
}

/// Decides what an operator's "charged" does for a payment that counts already. It answers the
/// question about that payment. If the invoice has no question, it decides about the sum.
fn confirmation_of(
    invoice: &Invoice,
    account: &Account,
    payment: &Line,
    last_report: Option<LastReport>,
) -> Confirmation {
    let question = account.question_about(payment.id());
    let has_question = !account.questions.is_empty()
        || account.rule_change.is_some()
        || invoice.share_question().is_some();
    let kept = may_keep(account, payment);
    let open = account.sums.uncollected();
    // A review without a question waits for this command.
    let is_awaited = matches!(invoice.phase, Phase::Review(_)) && !needs_review(invoice);
    match (question, last_report) {
        _ if invoice.unresolved_attempt().is_some() => Confirmation::Nothing,
        (None, _) if has_question => Confirmation::Nothing,
        _ if kept > 0 => Confirmation::Keep(kept),
        (_, Some(LastReport::Confirmed)) => Confirmation::Nothing,
        // These have other answers.
        (Some(Question::PaidBeforeCancellation | Question::Short), _) => Confirmation::Nothing,
        (Some(_), _) => Confirmation::EndQuestion,
        (None, None) if open > 0 => Confirmation::GiveUp(open),
        (None, _) if is_awaited => Confirmation::EndQuestion,
        (None, _) => Confirmation::Nothing,
    }
}

/// Returns the newest change of the journal, if that is an operator's "charged" for this payment.
fn last_report_of(invoice: &Invoice, id: &Reference) -> Option<LastReport> {
    let journal = invoice.journal();
    // The facts that come with an entry.
    let is_remark =
        |fact: &&Fact| matches!(fact.kind, FactKind::Debit { .. } | FactKind::Dated { .. });
    let fact = journal.iter().rfind(|fact| !is_remark(fact))?;
    match &fact.kind {
        FactKind::Confirmed { entry } if entry == id => Some(LastReport::Confirmed),
        FactKind::Entry(posting) if posting.id == *id && posting.kind == EntryKind::Payment => {
            (fact.origin == Origin::Operator).then_some(LastReport::Recorded)
        }
        _ => None,
    }
}
