//! `billingctl invoice undo`, `correct`, `answer` and `requeue --amount`: an operator takes an action
//! back, corrects an entry, or answers a question of the journal.

use billing_client::is_denied;
use billing_explain::entry::typed_date;
use billing_explain::{
    balance::{entry_amount, kind_name},
    books::{needs_operator, outcome},
    entry::{correction, minor_or_zero, minor_units},
    facts::EntryFacts,
    journal::{action_name, undo_warning},
};
use billing_proto::v1::{
    AcceptNewRulesAction, AcceptRepeatsAction, AcceptRiseAction, ActRequest, AnswerEntryAction,
    CheckFailedRefundsAction, CheckLateReturnAction, CheckLookUpAction, ConfirmDueAction,
    DecideVoidRowAction, EntryAnswer, ExplainRefundAction, GiveUpAction, KeepAction, ReopenAction,
    StateGiftAction, StateTotalAction, VoidRowAnswer, act_request::Action,
};

use super::{
    act::{self, Proposal},
    context::Context,
    entry::refused,
};
use crate::{
    args::{Answer, Correct, Preview, Selection, Undo},
    failure::{Exit, Problem},
    output::{InvoiceFacts, invoice::with_entry, undoable::UndoableRow},
    text::{flag, id_argument, quoted},
};

/// Undoes the action that `--action` names. Without it, lists the actions that can be undone.
pub async fn undo(mut context: Context<'_, '_>, undo: Undo) -> Result<Exit, Problem> {
    let state = context.cluster.invoice(&undo.invoice_id).await?;
    let Some(id) = undo.action else {
        return list(context, &state);
    };
    // The ledger tells an action that is undone already from one that never was.
    let listed = state.undoable().iter().find(|action| action.id == id);
    let name = listed.map_or(format!("action {id}"), |action| action_name(&state, action));
    let reason = undo.reason.unwrap_or_default();
    let proposal = Proposal {
        state: &state,
        action: Action::Undo(id.undo(&undo.invoice_id, &reason)),
        printed_id: &undo.invoice_id,
        effect: format!("this undoes {name}"),
        warning: listed.and_then(undo_warning),
    };
    proposal.run(&mut context, &undo.preview).await
}

fn list(mut context: Context<'_, '_>, state: &InvoiceFacts) -> Result<Exit, Problem> {
    let rows = UndoableRow::all(state, &context.streams.local_time_zone);
    let has_rows = !rows.is_empty();
    let empty = "nothing can be undone.";
    context.printer().rows("actions", rows, false, empty)?;
    if has_rows {
        context.say(&format!(
            "next: nothing changed; to undo one: billingctl invoice undo {} --action ACTION",
            id_argument(state.invoice_id())
        ));
    }
    Ok(Exit::Done)
}

/// Gives a typed entry another amount or date. Also brings back one that was struck or undone.
pub async fn correct(mut context: Context<'_, '_>, correct: Correct) -> Result<Exit, Problem> {
    let reference = &correct.reference;
    let state = context.cluster.invoice(&correct.invoice_id).await?;
    let entry = typed_entry(&state, reference)?;
    let now = context.now_for(&correct.zone, &[correct.date]);
    let amount = correct.amount.as_deref();
    let mut action = correction(&state, reference, amount, correct.date, &now)
        .map_err(|mistake| refused(&mistake, &state))?;
    action.reason = correct.reason.unwrap_or_default();
    let proposal = Proposal {
        state: &state,
        action: Action::Correct(action),
        printed_id: &correct.invoice_id,
        effect: format!(
            "this corrects the {} \"{reference}\" of {}",
            kind_name(entry.kind),
            entry_amount(entry)
        ),
        warning: None,
    };
    proposal.run(&mut context, &correct.preview).await
}

