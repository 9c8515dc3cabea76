//! `billingctl charge ...`: charges and payments that need an operator, and the operator's
//! decisions about them. References are checked before they are recorded.

use billing_client::{Failure, PaymentFailure, PaymentNews, Rejection};
use billing_explain::entry::{currency_of, minor_units, typed_date};
use billing_explain::slips::{NewMoney, Slip, slips};
use billing_explain::{audience::Audience, collection::invoice_step};
use billing_proto::v1::{
    ActRequest, ActionKind, ChargeReason, EntryKind, InvoiceStatus, PendingPayment,
    ResolveChargeRequest, ResolveOnAction, StrikePaymentRequest,
    act_request::Action,
    resolve_charge_request::{Charged, NotCharged, Word},
};
use billing_types::{Currency, IdempotencyKey};
use futures::{StreamExt, TryStreamExt};

use super::{
    act,
    context::{Context, list_request, page_size},
    entry::{read_invoice, refused},
    export,
    slips::{Overrides, heed, refuse_used_reference},
};
use crate::{
    args::{Charge as Verb, Resolve},
    cluster::{Cluster, invoices},
    failure::{Exit, Problem},
    output::{
        InvoiceFacts,
        invoice::{self, ChargeRow, advice_for},
    },
    text::{flag, id_argument, quoted, span},
};

/// Lists open charges, resolves one, strikes an entry, or forgets an object. After a change it
/// prints the new status, and any decision that the invoice still needs.
pub async fn run(mut context: Context<'_, '_>, verb: Verb) -> Result<Exit, Problem> {
    let (invoice_id, now) = match verb {
        Verb::List {
            in_doubt,
            review,
            waiting,
            limit,
            read,
        } => {
            let limit = context.limit(&limit);
            let all = !(in_doubt || review || waiting);
            let mut statuses = Vec::new();
            for (wanted, status) in [
                (in_doubt, InvoiceStatus::InDoubt),
                (review, InvoiceStatus::Review),
                (waiting, InvoiceStatus::Waiting),
                (false, InvoiceStatus::Charging),
            ] {
                if wanted || all {
                    statuses.push(status);
                }
            }
            let client = context.cluster.client().await?;
            let rows = futures::stream::iter(statuses).flat_map(move |status| {
                let mut request = list_request(status, read.stale);
                request.page_size = page_size(limit);
                Box::pin(invoices(&client, request).map_ok(ChargeRow))
            });
            let empty = "no such charge.";
            return context.list("invoices", empty, limit, rows).await;
        }
        Verb::Due(due) => return super::due::run(context, due).await,
        Verb::Run(run) => return super::hold::charge::run(context, *run).await,
        Verb::Resolve(resolve) => {
            check_tls_key(&context)?;
            if let Some(path) = &resolve.file {
                let evidence = resolve.evidence.as_deref();
                return export::run(context, path, &resolve.export, evidence).await;
            }
            self::resolve(&mut context, *resolve).await?
        }
        Verb::Strike {
            invoice_id,
            reference,
            evidence,
        } => {
            let client = context.cluster.client().await?;
            let strike = StrikePaymentRequest {
                invoice_id: invoice_id.clone(),
                reference: reference.clone(),
                evidence,
            };
            let struck = act::send(&client, Action::Strike(strike)).await;
            let now = struck.map_err(|failure| {
                let id = id_argument(&invoice_id);
                Problem::from(failure)
                    .if_refused(format!("see its payments: billingctl invoice get {id}"))
            })?;
            if let Some(note) = undo_note(context.cluster, &invoice_id, &reference).await {
                context.say(&format!("note: {note}"));
            }
            (invoice_id, now)
        }
        Verb::ForgetObject {
            invoice_id,
            object,
            evidence,
        } => {
            let client = context.cluster.client().await?;
            let now = client
                .forget_provider_object(&invoice_id, &object, &evidence)
                .await?;
            (invoice_id, now)
        }
    };
    context.print(invoice::changed(invoice_id.clone(), now))?;
    if let Some(next) = next_decision(context.cluster, &invoice_id, now).await {
        context.say(&format!("next: {next}"));
    }
    Ok(Exit::Done)
}

