//! Drafts the statements that list, add and remove a payment in the application's tables. They stay
//! comments while a value or the amount's unit is unknown, and if a trigger may book the payment
//! again.

use super::Drafter;
use super::constraints::mentions;
use super::fields::usual_columns;
use super::inspector::and;
use super::payment_catalogue::{ColumnDefault, may_book_again};
use super::payment_examples::{Header, PaymentRow, PaymentRows};
use super::payment_questions::REFERENCE_CHARS;
use super::payment_values::{ColumnValue, NewColumn, can_hold, signed};
use super::question::QuestionRank;
use super::references::TableSum;
use crate::config::Unit;
use crate::database::Dialect;
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};
use crate::signs::{folded, is_among};

/// Further names of the column for a payment's reference.
const REFERENCE_NAMES: &str = "reference_no reference_number ref transaction_identifier \
    transaction_ref gateway_reference provider_reference stripe_id";
/// Stands for a value that the operator must fill in.
const GAP: &str = "...";

/// The statements that list, add and remove rows in the application's tables of payments.
pub struct PaymentStatements<'a> {
    /// The tables that get a row.
    pub tables: Vec<&'a TableSchema>,
    /// `None`: no table has a column for a reference.
    pub payments: Option<String>,
    /// The same with each line's amount. `None`: that may have another unit than the invoice's.
    pub payments_with_amounts: Option<String>,
    /// The result of [`Drafter::deducted_sum`] for the table.
    pub deducted_sum: Option<(String, String)>,
    /// SQL: the invoice has a line with `:reference`, which `on_returned` deletes. Its UPDATE must
    /// not run without one, as for the dispute of a part, or the lines would exceed what is paid.
    pub has_line: Option<String>,
    pub on_paid: Vec<String>,
    pub on_returned: Vec<String>,
    /// False: the operator must complete or approve the statements.
    pub is_complete: bool,
    /// The INSERTs draw from these sequences of PostgreSQL.
    pub sequences: Vec<String>,
}

/// Writes the SQL for the payments of one sum.
struct PaymentDraft<'d, 'a> {
    drafter: &'d Drafter<'a>,
    sum: &'d TableSum<'a>,
    rows: &'d PaymentRows<'a>,
    /// The column for the payment's reference, in [`PaymentRows::first`].
    reference: Option<&'a Column>,
}

impl<'a> Drafter<'a> {
    /// Drafts the statements for the table of the `nth` sum, and asks for each column that it
    /// cannot fill. `None`: no table holds payments.
    pub(super) async fn draft_booking(&mut self, nth: Option<usize>) -> Result<(), Error> {
        let Some(nth) = nth else {
            let names_table = self.choices.payments.is_some() || !self.choices.deduct.is_empty();
            if names_table || self.choices.payment_values.is_empty() {
                return Ok(());
            }
            return Err(setup_error!(
                "--payment-value needs a table of payments: name it with --payments"
            ));
        };
        let rows = self.payment_rows(&self.findings.sums[nth]).await?;
        self.check_payment_values(&rows).await?;
        let mut tables = vec![rows.entry.table];
        if let Some(header) = &rows.header {
            let table = header.row.table;
            self.inspector.learn_names(table, &table.columns).await?;
            self.findings.reads.push((table, "SELECT".to_owned()));
            tables.push(table);
        }
        for table in self.inspector.other_tables() {
            let mut values = self.choices.payment_values.values();
            let is_new = tables.iter().all(|own| own.name != table.name);
            if is_new && values.any(|sql| mentions(sql, &table.name)) {
                self.findings.reads.push((table, "SELECT".to_owned()));
            }
        }
        let mut has_trigger = false;
        for table in &tables {
            let invoices = self.inspector.table;
            has_trigger |= may_book_again(self.inspector.database, table, invoices).await?;
        }

        let sum = &self.findings.sums[nth];
        let draft = PaymentDraft {
            drafter: self,
            sum,
            rows: &rows,
            reference: self.reference_column(sum, rows.first())?,
        };
        let unknown = draft.unknown_columns();
        let is_by_hand =
            |new: &NewColumn<'_, 'a>| self.chosen_payment_value(new.row, new.column) == Some("");
        let obstacle = if has_trigger {
            Some("a trigger may book the payment again".to_owned())
        } else if let Some(column) = draft.written_generated_column() {
            Some(format!(
                "no INSERT can set the generated column {:?}",
                column.name
            ))
        } else if let Some(row) = draft.row_in_other_unit() {
            let name = row.option_name(row.amount);
            let amount = signed(row.is_negative);
            let converted = match self.findings.unit {
                Some(Unit::Decimal) => format!("round({amount} * 100)"),
                Some(Unit::Minor) | None => format!("{amount} / 100.0"),
            };
            Some(format!(
                "{name:?} may have another unit than the invoice: pass --payment-value \"{name}={amount}\" if it has the same, or else a conversion such as \"{name}={converted}\""
            ))
        } else if unknown.iter().any(is_by_hand) {
            let names: Vec<_> = unknown.iter().map(|new| &new.column.name).collect();
            Some(format!("the draft has no value for {names:?}"))
        } else {
            None
        };
        let mut questions = Vec::new();
        // The answer about the rows that count changes the examples.
        let mut open = self.findings.questions.iter();
        let waits = open.any(|question| question.rank == QuestionRank::Payments);
        for new in unknown.iter().filter(|_| obstacle.is_none() && !waits) {
            let may_be_reference = draft.reference.is_none() && new.row.kind == rows.first().kind;
            questions.push(self.payment_question(new, may_be_reference).await?);
        }
        let name = &rows.entry.table.name;
        let mut notes = Vec::new();
        notes.extend(obstacle.iter().map(|why| {
            format!("warning: on_paid adds no row to {name:?}, because {why}. The file has the statements as comments: add them, and test them with `source check --try-on-copy`")
        }));
        if draft.reference.is_none() {
            let name = &rows.first().table.name;
            notes.push(format!("found no column of {name:?} for a payment's id, so the file has no `payments`: name one with --columns payment_reference=NAME"));
        }
        let is_complete = obstacle.is_none() && unknown.is_empty();
        let statements = PaymentStatements {
            tables,
            payments: draft.payments(""),
            payments_with_amounts: draft.payments_with_amounts(),
            deducted_sum: self.deducted_sum(sum),
            has_line: draft.has_line().filter(|_| is_complete),
            on_paid: draft.inserts(false),
            on_returned: draft.deletes().unwrap_or_else(|| draft.inserts(true)),
            is_complete,
            sequences: draft.sequences(),
        };
        self.findings.booking = Some(statements);
        self.findings.questions.extend(questions);
        self.findings.notes.extend(notes);
        Ok(())
    }

