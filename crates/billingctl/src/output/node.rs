//! How `billingctl cluster status` shows the nodes, and which problems it names.

use std::collections::{BTreeMap, BTreeSet};

use billing_proto::status::NO_MAJORITY;
use billing_proto::v1::{self, GetStatusResponse, InvoiceStatus};
use billing_types::limits::ALL_PROVIDERS;

use super::{
    Json, Row,
    invoice::{by_status, counts},
    json::{enum_name, hex, object, status, time},
};
use crate::text::{bytes, span, tenths_of_ms};

/// An endpoint, with its node's status or the reason why there is none.
pub struct Node {
    pub endpoint: String,
    pub answer: Result<GetStatusResponse, String>,
}

fn status_json(answer: GetStatusResponse) -> Json {
    object! {
        GetStatusResponse {
            node_id, ledger_id, role: self::role(role), term, leader_id, leader_address,
            members: Json::list(members, member_json),
            last_log_index, committed_index, applied_index, snapshot_index, cluster_time_ms,
            state_hash: hex(&state_hash), state_hash_index, charges_allowed,
            invoices: by_status(named(&invoices)), leases, sessions, wall_clock_alarm,
            charge_alarms, version, format, paused_providers,
            wall_time: wall_time.as_ref().map(time), fsync_p50_us, fsync_p99_us,
            first_log_index, data_bytes, waiters, release, release_in_use, disk_free_bytes,
            disk_size_bytes, disk_full_in_s, disk_full, grants_in_ms, not_ready,
            pending_retries,
        } = answer
    }
}

pub fn member_json(member: v1::Member) -> Json {
    object! {
        v1::Member { node_id, client_address, raft_address, voter, matched_index } = member
    }
}

/// The name of a node's role without its prefix: `LEADER` for `NODE_ROLE_LEADER`.
pub fn role(number: i32) -> String {
    enum_name(number, v1::NodeRole::as_str_name, "NODE_ROLE_")
}

/// The counts under the names of their statuses, sorted by name.
fn named(invoices: &[v1::StatusCount]) -> Vec<(String, u64)> {
    let mut named: Vec<_> = invoices
        .iter()
        .map(|count| (status(count.status), count.count))
        .collect();
    named.sort();
    named
}

/// How many invoices have this status.
pub fn invoices_in(status: InvoiceStatus, answer: &GetStatusResponse) -> u64 {
    answer
        .invoices
        .iter()
        .filter(|count| count.status() == status)
        .map(|count| count.count)
        .sum()
}

impl Row for Node {
    const HEADERS: &'static [&'static str] = &[
        "ENDPOINT",
        "NODE",
        "ROLE",
        "TERM",
        "LEADER",
        "COMMITTED",
        "APPLIED",
        "SNAPSHOT",
    ];
    fn cells(&self) -> Vec<String> {
        let Ok(status) = &self.answer else {
            let mut cells = vec![
                self.endpoint.clone(),
                "-".to_owned(),
                "UNREACHABLE".to_owned(),
            ];
            cells.resize(Self::HEADERS.len(), "-".to_owned());
            return cells;
        };
        vec![
            self.endpoint.clone(),
            status.node_id.to_string(),
            role(status.role),
            status.term.to_string(),
            match status.leader_id {
                0 => "none".to_owned(),
                id => id.to_string(),
            },
            status.committed_index.to_string(),
            status.applied_index.to_string(),
            status.snapshot_index.to_string(),
        ]
    }
    fn json(self) -> Json {
        let Node { endpoint, answer } = self;
        match answer {
            Ok(status) => object! { endpoint, status: status_json(status) },
            Err(error) => object! { endpoint, error },
        }
    }
}

/// Whether every endpoint answered and all name the same leader.
pub fn agree_on_leader(nodes: &[Node]) -> bool {
    let leader = |node: &Node| node.answer.as_ref().map_or(0, |status| status.leader_id);
    let leaders: BTreeSet<u64> = nodes.iter().map(leader).collect();
    leaders.len() == 1 && !leaders.contains(&0)
}

