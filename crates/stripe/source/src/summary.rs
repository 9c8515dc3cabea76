//! Adds up the due rows, so that the operator sees a wrong mapping before the first charge.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use billing_env::Clock;
use billing_explain::typed::customer_name;
use billing_sheets::{Anomalies, InvoiceTerms, Totals};
use billing_types::{CustomerId, money::grouped};
use jiff::civil::Date;

use crate::database::{Database, Sql};
use crate::doubts::DoubtFinder;
use crate::error::Error;
use crate::probe::RowProbe;
use crate::row::{Debt, Row, RowState};
use crate::source::{Batches, Source};
use crate::total_check::TotalCheck;

/// Further customers without a payment method are not counted.
const CUSTOMERS_MAX: usize = 10_000;
/// Further rows and customers of one kind are counted, and not named.
const NAMED_MAX: usize = 20;
/// The rows that are shown with their payers.
const EXAMPLES_MAX: usize = 3;

/// A row that a worker would charge.
#[derive(Clone, Debug)]
pub struct Charge {
    pub id: String,
    pub debt: Debt,
    /// Why the row may not be owed.
    pub doubt: Option<String>,
}

/// Counts the rows of one kind, and lists the first few.
#[derive(Debug, Default)]
pub struct Named {
    pub count: u64,
    /// The id of the first rows, and what there is to say about each.
    pub first: Vec<(String, String)>,
}

impl Named {
    fn add(&mut self, id: &str, text: impl fmt::Display) {
        self.count += 1;
        if self.first.len() < NAMED_MAX {
            self.first.push((id.to_owned(), text.to_string()));
        }
    }
}

/// A due row that is shown with its payer.
#[derive(Debug)]
pub(crate) struct Example {
    pub row: Row,
    pub debt: Debt,
    pub due: Option<Date>,
}

/// The first due rows, of different customers where possible.
#[derive(Debug, Default)]
pub(crate) struct Examples(Vec<Example>);

impl Examples {
    pub fn iter(&self) -> impl Iterator<Item = &Example> {
        self.0.iter()
    }

    fn offer(&mut self, row: &Row, debt: &Debt, due: Option<Date>) {
        if self.0.len() == EXAMPLES_MAX {
            match self.last_repeat() {
                Some(repeat) if !has_customer(&self.0, debt) => self.0.remove(repeat),
                Some(_) | None => return,
            };
        }
        self.0.push(Example {
            row: row.clone(),
            debt: debt.clone(),
            due,
        });
    }

    /// Returns the position of the last row whose customer has an earlier one.
    fn last_repeat(&self) -> Option<usize> {
        (0..self.0.len()).rfind(|at| has_customer(&self.0[..*at], &self.0[*at].debt))
    }
}

fn has_customer(examples: &[Example], debt: &Debt) -> bool {
    examples
        .iter()
        .any(|example| example.debt.customer == debt.customer)
}

/// The due rows. Prints as `1,204 due, 81,220.50 EUR; 3 customers without a payment method`.
#[derive(Debug, Default)]
pub struct Summary {
    /// Of the rows that a worker would charge.
    pub totals: Totals,
    pub charges: Named,
    /// Rows among them that may not be owed.
    pub doubtful: Named,
    /// Rows among them whose payment could not be booked. Only [`Survey::try_rows`] finds them.
    pub unbookable: Named,
    pub without_payment_method: BTreeSet<CustomerId>,
    /// Rows that are no valid invoices.
    pub bad: Named,
    /// Rows that wait for the user's decision.
    pub held: Named,
    /// Rows that billingd has paid or given up, and that are still owed.
    pub finished: Named,
    /// Among the rows that a worker would charge.
    pub anomalies: Anomalies,
    pub(crate) examples: Examples,
}

/// Reads all due rows, one batch at a time, and adds them up.
pub struct Survey<'a> {
    source: &'a Source,
    probe: Option<RowProbe<'a>>,
    /// The rows whose sums keep a worker from charging them, by id.
    held_by_sums: BTreeMap<String, String>,
    batches: Batches<'a>,
    doubt_finder: Option<DoubtFinder<'a>>,
    pub summary: Summary,
}

