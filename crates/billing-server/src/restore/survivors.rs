//! Asks the other members of a lost cluster for their state, and decides whether one node may
//! become the whole cluster. A member that does not answer proves nothing: it may be cut off, and
//! its workers may still charge.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use billing_env::{Env, within};
use billing_proto::v1;
use billing_proto::v1::cluster_service_client::ClusterServiceClient;
use billing_proto::v1::node_service_client::NodeServiceClient;
use billing_tls::Credentials;
use futures::future::join_all;
use tonic::{Response, Status};

use crate::join::{channel, is_denied};
use crate::raft::Peer;
use crate::readiness::AWAITS_UPGRADE;

/// For each call to a member.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Ends each refusal that `--even-if-older` overrides.
pub const OR_DISCARD: &str = "or pass --even-if-older to give those entries up";

/// The last entry of a log or of a backup.
#[derive(Debug, Clone, Copy, Default)]
pub struct LogEnd {
    /// The term and the id of the leader that wrote it. A backup does not record them.
    pub leader: Option<(u64, u64)>,
    pub index: u64,
}

impl LogEnd {
    /// Compares as an election does. A deposed leader may have the longer log, and lack committed
    /// entries.
    fn is_after(self, other: LogEnd) -> bool {
        match self.leader.zip(other.leader) {
            Some((own, others)) => (own, self.index) > (others, other.index),
            None => self.index > other.index,
        }
    }
}

/// What the restoring node knows of the lost cluster.
pub struct LostCluster {
    pub ledger_id: String,
    /// `None` without the node's old folder.
    pub name: Option<String>,
    /// All members but the restoring node.
    pub others: BTreeMap<u64, Peer>,
    pub voters: BTreeSet<u64>,
    /// The restoring node, if its old folder is the source of the restore. It could then run again.
    pub intact_node: Option<u64>,
    /// Where the source of the restore ends.
    pub source: LogEnd,
}

/// The result of asking one member.
#[derive(Debug)]
pub enum Answer {
    /// It runs, and has the ledger.
    Runs {
        /// `None` if a ready member does not tell it.
        cluster: Option<String>,
        is_ready: bool,
        log: LogEnd,
    },
    /// It runs, and does not tell where its log ends. For example, it refuses this node's
    /// certificate or needs a token.
    Denies(String),
    /// No node of this ledger answers at its address.
    Silent(String),
}

impl LostCluster {
    /// Asks all other members at the same time.
    pub async fn ask(&self, env: &Env, credentials: &Credentials) -> BTreeMap<u64, Answer> {
        let answers = self.others.iter().map(async |(&node, peer)| {
            let answer = match ask(env, credentials, &peer.client, &self.ledger_id).await {
                Ok(answer) => answer,
                Err(status) if is_denied(&status) => Answer::Denies(status.message().into()),
                Err(status) => Answer::Silent(status.message().into()),
            };
            (node, answer)
        });
        join_all(answers).await.into_iter().collect()
    }

    /// Refuses the restore if the ledger still has a cluster, or could have one again. Without
    /// `even_if_older`, also refuses it if a member has a newer log. Otherwise returns lines for
    /// the operator that say which members were compared.
    pub fn judge(
        &self,
        answers: &BTreeMap<u64, Answer>,
        even_if_older: bool,
    ) -> Result<Vec<String>, String> {
        self.check_is_lost(answers)?;
        let mut lines = Vec::new();
        let mut newest: Option<(u64, LogEnd)> = None;
        for (&node, answer) in answers {
            let member = self.name_of(node);
            match answer {
                Answer::Runs { log, .. } => {
                    if log.is_after(newest.map_or(self.source, |(_, newest)| newest)) {
                        newest = Some((node, *log));
                    }
                    let index = log.index;
                    lines.push(format!("{member} still runs, and ends at entry {index}"));
                }
                Answer::Denies(why) | Answer::Silent(why) => {
                    lines.push(format!("could not ask {member}: {why}"));
                }
            }
        }
        let all_answered = answers
            .values()
            .all(|answer| matches!(answer, Answer::Runs { .. }));
        lines.push(match newest {
            Some((node, log)) if !even_if_older => {
                return Err(format!(
                    "{} has newer log entries, up to {}: restore on its machine, {OR_DISCARD}",
                    self.name_of(node),
                    log.index
                ));
            }
            Some((node, _)) => format!("the newer log entries of node {node} are given up"),
            None if answers.is_empty() => {
                "no other member is known here, so none was asked for newer data".to_owned()
            }
            None if all_answered => "this is the newest data of all members".to_owned(),
            None => "no member that answers has newer data. The others may, and a program can \
                     still charge through them unless it is stopped or its key is revoked"
                .to_owned(),
        });
        Ok(lines)
    }

    fn check_is_lost(&self, answers: &BTreeMap<u64, Answer>) -> Result<(), String> {
        let mut left: BTreeSet<u64> = self.intact_node.into_iter().collect();
        for (&node, answer) in answers {
            if let Answer::Runs {
                cluster, is_ready, ..
            } = answer
            {
                let names = cluster.as_ref().zip(self.name.as_ref());
                if *is_ready || names.is_some_and(|(theirs, own)| theirs != own) {
                    return Err(format!(
                        "{} is in a running cluster of ledger {}, and two clusters would both \
                         charge: join that cluster, or stop its nodes and all that charges through them",
                        self.name_of(node),
                        self.ledger_id
                    ));
                }
            }
            if !matches!(answer, Answer::Silent(_)) {
                left.insert(node);
            }
        }
        let voters_left = left.intersection(&self.voters).count();
        if voters_left > self.voters.len() / 2 {
            return Err(format!(
                "{voters_left} of {} voters are left, which is a majority: start them, and \
                 replace the lost nodes",
                self.voters.len()
            ));
        }
        Ok(())
    }

