//! Checks that the running workers accept the same API tokens, and have confirmed sources.

use std::collections::{BTreeMap, BTreeSet};

use billing_proto::v1::{AnnouncedWorker, WorkerSetup};

use super::balances::NAMED_MAX;
use super::check::{Check, Findings, listed};
use crate::text::counted;

const COPY_TOKENS: &str = "copy the right file of --api-token-hashes to every worker, also to one \
    that is stopped: a token is revoked only where its line is gone";
const CONFIRM: &str = "check and confirm the totals on that worker's machine: sudo billingd-run \
    charge-one ID, or billing-worker charge-one with that worker's settings";

/// The workers that each node knows by node id, or why they are unknown.
pub type Answers = BTreeMap<u64, Result<Vec<AnnouncedWorker>, String>>;

/// `None`: no worker with an API or a source runs.
pub fn check(answers: &Answers) -> Option<Check> {
    let workers = newest_setups(answers);
    if workers.is_empty() && answers.values().all(Result::is_ok) {
        return None;
    }
    let mut found = Findings::default();
    for (node, answer) in answers {
        if let Err(why) = answer {
            found.warn(
                format!("the workers of node {node} are unknown: {why}"),
                "repeat",
            );
        }
    }
    let mut by_digest: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut unconfirmed = Vec::new();
    for worker in &workers {
        if worker.serves_api {
            by_digest
                .entry(&worker.api_tokens_digest)
                .or_default()
                .push(&worker.holder);
        }
        if worker.source_unconfirmed {
            unconfirmed.push(worker.holder.as_str());
        }
    }
    if by_digest.len() > 1 {
        let groups = by_digest.iter().map(|(digest, holders)| match *digest {
            "" => format!("no token needed on {}", named(holders)),
            digest => format!("digest {digest} on {}", named(holders)),
        });
        let groups = listed(groups.take(NAMED_MAX), by_digest.len() as u64);
        found.warn(format!("the API tokens differ: {groups}"), COPY_TOKENS);
    }
    if !unconfirmed.is_empty() {
        let holders = named(&unconfirmed);
        let said = format!("billing.toml is not confirmed on {holders}: no row is charged there");
        found.warn(said, CONFIRM);
    }
    let count = counted(workers.len() as u64, "running worker");
    let ok = format!("{count}: the same API tokens, and no billing.toml to confirm");
    Some(found.check("workers", ok))
}

/// Returns each worker once, in order of name. Two nodes know a worker that has changed its node.
fn newest_setups(answers: &Answers) -> Vec<&WorkerSetup> {
    let mut announced: Vec<_> = answers.values().flatten().flatten().collect();
    announced.sort_by_key(|worker| worker.age_ms);
    let mut seen = BTreeSet::new();
    let mut setups: Vec<_> = announced
        .into_iter()
        .filter_map(|worker| worker.setup.as_ref())
        .filter(|setup| seen.insert(setup.worker_id.as_slice()))
        .collect();
    setups.sort_by_key(|setup| setup.holder.as_str());
    setups
}

fn named(holders: &[&str]) -> String {
    let names = holders.iter().take(NAMED_MAX).map(ToString::to_string);
    listed(names, holders.len() as u64)
}
