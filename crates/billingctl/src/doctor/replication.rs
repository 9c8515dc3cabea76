//! Checks how far each standby lags, and that one ledger has only one cluster.

use std::collections::BTreeMap;

use billing_proto::v1::{GetReplicationResponse, Replacement};

use super::{Check, check::Findings};
use crate::{survey::Survey, text::span};

/// A standby is usually less than a second behind. The alert `BillingdStandbyLags` has the same
/// bound.
const LAG_WARN_MS: u64 = 60_000;

/// The answer of each address that gave one.
pub type Answers = Vec<(String, GetReplicationResponse)>;

/// Returns `standby` if the leader has measured a lag, and `clusters` if that check fails.
pub fn checks(survey: &Survey, answers: &Answers) -> Vec<Check> {
    // The check `ledger` reports nodes of different ledgers.
    let ledger = survey.best().map(|best| best.status.ledger_id.as_str());
    let clusters = ledger.and_then(|ledger| clusters(ledger, answers));
    standby(answers).into_iter().chain(clusters).collect()
}

/// Puts the check `replaced` first. Removes the advice of all others, because nothing in a replaced
/// cluster should be repaired.
pub fn add_replaced(checks: &mut Vec<Check>, other: &Replacement) {
    for check in checks.iter_mut() {
        check.next.clear();
    }
    let said = format!(
        "this cluster has stopped, because the restore {} at {} has replaced it",
        other.cluster, other.raft_address
    );
    let next = "disable this cluster's nodes and each program that charges through them, and give it no new key\n\
        point applications, webhooks and --endpoints at the restored cluster\n\
        only if that restore was a mistake: billingctl cluster lift-stop --help";
    checks.insert(0, Check::fail("replaced", said, next));
}

fn standby(answers: &Answers) -> Option<Check> {
    let lags: BTreeMap<u64, u64> = answers
        .iter()
        .flat_map(|(_, answer)| &answer.standbys)
        .map(|standby| (standby.node_id, standby.lag_ms))
        .collect();
    let mut found = Findings::default();
    let mut all = Vec::new();
    for (node, lag_ms) in lags {
        let said = format!("node {node} is {} behind", span(lag_ms));
        if lag_ms > LAG_WARN_MS {
            let next = "check that it runs, its disk and its network: a restore from it would lose that time. It catches up by itself";
            found.warn(&said, next);
        }
        all.push(said);
    }
    (!all.is_empty()).then(|| found.check("standby", all.join("; ")))
}

fn clusters(ledger: &str, answers: &Answers) -> Option<Check> {
    let mut addresses: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (address, answer) in answers {
        // A restored cluster is named `LEDGER+HASH`.
        if answer.cluster.split('+').next() == Some(ledger) {
            addresses.entry(&answer.cluster).or_default().push(address);
        }
    }
    let each: Vec<_> = addresses
        .iter()
        .map(|(cluster, addresses)| format!("{cluster} at {}", addresses.join(", ")))
        .collect();
    (each.len() > 1).then(|| {
        Check::fail(
            "clusters",
            format!("ledger {ledger} has {} clusters: {}", each.len(), each.join("; ")),
            "each could charge the same invoice: stop all but one, with the programs that charge through them, and keep their data folders",
        )
    })
}

#[cfg(test)]
mod tests {
    use billing_proto::v1::StandbyLag;

    use super::*;
    use crate::doctor::Level;

    #[test]
    fn a_standby_may_be_a_minute_behind() {
        for (lag_ms, level) in [(LAG_WARN_MS, Level::Ok), (LAG_WARN_MS + 1, Level::Warn)] {
            let lag = StandbyLag { node_id: 9, lag_ms };
            let mut answer = GetReplicationResponse::default();
            answer.standbys.push(lag);
            let check = standby(&vec![("10.0.0.1:7101".to_owned(), answer)]);
            assert_eq!(check.map(|check| check.level), Some(level));
        }
        assert_eq!(standby(&Vec::new()), None);
    }
}
