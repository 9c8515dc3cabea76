//! The HTML. maud escapes all text. Text from users also passes `clean`, so that it cannot reverse
//! the text around it.

pub mod action;
mod advice;
mod balances;
mod banners;
mod books;
mod buttons;
mod changes;
mod charging;
pub mod cluster;
mod customer;
mod inputs;
pub mod invoice;
pub mod layout;
pub mod list;
mod money;
pub mod movements;
mod needs;
pub mod overview;
mod parts;
mod refusal;
mod run;
pub mod search;
pub mod sign_in;
mod table;
mod trends;
