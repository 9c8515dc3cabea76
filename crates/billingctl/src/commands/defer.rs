//! `billingctl invoice defer`: keeps an invoice from being charged before a day, or lifts that.

use billing_explain::{audience::Audience, deferral, story, text::clean};
use billing_proto::v1::{ActRequest, DeferAction, act_request::Action};

use super::{act, context::Context};
use crate::{
    args::Defer,
    failure::{Exit, Problem},
    output::invoice::with_entry,
};

/// Records the deferral, and says what can still pay the invoice.
pub async fn run(mut context: Context<'_, '_>, defer: Defer) -> Result<Exit, Problem> {
    let id = &defer.invoice_id;
    let zone = defer.zone.or_utc();
    let deferral = defer
        .until
        .as_ref()
        .zip(defer.note.as_ref())
        .map(|(day, note)| deferral::parse(day, &zone, note))
        .transpose()
        .map_err(|why| Problem::failed(format!("--until: {why}"), ""))?;
    let state = context.cluster.invoice(id).await?;
    let client = context.cluster.client().await?;
    let request = ActRequest::new(Action::Defer(DeferAction::new(id, deferral)));
    let status = client
        .act(request)
        .await
        .map_err(|failure| act::problem(&state, failure))?;
    // The operator must hear of an open attempt, so this read may not fail unseen.
    let after = context.cluster.invoice(id).await?;
    let format = context.options.output;
    context.print(with_entry(id.clone(), status, Some(&after), format))?;
    let now_ms = context.env.clock.wall_ms();
    context.say(&clean(&story::next_step(
        Audience::Operator,
        &after,
        now_ms,
        &zone,
    )));
    Ok(Exit::Done)
}
