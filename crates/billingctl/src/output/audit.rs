//! How audit records look. Their JSON is as the node sent it, and people see the description from
//! [`billing_explain::audit`].

use billing_explain::audit::{csv_detail, description, stated_currency};
use billing_proto::v1;
use billing_types::Currency;

use super::{
    Json, Row,
    json::{hex, object, time},
};
use crate::text::moment;

/// A row of `audit read` or `invoice history`.
pub struct AuditRow {
    record: v1::AuditRecord,
    /// The invoice's currency when the record was written, if the command knows it.
    currency: Option<Currency>,
}

impl AuditRow {
    /// Makes a row whose invoice was not read.
    pub fn new(record: v1::AuditRecord) -> AuditRow {
        AuditRow {
            record,
            currency: None,
        }
    }

    /// Makes the rows for the records of one invoice, oldest first.
    pub fn history(records: Vec<v1::AuditRecord>) -> Vec<AuditRow> {
        let mut currency = None;
        let mut rows = Vec::new();
        for record in records {
            currency = stated_currency(&record).or(currency);
            rows.push(AuditRow { record, currency });
        }
        rows
    }

    /// The cells before the detail.
    fn first_cells(&self) -> Vec<String> {
        let record = &self.record;
        let at = record.wall_time.as_ref().map(|wall| moment(&time(wall)));
        vec![
            record.index.to_string(),
            at.unwrap_or_default(),
            record.actor.clone(),
            record.what.clone(),
            record.invoice_id.clone(),
            match record.token {
                0 => String::new(),
                token => token.to_string(),
            },
        ]
    }
}

impl Row for AuditRow {
    const HEADERS: &'static [&'static str] = &[
        "INDEX", "TIME", "ACTOR", "WHAT", "INVOICE", "TOKEN", "DETAIL",
    ];
    const CSV_HEADERS: &'static [&'static str] = &[
        "index",
        "time",
        "actor",
        "what",
        "invoice",
        "token",
        "detail",
        "description",
    ];
    fn cells(&self) -> Vec<String> {
        let mut cells = self.first_cells();
        cells.push(description(&self.record, self.currency));
        cells
    }
    fn csv_cells(&self) -> Vec<String> {
        let mut cells = self.first_cells();
        cells.push(csv_detail(&self.record));
        cells.push(description(&self.record, self.currency));
        cells
    }
    fn name(&self) -> String {
        self.record.index.to_string()
    }
    fn json(self) -> Json {
        object! {
            v1::AuditRecord {
                index, cluster_time_ms, wall_time: wall_time.as_ref().map(time), actor, what,
                invoice_id, token: token.to_string(), idempotency_key, detail,
                previous_hash: hex(&previous_hash), hash: hex(&hash), canonical: hex(&canonical),
            } = self.record
        }
    }
}
