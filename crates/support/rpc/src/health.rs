//! The health service (`grpc.health.v1`) and reflection. SERVING means that this node knows a
//! leader and has caught up, so a load balancer may send it any call. Other nodes still answer the
//! calls that they can.

use billing_env::BoxFuture;
use billing_proto::{DESCRIPTORS, ERROR_DESCRIPTORS};
use tonic::codec::CompressionEncoding;
use tonic::service::RoutesBuilder;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// The names for a health check; the empty name stands for the whole node.
pub const SERVICES: [&str; 18] = [
    "billing.v1.LeaseService",
    "billing.v1.InvoiceService",
    "billing.v1.ChargeService",
    "billing.v1.OwnChargeService",
    "billing.v1.OwnChargeStreamService",
    "billing.v1.OwnPaymentService",
    "billing.v1.OwnInvoiceService",
    "billing.v1.EventService",
    "billing.v1.BalanceService",
    "billing.v1.DebtService",
    "billing.v1.JournalService",
    "billing.v1.CollectionService",
    "billing.v1.ReportService",
    "billing.v1.SearchService",
    "billing.v1.HolderService",
    "billing.v1.NodeService",
    "billing.v1.ReplacementService",
    "billing.v1.ClusterService",
];
const HEALTH: &str = "grpc.health.v1.Health";

/// Sets the node's health.
#[derive(Clone)]
pub struct Health {
    reporter: HealthReporter,
}

impl Health {
    /// Adds the health service and both versions of reflection to `routes`. The node starts as
    /// NOT_SERVING.
    pub fn add_to(
        routes: &mut RoutesBuilder,
    ) -> BoxFuture<'_, Result<Health, tonic_reflection::server::Error>> {
        Box::pin(async move {
            let (reporter, server) = tonic_health::server::health_reporter();
            let health = Health { reporter };
            health.set(false).await;
            let gzip = CompressionEncoding::Gzip;
            routes.add_service(server.accept_compressed(gzip));
            // Lists only the services of this listener. The service between nodes has its own
            // listener.
            let described = || {
                SERVICES.iter().chain([&HEALTH]).fold(
                    tonic_reflection::server::Builder::configure()
                        .register_encoded_file_descriptor_set(DESCRIPTORS)
                        .register_encoded_file_descriptor_set(ERROR_DESCRIPTORS)
                        .register_encoded_file_descriptor_set(
                            tonic_health::pb::FILE_DESCRIPTOR_SET,
                        ),
                    |builder, name| builder.with_service_name(*name),
                )
            };
            routes.add_service(described().build_v1()?.accept_compressed(gzip));
            routes.add_service(described().build_v1alpha()?.accept_compressed(gzip));
            Ok(health)
        })
    }

    /// Sets the health of the node and of each of its services.
    pub async fn set(&self, serving: bool) {
        let status = if serving {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        for name in SERVICES.iter().chain([&""]) {
            self.reporter.set_service_status(*name, status).await;
        }
    }
}
