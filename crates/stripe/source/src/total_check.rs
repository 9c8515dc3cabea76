//! Tests the query `total` against `owed`, `state` and `payments` on the user's own rows, for
//! `source check`. Changes nothing.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use billing_env::Clock;
use billing_types::{Currency, Money, money::grouped};

use crate::config::Config;
use crate::database::IdType;
use crate::error::Error;
use crate::indexes::unless_refused;
use crate::row::{Row, RowState};
use crate::source::Source;
use crate::spool::BATCH_ROWS;
use crate::sums::RowSums;

/// After this time, the check reads the sums of no further batch of open rows.
const OPEN_ROWS_FOR: Duration = Duration::from_secs(5);
/// The newest rows among which the paid ones are searched.
const SEARCHED_ROWS_MAX: usize = 5_000;
/// Further rows with the same kind of problem are counted, and not named.
const NAMED_MAX: usize = 3;

const NO_TOTAL: &str = "the file has no query `total`, so billingd sees only what remains of a row, once it is due. It does not see a transfer that your application books after the charge, and takes no early payment. After a strike or most disputes it charges nothing until a person states the total, and it names no sum to refund";
const ADD_TOTAL: &str = "If your tables have amounts paid, add one such as total = \"SELECT total, amount_paid AS paid FROM invoices WHERE id = :id\"";
const NEEDS_VERSION_2: &str = "That query needs a file of version 2";
const NO_PAYMENTS: &str = "the file has `total` and no query `payments`, so billingd cannot see which payments `paid` includes. If your application books a payment that billingd knows too, such as a deposit at the provider, the books differ, and a person must decide";
const OMITS_PAID_ROWS: &str = "`total` returns none of the paid rows, so billingd would not see money that comes after a charge: let it select by :id alone";

/// What the queries say about the sums of the user's rows.
#[derive(Debug, Default)]
pub struct TotalCheck {
    /// Why a worker would not charge these due rows, by id.
    pub(crate) held: BTreeMap<String, String>,
    /// The same for the rows that are due later.
    held_later: Findings,
    /// Open or paid rows whose lines do not add up to `paid`.
    other_lines: Findings,
    /// Paid rows whose sums are invalid, or leave something open.
    unsettled: Findings,
    omits_paid_rows: bool,
    notes: Vec<String>,
}

/// Counts the rows with one kind of problem, and describes the first few.
#[derive(Debug, Default)]
struct Findings {
    count: u64,
    first: Vec<String>,
}

impl Findings {
    fn add(&mut self, row: &Row, problem: &str) {
        self.count += 1;
        if self.first.len() < NAMED_MAX {
            self.first.push(format!("  row {:?}: {problem}", row.id));
        }
    }

    /// Returns the heading with the count, and a line for each named row. Empty without a row.
    fn lines(&self, heading: &str) -> Vec<String> {
        let rows = match self.count {
            0 => return Vec::new(),
            1 => "1 row".to_owned(),
            count => format!("{} rows", grouped(count)),
        };
        [vec![format!("{heading} ({rows}):")], self.first.clone()].concat()
    }
}

impl TotalCheck {
    /// Reads the sums of the open rows, and of some paid ones. For a file without the query `total`
    /// it reads nothing, and only notes what such a file cannot see. `folder` is for a temporary file.
    pub async fn run(
        source: &Source,
        folder: &Path,
        clock: &dyn Clock,
    ) -> Result<TotalCheck, Error> {
        let mut check = TotalCheck::default();
        let config = source.config();
        if !config.has_total() {
            let advice = match config {
                Config::Columns(_) => NEEDS_VERSION_2,
                Config::Queries(_) => ADD_TOTAL,
            };
            check.notes.push(format!("{NO_TOTAL}. {advice}"));
            return Ok(check);
        }
        if !config.lists_payments() {
            check.notes.push(NO_PAYMENTS.to_owned());
        }
        let currency = check.compare_open_rows(source, folder, clock).await?;
        let paid = paid_rows(source).await?;
        check.compare_paid_rows(&paid, currency);
        Ok(check)
    }

    /// Compares the sums of the open rows with their amounts. Returns the currency with the most
    /// decimal places among them.
    async fn compare_open_rows(
        &mut self,
        source: &Source,
        folder: &Path,
        clock: &dyn Clock,
    ) -> Result<Option<Currency>, Error> {
        let mut batches = source.owed_rows(folder).await?;
        let began = clock.monotonic();
        let mut currencies = BTreeMap::new();
        let mut compared: u64 = 0;
        while let Some(mut rows) = batches.next().await? {
            if compared > 0 && clock.monotonic().since(began) > OPEN_ROWS_FOR {
                let count = grouped(compared);
                let note =
                    format!("not checked: `total` for the open rows after the first {count}");
                self.notes.push(note);
                break;
            }
            rows.retain(|row| row.debt.is_ok());
            source.read_books(rows.iter_mut().collect()).await?;
            for row in rows.iter().filter(|row| row.state != RowState::Paid) {
                let Ok(debt) = &row.debt else {
                    continue;
                };
                compared += 1;
                currencies.insert(debt.currency.decimals(), debt.currency);
                match self.compare(row, debt.amount.get(), debt.currency) {
                    Ok(()) => {}
                    Err(why) if row.due_later => self.held_later.add(row, &why),
                    Err(why) => drop(self.held.insert(row.id.clone(), why)),
                }
            }
        }
        Ok(currencies.into_values().next_back())
    }

