//! Runs the gRPC servers for clients and for nodes, with the bounds and keep-alives of their
//! connections.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use billing_env::BoxFuture;
use billing_proto::raft::{Payload, Relayed, raft_service_server as raft};
use billing_proto::v1::{
    self, balance_service_server as balance, charge_service_server as charge,
    cluster_service_server as cluster, collection_service_server as collection,
    debt_service_server as debt, event_service_server as event, holder_service_server as holder,
    invoice_service_server as invoice, journal_service_server as journal,
    lease_service_server as lease, node_service_server as node,
    own_charge_service_server as own_charge, own_charge_stream_service_server as charge_stream,
    own_invoice_service_server as own_invoice, own_payment_service_server as own_payment,
    replacement_service_server as replacement, report_service_server as report,
    search_service_server as search,
};
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::service::{Routes, RoutesBuilder};
use tonic::transport::Server;

use crate::acceptor::Acceptor;
use crate::admission::Admission;
use crate::connection::METADATA_BYTES_MAX;

/// The largest request. A batch of 1,000 full items fits, but not much more: an empty item takes 2
/// bytes on the wire and 136 in memory, and the items can only be counted after they are decoded.
pub const MESSAGE_BYTES_MAX: usize = 512 << 10;
/// Concurrent calls on one connection. HTTP/2 makes the client wait with the next one.
pub(crate) const STREAMS_PER_CONNECTION_MAX: u32 = 2_048;

/// A connection is pinged when it was silent for this long, and closed after another
/// [`PING_TIMEOUT`] without an answer.
const PING_EVERY: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for connections between nodes, where a dead peer must be noticed sooner.
const NODE_PING_EVERY: Duration = Duration::from_secs(1);
const NODE_PING_TIMEOUT: Duration = Duration::from_secs(2);
/// HTTP/2 flow control: bytes that a client may send before this node has read them.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

pub type LeaseHandler = Arc<
    dyn lease::LeaseService<
            KeepAliveStream = BoxStream<v1::KeepAliveResponse>,
            WatchLeasesStream = BoxStream<v1::WatchLeasesResponse>,
            PipelineStream = BoxStream<v1::PipelineResponse>,
        >,
>;

pub type ChargeStreamHandler = Arc<
    dyn charge_stream::OwnChargeStreamService<
            ChargeStreamStream = BoxStream<v1::ChargeStreamResponse>,
        >,
>;

pub type ClusterHandler = Arc<
    dyn cluster::ClusterService<
            ReadAuditLogStream = BoxStream<v1::ReadAuditLogResponse>,
            BackupStream = BoxStream<v1::BackupResponse>,
        >,
>;

pub type RaftHandler = Arc<
    dyn raft::RaftService<
            AppendStream = BoxStream<Payload>,
            RelayStream = BoxStream<Relayed>,
            ReadSnapshotStream = BoxStream<Payload>,
        >,
>;

/// The handlers of the services of `billing.v1`.
pub struct ClientServices {
    pub leases: LeaseHandler,
    pub invoices: Arc<dyn invoice::InvoiceService>,
    pub charges: Arc<dyn charge::ChargeService>,
    pub own_charges: Arc<dyn own_charge::OwnChargeService>,
    pub charge_streams: ChargeStreamHandler,
    pub own_payments: Arc<dyn own_payment::OwnPaymentService>,
    pub own_invoices: Arc<dyn own_invoice::OwnInvoiceService>,
    pub events: Arc<dyn event::EventService>,
    pub balances: Arc<dyn balance::BalanceService>,
    pub debts: Arc<dyn debt::DebtService>,
    pub journals: Arc<dyn journal::JournalService>,
    pub collections: Arc<dyn collection::CollectionService>,
    pub holders: Arc<dyn holder::HolderService>,
    pub reports: Arc<dyn report::ReportService>,
    pub searches: Arc<dyn search::SearchService>,
    pub node: Arc<dyn node::NodeService>,
    pub replacement: Arc<dyn replacement::ReplacementService>,
    pub cluster: ClusterHandler,
}

/// The routes of the services of `billing.v1`.
pub fn client_routes(services: ClientServices) -> RoutesBuilder {
    let mut routes = RoutesBuilder::default();
    macro_rules! add {
        ($server:expr) => {
            // tonic applies the limit to the message as it is sent, and again as it unpacks it.
            routes.add_service(
                $server
                    .max_decoding_message_size(MESSAGE_BYTES_MAX)
                    .accept_compressed(CompressionEncoding::Gzip),
            )
        };
    }
    add!(lease::LeaseServiceServer::new(services.leases));
    add!(invoice::InvoiceServiceServer::new(services.invoices));
    add!(charge::ChargeServiceServer::new(services.charges));
    add!(own_charge::OwnChargeServiceServer::new(
        services.own_charges
    ));
    add!(charge_stream::OwnChargeStreamServiceServer::new(
        services.charge_streams
    ));
    add!(own_payment::OwnPaymentServiceServer::new(
        services.own_payments
    ));
    add!(own_invoice::OwnInvoiceServiceServer::new(
        services.own_invoices
    ));
    add!(event::EventServiceServer::new(services.events));
    add!(balance::BalanceServiceServer::new(services.balances));
    add!(debt::DebtServiceServer::new(services.debts));
    add!(journal::JournalServiceServer::new(services.journals));
    add!(collection::CollectionServiceServer::new(
        services.collections
    ));
    add!(holder::HolderServiceServer::new(services.holders));
    add!(report::ReportServiceServer::new(services.reports));
    add!(search::SearchServiceServer::new(services.searches));
    add!(node::NodeServiceServer::new(services.node));
    add!(replacement::ReplacementServiceServer::new(
        services.replacement
    ));
    add!(cluster::ClusterServiceServer::new(services.cluster));
    routes
}

/// Serves `routes` to clients until `stop` resolves, then finishes the calls in flight. That may
/// take long; the caller drops the future to cut them off.
pub fn serve_clients(
    acceptor: Acceptor,
    admission: Admission,
    routes: Routes,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, io::Result<()>> {
    let served = Server::builder()
        .http2_keepalive_interval(Some(PING_EVERY))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .http2_max_header_list_size(METADATA_BYTES_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .layer(admission)
        .add_routes(routes)
        .serve_with_incoming_shutdown(acceptor.incoming(), stop);
    Box::pin(async move { served.await.map_err(io::Error::other) })
}

/// Serves other nodes until `stop` resolves, then finishes the calls in flight.
pub fn serve_nodes(
    acceptor: Acceptor,
    handler: RaftHandler,
    message_bytes_max: usize,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, io::Result<()>> {
    let service = raft::RaftServiceServer::new(handler)
        .max_decoding_message_size(message_bytes_max)
        .max_encoding_message_size(message_bytes_max);
    let served = Server::builder()
        .http2_keepalive_interval(Some(NODE_PING_EVERY))
        .http2_keepalive_timeout(Some(NODE_PING_TIMEOUT))
        .add_service(service)
        .serve_with_incoming_shutdown(acceptor.incoming(), stop);
    Box::pin(async move { served.await.map_err(io::Error::other) })
}
