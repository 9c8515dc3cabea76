//! Compares the hash of this node's state with the other members', and ends this node when a
//! majority of the voters has another state at the same log index. Nodes compare after a start,
//! after they caught up or installed a snapshot, soon after every published hash, and every minute.
//!
//! Without a majority that agrees (three voters with three hashes, or two that differ while the
//! third is away) no node ends. Each logs an error until the question is settled. Ending all of
//! them would stop the cluster, and the voter that decides may come back.
//!
//! A starting node serves before it has compared. Its disk is checksummed, it served the same state
//! before it stopped, and a cluster that starts as a whole would wait for its slowest node. It
//! compares within a second of catching up, usually before it could be elected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::id_list;
use super::peers::Peers;
use super::raft_node::{RaftNode, is_majority, until_true};
use crate::raft::StateHash;
use crate::raft::bounds::GREETING_EVERY;
use crate::raft::fail_stop::EndReason;

/// After a hash was published: the other nodes apply that index at about the same time.
const COMPARE_SOON: Duration = Duration::from_millis(100);
/// While a comparison is due and no majority could be compared with.
const COMPARE_AGAIN: Duration = Duration::from_secs(1);

type Hash = [u8; 32];

/// The result of one comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Verdict {
    /// There is no index at which the hashes of a majority are known.
    NotCompared,
    /// A majority has this node's state at `index`. The members in `others` have another one.
    Agrees { index: u64, others: BTreeSet<u64> },
    /// Voters differ at `index`, and no majority is known to agree.
    Undecided {
        index: u64,
        opinions: BTreeMap<u64, Hash>,
    },
    /// A majority of the voters has another state.
    Differs {
        index: u64,
        own: Hash,
        theirs: Hash,
        majority: BTreeSet<u64>,
    },
}

/// Compares this node's hashes with the others'. A single index at which a majority differs is
/// enough to end this node. Otherwise the newest index with a result counts.
fn judge(
    me: u64,
    own: &[StateHash],
    others: &BTreeMap<u64, Vec<StateHash>>,
    voters: &[BTreeSet<u64>],
) -> Verdict {
    let own: BTreeMap<u64, Hash> = own.iter().map(|state| (state.index, state.hash)).collect();
    let votes = |node: &u64| voters.iter().any(|config| config.contains(node));
    let mut newest = Verdict::NotCompared;
    for (&index, &mine) in &own {
        let opinions: BTreeMap<u64, Hash> = others
            .iter()
            .filter_map(|(&node, states)| {
                let state = states.iter().find(|state| state.index == index)?;
                Some((node, state.hash))
            })
            .chain([(me, mine)])
            .collect();
        let mut shared: BTreeMap<Hash, BTreeSet<u64>> = BTreeMap::new();
        for (&node, &hash) in opinions.iter().filter(|(node, _)| votes(node)) {
            shared.entry(hash).or_default().insert(node);
        }
        let majority = shared
            .iter()
            .find(|(_, nodes)| is_majority(nodes, voters))
            .map(|(&hash, nodes)| (hash, nodes.clone()));
        match majority {
            Some((theirs, majority)) if theirs != mine => {
                return Verdict::Differs {
                    index,
                    own: mine,
                    theirs,
                    majority,
                };
            }
            Some(_) => {
                let others = opinions.into_iter().filter(|&(_, hash)| hash != mine);
                newest = Verdict::Agrees {
                    index,
                    others: others.map(|(node, _)| node).collect(),
                };
            }
            None if shared.len() > 1 => newest = Verdict::Undecided { index, opinions },
            None => {}
        }
    }
    newest
}