/// Says how an operator undoes the strike of this entry. None: that is not possible, or the invoice
/// cannot be read.
async fn undo_note(cluster: &Cluster, invoice_id: &str, reference: &str) -> Option<String> {
    let state = cluster.invoice(invoice_id).await.ok()?;
    let entry = state.entry(reference)?;
    let strike = state.undoable().iter().find(|action| {
        action.kind == ActionKind::Strike && action.entry.as_ref() == Some(&entry.id)
    })?;
    let then = if entry.is_typed && state.api_status() == InvoiceStatus::Failed {
        "; if you then undo the entry itself, the invoice returns to its schedule"
    } else {
        ""
    };
    Some(format!(
        "to take this strike back: billingctl invoice undo {} --action {}{then}",
        id_argument(invoice_id),
        strike.id
    ))
}

/// The decision that this invoice still needs from an operator.
async fn next_decision(cluster: &Cluster, invoice_id: &str, now: InvoiceStatus) -> Option<String> {
    let id = id_argument(invoice_id);
    match now {
        InvoiceStatus::Failed => {
            let decision = format!(
                "to charge it again: billingctl invoice retry {id}; to close it for good: billingctl invoice cancel {id} --reason TEXT"
            );
            Some(match cluster.invoice(invoice_id).await {
                Ok(state) if state.awaits_total() => {
                    format!("{}; after that, {decision}", advice_for(&state))
                }
                Ok(state) if state.has_own_charges() => {
                    invoice_step(Audience::Operator, &state).unwrap_or(decision)
                }
                Ok(_) | Err(_) => decision,
            })
        }
        InvoiceStatus::Review => match cluster.invoice(invoice_id).await {
            Ok(state) => Some(advice_for(&state)).filter(|next| !next.is_empty()),
            // The decision is recorded: a failed read must not look as if it were not.
            Err(_) => Some(format!(
                "see what it waits for: billingctl invoice get {id}"
            )),
        },
        InvoiceStatus::Paid | InvoiceStatus::Cancelled => {
            let state = cluster.invoice(invoice_id).await.ok()?;
            if state.has_own_charges() {
                return invoice_step(Audience::Operator, &state);
            }
            state.awaits_total().then(|| advice_for(&state))
        }
        InvoiceStatus::Pending => {
            let state = cluster.invoice(invoice_id).await.ok()?;
            if state.awaits_total() || state.asked_news().is_some() {
                return Some(advice_for(&state));
            }
            let next = "its application charges it at its next charge_once, and needs no retry";
            state.has_own_charges().then(|| next.to_owned())
        }
        _ => None,
    }
}

fn check_tls_key(context: &Context<'_, '_>) -> Result<(), Problem> {
    let credentials = &context.options.credentials;
    if credentials.cert.is_some() && credentials.tls_key.is_none() {
        return Err(Problem::failed(
            "the private key of --cert is missing: in this command, --key is the idempotency key",
            "pass --tls-key FILE, or set BILLINGCTL_KEY",
        ));
    }
    Ok(())
}

