//! Gives two kinds of audit record a form that older programs read: an invoice needs a person, and a
//! person or an application has decided something about it.
//!
//! A program of 0.2 to 0.4 neither verifies a log nor serves events past a kind of record that it
//! does not know, and the first failed invoice needs a person. So a need is stored as a `Postponed`
//! without an invoice. A worker's own `Postponed` always has one. An older program therefore counts
//! the need for no invoice, and shows its text only in the whole log.

use super::{AuditEvent, AuditRecord};
use crate::collection::PersonReason;
use crate::ids::{Detail, FencingToken, InvoiceId};

/// Stands between the invoice and the reason. Audit logs keep it, so it never changes.
const NEEDS: &str = " needs a person: ";

/// An invoice has begun to need a person, or needs one for another reason than before.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PersonNeeded {
    pub invoice: InvoiceId,
    pub reason: PersonReason,
}

impl PersonNeeded {
    /// Returns the event of its record, with a text such as `inv-7 needs a person: failed`.
    pub fn event(&self) -> AuditEvent {
        let text = format!("{}{NEEDS}{}", self.invoice, self.reason.as_str());
        let reason = Detail::stored(&text);
        AuditEvent::Postponed { reason }
    }

    /// For the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn new(invoice: InvoiceId, reason: PersonReason) -> Self {
        Self { invoice, reason }
    }
}

impl AuditRecord {
    /// Returns the words of a decision, such as a row's total or a deferral, or None for another
    /// record. It is stored as a `Postponed` without a token, which no worker can send.
    #[must_use]
    pub fn decision(&self) -> Option<&Detail> {
        match &self.what {
            AuditEvent::Postponed { reason } if self.token == FencingToken::NONE => {
                self.invoice.as_ref().map(|_| reason)
            }
            _ => None,
        }
    }

    /// Returns the need that this record announces. None: it is another record.
    #[must_use]
    pub fn person_needed(&self) -> Option<PersonNeeded> {
        let (AuditEvent::Postponed { reason: text }, None) = (&self.what, &self.invoice) else {
            return None;
        };
        let (invoice, name) = text.as_str().rsplit_once(NEEDS)?;
        let mut reasons = PersonReason::ALL.into_iter();
        Some(PersonNeeded {
            invoice: InvoiceId::stored(invoice),
            reason: reasons.find(|reason| reason.as_str() == name)?,
        })
    }
}
