//! `billingctl invoice ...`. Verbs that read files or change many invoices have files of their own.

use std::time::Duration;

use billing_explain::typed::{BadTime, TimeArg};
use billing_types::{CustomerId, InvoiceId, currency::Currency};

use super::{
    bulk::{self, Action},
    cancel,
    context::Context,
    entry, explain, find, list, movements, paid, retry, submit, undo,
};
use crate::{
    args::{Generate, Invoice as Verb},
    failure::{Exit, Problem},
    invoices::{Plan, wire_time, write_csv},
    output::{audit::AuditRow, invoice},
};

pub async fn run(mut context: Context<'_, '_>, verb: Verb) -> Result<Exit, Problem> {
    match verb {
        Verb::Submit(args) => submit::file(context, args).await,
        Verb::Generate(generate) => self::generate(context, generate).await,
        Verb::Get { invoice_id, read } => {
            let client = context.cluster.client().await?;
            let state = client.get_balance(&invoice_id, read.stale).await?.into();
            let now_ms = context.env.clock.wall_ms();
            let format = context.options.output;
            let card = invoice::invoice(state, now_ms, &context.streams.local_time_zone, format);
            context.print(card)
        }
        Verb::Find(args) => find::run(context, args).await,
        Verb::List(list) => list::run(context, list).await,
        Verb::Movements(args) => movements::run(context, args).await,
        Verb::Explain { invoice_id, read } => explain::run(context, invoice_id, read.stale).await,
        Verb::History { invoice_id, read } => {
            let client = context.cluster.client().await?;
            let records = client.get_invoice_history(&invoice_id, read.stale).await?;
            let empty = "nothing is recorded, or it is older than the audit log reaches.";
            let rows = AuditRow::history(records);
            context.printer().rows("records", rows, false, empty)?;
            Ok(Exit::Done)
        }
        Verb::Retry(retry) => retry::run(context, retry).await,
        Verb::Paid(paid) => paid::run(context, paid).await,
        Verb::Credit(credit) => entry::credit(context, credit).await,
        Verb::Split(split) => entry::split(context, split).await,
        Verb::Refunded(refunded) => entry::refunded(context, refunded).await,
        Verb::Returned(returned) => entry::returned(context, returned).await,
        Verb::Defer(args) => super::defer::run(context, args).await,
        Verb::Undo(args) => undo::undo(context, args).await,
        Verb::Correct(correct) => undo::correct(context, correct).await,
        Verb::Answer(answer) => undo::answer(context, *answer).await,
        Verb::Cancel(cancel) => cancel::run(context, cancel).await,
        Verb::Requeue {
            selection,
            reason,
            amount: Some(amount),
        } => undo::reopen(context, &selection, &amount, &reason.reason).await,
        Verb::Requeue {
            selection,
            reason,
            amount: None,
        } => {
            let Some(invoice_id) = selection.single() else {
                let action = Action::Requeue(&reason.reason);
                return bulk::run(context, &selection, action, Duration::ZERO).await;
            };
            let client = context.cluster.client().await?;
            retry::refuse_declined_methods(&client, std::slice::from_ref(&invoice_id)).await?;
            let now = client.requeue_invoice(&invoice_id, &reason.reason).await?;
            context.print(invoice::changed(invoice_id, now))
        }
    }
}

async fn generate(mut context: Context<'_, '_>, generate: Generate) -> Result<Exit, Problem> {
    let Generate {
        count,
        seed,
        prefix,
        customers,
        currency,
        due,
        zone,
        submit,
    } = generate;
    let refused = |bound: &dyn std::fmt::Display| {
        Problem::refused(bound.to_string(), "see billingctl invoice generate --help")
    };
    let currency = Currency::new(&currency).map_err(|bound| refused(&bound))?;
    let bad_due = |error: BadTime| refused(&format_args!("--due: {error}"));
    let due = due
        .as_deref()
        .map(str::parse::<TimeArg>)
        .transpose()
        .map_err(bad_due)?;
    let now = context.now_for(&zone, &[due]);
    let due_at = due
        .map(|due| due.start(&now))
        .transpose()
        .map_err(bad_due)?;
    let plan = Plan {
        count,
        seed,
        prefix,
        customers,
        currency: currency.as_str().to_owned(),
        due_at: due_at.map(wire_time),
    };
    // The last invoice has the longest ids: if they are within bounds, all are.
    if let Some(last) = plan.last() {
        InvoiceId::new(&last.invoice_id).map_err(|bound| refused(&bound))?;
        CustomerId::new(&last.customer_id).map_err(|bound| refused(&bound))?;
    }
    if submit {
        return submit::generated(context, &plan).await;
    }
    write_csv(context.streams.stdout, plan.invoices())?;
    Ok(Exit::Done)
}
