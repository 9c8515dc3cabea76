//! Carries an undo, a correction or a strike to the invoices that share a payment with its own.

use billing_types::{InvoiceId, Rejection, Reply, StrikePayment};

use super::splits::check_keeps_outflows;
use crate::ledger::Ledger;
use crate::ledger::money::{MoneyChangeCause, check_room, strike_entry};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

impl Ledger {
    /// Runs an undo or a correction, and carries it to the invoices that share a payment with this
    /// one. If more of a payment is left over afterwards, the ledger asks again whom it is for.
    pub(crate) fn mend(
        &mut self,
        id: &InvoiceId,
        change: impl FnOnce(&mut Context, &mut InvoiceHandle) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        let before = self.invoice(id).map(Invoice::account);
        let reply = self.on_invoice(id, &(), |cx, invoice, ()| change(cx, invoice))?;
        let (Some(before), Some(after)) = (before, self.invoice(id).map(Invoice::account)) else {
            return Ok(reply);
        };
        let has_more_left = after.sums.excess() > before.sums.excess();
        for line in after
            .book
            .lines
            .iter()
            .filter(|line| line.kind().is_money_in())
        {
            let payment = (id.clone(), line.id().clone());
            self.update_shares(&payment, MoneyChangeCause::Correction);
            if line.posting.own {
                continue;
            }
            let was_received = before.received().any(|old| old.id() == line.id());
            if has_more_left || !was_received || after.book.shares.len() < before.book.shares.len()
            {
                self.review_split_again(&payment);
            }
        }
        let status = self.invoice(id).map(Invoice::status);
        Ok(status.map_or(reply, |status| Reply::Status { status }))
    }

    /// Voids an entry. The others decide the status, and only an operator starts another charge.
    /// The strike of a share takes its split back.
    pub(crate) fn strike(&mut self, strike: &StrikePayment) -> Result<Reply, Rejection> {
        let id = &strike.reference;
        let account = self.invoice(&strike.invoice).map(Invoice::account);
        let share = account
            .as_ref()
            .and_then(|account| account.book.line(id))
            .filter(|line| line.counts);
        let holder = share
            .and_then(|share| self.invoice(share.posting.share_of.as_ref()?))
            .filter(|holder| holder.account().book.share(id, &strike.invoice).is_some());
        if let Some((share, holder)) = share.zip(holder) {
            check_keeps_outflows(share, 0)?;
            check_room(holder)?;
            let payment = (holder.id.clone(), id.clone());
            self.append_split(&payment, &strike.invoice, 0, MoneyChangeCause::Other);
        }
        self.on_invoice(&strike.invoice, strike, strike_entry)
    }
}
