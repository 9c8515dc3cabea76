//! Drafts the statements for the application's table of payments. Invents no value: an INSERT that
//! the existing rows do not complete stays a comment.

use super::Drafter;
use super::constraints::{has_triggers, sequences};
use super::evidence::ReferringRows;
use super::fields::usual_columns;
use super::inspector::and;
use super::profile::ColumnProfile;
use super::references::{Reference, TableSum, points_at};
use crate::database::Dialect;
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::{ColumnSign, folded};

/// The length of a PaymentIntent's id.
const REFERENCE_CHARS: u32 = 27;

/// The statements that list, add and remove rows in the application's table of payments.
pub struct PaymentStatements<'a> {
    pub table: &'a TableSchema,
    /// `None`: the table has no column for a reference.
    pub payments: Option<String>,
    pub on_paid: String,
    pub on_returned: String,
    /// False: the operator must complete or approve the two statements.
    pub is_complete: bool,
    /// The INSERT draws from these sequences of PostgreSQL.
    pub sequences: Vec<String>,
}

impl<'a> Drafter<'a> {
    /// Drafts the statements that list, record and undo a payment in the table of `sum`, by the
    /// example of its existing `rows`. They are incomplete if the table has a trigger, or if the
    /// value for a column is unknown. Adds to `notes` the parts that it cannot complete.
    pub(super) async fn booking(
        &self,
        sum: &TableSum<'a>,
        rows: &ReferringRows<'a>,
        notes: &mut Vec<String>,
    ) -> Result<PaymentStatements<'a>, Error> {
        let inspector = &self.inspector;
        let Reference {
            table, column, key, ..
        } = sum.reference;
        let reference = self.reference_column(sum, rows)?;
        let mut names = Vec::new();
        let mut values = Vec::new();
        let mut unknown = Vec::new();
        for (own, profile) in rows
            .columns
            .iter()
            .filter(|(candidate, _)| candidate.name != sum.amount.name)
        {
            // Such as "Invoice" in `payable_type`.
            let names_table = profile
                .texts()
                .any(|text| points_at(text, &inspector.table.name));
            let is_serial = own.is_text()
                && !profile.has_dates()
                && profile
                    .texts()
                    .all(|text| text.contains(char::is_numeric) && !text.contains(' '));
            let is_state = sum.selects_by(own)
                || names_table && profile.values.len() == 1
                || ColumnSign::of(own) == Some(ColumnSign::Status);
            // The application may join by a key that every row has, and miss a row without it.
            let is_link = !is_state && !own.unique && (is_serial || inspector.is_key(table, own));
            let is_needed = own.required
                || is_state
                || is_link && profile.set.rows > 0 && profile.unset.rows == 0;
            let value = if own.name == column.name {
                Some(inspector.name(&key.name))
            } else if reference.is_some_and(|reference| reference.name == own.name) {
                Some(":reference".to_owned())
            } else {
                self.payment_value(own, profile, is_needed && !is_link)
            };
            if value.is_some() || is_needed {
                unknown.extend(value.is_none().then_some(&own.name));
                names.push(inspector.name(&own.name));
                values.push(value.unwrap_or("...".to_owned()));
            }
        }
        let name = inspector.table_name(table);
        let amount = inspector.name(&sum.amount.name);
        let invoice = format!(
            "FROM {} WHERE {}",
            inspector.table_name(inspector.table),
            self.has_id().unwrap_or_default()
        );
        let insert = |is_negative| {
            let sign = if is_negative { "-" } else { "" };
            format!(
                "INSERT INTO {name} ({amount}, {})\nSELECT {sign}:amount, {}\n{invoice}",
                names.join(", "),
                values.join(", ")
            )
        };
        let own_rows = format!(
            "FROM {name}\nWHERE {} = (SELECT {} {invoice})",
            inspector.name(&column.name),
            inspector.name(&key.name)
        );
        let counted = and(sum.condition.as_deref());
        let reference = reference.map(|column| inspector.name(&column.name));
        let obstacle = if has_triggers(inspector.database, table).await? {
            // With a trigger that raises the paid amount, on_paid would book 50 as 100.
            Some("a trigger on it may change the invoice, too".to_owned())
        } else {
            (!unknown.is_empty())
                .then(|| format!("its rows do not show what belongs into {unknown:?}"))
        };
        notes.extend(obstacle.iter().map(|why| {
            format!("warning: on_paid adds no row to {:?}, because {why}. The file has the statements as comments", table.name)
        }));
        if reference.is_none() {
            notes.push(format!("found no column of {:?} for a payment's id, so the file has no `payments`: name one with --columns payment_reference=NAME", table.name));
        }
        Ok(PaymentStatements {
            table,
            payments: reference.as_ref().map(|reference| {
                format!("SELECT coalesce({reference}, 'unnamed') AS reference {own_rows}{counted}")
            }),
            on_paid: insert(sum.is_negative),
            on_returned: match reference {
                Some(reference) => format!("DELETE {own_rows} AND {reference} = :reference"),
                None => insert(!sum.is_negative).replace(", :paid_at", ", current_timestamp"),
            },
            is_complete: obstacle.is_none(),
            sequences: sequences(inspector.database, table).await?,
        })
    }

    /// Returns the column for a payment's reference: the column that the operator has chosen, one
    /// that holds PaymentIntent ids, or one with a usual name.
    fn reference_column(
        &self,
        sum: &TableSum<'a>,
        rows: &ReferringRows<'a>,
    ) -> Result<Option<&'a Column>, Error> {
        let table = sum.reference.table;
        if let Some(name) = self.choices.columns.get("payment_reference") {
            return (!name.is_empty()).then(|| table.column(name)).transpose();
        }
        let mut texts: Vec<_> = rows.columns.iter().collect();
        texts.retain(|(column, _)| {
            let is_free = column.name != sum.reference.column.name
                && self.inspector.foreign_key(table, column).is_none();
            column.is_text() && is_free && can_hold(column, REFERENCE_CHARS)
        });
        let usual = usual_columns(table, "payment_reference");
        let by_value = texts
            .iter()
            .find(|(_, profile)| profile.texts().any(|text| text.starts_with("pi_")));
        let by_name = texts
            .iter()
            .find(|(column, _)| usual.iter().any(|own| own.name == column.name));
        Ok(by_value.or(by_name).map(|(column, _)| *column))
    }

    /// The SQL for `column` in a new payment, as part of a SELECT from the invoice.
    fn payment_value(
        &self,
        column: &Column,
        profile: &ColumnProfile,
        is_needed: bool,
    ) -> Option<String> {
        let inspector = &self.inspector;
        let name = &column.name;
        let is_currency = folded(name).contains("currency");
        let is_always_set = profile.unset.rows == 0 && (is_needed || profile.set.rows > 0);
        if column.unique {
            let uuid = match inspector.table.dialect {
                Dialect::MySql if column.is_binary() => "unhex(replace(uuid(), '-', ''))",
                _ if !(column.sql_type == "uuid" || column.is_text() && can_hold(column, 36)) => {
                    return None;
                }
                Dialect::MySql => "uuid()",
                Dialect::Postgres => "gen_random_uuid()",
                Dialect::Sqlite => "lower(hex(randomblob(16)))",
            };
            return is_needed.then(|| uuid.to_owned());
        }
        let shared = inspector.table.columns.iter().find(|own| {
            let is_used = |field| self.is_used_as(field, own);
            let is_party = is_used("customer")
                || is_used("currency")
                || ColumnSign::of(own) == Some(ColumnSign::Tenant);
            is_party && (own.name == *name || folded(&own.name) == folded(name) + "id")
        });
        if let Some(own) = shared {
            Some(inspector.name(&own.name))
        } else if is_currency && column.is_text() {
            Some(":currency".to_owned())
        } else if column.is_time() || profile.has_dates() {
            let is_unset = is_needed && !column.required && profile.set.rows == 0;
            let time = (is_always_set && profile.largest == 0.0).then_some(":paid_at");
            is_unset.then_some("NULL").or(time).map(str::to_owned)
        } else {
            // A fee of 3 in the only payment so far says nothing about the next payment.
            let is_amount = inspector.may_be_amount(inspector.table, column)
                && profile.largest > 1.0
                && !column.is_integer();
            match profile.values.keys().collect::<Vec<_>>()[..] {
                [Some(value)] if is_needed && !is_amount => Some(inspector.literal(column, value)),
                [None] if is_needed => Some("NULL".to_owned()),
                _ => None,
            }
        }
    }
}

/// Whether the column's type allows a text of `chars` characters.
fn can_hold(column: &Column, chars: u32) -> bool {
    let length = column.sql_type.split(['(', ')']).nth(1);
    length
        .and_then(|digits| digits.parse().ok())
        .is_none_or(|length: u32| length >= chars)
}
