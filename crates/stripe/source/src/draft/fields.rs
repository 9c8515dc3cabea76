//! Finds the table, and its columns by their usual names. To *ask* is to add a question for the
//! operator to the draft.

use billing_types::money::grouped;

use super::hints::{Hint, PayerName, names_invoices};
use super::inspector::{ROWS_MAX, cell, has_fraction, is_whole};
use super::profile::value_offer;
use super::question::{Answer, Offer, Question, SHOWN_VALUES_MAX};
use super::selection::column_in;
use super::{Drafter, FileVersion};
use crate::database::{Database, Dialect};
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};
use crate::signs::{folded, is_among};

/// For each field of `--columns`, the usual names of its column. Names after a `|` count only if
/// the table has none of those before it.
const COLUMN_NAMES: [(&str, &str); 16] = [
    (
        "id",
        "id | invoice_id | invoice_number invoice_no number | uuid",
    ),
    (
        "customer",
        "customer_id | customer customer_number customer_no client_id | partner_id contact_id | account_id user_id | stripe_customer_id",
    ),
    (
        "amount",
        "amount amount_cents amount_in_cents amount_minor cents total total_cents total_minor total_amount total_amount_cents amount_total grand_total gross_amount amount_gross total_gross gross_total total_incl_tax total_ttc invoice_total | value",
    ),
    ("amount_paid", ""),
    ("amount_open", ""),
    (
        "payment_reference",
        "payment_intent_id stripe_payment_intent_id provider_payment_id | transaction_id transaction_reference response_code external_id | reference payment_reference | number payment_number",
    ),
    (
        "currency",
        "currency currency_code amount_currency total_currency curr_code | currency_id",
    ),
    (
        "status",
        "payment_status paid_status payment_state | paid is_paid | status state invoice_status | status_id invoice_status_id",
    ),
    (
        "due",
        "due due_at due_on due_date date_due payment_due_date invoice_date_due invoice_due_date",
    ),
    (
        "provider_customer",
        "provider_customer provider_customer_id stripe_customer stripe_customer_id",
    ),
    (
        "payment_method",
        "stripe_payment_method stripe_payment_method_id | default_payment_method default_payment_method_id | payment_method_id | payment_method",
    ),
    (
        "reference",
        "billing_reference | provider_reference | payment_intent_id stripe_payment_intent_id | charge_id",
    ),
    ("paid_at", "billing_paid_at | paid_at | paid_on paid_date"),
    ("fence", "billing_fence"),
    ("reason", "billing_reason | failure_reason decline_reason"),
    (
        "next_attempt",
        "billing_next_attempt | next_attempt next_attempt_at",
    ),
];
const TABLE_NAMES: &str = "invoice invoices | bill bills receivables account_move";

/// Fails if `--columns` names a field that does not exist.
pub fn check_names<'a>(mut chosen: impl Iterator<Item = &'a String>) -> Result<(), Error> {
    let fields = COLUMN_NAMES.map(|(field, _)| field);
    match chosen.find(|field| !fields.contains(&field.as_str())) {
        Some(field) => Err(setup_error!(
            "--columns knows no {field:?}, only {}",
            fields.join(", ")
        )),
        None => Ok(()),
    }
}

