//! NodeService. Answers from this node's own log and files.

use billing_proto::v1;
use billing_proto::v1::node_service_server::NodeService;
use tonic::{Request, Response, Status};

use super::caller::Caller;
use super::failures::call_failed;
use super::state::Services;
use crate::accepted::Accepted;

#[tonic::async_trait]
impl NodeService for Services {
    async fn get_replication(
        &self,
        _request: Request<v1::GetReplicationRequest>,
    ) -> Result<Response<v1::GetReplicationResponse>, Status> {
        let node = &self.backend.node;
        let mut response = v1::GetReplicationResponse {
            cluster: node.cluster_name().to_owned(),
            ..Default::default()
        };
        if let Some(last) = node.last_log_id().await.map_err(call_failed)? {
            response.last_log_term = last.leader_id.term;
            response.last_log_leader_id = last.leader_id.node_id;
            response.last_log_index = last.index;
        }
        for (node_id, lag) in node.standby_lags() {
            let standby = v1::StandbyLag {
                node_id,
                lag_ms: u64::try_from(lag.as_millis()).unwrap_or(u64::MAX),
            };
            response.standbys.push(standby);
        }
        Ok(Response::new(response))
    }

    async fn get_access(
        &self,
        request: Request<v1::GetAccessRequest>,
    ) -> Result<Response<v1::GetAccessResponse>, Status> {
        let accepted = Accepted::now(self.access.as_deref(), self.backend.node.tls());
        let lists_tokens = Caller::new(request.extensions())
            .principal()
            .is_some_and(billing_rpc::may_read_token_hashes);
        let response = v1::GetAccessResponse {
            roles_checked: self.access.is_some(),
            tokens_digest: accepted.tokens.digest(),
            token_file: lists_tokens.then(|| accepted.tokens.to_string()),
            authorities: accepted.authorities,
        };
        Ok(Response::new(response))
    }
}
