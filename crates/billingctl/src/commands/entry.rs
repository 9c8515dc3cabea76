//! Records one entry of an invoice's balance for `invoice paid`, `credit`, `refunded` and `split`,
//! and says what happens next.

use billing_client::{Failure, Rejection};
use billing_core::{Currency, Reference, release::DEBTS};
use billing_explain::{
    balance::entry_amount,
    refusal::in_words,
    story::{open_at_provider, question},
};
use billing_proto::v1::{EntryKind, InvoiceStatus, RecordEntryRequest, SplitPaymentRequest};
use billing_sheets::{TimeArg, typed_amount};

use super::{cancellation::has_open_payment, context::Context};
use crate::{
    args::{Credit, Entry, Refunded, Split, Zone},
    cluster::Cluster,
    failure::{Exit, Problem},
    invoices::wire_time,
    output::{
        InvoiceState,
        invoice::{advice_for, id, payments, with_entry},
        story::next_step,
    },
    text::quoted,
};

/// An entry as the operator has typed it.
pub struct Typed<'a> {
    pub kind: EntryKind,
    pub reference: &'a str,
    /// None: all that is open.
    pub amount: Option<&'a str>,
    pub date: Option<TimeArg>,
    pub zone: &'a Zone,
    /// For a refund: the payment's reference.
    pub payment: &'a str,
}

impl<'a> Typed<'a> {
    fn new(kind: EntryKind, entry: &'a Entry, payment: &'a str) -> Typed<'a> {
        Typed {
            kind,
            reference: &entry.reference,
            amount: Some(&entry.amount),
            date: entry.date,
            zone: &entry.zone,
            payment,
        }
    }
}

/// Reads the invoice of a new entry. With `even_if_unknown`, an id without a debt awaits one.
pub async fn read_invoice(
    cluster: &Cluster,
    invoice_id: &str,
    even_if_unknown: bool,
) -> Result<InvoiceState, Problem> {
    let client = cluster.client().await?;
    let mut state = match client.get_balance(invoice_id, false).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) if even_if_unknown => {
            let mut state = InvoiceState::default();
            state.response.invoice.get_or_insert_default().invoice_id = invoice_id.to_owned();
            state
        }
        read => read.map_err(with_advice_for_unknown)?.into(),
    };
    if even_if_unknown && !state.is_submitted() {
        // An older cluster would ignore the flag.
        if client.ledger(false).await?.release < DEBTS {
            let what = "--even-if-unknown works once the upgrade of the cluster is finished";
            return Err(Problem::failed(what, "nothing changed"));
        }
        state.awaits_debt = true;
    }
    Ok(state)
}

/// Does not advise to submit the invoice first: a worker could charge all 80 before the transfer
/// of 30 is recorded.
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

pub async fn credit(context: Context<'_, '_>, credit: Credit) -> Result<Exit, Problem> {
    let invoice_id = &credit.entry.invoice_id;
    let state = read_invoice(&context.cluster, invoice_id, credit.even_if_unknown).await?;
    let typed = Typed::new(EntryKind::CreditNote, &credit.entry, "");
    record(context, &state, typed).await
}

/// Prints the invoice that gets the part, and says what both invoices still need.
pub async fn split(mut context: Context<'_, '_>, split: Split) -> Result<Exit, Problem> {
    let (from, to) = (&split.invoice_id, &split.to);
    let before = context.cluster.invoice(from).await?;
    let minor = match split.amount.as_str() {
        "0" | "0.00" | "0,00" => 0,
        text => minor_units(text, before.currency())?,
    };
    let request = SplitPaymentRequest::new(from, &split.payment, to, minor);
    let now = context.cluster.client().await?.split_payment(request).await;
    let now = now.map_err(|failure| match failure {
        Failure::Rejected(refused) => Problem::refused(
            in_words(&refused),
            format!("see its payments: billingctl invoice get {}", quoted(from)),
        ),
        failure => {
            Problem::from(failure).if_unknown("repeat the command: a part is given only once")
        }
    })?;
    // The payment is split, whether or not the invoices can be read now.
    let after = context.cluster.invoice(to).await.ok();
    let format = context.options.output;
    context.print(with_entry(to.clone(), now, after.as_ref(), format))?;
    if let Some(state) = after {
        say_next(&mut context, &state);
    }
    if let Ok(state) = context.cluster.invoice(from).await
        && state.step().is_some()
    {
        context.say(&format!("next, for invoice {from}: {}", advice_for(&state)));
    }
    Ok(Exit::Done)
}

