//! Checks of the nodes: which ones answer, which one leads, and their versions, clocks and disks.

use std::collections::{BTreeMap, BTreeSet};

use billing_proto::v1::{self, NodeRole};

use super::{
    Check,
    check::{Findings, nodes_listed},
};
use crate::{
    members::{majority, strength, tolerated},
    old_release::OldRelease,
    survey::{NodeAnswer, Survey},
    text::{bytes, counted, span, tenths_of_ms},
};

/// No decision depends on clocks that agree to a second. Readers of the audit log do.
const CLOCK_WARN_MS: u64 = 1_000;
/// The offset at which a leader stops using its own wall clock: see docs/internals/time.md.
const CLOCK_FAIL_MS: u64 = 30_000;
/// One client that acquires and releases waits for two of these. It notices longer ones.
const FSYNC_P50_WARN_US: u64 = 10_000;
/// Half a heartbeat.
const FSYNC_P99_WARN_US: u64 = 100_000;
/// An operator has a day to enlarge a disk.
const DISK_FULL_IN_WARN_S: u64 = 24 * 60 * 60;
/// A disk with less free space than this share of it.
const DISK_FREE_WARN_PERCENT: u64 = 10;
/// The shortest TTL of a lease.
const FSYNC_P99_FAIL_US: u64 = 1_000_000;
/// A disk hangs once a write has been running for this long.
const HANGS_AFTER_MS: u64 = 2_000;

/// For each node whose disk hangs, for how many milliseconds it has.
type HungDisks = BTreeMap<u64, u64>;

/// The voters may be cut off from the operator, and still charge. So a restore comes last.
pub const NO_MAJORITY: &str = "start the missing nodes, and check the network: from here a partition looks the same as their loss. \
    Only if those machines are gone for good, stop each program that charges through them or revoke its key, and restore on the standby, on another survivor or from a backup: billingd restore --help";

/// Checks which nodes answer, the quorum, the leader, the versions, the clocks, the speed of the
/// disks, and their free space.
pub fn checks(survey: &Survey, damage: &[(u64, v1::GetDamageResponse)]) -> Vec<Check> {
    let hung: HungDisks = damage
        .iter()
        .map(|(node, answer)| (*node, answer.sync_running_ms))
        .filter(|(_, running_ms)| *running_ms >= HANGS_AFTER_MS)
        .collect();
    vec![
        reach(survey),
        votes(survey, &hung),
        leader(survey, &hung),
        version(survey),
        clocks(survey),
        disk(survey, &hung),
        space(survey),
    ]
}

fn reach(survey: &Survey) -> Check {
    let mut found = Findings::default();
    let members = survey.members_asked();
    let voters = survey.voters();
    let answering = voters.iter().filter(|asked| asked.answer.is_ok()).count() as u64;
    let count = voters.len() as u64;
    let has_majority = answering >= majority(count);
    if !has_majority {
        found.fail(
            format!("{answering} of {count} voters answer: no majority, nothing can be changed"),
            NO_MAJORITY,
        );
    }
    for asked in &members {
        let id = asked.member.node_id;
        let Err(error) = asked.answer else { continue };
        let said = format!("node {id} at {}: {error}", asked.member.client_address);
        if asked.member.voter {
            let next = "start it again; one that is lost for good is replaced by a new one: billingd join --help";
            // No node can join without a majority.
            found.fail(said, if has_majority { next } else { "" });
        } else {
            let next = "start it again, or take the learner out: billingctl cluster remove ID";
            found.warn(said, next);
        }
    }
    let addresses: BTreeSet<_> = members
        .iter()
        .map(|asked| asked.member.client_address.as_str())
        .collect();
    let ids: BTreeSet<_> = members.iter().map(|asked| asked.member.node_id).collect();
    for asked in survey.asked.iter().filter(|asked| asked.is_endpoint) {
        match &asked.answer {
            Err(error) if !addresses.contains(asked.address.as_str()) => {
                found.warn(
                    format!("{} is no member's address: {error}", asked.address),
                    "name the members in --endpoints or BILLINGCTL_ENDPOINTS: billingctl cluster members",
                );
            }
            Ok(answer) if !ids.contains(&answer.status.node_id) => {
                found.warn(
                    format!(
                        "node {} at {} does not belong any more",
                        answer.status.node_id, asked.address
                    ),
                    "stop it, and leave it out of --endpoints",
                );
            }
            Ok(_) | Err(_) => {}
        }
    }
    let learners = match members.len() - voters.len() {
        0 => String::new(),
        some => format!(" and {}", counted(some as u64, "learner")),
    };
    let ok = format!("all answer: {}{learners}", counted(count, "voter"));
    found.check("reach", ok)
}

