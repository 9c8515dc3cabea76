//! The members of the cluster as `billingctl cluster members` shows them, and how many failures a
//! number of voters tolerates.

use billing_proto::v1;

use crate::{
    output::{
        Card, Json, Row,
        json::object,
        node::{member_json, role},
    },
    survey::{MemberAnswer, Survey},
    text::counted,
};

/// A member, its own answer, and how far the leader says its log reaches.
pub struct MemberRow {
    member: v1::Member,
    /// None: the member does not answer.
    role: Option<String>,
    /// How many log entries the member lacks. Only the leader knows; None: no leader answers.
    lag: Option<u64>,
    error: Option<String>,
}

impl Row for MemberRow {
    const HEADERS: &'static [&'static str] = &[
        "NODE", "ROLE", "VOTE", "CLIENTS", "RAFT", "MATCHED", "LAG", "ANSWERS",
    ];
    fn cells(&self) -> Vec<String> {
        let member = &self.member;
        let dash = || "-".to_owned();
        vec![
            member.node_id.to_string(),
            self.role.clone().unwrap_or_else(dash),
            if member.voter { "voter" } else { "learner" }.to_owned(),
            member.client_address.clone(),
            member.raft_address.clone(),
            self.lag
                .map_or_else(dash, |_| member.matched_index.to_string()),
            self.lag.map_or_else(dash, |lag| lag.to_string()),
            self.error.clone().unwrap_or_else(|| "yes".to_owned()),
        ]
    }
    fn name(&self) -> String {
        self.member.node_id.to_string()
    }
    fn json(self) -> Json {
        let reachable = self.error.is_none();
        member_json(self.member)
            .merge(object! { role: self.role, lag: self.lag, reachable })
            .and("error", self.error)
    }
}

/// Every member, and how many of them the cluster needs.
pub struct Members {
    pub rows: Vec<MemberRow>,
    /// 0: no leader answers.
    pub leader_id: u64,
    pub voters: u64,
    voters_reachable: u64,
}

impl Members {
    pub fn from_survey(survey: &Survey) -> Members {
        let leader = survey.leader();
        let log_end = leader.map(|leader| leader.status.last_log_index);
        let rows: Vec<_> = survey
            .members_asked()
            .iter()
            .map(|answer| member_row(answer, log_end))
            .collect();
        let voters = || rows.iter().filter(|row| row.member.voter);
        let (count, reachable) = (
            voters().count() as u64,
            voters().filter(|row| row.error.is_none()).count() as u64,
        );
        Members {
            leader_id: leader.map_or(0, |leader| leader.status.node_id),
            voters: count,
            voters_reachable: reachable,
            rows,
        }
    }

    /// How many voters are left when `node_id` has left the cluster. None: it is no member.
    pub fn voters_without(&self, node_id: u64) -> Option<u64> {
        let mut rows = self.rows.iter();
        let leaving = rows.find(|row| row.member.node_id == node_id)?;
        Some(self.voters - u64::from(leaving.member.voter))
    }

    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let leader = match self.leader_id {
            0 => "none answers".to_owned(),
            id => id.to_string(),
        };
        vec![
            (
                "voters",
                format!(
                    "{} ({} answer)",
                    strength(self.voters),
                    self.voters_reachable
                ),
            ),
            ("majority", majority(self.voters).to_string()),
            ("leader", leader),
        ]
    }

    pub fn summary(&self) -> Json {
        let Members {
            rows: _,
            leader_id,
            voters,
            voters_reachable,
        } = *self;
        object! {
            leader_id, voters, majority: majority(voters), tolerated_failures: tolerated(voters),
            voters_reachable,
        }
    }
}

fn member_row(answer: &MemberAnswer<'_>, log_end: Option<u64>) -> MemberRow {
    let member = answer.member.clone();
    MemberRow {
        role: answer.answer().map(|answer| role(answer.status.role)),
        lag: log_end.map(|end| end.saturating_sub(member.matched_index)),
        error: answer.error().map(str::to_owned),
        member,
    }
}

/// How many voters must agree.
pub fn majority(voters: u64) -> u64 {
    voters / 2 + 1
}

/// How many voters may fail while the cluster still serves.
pub fn tolerated(voters: u64) -> u64 {
    voters.saturating_sub(majority(voters))
}

/// `3 voters, 1 may fail`
pub fn strength(voters: u64) -> String {
    let counted = counted(voters, "voter");
    match tolerated(voters) {
        0 => format!("{counted}, none may fail"),
        may_fail => format!("{counted}, {may_fail} may fail"),
    }
}

/// The membership after a promotion or a removal.
pub fn changed(mut members: Vec<v1::Member>) -> Card {
    members.sort_by_key(|member| member.node_id);
    let ids = |wanted: fn(&v1::Member) -> bool, separator| {
        let ids = members.iter().filter(|member| wanted(member));
        let ids = ids.map(|member| member.node_id.to_string());
        ids.collect::<Vec<_>>().join(separator)
    };
    let voters = members.iter().filter(|member| member.voter).count() as u64;
    Card {
        lines: vec![
            ("voters", ids(|member| member.voter, ", ")),
            ("learners", ids(|member| !member.voter, ", ")),
            ("now", strength(voters)),
        ],
        name: ids(|_| true, "\n"),
        json: object! {
            members: Json::list(members, member_json), voters,
            tolerated_failures: tolerated(voters),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_even_number_of_voters_tolerates_no_more_failures_than_one_voter_less() {
        let counts: Vec<_> = (1..=5)
            .map(|voters| (majority(voters), tolerated(voters)))
            .collect();
        assert_eq!(counts, [(1, 0), (2, 0), (2, 1), (3, 1), (3, 2)]);
        assert_eq!(strength(1), "1 voter, none may fail");
        assert_eq!(strength(5), "5 voters, 2 may fail");
    }
}
