//! `billingctl source check`: shows what a worker would charge. Changes nothing.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use billing_core::CustomerId;
use billing_sheets::{CUSTOMER_ID, Column, Entry, Options, customer_id};
use billing_source::{Config, Summary, Table};

use super::{print, warn_of_gaps};
use crate::{
    commands::{context::Context, submit::total_json},
    failure::{Exit, Problem},
    output::{Json, json::object},
};

pub async fn run(context: &mut Context<'_, '_>, file: &Path) -> Result<Exit, Problem> {
    let table = Table::open(Config::read(file)?).await?;
    let config = table.config();
    let listed = config.payers_file().map(listed_customers).transpose()?;
    let summary = Summary::of(&table, |row, debt| {
        row.names_payer()
            || match &listed {
                Some(listed) => listed.contains(&debt.customer),
                None => config.payers.is_some() || !config.has_payer_columns(),
            }
    })
    .await?;
    let mut lines = vec![format!("{summary}; nothing charged")];
    lines.extend(summary.details());
    print(
        context,
        &lines,
        config.table.clone(),
        summary_json(&summary),
    )?;
    warn_of_gaps(context, config);
    Ok(if summary.bad_rows == 0 {
        Exit::Done
    } else {
        Exit::Refused
    })
}

fn summary_json(summary: &Summary) -> Json {
    let totals = summary.totals.iter().map(total_json);
    let customers = summary
        .without_payment_method
        .iter()
        .map(CustomerId::as_str);
    let problems = summary
        .problems
        .iter()
        .map(|(id, reason)| object! { invoice_id: id.as_str(), reason: reason.as_str() });
    object! {
        due: summary.totals.count(),
        totals: totals.collect::<Vec<_>>(),
        without_payment_method: customers.collect::<Vec<_>>(),
        bad_rows: summary.bad_rows,
        problems: problems.collect::<Vec<_>>(),
    }
}

/// The customers in a payers file.
fn listed_customers(path: &Path) -> Result<BTreeSet<CustomerId>, Problem> {
    const NEXT: &str = "a payers file in billing.toml needs the headings customer_id,provider_customer,payment_method";
    let read = || -> Result<_, Box<dyn std::error::Error>> {
        let columns = [
            CUSTOMER_ID,
            Column::expected("provider_customer"),
            Column::expected("payment_method"),
        ];
        let mut customers = BTreeSet::new();
        for entry in billing_sheets::Table::open(File::open(path)?, columns, &Options::default())? {
            match entry? {
                Entry::Row(row) if row.cells[1..].iter().any(|cell| !cell.is_empty()) => {
                    customers.insert(customer_id(&row.cells[0])?);
                }
                Entry::Row(_) | Entry::Skipped(_) => {}
                Entry::Broken(broken) => {
                    return Err(format!("line {}: {}", broken.line, broken.reason).into());
                }
            }
        }
        Ok(customers)
    };
    read()
        .map_err(|error| Problem::failed(format!("payers file {}: {error}", path.display()), NEXT))
}
