//! Shows who would pay a few due rows. A file that takes the wrong column for the customer still
//! has the right total, so only a name reveals it.

use std::fmt;

use billing_explain::typed::{customer_name, quoted};
use billing_types::Money;
use jiff::civil::Date;

use crate::config::Config;
use crate::error::Error;
use crate::payers::PayerCheck;
use crate::queries::PayerNames;
use crate::row::Debt;
use crate::source::Source;
use crate::summary::Summary;

/// A due row with its payer.
#[derive(Clone, Debug)]
pub struct SampleRow {
    pub id: String,
    pub debt: Debt,
    pub due: Option<Date>,
    /// `None`: the file has no working query `payer_name`, or that finds no name.
    pub payer_name: Option<String>,
    /// The provider's customer whom a worker would charge.
    pub provider_customer: Option<String>,
}

/// Up to three due rows, of different customers where possible.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    pub rows: Vec<SampleRow>,
    /// Why names or the provider's customers are missing.
    pub notes: Vec<String>,
}

impl Sample {
    /// Looks up the payers of the rows that a survey has picked. A failure of the query
    /// `payer_name` becomes a note, because no worker needs that query.
    pub async fn of(source: &Source, summary: &Summary, payers: &PayerCheck) -> Sample {
        let mut sample = Sample::default();
        for example in summary.examples.iter() {
            sample.rows.push(SampleRow {
                id: example.row.id.clone(),
                debt: example.debt.clone(),
                due: example.due,
                payer_name: None,
                provider_customer: payers.provider_customer(&example.row, &example.debt),
            });
        }
        if let Err(error) = sample.add_names(source, summary).await {
            sample
                .notes
                .push(format!("cannot show the payers' names: {error}"));
        }
        sample
    }

    async fn add_names(&mut self, source: &Source, summary: &Summary) -> Result<(), Error> {
        let Config::Queries(config) = source.config() else {
            return Ok(());
        };
        let Some(text) = &config.payer_name else {
            return Ok(());
        };
        let layout = source.layout();
        let query = PayerNames::new(text, layout.database(), layout.invoice_columns()).await?;
        for (row, example) in self.rows.iter_mut().zip(summary.examples.iter()) {
            let mut names = query.names(&example.row.raw.customer).await?;
            let found = match names.len() {
                1 => {
                    row.payer_name = names.pop();
                    continue;
                }
                0 => "no name",
                _ => "several names",
            };
            let customer = customer_name(row.debt.customer.as_str());
            let note = format!("payer_name finds {found} for customer {customer}");
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        }
        Ok(())
    }

    /// Returns a heading, an indented line for each row, and the notes.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.rows.is_empty() {
            lines.push("who would pay, for example:".to_owned());
        }
        lines.extend(self.rows.iter().map(|row| format!("  {row}")));
        lines.extend(self.notes.iter().cloned());
        lines
    }
}

/// Prints as `row "17", 80.00 EUR, due 2026-12-01: "Ana", customer 7, at the provider "cus_1"`.
impl fmt::Display for SampleRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let money = Money::new(self.debt.amount.get(), self.debt.currency);
        write!(f, "row {:?}, {money}", self.id)?;
        if let Some(due) = self.due {
            write!(f, ", due {due}")?;
        }
        f.write_str(": ")?;
        if let Some(name) = &self.payer_name {
            write!(f, "{}, ", quoted(name))?;
        }
        write!(f, "customer {}", customer_name(self.debt.customer.as_str()))?;
        if let Some(id) = &self.provider_customer {
            write!(f, ", at the provider {}", quoted(id))?;
        }
        Ok(())
    }
}