/// Returns the entry with this reference. Refuses one that no person has typed, unless it is an
/// application's payment in question.
fn typed_entry<'a>(state: &'a InvoiceFacts, reference: &str) -> Result<&'a EntryFacts, Problem> {
    let invoice_id = state.invoice_id();
    let Some(entry) = state.entry(reference) else {
        return Err(Problem::refused(
            format!("invoice {invoice_id} has no entry {reference}"),
            format!(
                "see its entries: billingctl invoice get {}",
                id_argument(invoice_id)
            ),
        ));
    };
    if let Some(holder) = &entry.split_from {
        return Err(Problem::refused(
            format!("{reference} is a part of a payment of invoice {holder}"),
            format!(
                "correct the split: billingctl invoice split {} {} {} --amount AMOUNT",
                id_argument(holder.as_str()),
                flag("--payment", reference),
                flag("--to", invoice_id)
            ),
        ));
    }
    if !entry.is_typed && !state.is_correctable(entry) {
        return Err(Problem::refused(
            format!("the provider has reported {reference}, so it cannot be corrected"),
            "if it does not belong to this invoice, read billingctl charge strike --help",
        ));
    }
    Ok(entry)
}

/// Makes this amount due on a paid or cancelled own invoice, and gives up the rest.
pub async fn reopen(
    mut context: Context<'_, '_>,
    selection: &Selection,
    amount: &str,
    reason: &str,
) -> Result<Exit, Problem> {
    // clap accepts an amount only with an id.
    let id = selection.invoice_id.as_deref().unwrap_or_default();
    let state = context.cluster.invoice(id).await?;
    let minor =
        minor_units(amount, state.currency_code()).map_err(|mistake| refused(&mistake, &state))?;
    let proposal = Proposal {
        state: &state,
        action: Action::Reopen(ReopenAction::new(id, minor, reason)),
        printed_id: id,
        effect: format!(
            "this makes {} due, and gives up whatever else is unpaid",
            state.amount_text(minor)
        ),
        warning: None,
    };
    let preview = Preview {
        dry_run: selection.dry_run,
        yes: selection.yes,
    };
    proposal.run(&mut context, &preview).await
}

/// Answers a question that keeps an invoice in REVIEW, or the question about a job's repeats. Also
/// states the total of a row.
pub async fn answer(mut context: Context<'_, '_>, answer: Answer) -> Result<Exit, Problem> {
    let id = &answer.invoice_id;
    let state = context.cluster.invoice(id).await?;
    // clap accepts exactly one answer.
    if let Some((total, other)) = answer.total.as_ref().zip(answer.other_money.as_ref()) {
        return state_total(context, &state, total, other).await;
    }
    let action = if let Some(refund) = answer.gift.as_ref().or(answer.overpayment.as_ref()) {
        Action::ExplainRefund(ExplainRefundAction::new(id, refund, answer.gift.is_some()))
    } else if let [refund, amount] = answer.part_gift.as_slice() {
        let minor = minor_units(amount, state.currency_code())
            .map_err(|mistake| refused(&mistake, &state))?;
        Action::StateGift(StateGiftAction::new(id, refund, minor))
    } else if let Some(amount) = &answer.still_owed {
        let minor = minor_units(amount, state.currency_code())
            .map_err(|mistake| refused(&mistake, &state))?;
        Action::ConfirmDue(ConfirmDueAction::new(id, minor))
    } else if let Some(amount) = &answer.give_up {
        let minor = minor_units(amount, state.currency_code())
            .map_err(|mistake| refused(&mistake, &state))?;
        Action::GiveUp(GiveUpAction::new(id, minor))
    } else if let [entry, amount] = answer.keep.as_slice() {
        let minor = minor_units(amount, state.currency_code())
            .map_err(|mistake| refused(&mistake, &state))?;
        Action::Keep(KeepAction::new(id, entry, minor))
    } else if answer.refund_checked {
        Action::CheckFailedRefunds(CheckFailedRefundsAction::new(id))
    } else if answer.look_up_checked {
        Action::CheckLookUp(CheckLookUpAction::new(id))
    } else if answer.return_checked {
        Action::CheckLateReturn(CheckLateReturnAction::new(id))
    } else if answer.repeats_checked {
        Action::AcceptRepeats(AcceptRepeatsAction::new(id))
    } else if let Some(mut action) = answer_about_entry(&answer) {
        if let Some(date) = answer.date {
            let now = context.now_for(&answer.zone, &[Some(date)]);
            let date = typed_date(date, &now).map_err(|mistake| refused(&mistake, &state))?;
            action.at = Some(date.at);
            action.day = date.day;
        }
        Action::AnswerEntry(action)
    } else if let Some(action) = answer_about_row(&state, &answer)? {
        action
    } else {
        Action::AcceptNewRules(AcceptNewRulesAction::new(id))
    };
    let client = context.cluster.client().await?;
    // A repeat could answer the next question, which is about a further part of the refund.
    let mut request = ActRequest::new(action);
    request.version = state.journal.as_ref().map(|journal| journal.version);
    let see = format!(
        "before you answer again, see whether this answer is recorded: billingctl invoice explain {}",
        id_argument(id)
    );
    let now = client.act(request).await;
    let now = now.map_err(|failure| act::problem(&state, failure).if_unknown(&see))?;
    act::print_result(&mut context, id, now).await
}

