//! The gate is billingd's adapter for payment providers. It sends the requests to the provider and
//! decides what each response proves. It is the only component that holds the provider's secret
//! key. The ledger decides whether an invoice may be charged. A *profile* is the TOML table with a
//! provider's guarantees and limits.
//!
//! docs/stripe/internals/providers.md explains how a request is sent and how to add a provider.
//!
//! # Terms
//!
//! - **bill**: an invoice as the gate charges it, with the amount that is due.
//! - **payer**: a customer's id at the provider, with a payment method.
//! - **attempt**: one try to charge an invoice, with one idempotency key. It is *taken over* if
//!   another lease holder may have used that key. The ledger *withdraws* it if the invoice is
//!   cancelled or the amount due changes.
//! - **send window**: the time in which the gate may send an attempt's key.
//! - **object**: a single-use payment object, such as Stripe's PaymentIntent.
//! - **direct charge**: a charge without such an object.
//! - **order**: an application's charge request, which the ledger stores with the invoice.
//! - **return**: a refund or a dispute.
//! - **to strike** an entry: to void it.
//! - **look**, as in [`LookSettings`]: the search for earlier payments before a charge.
//! - **books**, as in [`BooksError`]: the account's transactions at the provider.

mod assumptions;
mod client;
mod config;
mod endpoint;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gate;
mod http;
mod https_proxy;
mod id_list;
mod instalment_id;
mod local_ledger;
mod metrics;
mod obstacle;
mod outcome;
mod pace;
mod payers;
mod port;
mod profile;
mod provider;
mod recorded;
mod secret;
mod tls;
mod transactions;
mod urgent;
mod webhooks;

pub use assumptions::{
    AssumptionVerdict, CheckError, CheckOptions, CheckReport, CheckRow, check_assumptions,
};
pub use billing_types::{RefusalKind, UNKNOWN_CUSTOMER, refusal_kind};
pub use client::bill_of;
pub use config::{GateConfig, GateError, LookSettings};
pub use endpoint::{BadUrl, Endpoint};
pub use gate::events::EventRecorder;
pub use gate::{AccountEvidence, KeyChangeError};
pub use gate::{
    Closed, Gate, NoDefaultMethod, PayerPayments, PaymentForm, ProviderProblem, is_customer_attempt,
};
pub use gate::{InstalmentError, PayerMatch, StatedPayer};
pub use http::{ANSWER_BYTES_MAX, CONNECTIONS_MAX};
pub use id_list::listed_ids;
#[doc(hidden)]
pub use local_ledger::LocalLedger;
pub use metrics::{GateMetrics, KindCounts};
pub use obstacle::{METHOD_BLOCKED, is_obstacle};
pub use outcome::ChargeOutcome;
pub use pace::Slowed;
pub use payers::{Payer, PayerChoice, Payers};
pub use port::{Account, Attempt, BegunAttempt, HeldLease, LedgerPort, ModeConflict};
pub use profile::{Api, Profile, ProfileError, SHIPPED};
pub use provider::{
    ATTEMPT_METADATA_KEYS, BadDetail, BadSecrets, ChargeDetails, MetadataKey, MetadataKeys,
    ProviderError, ProviderRead, ReadQuery, amount_from_stripe,
};
pub use recorded::struck_id;
pub use secret::{KeyMode, SecretError, SecretKey};
pub use transactions::{
    AttemptResult, BooksError, ChargeState, NamedCharge, OpenObject, PaidBy, ProviderAttempt,
    ProviderCharge, ProviderReturn, ReturnKind, ReturnState,
};
pub use urgent::urgently;
pub use webhooks::{BadSignature, EventError, Receipt, RowPayers, WebhookSecrets, WebhookSender};