fn answers(nodes: &[Node]) -> impl Iterator<Item = (&str, &GetStatusResponse)> {
    nodes
        .iter()
        .filter_map(|node| Some((node.endpoint.as_str(), node.answer.as_ref().ok()?)))
}

/// Returns the endpoint and the status of the node that has applied most.
pub fn most_current(nodes: &[Node]) -> Option<(&str, &GetStatusResponse)> {
    answers(nodes).max_by_key(|(_, status)| status.applied_index)
}

/// Returns the labelled values below the table: the ledger as the node sees it that has applied
/// most, the state of an upgrade, and the disks. Empty when no node answered.
pub fn ledger_lines(nodes: &[Node]) -> Vec<(&'static str, String)> {
    let Some((_, status)) = most_current(nodes) else {
        return Vec::new();
    };
    let mut invoices = named(&status.invoices);
    invoices.retain(|(_, count)| *count > 0);
    let invoices = match invoices.as_slice() {
        [] => "none".to_owned(),
        invoices => counts(invoices),
    };
    let (all, paused): (Vec<_>, Vec<_>) = status
        .paused_providers
        .iter()
        .map(String::as_str)
        .partition(|provider| *provider == ALL_PROVIDERS);
    let charges = match (status.charges_allowed, all.is_empty()) {
        (true, true) => "allowed",
        (true, false) => "paused at every provider",
        (false, true) => "not allowed",
        (false, false) => "not allowed, and paused at every provider",
    };
    let members: Vec<String> = status.members.iter().map(member).collect();
    vec![
        ("ledger", status.ledger_id.clone()),
        ("invoices", invoices),
        ("leases", status.leases.to_string()),
        ("waiting", status.waiters.to_string()),
        ("sessions", status.sessions.to_string()),
        ("charges", charges.to_owned()),
        ("paused", paused.join(", ")),
        ("cluster time", span(status.cluster_time_ms)),
        ("version", status.version.clone()),
        ("upgrade", upgrade(nodes)),
        ("data", disks(nodes)),
        ("free space", free_space(nodes)),
        ("members", members.join(", ")),
    ]
}

/// What an upgrade in progress waits for. Empty: it is finished.
fn upgrade(nodes: &[Node]) -> String {
    let newest = answers(nodes).map(|(_, status)| status.release).max();
    let in_use = answers(nodes).map(|(_, status)| status.release_in_use);
    let newest = newest.unwrap_or(0);
    if in_use.max() >= Some(newest) {
        return String::new();
    }
    let older: Vec<String> = answers(nodes)
        .filter(|(_, status)| status.release < newest)
        .map(|(_, status)| status.node_id.to_string())
        .collect();
    match older.as_slice() {
        [] => format!("release {newest} waits until every member answers the leader"),
        older => format!("release {newest} waits for node {}", older.join(", ")),
    }
}

fn member(member: &v1::Member) -> String {
    let learner = if member.voter { "" } else { " (learner)" };
    format!("{} at {}{learner}", member.node_id, member.client_address)
}

/// The size of the largest data folder and the times of the slowest disk. Empty: no node reports
/// them.
fn disks(nodes: &[Node]) -> String {
    let largest = answers(nodes).map(|(_, status)| status.data_bytes).max();
    let slowest = answers(nodes)
        .map(|(_, status)| status)
        .max_by_key(|status| status.fsync_p50_us);
    match (largest, slowest) {
        (Some(largest), Some(slowest)) if largest > 0 || slowest.fsync_p50_us > 0 => format!(
            "{} in the largest folder; a write takes {} (median), {} (p99) on the slowest disk",
            bytes(largest),
            tenths_of_ms(slowest.fsync_p50_us),
            tenths_of_ms(slowest.fsync_p99_us)
        ),
        _ => String::new(),
    }
}

