//! The state and the history of an invoice in sentences for people.