    /// Fails unless the row's sums are valid, and leave exactly `open` to be paid.
    fn compare(&mut self, row: &Row, open: u64, currency: Currency) -> Result<(), String> {
        let sums = row.sums(currency)?.unwrap_or_default();
        let money = |minor| Money::new(minor, currency);
        if sums.total.checked_sub(sums.paid) != Some(open) {
            return Err(format!(
                "`total` gives a total of {} with {} paid, but `owed` asks for {}",
                money(sums.total),
                money(sums.paid),
                money(open)
            ));
        }
        self.compare_lines(row, &sums, currency);
        Ok(())
    }

    /// No query gives the currency of a closed row, so it is read in `currency`, and its numbers are
    /// not shown.
    fn compare_paid_rows(&mut self, rows: &[Row], currency: Option<Currency>) {
        if rows.is_empty() {
            let note = "not checked: `total` for a paid row, because check has found none";
            self.notes.push(note.to_owned());
            return;
        }
        let Some(currency) = currency.or(Currency::new("USD").ok()) else {
            return;
        };
        if rows.iter().all(|row| row.sums(currency) == Ok(None)) {
            self.omits_paid_rows = true;
            return;
        }
        for row in rows {
            match row.sums(currency) {
                Err(why) => self.unsettled.add(row, &why),
                Ok(None) => self.unsettled.add(row, "`total` does not return it"),
                Ok(Some(sums)) if sums.paid < sums.total && row.state == RowState::Paid => {
                    self.unsettled.add(row, "`paid` is below its total");
                }
                Ok(Some(sums)) => self.compare_lines(row, &sums, currency),
            }
        }
    }

    fn compare_lines(&mut self, row: &Row, sums: &RowSums, currency: Currency) {
        let Some(listed) = row.sum_of_lines(currency) else {
            return;
        };
        // `on_paid` need not add a line.
        let bookings = sums.bookings.iter();
        let unlisted = bookings.filter(|(reference, _)| !sums.lines.contains_key(*reference));
        let explained = listed + unlisted.map(|(_, minor)| minor).sum::<i64>();
        let paid = sums.paid.cast_signed();
        if explained < paid {
            self.other_lines.add(row, "they add up to less");
        } else if explained > paid {
            self.other_lines.add(row, "they add up to more");
        }
    }

    /// False if `total` omits the paid rows, or a worker would hold a row that is due later. The
    /// survey reports the due rows.
    pub fn passes(&self) -> bool {
        !self.omits_paid_rows && self.held_later.count == 0
    }

    /// Returns the findings as lines for the operator, without the due rows.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = self
            .held_later
            .lines("due later, and a worker would not charge it then");
        lines.extend(self.omits_paid_rows.then(|| OMITS_PAID_ROWS.to_owned()));
        lines.extend(self.unsettled.lines(
            "warning: the sums of a closed row do not show that it is paid. If an open row closes like that, billingd asks a person",
        ));
        lines.extend(self.other_lines.lines(
            "warning: the amounts of `payments` do not add up to `paid`. Let each line have its net amount, after refunds and returns",
        ));
        lines.extend(self.notes.iter().cloned());
        lines
    }
}

/// Returns some of the newest paid rows with their sums. Without the query `state`, each closed row
/// may be paid. Leaves out credit notes. Empty if `owed` computes its ids.
async fn paid_rows(source: &Source) -> Result<Vec<Row>, Error> {
    let layout = source.layout();
    let Some(origin) = layout.origin() else {
        return Ok(Vec::new());
    };
    let dialect = layout.database().dialect();
    let table = dialect.table(origin.schema.as_deref(), &origin.table);
    let column = format!("t.{}", dialect.quoted(&origin.column));
    let id = if layout.invoice_columns().binary.contains(&"id") {
        IdType::Bytes.text(dialect, &column)
    } else {
        dialect.text(&column)
    };
    let sql =
        format!("SELECT {id} FROM {table} t ORDER BY {column} DESC LIMIT {SEARCHED_ROWS_MAX}");
    let mut ids = unless_refused(layout.database().values(&sql, &[]).await)?;
    ids.dedup();
    let has_state = source.config().tells_void_rows();
    let is_paid = |row: &Row| {
        !row.owed && (row.state == RowState::Paid || (row.state == RowState::Other && !has_state))
    };
    for ids in ids.chunks(BATCH_ROWS) {
        let ids: Vec<_> = ids.iter().map(String::as_str).collect();
        let mut rows = source.rows(&ids).await?;
        rows.retain(is_paid);
        source.read_books(rows.iter_mut().collect()).await?;
        // The application may have changed a row between the two reads.
        rows.retain(|row| is_paid(row) && !row.has_negative_total());
        if !rows.is_empty() {
            return Ok(rows);
        }
    }
    Ok(Vec::new())
}