async fn resolve(
    context: &mut Context<'_, '_>,
    resolve: Resolve,
) -> Result<(String, InvoiceStatus), Problem> {
    let Resolve {
        invoice_id,
        key,
        charged,
        pending,
        failed,
        not_charged: _, // clap accepts exactly one outcome, or a file.
        amount,
        currency,
        date,
        other_reference,
        even_if_unknown,
        evidence,
        tls_key: _,
        file: _,
        export,
    } = resolve;
    // clap requires an id without --file, and evidence with --charged and --not-charged.
    let invoice_id = invoice_id.unwrap_or_default();
    let evidence = evidence.unwrap_or_default();
    if let Some(payment) = pending.as_ref().or(failed.as_ref()) {
        // News under a mistyped id would wait unlisted, and block no charge of the right invoice.
        // News with a key lists its invoice.
        if !even_if_unknown && key.is_none() {
            read_invoice(context.cluster, &invoice_id, false).await?;
        }
        let seen = Seen {
            invoice_id: &invoice_id,
            payment: payment.trim(),
            key,
            has_failed: failed.is_some(),
            evidence: &evidence,
        };
        let now = report_seen(context, seen, other_reference).await?;
        return Ok((invoice_id, now));
    }
    let (amount_minor, currency) = match &amount {
        Some(text) => typed_money(context.cluster, &invoice_id, text, currency).await?,
        None => (0, String::new()),
    };
    if let Some(reference) = &charged {
        let new = NewMoney {
            kind: EntryKind::Payment,
            reference,
            amount: amount_minor.unsigned_abs(),
            payment: "",
        };
        check_payment(context, &invoice_id, key.as_deref(), new, other_reference).await?;
    }
    let key = match key {
        Some(key) => key,
        None => newest_key(context.cluster, &invoice_id, charged.as_deref()).await?,
    };

    let word = match charged {
        Some(reference) => Word::Charged(Charged {
            reference,
            amount_minor,
            currency,
        }),
        None => Word::NotCharged(NotCharged {}),
    };
    let request = ResolveChargeRequest {
        invoice_id: invoice_id.clone(),
        idempotency_key: key,
        word: Some(word),
        evidence,
    };
    let client = context.cluster.client().await?;
    let action = if let Some(date) = date {
        let now = context.now_for(&export.zone, &[Some(date)]);
        let date = typed_date(date, &now)
            .map_err(|mistake| refused(&mistake, &InvoiceFacts::default()))?;
        let dated = ResolveOnAction {
            resolve: Some(request),
            at: Some(date.at),
            day: date.day,
        };
        Action::ResolveOn(dated)
    } else {
        Action::Resolve(request)
    };
    let now = match act::send(&client, action.clone()).await {
        Err(Failure::Rejected(Rejection::InvalidArgument { field, bound }))
            if field == "confirmed" =>
        {
            confirm_in_terminal(context, bound.trim_start_matches("set: "))?;
            let mut confirmed = ActRequest::new(action);
            confirmed.confirmed = true;
            client.act(confirmed).await?
        }
        answer => answer?,
    };
    Ok((invoice_id, now))
}

/// Reads `--amount` in the `named` currency, or else in the invoice's. Returns the minor units and
/// that currency.
async fn typed_money(
    cluster: &Cluster,
    invoice_id: &str,
    text: &str,
    named: Option<String>,
) -> Result<(i64, String), Problem> {
    let currency = match named {
        Some(code) => Currency::new(&code)
            .map_err(|error| Problem::refused(format!("--currency must be {}", error.bound), ""))?
            .to_string(),
        None => {
            let state = cluster.invoice(invoice_id).await?;
            currency_of(text, state.currency_code()).to_owned()
        }
    };
    let minor = minor_units(text, &currency)
        .map_err(|mistake| refused(&mistake, &InvoiceFacts::default()))?;
    Ok((minor, currency))
}

/// An own payment that an operator has seen at the provider, as pending or as failed.
struct Seen<'a> {
    invoice_id: &'a str,
    payment: &'a str,
    key: Option<String>,
    has_failed: bool,
    /// May be empty.
    evidence: &'a str,
}