fn minor_units(text: &str, currency: &str) -> Result<i64, Problem> {
    let currency = Currency::new(currency).map_err(|_| {
        let next = "name it in the amount, such as --amount '30.00 EUR'";
        Problem::refused("the currency of the invoice is not known yet", next)
    })?;
    let minor = typed_amount(text, currency).map_err(|what| Problem::refused(what, ""))?;
    Ok(i64::try_from(minor).unwrap_or(i64::MAX))
}

pub async fn refunded(context: Context<'_, '_>, refunded: Refunded) -> Result<Exit, Problem> {
    let invoice_id = &refunded.entry.invoice_id;
    let state = context.cluster.invoice(invoice_id).await?;
    let see = format!("billingctl invoice get {}", quoted(invoice_id));
    let payment = match (&refunded.payment, payments(&state)) {
        (Some(payment), _) | (None, [payment]) => payment,
        (None, []) => {
            let what = format!("invoice {invoice_id} has no payment");
            return Err(Problem::refused(what, format!("see its balance: {see}")));
        }
        (None, all) => {
            let what = format!("invoice {invoice_id} has the payments {}", all.join(", "));
            return Err(Problem::refused(what, "name one with --payment"));
        }
    };
    // Under another id than Stripe's, the refund would count twice when a worker reads it.
    if state.is_at_stripe(payment) && !refunded.outside_stripe {
        return Err(Problem::refused(
            format!("{payment} is a payment at Stripe, whose refunds billingd reads there"),
            "run billing-worker reconcile --fix; if the money went back another way, add --outside-stripe",
        ));
    }
    let typed = Typed::new(EntryKind::Refund, &refunded.entry, payment);
    record(context, &state, typed).await
}