    /// Returns the column for a payment's reference: the column that the operator has chosen, one
    /// that holds PaymentIntent ids, or one with a usual name.
    fn reference_column(
        &self,
        sum: &TableSum<'a>,
        row: &PaymentRow<'a>,
    ) -> Result<Option<&'a Column>, Error> {
        let table = row.table;
        if let Some(name) = self.choices.columns.get("payment_reference") {
            return (!name.is_empty()).then(|| table.column(name)).transpose();
        }
        let mut texts: Vec<_> = table.columns.iter().collect();
        texts.retain(|column| {
            let is_link = std::ptr::eq(*column, sum.reference.column)
                || self.inspector.foreign_key(table, column).is_some();
            column.is_text() && !is_link && can_hold(column, REFERENCE_CHARS)
        });
        let usual = usual_columns(table, "payment_reference");
        let by_value = texts.iter().find(|column| {
            let mut values = row.values(column).into_iter().flatten();
            values.any(|text| text.starts_with("pi_"))
        });
        let by_name = texts
            .iter()
            .find(|column| usual.iter().any(|own| own.name == column.name));
        let by_rarer_name = texts
            .iter()
            .find(|column| is_among(&column.name, REFERENCE_NAMES));
        Ok(by_value.or(by_name).or(by_rarer_name).copied())
    }
}

impl<'d, 'a> PaymentDraft<'d, 'a> {
    fn name(&self, column: &Column) -> String {
        self.drafter.inspector.name(&column.name)
    }

    fn table_name(&self, row: &PaymentRow<'_>) -> String {
        self.drafter.inspector.table_name(row.table)
    }

    /// Returns a row that may count cents where the invoice counts euros, or the reverse. The unit
    /// of a sum that `owed` deducts has its own question.
    fn row_in_other_unit(&self) -> Option<&'d PaymentRow<'a>> {
        let findings = &self.drafter.findings;
        let mut fields = ["amount", "amount_open"].into_iter();
        let own = fields.find_map(|field| findings.columns.get(field))?;
        self.rows.all().into_iter().find(|row| {
            let counts_cents = folded(&row.amount.name).ends_with("cents");
            let differs = row.amount.is_integer() != own.is_integer()
                || counts_cents && findings.unit == Some(Unit::Decimal);
            let is_chosen = self.drafter.chosen_payment_value(row, row.amount).is_some();
            differs && !is_chosen && !self.sum.is_deducted
        })
    }

