//! Decides what a new payment gets in a column, by the example of the application's own payments.
//! Invents no value: a column that the examples do not explain becomes a question.

use std::collections::BTreeSet;

use super::Drafter;
use super::inspector::position;
use super::payment_catalogue::ColumnDefault;
use super::payment_examples::{Example, PaymentRow, RowKind, amount, is_equal};
use super::profile::{CODE_MAX, day, is_set, number};
use super::references::{TableSum, points_at};
use crate::database::Dialect;
use crate::schema::Column;
use crate::signs::{ColumnSign, folded, is_among, words};

/// Fewer examples agree by chance.
const EXAMPLES_TO_TRUST: usize = 3;
/// Words in the name of a column that says how the money came. A card payment may differ there from
/// every payment so far.
const CHANNEL_WORDS: &str = "method mode gateway provider processor channel source account bank";
/// Words in the name of the time at which a row was written, and at which a payment was made.
const WRITTEN_WORDS: &str = "created creation inserted updated modified";
const PAID_WORDS: &str = "paid payment received";
const SQLITE_UUID: &str = "lower(printf('%s-%s-4%.3s-a%.3s-%s', hex(randomblob(4)), \
    hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(6))))";

/// What the INSERT does with a column.
pub enum ColumnValue {
    /// The column keeps its default, or NULL.
    Omitted,
    /// An expression in a SELECT from the invoice.
    Sql(String),
    /// The operator must say it.
    Unknown,
}

/// One column of a new row, with the values that the application has written.
pub struct NewColumn<'r, 'a> {
    pub row: &'r PaymentRow<'a>,
    pub column: &'a Column,
    pub values: Vec<Option<&'r str>>,
}

impl<'r, 'a> NewColumn<'r, 'a> {
    pub fn new(row: &'r PaymentRow<'a>, column: &'a Column) -> NewColumn<'r, 'a> {
        NewColumn {
            row,
            column,
            values: row.values(column),
        }
    }

