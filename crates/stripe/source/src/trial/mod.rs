//! Tries `on_paid` on one due row in a copy of the database, for `billingctl source check`. The
//! payment is made up, so the trial refuses the file's own database, and never commits.
//!
//! `sample.rs` reads due and paid invoices, and `changes.rs` finds the rows that the worker's
//! write-back changes. `comparison.rs` and `columns.rs` name the differences.

mod changes;
mod columns;
mod comparison;
mod original;
mod report;
mod sample;
mod values;

use std::path::Path;

use billing_types::Money;

use self::changes::{TableChange, WatchedTable};
use self::comparison::{Comparison, Sample};
pub use self::report::{Difference, DifferenceKind, RowRole, Trial, TrialTable};
use self::sample::{InvoiceTable, TABLE_ROWS_MAX, has_value};
use crate::config::{Config, Location, QueryConfig};
use crate::database::{Cells, Database, Session};
use crate::draft::constraints::mentions;
use crate::draft::inspector::{TableInspector, position};
use crate::draft::profile::number;
use crate::draft::references::Reference;
use crate::error::{Error, setup_error};
use crate::layout::{Layout, Written};
use crate::queries::Queries;
use crate::result::{InvoiceResult, MadeBy, Payment, Stage};
use crate::row::{Debt, Row, RowState};
use crate::schema::TableSchema;
use crate::spool::Spool;

/// The made-up payment. It is as long as the id of a PaymentIntent, so a short column refuses it.
const REFERENCE: &str = "pi_billingdTrialNotAPayment";
/// The due invoices, and the paid ones, with which the result is compared.
const SAMPLE_ROWS_MAX: usize = 20;
/// The newest invoices among which the paid ones are searched.
const SEARCHED_ROWS_MAX: usize = 200_000;
/// The tables that refer to invoices, of which each costs three queries.
const REFERENCES_MAX: usize = 100;

impl Trial {
    /// Books a made-up payment for the first due row of `copy`, compares the result with rows that
    /// the application has paid, and rolls back. `now_s` is the time of the payment in unix
    /// seconds, and `folder` is for temporary files.
    ///
    /// Fails before any write for a version 1 file, if `copy` is the file's own database, can reach
    /// another one or has no due row, and if a statement names a MySQL table without transactions.
    pub async fn run(
        config: &Config,
        copy: Location,
        now_s: i64,
        folder: &Path,
    ) -> Result<Trial, Error> {
        let Config::Queries(config) = config else {
            return Err(setup_error!(
                "a version 1 file has no on_paid to try: the worker writes only the status and the result columns"
            ));
        };
        let of_copy = |error: Error| setup_error!("the copy: {error}");
        let original = Database::at(config.database.address()?, None)?;
        let config = QueryConfig {
            database: copy,
            ..(**config).clone()
        };
        let address = config.database.address().map_err(of_copy)?;
        let database = Database::at(address, None).map_err(of_copy)?;
        database.session().await.map_err(of_copy)?;
        original::refuse_original(&config, &original, &database).await?;
        let mut runner = TrialRunner {
            queries: &Queries::open(&config).await.map_err(of_copy)?,
            config: &config,
            folder,
            notes: Vec::new(),
        };
        runner.run(now_s).await.map_err(of_copy)
    }
}

/// One trial in a database that is known to be a copy.
struct TrialRunner<'a> {
    queries: &'a Queries,
    config: &'a QueryConfig,
    folder: &'a Path,
    notes: Vec<String>,
}

/// What the transaction saw before its rollback.
#[derive(Default)]
struct Outcome {
    differences: Vec<Difference>,
    /// For each watched table, its rows if one has changed. Empty if the write has failed.
    tables: Vec<Option<Vec<Cells>>>,
}

