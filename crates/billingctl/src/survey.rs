//! Asks every node for its status: the endpoints, and the members that the cluster names beside
//! them. `cluster members` and `doctor` read the answers.

use std::{collections::BTreeSet, time::Duration};

use billing_env::Env;
use billing_proto::v1::{self, NodeRole};
use futures::future::join_all;

use crate::cluster::Cluster;

/// An address that was asked.
pub struct SurveyedAddress {
    pub address: String,
    /// False: it is not among --endpoints; the cluster named it as a member's.
    pub is_endpoint: bool,
    /// The error is one line.
    pub answer: Result<NodeAnswer, String>,
}

pub struct NodeAnswer {
    pub status: v1::GetStatusResponse,
    /// This machine's wall clock when the request was sent.
    pub sent_wall_ms: u64,
    pub round_trip: Duration,
}

pub struct Survey {
    pub asked: Vec<SurveyedAddress>,
}

/// A member, and how asking it went.
pub struct MemberAnswer<'a> {
    pub member: &'a v1::Member,
    /// The error says why the member did not answer.
    pub answer: Result<&'a NodeAnswer, &'a str>,
}

impl Survey {
    /// Asks all endpoints at the same time, and then the members that no endpoint has led to. Asks
    /// each twice, to time the round trip. Never fails: the survey keeps each error.
    pub async fn take(cluster: &Cluster, env: &Env) -> Survey {
        let asked = ask_all(cluster, env, cluster.endpoints().to_vec(), true).await;
        let mut survey = Survey { asked };
        let others = survey.members_not_asked();
        survey
            .asked
            .extend(ask_all(cluster, env, others, false).await);
        survey
    }

    /// The addresses of members that no endpoint has led to. A member that has answered under
    /// another name of its address is not asked again.
    fn members_not_asked(&self) -> Vec<String> {
        let answered: BTreeSet<u64> = self
            .answers()
            .map(|(_, answer)| answer.status.node_id)
            .collect();
        let asked: BTreeSet<&str> = self
            .asked
            .iter()
            .map(|asked| asked.address.as_str())
            .collect();
        self.members()
            .into_iter()
            .filter_map(|member| {
                let address = member.client_address.as_str();
                let known = answered.contains(&member.node_id) || asked.contains(address);
                (!known && !address.is_empty()).then(|| address.to_owned())
            })
            .collect()
    }

    /// The addresses that have answered, each with its answer.
    pub fn answers(&self) -> impl Iterator<Item = (&SurveyedAddress, &NodeAnswer)> {
        self.asked
            .iter()
            .filter_map(|asked| Some((asked, asked.answer.as_ref().ok()?)))
    }

    /// One answer of each node. Two endpoints may be names of the same node.
    pub fn nodes(&self) -> Vec<&NodeAnswer> {
        let mut seen = BTreeSet::new();
        self.answers()
            .map(|(_, answer)| answer)
            .filter(|answer| seen.insert(answer.status.node_id))
            .collect()
    }

    /// The status of each node that has answered, once.
    pub fn statuses(&self) -> Vec<&v1::GetStatusResponse> {
        self.nodes()
            .into_iter()
            .map(|answer| &answer.status)
            .collect()
    }

    /// The node that leads in the newest term. An old leader may not know yet that it lost.
    pub fn leader(&self) -> Option<&NodeAnswer> {
        self.answers()
            .map(|(_, answer)| answer)
            .filter(|answer| answer.status.role() == NodeRole::Leader)
            .max_by_key(|answer| answer.status.term)
    }

    /// The leader's answer, or without a leader that of the node which has applied most.
    pub fn best(&self) -> Option<&NodeAnswer> {
        self.leader().or_else(|| {
            self.answers()
                .map(|(_, answer)| answer)
                .max_by_key(|answer| answer.status.applied_index)
        })
    }

    /// The cluster's members, from [`Survey::best`], in order of id.
    pub fn members(&self) -> Vec<&v1::Member> {
        let mut members: Vec<_> = self
            .best()
            .map(|answer| answer.status.members.iter().collect())
            .unwrap_or_default();
        members.sort_by_key(|member| member.node_id);
        members
    }

    /// The members in order of id, each with its answer or the reason why there is none.
    pub fn members_asked(&self) -> Vec<MemberAnswer<'_>> {
        self.members()
            .into_iter()
            .map(|member| MemberAnswer {
                member,
                answer: self.answer_of(member),
            })
            .collect()
    }

    /// The voters among [`Survey::members_asked`], whether or not they have answered.
    pub fn voters(&self) -> Vec<MemberAnswer<'_>> {
        self.members_asked()
            .into_iter()
            .filter(|asked| asked.member.voter)
            .collect()
    }

    fn answer_of(&self, member: &v1::Member) -> Result<&NodeAnswer, &str> {
        let answer = self
            .answers()
            .map(|(_, answer)| answer)
            .find(|answer| answer.status.node_id == member.node_id);
        answer.ok_or_else(|| {
            let asked = self.asked.iter();
            let error = asked
                .filter(|asked| asked.address == member.client_address)
                .find_map(|asked| asked.answer.as_ref().err());
            error.map_or("it has no address", String::as_str)
        })
    }
}

async fn ask_all(
    cluster: &Cluster,
    env: &Env,
    addresses: Vec<String>,
    is_endpoint: bool,
) -> Vec<SurveyedAddress> {
    let asked = addresses.into_iter().map(|address| async move {
        let answer = ask(cluster, env, &address).await;
        SurveyedAddress {
            address,
            is_endpoint,
            answer,
        }
    });
    join_all(asked).await
}

async fn ask(cluster: &Cluster, env: &Env, address: &str) -> Result<NodeAnswer, String> {
    // The first request also opens the connection. Only the second one's round trip can be used to
    // compare clocks.
    cluster.status_of(address).await?;
    let sent_wall_ms = env.clock.wall_ms();
    let sent_at = env.clock.monotonic();
    let status = cluster.status_of(address).await?;
    let round_trip = env.clock.monotonic().since(sent_at);
    Ok(NodeAnswer {
        status,
        sent_wall_ms,
        round_trip,
    })
}
