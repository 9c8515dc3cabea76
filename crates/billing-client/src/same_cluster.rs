//! Stops a client from calling another cluster than that of its endpoints. The addresses under
//! which a cluster names its nodes may lead elsewhere from here, for example when the endpoint is a
//! tunnel.
//!
//! Each response has the id of its node's data folder. A call to any address but an endpoint has
//! that id in its path, and only the cluster that has the folder serves it.

use std::sync::Arc;

use billing_proto::status::{CLUSTER_OF, FOLDER_ID};
use billing_types::rule;
use http::{HeaderMap, HeaderValue, Uri};
use parking_lot::Mutex;
use tonic::{Code, Status};

/// The id of a data folder of the cluster, from the last response. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct ClusterFolder(Arc<Mutex<Option<HeaderValue>>>);

/// Why the client calls an address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// It is one of the endpoints, which the client trusts.
    Endpoint,
    /// A response has named it as the leader's.
    Leader,
    /// The application asks this one node about itself.
    Member,
    /// The same, after the node could not tell whether it is of this cluster.
    UncheckedMember,
}

impl ClusterFolder {
    /// Whether a response has named the cluster's folder. False before the first response.
    pub fn is_known(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Returns the id of the node that has this folder, which is the first part of the folder's id.
    pub fn node_id(&self) -> Option<u64> {
        let id = self.0.lock();
        id.as_ref()?.to_str().ok()?.split_once('-')?.0.parse().ok()
    }

    /// Prefixes the path of a call with the folder id, so that a node of another cluster refuses
    /// the call. Does so only for `Leader` and `Member`, and only if the id is known.
    pub fn address_call(&self, target: Target, uri: &mut Uri) -> Result<(), Status> {
        if matches!(target, Target::Leader | Target::Member)
            && rule!(ClientStaysWithCluster)
            && let Some(id) = &*self.0.lock()
        {
            let id = id.to_str().map_err(|_| not_of_cluster())?;
            let path = format!("{CLUSTER_OF}{id}{}", uri.path());
            *uri = path.parse().map_err(|_| not_of_cluster())?;
        }
        Ok(())
    }

    /// Stores the folder id from a response of an endpoint or the leader. Fails if the node at the
    /// leader's address sent no folder id, and refused the call because of its path or credentials.
    pub fn check_response(&self, target: Target, headers: &HeaderMap) -> Result<(), Status> {
        match (target, headers.get(FOLDER_ID)) {
            (Target::Endpoint | Target::Leader, Some(id)) => *self.0.lock() = Some(id.clone()),
            (Target::Leader, None) if is_turned_away(headers) => return Err(not_of_cluster()),
            (Target::Endpoint | Target::Leader, None)
            | (Target::Member | Target::UncheckedMember, _) => {}
        }
        Ok(())
    }
}

/// The codes of a node that has not handled the request, because of its path or its credentials.
fn is_turned_away(headers: &HeaderMap) -> bool {
    let code = headers.get("grpc-status");
    matches!(
        code.map(|code| Code::from_bytes(code.as_bytes())),
        Some(
            Code::FailedPrecondition
                | Code::Unimplemented
                | Code::Unauthenticated
                | Code::PermissionDenied
        )
    )
}

/// The error for a node that may belong to another cluster. It counts like a node that is down:
/// nothing was applied, and the client returns to its endpoints.
pub(crate) fn not_of_cluster() -> Status {
    let why = "the node at this address is not known to be of the endpoints' cluster";
    Status::from_error(Box::new(tonic::ConnectError(why.into())))
}
