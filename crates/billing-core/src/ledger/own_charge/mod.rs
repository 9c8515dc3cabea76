//! Keeps the rules of a safe charge for an application that calls its payment provider itself. Such
//! a charge is an *own charge*. See docs/internals/own-charge.md.
//!
//! An own attempt is sent once. Only if the provider honours idempotency keys may the next holder
//! send it again. A *holder* is a caller that has got a permission for the attempt.
//!
//! - `begin.rs` gives permissions.
//! - `state.rs` says why a caller gets none.
//! - `outages.rs` withholds them while the provider is down.
//! - `next_call.rs` says when the caller is to ask again.
//! - `finish.rs` records outcomes, and ends attempts that have not charged.
//! - `payment.rs` makes one payment of all reports that an attempt has charged.
//! - `reopen.rs` asks again where a holder's late report contradicts a person.
//! - `holders.rs` knows which holders may still send, and takes a permission back.
//! - `unsent.rs` keeps the key of a request that was not sent.
//! - `view.rs` builds what clients see.
//!
//! These files follow a payment after its request. See docs/internals/own-payments.md.
//!
//! - `life_cycle.rs` is the table of a payment's states and reports. Begin there.
//! - `news.rs` finds the attempt that news belongs to, and `early_news.rs` keeps what has no invoice.
//! - `look_up.rs` asks for a look-up, and decides what its answer proves.
//! - `pending.rs` records pending and failed payments, and `success.rs` those that have succeeded.
//! - `money_back.rs` records returns and refunds, and `reversals.rs` decides whether they stand.
//! - `second_ids.rs` asks about a further id of a payment, and joins the two.
//! - `dates.rs` replaces the dates that the ledger has assumed.
//! - `answers.rs` takes a person's answers about entries and about unrecorded news.
//! - `tracked.rs` keeps the payments that the journal does not have.
//! - `shared_ids.rs` lets the leader find one payment id on two invoices.
//!
//! These files let the application change its invoice. See docs/internals/own-invoices.md.
//!
//! - `versions.rs` corrects the debt to the highest version that a Begin has stated.
//! - `waivers.rs` gives money up, keeps an excess, and reopens a paid or cancelled invoice.
//! - `changes.rs` reads, cancels and retries the invoice, and records transfers and credit notes.
//! - `events.rs` makes sure that the application can read each change as an event.

pub(super) mod answers;
mod begin;
mod changes;
pub(super) mod dates;
pub(super) mod early_news;
pub(super) mod events;
pub(super) mod finish;
pub(super) mod holders;
mod life_cycle;
pub(super) mod look_up;
pub(super) mod money_back;
pub(super) mod news;
mod next_call;
mod outages;
pub(super) mod payment;
pub(super) mod pending;
pub(super) mod reopen;
pub(super) mod request;
pub(super) mod reversals;
pub(super) mod second_ids;
pub(super) mod shared_ids;
pub(super) mod state;
pub(super) mod success;
mod tracked;
pub(super) mod unsent;
pub(super) mod versions;
pub(super) mod view;
pub(super) mod waivers;
