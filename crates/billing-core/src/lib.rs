//! The ledger: decides who holds the lease on an invoice, which charge attempt is open, and what an
//! outcome proves. Reads no clock, does no I/O and uses no randomness, so the same log gives the
//! same state on every replica, byte for byte. See docs/internals/ledger.md.

mod applied;
mod cow;
mod digest;
mod key_set;
mod recent;
mod refusal;
mod table;

pub mod audit;
pub mod books;
pub mod collection;
pub mod command;
pub mod currency;
pub mod day;
pub mod debt;
mod deferral;
pub mod entry;
pub mod extension;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod ids;
pub mod journal;
pub mod journal_view;
pub mod ledger;
pub mod legacy_entry;
pub mod limits;
pub mod lost_change;
pub mod money;
pub mod order;
pub mod own_charge;
pub mod own_invoice;
pub mod own_payment;
pub mod payment_check;
pub mod query;
pub mod rejection;
pub mod release;
pub mod reply;
pub mod row_question;
pub mod rules;
pub mod snapshot;
mod status;
mod unpaid_cause;

pub use books::{BooksView, RowReading, RowSums, RowTotal};
pub use collection::{
    Collection, CollectionFilter, CollectionView, Deferral, PersonReason, TriedMethods, Unfinished,
    Unpaid, UnpaidCause,
};
pub use command::*;
pub use currency::Currency;
pub use day::{Day, Month};
pub use debt::{
    Awaited, FormerPayer, InvoiceNextStep, NextStepKind, Owner, RegisteredSource, Stated,
    StopReason,
};
pub use entry::{Balance, EntryKind, EntryView, PayingCustomer, VoidReason};
pub use ids::*;
pub use journal::{DisputeStage, EntryDate, OpenDispute};
pub use journal_view::{
    AcceptedAmount, ActionKind, JournalView, Movement, RuleChange, UndoWarning, UndoableAction,
};
pub use ledger::audit::{
    AuditEvent, AuditRecord, BrokenChain, CHAIN_START, ChainHash, chain_hash, verify_chain,
};
pub use ledger::{
    Archived, BadSnapshot, Broken, Config, Group, InvoiceFilter, InvoiceMovements, Ledger,
    ListPlace, Listing, MovementFilter, PeekWork, Period, PersonNeeded, SearchKey, SumKind, Sums,
    Total, Workload, archived_movements, movement_keys, reads_record,
};
pub use lost_change::{LostChange, LostChangeKind};
pub use money::Money;
pub use order::OrderView;
pub use own_charge::{
    DoubtedPaymentView, LookUpTicket, LostPaymentView, OwnAttemptView, OwnChargeState,
    OwnChargeView, OwnDebt, OwnPermission, PendingPaymentView,
};
pub use own_invoice::OwnInvoiceView;
pub use refusal::{RefusalKind, refusal_kind};
pub use rejection::{Bound, MembershipReason, Rejection};
pub use reply::*;
pub use row_question::{Rise, VoidRowAnswer};

// The names before version 0.5. Programs reach these types through the client and the gate.
#[doc(hidden)]
pub use self::{
    AttemptOutcome as Outcome, AuditEvent as What, InvoiceNextStep as NextStep,
    Resolution as Verdict,
};
