//! Checks of the replicated ledger: whether all replicas are equal, how the log grows, and whether
//! charges are allowed.

use std::collections::{BTreeMap, BTreeSet};

use billing_proto::v1::{self, InvoiceStatus};
use billing_types::limits::{ALL_PROVIDERS, SESSIONS_OPEN_MAX, WAITERS_PER_INVOICE_MAX};

use super::{
    Check, Reviews,
    check::{Findings, nodes_listed},
    reviews,
};
use crate::{
    output::{json::hex, node::invoices_in},
    survey::Survey,
    text::{bytes, counted, id_argument, span},
};

/// With more entries in the log, or since the last snapshot, the node seems to have stopped purging
/// or taking snapshots. Larger than any sensible `snapshot_every`.
const LOG_ENTRIES_WARN: u64 = 1_000_000;
/// A node catches up with so many entries in about a second.
const LAG_ENTRIES_WARN: u64 = 10_000;
/// The share of a limit at which `doctor` warns.
const NEAR_PERCENT: u64 = 80;

/// Checks the ledger ids, the state hashes, the log and the lag.
pub fn replica_checks(survey: &Survey) -> [Check; 4] {
    [ledger(survey), state(survey), log(survey), lag(survey)]
}

/// Checks the load, the invoices in doubt or in REVIEW, and whether charges and leases are held
/// back. Empty if no node has answered.
pub fn checks(survey: &Survey, in_review: &Reviews, looked_up: u64) -> Vec<Check> {
    let Some(best) = survey.best() else {
        return Vec::new();
    };
    let status = &best.status;
    let [alarms, review] = reviews::checks(status, in_review);
    vec![
        load(status),
        alarms,
        doubt(status, looked_up),
        review,
        charges(status),
        leases(status),
    ]
}

fn ledger(survey: &Survey) -> Check {
    let statuses = survey.statuses();
    let ids: BTreeSet<&str> = statuses
        .iter()
        .map(|status| status.ledger_id.as_str())
        .filter(|id| !id.is_empty())
        .collect();
    let ids: Vec<&str> = ids.into_iter().collect();
    match ids.as_slice() {
        [] => Check::fail(
            "ledger",
            "no node has a ledger yet",
            "bootstrap the cluster: billingd --help",
        ),
        [only] => Check::ok("ledger", format!("{only} on all nodes")),
        many => Check::fail(
            "ledger",
            format!(
                "the nodes are of {} clusters: ledgers {}",
                many.len(),
                many.join(", ")
            ),
            "name the nodes of one cluster in --endpoints",
        ),
    }
}

/// Replicas that have applied the same entries have the same state. Different hashes at one index
/// mean that the ledgers have diverged.
fn state(survey: &Survey) -> Check {
    type Nodes<'a> = BTreeMap<&'a [u8], Vec<u64>>;
    let mut by_index: BTreeMap<(&str, u64), Nodes<'_>> = BTreeMap::new();
    let mut statuses = survey.statuses();
    statuses.sort_by_key(|status| status.node_id);
    for status in &statuses {
        if !status.state_hash.is_empty() {
            let at = (status.ledger_id.as_str(), status.state_hash_index);
            let hashes = by_index.entry(at).or_default();
            hashes
                .entry(&status.state_hash)
                .or_default()
                .push(status.node_id);
        }
    }
    let mut found = Findings::default();
    let mut compared = Vec::new();
    for ((_, index), hashes) in &by_index {
        if hashes.len() > 1 {
            let groups: Vec<_> = hashes
                .iter()
                .map(|(hash, nodes)| {
                    let hash: String = hex(hash).chars().take(8).collect();
                    format!("{hash} on {}", nodes_listed(nodes))
                })
                .collect();
            found.fail(
                format!("states differ after entry {index}: {}", groups.join(", ")),
                "stop charging, keep all data folders; replace the minority by new nodes: billingd join --help",
            );
        } else if let Some(nodes) = hashes.values().find(|nodes| nodes.len() > 1) {
            compared.push(format!(
                "equal after entry {index} on {}",
                nodes_listed(nodes)
            ));
        }
    }
    let ok = if by_index.is_empty() {
        "no hash yet: the first comes at entry 10000".to_owned()
    } else if statuses.len() == 1 {
        "one node answers: nothing to compare with".to_owned()
    } else if compared.is_empty() {
        "not comparable now: every node is at another mark".to_owned()
    } else {
        compared.join("; ")
    };
    found.check("state", ok)
}

fn log(survey: &Survey) -> Check {
    let mut found = Findings::default();
    let mut kept_max = 0;
    let mut age_max = 0;
    let mut bytes_max = 0;
    for status in survey.statuses() {
        let age = status.last_log_index.saturating_sub(status.snapshot_index);
        let kept = match status.first_log_index {
            // The log was never purged, or it is empty: only the entries since the snapshot are in
            // it.
            0 => age,
            first => (status.last_log_index + 1).saturating_sub(first),
        };
        let node = status.node_id;
        if age > LOG_ENTRIES_WARN {
            found.warn(
                format!("node {node} has taken no snapshot for {age} entries"),
                "see its log for why; or take one now: billingctl cluster snapshot",
            );
        } else if kept > LOG_ENTRIES_WARN {
            found.warn(
                format!("node {node} keeps {kept} entries in its log"),
                "a member that is down for good holds nothing back; see the node's log for why it does not purge",
            );
        }
        kept_max = kept.max(kept_max);
        age_max = age.max(age_max);
        bytes_max = status.data_bytes.max(bytes_max);
    }
    let mut ok = format!("at most {kept_max} entries kept, {age_max} since a snapshot");
    if bytes_max > 0 {
        ok += &format!(", {} on disk", bytes(bytes_max));
    }
    found.check("log", ok)
}