fn votes(survey: &Survey, hung: &HungDisks) -> Check {
    let voters = survey.voters().len() as u64;
    let working = working_voters(survey, hung);
    if working < voters {
        let said = format!("{working} of {voters} voters work");
        let next = "restart no other node; the checks reach, leader, disk and space name the cause";
        return match working.checked_sub(majority(voters)) {
            None => Check::fail("votes", format!("{said}: no majority"), next),
            Some(0) => Check::warn("votes", format!("{said}, no further one may fail"), next),
            Some(spare) => Check::ok("votes", format!("{said}, {spare} more may fail")),
        };
    }
    let said = strength(voters);
    if voters == 1 {
        let next = "expected on one machine: keep its backups elsewhere. Three voters survive the loss of one: billingd join --help";
        return Check::warn("votes", said, next);
    }
    if tolerated(voters) == 0 {
        return Check::warn(
            "votes",
            said,
            "three voters survive the loss of one: billingd join --help",
        );
    }
    if voters.is_multiple_of(2) {
        return Check::warn(
            "votes",
            format!("{said}: no more than with {}", voters - 1),
            "add a voter, or remove one: billingctl cluster remove --help",
        );
    }
    Check::ok("votes", said)
}

/// Voters that answer, can write, and are in contact with the leader if there is one.
fn working_voters(survey: &Survey, hung: &HungDisks) -> u64 {
    let leader = survey.leader().map(|leader| leader.status.node_id);
    survey
        .voters()
        .iter()
        .filter_map(|asked| Some(&asked.answer.ok()?.status))
        .filter(|status| {
            !status.disk_full
                && !hung.contains_key(&status.node_id)
                && leader.is_none_or(|id| status.leader_id == id && status.not_ready.is_empty())
        })
        .count() as u64
}

fn leader(survey: &Survey, hung: &HungDisks) -> Check {
    let nodes = survey.statuses();
    let mut leaders = nodes.clone();
    leaders.retain(|status| status.role() == NodeRole::Leader);
    leaders.sort_by_key(|status| status.term);
    let again = if hung.is_empty() {
        "look again in a few seconds: an election takes one to two; if it stays, the nodes do not reach one another on their raft ports"
    } else {
        "a disk hangs: see the check disk"
    };
    let Some(newest) = leaders.last() else {
        return Check::fail("leader", "no node leads", again);
    };
    let id = newest.node_id;
    let term = newest.term;
    let mut found = Findings::default();
    for status in &leaders[..leaders.len() - 1] {
        let said = format!(
            "node {} takes itself for the leader of term {}, node {id} for that of term {term}",
            status.node_id, status.term
        );
        if status.term == term {
            let next = "these are two clusters, or one that is broken: stop charging and keep all data folders";
            found.fail(said, next);
        } else {
            found.warn(said, again);
        }
    }
    for status in &nodes {
        let follows = status.role() != NodeRole::Leader;
        if follows && status.leader_id == 0 {
            found.warn(format!("node {} knows no leader", status.node_id), again);
        } else if follows && (status.leader_id, status.term) != (id, term) {
            found.warn(
                format!(
                    "node {} follows node {} in term {}",
                    status.node_id, status.leader_id, status.term
                ),
                again,
            );
        } else if !status.not_ready.is_empty() {
            // A follower that is cut off from the other nodes still names its last leader.
            let said = format!("node {} is not ready: {}", status.node_id, status.not_ready);
            found.warn(said, again);
        }
    }
    let mut check = found.check(
        "leader",
        format!("node {id} leads in term {term}, all agree"),
    );
    if !check.next.is_empty() {
        check.said = format!("node {id} leads in term {term}; {}", check.said);
    }
    check
}

const FINISH_UPGRADE: &str = "finish the upgrade, one node at a time";

