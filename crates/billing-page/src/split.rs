//! What the form of a split is about: the payment, the invoices that wait for a part of it, and the
//! parts that fit. Changes nothing.

use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_proto::v1::{InvoiceStatus, NextStepKind};
use billing_types::limits::PAGE_MAX;

use crate::actions::{Action, divisible};
use crate::error::ActionError;
use crate::selection::Selection;
use crate::visit::Visit;

/// A form has a field for this many invoices. The next form has the others.
const STOPPED_SHOWN_MAX: usize = 25;
/// The search for stopped invoices reads this many pages of the invoices in review.
const REVIEW_PAGES_MAX: usize = 10;

/// A payment that an operator divides among invoices.
pub struct Split {
    /// The invoice on which the payment is recorded.
    pub holder: InvoiceFacts,
    pub payment: EntryFacts,
    /// The invoices that wait for the split. The first is that of the ledger's next step. Empty:
    /// the operator names the other invoice.
    pub stopped: Vec<StoppedInvoice>,
}

/// An invoice that is not charged until an operator says how much of a payment is for it.
pub struct StoppedInvoice {
    pub id: String,
    /// The part of its debt that no money covers, in minor units.
    pub lacking: i64,
}

impl Split {
    /// As [`Split::read`], if the action is a split.
    pub async fn read_for(
        action: Action,
        visit: &Visit<'_>,
        state: &InvoiceFacts,
        entry: &str,
        other_invoice: &str,
    ) -> Result<Option<Split>, ActionError> {
        if action != Action::Split {
            return Ok(None);
        }
        Split::read(visit, state, entry, other_invoice)
            .await
            .map(Some)
    }

    /// Reads the payment `entry`, or else that of the next step, or else the newest. `entry` and
    /// `other_invoice` come from the form, and may be empty. Reads the node's own copy, which is at
    /// least as new as `state`.
    async fn read(
        visit: &Visit<'_>,
        state: &InvoiceFacts,
        entry: &str,
        other_invoice: &str,
    ) -> Result<Split, ActionError> {
        let step = state.step().unwrap_or_default();
        let (holder, first) = match step.kind {
            _ if !entry.is_empty() => (state.clone(), ""),
            NextStepKind::SplitPayment => (state.clone(), step.other_invoice_id()),
            NextStepKind::TakeShare => {
                let holder = visit.api.invoice(step.other_invoice_id(), true).await;
                (holder.map_err(ActionError::of_read)?, state.invoice_id())
            }
            _ => (state.clone(), ""),
        };
        let payment = if entry.is_empty() {
            divisible(&holder).max_by_key(|payment| payment.id.as_str() == step.entry_id())
        } else {
            divisible(&holder).find(|payment| payment.id.as_str() == entry)
        };
        let mut split = Split {
            payment: payment.ok_or(ActionError::Stale)?.clone(),
            holder,
            stopped: Vec::new(),
        };
        let is_asked = !first.is_empty() && first != split.holder.invoice_id();
        if is_asked && other_invoice.is_empty() {
            split.stopped.push(StoppedInvoice {
                id: first.to_owned(),
                lacking: step.amount.cast_signed(),
            });
            split.find_other_stopped(visit).await?;
        }
        Ok(split)
    }

    /// A next step names only one invoice, so this searches the reviews for the others.
    async fn find_other_stopped(&mut self, visit: &Visit<'_>) -> Result<(), ActionError> {
        let reviews = Selection {
            status: InvoiceStatus::Review,
            ..Selection::default()
        };
        let mut token = String::new();
        for _ in 0..REVIEW_PAGES_MAX {
            let page = reviews.read(&visit.api, PAGE_MAX as u32, &token, true);
            let (invoices, next) = page.await.map_err(ActionError::of_read)?;
            for other in &invoices {
                let step = other.step().unwrap_or_default();
                let waits = step.kind == NextStepKind::TakeShare
                    && step.other_invoice_id() == self.holder.invoice_id()
                    && step.entry.as_ref() == Some(&self.payment.id);
                let id = other.invoice_id().to_owned();
                if waits && id != self.holder.invoice_id() && id != self.stopped[0].id {
                    let lacking = step.amount.cast_signed();
                    self.stopped.push(StoppedInvoice { id, lacking });
                }
            }
            if next.is_empty() {
                break;
            }
            token = next;
        }
        self.stopped.truncate(STOPPED_SHOWN_MAX);
        Ok(())
    }

    /// Returns the part of the payment that is neither given away nor gone back.
    pub fn left_minor(&self) -> i64 {
        self.holder.kept_minor(&self.payment).max(0)
    }

    /// Returns the part of the payment that its own invoice does not need.
    pub fn spare_minor(&self) -> i64 {
        let excess = self.holder.net_paid_minor() - self.holder.sums().owed.cast_signed();
        excess.clamp(0, self.left_minor())
    }

    /// Returns the part that this invoice has of the payment already.
    pub fn given_minor(&self, invoice_id: &str) -> i64 {
        let split = self.holder.undoable().iter().find(|action| {
            action.entry.as_ref() == Some(&self.payment.id)
                && action.other_invoice_id() == invoice_id
                && action.other_invoice.is_some()
        });
        split.map_or(0, |action| action.amount.cast_signed())
    }

    /// Returns a part for each stopped invoice. Empty: the payment's own invoice needs all of it,
    /// so no sum shows its purpose.
    pub fn proposed_parts(&self) -> Vec<i64> {
        let lacking: Vec<_> = self.stopped.iter().map(|other| other.lacking).collect();
        match self.spare_minor() {
            0 => Vec::new(),
            spare => fitting_parts(spare, &lacking),
        }
    }
}

/// Divides `spare` among invoices that lack these amounts. An invoice that lacks exactly `spare`
/// gets it all. Otherwise each gets as much as it lacks, in order, while money is left.
fn fitting_parts(spare: i64, lacking: &[i64]) -> Vec<i64> {
    let mut parts = vec![0; lacking.len()];
    if let Some(exact) = lacking.iter().position(|amount| *amount == spare) {
        parts[exact] = spare;
        return parts;
    }
    let mut left = spare;
    for (part, amount) in parts.iter_mut().zip(lacking) {
        *part = left.min(*amount);
        left -= *part;
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_exceed_neither_the_spare_money_nor_a_debt() {
        assert_eq!(fitting_parts(70, &[50, 20]), [50, 20]);
        assert_eq!(fitting_parts(50, &[30, 50]), [0, 50]);
        assert_eq!(fitting_parts(60, &[50, 20, 20]), [50, 10, 0]);
        assert_eq!(fitting_parts(90, &[50]), [50]);
    }
}
