//! Turns the findings into a version 1 file.

use super::{ConfigDraft, Drafter};
use crate::columns::{IdType, grants, missing_columns};
use crate::config::{ColumnConfig, Columns, Location, Results, StatusValues};
use crate::error::Error;

const HEADING: &str =
    "# Tells billing-worker where the invoices are. Test it with `billingctl source check`.";

impl Drafter<'_> {
    /// Turns the findings into a version 1 file, with the statements that add its result columns
    /// and grant privileges. The draft has neither text nor statements while a question for the
    /// operator is left.
    pub(super) async fn columns_file(mut self, location: Location) -> Result<ConfigDraft, Error> {
        let table = self.inspector.table;
        let results = Results {
            reference: self.required_result("reference")?,
            paid_at: self.required_result("paid_at")?,
            fence: self.required_result("fence")?,
            reason: self.result("reason")?,
            next_attempt: self.result("next_attempt")?,
        };
        let config = self.column_config(location, results);
        let mut draft = self.outline().await?;
        if let Some(config) = config.filter(|_| draft.questions.is_empty()) {
            IdType::of(table, &config.columns.id)?;
            config.check()?;
            draft.text = Some(format!("{HEADING}\n{}", config.to_toml()?));
            draft.preparation = missing_columns(&config, table);
            draft.grants = grants(&config, table, &self.choices.role);
        }
        Ok(draft)
    }

    /// Returns the contents of the file, or `None` if a required part is still unknown.
    fn column_config(&self, location: Location, results: Results) -> Option<ColumnConfig> {
        let table = self.inspector.table;
        let status = self.findings.status.as_ref()?;
        let column = |field| {
            self.findings
                .columns
                .get(field)
                .map(|column| column.name.clone())
        };
        let is_answered =
            !self.choices.archived.is_empty() || self.is_confirmed(&status.column.name);
        Some(ColumnConfig {
            version: 1,
            name: None,
            former_name: None,
            fingerprints: Vec::new(),
            schema: table.schema.clone(),
            table: table.name.clone(),
            amounts: self.findings.unit?,
            time_zone: self.choices.time_zone.clone(),
            currency: self.choices.currency.clone(),
            payers: self.choices.payers.clone(),
            ignore: self.ignored(),
            archived: is_answered.then(|| self.choices.archived.clone()),
            accept_rise_up_to: Vec::new(),
            database: location,
            columns: Columns {
                id: column("id")?,
                customer: column("customer")?,
                amount: column("amount")?,
                currency: column("currency"),
                status: column("status")?,
                due: column("due"),
                provider_customer: column("provider_customer"),
                payment_method: column("payment_method"),
            },
            status: StatusValues {
                open: status.open.clone(),
                paid: status.paid.clone()?,
                failed: status.failed.clone(),
            },
            results,
        })
    }

    /// The name of a result column, which need not exist yet. `None` if it is left out.
    fn result(&mut self, field: &'static str) -> Result<Option<String>, Error> {
        Ok(match self.choices.columns.get(field) {
            Some(name) => (!name.is_empty()).then(|| name.clone()),
            None => Some(match self.find(field)? {
                Some(column) => column.name.clone(),
                None => format!("billing_{field}"),
            }),
        })
    }

    fn required_result(&mut self, field: &'static str) -> Result<String, Error> {
        Ok(self.result(field)?.unwrap_or(format!("billing_{field}")))
    }
}
