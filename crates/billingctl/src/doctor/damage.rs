//! The check for damage that nodes have found on their disks.

use billing_proto::v1::GetDamageResponse;

use super::check::{Check, Findings};

/// Warns of a damaged file that a node repairs or has repaired, and fails if the node names an
/// `obstacle`: something that an operator must do first. Returns `None` if no node has answered.
pub fn damage_check(answers: &[(u64, GetDamageResponse)]) -> Option<Check> {
    let mut found = Findings::default();
    for (node, answer) in answers {
        let what = &answer.newest;
        let count = answer.found;
        let said = format!("node {node} has a damaged file: {what}");
        match (answer.repairing, answer.obstacle.as_str()) {
            (true, "") => found.warn(said, "wait: the node is repairing it"),
            (true, obstacle) => found.fail(said, obstacle),
            (false, _) if count > 0 => found.warn(
                format!("node {node} has repaired damage ({count} since its start): {what}"),
                "check that disk, and replace the node if it happens again: billingd join --help",
            ),
            (false, _) => {}
        }
    }
    (!answers.is_empty()).then(|| found.check("damage", "no node has found damage on its disk"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::Level;

    #[test]
    fn only_damage_that_a_node_cannot_repair_fails() {
        let level = |found, repairing, obstacle: &str| {
            let answer = GetDamageResponse {
                found,
                repairing,
                obstacle: obstacle.to_owned(),
                ..Default::default()
            };
            let answers = [(1, GetDamageResponse::default()), (2, answer)];
            damage_check(&answers).map(|check| check.level)
        };
        assert_eq!(level(0, false, ""), Some(Level::Ok));
        assert_eq!(level(1, false, ""), Some(Level::Warn));
        assert_eq!(level(1, true, ""), Some(Level::Warn));
        assert_eq!(level(1, true, "restore"), Some(Level::Fail));
        assert_eq!(damage_check(&[]), None);
    }
}
