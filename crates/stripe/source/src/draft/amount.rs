//! Finds what a row still owes, its unit, and how a payment changes the amounts of the row.

use billing_types::Currency;

use super::fields::usual_columns;
use super::hints::{Hint, is_gross, is_quantity};
use super::inspector::SAMPLE_MAX;
use super::quantities::{factors, quantity_for};
use super::question::{Answer, Offer, Question};
use super::unread_tables::is_payments_table;
use super::{Drafter, FileVersion};
use crate::config::Unit;
use crate::database::Dialect;
use crate::error::{Error, setup_error};
use crate::schema::{Column, DECIMAL_STRING, TableSchema};
use crate::signs::{ColumnSign, folded};

/// Removes the noise of floating point, and keeps the decimals of every currency.
const ROUNDED_PLACES: u32 = 4;
const NO_PROOF: &str = "no paid row shows that it falls";

/// The terms from which the draft computes what a row owes.
pub struct AmountParts<'a> {
    /// The column whose type decides about rounding.
    pub amount: &'a Column,
    /// SQL: the first term, which is a total or a balance.
    pub first: String,
    pub is_balance: bool,
    /// SQL: the terms of `--add`, each with its sign.
    pub additions: Vec<String>,
    /// The same for `--deduct`.
    pub deductions: Vec<String>,
}

impl<'a> Drafter<'a> {
    /// Finds the SQL for what a row still owes, the amount's unit, and how a payment changes the
    /// row's amounts. Applies `--add`, `--deduct` and `--payments`. Adds a question for the
    /// operator where the data leaves a doubt. For a version 1 file it finds only the column and
    /// the unit.
    pub(super) async fn find_amount(&mut self) -> Result<(), Error> {
        let chosen_balance = self.candidates("amount_open")?;
        let sum =
            self.choices.columns.get("amount").filter(|text| {
                text.contains(['.', '*']) && self.inspector.table.column(text).is_err()
            });
        if let Some(text) = sum.filter(|_| chosen_balance.is_empty()) {
            return self.take_computed(text).await;
        }
        let signed = |sign| -> Vec<_> {
            self.unexamined()
                .into_iter()
                .filter(|column| ColumnSign::of(column) == Some(sign))
                .collect()
        };
        let balances = signed(ColumnSign::OpenAmount);
        let mut paid = signed(ColumnSign::PaidAmount);
        if self.is_chosen("amount_paid") {
            paid = self.candidates("amount_paid")?;
        }
        let totals = match sum {
            Some(_) => Vec::new(),
            None => self.candidates("amount")?,
        };
        let prefers_balance = self.version == FileVersion::Queries || totals.is_empty();
        let found = if !chosen_balance.is_empty() {
            chosen_balance
        } else if prefers_balance
            && !balances.is_empty()
            && !self.is_chosen("amount")
            && !self.is_chosen("amount_open")
        {
            balances
        } else {
            totals
        };
        let Some(first) = found.first() else {
            self.ask_for_amount();
            return Ok(());
        };
        self.find_unit(self.inspector.table, first).await?;
        let amount = self.take("amount", &found);
        self.findings.total = amount;
        if self.version == FileVersion::Columns {
            return Ok(());
        }
        if let Some(amount) = amount
            && paid.is_empty()
        {
            paid.extend(self.deducted_paid_amount(amount).await?);
        }
        let paid = self.take("amount_paid", &paid);
        let Some(amount) = amount else {
            return Ok(());
        };
        if let Some(paid) = paid {
            self.book_into(amount, paid);
        }
        let number = self.inspector.number(amount);
        self.check_precision(amount).await?;
        if ColumnSign::of(amount).is_none() {
            self.ask_about_quantity(self.inspector.table, amount, &amount.name)
                .await?;
        }
        let is_balance = self.is_balance(amount, paid).await?;
        if is_balance || ColumnSign::of(amount) == Some(ColumnSign::OpenAmount) {
            self.findings
                .examined
                .extend(self.totals().first().map(|total| &*total.name));
        }
        self.begin_parts(amount, &number, is_balance);
        let rest = if is_balance {
            self.findings.total = self.totals().first().copied();
            let booked = self.rounded(amount, &format!("{number} - :amount"));
            let returned = self.rounded(amount, &format!("{number} + :amount"));
            if paid.is_none()
                && let [total] = &self.totals()[..]
            {
                self.findings.stays_partly_paid =
                    Some(format!("{returned} < {}", self.inspector.number(total)));
            }
            self.change(amount, &booked, &returned);
            number
        } else if let Some(paid) = paid {
            format!("{number} - coalesce({}, 0)", self.inspector.number(paid))
        } else {
            number
        };
        self.findings.amount_is_open = is_balance || paid.is_some();
        self.deduct_from(amount, rest).await
    }