    fn name_of(&self, node: u64) -> String {
        match self.others.get(&node) {
            Some(peer) => format!("node {node} at {}", peer.client),
            None => format!("node {node}"),
        }
    }
}

/// Fails if the member does not tell its status.
async fn ask(
    env: &Env,
    credentials: &Credentials,
    address: &str,
    ledger_id: &str,
) -> Result<Answer, Status> {
    let channel = channel(env, credentials, address)?;
    let mut cluster = ClusterServiceClient::new(channel.clone());
    let status = in_time(env, cluster.get_status(v1::GetStatusRequest {})).await?;
    if status.ledger_id != ledger_id {
        let why = format!("the node there does not have ledger {ledger_id}");
        return Ok(Answer::Silent(why));
    }
    let mut node = NodeServiceClient::new(channel);
    let request = v1::GetReplicationRequest::default();
    let replication = in_time(env, node.get_replication(request)).await;
    Ok(running_member(&status, replication))
}

async fn in_time<T>(
    env: &Env,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match within(&*env.clock, ANSWER_TIMEOUT, call).await {
        Some(answer) => answer.map(Response::into_inner),
        None => Err(Status::deadline_exceeded("no answer in time")),
    }
}

/// Returns the answer of a member that has told its status. It runs, even if the second call fails.
fn running_member(
    status: &v1::GetStatusResponse,
    replication: Result<v1::GetReplicationResponse, Status>,
) -> Answer {
    // A cluster that awaits its upgrade charges again as soon as its last member has started.
    let is_ready =
        matches!(status.not_ready.as_str(), "" | AWAITS_UPGRADE) && status.leader_id != 0;
    let replication = match replication {
        Ok(told) => Some(told),
        Err(_) if is_ready => None,
        Err(error) => return Answer::Denies(error.message().into()),
    };
    let log = LogEnd {
        leader: replication
            .as_ref()
            .map(|told| (told.last_log_term, told.last_log_leader_id)),
        index: replication
            .as_ref()
            .map_or(status.last_log_index, |told| told.last_log_index),
    };
    Answer::Runs {
        cluster: replication.map(|told| told.cluster),
        is_ready,
        log,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(term: u64, index: u64) -> LogEnd {
        LogEnd {
            leader: Some((term, 1)),
            index,
        }
    }

    fn runs(cluster: &str, is_ready: bool, log: LogEnd) -> Answer {
        Answer::Runs {
            cluster: Some(cluster.to_owned()),
            is_ready,
            log,
        }
    }

    /// The verdict of `node`, whose log ends at entry 100 of term 3. Of the voters 1 to 3, only
    /// node 1 may answer.
    fn verdict(node: u64, first: Answer, even_if_older: bool) -> String {
        let lost = LostCluster {
            ledger_id: "acme".to_owned(),
            name: Some("acme".to_owned()),
            others: BTreeMap::new(),
            voters: BTreeSet::from([1, 2, 3]),
            intact_node: Some(node),
            source: end(3, 100),
        };
        match lost.judge(&BTreeMap::from([(1, first)]), even_if_older) {
            Ok(lines) => lines.join("; "),
            Err(why) => format!("refused: {why}"),
        }
    }

    #[test]
    fn a_standby_is_restored_only_if_it_has_the_newest_log_of_a_lost_cluster() {
        for (first, expected) in [
            (Answer::Silent("down".into()), "could not ask node 1: down"),
            (runs("acme", false, end(3, 100)), "the newest data of all"),
            (runs("acme", false, end(2, 105)), "the newest data of all"),
            (
                runs("acme", false, end(3, 101)),
                "refused: node 1 has newer",
            ),
            (runs("acme", false, end(4, 99)), "refused: node 1 has newer"),
            (runs("acme", true, end(3, 100)), "refused: node 1 is in a"),
            (
                runs("acme+1", false, end(1, 100)),
                "refused: node 1 is in a",
            ),
        ] {
            let verdict = verdict(9, first, false);
            assert!(verdict.contains(expected), "{expected}: {verdict}");
        }
    }

    #[test]
    fn a_member_that_tells_only_its_status_counts_as_running() {
        for (leader_id, not_ready, expected) in [
            (1, "", "refused: node 1 is in a running cluster"),
            (1, AWAITS_UPGRADE, "refused: node 1 is in a running cluster"),
            (0, "", "refused: 2 of 3 voters are left"),
        ] {
            let status = v1::GetStatusResponse {
                leader_id,
                not_ready: not_ready.to_owned(),
                ..Default::default()
            };
            let first = running_member(&status, Err(Status::unavailable("busy")));
            let verdict = verdict(2, first, true);
            assert!(verdict.starts_with(expected), "{verdict}");
        }
    }

    #[test]
    fn no_flag_restores_a_cluster_that_has_a_majority() {
        assert!(verdict(9, runs("acme", false, end(3, 101)), true).contains("are given up"));
        for first in [runs("acme", false, end(3, 90)), Answer::Denies("no".into())] {
            assert!(verdict(2, first, true).starts_with("refused: 2 of 3 voters are left"));
        }
    }
}
