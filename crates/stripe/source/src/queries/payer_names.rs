//! Runs the user's query `payer_name`. Its result is only shown, and no worker runs it.

use super::statements::{QUERY_VERBS, parse, required, result_columns};
use super::template::{Template, Value};
use crate::database::Database;
use crate::error::{Error, setup_error};
use crate::row::{InvoiceColumns, filled};

const KEY: &str = "payer_name";

/// The query, which the database has accepted.
pub struct PayerNames<'a> {
    database: &'a Database,
    query: Template,
}

impl<'a> PayerNames<'a> {
    /// Parses the query. Fails unless it selects by `:customer`, and returns only `name`.
    pub async fn new(
        text: &str,
        database: &'a Database,
        invoice: &InvoiceColumns,
    ) -> Result<PayerNames<'a>, Error> {
        let dialect = database.dialect();
        let mut query = parse(KEY, text, dialect, QUERY_VERBS, &["customer"])?;
        if query.parameters().next().is_none() {
            return Err(setup_error!("{KEY} must select one payer by :customer"));
        }
        query.binary.clone_from(&invoice.binary);
        let columns =
            result_columns(KEY, &query, &["name"], &mut database.session().await?).await?;
        let column = dialect.quoted(&required(KEY, &columns, "name")?.name);
        let name = dialect.text(&format!("p.{column}"));
        let query = query.wrapped(&format!("SELECT DISTINCT {name} FROM ("), ") AS p LIMIT 2");
        Ok(PayerNames { database, query })
    }

    /// Returns up to two different names. `customer` is the value as `owed` has returned it.
    pub async fn names(&self, customer: &str) -> Result<Vec<String>, Error> {
        let values = [("customer", Value::Text(Some(customer)))];
        let sql = self.query.bind(&values);
        let mut session = self.database.session().await?;
        let rows = session.rows(&sql).await.map_err(|error| error.of(KEY))?;
        let names = rows.into_iter().flatten().flatten();
        Ok(names.filter_map(filled).collect())
    }
}