/// States the total and the other money of an invoice from a table, and says what follows. The ledger
/// refuses them if the invoice has changed since `state` was read.
async fn state_total(
    mut context: Context<'_, '_>,
    state: &InvoiceFacts,
    total: &str,
    other: &str,
) -> Result<Exit, Problem> {
    let id = state.invoice_id();
    if state.source.is_none() {
        return Err(Problem::refused(
            format!("invoice {id} comes from no table"),
            "correct its amount in its file or its application, and record other money with \
             billingctl invoice paid",
        ));
    }
    let minor = |flag: &str, text: &str| {
        minor_or_zero(text, state.currency_code())
            .map_err(|mistake| Problem::refused(format!("{flag}: {mistake}"), ""))
    };
    let total = minor("--total", total)?;
    let stated = StateTotalAction::new(id, total, minor("--other-money", other)?);
    let mut request = ActRequest::new(Action::StateTotal(stated.clone()));
    request.version = state.journal.as_ref().map(|journal| journal.version);
    let client = context.cluster.client().await?;
    let now = client.act(request).await.map_err(|failure| {
        match needs_operator(state, &stated).filter(|_| is_denied(&failure)) {
            Some(why) => Problem::failed(why, "nothing changed; ask an operator"),
            None => act::problem(state, failure),
        }
    })?;
    // The total is recorded, whether or not the invoice can be read now.
    let after = context.cluster.invoice(id).await.ok();
    let format = context.options.output;
    context.print(with_entry(id.to_owned(), now, after.as_ref(), format))?;
    if let Some(after) = after {
        context.say(&outcome(&after));
        act::say_next(&mut context, &after);
    }
    Ok(Exit::Done)
}

/// Returns the action for an answer about an application's entry or news. None: it is another answer.
fn answer_about_entry(answer: &Answer) -> Option<AnswerEntryAction> {
    let id = &answer.invoice_id;
    if let [entry, other] = answer.same_payment.as_slice() {
        let mut join = AnswerEntryAction::new(id, entry, EntryAnswer::SamePayment);
        join.same_as_entry_id.clone_from(other);
        return Some(join);
    }
    [
        (&answer.stands, EntryAnswer::Stands),
        (&answer.reversed, EntryAnswer::Reversed),
        (&answer.news_checked, EntryAnswer::NewsChecked),
    ]
    .into_iter()
    .find_map(|(entry, kind)| Some(AnswerEntryAction::new(id, entry.as_ref()?, kind)))
}

/// Returns the action for an answer about a row that has risen or is void. None: it is another answer.
fn answer_about_row(state: &InvoiceFacts, answer: &Answer) -> Result<Option<Action>, Problem> {
    let id = &answer.invoice_id;
    if let Some(amount) = &answer.amount {
        let minor = minor_units(amount, state.currency_code())
            .map_err(|mistake| refused(&mistake, state))?;
        return Ok(Some(Action::AcceptRise(AcceptRiseAction::new(id, minor))));
    }
    let kind = if answer.move_to.is_some() {
        VoidRowAnswer::Move
    } else if answer.refund {
        VoidRowAnswer::Refund
    } else if answer.archived {
        VoidRowAnswer::Archived
    } else {
        return Ok(None);
    };
    if let Some((void, _)) = state.void_row_and_copy().filter(|(void, _)| void != id) {
        return Err(Problem::refused(
            format!("the void row is {void}, not {id}"),
            format!("repeat the command for {}", quoted(void)),
        ));
    }
    let mut decision = DecideVoidRowAction::new(id, kind);
    decision.to_invoice_id = answer.move_to.clone().unwrap_or_default();
    Ok(Some(Action::DecideVoidRow(decision)))
}