    pub fn default(&self) -> Option<&'r ColumnDefault> {
        self.row.defaults.get(&self.column.name)
    }

    /// Whether there is an example, and all of them have a value that passes `test`.
    fn always(&self, test: impl Fn(&str) -> bool) -> bool {
        !self.values.is_empty() && self.values.iter().all(|value| value.is_some_and(&test))
    }

    /// Whether nine in ten examples have a value. Of fewer than ten, all must have one.
    fn is_filled(&self) -> bool {
        let filled = self.texts().count();
        filled > 0 && 10 * filled >= 9 * self.values.len()
    }

    /// The values that are neither NULL nor empty.
    pub fn texts(&self) -> impl Iterator<Item = &'r str> {
        let texts = self.values.iter().flatten().copied();
        texts.filter(|text| !text.is_empty())
    }

    /// The value that all examples share.
    fn constant(&self) -> Option<&'r str> {
        let first = (*self.values.first()?)?;
        self.always(|text| text == first).then_some(first)
    }

    /// Whether most values occur only once, as the numbers of documents do.
    pub fn is_serial(&self) -> bool {
        let distinct = self.texts().collect::<BTreeSet<_>>().len();
        self.column.unique || distinct >= EXAMPLES_TO_TRUST && 2 * distinct > self.values.len()
    }

    fn has_word(&self, among: &str) -> bool {
        let words = words(&self.column.name);
        words.iter().any(|word| is_among(word, among))
    }

    /// Whether the column's constant default is a value that the application writes too.
    fn has_usual_default(&self) -> bool {
        let Some(ColumnDefault::Constant(default)) = self.default() else {
            return false;
        };
        let is_default = |text: &str| {
            text == default
                || !is_set(text) && !is_set(default)
                || number(text).is_some() && number(text) == number(default)
        };
        self.values.is_empty() || self.values.iter().flatten().any(|text| is_default(text))
    }

    /// Returns the SQL for a new uuid in the form of the examples, if the column can hold one.
    pub fn uuid(&self) -> Option<&'static str> {
        let column = self.column;
        let is_short = self.always(|text| text.len() == 32) || !can_hold(column, 36);
        let is_text = column.is_text() && can_hold(column, 32);
        Some(match self.row.table.dialect {
            Dialect::Postgres if column.is_binary() => "uuid_send(gen_random_uuid())",
            Dialect::MySql if column.is_binary() => "unhex(replace(uuid(), '-', ''))",
            Dialect::Sqlite if column.is_binary() => "randomblob(16)",
            _ if !is_text && column.sql_type != "uuid" => return None,
            Dialect::Postgres if is_short => "replace(gen_random_uuid()::text, '-', '')",
            Dialect::Postgres => "gen_random_uuid()",
            Dialect::MySql if is_short => "replace(uuid(), '-', '')",
            Dialect::MySql => "uuid()",
            Dialect::Sqlite if is_short => "lower(hex(randomblob(16)))",
            Dialect::Sqlite => SQLITE_UUID,
        })
    }

    /// Returns a new uuid for a key whose values mean nothing.
    fn random_key(&self) -> Option<String> {
        let is_uuid = |text: &str| {
            let digits = text.replace('-', "");
            digits.len() == 32 && digits.chars().all(|c| c.is_ascii_hexdigit())
        };
        let is_own_key = is_among(&self.column.name, "id uuid guid");
        let is_random = !self.column.is_text() || self.always(is_uuid);
        let is_key = is_own_key || self.column.unique && is_random;
        self.uuid().filter(|_| is_key).map(str::to_owned)
    }

    /// Returns the time of the payment, or of the write, in the form of the examples.
    fn time(&self) -> Option<String> {
        let dialect = self.row.table.dialect;
        let has_days = self.texts().count() > 0 && self.texts().all(|text| day(text).is_some());
        if !self.column.is_time() && !has_days {
            return None;
        }
        if has_days && self.texts().all(|text| number(text).is_some()) {
            let seconds = match dialect {
                Dialect::Postgres => "CAST(extract(epoch FROM now()) AS bigint)",
                Dialect::MySql => "unix_timestamp()",
                Dialect::Sqlite => "unixepoch()",
            };
            let is_ms = self.texts().all(|text| text.len() > 10);
            return Some(format!("{seconds}{}", if is_ms { " * 1000" } else { "" }));
        }
        let time = if self.has_word(WRITTEN_WORDS) {
            "current_timestamp"
        } else if self.column.required {
            // The ledger does not know the time of every payment.
            "coalesce(:paid_at, current_timestamp)"
        } else {
            ":paid_at"
        };
        // The servers convert a time for a column of days. SQLite would store all of it.
        let is_day = self.column.sql_type == "date" && dialect == Dialect::Sqlite
            || !self.column.is_time() && self.texts().all(|text| text.len() == 10);
        Some(if is_day {
            format!("date({time})")
        } else {
            time.to_owned()
        })
    }

    /// Returns the payment's amount for a further column that always has it, such as `applied`.
    fn repeated_amount(&self) -> Option<String> {
        let PaymentRow { table, .. } = self.row;
        let own = |example: &Example| amount(table, self.column, &example.cells);
        let paid = |example: &Example| amount(table, self.row.amount, &example.cells);
        let examples = &self.row.examples;
        // An amount in the company's currency is the same only until the first foreign invoice.
        if examples.is_empty() || self.has_word("base local home") {
            return None;
        }
        [false, true].into_iter().find_map(|is_opposite| {
            let sign = if is_opposite { -1.0 } else { 1.0 };
            let repeats = |example: &Example| is_equal(own(example), sign * paid(example));
            let is_negative = self.row.is_negative != is_opposite;
            examples.iter().all(repeats).then(|| signed(is_negative))
        })
    }
}

impl<'a> Drafter<'a> {
    /// Decides the value of a column that is neither the amount, the reference, nor the link to the
    /// invoice or the header.
    pub(super) fn payment_value(&self, sum: &TableSum<'a>, new: &NewColumn<'_, 'a>) -> ColumnValue {
        let column = new.column;
        if let Some(ColumnDefault::Serial(_) | ColumnDefault::Computed | ColumnDefault::Function) =
            new.default()
        {
            return ColumnValue::Omitted;
        }
        if let Some(sql) = self.invoice_value(new) {
            return ColumnValue::Sql(sql);
        }
        let is_key = self.inspector.is_key(new.row.table, column);
        // `owed` must count the new row, and the application must take it for a settled payment.
        let is_state = new.row.kind != RowKind::Header && sum.selects_by(column)
            || ColumnSign::of(column) == Some(ColumnSign::Status)
            || new.always(|text| points_at(text, &self.inspector.table.name));
        let is_unset = new.values.iter().all(Option::is_none) && !new.values.is_empty();
        let is_constant = new.constant().is_some();
        if is_unset && !column.required
            || new.has_usual_default() && (!is_state || is_constant)
            || new.values.is_empty() && ColumnSign::of(column) == Some(ColumnSign::Removed)
        {
            return ColumnValue::Omitted;
        }
        if is_state && new.values.is_empty() {
            return ColumnValue::Unknown;
        }
        let is_needed = column.required || is_state || new.is_filled();
        let is_usual_time = new.values.is_empty()
            && (new.has_word(WRITTEN_WORDS) || new.has_word(PAID_WORDS) || column.name == "date");
        if let Some(time) = new.time().filter(|_| is_needed || is_usual_time) {
            return ColumnValue::Sql(time);
        }
        if !is_needed {
            return ColumnValue::Omitted;
        }
        let is_amount = self.inspector.may_be_amount(new.row.table, column);
        let found = new
            .random_key()
            .or_else(|| new.repeated_amount().filter(|_| is_amount))
            .or_else(|| self.usual_constant(new, is_state, is_key));
        // A remark in the only payment so far does not show that the application relies on one.
        let is_remark = !column.required
            && !is_state
            && !is_key
            && new.values.len() < EXAMPLES_TO_TRUST
            && (is_amount || new.texts().any(|text| text.contains(' ')));
        match found {
            Some(sql) => ColumnValue::Sql(sql),
            None if is_remark => ColumnValue::Omitted,
            None => ColumnValue::Unknown,
        }
    }

