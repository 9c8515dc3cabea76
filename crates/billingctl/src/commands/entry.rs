//! Records one entry of an invoice's balance for `invoice paid`, `credit`, `refunded`, `returned`
//! and `split`, and says what happens next.

use billing_client::{Failure, Rejection};
use billing_explain::entry::{Mistake, TypedEntry, check_against_balance, minor_or_zero};
use billing_explain::slips::slips;
use billing_proto::v1::{
    ActionKind, EntryKind, GetInvoiceResponse, InvoiceStatus, RecordAction, SplitAction,
    act_request::Action,
};

use super::{
    act::{self, Proposal, say_next},
    cancellation::has_open_payment,
    context::Context,
    slips::{Overrides, heed, refuse_used_reference},
};
use crate::{
    args::{Credit, Entry, Refunded, Returned, Split, Zone},
    cluster::Cluster,
    failure::{Exit, Problem},
    output::{
        InvoiceFacts,
        invoice::{advice_for, with_entry},
    },
    refusal::Message,
    text::{flag, id_argument, money},
};

fn typed<'a>(kind: EntryKind, entry: &'a Entry, payment: &'a str) -> TypedEntry<'a> {
    TypedEntry {
        kind,
        reference: &entry.reference,
        amount: Some(&entry.amount),
        date: entry.date,
        payment,
    }
}

/// Reads the invoice of a new entry. With `even_if_unknown`, an id that is unknown or has no debt
/// is returned as one that waits for its debt.
pub async fn read_invoice(
    cluster: &Cluster,
    invoice_id: &str,
    even_if_unknown: bool,
) -> Result<InvoiceFacts, Problem> {
    let client = cluster.client().await?;
    let mut state = match client.get_balance(invoice_id, false).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) if even_if_unknown => {
            let mut unknown = GetInvoiceResponse::default();
            unknown.invoice.get_or_insert_default().invoice_id = invoice_id.to_owned();
            InvoiceFacts::from(unknown)
        }
        read => read.map_err(with_advice_for_unknown)?.into(),
    };
    if even_if_unknown && !state.is_submitted() {
        state.awaited.get_or_insert_default();
    }
    Ok(state)
}

/// Converts a failure, and adds advice if the invoice is unknown or not submitted. It never advises
/// to submit the invoice first: a worker could charge all 80 before the transfer of 30 is recorded.
pub fn with_advice_for_unknown(failure: Failure) -> Problem {
    match failure {
        Failure::Rejected(
            unknown @ (Rejection::NotFound { .. } | Rejection::NotSubmitted { .. }),
        ) => {
            let next = "look for it: billingctl invoice list; if the id is right and its invoice \
                        comes later, add --even-if-unknown";
            Problem::refused(unknown.to_string(), next)
        }
        failure => failure.into(),
    }
}

/// Records a credit note, as [`record`] describes.
pub async fn credit(mut context: Context<'_, '_>, credit: Credit) -> Result<Exit, Problem> {
    let invoice_id = &credit.entry.invoice_id;
    let state = read_invoice(context.cluster, invoice_id, credit.even_if_unknown).await?;
    let typed = typed(EntryKind::CreditNote, &credit.entry, "");
    let mut action = parse(&mut context, &state, &typed, &credit.entry.zone)?;
    action.even_if_paid = credit.even_if_paid;
    record(context, &state, action, Overrides::default()).await
}

/// Gives a part of a payment to another invoice, or corrects that part. Prints that invoice, and
/// says what both invoices still need.
pub async fn split(mut context: Context<'_, '_>, split: Split) -> Result<Exit, Problem> {
    let from = &split.invoice_id;
    let to = &split.to;
    let before = context.cluster.invoice(from).await?;
    let minor = minor_or_zero(&split.amount, before.currency_code())
        .map_err(|mistake| refused(&mistake, &before))?;
    let mut action = SplitAction::new(from, &split.payment, to, minor);
    action.even_if_unknown = split.even_if_unknown;
    let proposal = Proposal {
        state: &before,
        effect: split_effect(&before, &action),
        action: Action::Split(action),
        printed_id: to,
        warning: None,
    };
    proposal.run(&mut context, &split.preview).await?;
    if !split.preview.dry_run
        && let Ok(state) = context.cluster.invoice(from).await
        && state.step().is_some()
    {
        context.say(&format!("next, for invoice {from}: {}", advice_for(&state)));
    }
    Ok(Exit::Done)
}

