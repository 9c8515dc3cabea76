//! Opens gRPC channels to nodes. The caller brings the address, the time-outs and the connector.

use billing_env::BoxIo;
use http::Uri;
use hyper_util::rt::TokioIo;
use tonic::codegen::StdError;
use tonic::transport::{Channel, Endpoint};
use tower::util::BoxService;

/// Connects to one node. All callers share this type, because HTTP/2 is compiled again for each
/// connector type.
pub type Connector = BoxService<Uri, TokioIo<BoxIo>, StdError>;

/// Returns a channel to `endpoint`; its first call opens the connection.
pub fn channel(endpoint: &Endpoint, connector: Connector) -> Channel {
    endpoint.connect_with_connector_lazy(connector)
}
