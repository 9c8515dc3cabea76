//! ReplacementService: lifts the stop of a replaced cluster.

use billing_proto::v1::replacement_service_server::ReplacementService;
use billing_proto::{status, v1};
use tonic::{Request, Response, Status};

use super::state::Services;

#[tonic::async_trait]
impl ReplacementService for Services {
    async fn lift_stop(
        &self,
        request: Request<v1::LiftStopRequest>,
    ) -> Result<Response<v1::LiftStopResponse>, Status> {
        if let Some(other) = self.backend.node.find_later_restore().await {
            return Err(status::unmet_condition(format!(
                "{other} still answers, and both clusters would charge: disable its nodes and workers first"
            )));
        }
        self.backend.call(request).await
    }
}
