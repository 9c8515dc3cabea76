//! Finds for `source check` what a finished file does not read, by the rules of `source init`.

use std::collections::BTreeMap;
use std::path::Path;

use billing_sheets::Totals;

use super::evidence::{Evidence, TableReading};
use super::fields::usual_columns;
use super::hints::{Hint, is_gross};
use super::inspector::{ROWS_MAX, TableInspector, is_whole, position};
use super::profile::{InvoiceCategory, SampledInvoice, number};
use super::question::{Setting, sort};
use super::{constraints::mentions, scale};
use crate::config::Config;
use crate::database::Cells;
use crate::error::{Error, setup_error};
use crate::row::RowState;
use crate::schema::{Column, TableSchema};
use crate::signs::ColumnSign;
use crate::source::Source;

/// What may explain a difference between the due rows and the user's own accounts.
#[derive(Debug, Default)]
pub struct Unread {
    /// The rows that are due now or later.
    pub open: Totals,
    pub due_later: Totals,
    /// Columns and tables that may change the amount owed, with their sums, unless the file has an
    /// answer for them. The most important is first.
    pub candidates: Vec<String>,
    /// What the search has left out.
    pub notes: Vec<String>,
}

impl Unread {
    /// Adds up the open rows, and searches for columns and tables that the file does not use and
    /// that may change the amount owed. `folder` is for a temporary file. A failed search is no
    /// error, and becomes a warning in `notes`.
    pub async fn find(source: &Source, folder: &Path) -> Result<Unread, Error> {
        let (unit, sql, lock) = match source.config() {
            Config::Queries(config) => {
                (config.amounts, config.owed.clone(), config.lock.as_deref())
            }
            Config::Columns(config) => {
                let names = config
                    .read_columns()
                    .chain(config.written_columns())
                    .chain([&config.table]);
                (
                    config.amounts,
                    names.cloned().collect::<Vec<_>>().join(", "),
                    None,
                )
            }
        };
        let mut unread = Unread::default();
        let mut invoices = BTreeMap::new();
        let mut batches = source.owed_rows(folder).await?;
        while let Some(rows) = batches.next().await? {
            for row in rows {
                let (Ok(debt), RowState::Open) = (&row.debt, row.state) else {
                    continue;
                };
                unread.open.add(&row.id, debt.amount.get(), debt.currency);
                if row.due_later {
                    unread
                        .due_later
                        .add(&row.id, debt.amount.get(), debt.currency);
                }
                if invoices.len() == ROWS_MAX {
                    continue;
                }
                let category = if row.due_later {
                    InvoiceCategory::DueLater
                } else {
                    InvoiceCategory::Due
                };
                let owed = number(&row.raw.amount).unwrap_or(0.0);
                let currency = Some(scale(debt.currency, unit));
                invoices.insert(row.id, SampledInvoice::new(category, owed, currency));
            }
        }
        // The file itself works, so a time-out in this search must not fail the check.
        if let Err(error) = unread.search(source, &sql, lock, invoices).await {
            unread.notes.push(format!(
                "warning: cannot tell what the file leaves unread: {error}"
            ));
        }
        Ok(unread)
    }

