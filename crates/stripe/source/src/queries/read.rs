//! Puts a row together from `owed`, `state` and billingd's table of results. `owed`, `state` and
//! `payments` are the user's queries in `billing.toml`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::lateral::{IDS_MIN, by_position, rows_by_id};
use super::own_tables::StoredResult;
use super::statements::Statements;
use super::template::{Template, Value};
use crate::database::{Cells, Dialect, Session, Sql};
use crate::error::Error;
use crate::row::{RawSums, Row, RowState, Unit, filled, take};

/// Copies of a query in one union. SQLite allows 500.
const UNION_COPIES_MAX: usize = 50;

/// Reads the user's tables.
pub struct Reader<'a> {
    pub statements: &'a Statements,
    pub unit: Unit,
}

impl Reader<'_> {
    /// Turns a result of `owed` into one row for each id. A row whose id occurs several times gets
    /// an error in place of its debt.
    pub fn owed_rows(&self, rows: Vec<Cells>) -> Vec<Row> {
        let mut rows: Vec<_> = rows
            .into_iter()
            .map(|cells| {
                let mut cells = cells.into_iter();
                let mut row = Row::read(&mut cells, self.unit);
                let [count] = take(&mut cells);
                if count != "1" && !row.id.is_empty() {
                    row.debt = Err(format!("the query `owed` returns this id {count} times"));
                    row.due_later = false;
                }
                row
            })
            .collect();
        rows.dedup_by(|a, b| a.id == b.id);
        rows
    }

    /// Runs `owed` for these ids, and returns a row for each, in their order. An id that `owed`
    /// does not return gets [`Row::not_owed`]. No row has a result or a status yet.
    pub async fn rows(&self, session: &mut Session<'_>, ids: &[&str]) -> Result<Vec<Row>, Error> {
        let cells = match self.statements.owed_by_ids(ids) {
            Some(sql) => session.rows(&sql).await.map_err(|error| error.of("owed"))?,
            None => Vec::new(),
        };
        let mut owed: BTreeMap<_, _> = self
            .owed_rows(cells)
            .into_iter()
            .map(|row| (row.id.clone(), row))
            .collect();
        // The database takes 007 for 7. In the ledger they are two invoices.
        let row = |id: &&str| {
            owed.remove(*id)
                .unwrap_or_else(|| Row::not_owed((*id).to_owned()))
        };
        Ok(ids.iter().map(row).collect())
    }

    /// Says why the statements could take another row with this id for the invoice, if they could.
    pub async fn id_conflict(
        &self,
        session: &mut Session<'_>,
        id: &str,
    ) -> Result<Option<&'static str>, Error> {
        let statements = self.statements;
        let (Some(namesakes), Some(find_row)) =
            (statements.find_namesakes(id), &statements.find_row)
        else {
            return Ok(None);
        };
        if session.count(&namesakes).await? <= 1 {
            return Ok(None);
        }
        if !statements.agree_on_row() || session.count(&find_row.bind_id(Some(id))).await? > 1 {
            return Ok(Some(
                "its table has several rows with this id, so the statements could change another one: let `owed` return a unique column as id, or let `lock` select only the invoice by columns that stay as they are, and repeat its conditions in `owed` and in each statement on that table",
            ));
        }
        if let Some(state) = &statements.state
            && session.count(&state.bind_id(Some(id))).await? > 1
        {
            return Ok(Some(
                "its table has several rows with this id, and `state` returns more than one: repeat the conditions of `lock` there",
            ));
        }
        Ok(None)
    }

    /// Returns the references that the query `payments` lists for one invoice. Empty if the file
    /// has no such query.
    pub async fn payments(
        &self,
        session: &mut Session<'_>,
        id: &str,
    ) -> Result<Vec<String>, Error> {
        let statements = self.statements;
        let Some(query) = statements
            .payments
            .as_ref()
            .filter(|_| statements.id_type.accepts(id))
        else {
            return Ok(Vec::new());
        };
        let rows = session
            .rows(&query.bind_id(Some(id)))
            .await
            .map_err(|error| error.of("payments"))?;
        Ok(references(rows))
    }

    /// Runs `payments` for each of these owed rows, with few round trips. Stores the references in
    /// each row's `raw.payments`.
    pub async fn prefetch_payments(
        &self,
        session: &mut Session<'_>,
        rows: &mut [&mut Row],
    ) -> Result<(), Error> {
        let Some(query) = &self.statements.payments else {
            return Ok(());
        };
        let ids: Vec<_> = rows.iter().map(|row| self.usable_id(row)).collect();
        let listed = rows_for_each(session, "payments", query, &ids).await?;
        for (row, listed) in rows.iter_mut().zip(listed) {
            row.raw.payments = Some(references(listed));
        }
        Ok(())
    }

    /// Runs `total` and `payments` for each of these rows, as far as the file has them, and stores
    /// their results in `raw`.
    pub async fn add_sums(&self, session: &mut Session<'_>, rows: &mut [Row]) -> Result<(), Error> {
        let ids: Vec<_> = rows.iter().map(|row| self.usable_id(row)).collect();
        let totals = match &self.statements.total {
            Some(query) => rows_for_each(session, "total", query, &ids).await?,
            None => Vec::new(),
        };
        let lines = match &self.statements.payments {
            Some(query) => rows_for_each(session, "payments", query, &ids).await?,
            None => vec![Vec::new(); ids.len()],
        };
        let mut totals = totals.into_iter();
        for (row, lines) in rows.iter_mut().zip(lines) {
            row.raw.payments = Some(references(lines.clone()));
            row.raw.sums = totals.next().map(|totals| RawSums {
                unit: self.unit,
                totals,
                lines,
                has_line_amounts: self.statements.has_line_amounts,
                bookings: Vec::new(),
            });
        }
        Ok(())
    }

    /// Returns the row's id, or `None` if the database cannot convert it to the type of its ids.
    fn usable_id<'r>(&self, row: &'r Row) -> Option<&'r str> {
        Some(row.id.as_str()).filter(|id| self.statements.id_type.accepts(id))
    }

    /// Reads one row from `owed`, and adds its status as [`Reader::add_status`] does.
    pub async fn row(&self, session: &mut Session<'_>, id: &str) -> Result<Row, Error> {
        let mut row = self
            .rows(session, &[id])
            .await?
            .pop()
            .unwrap_or_else(|| Row::not_owed(id.to_owned()));
        self.add_status(session, &mut row).await?;
        Ok(row)
    }

    /// Runs the query `state`, and sets the row's status and reference. For a row that is not owed,
    /// the answer also decides its state: paid, missing or other. Without `state`, it only checks
    /// whether such a row exists.
    pub async fn add_status(&self, session: &mut Session<'_>, row: &mut Row) -> Result<(), Error> {
        let exists = match self.status_query(row.owed) {
            _ if self.usable_id(row).is_none() => false,
            Some((name, query)) => {
                let found = session
                    .rows(&query.bind_id(Some(&row.id)))
                    .await
                    .map_err(|error| error.of(name))?;
                self.read_status(row, found)
            }
            None => true,
        };
        set_state(row, exists);
        Ok(())
    }

    /// Does [`Reader::add_status`] for each row that is not owed, in one query where it can.
    pub async fn add_statuses(
        &self,
        session: &mut Session<'_>,
        rows: &mut [Row],
    ) -> Result<(), Error> {
        let rows: Vec<_> = rows.iter_mut().filter(|row| !row.owed).collect();
        let ids: Vec<_> = rows.iter().map(|row| self.usable_id(row)).collect();
        let answers = match self.status_query(false) {
            // Each query would cost a round trip to the server.
            Some(("state", query))
                if session.dialect() == Dialect::MySql && ids.len() >= IDS_MIN =>
            {
                Some(rows_for_each(session, "state", &query, &ids).await?)
            }
            Some((_, query)) => rows_by_id(session, &query, &ids).await?,
            None => None,
        };
        let mut answers = answers.into_iter().flatten();
        for row in rows {
            match answers.next() {
                // The first of several rows counts, and a join may return them in another order.
                Some(found) if found.len() <= 1 && self.usable_id(row).is_some() => {
                    let exists = self.read_status(row, found);
                    set_state(row, exists);
                }
                Some(_) | None => self.add_status(session, row).await?,
            }
        }
        Ok(())
    }

    /// Returns the query that says whether a row exists, with its key in the file. That is `state`
    /// if the file has it.
    fn status_query(&self, is_owed: bool) -> Option<(&'static str, Cow<'_, Template>)> {
        match (&self.statements.state, &self.statements.find_row) {
            (Some(state), _) => Some(("state", Cow::Borrowed(state))),
            (None, Some(find_row)) if !is_owed => {
                let exists = find_row.clone().wrapped("SELECT '' WHERE EXISTS (", ")");
                Some(("lock", Cow::Owned(exists)))
            }
            (None, _) => None,
        }
    }

    /// Sets the row's status and reference from the result of [`Reader::status_query`], and
    /// returns whether the row exists.
    fn read_status(&self, row: &mut Row, found: Vec<Cells>) -> bool {
        let exists = !found.is_empty();
        if self.statements.state.is_some() {
            let [status, reference] = take(&mut found.into_iter().flatten()).map(filled);
            row.status = status.map(|status| status.to_lowercase());
            row.raw.named_payment.clone_from(&reference);
            row.reference = reference;
        }
        exists
    }
}

