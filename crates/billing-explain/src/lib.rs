//! An invoice as programs and people see it: typed in [`facts`], as JSON and CSV in [`fields`], and
//! in sentences in [`story`]. [`choices`] decides the answers to its question, and [`typed`]
//! reads what a person types.

pub mod advice;
pub mod attempt;
pub mod audience;
pub mod audit;
pub mod balance;
pub mod books;
pub mod cause;
pub mod charging;
pub mod choices;
pub mod collection;
pub mod csv;
pub mod decline;
pub mod deferral;
pub mod entry;
pub mod events;
pub mod facts;
pub mod fields;
pub mod invoice;
pub mod journal;
pub mod json;
mod later_news;
pub mod movements;
pub mod own_charge;
pub mod own_payment;
pub mod own_sum;
mod payment_question;
pub mod prose;
pub mod question;
pub mod refusal;
mod refused_begin;
pub mod schedule;
pub mod slips;
pub mod story;
pub mod text;
pub mod to_collect;
pub mod typed;

pub use advice::{advice_for, advice_for_step, strike_advice};
