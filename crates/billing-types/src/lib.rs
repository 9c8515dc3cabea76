//! The types of billingd: ids, money, commands, replies, rejections and audit records. Clients and
//! tools need only these, and no ledger. Reads no clock, does no I/O and uses no randomness.
//!
//! Start at [`Command`], [`Reply`] and [`Rejection`]. The rules are in `billing-leases` and
//! `billing-core`, to which the paths below `ledger/` in these comments refer.

mod addition;
pub mod audit;
pub mod books;
pub mod collection;
pub mod command;
pub mod currency;
pub mod day;
pub mod debt;
pub mod decode_error;
mod deferral;
pub mod entry;
pub mod event_view;
pub mod extension;
pub mod ids;
pub mod journal;
pub mod journal_view;
pub mod legacy_entry;
pub mod limits;
pub mod look_up;
mod look_up_ticket;
pub mod lost_change;
pub mod money;
pub mod order;
pub mod own_charge;
pub mod own_invoice;
pub mod own_payment;
pub mod own_sum;
pub mod query;
mod refusal;
pub mod rejection;
pub mod release;
pub mod reply;
pub mod row_question;
pub mod rules;
mod shared_text;
pub mod snapshot;
mod status;
pub mod sums_question;
pub mod time_range;
pub mod unnamed;
mod unpaid_cause;

pub use addition::Addition;
pub use audit::{
    AuditEvent, AuditRecord, BrokenChain, CHAIN_START, ChainHash, PersonNeeded, chain_hash,
    verify_chain,
};
pub use books::{BooksView, PaymentLine, RowReading, RowSums, RowTotal};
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
pub use journal::{DisputeStage, Doubt, EntryDate, Fact, FactKind, OpenDispute, Origin, Posting};
pub use journal_view::{
    AcceptedAmount, ActionKind, JournalView, Movement, RuleChange, UndoWarning, UndoableAction,
};
pub use look_up::{LookUpProof, LostEntries, SearchQuestion};
pub use look_up_ticket::SearchTicket;
pub use lost_change::{LostChange, LostChangeKind};
pub use money::Money;
pub use order::OrderView;
pub use own_charge::{
    DoubtedPaymentView, LookUpTicket, LostPaymentView, OwnAttemptView, OwnChargeState,
    OwnChargeView, OwnDebt, OwnPermission, PendingPaymentView,
};
pub use own_invoice::OwnInvoiceView;
pub use own_payment::UnrecordedNews;
pub use own_sum::OwnSum;
pub use query::{InvoiceMovements, MovementFilter, PeekWork, Period, Workload};
pub use refusal::{RefusalKind, refusal_kind};
pub use rejection::{Bound, MembershipReason, Rejection, invalid};
pub use reply::*;
pub use row_question::{Rise, VoidRowAnswer};
pub use snapshot::{BadSnapshot, Broken};
pub use time_range::TimeRange;
