//! The user's database as a source of invoices, whichever version of `billing.toml` describes it.

use std::path::Path;

use billing_core::FencingToken;

use crate::columns::ResultColumns;
use crate::config::{Config, Location};
use crate::database::Sql;
use crate::doubts::DoubtFinder;
use crate::error::Error;
use crate::layout::{Layout, Written, json, source_name};
use crate::queries::Queries;
use crate::result::InvoiceResult;
use crate::row::Row;
use crate::spool::Spool;

/// A database that fits its configuration.
pub struct Source {
    config: Config,
    source_name: String,
    instance: String,
    layout: Box<dyn Layout>,
}

/// The rows of one query, in batches.
pub struct Batches<'a> {
    layout: &'a dyn Layout,
    spool: Spool,
    only_ids: bool,
}

impl Source {
    /// Connects, and checks the configuration's tables, columns and queries. Needs only read
    /// access.
    pub async fn open(config: Config) -> Result<Source, Error> {
        let layout: Box<dyn Layout> = match &config {
            Config::Columns(config) => Box::new(ResultColumns::open(config).await?),
            Config::Queries(config) => Box::new(Queries::open(config).await?),
        };
        let source_name = source_name(config.name(), &layout.name());
        let instance = match config.location() {
            Location::Simulated(..) => String::new(),
            _ => layout.database().instance().await?,
        };
        Ok(Source {
            config,
            source_name,
            instance,
            layout,
        })
    }

    /// Like [`Source::open`]. The database refuses a query of the file that writes, for example
    /// through a function.
    pub async fn open_for_reading(config: Config) -> Result<Source, Error> {
        // Opening prepares the file's queries, and runs none.
        let source = Source::open(config).await?;
        source.layout.database().make_queries_read_only();
        Ok(source)
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The table with the invoices, as far as it is known.
    pub fn name(&self) -> String {
        self.layout.name()
    }

    /// The name under which the ledger knows this source: `name` in the file, or else the table of
    /// the ids. It depends on no path, host or database, so it outlasts a move and a restore.
    pub fn source_name(&self) -> &str {
        &self.source_name
    }

    /// Returns a text that identifies the database: its host, port and name, or its file.
    pub fn place(&self) -> String {
        match self.config.location() {
            // The folder differs between two runs of one seed.
            Location::Simulated(path, _) => format!("{:?}", path.file_name()),
            _ => self.layout.database().identity(),
        }
    }

    /// Returns a text that differs between two files which get different rows from one
    /// [`Source::place`].
    pub fn selection(&self) -> String {
        let asked = match &self.config {
            Config::Columns(config) => json(&(&config.schema, &config.table, &config.status.open)),
            Config::Queries(config) => config.owed.split_whitespace().collect::<Vec<_>>().join(" "),
        };
        asked + &self.instance
    }

    /// A text that changes with the database, and with all that decides what is charged or written.
    pub fn mapping(&self) -> String {
        self.layout.mapping() + self.config.time_zone().unwrap_or_default()
    }

    /// Whether rows can say how their customers pay.
    pub fn has_payer_columns(&self) -> bool {
        self.layout.invoice_columns().has_payer()
    }

    pub fn has_due_dates(&self) -> bool {
        self.layout.invoice_columns().due.is_some()
    }

    /// The zone of a due date that names none. `None`: the rows have no due date.
    pub async fn time_zone(&self) -> Result<Option<String>, Error> {
        let zone = self.layout.database().time_zone().await?;
        Ok(self.has_due_dates().then_some(zone))
    }

    /// Whether a row stops being open after its last attempt.
    pub fn marks_failures(&self) -> bool {
        self.layout.marks_failures()
    }

    /// What the user should know before the first charge.
    pub async fn notes(&self) -> Result<Vec<String>, Error> {
        Ok([self.layout.notes().await?, self.warnings().await?].concat())
    }

    /// The notes that a worker repeats at each start.
    pub async fn warnings(&self) -> Result<Vec<String>, Error> {
        self.layout.warnings().await
    }

    /// Creates billingd's own tables if they are needed and missing.
    pub async fn create_tables(&self) -> Result<(), Error> {
        self.layout.create_tables().await
    }

    /// Creates billingd's own tables again after a restore of the database has lost them.
    pub async fn replace_lost_tables(&self) -> Result<(), Error> {
        self.layout.replace_lost_tables().await
    }

    /// Fails if the database would refuse results. Changes nothing.
    pub async fn check_writable(&self) -> Result<(), Error> {
        self.check_server().await?;
        self.layout.check_statements().await
    }

    /// Reads a row just before its charge. Fails if the database accepts no writes.
    pub async fn row_to_charge(&self, id: &str) -> Result<Option<Row>, Error> {
        self.check_server().await?;
        let mut row = self.rows(&[id]).await?.pop();
        if let Some(row) = row.as_mut().filter(|row| row.owed)
            && let Some(why) = self.layout.write_obstacle(id).await?
        {
            row.hold = Some(why.to_owned());
        }
        Ok(row)
    }

    /// The references of the payments that the row's amount takes into account, as far as the file
    /// lists them. `None`: the amount is the invoice's total.
    pub async fn counted_payments(&self, id: &str) -> Result<Option<Vec<String>>, Error> {
        self.layout.counted_payments(id).await
    }

    /// Reads the payments of many rows at once, which saves the next [`Source::add_counted`] of
    /// each row a round trip.
    pub async fn prefetch_payments(&self, mut rows: Vec<&mut Row>) -> Result<(), Error> {
        if rows.is_empty() {
            Ok(())
        } else {
            self.layout.prefetch_payments(&mut rows).await
        }
    }

    /// Fills [`Row::counted`] and the fields that go with it, which cost further queries.
    pub async fn add_counted(&self, row: &mut Row) -> Result<(), Error> {
        self.layout.add_counted(row).await
    }

    /// Marks a row before its first charge, by giving it the fence 0 if it has no result. That
    /// later proves that it is the row that was charged.
    pub async fn announce_charge(&self, row: &Row) -> Result<(), Error> {
        self.layout.announce_charge(row).await
    }

    /// All rows that are owed and due. A large result waits in a temporary file in `folder`.
    pub async fn due_rows(&self, folder: &Path) -> Result<Batches<'_>, Error> {
        self.batches(&self.layout.owed_query(true), folder).await
    }

