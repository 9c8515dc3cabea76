//! `cancel`, `requeue` and `paid` for many invoices: makes a plan, lets the operator confirm it,
//! and changes only the invoices of that plan.

mod ids;
pub mod plan;
pub mod report;

use std::time::Duration;

use billing_client::{Client, Failure};
use billing_explain::advice_for;
use billing_proto::v1::{self, EntryKind, InvoiceStatus, act_request};
use billing_types::{Evidence, Reference};
use jiff::civil::Date;

use super::{
    act, cancellation,
    context::{Context, call_each},
    role,
    signals::Signals,
};
use crate::{
    args::Selection,
    failure::{Exit, Problem, or_rejection},
    refusal::explained,
};

/// A larger selection is refused, because the plan stays in memory.
const INVOICES_MAX: usize = 100_000;

const MOVED_FIRST: &str = "the money moved before the payment could be cancelled";
/// Why a payment in full was not recorded.
pub const PAYS_A_PART: &str = "the reference is recorded already, and pays only a part";

/// What to do with an invoice, with the reason or the payment's reference.
#[derive(Clone, Copy)]
pub enum Action<'a> {
    Cancel(&'a str),
    Requeue(&'a str),
    MarkPaid(&'a str),
}

/// One invoice of a plan.
pub struct Change {
    invoice: v1::Invoice,
    /// The amount that the action cancels, pays, or lets workers charge.
    open_minor: i64,
    /// `open_minor` is in question, so only programs get it.
    is_in_question: bool,
    /// The amount of a transfer that need not pay exactly that.
    transfer_minor: Option<u64>,
    /// For a dry run: when the transfer counts, in words.
    transfer_date: Option<String>,
    /// The newest status that billingctl has seen. None: the invoice is unknown.
    status: Option<InvoiceStatus>,
    /// Its application charges it, and no worker does.
    has_own_charges: bool,
    /// False: its journal is too short for an action and its undo.
    may_have_undo: bool,
    outcome: ChangeOutcome,
}

#[derive(PartialEq, Eq)]
enum ChangeOutcome {
    Planned,
    Changed,
    /// The invoice is already as the operator wants it.
    Unchanged,
    Refused(String),
    /// Not requeued, because a payment was struck or disputed.
    Refunded,
    /// A worker has yet to cancel the open payment.
    Withdrawn,
    /// The request was not sent, or its answer did not arrive.
    Unanswered,
}

impl Action<'_> {
    /// Refuses a reason or reference that the cluster would refuse for each invoice. An empty
    /// reason is allowed.
    pub fn check(self) -> Result<(), Problem> {
        let (flag, error) = match self {
            Action::Cancel("") | Action::Requeue("") => return Ok(()),
            Action::Cancel(text) | Action::Requeue(text) => ("--reason", Evidence::new(text).err()),
            Action::MarkPaid(text) => ("--reference", Reference::new(text).err()),
        };
        error.map_or(Ok(()), |error| {
            Err(Problem::refused(
                format!("{flag} must be {}", error.bound),
                "",
            ))
        })
    }

    /// Makes the change for one invoice. A cancellation withdraws an open attempt, and `MarkPaid`
    /// records a transfer of all that is open.
    pub async fn send(self, client: &Client, invoice_id: &str) -> Result<InvoiceStatus, Failure> {
        match self {
            Action::Cancel(reason) => cancellation::send(client, invoice_id, reason).await,
            Action::Requeue(reason) => client.requeue_invoice(invoice_id, reason).await,
            Action::MarkPaid(reference) => {
                let rest = v1::RecordEntryRequest::new(invoice_id, reference, EntryKind::Transfer);
                act::send(
                    client,
                    act_request::Action::Record(v1::RecordAction::new(rest)),
                )
                .await
            }
        }
    }
}

impl Change {
    /// An invoice that is refused before its state is known.
    pub fn refused(invoice_id: String, reason: String) -> Change {
        Change {
            invoice: v1::Invoice {
                invoice_id,
                ..Default::default()
            },
            open_minor: 0,
            is_in_question: false,
            transfer_minor: None,
            transfer_date: None,
            status: None,
            has_own_charges: false,
            may_have_undo: false,
            outcome: ChangeOutcome::Refused(reason),
        }
    }

    /// Lets a dry run show the amount and the day of a planned transfer. None: it has no date.
    pub fn paid_on(mut self, day: Option<Date>) -> Change {
        if self.outcome == ChangeOutcome::Planned {
            self.transfer_date = Some(match day {
                Some(day) => format!("on {day}"),
                None => "today, as it has no date".to_owned(),
            });
        }
        self
    }

    /// Records the status after the cluster has accepted the action.
    fn accepted(&mut self, action: Action<'_>, status: InvoiceStatus) {
        self.status = Some(status);
        self.outcome = match (action, status) {
            (Action::Requeue(_), _)
            | (Action::MarkPaid(_), InvoiceStatus::Paid)
            | (Action::Cancel(_), InvoiceStatus::Cancelled) => ChangeOutcome::Changed,
            (_, InvoiceStatus::Paid) => ChangeOutcome::Refused(MOVED_FIRST.into()),
            (_, open) if cancellation::has_open_payment(open) || open == InvoiceStatus::Review => {
                ChangeOutcome::Withdrawn
            }
            (Action::MarkPaid(_), _) => ChangeOutcome::Refused(PAYS_A_PART.into()),
            _ => ChangeOutcome::Refused("a worker or another operator changed it".into()),
        };
    }
}

/// Plans the action for the selected invoices, has the operator confirm it, applies it, and prints
/// the results. A dry run prints only the plan. `wait` is how long workers may take to cancel all
/// open payments.
pub async fn run(
    mut context: Context<'_, '_>,
    selection: &Selection,
    action: Action<'_>,
    wait: Duration,
) -> Result<Exit, Problem> {
    action.check()?;
    let (mut changes, broken) = if let Some(id) = &selection.invoice_id {
        let mut changes = plan::by_id(&mut context, vec![(id.clone(), action)]).await?;
        // An operator who names one invoice may charge it again after a refund.
        if let [
            Change {
                outcome: outcome @ ChangeOutcome::Refunded,
                ..
            },
        ] = &mut changes[..]
        {
            *outcome = ChangeOutcome::Planned;
        }
        (changes, Vec::new())
    } else if let Some(path) = &selection.file {
        let (ids, broken) = ids::read(&mut context, path, &selection.sheet.options())?;
        let wanted = ids.into_iter().map(|id| (id, action)).collect();
        (plan::by_id(&mut context, wanted).await?, broken)
    } else {
        (
            plan::by_filter(&mut context, &selection.filter, &selection.zone, action).await?,
            Vec::new(),
        )
    };
    if matches!(action, Action::Cancel(_)) && selection.invoice_id.is_none() {
        plan::refuse_undone_cancellations(&mut context, &mut changes).await?;
    }
    confirm(&mut context, selection, action, &changes)?;
    if selection.dry_run {
        let needed = match action {
            Action::Cancel(_) => role::Needed::Clerk,
            Action::Requeue(_) | Action::MarkPaid(_) => role::Needed::Gate,
        };
        role::check_dry_run(context.cluster, needed).await?;
        return report::print(&mut context, &changes, broken, true);
    }
    let mut signals = Signals::listen()?;
    let ended = tokio::select! {
        ended = apply(&mut context, action, &mut changes, wait) => ended.map_err(Problem::what),
        _ = signals.next() => Err("interrupted".to_owned()),
    };
    let exit = report::print(&mut context, &changes, broken, false);
    ended.map_err(|what| {
        Problem::unknown(
            what,
            "see what is left with --dry-run, then repeat the command",
        )
    })?;
    exit
}

/// A filter without a customer can match the whole ledger, so a habitual `y` or `--yes` does not
/// confirm it. The operator must state the number of invoices.
fn confirm(
    context: &mut Context<'_, '_>,
    selection: &Selection,
    action: Action<'_>,
    changes: &[Change],
) -> Result<(), Problem> {
    let (count, total) = report::total(changes, &ChangeOutcome::Planned);
    let what = match action {
        Action::Cancel(_) => format!("this cancels {total}"),
        Action::Requeue(_) => format!("this lets workers or applications charge {total}"),
        Action::MarkPaid(_) => format!("this records one payment for {total}"),
    };
    match selection.expect {
        Some(expected) if expected == count => Ok(()),
        Some(expected) => Err(Problem::refused(
            format!("{what}, but --expect is {expected}"),
            "nothing changed; to see the invoices, replace --expect with --dry-run",
        )),
        None if count == 0 || selection.dry_run => Ok(()),
        None if selection.file.is_none() && selection.filter.customer.is_none() => {
            Err(Problem::refused(
                format!("{what}, and the filter names no customer"),
                format!(
                    "nothing changed; check the invoices with --dry-run, then add --expect {count}"
                ),
            ))
        }
        None if selection.yes => Ok(()),
        None => context.confirm_many(&what),
    }
}

/// Goes on after a refusal, and stops at an error. `changes` is accurate whenever this is dropped.
async fn apply(
    context: &mut Context<'_, '_>,
    action: Action<'_>,
    changes: &mut [Change],
    wait: Duration,
) -> Result<(), Problem> {
    let client = &context.cluster.client().await?;
    let mut planned = Vec::new();
    for change in changes
        .iter_mut()
        .filter(|change| change.outcome == ChangeOutcome::Planned)
    {
        change.outcome = ChangeOutcome::Unanswered;
        planned.push(change);
    }
    let count = planned.len() as u64;
    let mut done = 0;
    let mut progress = context.progress(Some(count));
    let answered = |()| {
        done += 1;
        progress.update(done, &format!("{done} of {count} done"));
    };
    let ended = call_each(
        planned,
        |change| apply_one(client, action, change),
        answered,
    )
    .await;
    progress.finish();
    ended?;
    let clock = &*context.env.clock;
    let began = clock.monotonic();
    // A cancelled invoice may still have a declined payment that the customer can complete.
    let is_watched = |change: &&mut Change| match change.outcome {
        ChangeOutcome::Changed => !wait.is_zero(),
        _ => change.outcome == ChangeOutcome::Withdrawn,
    };
    for change in changes.iter_mut().filter(is_watched) {
        let left = wait.saturating_sub(clock.monotonic().since(began));
        let state =
            cancellation::outcome(context.cluster, clock, &change.invoice.invoice_id, left).await?;
        if change.outcome == ChangeOutcome::Withdrawn || state.api_status() == InvoiceStatus::Review
        {
            change.accepted(action, state.api_status());
        }

        // An overpaid row may have no sum to refund.
        let is_overpaid = state.sums().to_refund > 0
            || (state.awaits_total() && state.api_status() == InvoiceStatus::Review);
        if is_overpaid && state.open_attempt.is_none() {
            change.outcome =
                ChangeOutcome::Refused(format!("{MOVED_FIRST}: {}", advice_for(&state)));
        } else if state.closing_object && !wait.is_zero() {
            change.outcome = ChangeOutcome::Withdrawn;
        }
    }
    Ok(())
}

async fn apply_one(
    client: &Client,
    action: Action<'_>,
    change: &mut Change,
) -> Result<(), Problem> {
    match or_rejection(action.send(client, &change.invoice.invoice_id).await)? {
        Ok(status) => change.accepted(action, status),
        Err(rejection) => change.outcome = ChangeOutcome::Refused(explained(&rejection).what),
    }
    Ok(())
}