/// Reports the payment as checked news, and returns the invoice's new status.
async fn report_seen(
    context: &mut Context<'_, '_>,
    seen: Seen<'_>,
    other_reference: bool,
) -> Result<InvoiceStatus, Problem> {
    let Seen {
        invoice_id,
        payment,
        key,
        has_failed,
        evidence,
    } = seen;
    let client = context.cluster.client().await?;
    let state = match client.get_balance(invoice_id, false).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) => InvoiceFacts::default(),
        read => InvoiceFacts::from(read?),
    };
    let see = format!("billingctl invoice explain {}", id_argument(invoice_id));
    let is_of_invoice = |key: &String| {
        IdempotencyKey::parse(key).is_ok_and(|key| key.invoice.as_str() == invoice_id)
    };
    if let Some(key) = key.as_ref().filter(|key| !is_of_invoice(key)) {
        let what = format!("{key} is no key of invoice {invoice_id}");
        return Err(Problem::refused(what, format!("see its key: {see}")));
    }
    let is_new = pending_payment(&state, payment).is_none() && state.entry(payment).is_none();
    if is_new && !other_reference {
        refuse_used_reference(context, invoice_id, EntryKind::Payment, payment).await?;
    }
    let running = state.own_charge().and_then(|own| own.pending.first());
    if let Some(running) = running.filter(|_| has_failed && is_new && key.is_none()) {
        return Err(Problem::refused(
            format!("{payment} is not pending, but {} is", running.payment_id),
            format!("check the id: {see}"),
        ));
    }
    let (news, key) = if has_failed {
        // The failure of an earlier attempt's payment must never end the open attempt.
        let failure = PaymentFailure::new("failed");
        (PaymentNews::failed(invoice_id, payment, failure), key)
    } else {
        let open = state.open_attempt.as_ref();
        let open = open.filter(|_| is_new && running.is_none());
        let key = key.or(open.map(|attempt| attempt.idempotency_key.clone()));
        (PaymentNews::pending(invoice_id, payment, None), key)
    };
    let news = news.reference(&key.unwrap_or_default()).checked();
    let answer = client.report_payment(news.evidence(evidence)).await?;
    if state.bill.is_none() {
        context.say(&format!(
            "note: the ledger lacks invoice {invoice_id}, and keeps this until its application \
             calls charge_once; if you have mistyped the id, repeat this with the right one"
        ));
        return Ok(InvoiceStatus::Waiting);
    }
    if has_failed && is_new && state.open_attempt.is_some() {
        context.say(&format!(
            "note: {payment} was not pending, so its failure ends no attempt; see {see}"
        ));
    }
    if answer.reason() == ChargeReason::NotBefore && answer.wait_ms > 0 {
        let wait = span(answer.wait_ms);
        context.say(&format!("note: no attempt begins for {wait}"));
    }
    // The news is recorded: a failed read must not look as if it were not.
    let state = context
        .cluster
        .invoice(invoice_id)
        .await
        .map_err(|problem| {
            let what = format!(
                "it is recorded, but the new status is not known: {}",
                problem.what()
            );
            Problem::unknown(what, see)
        })?;
    Ok(state.api_status())
}

fn pending_payment<'a>(state: &'a InvoiceFacts, id: &str) -> Option<&'a PendingPayment> {
    let mut pending = state.own_charge()?.pending.iter();
    pending.find(|pending| pending.payment_id == id)
}

/// Asks the ledger's question whether the holders of an application's own attempt have stopped.
/// Refuses without a terminal, because no flag can answer it before the holders are named.
pub(super) fn confirm_in_terminal(
    context: &mut Context<'_, '_>,
    question: &str,
) -> Result<(), Problem> {
    if context.streams.stdin_is_terminal {
        return context.confirm(question);
    }
    Err(Problem::refused(
        format!("{question}; stdin is not a terminal, so billingctl cannot ask you first"),
        "nothing changed; repeat this in a terminal, or use the web UI",
    ))
}

/// Refuses a payment that looks like a slip, or warns of it. It asks nothing, because released
/// scripts run this command on terminals too.
async fn check_payment(
    context: &mut Context<'_, '_>,
    invoice_id: &str,
    key: Option<&str>,
    new: NewMoney<'_>,
    other_reference: bool,
) -> Result<(), Problem> {
    if !other_reference {
        refuse_used_reference(context, invoice_id, new.kind, new.reference).await?;
    }
    let mut state = match context.cluster.invoice(invoice_id).await {
        Ok(state) => state,
        // With the flag, the ledger also records the payment of an invoice that it does not know.
        Err(_) if other_reference => return Ok(()),
        Err(unread) => return Err(unread),
    };
    if key.is_none() && new.amount == 0 && !other_reference {
        refuse_lost_entry(context.cluster, &state, new.reference).await?;
        refuse_mistyped_confirmation(&state, new.reference)?;
    }
    // `key` may name an earlier attempt, whose object the cluster does not show.
    state
        .open_attempt
        .take_if(|attempt| key.is_some_and(|key| key != attempt.idempotency_key));
    let overrides = Overrides {
        other_reference,
        ..Overrides::default()
    };
    let mut slips = slips(&state, new);
    // The success of a pending payment is the outcome for which the ledger waits.
    if pending_payment(&state, new.reference).is_some() {
        slips.retain(|slip| !matches!(slip, Slip::DebitRunning | Slip::Replaces { .. }));
    }
    heed(context, &slips, overrides)
}

