//! Describes a cluster whose ledger is below the release that billingctl needs, for `cluster status`
//! and `doctor`. Such a cluster shows its status, sends backups and changes its members.

use billing_client::RELEASE_MIN;
use billing_proto::v1::GetStatusResponse;

use crate::{doctor::nodes_listed, survey::Survey};

/// Whether any of these nodes shows a ledger whose invoices billingctl can read.
pub fn is_release_in_use<'a>(nodes: impl IntoIterator<Item = &'a GetStatusResponse>) -> bool {
    nodes
        .into_iter()
        .any(|node| node.release_in_use >= RELEASE_MIN)
}

/// What an operator must know about such a cluster.
pub struct OldRelease {
    /// The cluster serves no client. False: it still serves the programs of its own version.
    pub is_stopped: bool,
    pub said: String,
    pub next: String,
}

impl OldRelease {
    /// Returns None if the release is new enough, or no node has a ledger yet.
    pub fn of(survey: &Survey) -> Option<OldRelease> {
        let mut nodes = survey.statuses();
        nodes.retain(|node| !node.ledger_id.is_empty());
        if nodes.is_empty() || is_release_in_use(nodes.iter().copied()) {
            return None;
        }
        // A node of 0.8 knows the release, but goes on serving until its older members have it.
        let stops = |node: &&GetStatusResponse| {
            node.release >= RELEASE_MIN && !node.version.starts_with("0.8.")
        };
        if !nodes.iter().any(stops) {
            return Some(OldRelease {
                is_stopped: false,
                said:
                    "the cluster is older than 0.8, so this billingctl reads and changes no invoice"
                        .to_owned(),
                next: "take a backup, stop all nodes, then start all with the new version"
                    .to_owned(),
            });
        }
        let missing: Vec<u64> = survey
            .members_asked()
            .into_iter()
            .filter(|asked| {
                !asked
                    .answer
                    .is_ok_and(|node| node.status.release >= RELEASE_MIN)
            })
            .map(|asked| asked.member.node_id)
            .collect();
        let next = if missing.is_empty() {
            "wait a moment; if this stays, check that the nodes reach one another".to_owned()
        } else {
            format!(
                "start {} with the new version; for a lost one, run billingctl cluster remove ID",
                nodes_listed(&missing)
            )
        };
        Some(OldRelease {
            is_stopped: true,
            said: "the cluster serves nothing until each member has started with the new version, \
                   or is removed"
                .to_owned(),
            next,
        })
    }
}