/// Returns the table of invoices: the `chosen` one, the only one, or the only one with a usual
/// name. Otherwise it returns the question about the table, whose answer all other steps need.
pub async fn find_table<'a>(
    database: &Database,
    tables: &'a [TableSchema],
    chosen: Option<&str>,
) -> Result<Result<&'a TableSchema, Question>, Error> {
    let mut tables: Vec<_> = tables
        .iter()
        .filter(|table| !table.name.starts_with("billingd_") && !table.name.starts_with("sqlite_"))
        .collect();
    if tables.is_empty() {
        return Err(setup_error!("the database has no tables"));
    }
    let has_payer = |table: &TableSchema| {
        let is_payer = |column: &Column| PayerName::of(&column.name).is_some();
        table.columns.iter().any(is_payer) || !usual_columns(table, "customer").is_empty()
    };
    let has = |table, field| !usual_columns(table, field).is_empty();
    let fits = |table: &&'a TableSchema| match chosen {
        Some(name) => table.name == name || table.full_name() == name,
        None => {
            let name = folded(&table.name);
            let mut ends = TABLE_NAMES.split_whitespace();
            tables.len() == 1 || ends.any(|end| name.ends_with(&folded(end)))
        }
    };
    let candidates: Vec<_> = tables.iter().copied().filter(fits).collect();
    // In some applications, `invoice` has only the lines of the invoices.
    if let [table] = candidates[..]
        && (chosen.is_some() || tables.len() == 1 || has_payer(table) || has(table, "status"))
    {
        return Ok(Ok(table));
    }
    tables.sort_by_cached_key(|table| {
        let signs = [
            has_payer(table),
            has(table, "due"),
            has(table, "amount"),
            names_invoices(&table.name),
            Hint::of_table(&table.name).is_none(),
            table.columns.iter().any(Column::is_time),
        ];
        std::cmp::Reverse(signs.iter().filter(|sign| **sign).count())
    });
    let mut offers: Vec<_> = tables
        .iter()
        .map(|table| Offer::name(&table.full_name()))
        .collect();
    for (offer, table) in offers.iter_mut().zip(&tables).take(SHOWN_VALUES_MAX) {
        offer.label += &size(database, table).await.unwrap_or_default();
    }
    let finding = match (chosen, &candidates[..]) {
        (Some(name), []) => format!("there is no table {name:?}"),
        _ => String::new(),
    };
    let answer = Answer::new("this table", "table", "").one_of("NAME", offers);
    Ok(Err(Question::missing_part(
        "Which table has the invoices?",
        finding,
    )
    .answer(answer)))
}

/// Returns ` (120 rows)`, or `None` if the role cannot count the rows of `table`.
async fn size(database: &Database, table: &TableSchema) -> Option<String> {
    let sql = format!(
        "SELECT {} FROM (SELECT 1 AS one FROM {} LIMIT {ROWS_MAX}) AS counted",
        table.dialect.text("count(*)"),
        table.quoted()
    );
    let rows: usize = database
        .values(&sql, &[])
        .await
        .ok()?
        .concat()
        .parse()
        .ok()?;
    let noun = match rows {
        1 => "row",
        ROWS_MAX => "rows or more",
        _ => "rows",
    };
    Some(format!(" ({} {noun})", grouped(rows as u64)))
}

/// The columns of `table` that have the most usual name for `field`.
pub fn usual_columns<'a>(table: &'a TableSchema, field: &str) -> Vec<&'a Column> {
    let fits = |column: &Column| match field {
        // With another type, such a column is a foreign key or a kind of payment.
        "provider_customer" | "payment_method" | "reference" | "reason" => column.is_text(),
        _ => true,
    };
    COLUMN_NAMES
        .iter()
        .filter(|(known, _)| *known == field)
        .flat_map(|(_, names)| names.split('|'))
        .map(|names| {
            table
                .columns
                .iter()
                .filter(|column| fits(column) && is_among(&column.name, names))
                .collect::<Vec<_>>()
        })
        .find(|found| !found.is_empty())
        .unwrap_or_default()
}

