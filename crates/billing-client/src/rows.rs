//! An operator's answer about the row of a table.

use billing_core::OutOfBounds;
use billing_proto::{Failure, v1};

use crate::{balances::out_of_bounds, client::Client};

impl Client {
    /// Says that the open amount of the invoice's row already counts this payment, and returns the
    /// invoice's new status. If the row asks for 50 after a payment of 30, then 50 is due, not 20.
    /// A `payments` query overrules this. Safe to repeat.
    pub async fn count_payment(
        &self,
        invoice_id: &str,
        entry_id: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let refuse = |field, bound| Err(out_of_bounds(OutOfBounds::new(field, bound)));
        let found = self.get_balance(invoice_id, false).await?;
        if found.source.is_empty() || found.row_closed || found.row_open_minor == 0 {
            return refuse("invoice_id", "that of an open row, in an upgraded cluster");
        }
        let mut entries = found.balance.unwrap_or_default().entries;
        // Workers book our own payments. Only after a dispute does the shop book the rest of one.
        let is_disputed = entries.iter().any(|it| {
            it.kind() == v1::EntryKind::Dispute && it.payment_id == entry_id && !it.struck
        });
        let is_asked =
            |it: &v1::Entry| it.doubtful && (!it.own || is_disputed) && it.payment_id.is_empty();
        entries.retain(|it| it.counted_by_source || (it.entry_id == entry_id && is_asked(it)));
        if entries.iter().all(|it| it.entry_id != entry_id) {
            return refuse("reference", "that of a payment which the REVIEW asks about");
        }
        let mut row = v1::Row::new(v1::Invoice {
            amount_minor: found.row_open_minor,
            due_at: None,
            ..found.invoice.and_then(|it| it.invoice).unwrap_or_default()
        });
        row.remainder = true;
        row.counted_payment_ids = entries.into_iter().map(|it| it.entry_id).collect();
        let refused = self
            .report_rows(&found.source, vec![row])
            .await?
            .refused
            .pop();
        match refused.and_then(|it| it.rejection?.try_into().ok()) {
            Some(rejection) => Err(Failure::Rejected(rejection)),
            None => Ok(self.get_invoice(invoice_id, false).await?.status()),
        }
    }
}