/// Refuses an unknown reference while a worker's invoice is in review without an open attempt,
/// because the same command confirms an entry there. For example, "t6" for the transfer "t5" would
/// record a payment of all 80, and billingd would advise its refund.
fn refuse_mistyped_confirmation(state: &InvoiceFacts, reference: &str) -> Result<(), Problem> {
    let may_confirm = !state.has_own_charges()
        && state.api_status() == InvoiceStatus::Review
        && state.open_attempt.is_none();
    if !may_confirm || state.entry(reference).is_some() || state.has_payment(reference) {
        return Ok(());
    }
    Err(Problem::refused(
        format!("invoice {} has no entry {reference}", state.invoice_id()),
        format!(
            "to record a further payment, add its --amount; otherwise: {}",
            advice_for(state)
        ),
    ))
}

/// Until charges are allowed after a restore, refuses a reference that is neither an entry nor an
/// attempt's payment. For example, the restore has lost a transfer of 30, and its repeated
/// confirmation would record a payment of all 80.
async fn refuse_lost_entry(
    cluster: &Cluster,
    state: &InvoiceFacts,
    reference: &str,
) -> Result<(), Problem> {
    let is_recorded = state.entry(reference).is_some()
        || state.has_payment(reference)
        || pending_payment(state, reference).is_some();
    let may_be_charge = if state.may_use_stripe() {
        state.is_at_stripe(reference)
    } else {
        state.open_attempt.is_some()
    };
    // An id that the ledger does not know has no entries to compare with.
    if is_recorded || may_be_charge || state.id.is_none() {
        return Ok(());
    }
    if cluster.client().await?.ledger(false).await?.charges_allowed {
        return Ok(());
    }
    let what = format!(
        "invoice {} has no entry {}, which a restore may have lost",
        quoted(state.invoice_id()),
        quoted(reference)
    );
    let id = id_argument(state.invoice_id());
    let reference = flag("--reference", reference);
    Err(Problem::refused(
        what,
        format!(
            "see its entries: billingctl invoice get {id}; only if that money has come and is not \
             among them: billingctl invoice paid {id} {reference} --amount AMOUNT; \
             if it is the payment of an attempt, repeat charge resolve with that attempt's --key"
        ),
    ))
}

/// The key of the pending `payment`, of the open attempt, or else of the last one. The ledger
/// records a payment under a key of its invoice, whichever attempt made it.
async fn newest_key(
    cluster: &Cluster,
    invoice_id: &str,
    payment: Option<&str>,
) -> Result<String, Problem> {
    let state = cluster.invoice(invoice_id).await?;
    let pending = payment.and_then(|id| pending_payment(&state, id));
    if let Some(pending) = pending.filter(|pending| !pending.key.is_empty()) {
        return Ok(pending.key.clone());
    }
    if let Some(attempt) = &state.open_attempt {
        return Ok(attempt.idempotency_key.clone());
    }
    if state.attempts == 0 && pending.is_none() && state.api_status() != InvoiceStatus::Review {
        let id = id_argument(invoice_id);
        return Err(Problem::refused(
            format!("no charge of invoice {invoice_id} was ever attempted"),
            format!("if it was paid another way: billingctl invoice paid {id} --reference TEXT"),
        ));
    }
    let ledger_id = cluster.status().await?.ledger_id;
    Ok(billing_explain::schedule::newest_key(&state, &ledger_id).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_read_after_the_change_is_no_failure() {
        let next = next_decision(&Cluster::unreachable(), "inv-7", InvoiceStatus::Review)
            .await
            .expect("the invoice waits for an operator");
        assert!(next.contains("billingctl invoice get inv-7"), "{next}");
    }
}
