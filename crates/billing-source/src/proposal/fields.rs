//! Finds the table, and its columns by their usual names.

use super::survey::SAMPLE_MAX;
use super::{FileVersion, Proposer};
use crate::database::Dialect;
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};
use crate::signs::{folded, is_among};

/// For each field of `--columns`, the usual names of its column. Names after a `|` count only if
/// the table has none of those before it.
const COLUMN_NAMES: [(&str, &str); 14] = [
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
    (
        "currency",
        "currency currency_code amount_currency total_currency | currency_id",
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

/// The only question that cannot wait for the others, because they all depend on the table.
pub fn find_table<'a>(
    tables: &'a [TableSchema],
    chosen: Option<&str>,
) -> Result<&'a TableSchema, Error> {
    let tables: Vec<_> = (tables.iter())
        .filter(|table| !table.name.starts_with("billingd_"))
        .collect();
    let fits = |table: &&TableSchema| match chosen {
        Some(name) => table.name == name || table.full_name() == name,
        None => {
            let name = folded(&table.name);
            let mut ends = TABLE_NAMES.split_whitespace();
            tables.len() == 1 || ends.any(|end| name.ends_with(&folded(end)))
        }
    };
    let candidates: Vec<_> = tables.iter().copied().filter(fits).collect();
    let listed = match candidates[..] {
        [table] => return Ok(table),
        [] if tables.is_empty() => return Err(setup_error!("the database has no tables")),
        [] => tables,
        _ => candidates,
    };
    let names: Vec<_> = listed
        .iter()
        .take(SAMPLE_MAX)
        .map(|it| it.full_name())
        .collect();
    Err(setup_error!(
        "which table has the invoices? Pass --table with one of {names:?}"
    ))
}

/// The columns of `table` that have the most usual name for `field`.
pub fn usual_columns<'a>(table: &'a TableSchema, field: &str) -> Vec<&'a Column> {
    let fits = |column: &Column| match field {
        // With another type, such a column is a foreign key or a kind of payment.
        "provider_customer" | "payment_method" | "reference" | "reason" => column.is_text(),
        _ => true,
    };
    let usual = COLUMN_NAMES.iter().filter(|(known, _)| *known == field);
    let mut tiers = usual.flat_map(|(_, names)| names.split('|')).map(|names| {
        let columns = table.columns.iter();
        let found = columns.filter(|column| fits(column) && is_among(&column.name, names));
        found.collect::<Vec<_>>()
    });
    tiers.find(|found| !found.is_empty()).unwrap_or_default()
}

impl<'a> Proposer<'a> {
    /// The column that the operator has chosen, or else those with a usual name.
    pub(super) fn candidates(&self, field: &str) -> Result<Vec<&'a Column>, Error> {
        let table = self.survey.table;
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

    pub(super) fn is_chosen(&self, field: &str) -> bool {
        self.choices.columns.contains_key(field)
    }

    /// Takes the only one of `found` for `field`. Asks if there are several.
    pub(super) fn take(&mut self, field: &'static str, found: &[&'a Column]) -> Option<&'a Column> {
        match found {
            [] => None,
            [column] => {
                self.plan.columns.insert(field, column);
                Some(column)
            }
            _ => {
                self.plan.examined.extend(found.iter().map(|it| &*it.name));
                self.ask_for_column(field, found);
                None
            }
        }
    }

    pub(super) fn find(&mut self, field: &'static str) -> Result<Option<&'a Column>, Error> {
        let found = self.candidates(field)?;
        Ok(self.take(field, &found))
    }

    pub(super) fn ask_for_column(&mut self, field: &str, columns: &[&Column]) {
        let names: Vec<_> = columns.iter().map(|column| &column.name).collect();
        self.ask(format!(
            "which column has the {field}? Pass --columns {field}=NAME with one of {names:?}"
        ));
    }

    pub(super) async fn find_fields(&mut self) -> Result<(), Error> {
        self.find_id()?;
        if self.candidates("customer")?.is_empty() {
            let mut columns = self.unexamined();
            columns.retain(|column| !column.is_time() && !column.is_boolean());
            self.ask_for_column("customer", &columns);
        }
        self.find("customer")?;
        self.find_due()
    }

    fn find_id(&mut self) -> Result<(), Error> {
        let table = self.survey.table;
        let unique: Vec<_> = table.columns.iter().filter(|it| it.unique).collect();
        let mut found = self.candidates("id")?;
        if !self.is_chosen("id") && !unique.is_empty() && !found.iter().any(|it| it.unique) {
            found = unique;
        }
        if found.is_empty() {
            self.ask_for_column("id", &table.columns.iter().collect::<Vec<_>>());
        }
        let Some(id) = self.take("id", &found) else {
            return Ok(());
        };
        let name = &id.name;
        if !id.unique {
            let index = table.dialect.quoted(&format!("{}_{name}_key", table.name));
            self.ask(format!(
                "is {name:?} unique? A payment is written to every row with its id. Pass --columns id=NAME, or run: CREATE UNIQUE INDEX {index} ON {} ({});",
                table.quoted(),
                table.dialect.quoted(name)
            ));
        } else if ["binary", "blob", "bytea"]
            .iter()
            .any(|it| id.sql_type.contains(it))
        {
            self.ask(format!(
                "{name:?} is binary, but an invoice id is text. Pass --columns id=NAME, or convert it in each statement"
            ));
        }
        Ok(())
    }

    fn find_due(&mut self) -> Result<(), Error> {
        if self.candidates("due")?.is_empty() {
            let mut similar = self.unexamined();
            similar.retain(|column| column.is_time() && folded(&column.name).contains("due"));
            match similar.is_empty() || self.is_chosen("due") {
                true => self.plan.notes.push(
                    "the file names no column for the due date: every open row is due at once"
                        .to_owned(),
                ),
                false => self.ask_for_column("due", &similar),
            }
        }
        if let Some(due) = self.find("due")?
            && self.version == FileVersion::Queries
            && self.survey.table.dialect != Dialect::Sqlite
            && !due.is_time()
        {
            self.plan.columns.remove("due");
            self.ask(format!(
                "{:?} is no date, but {}. Convert it in owed and call it due, or pass --columns due= to charge every open row at once",
                due.name, due.sql_type
            ));
        }
        Ok(())
    }
}
