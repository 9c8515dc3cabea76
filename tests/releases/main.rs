//! What released versions wrote, and programs written for them, work with this version.

#[macro_use]
mod shared;

mod data;
mod dev;
mod flags;
mod grpc;
mod old_programs;
mod openapi;
mod output;
mod own_charges;
mod own_lives;
mod rust_items;
mod table;