/// Sets the state of a row that is not owed from its status.
fn set_state(row: &mut Row, exists: bool) {
    if !row.owed {
        row.state = match row.status.as_deref() {
            _ if !exists => RowState::Missing,
            Some("paid") => RowState::Paid,
            Some(_) | None => RowState::Other,
        };
    }
}

/// Returns the references in a result of the query `payments`.
fn references(lines: Vec<Cells>) -> Vec<String> {
    let first_cells = lines.into_iter().map(|cells| cells.into_iter().next());
    first_cells.flatten().flatten().collect()
}

/// Returns the rows of the user's query `name` for each id, in the order of the ids.
async fn rows_for_each(
    session: &mut Session<'_>,
    name: &str,
    query: &Template,
    ids: &[Option<&str>],
) -> Result<Vec<Vec<Cells>>, Error> {
    match rows_by_id(session, query, ids).await? {
        Some(rows) => Ok(rows),
        None => rows_by_union(session, query, ids)
            .await
            .map_err(|error| error.of(name)),
    }
}

/// Returns the rows of `query` for each id, in the order of the ids. Runs unions with a copy of
/// the query for each id. MySQL and SQLite prepare such a statement once for each connection.
async fn rows_by_union(
    session: &mut Session<'_>,
    query: &Template,
    ids: &[Option<&str>],
) -> Result<Vec<Vec<Cells>>, Error> {
    let mut all = Vec::new();
    for ids in ids.chunks(UNION_COPIES_MAX) {
        let mut sql = Sql::default();
        for (id, position) in ids.iter().zip(1..) {
            let union = if position == 1 { "" } else { " UNION ALL " };
            sql.text += &format!("{union}SELECT '{position}', p.* FROM (");
            sql = query.append_to(sql, &[("id", Value::Text(*id))]);
            sql.text += ") AS p";
        }
        all.extend(by_position(session.rows(&sql).await?, ids.len())?);
    }
    Ok(all)
}

