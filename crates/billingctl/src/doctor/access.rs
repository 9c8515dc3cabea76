//! Checks that all nodes accept the same bearer tokens, and trust the same CAs.

use std::collections::{BTreeMap, BTreeSet};

use billing_access::{TokenFile, fingerprint};
use billing_proto::v1::GetAccessResponse;

use super::balances::NAMED_MAX;
use super::check::{Check, Findings, listed, nodes_listed};

const COPY_TOKENS: &str =
    "copy the right token file to every node: a token is revoked only where its line is gone";
const COPY_AUTHORITIES: &str = "copy the right ca.crt to every node and client";
const COMPARE_BY_HAND: &str = "compare that node's token file and ca.crt with those of the others";

/// The answer of each member by node id, or why it is unknown.
pub type Answers = BTreeMap<u64, Result<GetAccessResponse, String>>;

/// The answers without the unknown ones.
type Known<'a> = BTreeMap<u64, &'a GetAccessResponse>;

/// Fails if the tokens differ, because a revoked one may still work. Only warns if the CAs differ,
/// as they do while one is replaced, or if a node does not tell. `None`: no node is known to check
/// roles.
pub fn check(answers: &Answers) -> Option<Check> {
    let known: Known<'_> = answers
        .iter()
        .filter_map(|(node, answer)| Some((*node, answer.as_ref().ok()?)))
        .collect();
    if !known.values().any(|answer| answer.roles_checked) {
        return None;
    }
    let mut found = Findings::default();
    for (node, answer) in answers {
        match answer {
            Ok(answer) if answer.roles_checked => {}
            Ok(_) => found.warn(
                format!("node {node} checks no roles, and needs no token"),
                "give all nodes the same settings for access",
            ),
            Err(why) => found.warn(
                format!("the tokens and CAs of node {node} are unknown: {why}"),
                COMPARE_BY_HAND,
            ),
        }
    }
    if let Some(difference) = token_difference(&known) {
        found.fail(format!("the tokens differ: {difference}"), COPY_TOKENS);
    }
    let authorities = nodes_by_item(&known, |answer| {
        let name = |der: &Vec<u8>| format!("CA {}", fingerprint(der));
        answer.authorities.iter().map(name).collect()
    });
    if let Some(difference) = not_on_all(&authorities, known.len()) {
        found.warn(format!("the CAs differ: {difference}"), COPY_AUTHORITIES);
    }
    let nodes: Vec<u64> = known.into_keys().collect();
    let ok = format!("the same tokens and CAs on {}", nodes_listed(&nodes));
    Some(found.check("access", ok))
}

/// Names the tokens that differ. If the caller may not read them, names the digest of each node.
fn token_difference(known: &Known<'_>) -> Option<String> {
    let digests = nodes_by_item(known, |answer| {
        BTreeSet::from([format!("digest {}", answer.tokens_digest)])
    });
    let by_digest = not_on_all(&digests, known.len())?;
    if known.values().any(|answer| tokens_of(answer).is_none()) {
        return Some(by_digest);
    }
    let tokens = nodes_by_item(known, |answer| tokens_of(answer).unwrap_or_default());
    not_on_all(&tokens, known.len()).or(Some(by_digest))
}

fn tokens_of(answer: &GetAccessResponse) -> Option<BTreeSet<String>> {
    let file: TokenFile = answer.token_file.as_ref()?.parse().ok()?;
    Some(file.entries.iter().map(ToString::to_string).collect())
}

fn nodes_by_item(
    known: &Known<'_>,
    items_of: impl Fn(&GetAccessResponse) -> BTreeSet<String>,
) -> BTreeMap<String, Vec<u64>> {
    let mut nodes: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for (node, answer) in known {
        for item in items_of(answer) {
            nodes.entry(item).or_default().push(*node);
        }
    }
    nodes
}

/// Lists the items that fewer than `all` nodes have, each with those nodes. `None`: there is none.
fn not_on_all(nodes_by_item: &BTreeMap<String, Vec<u64>>, all: usize) -> Option<String> {
    let items: Vec<String> = nodes_by_item
        .iter()
        .filter(|(_, nodes)| nodes.len() < all)
        .map(|(item, nodes)| format!("{item} only on {}", nodes_listed(nodes)))
        .collect();
    let count = items.len() as u64;
    (count > 0).then(|| listed(items.into_iter().take(NAMED_MAX), count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::Level;

    fn answer(roles_checked: bool) -> GetAccessResponse {
        GetAccessResponse {
            roles_checked,
            ..Default::default()
        }
    }

    #[test]
    fn different_tokens_fail_and_different_authorities_warn() {
        let other_tokens = GetAccessResponse {
            tokens_digest: "other".to_owned(),
            ..answer(true)
        };
        let other_authorities = GetAccessResponse {
            authorities: vec![vec![1]],
            ..answer(true)
        };
        for (second, level) in [
            (answer(true), Level::Ok),
            (other_tokens, Level::Fail),
            (other_authorities, Level::Warn),
        ] {
            let found = check(&Answers::from([(1, Ok(answer(true))), (2, Ok(second))])).unwrap();
            assert_eq!(found.level, level, "{found:?}");
        }
    }

    #[test]
    fn a_node_that_does_not_tell_or_checks_no_roles_is_named() {
        for (second, words) in [
            (Err("too old".to_owned()), "node 2 are unknown: too old"),
            (Ok(answer(false)), "node 2 checks no roles"),
        ] {
            let found = check(&Answers::from([(1, Ok(answer(true))), (2, second)])).unwrap();
            assert_eq!(found.level, Level::Warn);
            assert!(found.said.contains(words), "{found:?}");
        }
        assert_eq!(check(&Answers::from([(1, Ok(answer(false)))])), None);
    }
}
