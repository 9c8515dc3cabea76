//! The worker as a library: when to claim invoices, how many to charge at once, when to pause and
//! when to stop. The gate (`billing-gate`, the payment provider's adapter) makes the charges, and
//! checks the lease before each request.
//!
//! | feature | what it adds |
//! |---|---|
//! | none | [`Run`] and [`serve_webhooks`] |
//! | `full` | `start`, which runs a whole worker, and `api`, `payers`, `source`, `reconcile`, `recover`, `statement` |
//! | `program` | `program`: the process of `billing-worker` |
//!
//! Only `program` builds a runtime, handles signals, installs a logger, uses the terminal or exits.

mod account;
mod admission;
#[cfg(feature = "full")]
pub mod api;
mod charger;
mod check;
mod closer;
#[cfg(feature = "full")]
mod detail;
#[cfg(feature = "full")]
mod identity;
#[cfg(feature = "full")]
mod key_proof;
mod new_methods;
#[cfg(feature = "full")]
pub mod payers;
#[cfg(feature = "program")]
pub mod program;
#[cfg(feature = "full")]
pub mod reconcile;
#[cfg(feature = "full")]
pub mod recover;
mod run;
#[cfg(feature = "full")]
mod secrets;
#[cfg(feature = "full")]
pub mod source;
#[cfg(feature = "full")]
pub mod statement;
mod stop;
mod sums;
mod tally;
#[cfg(all(test, feature = "full"))]
mod tests;
mod webhooks;
mod without_payer;
#[cfg(feature = "full")]
mod worker;

pub use charger::Charger;
pub use check::ChargeCheck;
pub use run::{Ending, Run, RunOptions};
#[cfg(feature = "full")]
pub use secrets::SecretsHealth;
pub use stop::{StopSignal, Stopper};
pub use sums::{RunSums, SumKind, TriedCharge};
pub use tally::{RunPhase, Tally, Totals};
pub use webhooks::serve_webhooks;
pub use without_payer::InvoicesWithoutPayer;
#[cfg(feature = "full")]
pub use worker::{Config, Handle, OpenWorker, WebhookOptions, Worker, start};
