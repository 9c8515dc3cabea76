//! `billing.toml` of version 1: one table, and what its columns and status values mean.

use std::path::PathBuf;

use billing_types::Currency;
use serde::{Deserialize, Serialize};

use super::location::Location;
use crate::error::{Error, setup_error};
use crate::row::Unit;

/// The contents of a file of version 1.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ColumnConfig {
    pub version: u32,
    /// The name under which the ledger knows this source.
    pub name: Option<String>,
    /// The source adopts the invoices that its rows have under this name.
    pub former_name: Option<String>,
    /// The user has confirmed that the source keeps its name with these fingerprints. Each is a
    /// hash of a database's address and of the settings that select its rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fingerprints: Vec<String>,
    /// `None`: the table is on PostgreSQL's search path, or in SQLite.
    pub schema: Option<String>,
    pub table: String,
    pub amounts: Unit,
    /// The zone of the times that have none. `None`: the server's zone, or UTC in SQLite.
    pub time_zone: Option<String>,
    /// The currency of all rows, for a table without such a column.
    pub currency: Option<String>,
    /// As the worker's `--payers`. It applies to rows that name no payment method.
    pub payers: Option<PathBuf>,
    /// Columns that never stop a charge, although they may show the row as deleted or partly paid.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignore: Vec<String>,
    /// The other status values that do not mean void. `None`: only `archived`.
    pub archived: Option<Vec<String>>,
    /// The total rise of an unpaid row that needs no operator, for each currency.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept_rise_up_to: Vec<String>,
    pub database: Location,
    pub columns: Columns,
    pub status: StatusValues,
    pub results: Results,
}

/// The columns that describe an invoice. The worker writes only `status`.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Columns {
    pub id: String,
    pub customer: String,
    pub amount: String,
    pub currency: Option<String>,
    pub status: String,
    pub due: Option<String>,
    pub provider_customer: Option<String>,
    pub payment_method: Option<String>,
}

/// Values of the status column. A row with any other value is not charged.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct StatusValues {
    /// The worker writes the first one when it opens a row again.
    pub open: Vec<String>,
    pub paid: String,
    /// `None`: a row stays open after its last attempt.
    pub failed: Option<String>,
}

/// The columns that the worker writes.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Results {
    pub reference: String,
    pub paid_at: String,
    /// The column for the fencing token of the last write.
    pub fence: String,
    pub reason: Option<String>,
    pub next_attempt: Option<String>,
}

impl ColumnConfig {
    /// Refuses a file that contradicts itself about the currency, the status values or the purpose
    /// of a column. Needs no database.
    pub(crate) fn check(&self) -> Result<(), Error> {
        match (&self.currency, &self.columns.currency) {
            (Some(code), None) => {
                Currency::new(code).map_err(|error| setup_error!("{error}"))?;
            }
            (None, Some(_)) => {}
            (None, None) | (Some(_), Some(_)) => {
                return Err(setup_error!("name either a currency or a currency column"));
            }
        }
        let StatusValues { open, paid, failed } = &self.status;
        let taken = |value: &String| value == paid || open.contains(value);
        if open.is_empty() || open.contains(paid) || failed.as_ref().is_some_and(taken) {
            return Err(setup_error!(
                "open, paid and failed each need status values of their own"
            ));
        }
        let named: Vec<_> = self.read_columns().chain(self.written_columns()).collect();
        let mut exclusive = self.written_columns().chain([&self.columns.amount]);
        match exclusive.find(|column| named.iter().filter(|other| *other == column).count() > 1) {
            Some(column) => Err(setup_error!(
                "the column {column:?} is named for two purposes"
            )),
            None => Ok(()),
        }
    }

    /// The text of the file.
    pub fn to_toml(&self) -> Result<String, Error> {
        toml::to_string(self).map_err(|error| setup_error!("{error}"))
    }

    /// Returns the names of the columns that the worker reads and never writes.
    pub(crate) fn read_columns(&self) -> impl Iterator<Item = &String> {
        let columns = &self.columns;
        let optional = [
            &columns.currency,
            &columns.due,
            &columns.provider_customer,
            &columns.payment_method,
        ];
        let required = [&columns.id, &columns.customer, &columns.amount];
        required.into_iter().chain(optional.into_iter().flatten())
    }

    /// Returns the names of the status column and of the result columns.
    pub(crate) fn written_columns(&self) -> impl Iterator<Item = &String> {
        let results = &self.results;
        [
            &self.columns.status,
            &results.reference,
            &results.paid_at,
            &results.fence,
        ]
        .into_iter()
        .chain(&results.reason)
        .chain(&results.next_attempt)
    }
}
