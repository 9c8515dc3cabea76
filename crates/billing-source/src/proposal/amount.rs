//! Finds what a row still owes, its unit, and how a payment changes the amounts of the row.

use billing_core::Currency;

use super::fields::usual_columns;
use super::survey::SAMPLE_MAX;
use super::{FileVersion, Proposer, ignore_option, shell_word};
use crate::config::Unit;
use crate::database::Dialect;
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::{Sign, folded, is_among};

/// Removes the noise of floating point, and keeps the decimals of every currency.
const ROUNDED_PLACES: u32 = 4;

impl<'a> Proposer<'a> {
    pub(super) async fn find_amount(&mut self) -> Result<(), Error> {
        let signed = |sign| -> Vec<_> {
            let columns = self.unexamined().into_iter();
            columns.filter(|it| Sign::of(it) == Some(sign)).collect()
        };
        let (balances, mut paid) = (signed(Sign::OpenAmount), signed(Sign::PaidAmount));
        if self.is_chosen("amount_paid") {
            paid = self.candidates("amount_paid")?;
        }
        let totals = self.candidates("amount")?;
        let prefers_balance = self.version == FileVersion::Queries || totals.is_empty();
        let found = match prefers_balance && !balances.is_empty() && !self.is_chosen("amount") {
            true => balances,
            false => totals,
        };
        let Some(first) = found.first() else {
            return self.sum_items().await;
        };
        self.find_unit(self.survey.table, first).await?;
        let amount = self.take("amount", &found);
        if self.version == FileVersion::Columns {
            return Ok(());
        }
        let paid = self.take("amount_paid", &paid);
        let Some(amount) = amount else {
            return Ok(());
        };
        if let Some(paid) = paid {
            self.compare_units(amount, paid);
            let number = self.number(paid);
            let returned = self.rounded(paid, &format!("{number} - :amount"));
            let booked = self.rounded(paid, &format!("coalesce({number}, 0) + :amount"));
            self.plan.stays_partly_paid = Some(format!("{returned} > 0"));
            self.change(paid, &booked, &returned);
        }
        let number = self.number(amount);
        let owed = if self.is_balance(amount, paid).await? {
            let booked = self.rounded(amount, &format!("{number} - :amount"));
            let returned = self.rounded(amount, &format!("{number} + :amount"));
            if let (None, [total]) = (paid, &self.totals()[..]) {
                self.plan.stays_partly_paid = Some(format!("{returned} < {}", self.number(total)));
            }
            self.change(amount, &booked, &returned);
            self.rounded(amount, &number)
        } else if let Some(paid) = paid {
            let rest = format!("{number} - coalesce({}, 0)", self.number(paid));
            self.rounded(amount, &rest)
        } else {
            self.plan.expressions.insert("amount", number);
            return Ok(());
        };
        self.plan.amount_is_open = true;
        self.plan.is_unpaid.push(format!("{owed} > 0"));
        self.plan.is_paid = Some(format!("{owed} = 0"));
        self.plan.expressions.insert("amount", owed);
        Ok(())
    }

