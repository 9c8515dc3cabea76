//! The user's database as a source of invoices, whichever version of `billing.toml` describes it.

use std::collections::BTreeMap;
use std::path::Path;

use billing_types::{AmountMinor, Currency, FencingToken};

use crate::columns::ResultColumns;
use crate::config::{Config, Location};
use crate::database::Sql;
use crate::doubts::DoubtFinder;
use crate::error::Error;
use crate::indexes::MissingIndex;
use crate::layout::{Layout, Preflight, Written, json, source_name};
use crate::queries::Queries;
use crate::result::InvoiceResult;
use crate::row::Row;
use crate::spool::Spool;

/// The warning for a file of version 2 without the query `state`.
const NO_STATE: &str = "the file has no query `state`, so billingd sees a void invoice only by its status, its marks and the conditions of `owed`. A paid one that is voided in another way and issued again is charged twice: add one that returns open, paid or void, such as state = \"SELECT CASE status WHEN 'sent' THEN 'open' ELSE status END AS state FROM invoices WHERE id = :id\"";
const POLICIES_REFUSE: &str = "row-level security does not let the worker's role write its result";

/// A database that fits its configuration.
pub struct Source {
    config: Config,
    source_name: String,
    instance: String,
    accepted_rises: Vec<(Currency, AmountMinor)>,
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
            accepted_rises: config.accepted_rises()?,
            config,
            source_name,
            instance,
            layout,
        })
    }

    /// Like [`Source::open`], but each later query runs in a read-only transaction. So the database
    /// refuses a query of the file that writes, for example through a function.
    pub async fn open_for_reading(config: Config) -> Result<Source, Error> {
        // Opening prepares the file's queries, and runs none.
        let source = Source::open(config).await?;
        source.layout.database().make_queries_read_only();
        Ok(source)
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the name of the table that has the invoices' ids, or the word `owed` if that query
    /// computes them.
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

    /// Returns the facts that tell apart two databases at one [`Source::place`], such as
    /// PostgreSQL's system identifier.
    pub fn instance(&self) -> &str {
        &self.instance
    }

    /// Returns a text that says which rows the file selects: the query `owed`, or the table and its
    /// open statuses. It ends with [`Source::instance`]. The worker hashes it and [`Source::place`]
    /// into the source's fingerprint.
    pub fn selection(&self) -> String {
        let asked = match &self.config {
            Config::Columns(config) => json(&(&config.schema, &config.table, &config.status.open)),
            Config::Queries(config) => config.owed.split_whitespace().collect::<Vec<_>>().join(" "),
        };
        asked + &self.instance
    }

    /// Returns the database's address and all settings that decide the worker's charges or writes,
    /// as one text. The worker discards its state file when this text changes.
    pub fn mapping(&self) -> String {
        self.layout.mapping() + self.config.time_zone().unwrap_or_default()
    }

    /// Returns the total rise of an unpaid row that needs no operator, for each currency that has one.
    pub fn accepted_rises(&self) -> &[(Currency, AmountMinor)] {
        &self.accepted_rises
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

    /// Whether the worker marks a row as failed after its last attempt. False only for a version 1
    /// file without a status for that.
    pub fn marks_failures(&self) -> bool {
        self.layout.marks_failures()
    }

    /// Whether the query `payments` lists billingd's own payments: `on_paid` inserts each with its
    /// reference into a table that `payments` may read.
    pub fn lists_bookings(&self) -> bool {
        self.layout.lists_bookings()
    }

    /// Returns what the user should know before the first charge, such as a missing `on_paid`.
    /// Includes [`Source::warnings`].
    pub async fn notes(&self) -> Result<Vec<String>, Error> {
        Ok([self.layout.notes().await?, self.warnings().await?].concat())
    }

    /// Returns a warning for each of billingd's own tables that is open to public roles of
    /// PostgreSQL, and one if the file cannot tell void rows. A worker repeats these at each start.
    pub async fn warnings(&self) -> Result<Vec<String>, Error> {
        let mut warnings = self.layout.warnings().await?;
        if !self.config().tells_void_rows() {
            warnings.push(NO_STATE.to_owned());
        }
        Ok(warnings)
    }

    /// Returns the large tables that a statement of the file searches row by row for each invoice.
    /// Empty for a version 1 file, whose id must have an index.
    pub async fn missing_indexes(&self) -> Result<Vec<MissingIndex>, Error> {
        self.layout.missing_indexes().await
    }

    /// Creates billingd's tables of results and events if they are missing. If they exist, tries to
    /// add the column `billingd_source` that older ones lack. Does nothing for a version 1 file.
    pub async fn create_tables(&self) -> Result<(), Error> {
        self.layout.create_tables().await
    }

    /// Creates billingd's tables of results and events again if they are gone, as after a restore
    /// of the database from an older backup. Does nothing for a version 1 file.
    pub async fn replace_lost_tables(&self) -> Result<(), Error> {
        self.layout.replace_lost_tables().await
    }

    /// Fails if the database would refuse results: it is read-only, a statement is invalid, or the
    /// role lacks a privilege. Also refuses a MySQL table without transactions. Changes nothing.
    pub async fn check_writable(&self) -> Result<(), Error> {
        self.check_server().await?;
        self.layout.check_statements().await
    }

    /// Reads a row just before its charge. Sets [`Row::hold`] if writing its result would miss the
    /// row or change other rows. Returns `None` if the database has no trace of the id. Fails if
    /// the database accepts no writes.
    pub async fn row_to_charge(&self, id: &str) -> Result<Option<Row>, Error> {
        self.check_server().await?;
        let mut row = self.row_by_id(id).await?;
        if let Some(row) = &mut row {
            self.obey_policies(row).await?;
        }
        Ok(row)
    }

    /// The part of [`Source::row_to_charge`] that needs only read access.
    pub(crate) async fn row_by_id(&self, id: &str) -> Result<Option<Row>, Error> {
        let mut row = self.rows(&[id]).await?.pop();
        if let Some(row) = row.as_mut().filter(|row| row.owed)
            && let Some(why) = self.layout.write_obstacle(id).await?
        {
            row.hold = Some(why.to_owned());
        }
        Ok(row)
    }

    /// Holds an owed row whose update row-level security forbids.
    pub(crate) async fn obey_policies(&self, row: &mut Row) -> Result<(), Error> {
        if row.owed && row.hold.is_none() && self.layout.policies_refuse(&row.id).await? {
            row.hold = Some(POLICIES_REFUSE.to_owned());
        }
        Ok(())
    }

    /// Finds what [`Source::check_writable`] and [`Source::create_tables`] would refuse, and what
    /// would refuse every booking. Needs only read access. Fails for an invalid statement.
    pub async fn preflight(&self) -> Result<Preflight, Error> {
        match self.check_server().await {
            Ok(()) => self.layout.preflight(false).await,
            Err(error @ Error::ReadOnly(_)) => {
                let mut found = self.layout.preflight(true).await?;
                found.role_writes = false;
                found.denials.insert(0, error.to_string());
                Ok(found)
            }
            Err(error @ Error::Replica) => {
                let mut found = Preflight::default();
                found.obstacles.push(error.to_string());
                found.leave_unchecked("the statements that write");
                Ok(found)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns, by id, what shows that the application may have voided each of these `closed` rows.
    /// `owed_id` is a row that is owed, for comparison. Empty unless the file is of version 2 and
    /// lacks the query `state`.
    pub async fn void_signs(
        &self,
        closed: &[&str],
        owed_id: &str,
    ) -> Result<BTreeMap<String, String>, Error> {
        self.layout.void_signs(closed, owed_id).await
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

    /// Fills [`Row::counted`], [`Row::booked`], [`Row::returns`], [`Row::is_remainder`] and
    /// [`Row::is_booking_gone`], which cost further queries. Also sets the state to failed if
    /// `on_failed` may be what has closed the row.
    pub async fn add_counted(&self, row: &mut Row) -> Result<(), Error> {
        self.layout.add_counted(row).await
    }

    /// Reads these rows again with all that [`Source::add_counted`] adds, and with [`Row::sums`]. All
    /// of that comes from one snapshot. A row keeps its [`Row::hold`].
    pub async fn read_books(&self, mut rows: Vec<&mut Row>) -> Result<(), Error> {
        if rows.is_empty() {
            return Ok(());
        }
        self.layout.read_books(&mut rows).await
    }

    /// Marks a row before its first charge, by storing the fencing token 0 if it has no result.
    /// That later proves that it is the row that was charged.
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

    /// All rows that a worker has marked as paid. In version 2, also those with a returned payment
    /// that no statement has undone.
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

    /// Writes each result into its row's result columns, or in version 2 into billingd's tables
    /// together with the user's statements. The results must have been read under the lease with
    /// `token`. A row that has this token or a higher one stays as it is. Returns what became of
    /// each result, in their order.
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