/// `before` is the invoice as it was just read.
pub async fn record(
    mut context: Context<'_, '_>,
    before: &InvoiceState,
    typed: Typed<'_>,
) -> Result<Exit, Problem> {
    let request = request(&mut context, before, &typed)?;
    let invoice_id = request.invoice_id.clone();
    let client = context.cluster.client().await?;
    refuse_mistakes(before, &request)?;
    let now = client.record_entry(request).await;
    let repeat = "repeat the command: the same reference is recorded only once";
    let now = now.map_err(|failure| match failure {
        Failure::Rejected(paid @ Rejection::AlreadyPaid { .. }) => Problem::refused(
            paid.to_string(),
            "if the customer has paid a second time, add --amount",
        ),
        failure => with_advice_for_unknown(failure).if_unknown(repeat),
    })?;
    // The entry is recorded, whether or not the invoice can be read now.
    let after = context.cluster.invoice(&invoice_id).await.ok();
    let format = context.options.output;
    context.print(with_entry(invoice_id.clone(), now, after.as_ref(), format))?;
    let see = format!("billingctl invoice get {}", quoted(&invoice_id));
    let may_race = has_open_payment(now) && !before.awaits_debt;
    let races = after.as_ref().map_or(may_race, |state| {
        has_open_payment(state.status()) && (state.is_withdrawn() || state.attempt_outdated)
    });
    if races && typed.kind != EntryKind::Refund {
        return Err(Problem::unknown(
            format!(
                "{} is recorded, but a charge was open: a worker cancels it at the provider, and its money may have moved already",
                typed.reference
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

fn request(
    context: &mut Context<'_, '_>,
    state: &InvoiceState,
    typed: &Typed<'_>,
) -> Result<RecordEntryRequest, Problem> {
    let refused = |what: String| Problem::refused(what, "");
    Reference::new(typed.reference)
        .map_err(|error| refused(format!("--reference must be {}", error.bound)))?;
    let mut request = RecordEntryRequest::new(&id(state), typed.reference, typed.kind);
    typed.payment.clone_into(&mut request.payment_id);
    request.awaited = state.awaits_debt.then(Default::default);
    if let Some(text) = typed.amount {
        let refunded = state.receipts().find(|it| it.entry_id == typed.payment);
        let code = match refunded.map_or(state.currency(), |payment| &payment.currency) {
            "" => text.trim_matches(|letter: char| !letter.is_ascii_alphabetic()),
            code => code,
        };
        request.amount_minor = minor_units(text, code)?;
        // A correction may have changed the invoice's currency since it was read.
        code.clone_into(&mut request.currency);
    }
    if let Some(date) = typed.date {
        let now = context.now_for(typed.zone, &[Some(date)]);
        let at = date.start(&now);
        let at = at.map_err(|error| refused(format!("--date: {error}")))?;
        if at > now.timestamp() {
            return Err(refused(format!("--date is in the future: {at}")));
        }
        request.at = Some(wire_time(at));
    }
    Ok(request)
}

/// Refuses what the ledger would ignore, cut down, or refuse in terms of its API.
fn refuse_mistakes(state: &InvoiceState, new: &RecordEntryRequest) -> Result<(), Problem> {
    let known = state
        .entries()
        .iter()
        .find(|it| it.entry_id == new.entry_id);
    if known.is_some_and(|it| it.struck) || state.struck_references.contains(&new.entry_id) {
        // A payment of all that is open may count again.
        return match new.amount_minor {
            0 => Ok(()),
            _ => Err(Problem::refused(
                format!("{} was struck", new.entry_id),
                "use another reference",
            )),
        };
    }
    if let Some(known) = known {
        let is_repeat = match new.amount_minor {
            0 => state.open_minor() == 0,
            minor => (minor, &new.payment_id) == (known.amount_minor, &known.payment_id),
        };
        if is_repeat {
            return Ok(());
        }
        let (reference, amount) = (&known.entry_id, entry_amount(known));
        return Err(Problem::refused(
            format!("{reference} is recorded already, with {amount}"),
            "a further entry needs a reference of its own; billingctl charge strike removes a wrong one",
        ));
    }
    let uncovered = state.open_minor() + state.sum(|it| it.gap_minor);
    if new.kind() == EntryKind::CreditNote && state.is_submitted() && new.amount_minor > uncovered {
        let open = match uncovered {
            0 => "nothing is open".to_owned(),
            open => format!("only {} are open", state.money(open)),
        };
        return Err(Problem::refused(
            format!(
                "the credit note is for {}, and {open}",
                state.money(new.amount_minor)
            ),
            "money that was paid already goes back by a refund",
        ));
    }
    let refunded = state.receipts().find(|it| it.entry_id == new.payment_id);
    match refunded.map(|payment| state.kept_minor(payment)) {
        Some(kept) if kept < new.amount_minor => Err(Problem::refused(
            format!(
                "the refund is more than is left of payment {}",
                new.payment_id
            ),
            format!(
                "see its refunds: billingctl invoice get {}",
                quoted(&id(state))
            ),
        )),
        Some(_) | None => Ok(()),
    }
}

/// Tells the operator what is left to do for an invoice. Says nothing if it is closed for good.
pub fn say_next(context: &mut Context<'_, '_>, state: &InvoiceState) {
    let next = match state.status() {
        InvoiceStatus::Review => {
            context.say(&format!("note: {}", question(state)));
            Some(advice_for(state))
        }
        InvoiceStatus::Waiting | InvoiceStatus::Paid if state.next_step.is_some() => {
            Some(advice_for(state))
        }
        InvoiceStatus::Paid | InvoiceStatus::Cancelled => open_at_provider(state),
        _ => {
            let now_ms = context.env.clock.wall_ms();
            Some(next_step(state, now_ms, &context.streams.local_time_zone))
        }
    };
    if let Some(next) = next {
        context.say(&format!("next: {next}"));
    }
}
