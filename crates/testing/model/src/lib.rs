//! Searches every order of events around one invoice for a second charge, with all of billingd's
//! money rules in place and with each rule missing. Calls none of our crates: it was written from
//! the rules alone, so that it does not repeat a mistake of the ledger, and it proves nothing about
//! the ledger's code.
//!
//! `config` holds what a search assumes and which rules it leaves out, `catalogue` lists the
//! searches, `search` runs one. `balance` is a second model, of amounts and of the customer.
//! `own_charge` is a third, of applications that call their provider themselves. `ask_first`,
//! `look_up`, `news`, `reversal` and `give_back` are small models of what surrounds such a call.
//! Results: docs/internals/model.md.

pub mod ask_first;
pub mod balance;
pub mod catalogue;
pub mod config;
mod describe;
mod gate;
pub mod give_back;
mod ledger;
pub mod look_up;
pub mod model;
pub mod news;
mod normalize;
mod operators;
pub mod own_charge;
mod provider;
pub mod reversal;
pub mod search;
pub mod state;
