//! Tells a void row from a paid one by the *signs* that the application has left on the row. `owed`
//! returns neither row, and the query `state` may be missing or overlook a mark. There are two kinds
//! of sign:
//!
//! - A column says it: `voided_at` is set, or the status is a word such as `cancelled`.
//! - A condition of `owed` has stopped holding, and the payment does not explain that. `owed` must
//!   omit a void row that is unpaid, so its conditions show how this application voids a row. With
//!   `status = 2 AND paid < total` and an `on_paid` that only raises `paid`, status 5 is a sign.
//!
//! The second kind is no sign if most paid rows have it: the application then files them so.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use super::clauses::{Clauses, Insert, Phrase};
use super::own_tables::OwnTables;
use super::statements::{EventKind, Statements};
use super::template::Template;
use crate::database::{Database, Session, Sql};
use crate::doubts::is_set;
use crate::error::Error;
use crate::schema::TableSchema;
use crate::signs::{ColumnSign, VOID_WORDS, is_among};

const PAID_WORDS: &str = "paid fully_paid settled succeeded complete completed bezahlt payé payée \
    pagada pagado pagata betaald";
/// Read even if `owed` does not name them. Another status may be that of a reminder or a parcel.
const STATUS_NAMES: &str = "status state invoice_status invoice_state";
/// A condition with such a name may stop holding because the row is paid.
const PAYMENT_STEMS: [&str; 8] = [
    "paid",
    "pay",
    "settl",
    "balance",
    "amount",
    "outstanding",
    "archiv",
    "billingd",
];
/// The oldest paid rows that show what the application usually does with them.
const ROUTINE_SAMPLE_ROWS: usize = 200;
/// Fewer changed rows may all be void.
const ROUTINE_ROWS_MIN: usize = 5;

/// Where one file's rows show the signs.
pub struct VoidSigns {
    /// The values that the file's key `archived` allows, in lower case.
    archived: Vec<String>,
    /// The quoted name of billingd's table of results.
    results: String,
    columns: Option<WatchedColumns>,
    /// `owed`. `None`: it is no plain query.
    owed: Option<Clauses>,
    expectations: Vec<Expectation>,
}

/// The columns of the invoice's row that may say that it is void.
struct WatchedColumns {
    /// Returns their values for `:id`.
    query: Template,
    /// Each name, and whether it is a mark such as `voided_at`.
    names: Vec<(String, bool)>,
}

/// One value of a watched column.
struct Cell<'a> {
    column: &'a str,
    is_mark: bool,
    value: String,
}

/// A condition that still holds for a paid row which the application has left alone.
struct Expectation {
    /// The condition of `owed` from which it follows.
    condition: Phrase,
    sql: String,
    /// The application breaks it for most paid rows.
    is_routine: AtomicBool,
}

impl VoidSigns {
    /// Finds the columns and conditions. Leaves out each that the role may not read.
    pub async fn new(
        database: &Database,
        statements: &Statements,
        tables: &OwnTables,
        archived: Vec<String>,
    ) -> Result<VoidSigns, Error> {
        let owed = Clauses::of(&statements.owed);
        let conditions = owed.as_ref().map_or(&[][..], |owed| &owed.conditions);
        let candidates = expectations(statements, conditions).unwrap_or_default();
        let [results, _] = tables.quoted();
        let mut signs = VoidSigns {
            archived,
            results: results.to_owned(),
            columns: watched_columns(database, statements, conditions).await?,
            owed,
            expectations: Vec::new(),
        };
        let mut session = database.session().await?;
        for expectation in candidates {
            let sql = Sql::plain(signs.select_ids(statements, &[&expectation]));
            if is_accepted(&mut session, &sql).await? {
                signs.expectations.push(expectation);
            }
        }
        Ok(signs)
    }

    /// Returns the sign of each of the `closed` rows that has one, by id. `owed_id` is a row that
    /// is owed: a mark with its value, such as the year 1900 for "never", is not set.
    pub async fn find(
        &self,
        session: &mut Session<'_>,
        statements: &Statements,
        closed: &[&str],
        owed_id: &str,
    ) -> Result<BTreeMap<String, String>, Error> {
        let all: Vec<_> = self.active_expectations().collect();
        let unchanged = self.meeting(session, statements, &all, closed).await?;
        let usual = self.cells(session, statements, owed_id).await?;
        let mut signs = BTreeMap::new();
        for id in closed {
            let cells = self.cells(session, statements, id).await?;
            let mut sign = cells
                .iter()
                .find(|cell| self.says_void(cell, &usual))
                .map(|cell| format!("{} is {:?}", cell.column, cell.value));
            if sign.is_none() && !all.is_empty() && !unchanged.contains(*id) {
                let broken = self.broken(session, statements, id, &cells);
                sign = broken
                    .await?
                    .map(|broken| format!("{} no longer holds for it", broken.condition.text()));
            }
            signs.extend(sign.map(|sign| ((*id).to_owned(), sign)));
        }
        Ok(signs)
    }