    /// Like [`Source::due_rows`], with the rows that are due later too.
    pub async fn owed_rows(&self, folder: &Path) -> Result<Batches<'_>, Error> {
        self.batches(&self.layout.owed_query(false), folder).await
    }

    /// All rows that a worker has marked as paid.
    pub async fn paid_rows(&self, folder: &Path) -> Result<Batches<'_>, Error> {
        let mut batches = self.batches(&self.layout.paid_query(), folder).await?;
        batches.only_ids = true;
        Ok(batches)
    }

    async fn batches(&self, sql: &Sql, folder: &Path) -> Result<Batches<'_>, Error> {
        Ok(Batches {
            layout: &*self.layout,
            spool: Spool::fill(self.layout.database(), sql, folder).await?,
            only_ids: false,
        })
    }

    /// The rows with these ids, in any order. Leaves out ids of which the database has no trace.
    pub async fn rows(&self, ids: &[&str]) -> Result<Vec<Row>, Error> {
        self.layout.rows(ids).await
    }

    /// Writes results that were read under the lease with this token. Answers in their order.
    pub async fn write(
        &self,
        token: FencingToken,
        results: &[(Row, InvoiceResult)],
    ) -> Result<Vec<Written>, Error> {
        self.layout.write(token, results).await
    }

    pub(crate) fn layout(&self) -> &dyn Layout {
        &*self.layout
    }

    /// Returns the check for rows that may not be owed, or `None` if no unused column could show
    /// that.
    pub(crate) fn doubt_finder(&self) -> Option<DoubtFinder<'_>> {
        let columns = self.layout.doubt_columns()?;
        Some(DoubtFinder::new(columns, self.layout.database()))
    }

    async fn check_server(&self) -> Result<(), Error> {
        let mut session = self.layout.database().session().await?;
        session.check_writable().await
    }
}

impl Batches<'_> {
    /// Returns the next batch of rows, or `None` after the last one.
    pub async fn next(&mut self) -> Result<Option<Vec<Row>>, Error> {
        let cells = self.spool.next_batch()?;
        if cells.is_empty() {
            return Ok(None);
        }
        if !self.only_ids {
            return self.layout.read_due(cells).await.map(Some);
        }
        let ids: Vec<_> = cells.iter().flatten().flatten().map(|id| &**id).collect();
        self.layout.rows(&ids).await.map(Some)
    }
}