    async fn search(
        &mut self,
        source: &Source,
        sql: &str,
        lock: Option<&str>,
        invoices: BTreeMap<String, SampledInvoice>,
    ) -> Result<(), Error> {
        let database = source.layout().database();
        let origin = source.layout().origin();
        let tables = TableSchema::list_by_values(database).await?;
        // Behind a view, the text of `owed` does not show which columns it uses.
        let found = tables
            .iter()
            .filter(|table| mentions(sql, &table.name))
            .find_map(|table| {
                let is_id = |id: &&Column| match &origin {
                    Some(origin) => {
                        origin.table == table.name
                            && origin.column == id.name
                            && origin
                                .schema
                                .as_ref()
                                .zip(table.schema.as_ref())
                                .map_or(table.on_search_path, |(a, b)| a == b)
                    }
                    None => {
                        (id.is_binary() || id.unique && is_whole(id))
                            && lock.is_some_and(|lock| {
                                mentions(lock, &table.name) && mentions(lock, &id.name)
                            })
                    }
                };
                Some((table, table.columns.iter().find(is_id)?))
            });
        let (table, id) = found
            .ok_or_else(|| setup_error!("`owed` computes its ids, or takes them from a view"))?;
        let mut inspector = TableInspector::new(database, &tables, table).await?;
        // `lock` says among which rows an id without a unique index is unique.
        let scope = lock.and_then(|lock| lock.split_once(":id AND "));
        let scope = scope.filter(|_| !id.unique).map(|(_, sql)| sql.to_owned());
        inspector.id_scope.extend(scope);
        let is_read = |column: &Column| inspector.reads_column(sql, &column.name);
        let first = inspector
            .amount_columns(table)
            .filter(|column| is_read(column))
            .min_by_key(|column| (column.is_integer(), sql.find(&column.name)));
        let total = usual_columns(table, "amount").first().copied().or(first);
        let relations = inspector.relations(id).await?;
        let config = source.config();
        let answers = config.answers();
        let reading = TableReading {
            expressions: Vec::new(),
            paid_word: "closed",
            is_gross: total
                .iter()
                .chain(&first)
                .any(|column| is_gross(&column.name)),
            ignore: config.ignored(),
        };
        let closed = SampledInvoice::new(InvoiceCategory::Paid, 0.0, None);
        let id_at = position(table, id);
        let total_at = total.map(|column| position(table, column));
        // Without a known total, the balance and the paid part add up to it.
        let is_balance = total.is_some_and(|total| Hint::of(total) == Some(Hint::OpenAmount));
        let paid_at = table.columns.iter().position(|column| {
            is_balance && ColumnSign::of(column) == Some(ColumnSign::PaidAmount)
        });
        let judge = |cells: &Cells| {
            let known = cells[id_at].as_ref().and_then(|id| invoices.get(id));
            let invoice = *known.unwrap_or(&closed);
            let value = |at: usize| number(cells[at].as_ref()?);
            let paid = paid_at.and_then(value).unwrap_or(0.0);
            let total = total_at.and_then(value).map(|total| total + paid);
            SampledInvoice {
                total: total.unwrap_or(invoice.total),
                ..invoice
            }
        };
        let evidence = Evidence::read(&inspector, &relations, reading, judge).await?;
        let is_answered = |name: &str| answers.iter().any(|answer| mentions(answer, name));
        let mut questions = evidence
            .table_questions(
                |reference| !inspector.reads_rows(sql, reference.table, reference.column),
                |reference| is_answered(&reference.table.name),
                false,
            )
            .await?;
        questions.extend(evidence.parent_questions(is_read).await?);
        questions.retain(|question| !evidence.is_about_read_column(question, sql));
        // The file reads a balance, and keeps the paid amount in step with it.
        let is_booked = |column: &Column| match config {
            Config::Queries(config) => {
                Hint::of(column) == Some(Hint::PaidAmount)
                    && config.on_paid.iter().any(|sql| mentions(sql, &column.name))
            }
            Config::Columns(_) => false,
        };
        let mut columns: Vec<_> = evidence.columns.iter().collect();
        columns.retain(|(column, profile)| {
            // A draft's balance equals its total, as a paid amount would.
            let is_balance =
                Hint::of(column) == Some(Hint::OpenAmount) && profile.amounts.looks_paid();
            let overcharges =
                profile.amounts.shows_overcharge() && !is_balance && !is_answered(&column.name);
            (!(is_read(column) || is_booked(column)) || overcharges)
                && !evidence.is_ignored(&column.name)
                && !answers.contains(&Setting::new("confirm", &column.name).argument())
                && total.is_none_or(|total| total.name != column.name)
        });
        questions.extend(
            columns
                .iter()
                .filter_map(|(column, profile)| evidence.column_question(column, profile)),
        );
        let is_due_at_once = answers.contains(&Setting::new("columns", "due=").argument());
        questions.extend(
            evidence
                .due_question(&columns)
                .filter(|_| !source.has_due_dates() && !is_due_at_once),
        );
        sort(&mut questions);
        self.candidates = questions
            .into_iter()
            .map(|question| question.finding)
            .collect();
        self.notes.extend(inspector.skipped());
        Ok(())
    }
}
