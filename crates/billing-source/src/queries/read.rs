//! Puts a row together from `owed`, `state` and billingd's table of results. `owed`, `state` and
//! `payments` are the user's queries in `billing.toml`.

use std::collections::BTreeMap;

use super::own_tables::StoredResult;
use super::statements::Statements;
use super::template::Value;
use crate::database::{Cells, Session, Sql};
use crate::error::Error;
use crate::row::{Row, RowState, Unit, filled, take};

/// Copies of the query `payments` in one statement. SQLite allows 500.
const PAYMENT_QUERIES_MAX: usize = 50;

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
        Ok(rows.into_iter().flatten().flatten().collect())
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
        for rows in rows.chunks_mut(PAYMENT_QUERIES_MAX) {
            let mut sql = Sql::default();
            for (nth, row) in rows.iter().enumerate() {
                let union = if nth == 0 { "" } else { " UNION ALL " };
                let id = Some(&*row.id).filter(|id| self.statements.id_type.accepts(id));
                let numbered = query
                    .clone()
                    .wrapped(&format!("{union}SELECT '{nth}', p.* FROM ("), ") AS p");
                sql = numbered.append_to(sql, &[("id", Value::Text(id))]);
            }
            let listed = session
                .rows(&sql)
                .await
                .map_err(|error| error.of("payments"))?;
            for (nth, row) in rows.iter_mut().enumerate() {
                let nth = Some(nth.to_string());
                row.raw.payments = Some(
                    listed
                        .iter()
                        .filter(|cells| cells[0] == nth)
                        .filter_map(|cells| cells[1].clone())
                        .collect(),
                );
            }
        }
        Ok(())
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
        let Statements {
            state,
            find_row,
            id_type,
            ..
        } = self.statements;
        let exists = match (state, find_row) {
            _ if !id_type.accepts(&row.id) => false,
            (Some(state), _) => {
                let found = session
                    .rows(&state.bind_id(Some(&row.id)))
                    .await
                    .map_err(|error| error.of("state"))?;
                let exists = !found.is_empty();
                let [status, reference] = take(&mut found.into_iter().flatten()).map(filled);
                row.status = status.map(|status| status.to_lowercase());
                row.reference = reference;
                exists
            }
            (None, Some(find_row)) if !row.owed => {
                let exists = find_row.clone().wrapped("SELECT '' WHERE EXISTS (", ")");
                let found = session.rows(&exists.bind_id(Some(&row.id))).await;
                !found.map_err(|error| error.of("lock"))?.is_empty()
            }
            (None, _) => true,
        };
        if !row.owed {
            row.state = match row.status.as_deref() {
                _ if !exists => RowState::Missing,
                Some("paid") => RowState::Paid,
                Some(_) | None => RowState::Other,
            };
        }
        Ok(())
    }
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
