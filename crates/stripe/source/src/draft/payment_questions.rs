//! Asks for a column of a new payment that the draft cannot fill, and reads the answers.

use std::collections::BTreeMap;

use super::Drafter;
use super::constraints::allowed_values;
use super::inspector::{CELL_CHARS_MAX, DistinctValues, cell};
use super::payment_examples::{PaymentRow, PaymentRows, RowKind};
use super::payment_values::{NewColumn, can_hold};
use super::question::{Answer, Offer, Question, QuestionRank};
use crate::error::{Error, setup_error};
use crate::row::take;
use crate::schema::Column;

/// The length of a PaymentIntent's id.
pub const REFERENCE_CHARS: u32 = 27;
/// The values of one source that a question offers.
const OFFERS_MAX: usize = 12;

impl<'a> Drafter<'a> {
    /// Returns the SQL that `--payment-value` gives for the column. It is empty if the operator
    /// writes the statements.
    pub(super) fn chosen_payment_value(
        &self,
        row: &PaymentRow<'_>,
        column: &Column,
    ) -> Option<&'a str> {
        let chosen = &self.choices.payment_values;
        let qualified = format!("{}.{}", row.table.name, column.name);
        let qualified = chosen
            .get(&qualified)
            .filter(|_| row.kind == RowKind::Entry);
        let sql = chosen.get(&row.option_name(column)).or(qualified)?;
        Some(sql.trim())
    }

    /// Refuses a `--payment-value` for an unknown column, NULL for a column that forbids it, and
    /// SQL that the database rejects. `source check` examines SQL with parameters.
    pub(super) async fn check_payment_values(&self, rows: &PaymentRows<'a>) -> Result<(), Error> {
        let mut names = Vec::new();
        for row in rows.all() {
            for column in &row.table.columns {
                let name = row.option_name(column);
                let sql = self.chosen_payment_value(row, column).unwrap_or_default();
                let is_empty = ["null", "default"].contains(&&*sql.to_lowercase());
                if is_empty && column.required {
                    return Err(setup_error!(
                        "--payment-value: {name:?} allows no NULL, and has no default"
                    ));
                }
                if !is_empty && !sql.is_empty() && !sql.contains(':') {
                    let table = self.inspector.table.quoted();
                    let select = format!("SELECT '' FROM {table} WHERE 1 = 0 AND ({sql}) IS NULL");
                    let tried = self.inspector.database.query(&select, &[]).await;
                    tried.map_err(|error| {
                        setup_error!("--payment-value {name:?}: {error}. The value is SQL, so a text needs quotes: \"NAME='text'\"")
                    })?;
                }
                names.push(name);
            }
        }
        let prefix = format!("{}.", rows.entry.table.name);
        for name in self.choices.payment_values.keys() {
            let name = name.trim_prefix(&prefix);
            if !names.iter().any(|known| known == name) {
                return Err(setup_error!(
                    "--payment-value: a payment has no column {name:?}, only {names:?}"
                ));
            }
        }
        Ok(())
    }

    /// Returns the question for one column. `may_be_reference`: it may become the column from which
    /// the query `payments` reads.
    pub(super) async fn payment_question(
        &self,
        new: &NewColumn<'_, 'a>,
        may_be_reference: bool,
    ) -> Result<Question, Error> {
        let NewColumn { row, column, .. } = *new;
        let name = row.option_name(column);
        let value =
            |label: &str, sql: &str| Answer::new(label, "payment-value", format!("{name}={sql}"));
        let mut counts = BTreeMap::<&str, usize>::new();
        for text in new.texts() {
            *counts.entry(text).or_default() += 1;
        }
        let mut usual: Vec<_> = counts.into_iter().collect();
        usual.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let known = self.known_values(new).await?;

        let reason = if column.required {
            "needs a value"
        } else {
            "is filled by the application"
        };
        let shown = usual.iter().map(|(text, _)| Some((*text).to_owned()));
        let mut finding = format!(
            "{:?} of {:?} {reason}, and has {}",
            column.name,
            row.table.name,
            DistinctValues(shown.collect())
        );
        if !known.is_empty() {
            let labels: Vec<_> = known.iter().map(|offer| &*offer.label).collect();
            finding += &format!(". It can be {}", labels.join(", "));
        }

        // The number of an earlier payment must not be used again.
        usual.retain(|(text, _)| !new.is_serial() && text.chars().count() < CELL_CHARS_MAX);
        let mut offers = Vec::new();
        for (text, count) in usual.into_iter().take(OFFERS_MAX) {
            let value = self.inspector.literal(column, text);
            let described = known.iter().find(|offer| offer.value == value);
            let label = described.map_or(format!("{text:?}"), |offer| offer.label.clone());
            let label = format!("{label}, in {count} of {} payments", new.values.len());
            offers.push(Offer { value, label });
        }
        for offer in known {
            if offers.iter().all(|listed| listed.value != offer.value) {
                offers.push(offer);
            }
        }

        let is_foreign = self.inspector.foreign_key(row.table, column).is_some();
        let takes_reference = column.is_text() && !is_foreign && can_hold(column, REFERENCE_CHARS);
        let reference_label = "the payment's id at the provider";
        let reference = if may_be_reference {
            Answer::column(reference_label, "payment_reference", &column.name)
        } else {
            value(reference_label, ":reference")
        };
        let next_number = format!(
            "(SELECT coalesce(max(other.{}), 0) + 1 FROM {} AS other)",
            self.inspector.name(&column.name),
            self.inspector.table_name(row.table)
        );
        let is_counter = column.is_integer() && column.unique && !is_foreign;
        let next_label = "the highest number plus 1, unless the application has its own counter";
        let uuid = new.uuid().filter(|_| column.unique && !is_foreign);
        let nothing = match new.default() {
            Some(_) => Some(value("its default", "DEFAULT")),
            None => (!column.required).then(|| value("nothing", "NULL")),
        };
        let topic = match row.kind {
            RowKind::CounterEntry => "What does the counter entry of a new payment get?",
            RowKind::Header | RowKind::Entry => "What does a new payment get?",
        };
        Ok(Question::new(QuestionRank::Booking, topic, finding)
            .answer(value("one of these values", "").one_of("VALUE", offers))
            .answer(takes_reference.then_some(reference))
            .answer(is_counter.then(|| value(next_label, &next_number)))
            .answer(uuid.map(|sql| value("a new uuid", sql)))
            .answer(nothing)
            .answer(value("other SQL, which may read the invoice's row", "").typed("SQL"))
            .answer(value(
                "leave the INSERT as a comment, to be completed by hand",
                "",
            )))
    }

    /// Returns the values that an enum or a CHECK allows, or else the first rows of the table to
    /// which the column refers, each with its name.
    async fn known_values(&self, new: &NewColumn<'_, 'a>) -> Result<Vec<Offer>, Error> {
        let inspector = &self.inspector;
        let NewColumn { row, column, .. } = *new;
        let offer = |text: &str, label| Offer {
            value: inspector.literal(column, text),
            label,
        };
        let allowed = allowed_values(inspector.database, row.table, column).await?;
        let targets = self.targets(row.table, column);
        let ([(table, key)], true) = (&targets[..], allowed.is_empty() && !new.is_serial()) else {
            let allowed = allowed.iter().take(OFFERS_MAX);
            return Ok(allowed
                .map(|text| offer(text, format!("{text:?}")))
                .collect());
        };
        let mut texts = table
            .columns
            .iter()
            .filter(|own| own.is_text() && own.readable && own.name != key.name);
        let is_title = |own: &&Column| {
            let name = own.name.to_lowercase();
            ["name", "title", "label", "description"]
                .iter()
                .any(|word| name.ends_with(word))
        };
        // Another text, such as a gateway's settings, may hold a secret.
        let Some(title) = texts.find(is_title) else {
            return Ok(Vec::new());
        };
        let dialect = table.dialect;
        let sql = format!(
            "SELECT {}, substr({}, 1, 40) FROM {name} ORDER BY {name}.{} LIMIT {OFFERS_MAX}",
            cell(dialect, key),
            cell(dialect, title),
            dialect.quoted(&key.name),
            name = table.quoted()
        );
        let rows = match inspector.database.query(&sql, &[]).await {
            Err(Error::Refused(_) | Error::Denied(_)) => Vec::new(),
            rows => rows?,
        };
        let offers = rows.into_iter().map(|cells| {
            let [id, title] = take(&mut cells.into_iter());
            offer(&id, format!("{id:?} for {title:?}"))
        });
        Ok(offers.collect())
    }
}
