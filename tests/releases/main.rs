//! What released versions wrote, and programs written for them, work with this version.

#[macro_use]
mod shared;

mod charge_examples;
mod data;
mod dev;
mod flags;
mod grpc;
mod java;
mod journal;
mod openapi;
mod output;
mod own_lives;
mod python;
mod rust_items;
mod table;
mod typescript;
mod upgrade;
