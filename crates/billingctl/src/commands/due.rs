//! `billingctl charge due`: takes the ids of due invoices from the cluster, and prints them.

use billing_client::DueOptions;

use super::context::Context;
use crate::{
    args::{Due, Format},
    failure::{Exit, Problem},
    output::{json::object, own_charge::DueId},
};

pub async fn run(mut context: Context<'_, '_>, args: Due) -> Result<Exit, Problem> {
    let options = DueOptions::default()
        .provider(&args.provider.unwrap_or_default())
        .prefix(&args.prefix.unwrap_or_default())
        .limit(args.limit)
        .wait(args.wait.unwrap_or_default());
    let client = context.cluster.client_for_charges().await?;
    let ids = client.due_invoices(&options).await?;
    if context.options.output == Format::Table {
        // A script reads these lines, so they get no header.
        for id in ids {
            writeln!(context.streams.stdout, "{id}")?;
        }
    } else {
        let rows = ids.into_iter().map(DueId).collect();
        let mut printer = context.printer();
        printer.report("invoice_ids", rows, "", &[], object! {})?;
    }
    Ok(Exit::Done)
}
