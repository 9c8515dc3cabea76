//! Finds the invoices of a bulk change, and predicts from their state what happens to each. Changes
//! nothing. The cluster checks each change again when it is made.

use billing_client::Client;
use billing_explain::decline::retry_repeats_decline;
use billing_explain::slips::{NewMoney, Slip, same_transfer, slips};
use billing_proto::balance::BALANCES_MAX;
use billing_proto::v1::{self, InvoiceStatus};
use billing_types::{ActionKind, AuditEvent, AuditRecord, CHAIN_START, InvoiceId, Rejection};
use futures::TryStreamExt;
use jiff::tz::TimeZone;

use super::{Action, Change, ChangeOutcome, INVOICES_MAX, PAYS_A_PART};
use crate::{
    args::{Filter, Zone},
    commands::{
        context::{Context, PAGE_ROWS, call_each},
        list::matching,
    },
    failure::{Problem, or_rejection},
    output::InvoiceFacts,
    refusal::explained,
    text::counted,
};

/// Reads each invoice, and plans one change for each id, in the same order. The change of an
/// unknown id is refused.
pub async fn by_id(
    context: &mut Context<'_, '_>,
    wanted: Vec<(String, Action<'_>)>,
) -> Result<Vec<Change>, Problem> {
    let client = &context.cluster.client().await?;
    let mut progress = context.progress(Some(wanted.len() as u64));
    let mut changes = Vec::with_capacity(wanted.len());
    let read = async {
        for part in wanted.chunks(BALANCES_MAX) {
            changes.extend(named_changes(client, part).await?);
            progress.update(changes.len() as u64, &format!("{} read", changes.len()));
        }
        Ok(())
    };
    let ended = read.await;
    progress.finish();
    ended.map(|()| changes)
}

/// Reads the invoices in one call.
async fn named_changes(
    client: &Client,
    wanted: &[(String, Action<'_>)],
) -> Result<Vec<Change>, Problem> {
    let ids = wanted.iter().map(|(id, _)| id.as_str());
    let ids: Vec<_> = ids.filter(|id| InvoiceId::new(id).is_ok()).collect();
    let mut states = or_rejection(client.get_balances(&ids, false).await)?.map(Vec::into_iter);
    let mut next_state = |id: &str| {
        let invoice = InvoiceId::new(id)?;
        let states = states.as_mut().map_err(|rejection| rejection.clone())?;
        states
            .next()
            .flatten()
            .ok_or(Rejection::NotFound { invoice })
    };
    let change = |(id, action): &(String, Action<'_>)| match next_state(id) {
        Ok(state) => named_change(*action, state.into()),
        Err(rejection) => Change::refused(id.clone(), explained(&rejection).what),
    };
    Ok(wanted.iter().map(change).collect())
}

/// Plans one change for each matching invoice. Without `--status`, skips those whose status does
/// not suit the action, and says how many. Refuses an empty `--customer`, and more than
/// [`INVOICES_MAX`] invoices.
pub async fn by_filter(
    context: &mut Context<'_, '_>,
    filter: &Filter,
    zone: &Zone,
    action: Action<'_>,
) -> Result<Vec<Change>, Problem> {
    // An unset shell variable must not select all customers.
    if filter.customer.as_deref() == Some("") {
        return Err(Problem::failed(
            "--customer is empty",
            "nothing changed; name a customer",
        ));
    }
    let client = context.cluster.client().await?;
    let now = context.now_for(zone, &[filter.due_since, filter.due_before]);
    let mut invoices = Box::pin(matching(&client, filter, &now, PAGE_ROWS, false)?);
    let mut changes = Vec::new();
    let mut skipped = 0;
    while let Some(state) = invoices.try_next().await? {
        if filter.status.is_empty() && !is_selected_by_default(action, state.api_status()) {
            skipped += 1;
        } else if changes.len() < INVOICES_MAX {
            changes.push(selected_change(action, state, now.time_zone()));
        } else {
            return Err(Problem::refused(
                format!("the filter selects more than {INVOICES_MAX} invoices"),
                "nothing changed; narrow the filter, or pass the ids in several files",
            ));
        }
    }
    if skipped > 0 {
        let statuses = match action {
            Action::Requeue(_) => "other than FAILED",
            Action::Cancel(_) | Action::MarkPaid(_) => "PAID, CANCELLED or REVIEW",
        };
        context.say(&format!(
            "skipped {} with status {statuses}",
            counted(skipped, "invoice")
        ));
    }
    Ok(changes)
}

/// Refuses each planned cancellation of an invoice on which an operator has undone a cancellation,
/// because an old file or a job may only be repeating that mistake. A history costs the node far
/// more than an invoice, so this reads only those that can have an undo.
pub async fn refuse_undone_cancellations(
    context: &mut Context<'_, '_>,
    changes: &mut [Change],
) -> Result<(), Problem> {
    let client = &context.cluster.client().await?;
    let planned = changes
        .iter()
        .enumerate()
        .filter(|(_, change)| change.outcome == ChangeOutcome::Planned && change.may_have_undo)
        .map(|(index, change)| (index, change.invoice.invoice_id.clone()))
        .collect();
    let read = |(index, invoice_id): (usize, String)| async move {
        let history = or_rejection(client.get_invoice_history(&invoice_id, false).await)?;
        Ok((index, history.unwrap_or_default()))
    };
    call_each(planned, read, |(index, history)| {
        if history.iter().any(undoes_cancellation) {
            let reason =
                "an operator has undone its cancellation: if it is not owed, cancel it by its id";
            changes[index].outcome = ChangeOutcome::Refused(reason.to_owned());
        }
    })
    .await
}

/// An action and its undo are two facts of the journal. Its version counts at least the facts and
/// the statements of the debt.
fn may_have_undo(state: &InvoiceFacts) -> bool {
    let journal = state.journal.as_ref();
    journal.is_none_or(|journal| journal.version.saturating_sub(state.revision) >= 2)
}

fn undoes_cancellation(record: &v1::AuditRecord) -> bool {
    let event =
        AuditRecord::from_canonical(&record.canonical, CHAIN_START).map(|parsed| parsed.what);
    matches!(
        event,
        Ok(AuditEvent::Undone {
            action: ActionKind::Cancellation,
            ..
        })
    )
}

/// A filter overrides an operator's cancellation, or ends a review, only with `--status`.
fn is_selected_by_default(action: Action<'_>, status: InvoiceStatus) -> bool {
    use InvoiceStatus::{Cancelled, Failed, Paid, Review};
    match action {
        Action::Requeue(_) => status == Failed,
        Action::Cancel(_) | Action::MarkPaid(_) => !matches!(status, Paid | Cancelled | Review),
    }
}

/// Refuses a payment that may be recorded already under another reference, because no flag
/// confirms that for all invoices of a filter.
fn selected_change(action: Action<'_>, state: InvoiceFacts, zone: &TimeZone) -> Change {
    let Action::MarkPaid(reference) = action else {
        return change(action, state);
    };
    let rest = NewMoney {
        kind: v1::EntryKind::Transfer,
        reference,
        amount: 0,
        payment: "",
    };
    let slip = same_transfer(&state, rest, None, zone).or_else(|| other_letter_case(&state, rest));
    match slip {
        Some(slip) => {
            let reason =
                format!("{slip}: if the money has come twice, record it by the invoice's id");
            with_outcome(ChangeOutcome::Refused(reason), state)
        }
        None => change(action, state),
    }
}

fn other_letter_case(state: &InvoiceFacts, new: NewMoney<'_>) -> Option<Slip> {
    slips(state, new)
        .into_iter()
        .find(|slip| matches!(slip, Slip::OtherLetterCase { .. }))
}

/// Unlike a filter, an id lets a payment in full wait for its invoice.
pub fn named_change(action: Action<'_>, state: InvoiceFacts) -> Change {
    let outcome = match (action, state.awaits_debt()) {
        (Action::MarkPaid(payment), true) if is_early_part(&state, payment) => {
            ChangeOutcome::Refused(PAYS_A_PART.to_owned())
        }
        (Action::MarkPaid(_), true) => ChangeOutcome::Planned,
        _ => return change(action, state),
    };
    with_outcome(outcome, state)
}

/// Plans a transfer with an amount, which the caller has checked. None: it is recorded already.
pub fn transfer(state: InvoiceFacts, minor: Option<u64>) -> Change {
    let outcome = minor.map_or(ChangeOutcome::Unchanged, |_| ChangeOutcome::Planned);
    Change {
        transfer_minor: minor,
        ..with_outcome(outcome, state)
    }
}

fn change(action: Action<'_>, state: InvoiceFacts) -> Change {
    with_outcome(predict(action, &state), state)
}

fn with_outcome(outcome: ChangeOutcome, state: InvoiceFacts) -> Change {
    Change {
        outcome,
        transfer_minor: None,
        transfer_date: None,
        open_minor: state.uncancelled_minor(),
        is_in_question: state.to_collect().is_none(),
        status: Some(state.api_status()),
        has_own_charges: state.has_own_charges(),
        may_have_undo: may_have_undo(&state),
        invoice: state
            .into_message()
            .invoice
            .and_then(|sent| sent.invoice)
            .unwrap_or_default(),
    }
}

fn predict(action: Action<'_>, state: &InvoiceFacts) -> ChangeOutcome {
    use InvoiceStatus::{Cancelled, Charging, InDoubt, Paid, Pending, Processing, Review, Waiting};
    let refused = |reason: &str| ChangeOutcome::Refused(reason.to_owned());
    if !state.is_submitted() {
        return refused("it was never submitted");
    }
    let is_settled = state.uncancelled_minor() == 0;
    match (
        action,
        state.api_status(),
        state.payments.as_slice(),
        &state.open_attempt,
    ) {
        (Action::Cancel(_), Cancelled, ..)
        | (Action::Requeue(_), Pending | Processing | Charging | InDoubt | Waiting, ..) => {
            ChangeOutcome::Unchanged
        }
        (Action::Requeue(_), ..) if retry_repeats_decline(state) => {
            refused("its named payment method is declined for good: retry it with --default-method")
        }
        (Action::Requeue(_), ..) if state.rise().is_some() => {
            refused("its row asks for more than before, and a bulk change accepts no rise")
        }
        (Action::Requeue(_), ..) if state.uncollected_minor() > 0 => {
            refused("its open sum may be billed under another id, so a bulk change makes none due")
        }
        (Action::MarkPaid(reference), status, ..) if state.has_payment(reference) => {
            if status == Paid || is_settled {
                ChangeOutcome::Unchanged
            } else {
                refused(PAYS_A_PART)
            }
        }
        (Action::MarkPaid(reference), ..) if state.has_struck_payment(reference) => {
            refused(&was_struck(reference))
        }
        (_, _, [recorded, ..], _) if is_settled => {
            refused(&format!("payment {recorded} is recorded"))
        }
        (Action::MarkPaid(_), ..) if is_settled => refused("nothing is open"),
        (Action::MarkPaid(_), ..) => ChangeOutcome::Planned,
        (_, Review, [recorded, ..], _) => refused(&format!("payment {recorded} is in question")),
        (Action::Cancel(_), status, _, Some(attempt))
            if status != Review && (attempt.withdrawn || attempt.is_open) =>
        {
            ChangeOutcome::Planned
        }
        (.., Some(_)) => refused("a charge attempt is open, and its outcome must be known first"),
        (Action::Requeue(_), ..) if state.grace_ms() > 0 => refused(
            "an operator has just corrected it, and nothing is charged for an hour after that",
        ),
        (Action::Requeue(_), ..) if state.lost_a_payment() => ChangeOutcome::Refunded,
        (.., None) => ChangeOutcome::Planned,
    }
}

/// Whether the invoice has an entry with this reference and an amount. While the debt is not
/// stated, that is a part payment: a payment in full has no amount yet.
pub fn is_early_part(state: &InvoiceFacts, reference: &str) -> bool {
    state
        .entries
        .iter()
        .any(|entry| entry.id.as_str() == reference && entry.amount > 0)
}

/// Returns the reason why a bulk change refuses a struck reference.
pub fn was_struck(reference: &str) -> String {
    format!("payment {reference} was struck or undone, and a bulk change does not restore it")
}
