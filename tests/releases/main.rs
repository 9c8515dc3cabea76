//! What released versions wrote, and programs written for them, work with this version.

mod data;
mod grpc;
mod upgrade;