impl TrialRunner<'_> {
    async fn run(&mut self, now_s: i64) -> Result<Trial, Error> {
        let database = self.queries.database();
        database.session().await?.check_writable().await?;
        self.queries.check_statements().await?;
        let due = self.due_rows().await?;
        let Some((row, debt)) = due.first() else {
            return Err(setup_error!(
                "it has no due row that a worker would charge, so there is nothing to try"
            ));
        };
        let tables = TableSchema::list_by_values(database).await?;
        let origin = self.queries.origin();
        let invoices = InvoiceTable::find(database, &tables, self.config, origin, &row.id).await?;
        let mut sample = None;
        let mut related = Vec::new();
        if let Some(invoices) = &invoices {
            let inspector = TableInspector::new(database, &tables, invoices.table).await?;
            let read = self.sample(&inspector, invoices, &due).await?;
            related = related_rows(&inspector, invoices, &read);
            sample = Some(read);
        } else {
            self.notes.push("warning: cannot tell which table has the invoice's row, so it is compared with no paid one: add a statement such as lock = \"SELECT 1 FROM invoices WHERE id = :id\"".to_owned());
        }
        let mut session = database.session().await?;
        let watched = self.watch(&mut session, &tables, &related).await?;

        // After an error the session is dropped, which rolls back too.
        self.queries.begin_with_tables(&mut session).await?;
        let result = paid_result(debt, now_s);
        let outcome = self.book(&mut session, row, &result, &watched).await?;
        let is_written = !outcome.tables.is_empty();
        if let Some((invoices, sample)) = invoices.as_ref().zip(sample.as_mut())
            && is_written
        {
            let ids = [&*row.id];
            let mut after = invoices
                .read(&mut session, &sample.references, &ids)
                .await?;
            sample.after = after.pop();
        }
        session.roll_back().await?;

        let mut changes = Vec::new();
        for (table, rows) in watched.iter().zip(outcome.tables) {
            if let Some(rows) = rows {
                changes.push(table.compare(&mut session, rows).await?);
            }
        }
        let mut differences = outcome.differences;
        differences.extend(changes.iter().filter_map(permanent_change));
        let comparison = Comparison {
            sample: sample.as_ref().filter(|_| is_written),
            changes: &changes,
            payment: number(&row.raw.amount).unwrap_or(0.0),
            party: [&row.raw.customer, debt.currency.as_str()],
            on_paid: &self.config.on_paid,
        };
        let (found, notes) = comparison.differences();
        differences.extend(found);
        differences.sort_by_key(|difference| difference.kind);
        self.notes.extend(notes);
        let paid = comparison.sample.iter().flat_map(|sample| &sample.paid);
        Ok(Trial {
            invoice_id: row.id.clone(),
            debt: debt.clone(),
            paid_ids: paid.map(|invoice| invoice.id.clone()).collect(),
            tables: comparison.tables(),
            differences,
            notes: std::mem::take(&mut self.notes),
        })
    }

    /// The first rows that a worker would charge, with their debts.
    async fn due_rows(&self) -> Result<Vec<(Row, Debt)>, Error> {
        let queries = self.queries;
        let sql = queries.owed_query(true);
        let mut spool = Spool::fill(queries.database(), &sql, self.folder).await?;
        let mut due = Vec::new();
        while due.len() < SAMPLE_ROWS_MAX {
            let cells = spool.next_batch()?;
            if cells.is_empty() {
                break;
            }
            for row in queries.read_due(cells).await? {
                let is_open = row.state == RowState::Open && row.hold.is_none();
                if let (Ok(debt), true) = (row.debt.clone(), is_open) {
                    due.push((row, debt));
                }
            }
        }
        due.truncate(SAMPLE_ROWS_MAX);
        Ok(due)
    }

    /// The newest invoices that are paid, and for which no worker has written a result. Without the
    /// query `state`, each invoice that is not owed counts as paid.
    async fn paid_ids(&mut self, invoices: &InvoiceTable<'_>) -> Result<Vec<String>, Error> {
        let queries = self.queries;
        let has_state = self.config.state.is_some();
        let sql = invoices.newest_ids(SEARCHED_ROWS_MAX);
        let mut spool = Spool::fill(queries.database(), &sql, self.folder).await?;
        let mut paid = Vec::new();
        while paid.len() < SAMPLE_ROWS_MAX {
            let cells = spool.next_batch()?;
            if cells.is_empty() {
                break;
            }
            let ids: Vec<_> = cells.iter().flatten().flatten().map(|id| &**id).collect();
            for row in queries.rows(&ids).await? {
                let is_paid = row.state == RowState::Paid || !has_state;
                if is_paid && !row.owed && row.fence.is_none() {
                    paid.push(row.id);
                }
            }
        }
        paid.truncate(SAMPLE_ROWS_MAX);
        if paid.is_empty() {
            self.notes.push("warning: the copy has no invoice that the application itself has paid. Pay one in the application, and try again".to_owned());
        } else if !has_state {
            self.notes.push("warning: without the query `state`, void rows and drafts count as paid, and may hide a difference".to_owned());
        }
        Ok(paid)
    }

    async fn sample<'t>(
        &mut self,
        inspector: &TableInspector<'t>,
        invoices: &InvoiceTable<'t>,
        due: &[(Row, Debt)],
    ) -> Result<Sample<'t>, Error> {
        let mut references = inspector.references(invoices.key).await?;
        references.retain(|reference| {
            reference.table.name != invoices.table.name
                && reference.column.readable
                && !self.is_own_table(reference.table)
        });
        references.truncate(REFERENCES_MAX);
        let paid = self.paid_ids(invoices).await?;
        let paid: Vec<_> = paid.iter().map(String::as_str).collect();
        let due: Vec<_> = due.iter().map(|(row, _)| &*row.id).collect();
        let mut session = self.queries.database().session().await?;
        let mut sample = Sample {
            table: invoices.table,
            due: invoices.read(&mut session, &references, &due).await?,
            paid: invoices.read(&mut session, &references, &paid).await?,
            after: None,
            references,
        };
        let payments = self.config.payments.as_deref().unwrap_or_default();
        sample.drop_coincidences(|reference| is_searched_by(payments, reference));
        // An invoice that was credited in full shows less than one with a payment.
        sample.paid.sort_by_key(|invoice| {
            let tables = invoice.related.iter().filter(|rows| !rows.is_empty());
            std::cmp::Reverse(tables.count())
        });
        Ok(sample)
    }

    /// Whether the table is one of billingd's or of SQLite's own.
    fn is_own_table(&self, table: &TableSchema) -> bool {
        let mut chosen = [&self.config.results, &self.config.events]
            .into_iter()
            .flatten();
        table.name.starts_with("billingd_")
            || table.name.starts_with("sqlite_")
            || chosen.any(|name| *name == table.name || *name == table.full_name())
    }

    /// Begins to watch each of the application's tables that the role may read.
    async fn watch<'t>(
        &mut self,
        session: &mut Session<'_>,
        tables: &'t [TableSchema],
        related: &[(&TableSchema, String)],
    ) -> Result<Vec<WatchedTable<'t>>, Error> {
        let mut watched = Vec::new();
        let mut unreadable = Vec::new();
        for table in tables.iter().filter(|table| !self.is_own_table(table)) {
            let conditions = related
                .iter()
                .filter(|(other, _)| std::ptr::eq(*other, table))
                .map(|(_, condition)| condition.clone());
            match WatchedTable::new(session, table, conditions.collect()).await {
                Err(Error::Refused(_) | Error::Denied(_)) => unreadable.push(&table.name),
                table => watched.push(table?),
            }
        }
        if !unreadable.is_empty() {
            self.notes.push(format!(
                "warning: cannot read {unreadable:?}, so a change there goes unseen"
            ));
        }
        let large = watched.iter().filter(|watched| watched.is_large);
        let large: Vec<_> = large.map(|watched| &watched.table.name).collect();
        if !large.is_empty() {
            self.notes.push(format!(
                "{large:?} have more than {} rows: only the invoice's own rows and rows with a new id were compared",
                TABLE_ROWS_MAX / 2
            ));
        }
        Ok(watched)
    }

    /// Runs the worker's write-back in the open transaction, and reads what it has changed.
    async fn book(
        &self,
        session: &mut Session<'_>,
        row: &Row,
        result: &InvoiceResult,
        watched: &[WatchedTable<'_>],
    ) -> Result<Outcome, Error> {
        let before = self.queries.uncommitted_row(session, &row.id).await?;
        let written = match self.queries.write_obstacle(&row.id).await? {
            Some(why) => Ok(Written::Refused(why.to_owned())),
            None => self.queries.write_uncommitted(session, row, result).await,
        };
        let refusal = match written {
            Ok(Written::Done) => None,
            Ok(Written::Mismatch(why) | Written::Refused(why)) => Some(why),
            Ok(Written::Later | Written::Skipped) => {
                return Err(setup_error!("a worker is writing to it: stop that worker"));
            }
            Err(error @ (Error::Refused(_) | Error::Denied(_))) => Some(error.to_string()),
            Err(error) => return Err(error),
        };
        let mut outcome = Outcome::default();
        if let Some(why) = refusal {
            let text = format!("a worker could not book the payment: {why}");
            let refused = Difference::new(DifferenceKind::Refused, text);
            outcome.differences.push(refused);
            return Ok(outcome);
        }
        let after = self.queries.uncommitted_row(session, &row.id).await?;
        outcome.differences = self.ask_the_file(&after);
        if !self.config.on_paid.is_empty() {
            let found = difference_in_sums(&before, &after, &result.debt);
            outcome.differences.extend(found);
        }
        for table in watched {
            outcome.tables.push(table.changed_rows(session).await?);
        }
        Ok(outcome)
    }

    /// Returns the ways in which the file's own queries do not show the row `after` as paid.
    fn ask_the_file(&self, after: &Row) -> Vec<Difference> {
        let mut differences = Vec::new();
        if after.owed {
            let cause = if self.config.on_paid.is_empty() {
                ", because the file has no on_paid"
            } else {
                ""
            };
            let text = format!(
                "`owed` still returns the row, with an amount of {}{cause}",
                after.raw.amount
            );
            differences.push(Difference::new(DifferenceKind::StillOwed, text));
        } else if self.config.state.is_some() && after.state != RowState::Paid {
            let status = after.status.as_deref().unwrap_or_default();
            let text = format!("`state` says {status:?} for the row, not \"paid\"");
            differences.push(Difference::new(DifferenceKind::Status, text));
        }
        let listed = after.counted.iter().filter(|listed| *listed == REFERENCE);
        match listed.count() {
            0 if self.config.payments.is_some() => {
                let text = "`payments` does not list the new payment".to_owned();
                differences.push(Difference::new(DifferenceKind::NotListed, text));
            }
            0 | 1 => {}
            count => {
                let text = format!("`payments` lists the new payment {count} times");
                differences.push(Difference::new(DifferenceKind::BookedTwice, text));
            }
        }
        differences
    }
}

