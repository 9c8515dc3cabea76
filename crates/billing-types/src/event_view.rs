//! What an event shows of its invoice. See docs/reference/events.md.

use crate::collection::PersonReason;
use crate::currency::Currency;
use crate::entry::{Balance, EntryKind};
use crate::ids::Reference;
use crate::own_charge::OwnDebt;
use crate::status::InvoiceStatus;

/// An invoice as an application keeps it. Each change of an own invoice's view has an event.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventInvoiceView {
    pub status: InvoiceStatus,
    /// Its application may read it with `GetOwnInvoice`.
    pub is_own: bool,
    /// None: it is not stated yet.
    pub debt: Option<OwnDebt>,
    pub version: Option<u64>,
    /// Its `to_refund` is what the application may refund without a person.
    pub balance: Balance,
    /// The need that the audit log has announced. A need that it lacks could end without an event.
    pub need: Option<PersonReason>,
    /// The oldest first. The ledger includes the entries that count in no sum, such as struck payments.
    pub entries: Vec<EventEntryView>,
}

/// An entry of an [`EventInvoiceView`].
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventEntryView {
    /// Its id in the journal and in the audit log.
    pub recorded_id: Reference,
    /// The provider's id, if a later report has brought that. Otherwise `recorded_id`.
    pub id: Reference,
    /// A refund or a dispute names its payment by that payment's `id`.
    pub kind: EntryKind,
    pub currency: Option<Currency>,
    /// Its amount before any correction.
    pub first_amount: u64,
    pub amount: u64,
    /// The part of `amount` that counts on this invoice. 0: the entry does not count.
    pub counted: u64,
}
