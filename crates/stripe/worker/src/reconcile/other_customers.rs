//! The charges that name an invoice, and that another customer than its payer has made. They pay
//! nothing until an operator confirms them, so they are neither right nor an overpayment. Does no
//! I/O.

use billing_client::v1::VoidReason;
use billing_gate::PayerMatch;

use super::case::{ChargeWithReturns, InvoiceCase};
use super::ledger::ComparedInvoice;
use super::report::{Finding, FindingKind};

impl InvoiceCase {
    /// Moves those charges from `charges` to `by_others`.
    pub fn set_aside_other_customers(&mut self) {
        let ledger = &self.ledger;
        let is_by_other = |known: &mut ChargeWithReturns| {
            let entry = ledger.entry_of(&known.charge);
            match known.payer {
                _ if ledger.bill.is_none() => false,
                PayerMatch::OtherCustomer(_) => true,
                PayerMatch::PayerUnknown(_) if entry.is_none() => true,
                _ => entry.is_some_and(|entry| entry.void_reason() == VoidReason::OtherCustomer),
            }
        };
        self.by_others = self.charges.extract_if(.., is_by_other).collect();
    }

    /// Returns the charges by other customers about which an operator must still decide. Leaves out
    /// a running one, and one that has gone back and that no open invoice could count.
    pub fn undecided_payments(&self) -> impl Iterator<Item = &ChargeWithReturns> {
        let ledger = &self.ledger;
        self.by_others
            .iter()
            .filter(|known| match ledger.entry_of(&known.charge) {
                Some(entry) => entry.doubtful || !entry.struck,
                None if known.is_pending() || ledger.has_struck(&known.charge) => false,
                None => known.kept() > 0 || !ledger.is_closed(),
            })
    }

    /// Returns the finding about such a charge, without a next step. It names both customers.
    pub fn other_customer_finding(&self, known: &ChargeWithReturns) -> Finding {
        let bill = self.ledger.bill.as_ref();
        let detail = format!(
            "charged {} to {}, whom the ledger does not know as customer {}",
            known.money(known.charge.amount_minor),
            known.paid_by.customer().unwrap_or_default(),
            bill.map_or("", |bill| bill.customer.as_str())
        );
        self.finding(FindingKind::NotPaid, &[known.charge.reference()], detail)
    }
}