/// Returns how the queries `total` and `payments` fail to show the payment of `debt`. It must raise
/// `paid` by its amount, leave the total as it is, and have that amount in its lines.
fn difference_in_sums(before: &Row, after: &Row, debt: &Debt) -> Option<Difference> {
    let wrong = |text| Some(Difference::new(DifferenceKind::Amount, text));
    let (before, after) = match (before.sums(debt.currency), after.sums(debt.currency)) {
        (Ok(None), _) => return None,
        (Err(why), _) => return wrong(format!("the row has no valid sums: {why}")),
        (_, Err(why)) => return wrong(format!("the paid row has no valid sums: {why}")),
        (_, Ok(None)) => return wrong("`total` does not return the paid row".to_owned()),
        (Ok(Some(before)), Ok(Some(after))) => (before, after),
    };
    let money = |minor| Money::new(minor, debt.currency);
    let payment = debt.amount.get();
    if after.paid != before.paid + payment {
        let kind = if after.paid == before.paid + 2 * payment {
            DifferenceKind::BookedTwice
        } else {
            DifferenceKind::Amount
        };
        let text = format!(
            "`paid` of the query `total` is {} before the payment of {}, and {} after it",
            money(before.paid),
            money(payment),
            money(after.paid)
        );
        return Some(Difference::new(kind, text));
    }
    if after.total != before.total {
        let [before, after] = [before.total, after.total].map(money);
        return wrong(format!(
            "the payment changes the total from {before} to {after}"
        ));
    }
    match after.lines.get(REFERENCE) {
        Some(listed) if *listed != debt.minor() => wrong(format!(
            "`payments` lists the new payment with another amount than {}",
            money(payment)
        )),
        Some(_) | None => None,
    }
}

