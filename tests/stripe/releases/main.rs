//! What any released version of the Stripe worker has stored, and programs written for the last
//! one, work with this version.

#[path = "../../releases/shared/mod.rs"]
mod shared;

mod dev;
mod flags;
mod old_programs;
mod openapi;
mod output;
