//! `billing.toml` of version 2: the user's SQL says what is owed, and how to book a result.

use std::path::PathBuf;

use serde::{Deserialize, Deserializer};

use super::location::Location;
use crate::row::Unit;

/// The contents of a file of version 2. docs/stripe/reference/billing-toml.md describes each
/// statement.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueryConfig {
    pub version: u32,
    /// The name under which the ledger knows this source.
    pub name: Option<String>,
    /// The source adopts the invoices that its rows have under this name.
    pub former_name: Option<String>,
    /// The user has confirmed that the source keeps its name with these fingerprints. Each is a
    /// hash of a database's address and of the query `owed`.
    #[serde(default)]
    pub fingerprints: Vec<String>,
    pub amounts: Unit,
    /// The zone of the times that have none. `None`: the server's zone, or UTC in SQLite.
    pub time_zone: Option<String>,
    /// As the worker's `--payers`. It applies to rows that name no payment method.
    pub payers: Option<PathBuf>,
    /// What `source init` could not decide. The worker refuses a file that has one left.
    #[serde(default)]
    pub questions: Vec<String>,
    /// The options of `source init` that made the file, but not `--ignore`. No worker reads them.
    #[serde(default)]
    pub answers: Vec<String>,
    /// The columns and tables that do not change what is owed, so that `source check` omits them.
    #[serde(default)]
    pub ignore: Vec<String>,
    pub owed: String,
    pub state: Option<String>,
    pub payments: Option<String>,
    /// Returns `total` and `paid` for `:id`. It starts no charge, so it is part of no mapping.
    pub total: Option<String>,
    pub lock: Option<String>,
    /// Returns `name` for `:customer`. Only shown: it is part of no fingerprint or mapping.
    pub payer_name: Option<String>,
    #[serde(default, deserialize_with = "statements")]
    pub on_paid: Vec<String>,
    #[serde(default, deserialize_with = "statements")]
    pub on_failed: Vec<String>,
    #[serde(default, deserialize_with = "statements")]
    pub on_returned: Vec<String>,
    /// Another name for billingd's table of results, as `NAME` or `SCHEMA.NAME`.
    pub results: Option<String>,
    /// The same for its table of events.
    pub events: Option<String>,
    /// The user has checked that the policies let the worker's role see and write all it needs.
    #[serde(default)]
    pub row_security: bool,
    /// The words of `state` that do not mean void. `None`: only `archived`.
    pub archived: Option<Vec<String>>,
    /// The total rise of an unpaid row that needs no operator, for each currency.
    #[serde(default)]
    pub accept_rise_up_to: Vec<String>,
    pub database: Location,
}

fn statements<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "write a statement, or a list of statements")]
    enum Statements {
        One(String),
        List(Vec<String>),
    }
    Ok(match Statements::deserialize(deserializer)? {
        Statements::One(statement) => vec![statement],
        Statements::List(statements) => statements,
    })
}