/// Says what a split gives, and which earlier amount it replaces.
fn split_effect(state: &InvoiceFacts, split: &SplitAction) -> String {
    let sum = |minor: u64| money(minor.into(), state.currency_code());
    let earlier = state.undoable().iter().find(|action| {
        action.kind == ActionKind::Split
            && action.other_invoice_id() == split.to_invoice_id
            && action
                .entry
                .as_ref()
                .is_some_and(|entry| entry.as_str() == split.entry_id)
    });
    let instead = earlier.map(|earlier| format!(", instead of {}", sum(earlier.amount)));
    format!(
        "this gives {} of \"{}\" to invoice {}{}",
        sum(split.amount_minor.unsigned_abs()),
        split.entry_id,
        split.to_invoice_id,
        instead.unwrap_or_default()
    )
}

/// Records a refund of `--payment`, or of the invoice's only payment. Moves no money. Refuses a
/// payment at Stripe without `--outside-stripe`.
pub async fn refunded(mut context: Context<'_, '_>, refunded: Refunded) -> Result<Exit, Problem> {
    let invoice_id = &refunded.entry.invoice_id;
    let state = context.cluster.invoice(invoice_id).await?;
    let payment = payment_of(&state, refunded.payment.as_deref())?;
    let typed = typed(EntryKind::Refund, &refunded.entry, payment);
    let mut action = parse(&mut context, &state, &typed, &refunded.entry.zone)?;
    if let Some(purpose) = refunded.purpose {
        action.set_purpose(purpose.into());
    }
    let overrides = Overrides {
        outside_stripe: refunded.outside_stripe,
        other_reference: refunded.other_reference,
        ..Overrides::default()
    };
    if !overrides.other_reference {
        refuse_used_reference(&mut context, invoice_id, typed.kind, typed.reference).await?;
    }
    record(context, &state, action, overrides).await
}

/// Records that a bank has taken money back from `--payment`, or from the invoice's only payment.
/// Refuses an invoice that workers charge, because they read its disputes at Stripe.
pub async fn returned(mut context: Context<'_, '_>, returned: Returned) -> Result<Exit, Problem> {
    let invoice_id = &returned.entry.invoice_id;
    let state = context.cluster.invoice(invoice_id).await?;
    if !state.has_own_charges() {
        return Err(Problem::refused(
            format!("no application charges invoice {invoice_id} itself"),
            "for a dispute at Stripe, run billing-worker reconcile --fix --since 30d; for a \
             transfer that came back, read billingctl charge strike --help",
        ));
    }
    // A repeat finds no payment that counts, if the first command has taken all of it.
    let known = state.entry(&returned.entry.reference);
    let named = returned.payment.as_deref();
    let named = named.or_else(|| Some(known?.payment.as_ref()?.as_str()));
    let payment = payment_of(&state, named)?;
    let typed = typed(EntryKind::Dispute, &returned.entry, payment);
    let action = parse(&mut context, &state, &typed, &returned.entry.zone)?;
    let overrides = Overrides {
        other_reference: returned.other_reference,
        ..Overrides::default()
    };
    if !overrides.other_reference {
        refuse_used_reference(&mut context, invoice_id, typed.kind, typed.reference).await?;
    }
    record(context, &state, action, overrides).await
}

/// Returns the `named` payment, or else the invoice's only one.
fn payment_of<'a>(state: &'a InvoiceFacts, named: Option<&'a str>) -> Result<&'a str, Problem> {
    let invoice_id = state.invoice_id();
    match (named, state.payment_ids().as_slice()) {
        (Some(payment), _) | (None, &[payment]) => Ok(state.joined_to(payment).unwrap_or(payment)),
        (None, []) if state.other_money() > 0 => {
            let what = format!("invoice {invoice_id} has only other money, and no payment");
            let next = "book the refund in your application; if its table takes no refunds, \
                        read billingctl invoice answer --help about --other-money";
            Err(Problem::refused(what, next))
        }
        (None, []) => {
            let what = format!("invoice {invoice_id} has no payment");
            let see = format!("billingctl invoice get {}", id_argument(invoice_id));
            Err(Problem::refused(what, format!("see its balance: {see}")))
        }
        (None, all) => {
            let what = format!("invoice {invoice_id} has the payments {}", all.join(", "));
            Err(Problem::refused(what, "name one with --payment"))
        }
    }
}

/// Builds the action that records a typed entry, with its date in the zone of `--time-zone`.
pub fn parse(
    context: &mut Context<'_, '_>,
    state: &InvoiceFacts,
    typed: &TypedEntry<'_>,
    zone: &Zone,
) -> Result<RecordAction, Problem> {
    let now = context.now_for(zone, &[typed.date]);
    let action = typed.parse(state, &now);
    action.map_err(|mistake| refused(&mistake, state))
}