/// Compares whenever it is due, until the node stops.
pub(crate) async fn run(peers: Arc<Peers>) {
    let node = &*peers.node;
    let mut closing = node.closing.subscribe();
    let mut due = node.replica.hash_due();
    let mut reported = Reported::default();
    loop {
        let wanted = *due.borrow_and_update();
        let verdict = tokio::select! {
            biased;
            () = until_true(&mut closing) => return,
            verdict = compare_states(&peers) => verdict,
        };
        reported.report(node, &verdict);
        let settled = match verdict {
            Verdict::Agrees { index, .. } => index >= wanted,
            Verdict::Differs { .. } => return,
            Verdict::NotCompared | Verdict::Undecided { .. } => false,
        };
        let pause = if settled {
            GREETING_EVERY
        } else {
            COMPARE_AGAIN
        };
        tokio::select! {
            biased;
            () = until_true(&mut closing) => return,
            changed = due.changed() => match changed {
                Ok(()) => node.env.clock.sleep(COMPARE_SOON).await,
                Err(_) => return,
            },
            () = node.env.clock.sleep(pause) => {}
        }
    }
}

/// Asks every member for its hashes. Ignores refusals: `greetings.rs` handles them.
async fn compare_states(peers: &Peers) -> Verdict {
    let node = &*peers.node;
    let members = node.other_members();
    let others = peers
        .greet_each(&members)
        .await
        .into_iter()
        .filter_map(|(id, answer)| Some((id, answer.ok()?.0.hashes)))
        .collect();
    let (own, voters) = {
        let state = node.replica.state();
        let voters = state.membership.membership().get_joint_config().clone();
        (state.known_hashes(), voters)
    };
    judge(node.config.node, &own, &others, &voters)
}

/// The members that were last reported to differ. The same ones are reported again every minute.
#[derive(Default)]
struct Reported {
    differing: BTreeSet<u64>,
    at: Option<billing_env::MonoTime>,
}

impl Reported {
    fn report(&mut self, node: &RaftNode, verdict: &Verdict) {
        let me = node.config.node;
        match verdict {
            Verdict::NotCompared => {}
            Verdict::Agrees { index, others } => {
                if self.is_new(node, others) {
                    tracing::error!(
                        nodes = ?others, index,
                        "the state of other nodes differs from a majority's, this node's among them; they end when they compare"
                    );
                }
            }
            Verdict::Undecided { index, opinions } => {
                if self.is_new(node, &opinions.keys().copied().collect()) {
                    let opinions: Vec<String> = opinions
                        .iter()
                        .map(|(node, hash)| format!("node {node}: {}", blake3::Hash::from(*hash)))
                        .collect();
                    tracing::error!(
                        index,
                        opinions = opinions.join(", "),
                        "the voters' states differ and no majority agrees on one: nobody can tell which is right. Stop charging \
                         (billingctl cluster pause-provider), start the voters that are away; if none agree, restore a backup"
                    );
                }
            }
            Verdict::Differs {
                index,
                own,
                theirs,
                majority,
            } => node.fail_stop.trip(EndReason::Contradicted(differs(
                me, *index, own, theirs, majority,
            ))),
        }
    }

    fn is_new(&mut self, node: &RaftNode, differing: &BTreeSet<u64>) -> bool {
        let now = node.env.clock.monotonic();
        let new = !differing.is_empty()
            && (self.differing != *differing
                || self.at.is_none_or(|at| now.since(at) >= GREETING_EVERY));
        if new {
            self.at = Some(now);
        }
        self.differing = differing.clone();
        new
    }
}