impl<'a> Survey<'a> {
    /// Runs the query for the due rows. `folder` is for a temporary file.
    pub async fn begin(source: &'a Source, folder: &Path) -> Result<Survey<'a>, Error> {
        Ok(Survey {
            source,
            probe: None,
            held_by_sums: BTreeMap::new(),
            batches: source.due_rows(folder).await?,
            doubt_finder: source.doubt_finder(),
            summary: Summary::default(),
        })
    }

    /// Also makes the reads for each further row that a worker makes before its charge and in its
    /// booking. `clock` limits the time for that.
    pub fn try_rows(&mut self, clock: Arc<dyn Clock>) {
        self.probe = Some(RowProbe::new(self.source, clock));
    }

    /// Counts the further rows as held whose sums `check` has found wrong.
    pub fn hold_rows_of(&mut self, check: &TotalCheck) {
        self.held_by_sums.clone_from(&check.held);
    }

    /// Returns what [`Survey::try_rows`] has left out, and its warnings.
    pub fn notes(&self) -> Vec<String> {
        self.probe.iter().flat_map(RowProbe::notes).collect()
    }

    /// Adds the next batch to the summary, and returns its rows that a worker would charge. Returns
    /// `None` after the last batch. `can_pay` says whether the customer has a payment method.
    pub async fn next(
        &mut self,
        can_pay: impl Fn(&Row, &Debt) -> bool,
    ) -> Result<Option<Vec<Charge>>, Error> {
        let Some(mut rows) = self.batches.next().await? else {
            return Ok(None);
        };
        for row in rows.iter_mut().filter(|row| row.hold.is_none()) {
            row.hold = self.held_by_sums.remove(&row.id);
        }
        let unbookable = match &mut self.probe {
            Some(probe) => probe.try_rows(&mut rows).await?,
            None => BTreeMap::new(),
        };
        let mut doubts = match &mut self.doubt_finder {
            Some(doubt_finder) => doubt_finder.doubts(&rows).await?,
            None => BTreeMap::new(),
        };
        let days = due_days(self.source.layout().database(), &rows).await?;
        let summary = &mut self.summary;
        let mut charges = Vec::new();
        for row in &rows {
            let id = &row.id;
            let reference = row.reference.as_deref().unwrap_or_default();
            match (row.state, &row.debt, &row.hold) {
                (RowState::Paid, ..) => summary.finished.add(id, format!("paid as {reference}")),
                (RowState::Failed, ..) => summary.finished.add(id, "its attempts are used up"),
                (_, Err(problem), _) => summary.bad.add(id, problem),
                (_, Ok(_), Some(why)) => summary.held.add(id, why),
                (_, Ok(debt), None) => {
                    let charge = Charge {
                        id: id.clone(),
                        debt: debt.clone(),
                        doubt: doubts.remove(id),
                    };
                    let due = row.due_s.and_then(|seconds| days.get(&seconds).copied());
                    summary.add(&charge, due, can_pay(row, debt));
                    summary.examples.offer(row, debt, due);
                    if let Some(why) = unbookable.get(id) {
                        summary.unbookable.add(id, why);
                    }
                    charges.push(charge);
                }
            }
        }
        Ok(Some(charges))
    }
}

/// Returns the day of each due time of these rows, by its unix seconds. The database converts them,
/// because it alone knows the rules of its zone.
async fn due_days(database: &Database, rows: &[Row]) -> Result<BTreeMap<i64, Date>, Error> {
    let times: BTreeSet<_> = rows.iter().filter_map(|row| row.due_s).collect();
    if times.is_empty() {
        return Ok(BTreeMap::new());
    }
    let dialect = database.dialect();
    let mut sql = Sql::default();
    let cells: Vec<_> = times
        .iter()
        .map(|seconds| dialect.day(&sql.bind(dialect, Some(&seconds.to_string()))))
        .collect();
    sql.text = format!("SELECT {}", cells.join(", "));
    let days = database.session().await?.rows(&sql).await?;
    Ok(times
        .into_iter()
        .zip(days.into_iter().flatten())
        .filter_map(|(seconds, day)| Some((seconds, day?.parse().ok()?)))
        .collect())
}

impl Summary {
    fn add(&mut self, Charge { id, debt, doubt }: &Charge, due: Option<Date>, can_pay: bool) {
        let terms = InvoiceTerms {
            customer_id: debt.customer.to_string(),
            amount_minor: debt.amount.get(),
            currency: debt.currency,
            due,
        };
        self.anomalies.add(id, terms);
        self.totals.add(id, debt.amount.get(), debt.currency);
        self.charges.add(id, debt);
        if let Some(doubt) = doubt {
            self.doubtful.add(id, doubt);
        }
        if !can_pay && self.without_payment_method.len() < CUSTOMERS_MAX {
            self.without_payment_method.insert(debt.customer.clone());
        }
    }

    /// Indented lines: each currency with its largest amount, the first rows, the first problems.
    /// Then the oldest due date and the possible duplicates.
    pub fn details(&self) -> Vec<String> {
        let mut lines: Vec<_> = self
            .totals
            .iter()
            .map(|total| format!("  {total}"))
            .collect();
        for (rows, kind) in [
            (&self.charges, "due"),
            (&self.doubtful, "doubtful"),
            (&self.held, "held"),
            (&self.unbookable, "unbookable"),
            (&self.finished, "finished"),
            (&self.bad, "bad"),
        ] {
            let first = rows.first.iter();
            lines.extend(first.map(|(id, text)| format!("  {kind} row {id:?}: {text}")));
            let more = rows.count - rows.first.len() as u64;
            lines.extend((more > 0).then(|| format!("  and {} more", grouped(more))));
        }
        let customers = self.without_payment_method.iter().take(NAMED_MAX);
        let names = customers.map(|id| customer_name(id.as_str()));
        lines.extend(names.map(|name| format!("  customer {name} has no payment method")));
        lines.extend(self.anomalies.lines());
        lines
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.totals.count() {
            0 => write!(f, "0 due")?,
            due => write!(f, "{} due, {}", grouped(due), self.totals)?,
        }
        match self.without_payment_method.len() {
            0 => {}
            1 => write!(f, "; 1 customer without a payment method")?,
            count => {
                let more = if count == CUSTOMERS_MAX {
                    " or more"
                } else {
                    ""
                };
                write!(
                    f,
                    "; {}{more} customers without a payment method",
                    grouped(count as u64)
                )?;
            }
        }
        for (rows, kind) in [
            (&self.bad, "bad"),
            (&self.held, "held"),
            (&self.unbookable, "unbookable"),
            (&self.doubtful, "doubtful"),
            (&self.finished, "finished"),
        ] {
            match rows.count {
                0 => {}
                1 => write!(f, "; 1 {kind} row")?,
                count => write!(f, "; {} {kind} rows", grouped(count))?,
            }
        }
        Ok(())
    }
}
