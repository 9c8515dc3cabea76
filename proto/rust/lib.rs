//! The wire format: generated messages and services, and their translation to the types of the
//! ledger. Decides which gRPC code an error has, never whether a request is refused.

pub mod backup;
pub mod balance;
mod books;
mod codec;
mod collection;
pub mod convert;
pub mod debt;
pub mod ending;
mod finding;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
#[cfg(feature = "gzip")]
pub mod gzip;
pub mod journal;
pub mod look_up;
pub mod note;
mod order;
pub mod own_charge;
mod own_invoice;
pub mod own_payment;
mod rejection;
pub mod request;
pub mod restore;
pub mod status;
#[cfg(test)]
mod tests;

pub use status::Failure;

/// The API for clients, `billing.v1`.
pub mod v1 {
    #![allow(clippy::all, missing_docs)]
    tonic::include_proto!("billing.v1");
}

/// The protocol between the nodes of a cluster, `raft.v1`.
pub mod raft {
    #![allow(clippy::all, missing_docs)]
    tonic::include_proto!("raft.v1");
}

/// The descriptors of all messages and services, with their comments, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.binpb"));
/// The descriptors of `google.rpc`, which a client needs to decode the details of an error.
pub const ERROR_DESCRIPTORS: &[u8] = tonic_types::pb::FILE_DESCRIPTOR_SET;
