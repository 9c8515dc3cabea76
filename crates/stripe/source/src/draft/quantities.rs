//! Reads amounts of the form `PRICE*QUANTITY`, and asks if a chosen amount may be the price of one
//! unit. A line of 3 units at 10.00 owes 30.00.

use super::hints::{Hint, is_gross, is_quantity};
use super::inspector::TableInspector;
use super::question::{Answer, Question, Setting};
use super::references::TableSum;
use super::{Drafter, FileVersion};
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};

/// Reads `COLUMN` or `COLUMN*COLUMN`.
pub fn factors<'a>(
    table: &'a TableSchema,
    text: &str,
) -> Result<(&'a Column, Option<&'a Column>), Error> {
    let product = text.split_once('*').filter(|_| table.column(text).is_err());
    let Some((price, quantity)) = product else {
        return Ok((table.column(text)?, None));
    };
    let price = table.column(price.trim())?;
    let quantity = table.column(quantity.trim())?;
    if !(price.is_number() && quantity.is_number()) {
        return Err(setup_error!("{text:?} is no product of two numbers"));
    }
    Ok((price, Some(quantity)))
}

/// Returns the quantity beside `amount`, if that may be the price of one unit.
pub fn quantity_for<'a>(table: &'a TableSchema, amount: &Column) -> Option<&'a Column> {
    let may_be_price = matches!(Hint::of(amount), None | Some(Hint::Ordinary | Hint::Net))
        && !is_gross(&amount.name)
        && !is_quantity(amount);
    let mut columns = table.columns.iter();
    columns.find(|column| may_be_price && column.readable && is_quantity(column))
}

impl TableInspector<'_> {
    /// SQL: `amount`, multiplied by `quantity` if there is one.
    pub fn product(&self, amount: &Column, quantity: Option<&Column>) -> String {
        match quantity {
            Some(quantity) => format!("{} * {}", self.number(amount), self.number(quantity)),
            None => self.number(amount),
        }
    }
}

impl Drafter<'_> {
    /// Returns the name of `quantity` as `--ignore` takes it.
    fn quantity_subject(&self, table: &TableSchema, quantity: &Column) -> String {
        if table.name == self.inspector.table.name {
            quantity.name.clone()
        } else {
            format!("{}.{}", table.name, quantity.name)
        }
    }

    /// SQL: a NULL makes the value of a row of `table` unknown. The value is known if the other
    /// factor is 0, or if the operator has said that a price without a quantity does not count.
    pub(super) fn lacks_factor(
        &self,
        table: &TableSchema,
        price: &Column,
        quantity: Option<&Column>,
    ) -> String {
        let price = self.inspector.number(price);
        let Some(quantity) = quantity else {
            return format!("{price} IS NULL");
        };
        let is_optional = self.is_ignored(&self.quantity_subject(table, quantity));
        let quantity = self.inspector.number(quantity);
        if is_optional {
            format!("({price} IS NULL AND {quantity} <> 0)")
        } else {
            format!("({price} * {quantity} IS NULL AND coalesce({price}, {quantity}, 1) <> 0)")
        }
    }

    /// Leaves an invoice without an amount if the value of one row of `sum` is unknown. SQL's `sum`
    /// skips such a row: 2 units at 10.00 and NULL units at 5.00 would be charged as 20.00.
    pub(super) fn require_all_lines(&mut self, sum: &TableSum<'_>) {
        let mut condition = self.lacks_factor(sum.reference.table, sum.amount, sum.quantity);
        if let Some(counts) = &sum.condition {
            condition = format!("{counts} AND {condition}");
        }
        let lines = sum
            .reference
            .subquery(&self.inspector, "1", Some(condition.as_str()));
        self.findings.lacks_number.push(format!("EXISTS {lines}"));
    }

    /// Asks if some row has a price and no quantity. Its product is NULL, which a sum leaves out.
    pub(super) async fn ask_about_missing_quantity(
        &mut self,
        table: &TableSchema,
        price: &Column,
        quantity: Option<&Column>,
    ) -> Result<(), Error> {
        let Some(quantity) = quantity else {
            return Ok(());
        };
        let subject = self.quantity_subject(table, quantity);
        let lacks_it = format!(
            "{} IS NULL AND {} <> 0",
            self.inspector.name(&quantity.name),
            self.inspector.number(price)
        );
        let prices = self.inspector.values_where(table, price, &lacks_it).await?;
        if prices.0.is_empty() || self.is_ignored(&subject) {
            return Ok(());
        }
        let finding = format!("{subject:?} is NULL where {:?} has {prices}", price.name);
        self.ask(
            Question::missing_part("Does a price without a quantity count?", finding)
                .answer(Answer::edit("yes: I will give it a quantity in owed"))
                .or_ignore("no", &subject),
        );
        Ok(())
    }

    /// Asks if a quantity other than 1 stands beside `amount`. `text` is the value of the option
    /// that names the amount.
    pub(super) async fn ask_about_quantity(
        &mut self,
        table: &TableSchema,
        amount: &Column,
        text: &str,
    ) -> Result<(), Error> {
        let quantity = quantity_for(table, amount);
        let Some(quantity) = quantity.filter(|_| self.version == FileVersion::Queries) else {
            return Ok(());
        };
        let qualified = |column: &Column| {
            if text == amount.name {
                column.name.clone()
            } else {
                format!("{}.{}", table.name, column.name)
            }
        };
        let name = qualified(amount);
        let subject = qualified(quantity);
        let is_not_one = format!("{} <> 1", self.inspector.number(quantity));
        let values = self
            .inspector
            .values_where(table, quantity, &is_not_one)
            .await?;
        if values.0.is_empty() || self.is_ignored(&subject) {
            return Ok(());
        }
        let product = text.replacen(&name, &format!("{name}*{}", quantity.name), 1);
        let label = "yes: multiply them";
        let is_chosen = |setting: &Setting| {
            setting.value == text && ["add", "deduct"].contains(&&*setting.flag)
        };
        let yes = match self.choices.settings().into_iter().find(is_chosen) {
            Some(old) => Answer::withdraw(label, vec![old.clone()]).and(&old.flag, product),
            None => Answer::column(label, "amount", &product),
        };
        let topic = format!("Is {name:?} the price of one unit?");
        self.ask(
            Question::missing_part(topic, format!("{subject:?} has {values}"))
                .answer(yes)
                .or_ignore("no, it is for all units", &subject),
        );
        Ok(())
    }
}
