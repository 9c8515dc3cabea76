//! The table of `invoice movements`, and its totals. Its CSV and JSON are in
//! [`billing_explain::movements`].

use billing_explain::movements::{MovementRow, Total, signed_money};

use super::{Json, Row};
use crate::text::{counted, customer_name};

impl Row for MovementRow {
    const HEADERS: &'static [&'static str] = &[
        "DATE",
        "INVOICE",
        "CUSTOMER",
        "KIND",
        "AMOUNT",
        "MODE",
        "REFERENCE",
    ];
    const CSV_HEADERS: &'static [&'static str] = Self::CSV_COLUMNS;
    const CSV_NUMBERS: &'static [usize] = MovementRow::CSV_NUMBERS;

    fn cells(&self) -> Vec<String> {
        let movement = &self.movement;
        let mode = if movement.test { "test" } else { "" };
        vec![
            self.date.clone(),
            movement.invoice_id.clone(),
            customer_name(&movement.customer_id),
            self.kind_text(),
            self.amount_text(),
            mode.to_owned(),
            movement.entry_id.clone(),
        ]
    }

    fn csv_cells(&self) -> Vec<String> {
        self.csv()
    }

    fn name(&self) -> String {
        self.movement.invoice_id.clone()
    }

    fn json(self) -> Json {
        self.into()
    }
}

/// Returns the label and the text of a total, such as
/// `70.00 EUR in 2 movements: received 80.00 EUR, refunded -10.00 EUR`.
pub fn total_line(total: &Total) -> (&'static str, String) {
    let label = if total.test { "test total" } else { "total" };
    let amount = |minor| signed_money(minor, &total.currency);
    let count = counted(total.movements, "movement");
    let mut text = format!("{} in {count}", amount(total.net()));
    if total.refunded != 0 || total.disputed != 0 {
        let parts: Vec<_> = [
            ("received", total.received),
            ("refunded", total.refunded),
            ("disputed", total.disputed),
        ]
        .into_iter()
        .filter(|(_, minor)| *minor != 0)
        .map(|(name, minor)| format!("{name} {}", amount(minor)))
        .collect();
        text = format!("{text}: {}", parts.join(", "));
    }
    (label, text)
}
