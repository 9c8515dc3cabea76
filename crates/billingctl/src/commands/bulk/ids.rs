//! Reads the invoice ids of a file, such as the CSV that `invoice list` writes.

use std::{collections::HashSet, io::Read, path::Path};

use billing_explain::typed::wrong;
use billing_sheets::{Broken, Entry, INVOICE_ID, Options, Row, Table, Unreadable};
use billing_types::InvoiceId;

use super::INVOICES_MAX;
use crate::{
    commands::{
        context::Context,
        lines::{Input, Reporter, unreadable},
    },
    failure::Problem,
};

/// Returns each id once, in the order of the file. Reports and returns the broken lines.
pub fn read(
    context: &mut Context<'_, '_>,
    path: &Path,
    options: &Options,
) -> Result<(Vec<String>, Vec<Broken>), Problem> {
    let Input { name, text, .. } = Input::open(path, context.streams.stdin)?;
    let entries = entries(text, options).map_err(|error| {
        unreadable(
            &name,
            error,
            "nothing changed; billingctl invoice list -o csv writes such a file",
        )
    })?;
    let format = context.options.output;
    let mut reporter = Reporter::new(name, context.progress(None), format);
    let mut ids = Vec::new();
    let mut seen = HashSet::new();
    let mut broken = Vec::new();
    for entry in entries {
        match entry {
            Entry::Row(id) if seen.insert(id.clone()) => ids.push(id.to_string()),
            Entry::Row(_) => {}
            Entry::Skipped(row) => reporter.line(row.line, &format!("skipped {}", row.reason)),
            Entry::Broken(row) => {
                reporter.line(row.line, &row.reason);
                broken.push(row);
            }
        }
    }
    reporter.progress.finish();
    Ok((ids, broken))
}

fn entries(input: impl Read, options: &Options) -> Result<Vec<Entry<InvoiceId>>, Unreadable> {
    let mut entries = Vec::new();
    for entry in Table::open(input, [INVOICE_ID], options)? {
        if entries.len() == INVOICES_MAX {
            return Err(Unreadable::Refused(format!(
                "has more than {INVOICES_MAX} rows; split it"
            )));
        }
        entries.push(match entry? {
            Entry::Row(row) if row.is_hidden => Entry::Broken(Broken {
                line: row.line,
                reason: "the row is hidden or filtered out: show the row if its invoice is meant \
                         too, or else delete it"
                    .to_owned(),
            }),
            Entry::Row(Row {
                line, cells: [id], ..
            }) => match InvoiceId::new(&id) {
                Ok(id) => Entry::Row(id),
                Err(bound) => Entry::Broken(Broken {
                    line,
                    reason: wrong(&id, &bound),
                }),
            },
            Entry::Skipped(row) => Entry::Skipped(row),
            Entry::Broken(row) => Entry::Broken(row),
        });
    }
    Ok(entries)
}