    fn active_expectations(&self) -> impl Iterator<Item = &Expectation> {
        self.expectations
            .iter()
            .filter(|expectation| !expectation.is_routine.load(Ordering::Relaxed))
    }

    fn says_void(&self, cell: &Cell<'_>, usual: &[Cell<'_>]) -> bool {
        let is_usual = |other: &Cell<'_>| other.column == cell.column && other.value == cell.value;
        let is_void = if cell.is_mark {
            is_set(&cell.value)
        } else {
            is_among(&cell.value, VOID_WORDS) && !self.is_harmless(cell)
        };
        is_void && !usual.iter().any(is_usual)
    }

    fn is_harmless(&self, cell: &Cell<'_>) -> bool {
        is_among(&cell.value, PAID_WORDS) || self.archived.contains(&cell.value.to_lowercase())
    }

    /// Returns the first expectation that the row breaks, unless the value says paid or archived,
    /// or the change is routine. Each is tried with the earlier ones, because the id alone may also
    /// select a row of another type.
    async fn broken(
        &self,
        session: &mut Session<'_>,
        statements: &Statements,
        id: &str,
        cells: &[Cell<'_>],
    ) -> Result<Option<&Expectation>, Error> {
        let mut met = Vec::new();
        let active: Vec<_> = self.active_expectations().collect();
        for expectation in active {
            let names: Vec<_> = expectation.condition.names().collect();
            let explains = |cell: &Cell<'_>| {
                names.contains(&cell.column.to_lowercase()) && self.is_harmless(cell)
            };
            if cells.iter().any(explains) {
                continue;
            }
            let tried = [&met[..], &[expectation]].concat();
            if self
                .meeting(session, statements, &tried, &[id])
                .await?
                .contains(id)
            {
                met = tried;
            } else if self.is_routine(session, statements, &tried).await? {
                expectation.is_routine.store(true, Ordering::Relaxed);
            } else {
                return Ok(Some(expectation));
            }
        }
        Ok(None)
    }

    /// Whether most of the oldest paid rows break the last of these expectations.
    async fn is_routine(
        &self,
        session: &mut Session<'_>,
        statements: &Statements,
        expectations: &[&Expectation],
    ) -> Result<bool, Error> {
        let results = &self.results;
        let oldest = Sql::plain(format!(
            "SELECT invoice_id FROM {results} WHERE status = 'paid'
            ORDER BY paid_at, invoice_id LIMIT {ROUTINE_SAMPLE_ROWS}"
        ));
        let rows = session.rows(&oldest).await?;
        let ids: Vec<_> = rows.iter().flatten().flatten().map(|id| &**id).collect();
        let earlier = &expectations[..expectations.len() - 1];
        let all = self.meeting(session, statements, earlier, &ids).await?;
        let kept = self
            .meeting(session, statements, expectations, &ids)
            .await?;
        let changed = all.difference(&kept).count();
        Ok(changed >= ROUTINE_ROWS_MIN && changed > kept.len())
    }

    /// Returns the ids among `ids` whose rows meet all these expectations.
    async fn meeting(
        &self,
        session: &mut Session<'_>,
        statements: &Statements,
        expectations: &[&Expectation],
        ids: &[&str],
    ) -> Result<BTreeSet<String>, Error> {
        let mut sql = Sql::default();
        let list = sql.bind_ids(session.dialect(), statements.id_type, ids.iter().copied());
        let Some(list) = list.filter(|_| !self.expectations.is_empty()) else {
            return Ok(BTreeSet::new());
        };
        let select = self.select_ids(statements, expectations);
        sql.text = format!("{select} WHERE {} IN {list}", statements.invoice.id);
        let rows = session.rows(&sql).await.map_err(|error| error.of("owed"))?;
        Ok(rows.into_iter().flatten().flatten().collect())
    }

    /// Returns the query for the ids of `owed`, with these expectations in place of its conditions.
    fn select_ids(&self, statements: &Statements, expectations: &[&Expectation]) -> String {
        let id = statements.id_text(&statements.invoice.id);
        let (head, grouping) = self
            .owed
            .as_ref()
            .map(|owed| (owed.head.text(), owed.grouping.text()))
            .unwrap_or_default();
        let mut conditions = "true".to_owned();
        for expectation in expectations {
            conditions.extend([" AND (", &expectation.sql, ")"]);
        }
        format!("SELECT {id} FROM ({head} WHERE {conditions} {grouping}) AS o")
    }

    /// Reads the watched columns of one row. Empty if the id selects none or several.
    async fn cells(
        &self,
        session: &mut Session<'_>,
        statements: &Statements,
        id: &str,
    ) -> Result<Vec<Cell<'_>>, Error> {
        let Some(columns) = self
            .columns
            .as_ref()
            .filter(|_| statements.id_type.accepts(id))
        else {
            return Ok(Vec::new());
        };
        let rows = session.rows(&columns.query.bind_id(Some(id))).await?;
        let Ok([values]) = <[_; 1]>::try_from(rows) else {
            return Ok(Vec::new());
        };
        let cells = columns.names.iter().zip(values);
        Ok(cells
            .map(|((column, is_mark), value)| Cell {
                column,
                is_mark: *is_mark,
                value: value.unwrap_or_default().trim().to_owned(),
            })
            .collect())
    }
}

