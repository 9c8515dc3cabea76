//! `billingctl source check --try-on-copy`: shows what `on_paid` does to one due row in a copy of
//! the database, beside a row that the application has paid.

use std::path::Path;

use billing_source::{Config, Difference, Location, Trial, TrialTable};

use super::print;
use crate::{
    commands::context::Context,
    failure::{Exit, Problem},
    output::{Json, json::object},
    text::clean,
};

/// The characters of a value in the text. JSON has up to 128.
const CELL_CHARS_MAX: usize = 32;

/// Runs the trial in the database at `copy`, and prints it. Exits with 1 if the result differs from
/// the application's, or if the file still has a question of `source init`.
pub async fn run(context: &mut Context<'_, '_>, file: &Path, copy: &str) -> Result<Exit, Problem> {
    let config = Config::read(file)?;
    let now_s = context.now().as_second();
    let trial = Trial::run(&config, location(copy)?, now_s, &std::env::temp_dir()).await?;
    print(
        context,
        &lines(&trial),
        trial.invoice_id.clone(),
        json(&trial),
    )?;
    trial.notes.iter().for_each(|note| context.say(note));
    for question in config.questions() {
        context.say(&format!("open question: {question}"));
    }
    if trial.differences.is_empty() && config.questions().is_empty() {
        Ok(Exit::Done)
    } else {
        Ok(Exit::Refused)
    }
}

/// Reads `env:NAME`, a URL without a password, or a path.
fn location(copy: &str) -> Result<Location, Problem> {
    if let Some(variable) = copy.strip_prefix("env:") {
        return Ok(Location::UrlEnv(variable.to_owned()));
    }
    if Location::has_password(copy)? {
        return Err(Problem::failed(
            "the copy's URL has a password, and other users of the machine can see arguments",
            "export the URL as COPY_URL, and pass --try-on-copy env:COPY_URL",
        ));
    }
    Ok(Location::Url(copy.to_owned()))
}

fn lines(trial: &Trial) -> Vec<String> {
    let mut lines = vec![format!(
        "tried on_paid in the copy for invoice {:?}, {}, and rolled back",
        trial.invoice_id, trial.debt
    )];
    if let Some(id) = trial.paid_ids.first() {
        lines.push(format!(
            "`paid` is invoice {id:?}, which the application has paid"
        ));
    }
    for table in &trial.tables {
        lines.push(String::new());
        lines.push(format!("{}:", table.name));
        lines.extend(aligned(&grid(table)));
        if table.omitted_rows > 0 {
            lines.push(format!("  and {} more", table.omitted_rows));
        }
    }
    lines.push(String::new());
    let differences = match trial.differences.len() {
        0 => "no difference".to_owned(),
        1 => "1 difference".to_owned(),
        count => format!("{count} differences"),
    };
    lines.push(match trial.paid_ids.len() {
        0 => format!("{differences}; compared with no paid invoice"),
        1 => format!("{differences} from 1 paid invoice"),
        count => format!("{differences} from {count} paid invoices"),
    });
    let numbered = trial.differences.iter().zip(1..);
    lines.extend(numbered.map(|(difference, number)| format!("{number}. {}", difference.text)));
    lines
}

/// The table's cells with their headings, without the columns that are NULL in every row. The table
/// of invoices is wide and has few rows, so it gets a line for each column.
fn grid(table: &TrialTable) -> Vec<Vec<String>> {
    let roles = table.rows.iter().map(|(role, _)| role.name().to_owned());
    let mut by_column = vec![[String::new()].into_iter().chain(roles).collect::<Vec<_>>()];
    for (at, name) in table.columns.iter().enumerate() {
        let cells = table.rows.iter().map(|(_, cells)| cells[at].as_deref());
        if cells.clone().any(|cell| cell.is_some()) {
            let shown = cells.map(|cell| cell.map_or("NULL".to_owned(), shortened));
            by_column.push([clean(name)].into_iter().chain(shown).collect());
        }
    }
    if table.has_invoices {
        return by_column;
    }
    (0..=table.rows.len())
        .map(|row| by_column.iter().map(|cells| cells[row].clone()).collect())
        .collect()
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(CELL_CHARS_MAX) {
        Some((end, _)) => format!("{}...", clean(&text[..end])),
        None => clean(text),
    }
}

fn aligned(grid: &[Vec<String>]) -> Vec<String> {
    let width = |at: usize| {
        let widths = grid.iter().map(|cells| cells[at].chars().count());
        widths.max().unwrap_or(0)
    };
    grid.iter()
        .map(|cells| {
            let padded: Vec<_> = cells
                .iter()
                .enumerate()
                .map(|(at, cell)| format!("{cell:<0$}", width(at)))
                .collect();
            format!("  {}", padded.join("  ").trim_end())
        })
        .collect()
}

fn json(trial: &Trial) -> Json {
    let debt = &trial.debt;
    object! {
        invoice_id: trial.invoice_id.as_str(),
        customer_id: debt.customer.as_str(),
        amount_minor: debt.amount.get(),
        currency: debt.currency.as_str(),
        paid_invoice_ids: trial.paid_ids.clone(),
        tables: trial.tables.iter().map(table_json).collect::<Vec<_>>(),
        differences: trial.differences.iter().map(difference_json).collect::<Vec<_>>(),
        notes: trial.notes.clone(),
    }
}

fn table_json(table: &TrialTable) -> Json {
    let rows = table.rows.iter().map(|(role, cells)| {
        let values = table.columns.iter().zip(cells);
        let values = values.map(|(name, cell)| (name.clone().into(), Json::from(cell.clone())));
        object! { role: role.name(), values: Json::Object(values.collect()) }
    });
    object! {
        name: table.name.as_str(),
        rows: rows.collect::<Vec<_>>(),
        omitted_rows: table.omitted_rows,
    }
}

fn difference_json(difference: &Difference) -> Json {
    object! {
        kind: difference.kind.name(),
        table: difference.table.clone(),
        column: difference.column.clone(),
        text: difference.text.as_str(),
    }
}