    /// Returns the invoice's column or currency that the payment repeats.
    fn invoice_value(&self, new: &NewColumn<'_, 'a>) -> Option<String> {
        let invoices = self.inspector.table;
        let column = new.column;
        let name = folded(&column.name);
        let at = position(new.row.table, column);
        let is_copy_of = |own: &Column| {
            let own_at = position(invoices, own);
            let mut filled = new
                .row
                .examples
                .iter()
                .filter(|row| row.cells[at].is_some());
            filled.all(|example| example.cells[at] == example.invoice[own_at])
        };
        let is_party = |own: &Column| {
            self.is_used_as("customer", own)
                || self.is_used_as("currency", own)
                || ColumnSign::of(own) == Some(ColumnSign::Tenant)
        };
        let is_namesake =
            |own: &Column| [name.clone(), format!("{name}id")].contains(&folded(&own.name));
        let distinct = new.texts().collect::<BTreeSet<_>>().len();
        let is_source = |own: &&Column| {
            if is_party(own) && is_namesake(own) {
                return true;
            }
            // A payment has its own id, status, time and amount, even if the invoice's are equal.
            let is_own = new.time().is_some()
                || ColumnSign::of(column) == Some(ColumnSign::Status)
                || self.is_changed(own)
                || column.is_number() && !column.is_integer() && !name.contains("rate")
                || new.repeated_amount().is_some();
            let is_evident =
                is_namesake(own) || distinct >= EXAMPLES_TO_TRUST || distinct > 1 && is_party(own);
            !is_own && is_evident && new.is_filled() && is_copy_of(own)
        };
        let sources = invoices.columns.iter().filter(is_source);
        let source = sources.min_by_key(|own| (!is_namesake(own), !is_party(own)));
        if let Some(own) = source.filter(|_| !column.unique) {
            return Some(self.inspector.name(&own.name));
        }
        let has_codes = new.texts().all(|text| text.len() == 3);
        if !(name.contains("currency") && column.is_text() && has_codes) {
            return None;
        }
        let is_lower = new.always(|text| text == text.to_lowercase());
        Some(
            if is_lower {
                "lower(:currency)"
            } else {
                ":currency"
            }
            .to_owned(),
        )
    }

    /// Returns the value that all examples share, if a payment by card gets it too. For example, a
    /// fee of 3 or the bank account 1200 in every payment so far says nothing about the next one.
    fn usual_constant(
        &self,
        new: &NewColumn<'_, 'a>,
        is_state: bool,
        is_key: bool,
    ) -> Option<String> {
        let column = new.column;
        let value = new.constant().filter(|_| !column.unique)?;
        let is_code = match number(value) {
            Some(code) => code == 1.0 || column.is_integer() && code.abs() <= CODE_MAX,
            None => value
                .chars()
                .all(|c| c.is_alphabetic() || "_-\\:".contains(c)),
        };
        let is_trusted = new.values.len() >= EXAMPLES_TO_TRUST
            || column.is_boolean()
            || ColumnSign::of(column) == Some(ColumnSign::DocumentType);
        let is_amount = self.inspector.may_be_amount(new.row.table, column);
        let is_usual = is_state
            || !is_set(value)
            // The counter entry lowers the receivables, however the money came.
            || new.row.kind == RowKind::CounterEntry && is_trusted && !is_amount
            || is_code && is_trusted && !is_key && !new.has_word(CHANNEL_WORDS);
        is_usual.then(|| self.inspector.literal(column, value))
    }
}

/// Returns `:amount` or `-:amount`.
pub fn signed(is_negative: bool) -> String {
    let sign = if is_negative { "-" } else { "" };
    format!("{sign}:amount")
}

/// Whether the column's type allows a text of `chars` characters.
pub fn can_hold(column: &Column, chars: u32) -> bool {
    let length = column.sql_type.split(['(', ')']).nth(1);
    length
        .and_then(|digits| digits.parse().ok())
        .is_none_or(|length: u32| length >= chars)
}