    /// Decides the value of one column. The operator's choice comes first.
    fn value(&self, new: &NewColumn<'_, 'a>) -> ColumnValue {
        let is = |other: &Column| std::ptr::eq(new.column, other);
        let header = self.rows.header.as_ref();
        match self.drafter.chosen_payment_value(new.row, new.column) {
            Some("") => ColumnValue::Unknown,
            Some(sql) if sql.eq_ignore_ascii_case("default") => ColumnValue::Omitted,
            Some(sql) => ColumnValue::Sql(sql.to_owned()),
            None if is(new.row.amount) => ColumnValue::Sql(signed(new.row.is_negative)),
            None if is(self.sum.reference.column) => {
                ColumnValue::Sql(self.name(self.sum.reference.key))
            }
            None if self.reference.is_some_and(is) => ColumnValue::Sql(":reference".to_owned()),
            None => match header.filter(|header| is(header.link)) {
                Some(header) => self
                    .new_header(header)
                    .map_or(ColumnValue::Unknown, ColumnValue::Sql),
                None => self.drafter.payment_value(self.sum, new),
            },
        }
    }

    /// Returns the SQL for the key of the header that the previous statement has added. `None`: the
    /// database does not number the headers, and they have no reference to find one by.
    fn new_header(&self, header: &Header<'a>) -> Option<String> {
        let inspector = &self.drafter.inspector;
        let is_chosen = self.drafter.chosen_payment_value(&header.row, header.key);
        let default = header.row.defaults.get(&header.key.name);
        match (
            default.filter(|_| is_chosen.is_none()),
            header.row.table.dialect,
        ) {
            (Some(ColumnDefault::Serial(Some(sequence))), _) => {
                Some(format!("currval({})", inspector.text_literal(sequence)))
            }
            // A counter entry would get the id of the entry.
            (Some(ColumnDefault::Serial(None)), dialect) if self.rows.counter_entry.is_none() => {
                let function = match dialect {
                    Dialect::MySql => "last_insert_id()",
                    Dialect::Postgres | Dialect::Sqlite => "last_insert_rowid()",
                };
                Some(function.to_owned())
            }
            _ => self.header_by_reference(header),
        }
    }

    /// Returns the subquery for the key of the header that has `:reference`.
    fn header_by_reference(&self, header: &Header<'a>) -> Option<String> {
        let reference = self.reference?;
        Some(format!(
            "(SELECT header.{} FROM {} AS header WHERE header.{} = :reference{})",
            self.name(header.key),
            self.table_name(&header.row),
            self.name(reference),
            and(self.has_payer(header).as_deref())
        ))
    }

    /// SQL: the header has the invoice's customer. Two customers may both pay with "cheque 12".
    /// `None`: no column of the header repeats the customer.
    fn has_payer(&self, header: &Header<'a>) -> Option<String> {
        let customer = self.name(self.drafter.findings.columns.get("customer")?);
        let payer = header.row.table.columns.iter().find(|column| {
            let value = self.value(&NewColumn::new(&header.row, column));
            matches!(value, ColumnValue::Sql(sql) if sql == customer)
        })?;
        let payer = self.name(payer);
        Some(format!("{payer} = (SELECT {customer} {})", self.invoice()))
    }