    /// Notes the first term of the amount, for the query `total`.
    fn begin_parts(&mut self, amount: &'a Column, first: &str, is_balance: bool) {
        self.findings.amount_parts = Some(AmountParts {
            amount,
            first: first.to_owned(),
            is_balance,
            additions: Vec::new(),
            deductions: Vec::new(),
        });
    }

    /// Applies `--add` and `--deduct` to the SQL `rest`, and makes the result the amount of `owed`.
    async fn deduct_from(&mut self, amount: &Column, rest: String) -> Result<(), Error> {
        let additions = self.additions().await?;
        let terms = self.deductions().await?;
        if let Some(parts) = &mut self.findings.amount_parts {
            parts.additions = additions.iter().map(|(term, _)| term.clone()).collect();
            parts.deductions = terms.iter().map(|(term, _)| term.clone()).collect();
        }
        if additions.is_empty() && terms.is_empty() && !self.findings.amount_is_open {
            // SQLite would round the text "12,50" to 12.
            let rounded = self.rounded(amount, &rest);
            let is_float = ["real", "double", "float"]
                .iter()
                .any(|prefix| amount.sql_type.starts_with(prefix));
            let owed = if is_float && rounded != rest {
                format!("iif(typeof({rest}) = 'real', {rounded}, {rest})")
            } else if amount.sql_type == DECIMAL_STRING && self.findings.total.is_some() {
                self.inspector.name(&amount.name)
            } else {
                rest
            };
            let owed = null_if_any(&self.findings.lacks_number, &owed);
            self.set_amount(&owed);
            return Ok(());
        }
        let rest = additions.iter().fold(rest, |sql, (term, _)| sql + term);
        let owed = terms.iter().fold(rest.clone(), |sql, (term, _)| sql + term);
        let owed = self.rounded(amount, &owed);
        self.check_deductions(amount, [&rest, &owed], &additions, &terms)
            .await?;
        // The amount counts as the rest after payments only if it is 0 in most paid rows, or if the
        // deducted sums may be payments. A discount of 10 does not make a row of 100 partly paid.
        let paid = self.inspector.count(&self.is_paid()).await?;
        let cleared = self
            .inspector
            .count(&format!("{} AND {owed} = 0", self.is_paid()))
            .await?;
        self.findings.amount_is_open |= 2 * cleared > paid
            || self
                .findings
                .sums
                .iter()
                .any(|sum| self.findings.status.is_none() || is_payments_table(sum.reference));
        let owed = null_if_any(&self.findings.lacks_number, &owed);
        // An invoice with an unknown amount stays in `owed`, so that the worker reports it.
        let is_unpaid = format!("coalesce({owed}, 1) > 0");
        self.findings.is_unpaid.push(is_unpaid);
        self.findings.is_paid = self.findings.amount_is_open.then(|| format!("{owed} = 0"));
        self.findings.rest = Some(owed.clone());
        self.set_amount(&owed);
        Ok(())
    }

    /// Makes `owed` the amount of each row whose days to pay are known. A due date of NULL means
    /// "at once", so only a missing amount can hold the other rows back in every database.
    fn set_amount(&mut self, owed: &str) {
        let amount = null_if_any(self.findings.lacks_days.as_slice(), owed);
        self.findings.expressions.insert("amount", amount);
    }

    /// SQL: the amount before payments, with the columns of `--add`.
    pub(super) fn total(&self) -> Option<String> {
        let column = self
            .findings
            .total
            .map(|total| self.inspector.number(total));
        Some(column.or(self.findings.computed_total.clone())? + &self.findings.added_to_total)
    }

