//! Checks that the cluster is new enough for this client, before the first call that depends on it.
//! An older cluster would ignore fields of a request, and so could permit a second charge.
//!
//! A ledger never returns to an earlier release, so one good answer lasts. A bad one is not kept,
//! because the cluster may finish its upgrade at any moment.

use std::sync::atomic::{AtomicBool, Ordering};

use billing_proto::status::{not_applied, unmet_condition};
use billing_proto::v1;
use tonic::Status;

/// The oldest release (cluster version) that this client works with: that of billingd 0.8.
pub const RELEASE_MIN: u32 = 8;

/// The methods that need no check. An operator uses them to see, back up and repair a cluster
/// before its upgrade. A question to one named node, such as `status_of`, needs none
/// either.
const FOR_ANY_RELEASE: [&str; 8] = [
    "GetStatus",
    "GetIdentity",
    "GetLedger",
    "Backup",
    "AddLearner",
    "PromoteMember",
    "RemoveMember",
    "TransferLeader",
];

/// Whether a node has shown [`RELEASE_MIN`] in use.
#[derive(Debug, Default)]
pub(crate) struct ReleaseCheck {
    has_passed: AtomicBool,
    /// Lets one call ask for all others.
    pub asking: tokio::sync::Mutex<()>,
}

impl ReleaseCheck {
    pub fn has_passed(&self) -> bool {
        self.has_passed.load(Ordering::Relaxed)
    }

    /// Whether a call of this method must wait for the check.
    pub fn is_needed(&self, method: &str) -> bool {
        !self.has_passed() && !FOR_ANY_RELEASE.contains(&method)
    }

    /// Passes the check if this status allows that.
    pub fn note(&self, node: &v1::GetStatusResponse) {
        if node.release_in_use >= RELEASE_MIN {
            self.has_passed.store(true, Ordering::Relaxed);
        }
    }
}

/// Says why this node fails the check. The error is UNAVAILABLE, so that the call goes on, if
/// another node or a later moment may give another answer.
pub(crate) fn too_old(node: &v1::GetStatusResponse) -> Status {
    if node.release < RELEASE_MIN {
        let why = format!(
            "node {} runs billingd {}, and this program needs 0.8 or later: take a backup, stop \
             all nodes, then start all with the new version",
            node.node_id, node.version
        );
        // A node without a leader may have been removed from a cluster that is upgraded by now.
        return if node.leader_id == 0 {
            not_applied(why)
        } else {
            unmet_condition(why)
        };
    }
    not_applied(match (node.ledger_id.as_str(), node.not_ready.as_str()) {
        ("", "") => "this node has no ledger yet".to_owned(),
        ("", why) => why.to_owned(),
        _ => format!(
            "the upgrade is not finished: the ledger uses release {}, and this program needs \
             release {RELEASE_MIN}; start each member with the new version, or remove it; \
             `billingctl doctor` names them",
            node.release_in_use
        ),
    })
}
