//! Checks why invoices are FAILED. After a bank's decline the customer must act. In all other cases
//! the customer may be able to pay, and an operator must act.

use billing_explain::invoice::is_by_bank;

use super::{Check, check::listed};
use crate::{
    output::{InvoiceFacts, invoice::last_decline},
    text::{counted, quoted},
};

/// How many invoices the check names.
const NAMED_MAX: usize = 3;

/// The FAILED invoices that were read so far.
#[derive(Debug, Default)]
pub struct FailedInvoices {
    declined: u64,
    not_declined: u64,
    /// The id and the cause of the first invoices that no bank declined.
    named: Vec<(String, String)>,
    /// Why the remaining invoices were not read.
    pub unread: Option<String>,
}

impl FailedInvoices {
    /// Counts one FAILED invoice, as declined by a bank or not. Keeps the id and the cause of the
    /// first few that were not.
    pub fn add(&mut self, invoice: &InvoiceFacts) {
        let cause = match last_decline(invoice) {
            // The newest decline may be older than that payment.
            _ if invoice.sums().disputed > 0 => "the bank took money back",
            _ if invoice.has_struck_loss() => "its payment was struck",
            Some(code) if !is_by_bank(code) => code,
            Some(_) => {
                self.declined += 1;
                return;
            }
            None => "no payment was found",
        };
        self.not_declined += 1;
        if self.named.len() < NAMED_MAX {
            self.named
                .push((invoice.invoice_id().to_owned(), cause.to_owned()));
        }
    }

    /// Warns if an invoice is FAILED without a bank's decline, or if not all could be read.
    pub fn check(&self) -> Check {
        let list = "billingctl invoice list --status failed";
        let Some((first, _)) = self.named.first() else {
            return match (&self.unread, self.declined) {
                (Some(why), _) => Check::warn(
                    "failed",
                    format!("not all FAILED invoices were read: {why}"),
                    list,
                ),
                (None, 0) => Check::ok("failed", "no invoice is FAILED"),
                (None, count) => Check::ok("failed", format!("{count} FAILED after a decline")),
            };
        };
        let named = self
            .named
            .iter()
            .map(|(id, cause)| format!("{id} ({cause})"));
        let said = format!(
            "{}{} FAILED without a bank's decline: {}",
            self.unread.as_ref().map_or("", |_| "at least "),
            counted(self.not_declined, "invoice"),
            listed(named, self.not_declined)
        );
        let next = format!(
            "remove the cause, then retry or cancel each: billingctl invoice explain {}\nall of them: {list}",
            quoted(first)
        );
        Check::warn("failed", said, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::Level;

    fn failed(notes: &[&str]) -> FailedInvoices {
        let mut failed = FailedInvoices::default();
        for note in notes {
            let mut invoice = InvoiceFacts::default();
            invoice.note = (*note).to_owned();
            failed.add(&invoice);
        }
        failed
    }

    #[test]
    fn only_the_decline_of_a_bank_is_ok() {
        for (note, level) in [
            ("declined: stolen_card", Level::Ok),
            ("declined: invalid_account", Level::Ok),
            ("declined: payment_method_provider_decline", Level::Ok),
            ("declined: amount_too_small", Level::Warn),
            ("declined: rate_limited", Level::Warn),
            ("", Level::Warn),
        ] {
            assert_eq!(failed(&[note]).check().level, level, "{note}");
        }
    }

    #[test]
    fn invoices_that_were_not_read_are_not_called_ok() {
        let mut some = failed(&["declined: stolen_card"]);
        some.unread = Some("no leader".to_owned());
        assert_eq!(some.check().level, Level::Warn);
    }
}