fn version(survey: &Survey) -> Check {
    match OldRelease::of(survey) {
        Some(old) if old.is_stopped => return Check::fail("version", old.said, old.next),
        Some(old) => return Check::warn("version", old.said, old.next),
        None => {}
    }
    let nodes = survey.statuses();
    let mut found = Findings::default();
    let versions: BTreeSet<_> = nodes.iter().map(|status| status.version.as_str()).collect();
    let formats: BTreeSet<_> = nodes.iter().map(|status| status.format).collect();
    let each = |show: &dyn Fn(&v1::GetStatusResponse) -> String| {
        nodes
            .iter()
            .map(|status| format!("node {} {}", status.node_id, show(status)))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let releases: BTreeSet<_> = nodes.iter().map(|status| status.release).collect();
    let in_use = nodes.iter().map(|status| status.release_in_use);
    if releases.len() > 1 {
        let releases = each(&|status| status.release.to_string());
        found.warn(format!("releases differ: {releases}"), FINISH_UPGRADE);
    } else if in_use.max() < releases.last().copied() {
        found.warn(
            "the upgrade is not finished, although every node that answers is upgraded",
            "start every member, or remove it: the leader waits for all of them",
        );
    }
    let ours = billing_env::VERSION;
    let theirs = each(&|status| status.version.clone());
    if versions.len() > 1 {
        found.warn(format!("versions differ: {theirs}"), FINISH_UPGRADE);
    } else if versions.len() == 1 && !versions.contains(ours) {
        found.warn(
            format!("this billingctl is {ours}, the nodes are {theirs}"),
            "use the billingctl of the nodes' version",
        );
    }
    let formats = formats
        .iter()
        .map(u32::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    found.check("version", format!("{ours} on all nodes, format {formats}"))
}

/// How far a node's wall clock is from this machine's. The node may have answered at any moment of
/// the round trip, so the offset may be wrong by half of it.
struct Offset {
    node_id: u64,
    ms: i64,
    wrong_by_ms: u64,
}

fn offset(answer: &NodeAnswer) -> Option<Offset> {
    let wall = answer.status.wall_time.as_ref()?;
    let theirs = wall
        .seconds
        .checked_mul(1_000)?
        .checked_add(i64::from(wall.nanos) / 1_000_000)?;
    let half = u64::try_from(answer.round_trip.as_millis()).ok()? / 2;
    let ours = i64::try_from(answer.sent_wall_ms.checked_add(half)?).ok()?;
    Some(Offset {
        node_id: answer.status.node_id,
        ms: theirs.checked_sub(ours)?,
        wrong_by_ms: half,
    })
}

fn clocks(survey: &Survey) -> Check {
    let nodes = survey.nodes();
    let mut found = Findings::default();
    let set = "set the clocks (NTP); charges stay safe meanwhile, due times and the audit log go by a median";
    for answer in nodes.iter().filter(|answer| answer.status.wall_clock_alarm) {
        let id = answer.status.node_id;
        let said =
            format!("node {id} says that its clock is off by more than 30s from a majority's");
        found.fail(said, set);
    }
    let mut judge = |apart_ms: u64, said: String| {
        if apart_ms > CLOCK_FAIL_MS {
            found.fail(said, set);
        } else if apart_ms > CLOCK_WARN_MS {
            found.warn(said, set);
        }
    };
    let offsets: Vec<Offset> = nodes.iter().filter_map(|answer| offset(answer)).collect();
    for offset in &offsets {
        let apart = offset.ms.unsigned_abs().saturating_sub(offset.wrong_by_ms);
        let way = if offset.ms > 0 { "ahead of" } else { "behind" };
        let id = offset.node_id;
        judge(
            apart,
            format!("node {id} is {} {way} this machine", span(apart)),
        );
    }
    let first = offsets.iter().min_by_key(|offset| offset.ms);
    let last = offsets.iter().max_by_key(|offset| offset.ms);
    if let (Some(first), Some(last)) = (first, last) {
        let wrong_by_ms = first.wrong_by_ms + last.wrong_by_ms;
        let apart = last.ms.abs_diff(first.ms).saturating_sub(wrong_by_ms);
        let pair = nodes_listed(&[first.node_id, last.node_id]);
        judge(apart, format!("{pair} are {} apart", span(apart)));
    }
    found.check("clocks", "within 1s of one another and of this machine")
}

fn disk(survey: &Survey, hung: &HungDisks) -> Check {
    let mut timed = survey.statuses();
    timed.retain(|status| status.fsync_p50_us > 0 && !hung.contains_key(&status.node_id));
    let mut found = Findings::default();
    for (node, running_ms) in hung {
        found.fail(
            format!(
                "node {node}: a write has not returned for {}",
                span(*running_ms)
            ),
            "that node confirms no change: repair its disk, or replace it: billingd join --help",
        );
    }
    let faster = "a disk of its own with a power-safe cache; no other writer beside billingd";
    for status in &timed {
        let said = format!(
            "node {}: a write takes {} (median), {} (p99)",
            status.node_id,
            tenths_of_ms(status.fsync_p50_us),
            tenths_of_ms(status.fsync_p99_us)
        );
        if status.fsync_p99_us > FSYNC_P99_FAIL_US {
            found.fail(said, faster);
        } else if status.fsync_p50_us > FSYNC_P50_WARN_US || status.fsync_p99_us > FSYNC_P99_WARN_US
        {
            found.warn(said, faster);
        }
    }
    let median = timed.iter().map(|status| status.fsync_p50_us).max();
    let p99 = timed.iter().map(|status| status.fsync_p99_us).max();
    let ok = match (median.map(tenths_of_ms), p99.map(tenths_of_ms)) {
        (Some(median), Some(p99)) => {
            format!("a write takes {median} (median), {p99} (p99) on the slowest disk")
        }
        _ => "nothing was written yet".to_owned(),
    };
    let mut check = found.check("disk", ok);
    if let Some(pairs) = pairs_per_second_max(survey) {
        check.said += &format!("; a single client can take at most {pairs} leases/s");
    }
    check
}

fn space(survey: &Survey) -> Check {
    let mut known = survey.statuses();
    known.retain(|status| status.disk_size_bytes > 0);
    let enlarge = "free space or enlarge the disk; do not delete files in the data folder";
    let mut found = Findings::default();
    for status in &known {
        let id = status.node_id;
        let free = status.disk_free_bytes;
        let free_of = format!("{} of {}", bytes(free), bytes(status.disk_size_bytes));
        let share = status.disk_size_bytes / 100 * DISK_FREE_WARN_PERCENT;
        if status.disk_full {
            let said = format!("node {id}: the disk has no room for new work, {free_of} are free");
            found.fail(said, enlarge);
        } else if (1..DISK_FULL_IN_WARN_S).contains(&status.disk_full_in_s) {
            let left = span(status.disk_full_in_s * 1_000);
            let said = format!("node {id}: the disk is full in {left} at the present rate");
            found.warn(said, enlarge);
        } else if free < share {
            let said = format!("node {id}: {free_of} are free");
            found.warn(said, enlarge);
        }
    }
    let ok = match known.iter().map(|status| status.disk_free_bytes).min() {
        Some(free) => format!("{} free on the fullest disk", bytes(free)),
        None => "no node tells its free space".to_owned(),
    };
    found.check("space", ok)
}

/// Pairs of acquire and release a second that one client can get at most. Each pair is two log
/// entries, one after the other, and each entry waits for the slowest disk of the fastest majority.
fn pairs_per_second_max(survey: &Survey) -> Option<u64> {
    let voters = survey.voters();
    let majority = usize::try_from(majority(voters.len() as u64)).ok()?;
    let mut times: Vec<u64> = voters
        .iter()
        .filter_map(|asked| Some(asked.answer.ok()?.status.fsync_p50_us))
        .filter(|us| *us > 0)
        .collect();
    times.sort_unstable();
    let durable_us = times.get(majority.checked_sub(1)?)?;
    Some(1_000_000 / (2 * durable_us))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A node says this time. The request was sent at 1,000 s, and its answer came 600 ms later.
    fn answer(seconds: i64, nanos: i32) -> NodeAnswer {
        NodeAnswer {
            status: v1::GetStatusResponse {
                wall_time: Some(prost_types::Timestamp { seconds, nanos }),
                ..Default::default()
            },
            sent_wall_ms: 1_000_000,
            round_trip: Duration::from_millis(600),
        }
    }

    #[test]
    fn an_offset_may_be_wrong_by_half_the_round_trip() {
        let offset = offset(&answer(1_000, 300_000_000)).expect("it says its time");
        assert_eq!((offset.ms, offset.wrong_by_ms), (0, 300));
    }

    #[test]
    fn a_wall_time_beyond_the_calendar_gives_no_offset() {
        assert!(offset(&answer(i64::MAX, 0)).is_none());
    }
}
