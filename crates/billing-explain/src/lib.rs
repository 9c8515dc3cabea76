//! The state and the history of an invoice in sentences for people.

pub mod invoice;
pub mod refusal;
pub mod story;
pub mod text;
