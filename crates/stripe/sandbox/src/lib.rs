//! A payment provider for tests, with the part of Stripe's HTTP API that a charge needs. It keeps
//! books of every charge, and injects faults on request: delays, lost responses, errors, declines
//! and forgotten idempotency keys.
//!
//! It knows nothing of billingd, so its books are independent proof of each charge.

mod amounts;
mod auth;
mod browser;
mod cards;
mod defects;
mod details;
mod error;
mod expand;
mod faults;
mod form;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod json_front;
mod keys;
mod late;
mod limits;
mod objects;
mod operations;
mod provider;
mod query;
mod races;
mod rate;
mod request;
mod routes;
mod server;
mod service;
mod settings;
mod state_file;
mod tls;
mod unknown_payers;
mod webhooks;

pub use amounts::Limits;
pub use auth::RequiredKey;
pub use defects::Defect;
pub use faults::{Faults, RefuseAll};
pub use limits::{
    AMOUNT_MAX, BODY_BYTES_MAX, CONNECTIONS_MAX, IN_FLIGHT_MAX, KEY_LENGTH_MAX, METADATA_PAIRS_MAX,
};
pub use server::{Sandbox, SandboxHandle, StartError, serve_connection};
pub use settings::Settings;
pub use tls::{Tls, TlsError};
pub use unknown_payers::CreatePayers;
pub use webhooks::{WebhookEndpoint, WebhookSender};
