//! The members of the cluster as `billingctl cluster members` shows them, and how many failures a
//! number of voters tolerates.

use std::io;

use billing_proto::v1;

use crate::{
    output::{
        Card, Json, Printer, Row,
        json::object,
        node::{member_json, role},
    },
    survey::{MemberAnswer, Survey},
    text::counted,
};

/// A member, its own answer, and how far the leader says its log reaches.
struct MemberRow<'a> {
    asked: MemberAnswer<'a>,
    /// How many log entries the member lacks. Only the leader knows; None: no leader answers.
    lag: Option<u64>,
}

impl Row for MemberRow<'_> {
    const HEADERS: &'static [&'static str] = &[
        "NODE", "ROLE", "VOTE", "CLIENTS", "RAFT", "MATCHED", "LAG", "ANSWERS",
    ];
    fn cells(&self) -> Vec<String> {
        let MemberAnswer { member, answer } = self.asked;
        let dash = || "-".to_owned();
        vec![
            member.node_id.to_string(),
            answer.map_or_else(|_| dash(), |answer| role(answer.status.role)),
            if member.voter { "voter" } else { "learner" }.to_owned(),
            member.client_address.clone(),
            member.raft_address.clone(),
            self.lag
                .map_or_else(dash, |_| member.matched_index.to_string()),
            self.lag.map_or_else(dash, |lag| lag.to_string()),
            answer.err().unwrap_or("yes").to_owned(),
        ]
    }
    fn json(self) -> Json {
        let MemberAnswer { member, answer } = self.asked;
        let role = answer.ok().map(|answer| role(answer.status.role));
        member_json(member.clone())
            .merge(object! { role, lag: self.lag, reachable: answer.is_ok() })
            .and("error", answer.err())
    }
}

/// Prints every member, and how many of them the cluster needs.
pub fn print_members(printer: &mut Printer<'_>, survey: &Survey) -> io::Result<()> {
    let leader = survey.leader().map(|leader| &leader.status);
    let log_end = leader.map(|leader| leader.last_log_index);
    let rows = survey.members_asked().into_iter().map(|asked| MemberRow {
        lag: log_end.map(|end| end.saturating_sub(asked.member.matched_index)),
        asked,
    });
    let voters = survey.voters();
    let voters_reachable = voters.iter().filter(|asked| asked.answer.is_ok()).count() as u64;
    let voters = voters.len() as u64;
    let leader_id = leader.map_or(0, |leader| leader.node_id);
    let leader = match leader_id {
        0 => "none answers".to_owned(),
        id => id.to_string(),
    };
    let answering = format!("{} ({voters_reachable} answer)", strength(voters));
    let lines = [
        ("voters", answering),
        ("majority", majority(voters).to_string()),
        ("leader", leader),
    ];
    let summary = object! {
        leader_id, voters, majority: majority(voters), tolerated_failures: tolerated(voters),
        voters_reachable,
    };
    printer.report(
        "members",
        rows.collect::<Vec<_>>(),
        "no member.",
        &lines,
        summary,
    )
}

/// How many voters are left when `node_id` has left the cluster. None: it is no member.
pub fn voters_without(survey: &Survey, node_id: u64) -> Option<u64> {
    let leaving = survey
        .members()
        .into_iter()
        .find(|member| member.node_id == node_id)?;
    Some(survey.voters().len() as u64 - u64::from(leaving.voter))
}

/// How many voters must agree.
pub fn majority(voters: u64) -> u64 {
    voters / 2 + 1
}

/// How many voters may fail while the cluster still serves.
pub fn tolerated(voters: u64) -> u64 {
    voters.saturating_sub(majority(voters))
}

/// Says how many voters there are and how many may fail: `3 voters, 1 may fail`.
pub fn strength(voters: u64) -> String {
    let counted = counted(voters, "voter");
    match tolerated(voters) {
        0 => format!("{counted}, none may fail"),
        may_fail => format!("{counted}, {may_fail} may fail"),
    }
}

/// Returns the card that shows the voters and learners after a promotion or a removal.
pub fn changed(mut members: Vec<v1::Member>) -> Card {
    members.sort_by_key(|member| member.node_id);
    let ids = |wanted: fn(&v1::Member) -> bool, separator| {
        members
            .iter()
            .filter(|member| wanted(member))
            .map(|member| member.node_id.to_string())
            .collect::<Vec<_>>()
            .join(separator)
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