impl<'a> Drafter<'a> {
    /// Returns the columns that may hold `field`: the column that the operator has chosen, or else
    /// the columns with a usual name. That leaves out the columns of `--ignore`. Fails if the
    /// chosen column does not exist.
    pub(super) fn candidates(&self, field: &str) -> Result<Vec<&'a Column>, Error> {
        let table = self.inspector.table;
        match self.choices.columns.get(field).map(String::as_str) {
            Some("") => Ok(Vec::new()),
            Some(name) => Ok(vec![table.column(name)?]),
            None => {
                let mut found = usual_columns(table, field);
                found.retain(|column| !self.is_ignored(&column.name));
                Ok(found)
            }
        }
    }

    /// Whether the operator has named `field` in `--columns`.
    pub(super) fn is_chosen(&self, field: &str) -> bool {
        self.choices.columns.contains_key(field)
    }

    /// If `found` has exactly one column, records it as the column for `field` and returns it. With
    /// several, asks which one it is and returns `None`.
    pub(super) fn take(&mut self, field: &'static str, found: &[&'a Column]) -> Option<&'a Column> {
        match found {
            [] => None,
            [column] => {
                self.findings.columns.insert(field, column);
                Some(column)
            }
            _ => {
                self.findings
                    .examined
                    .extend(found.iter().map(|column| &*column.name));
                self.ask_for_column(field, found);
                None
            }
        }
    }

    /// Passes the [`Drafter::candidates`] for `field` to [`Drafter::take`].
    pub(super) fn find(&mut self, field: &'static str) -> Result<Option<&'a Column>, Error> {
        let found = self.candidates(field)?;
        Ok(self.take(field, &found))
    }

    /// Asks which column holds `field`, and offers the `likely` ones first.
    pub(super) fn ask_for_column(&mut self, field: &str, likely: &[&Column]) {
        let inspector = &self.inspector;
        let mut others: Vec<_> = inspector.table.columns.iter().collect();
        others.retain(|other| likely.iter().all(|column| column.name != other.name));
        let topic = format!("Which column has the {field}?");
        let pick = |label, columns| {
            Answer::column(label, field, "").one_of("NAME", inspector.offers(columns))
        };
        let label = if likely.is_empty() {
            "this column"
        } else {
            "another column"
        };
        let is_optional = !["id", "amount"].contains(&field);
        let question = Question::missing_part(topic, "")
            .answer(pick("one of these", likely))
            .answer(pick(label, &others))
            .answer(is_optional.then(|| Answer::column("none", field, "")));
        self.ask(question);
    }

    /// Makes `owed` convert the bytes of the id or the customer to hex digits.
    pub(super) fn convert_bytes(&mut self, field: &'static str) {
        // The worker itself converts MySQL's BINARY(16), and so keeps the use of its index.
        let dialect = self.inspector.table.dialect;
        let is_converted =
            |column: &Column| dialect == Dialect::MySql && column.sql_type == "binary(16)";
        if let Some(column) = self.findings.columns.get(field)
            && column.is_binary()
            && !is_converted(column)
        {
            let sql = cell(dialect, column);
            self.findings.expressions.insert(field, sql);
        }
    }

    /// Finds the id's column. Asks if it is unclear, or if no index makes it unique.
    pub(super) async fn find_id(&mut self) -> Result<(), Error> {
        let table = self.inspector.table;
        let mut unique: Vec<_> = table.columns.iter().collect();
        unique.retain(|column| column.unique);
        let mut found = self.candidates("id")?;
        if !self.is_chosen("id") && !unique.is_empty() && !found.iter().any(|column| column.unique)
        {
            // A primary key is the first column nearly everywhere, and a second key comes later.
            if table.columns[0].unique {
                unique.truncate(1);
            }
            found = unique;
        }
        if found.is_empty() {
            self.findings.lacks_key = true;
            self.ask_for_column("id", &[]);
        }
        let Some(id) = self.take("id", &found) else {
            return Ok(());
        };
        self.convert_bytes("id");
        // The worker takes no id of PostgreSQL's type `numeric`, which may have a fraction.
        if table.dialect == Dialect::Postgres && is_whole(id) && !id.is_integer() {
            let sql = format!("CAST({} AS bigint)", self.inspector.name(&id.name));
            self.findings.expressions.insert("id", sql);
        }
        if !id.unique {
            self.check_unique(id).await?;
        }
        Ok(())
    }

    /// Finds the operator's conditions that make `id` unique, as `type = 10` does in a table that
    /// numbers each kind of document by itself. Every statement gets them. Asks in any case,
    /// because a payment is written to every row with its id.
    async fn check_unique(&mut self, id: &Column) -> Result<(), Error> {
        let table = self.inspector.table;
        let mut conditions = self.findings.own_conditions.clone();
        // A payment may change a status or an amount, so these can be no part of a key.
        let may_change = |column: &Column| {
            let hint = Hint::of(column);
            has_fraction(column)
                || matches!(hint, Some(Hint::Status | Hint::Settled | Hint::PaidAmount))
        };
        conditions.retain(|sql| {
            let mut changing = table.columns.iter().filter(|column| may_change(column));
            self.version == FileVersion::Queries
                && !changing.any(|column| self.inspector.reads_column(sql, &column.name))
        });
        let mut kinds: Vec<_> = table.columns.iter().collect();
        kinds.retain(|column| matches!(Hint::of(column), Some(Hint::Kind | Hint::Seller)));
        let is_on_kind = |sql: &String| {
            kinds
                .iter()
                .any(|kind| self.inspector.reads_column(sql, &kind.name))
        };
        let (on_kinds, others): (Vec<_>, Vec<_>) = conditions.into_iter().partition(is_on_kind);
        self.inspector.id_scope = on_kinds;
        let mut repeats = self.count_repeats(id).await?;
        for condition in others {
            self.inspector.id_scope.push(condition);
            let left = self.count_repeats(id).await?;
            if left == repeats {
                self.inspector.id_scope.pop();
            }
            repeats = left;
        }
        let name = &id.name;
        let can_confirm = repeats == 0 && self.version == FileVersion::Queries;
        if can_confirm && self.is_confirmed(name) {
            return Ok(());
        }
        self.findings.lacks_key = repeats > 0;
        let finding = match repeats {
            0 => format!("no value of {name:?} repeats today, but no index forbids it"),
            _ => format!("{repeats} rows repeat a value of {name:?}"),
        };
        let topic = "A payment is written to every row with its id. Is it unique?";
        let confirm = Answer::new("yes, the application ensures it", "confirm", name);
        let mut question =
            Question::missing_part(topic, finding).answer(can_confirm.then_some(confirm));
        for kind in kinds
            .iter()
            .filter(|kind| !self.is_in_condition(&kind.name))
        {
            let values = self.inspector.values(kind).await?;
            let offers = values.0.iter().map(|value| value_offer(value.as_deref()));
            let label = format!("only among the rows of one {:?}", kind.name);
            let answer = Answer::new(label, "only", format!("{}=", kind.name));
            question = question.answer(answer.one_of("VALUE", offers.collect()));
        }
        let index = table.dialect.quoted(&format!("{}_{name}_key", table.name));
        let create = format!(
            "I will run CREATE UNIQUE INDEX {index} ON {} ({})",
            table.quoted(),
            table.dialect.quoted(name)
        );
        let mut others: Vec<_> = table.columns.iter().collect();
        others.retain(|column| column.name != *name);
        let other = Answer::column("no, the id is another column", "id", "");
        let other = other.one_of("NAME", self.inspector.offers(&others));
        self.ask(question.answer(other).answer(Answer::edit(create)));
        Ok(())
    }

    /// Counts the rows in the scope of `id` whose value an earlier row has.
    async fn count_repeats(&self, id: &Column) -> Result<u64, Error> {
        let table = self.inspector.table;
        let name = table.dialect.quoted(&id.name);
        let repeats = format!("count({name}) - count(DISTINCT {name})");
        let sql = format!(
            "SELECT {} FROM {} WHERE {}",
            table.dialect.text(&repeats),
            table.quoted(),
            self.inspector.in_scope(table, "1 = 1")
        );
        let values = self.inspector.database.values(&sql, &[]).await?;
        Ok(values.concat().parse().unwrap_or(0))
    }

    /// SQL: the days to pay, which `text` names in the invoice, in a linked row, or in a row to
    /// which the customer points.
    async fn days(&mut self, text: &str) -> Result<String, Error> {
        let table = self.inspector.table;
        let mut links = self.links().into_iter();
        let linked = links.find_map(|link| Some((link, column_in(link.table, text)?)));
        let Some((link, name)) = linked else {
            if let Some(sql) = self.read_behind_customer(text).await? {
                return Ok(sql);
            }
            return Ok(self.inspector.name(&table.column(text)?.name));
        };
        self.findings.examined.insert(&link.from.name);
        self.read_linked(link, link.table.column(name)?).await
    }

    /// Applies `--columns due=DATE+DAYS`.
    async fn add_days(&mut self, start: &'a Column, days: &'a str) -> Result<(), Error> {
        let table = self.inspector.table;
        if self.version == FileVersion::Columns {
            return Err(setup_error!(
                "due=DATE+DAYS needs a version 2 file: pass --file-version 2"
            ));
        }
        self.findings.examined.extend([&start.name, days]);
        let days = match days.parse::<u16>() {
            Ok(days) => days.to_string(),
            Err(_) => {
                let sql = self.days(days).await?;
                self.findings.lacks_days = Some(format!("{sql} IS NULL"));
                self.findings.notes.push(format!(
                    "a row for which {days:?} is NULL gets no amount, and is reported as a bad row"
                ));
                sql
            }
        };
        let name = self.inspector.name(&start.name);
        let time = if start.is_integer() {
            table.dialect.time(&name)
        } else {
            name.clone()
        };
        let due = match table.dialect {
            Dialect::Postgres => format!("{time} + {days} * interval '1 day'"),
            Dialect::MySql => format!("{time} + INTERVAL {days} DAY"),
            // NULL would be due at once. The worker reports an unreadable text instead.
            Dialect::Sqlite => {
                format!("coalesce(datetime({time}, {days} || ' days'), 'unreadable')")
            }
        };
        // An invoice with 30 days to pay is not due before it has been issued.
        self.findings.is_unpaid.push(format!("{name} IS NOT NULL"));
        self.findings.expressions.insert("due", due);
        Ok(())
    }

    /// Finds the due date. Adds a note about its time zone, or that there is none.
    pub(super) async fn find_due(&mut self) -> Result<(), Error> {
        self.find_due_column().await?;
        self.findings.notes.push(match self.expression("due") {
            Some(_) => format!("a time without a zone is read in {}: pass --time-zone if the application writes another", self.inspector.database.time_zone().await?),
            None => "the file names no due date: every open row is due at once".to_owned(),
        });
        Ok(())
    }

    async fn find_due_column(&mut self) -> Result<(), Error> {
        let table = self.inspector.table;
        let chosen = self
            .choices
            .columns
            .get("due")
            .filter(|text| table.column(text).is_err());
        if let Some((start, days)) = chosen.and_then(|text| text.split_once('+')) {
            return self
                .add_days(table.column(start.trim())?, days.trim())
                .await;
        }
        if let Some(due) = self.find("due")?
            && self.version == FileVersion::Queries
            && self.inspector.table.dialect != Dialect::Sqlite
            && !due.is_time()
        {
            self.findings.columns.remove("due");
            self.findings.examined.insert(&due.name);
            let name = &due.name;
            let finding = format!("{name:?} is no date, but {}", due.sql_type);
            let seconds = Answer::column("it has unix seconds", "due", &format!("{name}+0"));
            self.ask(
                Question::missing_part("When is a row due?", finding)
                    .answer(due.is_integer().then_some(seconds))
                    .answer(Answer::column("on another date", "due", "").typed("DATE[+DAYS]"))
                    .answer(Answer::column("at once", "due", ""))
                    .answer(Answer::edit("I will convert it in owed, and call it due")),
            );
        }
        Ok(())
    }
}
