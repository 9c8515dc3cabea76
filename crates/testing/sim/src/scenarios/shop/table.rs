//! The shop's SQLite database and its `billing.toml`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use rusqlite::{Connection, OptionalExtension};

use super::debt::Debt;
use crate::machines::worker::SourceFiles;

const SCHEMA: &str = "
    CREATE TABLE invoices (
        id TEXT PRIMARY KEY, customer TEXT, total INTEGER, due INTEGER, status TEXT,
        stripe_customer TEXT, method TEXT, seller INTEGER,
        rest INTEGER, paid_with TEXT, paid_at INTEGER, fence INTEGER);
    CREATE TABLE payments (
        invoice_id TEXT, reference TEXT, amount INTEGER, PRIMARY KEY (invoice_id, reference));";

/// What remains to be paid of the row `i`.
const OPEN: &str =
    "i.total - (SELECT coalesce(sum(amount), 0) FROM payments WHERE invoice_id = i.id)";

const TOTAL: &str = r#"total = """SELECT i.total,
    (SELECT coalesce(sum(amount), 0) FROM payments WHERE invoice_id = i.id) AS paid
    FROM invoices i WHERE i.id = :id""""#;

/// `billing.toml` of version 1, without its database.
const COLUMNS: &str = r#"version = 1
    table = "invoices"
    amounts = "minor"
    currency = "USD"
    ignore = ["total"]
    status = { open = ["sent"], paid = "paid" }
    results = { reference = "paid_with", paid_at = "paid_at", fence = "fence" }
    [columns]
    id = "id"
    customer = "customer"
    amount = "rest"
    status = "status"
    due = "due"
    provider_customer = "stripe_customer"
    payment_method = "method""#;

/// The kind of `billing.toml`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mapping {
    Columns,
    Queries,
    QueriesWithPayments,
    Total,
    TotalWithAmounts,
}

impl Mapping {
    pub fn has_total(self) -> bool {
        matches!(self, Mapping::Total | Mapping::TotalWithAmounts)
    }
}

pub struct Table {
    file: PathBuf,
    connection: Connection,
    mapping: Mapping,
    /// The seller whose file has a `name`.
    pub named_seller: Option<u64>,
    /// `billing.toml` accepts a rise of up to 20 dollars without an operator.
    pub accepts_small_fees: bool,
    /// The invoices of which a restore has lost what billingd had written.
    pub lost_results: BTreeSet<String>,
    /// The shop's own SQL statements since the backup. `None`: there is no backup.
    since_backup: Option<Vec<String>>,
}

impl Table {
    pub fn create(folder: &Path, mapping: Mapping) -> Result<Table> {
        let file = folder.join("shop.db");
        let connection = connect(&file)?;
        connection.execute_batch(SCHEMA)?;
        Ok(Table {
            file,
            connection,
            mapping,
            named_seller: None,
            accepts_small_fees: false,
            lost_results: BTreeSet::new(),
            since_backup: None,
        })
    }

    /// Whether `billing.toml` has a query for the payments that a row counts.
    pub fn lists_payments(&self) -> bool {
        self.mapping == Mapping::QueriesWithPayments || self.has_total()
    }

    /// Whether a worker only writes the id of one payment into the row, without an amount.
    pub fn names_one_payment(&self) -> bool {
        self.mapping == Mapping::Columns
    }

    /// Whether `billing.toml` has the query `total`.
    pub fn has_total(&self) -> bool {
        self.mapping.has_total()
    }

    /// Builds the `billing.toml` that selects this seller's rows, and the path of a state file that
    /// is named after `program`.
    pub fn source(&self, program: &str, seller: u64) -> SourceFiles {
        self.source_in(&self.file, program, seller)
    }

    /// Copies the database, and returns the source files for seller 1 in that copy. A worker with a
    /// test key uses them.
    pub fn copy(&self) -> Result<SourceFiles> {
        let copy = self.file.with_extension("copy");
        replace(&self.file, &copy)?;
        Ok(self.source_in(&copy, "rehearsal", 1))
    }

    fn source_in(&self, file: &Path, program: &str, seller: u64) -> SourceFiles {
        let payments = match self.mapping {
            Mapping::Columns | Mapping::Queries => "",
            Mapping::QueriesWithPayments | Mapping::Total => {
                "payments = 'SELECT reference FROM payments WHERE invoice_id = :id'"
            }
            Mapping::TotalWithAmounts => {
                "payments = 'SELECT reference, amount FROM payments WHERE invoice_id = :id'"
            }
        };
        let total = if self.has_total() { TOTAL } else { "" };
        let name = if self.named_seller == Some(seller) {
            "name = 'other-seller'"
        } else {
            ""
        };
        let queries = format!(
            r#"version = 2
            amounts = "minor"
            owed = """SELECT i.id, i.customer, {OPEN} AS amount, 'USD' AS currency, i.due,
                i.stripe_customer AS provider_customer, i.method AS payment_method
                FROM invoices i WHERE i.seller = {seller} AND i.status = 'sent' AND {OPEN} > 0"""
            state = """SELECT CASE WHEN i.status <> 'sent' THEN i.status WHEN {OPEN} > 0 THEN 'open'
                ELSE 'paid' END AS state FROM invoices i WHERE i.id = :id"""
            on_paid = ["INSERT INTO payments VALUES (:id, :reference, :amount)"]
            on_returned = ["UPDATE payments SET amount = amount - :amount WHERE invoice_id = :id AND reference = :reference"]
            {payments}
            {total}
            {name}"#
        );
        let text = if self.mapping == Mapping::Columns {
            COLUMNS
        } else {
            &queries
        };
        let fees = if self.accepts_small_fees {
            "accept_rise_up_to = ['20.00 USD']"
        } else {
            ""
        };
        SourceFiles {
            mapping: format!("{fees}\n{text}\n[database]\nsqlite = '{}'", file.display()),
            state_file: file.with_file_name(format!("{program}.state")),
        }
    }

    /// Inserts the debt's row, or updates its customer, total, status and payer. Leaves billingd's
    /// columns alone.
    pub fn publish(&mut self, debt: &Debt) -> Result<()> {
        let Debt {
            id,
            total,
            due_s,
            seller,
            payer,
            ..
        } = debt;
        let status = debt
            .closed_with
            .as_ref()
            .map_or("iif(status = 'paid', 'paid', 'sent')", |_| "'void'");
        let customer = if debt.has_bad_row {
            "NULL".to_owned()
        } else {
            format!("'{}'", debt.statement().customer)
        };
        self.change(format!(
            "INSERT OR IGNORE INTO invoices (id, due, seller, rest)
            VALUES ('{id}', {due_s}, {seller}, {total});
            UPDATE invoices SET customer = {customer}, total = {total}, status = {status},
            stripe_customer = '{}', method = '{}' WHERE id = '{id}'",
            payer.provider_customer.as_deref().unwrap_or_default(),
            payer.payment_method
        ))?;
        // A new payer opens no paid row.
        let paid = format!(
            "SELECT id FROM invoices WHERE id = '{id}' AND status = 'paid' AND paid_with IS NOT NULL"
        );
        if self.texts(&paid)?.is_empty() {
            self.update_columns(id)?;
        }
        Ok(())
    }

    /// Inserts or replaces this payment of the invoice. With [`Mapping::Columns`], also updates the
    /// row's rest and status. Returns false if the table had the payment with that amount already.
    pub fn book(&mut self, invoice: &str, reference: &str, amount: u64) -> Result<bool> {
        let values = format!("('{invoice}', '{reference}', {amount})");
        let same = format!(
            "SELECT reference FROM payments WHERE (invoice_id, reference, amount) = {values}"
        );
        let is_new = self.texts(&same)?.is_empty();
        self.change(format!("REPLACE INTO payments VALUES {values}"))?;
        self.update_columns(invoice).map(|()| is_new)
    }

    /// With version 1 the shop stores the rest and the status. A row that billingd has paid stays
    /// paid until the shop corrects that payment.
    fn update_columns(&mut self, invoice: &str) -> Result<()> {
        if self.mapping != Mapping::Columns {
            return Ok(());
        }
        self.change(format!(
            "UPDATE invoices AS i SET rest = iif({OPEN} > 0, {OPEN}, rest),
            status = iif({OPEN} > 0, 'sent', 'paid') WHERE id = '{invoice}' AND status <> 'void'
            AND (status = 'sent' OR paid_with IS NULL OR paid_with IN
            (SELECT reference FROM payments WHERE invoice_id = i.id))"
        ))
    }

    /// Executes the shop's SQL, and keeps it so that [`Table::restore`] can repeat it. It must give
    /// the same result when it is repeated.
    pub fn change(&mut self, statement: String) -> Result<()> {
        self.connection.execute_batch(&statement)?;
        if let Some(statements) = &mut self.since_backup {
            statements.push(statement);
        }
        Ok(())
    }

    /// The row's total less its booked payments. Zero if the row is deleted, void or marked as
    /// paid.
    pub fn open(&self, invoice: &str) -> Result<u64> {
        let query = format!("SELECT {OPEN} FROM invoices i WHERE id = ?1 AND status = 'sent'");
        let mut query = self.connection.prepare_cached(&query)?;
        let open = query.query_row([invoice], |row| row.get::<_, i64>(0));
        Ok(u64::try_from(open.optional()?.unwrap_or(0)).unwrap_or(0))
    }

    /// Whether the shop has deleted the invoice's row.
    pub fn lacks_row(&self, invoice: &str) -> bool {
        self.texts(&format!("SELECT id FROM invoices WHERE id = '{invoice}'"))
            .is_ok_and(|ids| ids.is_empty())
    }

    fn texts(&self, query: &str) -> Result<BTreeSet<String>> {
        let mut query = self.connection.prepare(query)?;
        let texts = query.query_map([], |row| row.get(0))?;
        Ok(texts.collect::<Result<_, _>>()?)
    }

    /// The payments that the shop or billingd has booked, each with its amount. The payment in a
    /// row's own column has paid what the others have left.
    pub fn bookings(&self, invoice: &str) -> Result<BTreeMap<String, u64>> {
        let query = "SELECT paid_with, rest FROM invoices WHERE id = ?1 AND paid_with IS NOT NULL
            UNION ALL SELECT reference, amount FROM payments WHERE invoice_id = ?1";
        let mut query = self.connection.prepare_cached(query)?;
        let bookings = query.query_map([invoice], |row| {
            Ok((row.get(0)?, row.get::<_, i64>(1)?.unsigned_abs()))
        })?;
        Ok(bookings.collect::<Result<_, _>>()?)
    }

    /// The references of [`Table::bookings`].
    pub fn booked(&self, invoice: &str) -> Result<BTreeSet<String>> {
        Ok(self.bookings(invoice)?.into_keys().collect())
    }

    /// Deletes the invoice's result and this payment's event, if billingd has tables here.
    pub fn delete_booking(&self, invoice: &str, reference: &str) -> Result<()> {
        if self.has_table_of_results()? {
            let statement = "DELETE FROM billingd_results WHERE invoice_id = ?1";
            self.connection.execute(statement, [invoice])?;
            let statement = "DELETE FROM billingd_events WHERE invoice_id = ?1 AND reference = ?2";
            self.connection.execute(statement, [invoice, reference])?;
        }
        Ok(())
    }

    fn has_table_of_results(&self) -> Result<bool> {
        let names = self.texts("SELECT name FROM sqlite_schema WHERE name = 'billingd_results'")?;
        Ok(!names.is_empty())
    }

    /// The invoices for which billingd has written a result.
    pub fn results(&self) -> Result<BTreeSet<String>> {
        self.texts(if self.has_table_of_results()? {
            "SELECT invoice_id FROM billingd_results"
        } else {
            "SELECT id FROM invoices WHERE fence IS NOT NULL"
        })
    }

    /// Copies the database, and from now on keeps the shop's SQL for [`Table::restore`].
    pub fn back_up(&mut self) -> Result<()> {
        self.since_backup = Some(Vec::new());
        replace(&self.file, &self.file.with_extension("backup"))
    }

    /// Goes back to the backup. The shop repeats its own changes at once, so only what billingd
    /// wrote is lost. Adds those invoices to `lost_results`. False: there is no backup.
    pub fn restore(&mut self) -> Result<bool> {
        let Some(statements) = &self.since_backup else {
            return Ok(false);
        };
        let before = self.results()?;
        replace(&self.file.with_extension("backup"), &self.file)?;
        self.connection = connect(&self.file)?;
        self.connection.execute_batch(&statements.join(";"))?;
        self.lost_results.extend(&before - &self.results()?);
        Ok(true)
    }
}

fn connect(file: &Path) -> Result<Connection> {
    let connection = Connection::open(file)?;
    connection.pragma_update(None, "synchronous", "OFF")?;
    connection.pragma_update(None, "journal_mode", "MEMORY")?;
    Ok(connection)
}

/// Makes a new file, so that no open connection sees its pages change.
fn replace(from: &Path, to: &Path) -> Result<()> {
    let new = to.with_extension("new");
    fs::copy(from, &new)?;
    Ok(fs::rename(new, to)?)
}