/// Whether the application expects no further attempt: the row is not owed, or its status is
/// `failed`.
pub fn is_closed(row: &Row) -> bool {
    !row.owed || row.status.as_deref() == Some("failed")
}

/// Merges billingd's stored result into the row: its fencing token, its payment, and whether it is
/// paid, failed or reopened. If the application has not booked the payment, the row keeps its
/// state, and the stored reason becomes its [`Row::hold`].
pub fn add_result(row: &mut Row, stored: StoredResult) {
    let is_unbooked = stored.state == RowState::Paid && !stored.booked;
    row.fence = Some(stored.fence);
    row.written_by = stored.source;
    row.is_recognised = !is_unbooked;
    row.reopened = stored.closed && !is_closed(row);
    match stored.state {
        RowState::Paid if is_unbooked => row.hold = stored.reason,
        RowState::Paid => {
            row.reference = stored.reference;
            if row.state != RowState::Missing {
                row.state = RowState::Paid;
            }
        }
        RowState::Failed if row.owed && !row.reopened => row.state = RowState::Failed,
        // `on_failed` has closed the row, and `state` does not say that it is paid or void.
        RowState::Failed
            if stored.closed
                && row.state == RowState::Other
                && (row.status.is_none() || row.is_hidden()) =>
        {
            row.state = RowState::Failed;
        }
        RowState::Failed | RowState::Open | RowState::Other | RowState::Missing => {}
    }
}
