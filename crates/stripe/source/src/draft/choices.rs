//! The operator's answers to `source init`, and the options that give them again.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::question::Setting;
use crate::config::Unit;

/// The two formats of `billing.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileVersion {
    /// Version 1: a mapping of columns, with the results in the user's table.
    Columns,
    /// Version 2: SQL statements, with the results in billingd's own tables.
    Queries,
}

/// What the operator has decided with options of `source init`. The draft fills in the rest.
#[derive(Debug, Default)]
pub struct Choices {
    /// `None`: version 2, unless result columns exist, are named or are to be added.
    pub version: Option<FileVersion>,
    pub add_columns: bool,
    pub table: Option<String>,
    /// Column names by field. An empty name leaves an optional field out.
    pub columns: BTreeMap<String, String>,
    pub amounts: Option<Unit>,
    pub currency: Option<String>,
    pub open: Vec<String>,
    pub paid: Option<String>,
    /// The status values of paid rows that are only put away.
    pub archived: Vec<String>,
    /// SQL that every owed row must satisfy. It answers the questions about the columns in it.
    pub conditions: Vec<String>,
    /// Selections, as `NAME [BY COLUMN][=VALUE,...]`: the rows to charge, the rows to leave out,
    /// and the rows of a sum that count.
    pub only: Vec<String>,
    pub skip: Vec<String>,
    pub count: Vec<String>,
    /// Columns, and sums as `TABLE.COLUMN [BY COLUMN] [WHERE SQL]`, that reduce the amount.
    pub deduct: Vec<String>,
    /// The same that are added to it.
    pub add: Vec<String>,
    /// The table in which to book payments, in the form of such a sum.
    pub payments: Option<String>,
    /// SQL for the columns of a new payment, by `[TABLE.]COLUMN`. Empty: the operator writes the
    /// statements.
    pub payment_values: BTreeMap<String, String>,
    pub time_zone: Option<String>,
    /// Columns and tables that do not change what is owed.
    pub ignore: Vec<String>,
    /// Columns that the draft reads correctly, although it has a doubt.
    pub confirm: Vec<String>,
    /// Relative to the folder of the file.
    pub payers: Option<PathBuf>,
    /// The role in the GRANTs.
    pub role: String,
}

impl Choices {
    /// Returns the options that answer questions, one for each value, in a fixed order. The file
    /// stores them, and the command that repeats a dialogue has them.
    pub fn settings(&self) -> Vec<Setting> {
        let version = self.version.map(|version| match version {
            FileVersion::Columns => "1".to_owned(),
            FileVersion::Queries => "2".to_owned(),
        });
        let unit = self.amounts.map(|unit| match unit {
            Unit::Minor => "minor".to_owned(),
            Unit::Decimal => "decimal".to_owned(),
        });
        let columns: Vec<_> = self
            .columns
            .iter()
            .map(|(field, name)| format!("{field}={name}"))
            .collect();
        let payment_values: Vec<_> = self
            .payment_values
            .iter()
            .map(|(column, sql)| format!("{column}={sql}"))
            .collect();
        let mut settings = Vec::new();
        for (flag, values) in [
            ("file-version", version.as_slice()),
            ("time-zone", self.time_zone.as_slice()),
            ("table", self.table.as_slice()),
            ("columns", &columns),
            ("amounts", unit.as_slice()),
            ("currency", self.currency.as_slice()),
            ("open", &self.open),
            ("paid", self.paid.as_slice()),
            ("archived", &self.archived),
            ("add", &self.add),
            ("deduct", &self.deduct),
            ("payments", self.payments.as_slice()),
            ("count", &self.count),
            ("payment-value", &payment_values),
            ("only", &self.only),
            ("skip", &self.skip),
            ("where", &self.conditions),
            ("confirm", &self.confirm),
            ("ignore", &self.ignore),
        ] {
            for setting in values.iter().map(|value| Setting::new(flag, value)) {
                if !settings.contains(&setting) {
                    settings.push(setting);
                }
            }
        }
        settings
    }
}

/// Whether only a version 2 file can follow this option.
pub fn needs_queries(setting: &Setting) -> bool {
    match (&*setting.flag, setting.value.split_once('=')) {
        ("where" | "only" | "skip" | "count" | "deduct" | "add" | "payments", _) => true,
        ("columns", Some((field, name))) => field.starts_with("amount_") && !name.is_empty(),
        _ => false,
    }
}