fn lag(survey: &Survey) -> Check {
    let mut found = Findings::default();
    let mut copying = Vec::new();
    let advice = "see whether it shrinks: billingctl cluster members; if not, the node or its network is too slow";
    if let Some(leader) = survey.leader() {
        for asked in survey.members_asked() {
            let behind = leader
                .status
                .last_log_index
                .saturating_sub(asked.member.matched_index);
            // The check `reach` reports members that do not answer.
            if behind > LAG_ENTRIES_WARN && asked.answer.is_ok() {
                let said = format!("node {} lacks {behind} entries", asked.member.node_id);
                if asked.member.voter {
                    found.warn(said, advice);
                } else {
                    copying.push(format!("{said}, as a learner may"));
                }
            }
        }
    } else {
        found.warn("no leader answers, and only the leader knows", "");
    }
    for status in survey.statuses() {
        let behind = status.committed_index.saturating_sub(status.applied_index);
        if behind > LAG_ENTRIES_WARN {
            let id = status.node_id;
            let said = format!("node {id} has not applied {behind} committed entries");
            found.warn(said, advice);
        }
    }
    let ok = if copying.is_empty() {
        format!("no node is more than {LAG_ENTRIES_WARN} entries behind")
    } else {
        copying.join("; ")
    };
    found.check("lag", ok)
}

fn load(status: &v1::GetStatusResponse) -> Check {
    let mut found = Findings::default();
    let sessions = status.sessions;
    let waiters = status.waiters;
    let open_max = SESSIONS_OPEN_MAX as u64;
    let queue_max = WAITERS_PER_INVOICE_MAX as u64;
    let near = |count: u64, max: u64| count.saturating_mul(100) >= max.saturating_mul(NEAR_PERCENT);
    let open = format!("{sessions} sessions of {open_max}");
    let advice = "one session a process is enough; see who opens so many: billingctl lease list";
    if sessions >= open_max {
        found.fail(format!("{open}: new ones are refused"), advice);
    } else if near(sessions, open_max) {
        found.warn(open, advice);
    }
    if near(waiters, queue_max) {
        found.warn(
            format!("{waiters} requests wait, and one invoice's queue takes {queue_max}"),
            "a queue that grows wants fewer callers on one invoice, or shorter leases",
        );
    }
    let sessions = counted(sessions, "session");
    let leases = counted(status.leases, "lease");
    let ok = format!("{sessions} and {leases}, {waiters} waiting");
    found.check("load", ok)
}

/// `looked_up` counts the invoices that wait for their application's look-up, and so need no person.
fn doubt(status: &v1::GetStatusResponse, looked_up: u64) -> Check {
    match invoices_in(InvoiceStatus::InDoubt, status).saturating_sub(looked_up) {
        0 if looked_up > 0 => Check::ok(
            "doubt",
            format!("{looked_up} IN_DOUBT, which their application looks up"),
        ),
        0 => Check::ok("doubt", "no invoice is IN_DOUBT"),
        count => Check::warn(
            "doubt",
            format!("{count} IN_DOUBT: the outcome is unknown, and no client holds the lease"),
            "the program that charges each invoice continues its attempt or looks it up: is that running? billingctl charge list --in-doubt",
        ),
    }
}

fn charges(status: &v1::GetStatusResponse) -> Check {
    let mut found = Findings::default();
    if !status.charges_allowed {
        found.warn(
            "charges are not allowed since a bootstrap or restore",
            "record the payments that the ledger lacks, and after a restore the transfers, cancellations and all else that was recorded by hand; the steps, also for a new cluster: billingctl cluster allow-charges --help",
        );
    }
    for provider in &status.paused_providers {
        if provider == ALL_PROVIDERS {
            found.warn(
                "all charges are paused",
                "billingctl cluster resume-charges --reason TEXT",
            );
            continue;
        }
        found.warn(
            format!("provider {provider} is paused"),
            &format!(
                "billingctl cluster resume-provider {} --reason TEXT",
                id_argument(provider)
            ),
        );
    }
    found.check("charges", "allowed, no provider is paused")
}

fn leases(status: &v1::GetStatusResponse) -> Check {
    match status.grants_in_ms {
        0 => Check::ok("leases", "not held back by a bootstrap or restore"),
        ms => Check::warn(
            "leases",
            format!(
                "no lease is granted for another {}, after a bootstrap or restore",
                span(ms)
            ),
            "wait: if an earlier cluster has granted leases, they must expire first",
        ),
    }
}