    /// Asks if the amount is a float of 32 bits that gives no exact hundredths in some open row.
    /// Such a float stores 131,072.01 as 131,072.02, and the draft reads two decimal places.
    async fn check_precision(&mut self, amount: &Column) -> Result<(), Error> {
        if !self.inspector.is_short_float(amount) || self.is_confirmed(&amount.name) {
            return Ok(());
        }
        let name = self.inspector.name(&amount.name);
        let number = self.inspector.number(amount);
        let is_exact = format!("{name} < 131072 AND abs({name} - {number}) <= abs({name}) / 1e7");
        let rows = self.count_owed(&format!("NOT ({is_exact})")).await?;
        if rows > 0 {
            let name = &amount.name;
            let finding = format!(
                "{name:?} is a float that gives no exact hundredths in {rows} of the open rows"
            );
            self.ask(
                Question::missing_part("May the draft round them?", finding)
                    .answer(Answer::new("yes", "confirm", name))
                    .answer(Answer::new("no: leave them out", "where", is_exact)),
            );
        }
        Ok(())
    }

    pub(super) fn totals(&self) -> Vec<&'a Column> {
        let mut totals = if self.is_chosen("amount_open") {
            self.candidates("amount").unwrap_or_default()
        } else {
            usual_columns(self.inspector.table, "amount")
        };
        totals.retain(|column| column.is_number());
        totals
    }

    /// Whether payments reduce `amount`. In some applications, `amount_due` keeps the total.
    async fn is_balance(&mut self, amount: &Column, paid: Option<&Column>) -> Result<bool, Error> {
        if !amount.is_number() {
            if self.choices.columns.get("amount_open") == Some(&amount.name) {
                return Err(setup_error!(
                    "{:?} is no number: convert it in owed and on_paid",
                    amount.name
                ));
            }

            return Ok(false);
        }
        let name = &amount.name;
        let number = self.inspector.number(amount);
        let chosen_rest = self.choices.columns.get("amount_open");
        if chosen_rest.is_some_and(String::is_empty) || self.keeps_total(amount, paid).await? {
            return Ok(false);
        }
        let is_chosen = chosen_rest == Some(name);
        let is_named = is_chosen || ColumnSign::of(amount) == Some(ColumnSign::OpenAmount);
        let is_paid = match self.findings.status {
            None if is_named => format!("{number} = 0"),
            None | Some(_) => self.is_paid(),
        };
        let cleared = self
            .inspector
            .count(&format!("{is_paid} AND {number} = 0"))
            .await?;
        let kept = self
            .inspector
            .count(&format!("{is_paid} AND {number} <> 0"))
            .await?;
        if !is_named {
            return Ok(cleared > 0
                && kept == 0
                && self.totals().iter().all(|total| total.name != *name));
        }
        let may_be_total =
            !is_chosen && folded(name).contains("due") && !folded(name).contains("balance");
        if let Some(paid) = paid
            && cleared == 0
            && kept == 0
            && may_be_total
            && !self.is_chosen("amount_paid")
        {
            let topic = format!("Does {name:?} stay as it is when {:?} grows?", paid.name);
            self.ask(
                Question::missing_part(topic, "no paid row shows it")
                    .answer(Answer::column(
                        "yes: charge their difference",
                        "amount_paid",
                        &paid.name,
                    ))
                    .answer(Answer::column("no, it falls", "amount_open", name)),
            );
        }
        let totals = self.totals();
        if may_be_total && cleared == 0 && (paid.is_some() || totals.is_empty()) {
            return Ok(false);
        }
        let fits = |total: &&Column| match paid {
            Some(paid) => format!(
                "abs({} - coalesce({}, 0) - {number}) < 0.0001",
                self.inspector.number(total),
                self.inspector.number(paid)
            ),
            None => format!(
                "abs({number}) <= abs({}) + 0.0001",
                self.inspector.number(total)
            ),
        };
        let fits = totals.iter().map(fits).collect::<Vec<_>>().join(" OR ");
        let mut misfits = 0;
        let mut is_unused = false;
        let mut has_fallen = cleared > 0 || is_chosen;
        if let Some(total) = totals.first().map(|total| self.inspector.number(total)) {
            misfits = self.count_owed(&format!("({fits}) IS NOT TRUE")).await?;
            is_unused = self.count_owed(&format!("{number} <> 0")).await? == 0
                && self.count_owed(&format!("{total} > 0")).await? > 0
                && self
                    .findings
                    .status
                    .as_ref()
                    .is_some_and(|status| status.is_open.is_some());
            // A partly paid row also shows that payments reduce the column: 50 beside a total of
            // 200 and a paid amount of 150.
            let is_lower = format!("({fits}) AND {number} < {total}");
            has_fallen |= paid.is_some() && self.inspector.count(&is_lower).await? > 0;
        }
        let finding = match (misfits, kept) {
            (0, 0) if is_unused => "it is 0 in every open row".to_owned(),
            (0, 0)
                if has_fallen
                    || self
                        .findings
                        .status
                        .as_ref()
                        .is_some_and(|status| status.paid.is_none()) =>
            {
                return Ok(true);
            }
            (0, 0) => NO_PROOF.to_owned(),
            (0, _) => format!("it is not 0 in {kept} of the paid rows"),
            _ => format!("it does not fit the total in {misfits} of the open rows"),
        };
        if !self.is_confirmed(name) {
            let yes = if finding == NO_PROOF {
                Answer::column("yes", "amount_open", name)
            } else {
                Answer::new("yes", "confirm", name)
            };
            let total = Answer::column("no, it is the total and never falls", "amount", name);
            let mut neither = Answer::new("no, and it is not the total either", "ignore", name);
            neither.withdrawn = self.choices.settings();
            neither.withdrawn.retain(|setting| {
                setting.flag == "columns" && setting.value.ends_with(&format!("={name}"))
            });
            let finding = format!("the draft charges {name:?}, but {finding}");
            self.ask(
                Question::missing_part("Is it what remains to be paid?", finding)
                    .answer(yes)
                    .answer(total.and("columns", "amount_open="))
                    .answer(neither),
            );
        }
        Ok(kept == 0 || cleared > 0)
    }

    /// Whether the operator has named `amount` beside a paid part, and the rows show that it is a
    /// total: it equals the paid part in some row, and is never less.
    async fn keeps_total(&self, amount: &Column, paid: Option<&Column>) -> Result<bool, Error> {
        let is_named = self.is_chosen("amount") && !self.is_chosen("amount_open");
        let Some(paid) = paid.filter(|paid| is_named && paid.is_number()) else {
            return Ok(false);
        };
        let [amount, paid] = [amount, paid].map(|column| self.inspector.number(column));
        let count = async |sign| {
            let condition = format!("{paid} > 0 AND {amount} {sign} {paid}");
            self.inspector.count(&condition).await
        };
        Ok(self.totals().is_empty() && count("=").await? > 0 && count("<").await? == 0)
    }

    fn compare_units(&mut self, amount: &Column, paid: &Column) {
        let is_alike = names_minor_units(amount) == names_minor_units(paid)
            && amount.is_integer() == paid.is_integer()
            && amount.is_number();
        if !is_alike && !self.is_chosen("amount_paid") {
            let name = &paid.name;
            let topic = format!(
                "Are {:?} and {name:?} numbers of the same unit?",
                amount.name
            );
            self.ask(
                Question::missing_part(topic, "")
                    .answer(Answer::column("yes", "amount_paid", name))
                    .answer(Answer::new("it is no paid amount at all", "ignore", name))
                    .answer(Answer::edit("no: I will edit owed and on_paid")),
            );
        }
    }

    /// Asks for the amount of a table in which no column has a usual name. Offers the table's
    /// numbers, and the sums over the rows that refer to an invoice. A price is offered with its
    /// quantity first.
    fn ask_for_amount(&mut self) {
        let inspector = &self.inspector;
        let likelihood = |column: &&Column| {
            let is_other = Hint::of(column).is_some();
            (!is_gross(&column.name), column.is_integer(), is_other)
        };
        let product = |table, amount: &Column, name: &str| {
            let quantity = quantity_for(table, amount)?;
            let product = format!("{}*{}", amount.name, quantity.name);
            let (start, end) = name.rsplit_once(&*amount.name)?;
            Some(Offer::name(&format!("{start}{product}{end}")))
        };
        let mut columns = self.unexamined();
        columns.retain(|column| {
            inspector.may_be_amount(inspector.table, column) && !is_quantity(column)
        });
        columns.sort_by_key(likelihood);
        let mut numbers = Vec::new();
        for column in columns {
            numbers.extend(product(inspector.table, column, &column.name));
            numbers.extend(inspector.offers(&[column]));
        }
        let relations = &self.findings.relations;
        let mut children: Vec<_> = relations
            .children
            .iter()
            .filter(|child| !child.is_weak)
            .collect();
        children.sort_by_key(|child| Hint::of_table(&child.table.name) != Some(Hint::Net));
        let mut sums = Vec::new();
        for reference in children {
            let mut amounts: Vec<_> = inspector.amount_columns(reference.table).collect();
            amounts.retain(|amount| amount.name != reference.column.name && !is_quantity(amount));
            amounts.sort_by_key(likelihood);
            for amount in amounts {
                let name = relations.selector(*reference, Some(amount));
                sums.extend(product(reference.table, amount, &name));
                sums.push(Offer::name(&name));
            }
        }
        let pick = |label| Answer::column(label, "amount", "");
        let own = pick("this column, to which later answers can add others");
        let question = Question::missing_part("What is an invoice's total?", "found no amount")
            .answer(own.one_of("NAME", numbers))
            .answer(pick("the sum over its rows in another table").one_of("SUM", sums))
            .answer(Answer::edit("I will compute it in owed"));
        self.ask(question);
        self.findings.unit = self.choices.amounts;
    }

    /// Applies `--columns amount=` with a sum over the referring rows, or with a product.
    async fn take_computed(&mut self, text: &str) -> Result<(), Error> {
        if self.version == FileVersion::Columns {
            return Err(setup_error!(
                "a sum or a product needs a version 2 file: pass --file-version 2"
            ));
        }
        let (amount, mut rest) = if text.contains('.') {
            let sum = self.table_sum(text, false).await?;
            let amount = sum.amount;
            self.find_unit(sum.reference.table, amount).await?;
            let value = self.rounded(amount, &sum.value(&self.inspector));
            let total = sum
                .reference
                .subquery(&self.inspector, &value, sum.condition.as_deref());
            // `table_sum` has done this for a product.
            if sum.quantity.is_none() {
                self.require_all_lines(&sum);
            }
            self.findings.added_sums.push(sum);
            (amount, total)
        } else {
            let (price, quantity) = factors(self.inspector.table, text)?;
            self.find_unit(self.inspector.table, price).await?;
            self.ask_about_missing_quantity(self.inspector.table, price, quantity)
                .await?;
            let names = quantity
                .into_iter()
                .chain([price])
                .map(|column| &*column.name);
            self.findings.examined.extend(names);
            let lacks_factor = self.lacks_factor(self.inspector.table, price, quantity);
            self.findings.lacks_number.push(lacks_factor);
            let product = self.inspector.product(price, quantity);
            (price, self.rounded(price, &product))
        };
        if !self.choices.add.is_empty() {
            // The sum of no rows is NULL, and an invoice without lines still owes its freight.
            rest = format!("coalesce({rest}, 0)");
        }
        self.findings.computed_total = Some(rest.clone());
        self.begin_parts(amount, &rest, false);
        let paid = self.candidates("amount_paid")?;
        if let Some(paid) = self.take("amount_paid", &paid) {
            rest += &format!(" - coalesce({}, 0)", self.inspector.number(paid));
            self.book_into(amount, paid);
            self.findings.amount_is_open = true;
        }
        self.deduct_from(amount, rest).await
    }

    /// Makes a payment raise the column `paid`, and its return lower it.
    fn book_into(&mut self, amount: &Column, paid: &'a Column) {
        self.compare_units(amount, paid);
        let number = self.inspector.number(paid);
        let returned = self.rounded(paid, &format!("{number} - :amount"));
        let booked = self.rounded(paid, &format!("coalesce({number}, 0) + :amount"));
        self.findings.stays_partly_paid = Some(format!("{returned} > 0"));
        self.change(paid, &booked, &returned);
    }

    /// Takes the unit from the column's name or type, or from amounts with decimal places. A whole
    /// number may count euros or cents.
    async fn find_unit(&mut self, table: &TableSchema, column: &Column) -> Result<(), Error> {
        let scale = column.sql_type.split([',', ')']).nth(1);
        let has_scale =
            scale.is_some_and(|digits| digits.trim().parse::<u32>().is_ok_and(|places| places > 0));
        self.findings.unit = self
            .choices
            .amounts
            .or(names_minor_units(column).then_some(Unit::Minor))
            .or((has_scale || column.sql_type == "money").then_some(Unit::Decimal));
        if self.findings.unit.is_some() {
            return Ok(());
        }
        let name = table.dialect.quoted(&column.name);
        let text = table.dialect.amount_text(&name, &column.sql_type);
        let sql = format!("SELECT {text} FROM {} LIMIT {SAMPLE_MAX}", table.quoted());
        let sample = self.inspector.database.values(&sql, &[]).await?;
        // One stray fraction among whole numbers is no evidence.
        let fractions = sample.iter().filter(|amount| amount.contains('.')).count();
        if fractions * 2 > sample.len() && !column.is_integer() {
            self.findings.unit = Some(Unit::Decimal);
            return Ok(());
        }
        let example = sample
            .iter()
            .filter_map(|amount| amount.parse::<u64>().ok())
            .find(|number| *number > 0)
            .unwrap_or(1250);
        let finding = format!("{:?} has {example}", column.name);
        let minor = format!("{}.{:02}", example / 100, example % 100);
        self.ask(
            Question::missing_part("How much is that?", finding)
                .answer(Answer::new(minor, "amounts", "minor"))
                .answer(Answer::new(format!("{example}.00"), "amounts", "decimal")),
        );
        Ok(())
    }

    /// Asks about the unit if some rows have a currency that does not have two decimal places. Some
    /// applications store hundredths of every currency. Read as minor units, that would charge yen
    /// a hundred times. Asks nothing for a version 1 file, for decimal amounts, or for a column
    /// that is confirmed or whose name ends with `minor`.
    pub(super) async fn compare_decimals(&mut self) -> Result<(), Error> {
        let (Some(amount), Some(currency)) = (
            self.findings.columns.get("amount"),
            self.expression("currency"),
        ) else {
            return Ok(());
        };
        if self.version == FileVersion::Columns
            || self.findings.unit == Some(Unit::Decimal)
            || self.is_confirmed(&amount.name)
            || folded(&amount.name).ends_with("minor")
        {
            return Ok(());
        }
        let table = self.inspector.table;
        let mut conditions = [&self.findings.is_invoice[..], &self.findings.is_collected].concat();
        conditions.push("1 = 1".to_owned());
        let sql = format!(
            "SELECT DISTINCT {} FROM {} WHERE {} ORDER BY 1 LIMIT {SAMPLE_MAX}",
            table.dialect.text(&currency),
            table.quoted(),
            conditions.join(" AND ")
        );
        let mut codes = self.inspector.database.values(&sql, &[]).await?;
        codes.retain(|code| Currency::new(code).is_ok_and(|currency| currency.decimals() != 2));
        if !codes.is_empty() {
            let name = &amount.name;
            let topic =
                format!("Does {name:?} count the smallest unit of {codes:?}, and not hundredths?");
            let own = self
                .findings
                .columns
                .get("currency")
                .map(|column| &column.name);
            let skip = self
                .findings
                .linked_currency
                .as_ref()
                .or(own)
                .map(|column| {
                    let values = format!("{column}={}", codes.join(","));
                    Answer::new("no: leave those rows out", "skip", values)
                });
            self.ask(
                Question::missing_part(topic, "the draft reads 600 as 600 JPY or 0.600 KWD")
                    .answer(Answer::new("yes", "confirm", name))
                    .answer(skip)
                    .answer(Answer::edit(
                        "no: I will convert the amounts in the statements",
                    )),
            );
        }
        Ok(())
    }

    /// Rounds `sql` if the database computes with `column` in floating point.
    pub(super) fn rounded(&self, column: &Column, sql: &str) -> String {
        let is_float = self.inspector.table.dialect == Dialect::Sqlite
            && (!column.is_integer() || self.findings.unit == Some(Unit::Decimal));
        if is_float && self.findings.unit != Some(Unit::Minor) {
            format!("round({sql}, {ROUNDED_PLACES})")
        } else {
            sql.to_owned()
        }
    }
}

/// SQL: `amount`, or NULL if one of the `conditions` holds. The worker reports a row whose amount is
/// NULL, and does not charge it.
pub fn null_if_any(conditions: &[String], amount: &str) -> String {
    if conditions.is_empty() {
        return amount.to_owned();
    }
    let any = conditions.join(" OR ");
    format!("CASE WHEN {any} THEN NULL ELSE {amount} END")
}

fn names_minor_units(column: &Column) -> bool {
    let name = folded(&column.name);
    name.ends_with("cents") || name.ends_with("minor")
}