    fn totals(&self) -> Vec<&'a Column> {
        let mut totals = usual_columns(self.survey.table, "amount");
        totals.retain(|column| column.is_number());
        totals
    }

    /// Whether payments reduce `amount`. In some applications, `amount_due` keeps the total.
    async fn is_balance(&mut self, amount: &Column, paid: Option<&Column>) -> Result<bool, Error> {
        if Sign::of(amount) != Some(Sign::OpenAmount) {
            return Ok(false);
        }
        let (name, number) = (&amount.name, self.number(amount));
        let (mut cleared, mut kept) = (0, 0);
        if let Some(status) = &self.plan.status
            && let Some(value) = &status.paid
        {
            let is_paid = self
                .survey
                .is_one_of(status.column, std::slice::from_ref(value));
            cleared = self
                .survey
                .count(&format!("{is_paid} AND {number} = 0"))
                .await?;
            kept = self
                .survey
                .count(&format!("{is_paid} AND {number} <> 0"))
                .await?;
        }
        let may_be_total = folded(name).contains("due") && !folded(name).contains("balance");
        if let (Some(paid), 0, 0, true) = (paid, cleared, kept, may_be_total)
            && !self.is_chosen("amount_paid")
        {
            self.ask(format!(
                "does {name:?} stay as it is when {:?} grows? No paid row shows it. The draft charges their difference. Pass --columns {} if that is right, or else edit owed and on_paid",
                paid.name,
                shell_word(&format!("amount_paid={}", paid.name))
            ));
        }
        let totals = self.totals();
        let keeps_total = may_be_total && cleared == 0 && (paid.is_some() || totals.is_empty());
        let Some(total) = totals.first().filter(|_| !keeps_total) else {
            return Ok(!keeps_total && cleared >= kept);
        };
        let fits = |total: &&Column| match paid {
            Some(paid) => format!(
                "abs({} - coalesce({}, 0) - {number}) < 0.0001",
                self.number(total),
                self.number(paid)
            ),
            None => format!("abs({number}) <= abs({}) + 0.0001", self.number(total)),
        };
        let fits = totals.iter().map(fits).collect::<Vec<_>>().join(" OR ");
        let misfits = self.count_owed(&format!("({fits}) IS NOT TRUE")).await?;
        let is_unused = self.count_owed(&format!("{number} <> 0")).await? == 0
            && self
                .count_owed(&format!("{} > 0", self.number(total)))
                .await?
                > 0
            && self
                .plan
                .status
                .as_ref()
                .is_some_and(|it| it.is_open.is_some());
        if (misfits > 0 || kept > 0 || is_unused) && !self.is_confirmed(name) {
            let finding = match (misfits, kept) {
                (0, 0) => "it is 0 in every open row".to_owned(),
                (0, _) => format!("it is not 0 in {kept} of the paid rows"),
                _ => format!(
                    "it does not fit {:?} in {misfits} of the open rows",
                    total.name
                ),
            };
            self.ask(format!(
                "is {name:?} what remains to be paid? The draft charges it, but {finding}. Pass --confirm {} if it is, or else {}",
                shell_word(name),
                ignore_option(name)
            ));
        }
        Ok(kept == 0 || cleared > 0)
    }

    fn compare_units(&mut self, amount: &Column, paid: &Column) {
        let is_alike = names_minor_units(amount) == names_minor_units(paid)
            && amount.is_integer() == paid.is_integer()
            && amount.is_number();
        if !is_alike && !self.is_chosen("amount_paid") {
            self.ask(format!(
                "are {:?} and {:?} numbers of the same unit? Pass --columns {} if they are, or else edit owed and on_paid",
                amount.name,
                paid.name,
                shell_word(&format!("amount_paid={}", paid.name))
            ));
        }
    }

    /// For a table without an amount: proposes the sum of the invoice's items.
    async fn sum_items(&mut self) -> Result<(), Error> {
        let items = self.survey.other_tables().into_iter().find_map(|table| {
            let name = folded(&table.name);
            let mut ends = ["item", "items", "line", "lines"].into_iter();
            let reference = self.survey.reference_in(table)?;
            let amount = *usual_columns(table, "amount").first()?;
            let id = self.plan.columns.get("id").copied();
            let own = self.survey.referred_by(table, reference).or(id)?;
            (ends.any(|end| name.ends_with(end)) && amount.readable && amount.is_number())
                .then_some((table, reference, amount, own))
        });
        let (Some((table, reference, amount, own)), FileVersion::Queries) = (items, self.version)
        else {
            let mut columns = self.unexamined();
            columns.retain(|column| column.is_number() && !folded(&column.name).ends_with("id"));
            let names: Vec<_> = columns.iter().map(|column| &column.name).collect();
            self.ask(format!(
                "found no amount. Pass --columns amount=NAME if it is one of {names:?}, or compute it in owed, in a version 2 file"
            ));
            if self.choices.amounts.is_none() {
                self.ask("does an amount of 1250 mean 12.50 (--amounts minor) or 1250.00 (--amounts decimal)?".to_owned());
            }
            self.plan.unit = self.choices.amounts;
            return Ok(());
        };
        self.survey.learn_names(table, [reference, amount]).await?;
        let sum = self.rounded(amount, &format!("sum({})", self.number(amount)));
        let sum = self.survey.subquery(&sum, table, reference, own);
        self.plan.expressions.insert("amount", sum);
        self.plan.reads.push((table, "SELECT".to_owned()));
        self.ask(format!(
            "does an invoice owe the sum of {:?} in {:?}? The draft charges that, without taxes, quantities or payments from elsewhere. Edit the amount in owed, or pass --columns amount=NAME",
            amount.name, table.name
        ));
        self.find_unit(table, amount).await
    }

    /// Takes the unit from the column's name or type, or from amounts with decimal places. A whole
    /// number may count euros or cents.
    async fn find_unit(&mut self, table: &TableSchema, column: &Column) -> Result<(), Error> {
        let scale = column.sql_type.split([',', ')']).nth(1);
        let has_scale = scale.is_some_and(|it| it.trim().parse::<u32>().is_ok_and(|it| it > 0));
        self.plan.unit = (self.choices.amounts)
            .or(names_minor_units(column).then_some(Unit::Minor))
            .or((has_scale || column.sql_type == "money").then_some(Unit::Decimal));
        if self.plan.unit.is_some() {
            return Ok(());
        }
        let name = table.dialect.quoted(&column.name);
        let text = table.dialect.amount_text(&name, &column.sql_type);
        let sql = format!("SELECT {text} FROM {} LIMIT {SAMPLE_MAX}", table.quoted());
        let sample = self.survey.database.values(&sql, &[]).await?;
        // One stray fraction among whole numbers is no evidence.
        let fractions = sample.iter().filter(|amount| amount.contains('.')).count();
        if fractions * 2 > sample.len() && !column.is_integer() {
            self.plan.unit = Some(Unit::Decimal);
            return Ok(());
        }
        let mut numbers = sample
            .iter()
            .filter_map(|amount| amount.parse::<u64>().ok());
        let example = numbers.find(|number| *number > 0).unwrap_or(1250);
        self.ask(format!(
            "{example} in the column {:?} may mean {}.{:02} (--amounts minor) or {example}.00 (--amounts decimal): pass one of the two",
            column.name,
            example / 100,
            example % 100
        ));
        Ok(())
    }

    /// Some applications store hundredths of every currency. Read as minor units, that would charge
    /// yen a hundred times.
    pub(super) async fn compare_decimals(&mut self) -> Result<(), Error> {
        let (Some(amount), Some(currency)) =
            (self.plan.columns.get("amount"), self.expression("currency"))
        else {
            return Ok(());
        };
        if self.version == FileVersion::Columns
            || self.plan.unit == Some(Unit::Decimal)
            || self.is_confirmed(&amount.name)
            || folded(&amount.name).ends_with("minor")
        {
            return Ok(());
        }
        let table = self.survey.table;
        let mut conditions = self.plan.is_invoice.clone();
        conditions.push("1 = 1".to_owned());
        let sql = format!(
            "SELECT DISTINCT upper({}) FROM {} WHERE {} ORDER BY 1 LIMIT {SAMPLE_MAX}",
            table.dialect.text(&currency),
            table.quoted(),
            conditions.join(" AND ")
        );
        let mut codes = self.survey.database.values(&sql, &[]).await?;
        codes.retain(|code| Currency::new(code).is_ok_and(|currency| currency.decimals() != 2));
        if !codes.is_empty() {
            self.ask(format!(
                "does {:?} count the smallest unit of {codes:?}, and not hundredths? The draft reads 600 as 600 JPY or 0.600 KWD. Pass --confirm {} if that is right, or else edit the amounts in the statements",
                amount.name,
                shell_word(&amount.name)
            ));
        }
        Ok(())
    }

    /// `column` in SQL, with a type that can be added to `:amount`.
    pub(super) fn number(&self, column: &Column) -> String {
        let name = self.survey.name(&column.name);
        let is_inexact = is_among(&column.sql_type, "money real double_precision");
        match self.survey.table.dialect {
            Dialect::Postgres if is_inexact => format!("CAST({name} AS numeric)"),
            Dialect::Postgres | Dialect::Sqlite | Dialect::MySql => name,
        }
    }

    /// Rounds `sql` if the database computes with `column` in floating point.
    fn rounded(&self, column: &Column, sql: &str) -> String {
        let is_float = match self.survey.table.dialect {
            Dialect::Postgres => false,
            Dialect::Sqlite => !column.is_integer() || self.plan.unit == Some(Unit::Decimal),
            Dialect::MySql => ["double", "float"]
                .iter()
                .any(|it| column.sql_type.starts_with(it)),
        };
        match is_float && self.plan.unit != Some(Unit::Minor) {
            true => format!("round({sql}, {ROUNDED_PLACES})"),
            false => sql.to_owned(),
        }
    }
}

fn names_minor_units(column: &Column) -> bool {
    let name = folded(&column.name);
    name.ends_with("cents") || name.ends_with("minor")
}
