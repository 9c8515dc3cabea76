//! What released versions of the Stripe worker wrote, and programs written for them, work with this
//! version.

#[macro_use]
#[path = "../../releases/shared/mod.rs"]
mod shared;

mod dev;
mod flags;
mod old_programs;
mod openapi;
mod output;
mod rust_items;