/// Refuses an entry that does not fit the invoice's balance, or that looks like a slip.
pub fn check(
    context: &mut Context<'_, '_>,
    state: &InvoiceFacts,
    action: &RecordAction,
    overrides: Overrides,
) -> Result<(), Problem> {
    check_against_balance(state, action).map_err(|mistake| refused(&mistake, state))?;
    let entry = action.entry.clone().unwrap_or_default();
    heed(context, &slips(state, (&entry).into()), overrides)
}

/// Records the entry that the operator typed, and prints the result. `before` is the invoice as it
/// was just read. If a worker must now cancel an open charge, the outcome is unknown, unless the
/// entry is a refund or a return.
pub async fn record(
    mut context: Context<'_, '_>,
    before: &InvoiceFacts,
    action: RecordAction,
    overrides: Overrides,
) -> Result<Exit, Problem> {
    let invoice_id = before.invoice_id().to_owned();
    check(&mut context, before, &action, overrides)?;
    let entry = action.entry.clone().unwrap_or_default();
    let client = context.cluster.client().await?;
    let now = act::send(&client, Action::Record(action)).await;
    let repeat = "repeat the command: the same reference is recorded only once";
    let now = now.map_err(|failure| match failure {
        Failure::Rejected(paid @ Rejection::AlreadyPaid { .. }) => Problem::refused(
            paid.to_string(),
            "if the customer has paid a second time, add --amount",
        ),
        invalid @ Failure::Rejected(Rejection::InvalidArgument { .. }) => {
            act::problem(before, invalid)
        }
        failure => with_advice_for_unknown(failure).if_unknown(repeat),
    })?;
    // The entry is recorded, whether or not the invoice can be read now.
    let after = context.cluster.invoice(&invoice_id).await.ok();
    let format = context.options.output;
    context.print(with_entry(invoice_id.clone(), now, after.as_ref(), format))?;
    let see = format!("billingctl invoice get {}", id_argument(&invoice_id));
    let may_race = has_open_payment(now) && !before.awaits_debt();
    let races = after.as_ref().map_or(may_race, |state| {
        has_open_payment(state.api_status()) && (state.is_withdrawn() || state.attempt_outdated)
    });
    if races && entry.payment_id.is_empty() {
        let charge = if before.has_own_charges() {
            "the application has begun it"
        } else {
            "a worker cancels it at the provider"
        };
        return Err(Problem::unknown(
            format!(
                "{} is recorded, but a charge was open: {charge}, and its money may have moved already",
                entry.entry_id
            ),
            format!("see how it ends; REVIEW shows the sum to refund: {see}"),
        ));
    }
    match after {
        Some(state) => say_next(&mut context, &state),
        None if now == InvoiceStatus::Paid => {}
        None => context.say(&format!("next: see what is still open: {see}")),
    }
    Ok(Exit::Done)
}

/// Returns [`explained`] as a refusal of the whole command.
pub fn refused(mistake: &Mistake, state: &InvoiceFacts) -> Problem {
    let message = explained(mistake, state);
    Problem::refused(message.what, message.next)
}

/// Names the flag or the command that corrects the mistake.
pub fn explained(mistake: &Mistake, state: &InvoiceFacts) -> Message {
    let id = id_argument(state.invoice_id());
    let next = match mistake {
        Mistake::Reference(_) | Mistake::Date(_) | Mistake::FutureDate(_) => {
            return Message::new(format!("--{mistake}"), "");
        }
        Mistake::Amount(_) => String::new(),
        Mistake::NoCurrency => "name it in the amount, such as --amount '30.00 EUR'".to_owned(),
        Mistake::Struck { reference } => format!(
            "a repeat does not bring it back; if it counts after all: {}",
            correcting_command(state, reference)
        ),
        Mistake::Recorded { reference, .. } => format!(
            "a further entry needs a reference of its own; if the recorded amount is wrong: {}",
            correcting_command(state, reference)
        ),
        Mistake::OtherDay { .. } => "a further transfer needs a reference of its own; if the \
             recorded day is wrong, read billingctl invoice correct --help"
            .to_owned(),
        Mistake::CreditAboveOpen { .. } => {
            "if money that was paid already is to go back, add --even-if-paid".to_owned()
        }
        Mistake::RefundAboveKept { .. } => format!("see its refunds: billingctl invoice get {id}"),
    };
    Message::new(mistake.to_string(), next)
}

/// Returns the command that corrects an entry or brings it back. Only a typed entry can be
/// corrected.
pub fn correcting_command(state: &InvoiceFacts, reference: &str) -> String {
    let id = id_argument(state.invoice_id());
    let is_typed = state.entry(reference).is_some_and(|entry| entry.is_typed);
    if is_typed {
        let reference = flag("--reference", reference);
        format!("billingctl invoice correct {id} {reference} --amount AMOUNT")
    } else {
        format!("billingctl invoice undo {id}")
    }
}
