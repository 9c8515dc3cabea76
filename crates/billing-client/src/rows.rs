//! Records what an operator knows about an invoice's row in the user's own database table.

use billing_proto::{Failure, balance, v1};

use crate::{balances::out_of_bounds, client::Client, debts::check_accepted};

impl Client {
    /// Records that the open amount of the invoice's row already counts this payment, and returns
    /// the invoice's new status. If the row asks for 50 after a payment of 30, then 50 is due
    /// rather than 20. The source's `payments` query overrules this. Refused unless the row is open
    /// and the invoice is in REVIEW because of this payment. Safe to repeat.
    pub async fn count_payment(
        &self,
        invoice_id: &str,
        entry_id: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let found = self.get_balance(invoice_id, false).await?;
        let row = balance::row_counting(&found, entry_id).map_err(out_of_bounds)?;
        check_accepted(self.report_rows(&found.source, vec![row]).await?)?;
        Ok(self.get_invoice(invoice_id, false).await?.status())
    }
}
