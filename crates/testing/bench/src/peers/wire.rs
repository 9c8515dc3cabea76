//! Generated stubs for the etcd calls of the comparison. They use the same gRPC library as
//! billingd's.

/// Keys, leases and status.
pub mod kv {
    #![allow(clippy::all, missing_docs)]
    tonic::include_proto!("etcdserverpb");
}

/// The lock service.
pub mod lock {
    #![allow(clippy::all, missing_docs)]
    tonic::include_proto!("v3lockpb");
}