/// Whether the query `payments` finds an invoice's rows by this column.
fn is_searched_by(payments: &str, reference: &Reference<'_>) -> bool {
    let sql = payments
        .to_lowercase()
        .replace(|c: char| c.is_whitespace() || "\"`".contains(c), "");
    let column = reference.column.name.to_lowercase();
    mentions(payments, &reference.table.name)
        && (sql.contains(&format!("{column}=:id")) || sql.contains(&format!("{column}=(select")))
}

/// The ledger's result for an invoice that billingd has charged in full.
fn paid_result(debt: &Debt, now_s: i64) -> InvoiceResult {
    InvoiceResult {
        debt: debt.clone(),
        due: 0,
        stage: Stage::Paid,
        payments: vec![Payment {
            reference: REFERENCE.to_owned(),
            amount: debt.amount.get(),
            paid_at_s: Some(now_s),
            made_by: MadeBy::Billingd,
            is_counted: false,
        }],
        disputes: Vec::new(),
        struck: Vec::new(),
        attempts: 1,
        reason: None,
        next_attempt_s: None,
    }
}

/// Returns conditions for the rows around the tried invoice: its own row, the rows that refer to
/// it, and the rows to which it refers.
fn related_rows<'t>(
    inspector: &TableInspector<'t>,
    invoices: &InvoiceTable<'t>,
    sample: &Sample<'t>,
) -> Vec<(&'t TableSchema, String)> {
    let Some(tried) = sample.due.first() else {
        return Vec::new();
    };
    let table = invoices.table;
    let children = sample.references.iter();
    let children = children.map(|reference| (reference.table, reference.column, reference.key));
    let parents = table
        .columns
        .iter()
        .filter_map(|column| inspector.link(column))
        .map(|link| (link.table, link.key, link.from));
    let mut related = vec![(table, invoices.is_one_of(&[&tried.id]))];
    for (other, column, own) in children.chain(parents) {
        let value = tried.cells[position(table, own)].as_deref();
        related.push((other, has_value(other, column, value.into_iter())));
    }
    related
}

fn permanent_change(change: &TableChange<'_>) -> Option<Difference> {
    let predicate = "differs after the rollback: it has no transactions, or another program writes to it. Make a new copy before you use this one again";
    let kind = DifferenceKind::NotRolledBack;
    change
        .is_permanent
        .then(|| Difference::at(kind, &change.table.name, None, predicate))
}
