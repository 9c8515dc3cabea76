//! Says which audit records are events of an invoice, and gives a record to the changes that have no
//! other. Like a need, such a change is stored as a `Postponed` without an invoice, which older
//! programs read.

use super::{AuditEvent, AuditRecord};
use crate::ids::{Detail, InvoiceId, Reference};

// These follow the invoice. Audit logs keep them, so they never change.
const NEED_ENDED: &str = " no longer needs a person";
const ENTRY_COUNTS: &str = " counts the entry ";
const ENTRY_DROPPED: &str = " drops the entry ";
const OTHER: &str = " has changed";

/// A change of an invoice that no other audit record of its command tells.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotedChange {
    NeedEnded,
    /// The entry has begun to count, or counts with another amount or under another id.
    EntryCounts(Reference),
    /// The entry no longer counts.
    EntryDropped(Reference),
    /// The status or a sum has changed, as when the lease of a running charge expires.
    Other,
}

impl NotedChange {
    /// Returns the event of its record, with a text such as `inv-7 drops the entry pay_2`.
    #[must_use]
    pub fn event(&self, invoice: &InvoiceId) -> AuditEvent {
        // Both ids may have any words, so the entry's must be one word to tell them apart.
        let word = |entry: &Reference| entry.as_str().replace('%', "%25").replace(' ', "%20");
        let text = match self {
            Self::NeedEnded => format!("{invoice}{NEED_ENDED}"),
            Self::EntryCounts(entry) => format!("{invoice}{ENTRY_COUNTS}{}", word(entry)),
            Self::EntryDropped(entry) => format!("{invoice}{ENTRY_DROPPED}{}", word(entry)),
            Self::Other => format!("{invoice}{OTHER}"),
        };
        let reason = Detail::stored(&text);
        AuditEvent::Postponed { reason }
    }

    fn parse(text: &str) -> Option<(&str, Self)> {
        if let Some(invoice) = text.strip_suffix(NEED_ENDED) {
            return Some((invoice, Self::NeedEnded));
        }
        if let Some(invoice) = text.strip_suffix(OTHER) {
            return Some((invoice, Self::Other));
        }
        let (start, word) = text.split_at(text.rfind(' ')? + 1);
        let entry = Reference::new(&word.replace("%20", " ").replace("%25", "%")).ok()?;
        match start.strip_suffix(ENTRY_COUNTS) {
            Some(invoice) => Some((invoice, Self::EntryCounts(entry))),
            None => Some((
                start.strip_suffix(ENTRY_DROPPED)?,
                Self::EntryDropped(entry),
            )),
        }
    }
}

impl AuditRecord {
    /// Returns the change that this record notes, and its invoice. None: it is another record.
    #[must_use]
    pub fn noted_change(&self) -> Option<(InvoiceId, NotedChange)> {
        let (AuditEvent::Postponed { reason: text }, None) = (&self.what, &self.invoice) else {
            return None;
        };
        let (invoice, change) = NotedChange::parse(text.as_str())?;
        Some((InvoiceId::stored(invoice), change))
    }

    /// Returns the invoice for which the nodes serve this record as an event. None: it is no event.
    #[must_use]
    pub fn event_invoice(&self) -> Option<InvoiceId> {
        if self.what.is_silent() {
            return None;
        }
        self.invoice
            .clone()
            .or_else(|| self.person_needed().map(|need| need.invoice))
            .or_else(|| self.noted_change().map(|(invoice, _)| invoice))
    }

    /// Returns the id of the entry or the open dispute that this record is about, if any.
    #[must_use]
    pub fn event_entry(&self) -> Option<Reference> {
        if let Some(entry) = self.what.entry() {
            return Some(entry.clone());
        }
        match self.noted_change()?.1 {
            NotedChange::EntryCounts(id) | NotedChange::EntryDropped(id) => Some(id),
            NotedChange::NeedEnded | NotedChange::Other => None,
        }
    }
}

impl AuditEvent {
    /// Whether its record is no event for applications, even if it has an invoice.
    #[doc(hidden)]
    #[must_use]
    pub fn is_silent(&self) -> bool {
        match self {
            // The record before this one is the event.
            Self::EntryRecorded { kind, .. } => kind.is_money_in(),
            Self::LookedUpNone { counts } => !counts,
            Self::ObjectAttached { .. } => true,
            other => other.lease().is_some(),
        }
    }

    /// Returns the id of the entry or the open dispute that its fields name.
    #[doc(hidden)]
    #[must_use]
    pub fn entry(&self) -> Option<&Reference> {
        match self {
            Self::Charged { reference: id }
            | Self::MarkedPaid { reference: id }
            | Self::PaymentStruck { reference: id, .. }
            | Self::EntryRecorded { id, .. }
            | Self::EntryCorrected { id, .. }
            | Self::DisputeOpened { id, .. }
            | Self::DisputeWon { id }
            | Self::PaymentSplit { payment: id, .. }
            | Self::RefundExplained { refund: id, .. } => Some(id),
            Self::Undone { entry, .. } => entry.as_ref(),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::OutOfBounds;

    #[test]
    fn a_change_reads_back_whatever_words_its_ids_have() -> Result<(), OutOfBounds> {
        let ids = [
            "inv-7",
            "changed",
            "a has changed",
            "a drops the entry b",
            "50%20 %",
        ];
        for invoice in ids {
            for entry in ids {
                let entry = Reference::new(entry)?;
                for change in [
                    NotedChange::NeedEnded,
                    NotedChange::EntryCounts(entry.clone()),
                    NotedChange::EntryDropped(entry),
                    NotedChange::Other,
                ] {
                    let text = change.event(&InvoiceId::new(invoice)?).detail();
                    assert_eq!(NotedChange::parse(&text), Some((invoice, change)));
                }
            }
        }
        assert_eq!(NotedChange::parse("inv-7 needs a person: failed"), None);
        Ok(())
    }
}
