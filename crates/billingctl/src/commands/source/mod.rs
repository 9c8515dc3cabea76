//! `billingctl source`: writes and checks the file that describes the user's table, and answers
//! for a table that lists no payments.

mod check;
mod init;
mod questions;
mod trial;

use super::context::Context;
use crate::{
    args::{Format, Source},
    failure::{Exit, Problem},
    output::{Card, Json, invoice},
    text::clean,
};

impl From<billing_source::Error> for Problem {
    fn from(error: billing_source::Error) -> Problem {
        Problem::failed(error.to_string(), "")
    }
}

pub async fn run(mut context: Context<'_, '_>, verb: Source) -> Result<Exit, Problem> {
    match verb {
        Source::Init(args) => init::run(&mut context, &args).await,
        Source::Check {
            file,
            try_on_copy: Some(copy),
            ..
        } => trial::run(&mut context, &file, &copy).await,
        Source::Check {
            file, rows, expect, ..
        } => check::run(&mut context, &file, rows, &expect).await,
        Source::Counted {
            invoice_id,
            reference,
        } => {
            let client = context.cluster.client().await?;
            let now = client.count_payment(&invoice_id, &reference).await?;
            context.print(invoice::changed(invoice_id, now))
        }
    }
}

/// Prints `lines` without wrapping them, so that SQL can be copied.
fn print(
    context: &mut Context<'_, '_>,
    lines: &[String],
    name: String,
    json: Json,
) -> std::io::Result<()> {
    if context.options.output != Format::Table {
        return context.printer().card(Card {
            lines: vec![("report", lines.join(" "))],
            name,
            json,
        });
    }
    lines
        .iter()
        .try_for_each(|line| writeln!(context.streams.stdout, "{}", clean(line)))
}
