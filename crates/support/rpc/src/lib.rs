//! gRPC transport for nodes: listeners, connections, their bounds, and the health service.
//! `billing-server` answers the calls.
//!
//! A crate of its own saves compile time. Every crate that calls a generic function or an `async
//! fn` compiles it again, and tonic's code for 50 methods took longer to compile than the rest of
//! billing-server. So no public function here is generic or `async`: each takes a `dyn` service or
//! returns a boxed future.

mod acceptor;
mod admission;
mod connect;
mod connection;
mod handshakes;
mod health;
mod operators;
mod permissions;
mod revocation;
mod serve;

pub use acceptor::Acceptor;
pub use admission::{Admission, CallSpan, ClientApi, IsClusterFolder, LeaderHint, LedgerName};
pub use connect::{Connector, channel};
pub use connection::Connection;
pub use health::Health;
pub use operators::serve_operators;
pub use permissions::{
    RAISED_TOTAL, is_only_charger, may_read_token_hashes, permit, stricter_name,
};
pub use serve::{ClientServices, MESSAGE_BYTES_MAX, client_routes, serve_clients, serve_nodes};
