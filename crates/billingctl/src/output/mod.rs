//! How answers look: each kind of answer has its JSON for programs and its lines or cells for
//! people in one place, and [`Printer`] writes the one that was asked for. Calls no node.

pub mod access;
pub mod audit;
pub mod backup;
pub mod bundle;
pub mod certificate;
mod deferred;

pub mod invoice;
mod invoice_row;
pub mod lease;
pub mod movement;
pub mod node;
pub mod own_charge;
mod printer;
pub mod story;
mod table;
pub mod token;
pub mod undoable;

pub use billing_explain::{
    facts::InvoiceFacts,
    fields::InvoiceRow,
    json::{self, Json},
};
pub use deferred::DeferredErrors;
pub use printer::{Card, Listing, Printer, Row};