fn differs(me: u64, index: u64, own: &Hash, theirs: &Hash, majority: &BTreeSet<u64>) -> String {
    format!(
        "the state of node {me} after index {index} hashes to {}, that of a majority (nodes {}) to {}: this node's memory or disk \
         changed what the log says; {}",
        blake3::Hash::from(*own),
        id_list(majority),
        blake3::Hash::from(*theirs),
        billing_store::REJOIN
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn states(said: &[(u64, u8)]) -> Vec<StateHash> {
        said.iter()
            .map(|&(index, hash)| StateHash {
                index,
                hash: [hash; 32],
            })
            .collect()
    }

    /// The verdict of node 1 with the hashes `own`, after `others` answered with theirs.
    fn heard(voters: &[&[u64]], own: &[(u64, u8)], others: &[(u64, &[(u64, u8)])]) -> Verdict {
        let voters: Vec<BTreeSet<u64>> = voters
            .iter()
            .map(|config| config.iter().copied().collect())
            .collect();
        let others = others
            .iter()
            .map(|&(node, said)| (node, states(said)))
            .collect();
        judge(1, &states(own), &others, &voters)
    }

    fn is_alone(verdict: &Verdict) -> bool {
        matches!(verdict, Verdict::Differs { .. })
    }

    const THREE: &[&[u64]] = &[&[1, 2, 3]];

    #[test]
    fn two_of_three_that_agree_end_the_third() {
        let verdict = heard(THREE, &[(16, 7)], &[(2, &[(16, 8)]), (3, &[(16, 8)])]);
        assert_eq!(
            verdict,
            Verdict::Differs {
                index: 16,
                own: [7; 32],
                theirs: [8; 32],
                majority: [2, 3].into(),
            }
        );
    }

    #[test]
    fn two_voters_that_differ_go_on_while_the_third_is_away() {
        let verdict = heard(THREE, &[(16, 7)], &[(2, &[(16, 8)])]);
        assert!(matches!(verdict, Verdict::Undecided { index: 16, .. }));
    }

    #[test]
    fn three_voters_with_three_states_go_on() {
        let verdict = heard(THREE, &[(16, 7)], &[(2, &[(16, 8)]), (3, &[(16, 9)])]);
        let Verdict::Undecided { opinions, .. } = verdict else {
            panic!("{verdict:?}");
        };
        assert_eq!(opinions.len(), 3);
    }

    #[test]
    fn different_indexes_are_no_difference() {
        let verdict = heard(THREE, &[(16, 7)], &[(2, &[(32, 8)]), (3, &[(32, 8)])]);
        assert_eq!(verdict, Verdict::NotCompared);
    }

    #[test]
    fn an_older_index_counts_though_a_newer_one_agrees() {
        let says: &[(u64, u8)] = &[(16, 8), (32, 7)];
        let verdict = heard(THREE, &[(16, 7), (32, 7)], &[(2, says), (3, says)]);
        assert!(is_alone(&verdict), "{verdict:?}");
    }

    #[test]
    fn a_node_in_the_majority_names_the_others() {
        let verdict = heard(THREE, &[(16, 7)], &[(2, &[(16, 8)]), (3, &[(16, 7)])]);
        assert_eq!(
            verdict,
            Verdict::Agrees {
                index: 16,
                others: [2].into(),
            }
        );
    }

    #[test]
    fn learners_do_not_count_for_a_majority_and_obey_one() {
        // Nodes 4 and 5 are learners: with node 2 they outnumber node 1, but they have no vote.
        let verdict = heard(
            THREE,
            &[(16, 7)],
            &[(2, &[(16, 7)]), (4, &[(16, 8)]), (5, &[(16, 8)])],
        );
        assert!(matches!(verdict, Verdict::Agrees { .. }), "{verdict:?}");
        // Node 1 is a learner. A majority of the voters ends it all the same.
        let verdict = heard(
            &[&[2, 3, 4]],
            &[(16, 7)],
            &[(2, &[(16, 8)]), (3, &[(16, 8)])],
        );
        assert!(is_alone(&verdict), "{verdict:?}");
    }

    #[test]
    fn during_a_change_of_voters_a_majority_of_both_sets_is_needed() {
        let both: &[&[u64]] = &[&[1, 2, 3], &[1, 4, 5]];
        let old = heard(both, &[(16, 7)], &[(2, &[(16, 8)]), (3, &[(16, 8)])]);
        assert!(!is_alone(&old), "{old:?}");
        let all: Vec<(u64, &[(u64, u8)])> = (2..=5).map(|node| (node, &[(16, 8)][..])).collect();
        assert!(is_alone(&heard(both, &[(16, 7)], &all)));
    }

    #[test]
    fn without_voters_no_states_are_compared() {
        assert_eq!(
            heard(&[], &[(1, 7)], &[(2, &[(1, 8)])]),
            Verdict::NotCompared
        );
    }
}
