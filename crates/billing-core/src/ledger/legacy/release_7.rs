//! The check by which release 7 tells a repeated return or refund. It knows no reversals.

use crate::command::MoneyBack;
use crate::ids::{AmountMinor, Reference};
use crate::ledger::own_charge::reversals::BackKind;
use crate::ledger::record::state::Invoice;
use crate::rejection::{Rejection, invalid};

impl Invoice {
    /// Whether the journal has this return or refund of the payment. Refuses the id of any other
    /// entry, and another amount than the recorded one.
    pub(crate) fn has_money_back(
        &self,
        payment: &Reference,
        back: &MoneyBack,
        kind: BackKind,
    ) -> Result<bool, Rejection> {
        let account = self.account();
        let Some(known) = account.book.line(&back.id) else {
            return Ok(false);
        };
        let of = known
            .kind()
            .payment()
            .and_then(|entry| account.book.line(entry));
        let is_same = |entry: &Reference| {
            *known.kind() == kind.of(entry)
                && (entry == payment || self.provider_id_of(entry) == payment)
        };
        let Some(of) = of.filter(|of| is_same(of.id())) else {
            let bound = format!("new: it names another {}", known.kind().word());
            return Err(invalid("id", bound));
        };
        let recorded = known.posting.amount.map_or(0, AmountMinor::get);
        if back.amount.get().min(of.amount) != recorded {
            let bound = format!("{recorded}, as recorded for {}", back.id);
            return Err(invalid("amount_minor", bound));
        }
        Ok(true)
    }
}
