//! `billingctl source init`: writes a draft of `billing.toml`.

use std::fs;

use billing_source::{Choices, Database, Location, Proposal, Unit};

use super::{print, warn_of_gaps};
use crate::{
    args::{SourceInit, SourceUnit},
    commands::context::Context,
    failure::{Exit, Problem},
    output::json::object,
};

const HEADING: &str =
    "# Tells billing-worker where the invoices are. Test it with `billingctl source check`.";

pub async fn run(context: &mut Context<'_, '_>, args: &SourceInit) -> Result<Exit, Problem> {
    let file = args.file.display().to_string();
    if args.file.exists() && !args.force {
        return Err(Problem::refused(
            format!("{file} exists"),
            "edit it, or replace it with --force",
        ));
    }
    let url = match &args.url {
        Some(url) => url.clone(),
        None => Location::UrlEnv(args.url_env.clone()).url()?,
    };
    let database = Database::open(&url)?;
    let location = Location::of(&url, &args.url_env)?;
    let Proposal {
        mut config,
        mut add_columns,
        grants,
        other_statuses,
    } = Proposal::new(&database, location, &choices(args)).await?;
    if let Some(payers) = config.payers_file() {
        config.payers = Some(std::path::absolute(payers)?);
    }
    let text = config.to_toml()?;
    fs::write(&args.file, format!("{HEADING}\n{text}"))
        .map_err(|error| Problem::failed(format!("cannot write {file}: {error}"), ""))?;
    context.say(&format!("wrote {file}:"));
    text.lines()
        .for_each(|line| context.say(format!("  {line}").trim_end()));
    if !other_statuses.is_empty() {
        context.say(&format!(
            "rows with these statuses are not charged: {other_statuses:?}"
        ));
    }
    warn_of_gaps(context, &config);
    if let Location::UrlEnv(variable) = &config.database
        && config.database.url().ok() != Some(url)
    {
        context.say(&format!(
            "the URL has a password, so it is not in the file: export it as {variable}"
        ));
    }
    if !add_columns.is_empty() && (args.add_columns || wants_columns(context, &add_columns)) {
        for statement in add_columns.drain(..) {
            database.query(&statement, &[]).await?;
        }
        context.say("added the result columns");
    }
    let mut lines = Vec::new();
    for (comment, statements) in [
        (
            "-- The table needs these columns for the results:",
            &add_columns,
        ),
        (
            "-- A role for the worker (CREATE ROLE ... LOGIN) needs only these privileges:",
            &grants,
        ),
    ] {
        lines.extend(statements.first().map(|_| comment.to_owned()));
        lines.extend_from_slice(statements);
    }
    print(
        context,
        &lines,
        file.clone(),
        object! { file, table: config.table, add_columns, grants },
    )?;
    context.say("next: billingctl source check");
    Ok(Exit::Done)
}

fn choices(args: &SourceInit) -> Choices {
    Choices {
        table: args.table.clone(),
        columns: args.columns.iter().cloned().collect(),
        amounts: args.amounts.map(|unit| match unit {
            SourceUnit::Minor => Unit::Minor,
            SourceUnit::Decimal => Unit::Decimal,
        }),
        currency: args.currency.clone(),
        open: args.open.clone(),
        paid: args.paid.clone(),
        payers: args.payers.clone(),
        role: args.role.clone(),
    }
}

fn wants_columns(context: &mut Context<'_, '_>, statements: &[String]) -> bool {
    if !context.streams.stdin_is_terminal {
        return false;
    }
    statements
        .iter()
        .for_each(|statement| context.say(statement));
    context
        .confirm("The table needs these columns for the results. billingctl can add them now.")
        .is_ok()
}
