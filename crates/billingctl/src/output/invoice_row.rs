//! The table of `invoice list`. Its CSV and JSON are in [`billing_explain::fields`].

use billing_explain::{
    collection::case_name, decline::last_decline, fields::InvoiceRow, invoice::due,
    schedule::next_attempt_in_ms,
};

use super::{
    Json, Row,
    json::{status, time},
};
use crate::text::{customer_name, date, short};

/// Characters of a reason in a table. CSV and `invoice get` show all of it.
const REASON_CHARS_LISTED: usize = 60;

impl Row for InvoiceRow {
    const HEADERS: &'static [&'static str] = &[
        "INVOICE",
        "STATUS",
        "MODE",
        "AMOUNT",
        "OPEN",
        "CUSTOMER",
        "DUE",
        "PAID",
        "LAST DECLINE",
        "CASE",
        "NEXT ATTEMPT",
        "HOLDER",
        "REASON",
    ];
    const CSV_HEADERS: &'static [&'static str] = Self::CSV_COLUMNS;

    fn cells(&self) -> Vec<String> {
        let state = &self.state;
        let sent = state.invoice_message();
        let invoice = sent.invoice.clone().unwrap_or_default();
        let lease = sent.lease.as_ref();
        vec![
            state.invoice_id().to_owned(),
            status(sent.status),
            self.mode(),
            state.total_text(),
            state.to_collect_text(),
            customer_name(&invoice.customer_id),
            due(&invoice),
            match (state.payment_day(), self.payment_date()) {
                (Some(day), _) => day.to_string(),
                (None, at) => at.map(|at| date(&time(&at))).unwrap_or_default(),
            },
            last_decline(state).unwrap_or_default().to_owned(),
            case_name(state),
            match next_attempt_in_ms(state, self.now_ms) {
                _ if !state.is_on_schedule() => String::new(),
                Some(0) => "now".to_owned(),
                _ => date(&self.next_attempt_at().unwrap_or_default()),
            },
            lease.map(|lease| lease.holder.clone()).unwrap_or_default(),
            short(&self.reason_for_people(), REASON_CHARS_LISTED),
        ]
    }

    fn csv_cells(&self) -> Vec<String> {
        self.csv()
    }

    fn name(&self) -> String {
        self.state.invoice_id().to_owned()
    }

    fn json(self) -> Json {
        self.into()
    }
}
