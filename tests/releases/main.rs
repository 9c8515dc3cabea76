//! What released versions wrote, and programs written for them, work with this version.

mod data;
mod facts;
mod flags;
mod grpc;
mod output;
mod upgrade;
