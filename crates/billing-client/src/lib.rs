//! The Rust client of billingd, a cluster that makes sure an invoice is charged once.
//!
//! ```no_run
//! use billing_client::{ChargeOutcome, Client, OwnCharge, OwnSubmission, RunOptions};
//!
//! # async fn pay(_: i64, _: &str) -> std::io::Result<String> { Ok(String::new()) }
//! # async fn charge() -> Result<(), Box<dyn std::error::Error>> {
//! let client = &Client::builder().endpoints(["127.0.0.1:7101"]).provider("acme").build()?;
//! client.submit_own_invoice(OwnSubmission::new("inv-7", 4900, "EUR", "cus_42")).await?;
//! let collect = |id: String| async move {
//!     let invoice = OwnCharge::new(&id, 4900, "EUR", "cus_42"); // From your database, each time.
//!     let call = client.charge_once(&invoice, "worker-1", |permission| async move {
//!         // Your one request to the provider. An error means that the outcome is unknown.
//!         let payment_id = pay(permission.amount_minor(), permission.key()).await?;
//!         Ok(ChargeOutcome::charged(&payment_id))
//!     });
//!     if call.await?.is_paid() {
//!         println!("{id} is paid");
//!     }
//!     Ok(())
//! };
//! client.run(collect, RunOptions::default()).await?; // In every instance, until `client.stop()`.
//! # Ok(())
//! # }
//! ```
//!
//! `make cluster` starts a cluster to try this on, and `examples/` holds programs for it.
//!
//! # What a lease promises
//!
//! While a lease is valid, the cluster grants no other lease on the same invoice.
//! [`LeaseGuard::is_valid`] and [`LeaseGuard::lost`] need no network: they compare a local clock,
//! which also counts while the machine is suspended, with the time of the last renewal.
//!
//! A lease does not stop a worker that hangs between its last check and its next request. So a
//! write that must not be done twice needs more than a lease:
//!
//! - For a charge, [`Client::charge_once`] records an attempt first. No other process charges the
//!   invoice until the outcome of that attempt is known.
//! - Other writes carry [`LeaseGuard::token`]. The system that receives them refuses a token that
//!   is lower than the highest it has seen.
//!
//! # After a failure
//!
//! Each call ends with a result or a [`Failure`], which says whether anything happened:
//!
//! | failure | what happened | what to do |
//! |---|---|---|
//! | [`Failure::Rejected`] | nothing: the cluster refused | read the reason in the [`Rejection`] |
//! | [`Failure::NotApplied`] | nothing | call again, or give up |
//! | [`Failure::Unknown`] | perhaps the change, perhaps nothing | see the function's description |
//!
//! A function that only reads never fails with `Unknown`.
//!
//! Each function that changes something says what to do after `Unknown`: call it again where that
//! is safe, otherwise read the invoice first. The client has already repeated the call for 10
//! seconds where that is safe. See [`ClientBuilder::deadline`].
//!
//! A lost lease or session stays lost, so a repeat with it fails too. Acquire a new lease, or open
//! a new session. [`LeaseGuard::is_valid`] and [`Session::is_valid`] tell.
//!
//! # Tasks and threads
//!
//! [`Client`] and [`Session`] are cheap to clone, and any thread may use them. Two tasks that
//! acquire a lease through the same session exclude each other like two processes. Calls need a
//! tokio runtime. The runtime that opens a session also keeps it alive, so it must not be blocked.

#![warn(missing_docs)]

mod access;
mod ask_release;
mod attempt;
mod audit;
mod background;
mod backup;
mod balances;
mod calls;
mod charges;
mod client;
mod cluster;
mod collection;
mod copies;
mod deadline;
mod debts;
mod ending;
mod events;
mod find_ledger;
mod guard;
mod holders;
mod invoices;
mod journal;
mod keeper;
mod lanes;
mod lease_check;
mod leases;
mod node_state;
mod nodes;
mod open_call;
mod overdue;
mod own_charge;
mod pages;
mod pipe;
mod pipelined;
mod release;
mod reports;
mod request_size;
mod rest;
mod rows;
mod same_cluster;
mod same_ledger;
mod sends;
mod seqs;
mod session;
mod streams;
#[cfg(feature = "superseded")]
mod superseded;
mod unary;
mod wait;
mod watch;

pub use access::is_denied;
pub use attempt::ChargeAttempt;
pub use backup::Backup;
pub use billing_proto::{Failure, v1};
pub use billing_tls::{Credentials, CredentialsError, Tls, Token};
pub use billing_types::{AttemptOutcome, FencingToken, Rejection, SessionId, Terms};
pub use charges::Begun;
pub use client::{BuildError, Client, ClientBuilder};
pub use deadline::Loss;
pub use events::EventsError;
pub use guard::{AcquireOptions, LeaseGuard};
pub use invoices::Submitted;
pub use own_charge::{
    ChargeError, ChargeOutcome, ChargeResult, DueOptions, Found, LookUp, LookUpOutcome, OwnCharge,
    OwnEntry, OwnSubmission, PaymentFailure, PaymentNews, PaymentStatus, Permission, RunOptions,
};
pub use release::RELEASE_MIN;
pub use session::{Claimed, ClaimedInvoice, Session, SessionOptions, WorkerSession};
pub use watch::{WatchOptions, Watched};

/// The types inside [`Terms`], [`AttemptOutcome`], [`Rejection`], [`Failure`] and the messages of
/// [`v1`], and the types that a few functions return.
///
/// A text or a number with bounds is made with `new` or `parse`, which fail with
/// [`OutOfBounds`](types::OutOfBounds).
pub mod types {
    pub use billing_env::{BootTime, Env};
    pub use billing_types::{
        AccountId, AmountMinor, AttemptNumber, Bound, Charged, Currency, DeclineCode, Detail,
        Evidence, Finality, Fingerprint, HolderId, IdempotencyKey, InFlightMs, InvoiceId,
        InvoiceStatus, LedgerId, MembershipReason, NotCharged, ObjectId, OutOfBounds, ProviderId,
        Reference, Retry, RetryInMs, RetryWaits, Seq, ValidForMs, WallTime,
    };
    pub use futures::Stream;
    pub use prost_types::Timestamp;
    pub use tonic::Status;
}

/// Compiles the examples of the manual.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/reference/rust.md")]
mod manual {}
