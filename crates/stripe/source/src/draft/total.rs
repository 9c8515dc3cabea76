//! Drafts the query `total` from the parts of the amount in `owed`, so that total less paid is that
//! amount in every row.

use super::Drafter;
use super::amount::{AmountParts, null_if_any};
use crate::error::Error;

impl Drafter<'_> {
    /// Returns the query `total`, or `None` if the row has no paid amount that `on_paid` raises.
    /// Without that, a booked payment would look like a loss of other money.
    pub(super) async fn total_query(&self) -> Result<Option<String>, Error> {
        let findings = &self.findings;
        let (Some(parts), Some(has_id)) = (&findings.amount_parts, self.has_id()) else {
            return Ok(None);
        };
        let mut total = parts.first.clone();
        let mut deductions = parts.deductions.clone();
        let mut paid = Vec::new();
        if let Some(column) = findings.columns.get("amount_paid") {
            let number = format!("coalesce({}, 0)", self.inspector.number(column));
            if !self.is_changed(column) {
                return Ok(None);
            }
            if parts.is_balance {
                total += &format!(" + {number}");
            }
            paid.push(number);
        } else if parts.is_balance {
            let Some(whole) = self.total_beside_balance(parts).await? else {
                return Ok(None);
            };
            paid.push(format!("{whole} - {total}"));
            total = whole;
        }
        let booking = findings.booking.as_ref();
        if let Some(booking) = booking.filter(|booking| booking.is_complete)
            && let Some((deducted, sum)) = &booking.deducted_sum
        {
            deductions.retain(|term| term != deducted);
            paid.push(sum.clone());
        }
        // Any other deduction may be a credit note or a payment. If a deposit of 30 lowered the
        // total, billingd would advise its refund.
        if paid.is_empty() || !deductions.is_empty() {
            return Ok(None);
        }
        let total = self.rounded(parts.amount, &(total + &parts.additions.concat()));
        Ok(Some(format!(
            "SELECT {} AS total,\n       {} AS paid\nFROM {}\nWHERE {has_id}",
            null_if_any(&findings.lacks_number, &total),
            self.rounded(parts.amount, &paid.join(" + ")),
            self.inspector.table_name(self.inspector.table)
        )))
    }

    /// Returns the SQL for the table's only total, if `on_paid` lowers the balance and no open row
    /// has a higher balance than that total.
    async fn total_beside_balance(&self, parts: &AmountParts<'_>) -> Result<Option<String>, Error> {
        let [total] = self.totals()[..] else {
            return Ok(None);
        };
        if total.name == parts.amount.name || !self.is_changed(parts.amount) {
            return Ok(None);
        }
        let total = self.inspector.number(total);
        let misfits = format!("({} <= {total}) IS NOT TRUE", parts.first);
        Ok((self.count_owed(&misfits).await? == 0).then_some(total))
    }
}