/// The free space of the fullest disk. Empty: no node reports it.
fn free_space(nodes: &[Node]) -> String {
    let fullest = answers(nodes)
        .map(|(_, status)| status)
        .filter(|status| status.disk_size_bytes > 0)
        .min_by_key(|status| status.disk_free_bytes);
    fullest.map_or_else(String::new, |status| {
        format!(
            "{} of {} on the fullest disk",
            bytes(status.disk_free_bytes),
            bytes(status.disk_size_bytes)
        )
    })
}

/// What an operator should act on, the most urgent first. `needing_person` is None if the cluster
/// does not say how many invoices do. Its reviews count then.
pub fn problems(nodes: &[Node], needing_person: Option<u64>) -> Vec<String> {
    let mut problems = Vec::new();
    if answers(nodes).all(|(_, status)| !status.not_ready.is_empty())
        && answers(nodes).any(|(_, status)| status.not_ready == NO_MAJORITY)
    {
        problems.push(format!(
            "{NO_MAJORITY}: no lease is granted, and nothing is charged"
        ));
    }
    let newest = answers(nodes).max_by_key(|(_, status)| status.applied_index);
    let reviews = newest.map_or(0, |(_, status)| invoices_in(InvoiceStatus::Review, status));
    let list = "billingctl invoice list --needs-person";
    problems.extend(match (needing_person, reviews) {
        (Some(0), _) | (None, 0) => None,
        (Some(1), _) => Some(format!("1 invoice needs a person: {list}")),
        (Some(many), _) => Some(format!("{many} invoices need a person: {list}")),
        (None, _) => Some(format!(
            "{reviews} in REVIEW: billingctl charge list --review"
        )),
    });
    // Replicas that have applied the same entries have the same state. Different hashes at one
    // index mean that the ledgers have diverged.
    let mut hashes: BTreeMap<(&str, u64), (&[u8], &str)> = BTreeMap::new();
    for (endpoint, status) in answers(nodes).filter(|(_, status)| !status.state_hash.is_empty()) {
        let key = (status.ledger_id.as_str(), status.state_hash_index);
        let (hash, other) = *hashes.entry(key).or_insert((&status.state_hash, endpoint));
        if hash != status.state_hash {
            problems.push(format!(
                "{endpoint} and {other} differ in their state after entry {}: stop charging, keep both data folders",
                status.state_hash_index
            ));
        }
    }
    let mut ledgers = answers(nodes)
        .map(|(_, status)| status.ledger_id.as_str())
        .filter(|id| !id.is_empty());
    if let Some(first) = ledgers.next()
        && let Some(other) = ledgers.find(|other| *other != first)
    {
        problems.push(format!(
            "the endpoints are of two clusters: ledgers {first} and {other}"
        ));
    }
    for node in nodes {
        if let Err(error) = &node.answer {
            problems.push(format!("{} does not answer: {error}", node.endpoint));
        }
    }
    let versions: Vec<&str> = answers(nodes)
        .map(|(_, status)| status.version.as_str())
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect();
    if versions.len() > 1 {
        problems.push(format!(
            "the nodes run different versions: {}",
            versions.join(", ")
        ));
    }
    for (endpoint, status) in answers(nodes) {
        if status.leader_id == 0 {
            problems.push(format!(
                "{endpoint} knows no leader: nothing can be changed through it"
            ));
        }
        if status.disk_full {
            problems.push(format!(
                "{endpoint}: its disk is full; free space or enlarge it"
            ));
        }
        if status.wall_clock_alarm {
            problems.push(format!(
                "{endpoint}: its wall clock is off by more than 30s; set it (NTP)"
            ));
        }
    }
    if answers(nodes)
        .next()
        .is_some_and(|(_, status)| !status.charges_allowed)
    {
        problems.push(
            "charges are not allowed yet: billingctl cluster allow-charges --help".to_owned(),
        );
    }
    problems
}