/// Finds the marks, the status, and the columns in the `conditions` of `owed`, in the table of the
/// row that the worker locks.
async fn watched_columns(
    database: &Database,
    statements: &Statements,
    conditions: &[Phrase],
) -> Result<Option<WatchedColumns>, Error> {
    let Some((find_row, clauses)) = statements.plain_find_row() else {
        return Ok(None);
    };
    let Some(own) = &clauses.table else {
        return Ok(None);
    };
    let Some(table) = TableSchema::find(database, own.schema.as_deref(), &own.name).await? else {
        return Ok(None);
    };
    let in_conditions: BTreeSet<_> = conditions.iter().flat_map(Phrase::names).collect();
    let dialect = database.dialect();
    let mut names = Vec::new();
    let mut cells = Vec::new();
    for column in table.columns.iter().filter(|column| column.readable) {
        let is_mark = ColumnSign::of(column) == Some(ColumnSign::Removed);
        let is_named = in_conditions.contains(&column.name.to_lowercase());
        if is_mark || is_named || is_among(&column.name, STATUS_NAMES) {
            names.push((column.name.clone(), is_mark));
            cells.push(dialect.text(&dialect.quoted(&column.name)));
        }
    }
    let text = clauses
        .select(&cells.join(", "))
        .filter(|_| !cells.is_empty());
    let Some(query) = text.and_then(|text| find_row.with_text(&text)) else {
        return Ok(None);
    };
    let is_valid = is_accepted(&mut database.session().await?, &query.bind_id(None)).await?;
    Ok(is_valid.then_some(WatchedColumns { query, names }))
}

/// Derives the expectations from the `conditions` of `owed`. Returns `None` if the effect of
/// `on_paid` is unknown, or if it changes no condition: then the application itself closes each
/// paid row.
fn expectations(statements: &Statements, conditions: &[Phrase]) -> Option<Vec<Expectation>> {
    // Each column that `on_paid` sets, and each table that it fills or empties. True: to a literal.
    let mut written = BTreeMap::new();
    for statement in statements.on(EventKind::Paid) {
        if let Some(insert) = Insert::of(statement) {
            written.insert(insert.table, false);
            continue;
        }
        let clauses = Clauses::of(statement)?;
        match statement.verb.as_str() {
            "update" => {
                for assignment in clauses.assignments {
                    *written.entry(assignment.column).or_insert(true) &=
                        assignment.literal.is_some();
                }
            }
            "delete" => {
                written.insert(clauses.table?.name, false);
            }
            _ => return None,
        }
    }
    let mut closes_row = false;
    let mut expectations = Vec::new();
    for condition in conditions {
        let names: BTreeSet<_> = condition.names().collect();
        let changed: Vec<_> = written
            .iter()
            .filter(|(name, _)| names.contains(*name))
            .collect();
        closes_row |= !changed.is_empty();
        let is_about_payment = |name: &String| PAYMENT_STEMS.iter().any(|stem| name.contains(stem));
        let text = condition.text();
        let sql = match changed[..] {
            _ if condition.compares_order() => continue,
            [] if !names.iter().any(is_about_payment) => text,
            [(column, true)] => {
                let values = literals(statements, column).join(", ");
                format!(
                    "({text}) OR {} IN ({values})",
                    condition.reference_to(column)?
                )
            }
            _ => continue,
        };
        expectations.push(Expectation {
            condition: condition.clone(),
            sql,
            is_routine: AtomicBool::new(false),
        });
    }
    closes_row.then_some(expectations)
}

/// Returns the literals to which any of the file's statements sets this column.
fn literals(statements: &Statements, column: &str) -> Vec<String> {
    EventKind::ALL
        .iter()
        .flat_map(|kind| statements.on(*kind))
        .filter_map(Clauses::of)
        .flat_map(|clauses| clauses.assignments)
        .filter(|assignment| assignment.column == column)
        .filter_map(|assignment| assignment.literal)
        .collect()
}

async fn is_accepted(session: &mut Session<'_>, sql: &Sql) -> Result<bool, Error> {
    match session.validate(sql).await {
        Err(Error::Refused(_) | Error::Denied(_)) => Ok(false),
        valid => valid.map(|()| true),
    }
}