    /// Returns a generated column that an INSERT would have to set, such as the payment's amount.
    fn written_generated_column(&self) -> Option<&'a Column> {
        for row in self.rows.all() {
            for column in &row.table.columns {
                let new = NewColumn::new(row, column);
                if matches!(new.default(), Some(ColumnDefault::Computed))
                    && !matches!(self.value(&new), ColumnValue::Omitted)
                {
                    return Some(column);
                }
            }
        }
        None
    }

    fn unknown_columns(&self) -> Vec<NewColumn<'d, 'a>> {
        let mut unknown = Vec::new();
        for row in self.rows.all() {
            let columns = row.table.columns.iter();
            unknown.extend(columns.map(|column| NewColumn::new(row, column)));
        }
        unknown.retain(|new| matches!(self.value(new), ColumnValue::Unknown));
        unknown
    }

    /// `FROM invoices WHERE id = :id`.
    fn invoice(&self) -> String {
        let inspector = &self.drafter.inspector;
        let has_id = self.drafter.has_id().unwrap_or_default();
        format!(
            "FROM {} WHERE {has_id}",
            inspector.table_name(inspector.table)
        )
    }

    /// Returns an INSERT for each row of a payment. A reversal has the opposite amounts.
    fn inserts(&self, is_reversal: bool) -> Vec<String> {
        let insert = |row: &PaymentRow<'a>| {
            let mut names = Vec::new();
            let mut values = Vec::new();
            for column in &row.table.columns {
                let sql = match self.value(&NewColumn::new(row, column)) {
                    ColumnValue::Omitted => continue,
                    ColumnValue::Sql(sql) => sql,
                    ColumnValue::Unknown => GAP.to_owned(),
                };
                names.push(self.name(column));
                values.push(if is_reversal { reversed(&sql) } else { sql });
            }
            format!(
                "INSERT INTO {} ({})\nSELECT {}\n{}",
                self.table_name(row),
                names.join(", "),
                values.join(", "),
                self.invoice()
            )
        };
        self.rows.all().into_iter().map(insert).collect()
    }

    /// `FROM payments WHERE` the entry belongs to the invoice.
    fn entries(&self) -> String {
        let entry = &self.rows.entry;
        let refers = format!(
            "{} = (SELECT {} {})",
            self.name(self.sum.reference.column),
            self.name(self.sum.reference.key),
            self.invoice()
        );
        let condition = self.drafter.inspector.in_scope(entry.table, &refers);
        format!("FROM {}\nWHERE {condition}", self.table_name(entry))
    }

    /// Returns the SQL for the reference of an entry, which may be in its header.
    fn entry_reference(&self) -> Option<String> {
        let reference = self.reference?;
        let name = self.name(reference);
        let header = &self.rows.header;
        Some(match header {
            Some(header) => format!(
                "(SELECT header.{name} FROM {} AS header WHERE header.{} = {}.{})",
                self.table_name(&header.row),
                self.name(header.key),
                self.drafter.inspector.name(&self.rows.entry.table.name),
                self.name(header.link)
            ),
            None => name,
        })
    }

    /// Returns the query `payments`. `further` follows its column `reference`.
    fn payments(&self, further: &str) -> Option<String> {
        Some(format!(
            "SELECT coalesce({}, 'unnamed') AS reference{further} {}{}",
            self.entry_reference()?,
            self.entries(),
            and(self.sum.condition.as_deref())
        ))
    }

    fn payments_with_amounts(&self) -> Option<String> {
        let drafter = self.drafter;
        let amount = self.sum.amount;
        let is_converted = drafter
            .chosen_payment_value(&self.rows.entry, amount)
            .is_some();
        if !self.sum.is_deducted && (is_converted || self.row_in_other_unit().is_some()) {
            return None;
        }
        let sign = if self.rows.entry.is_negative { "-" } else { "" };
        let number = format!("{sign}coalesce({}, 0)", drafter.inspector.number(amount));
        self.payments(&format!(", {} AS amount", drafter.rounded(amount, &number)))
    }

    fn has_line(&self) -> Option<String> {
        let is_named = format!("{} = :reference", self.entry_reference()?);
        let inspector = &self.drafter.inspector;
        let lines = self.sum.reference.subquery(inspector, "1", Some(&is_named));
        Some(format!("EXISTS {lines}"))
    }

    /// Returns the statements that delete the payment's entries, and then its header unless that
    /// has entries for other invoices. `None`: the payment has no reference to find it by.
    fn deletes(&self) -> Option<Vec<String>> {
        let reference = self.reference?;
        let entries = self.entries();
        let mut deletes = vec![format!(
            "DELETE {entries} AND {} = :reference",
            self.entry_reference()?
        )];
        if let Some(header) = &self.rows.header {
            deletes.push(format!(
                "DELETE FROM {}\nWHERE {} = :reference{}\n  AND NOT EXISTS (SELECT 1 FROM {} AS entry WHERE entry.{} = {}.{})",
                self.table_name(&header.row),
                self.name(reference),
                and(self.has_payer(header).as_deref()),
                self.table_name(&self.rows.entry),
                self.name(header.link),
                self.drafter.inspector.name(&header.row.table.name),
                self.name(header.key)
            ));
        }
        Some(deletes)
    }

    fn sequences(&self) -> Vec<String> {
        let mut sequences = Vec::new();
        for default in self.rows.all().iter().flat_map(|row| row.defaults.values()) {
            if let ColumnDefault::Serial(Some(name)) = default
                && !sequences.contains(name)
            {
                sequences.push(name.clone());
            }
        }
        sequences
    }
}

/// Turns a payment's value into that of its reversal. `on_returned` has no `:paid_at`.
fn reversed(sql: &str) -> String {
    let sql = sql
        .replace("coalesce(:paid_at, current_timestamp)", ":paid_at")
        .replace(":paid_at", "current_timestamp");
    match &*sql {
        ":amount" => signed(true),
        "-:amount" => signed(false),
        _ => sql.replace(":amount", "(-:amount)"),
    }
}
