//! Conditions of the cluster that every view shows. A screen reader announces their changes, so
//! they contain no figure that changes by the second.

use billing_proto::v1::GetStatusResponse;
use billing_types::limits::ALL_PROVIDERS;
use maud::{Html, html};

use super::{buttons::button, parts::banner};
use crate::{actions::Action, visit::Visit};

const DAY_S: u64 = 86_400;
/// The forecast extends a few minutes of any program's writing to a whole day. With more free space
/// than this, it is too uncertain to show to every viewer.
const DISK_LOW_BYTES: u64 = 10 << 30;

/// Renders a banner for each present problem: a later restore, no majority, unreachable voters, the
/// disk, the clock, no ledger, and charges or leases that are held back.
pub fn all(visit: &Visit<'_>) -> Html {
    let node = &visit.node;
    let plain = |tone, title, text| banner(tone, title, text, html! {});
    html! {
        @if let Some(other) = &visit.ledger.replaced_by {
            @let text = format!(
                "It charges nothing and takes no changes. Ask your operator for the page of the \
                 restored cluster, {} at {}.", other.cluster, other.raft_address);
            (banner("bad", "This cluster has stopped, because a restore has replaced it.", &text,
                html! {}))
        }
        @if !visit.is_current {
            (plain("bad", "No majority of the nodes answers here.",
                "Without one, nothing is charged or changed, and these figures may be old. Try \
                 another node's page, and tell your operator."))
        }
        (missing_voters(visit))
        @if node.disk_full {
            (plain("bad", "This node's disk is full.",
                "Free some space. While most disks are full, no charge begins."))
        } @else if disk_runs_out(node) {
            (plain("warn", "This node's disk will be full within a day.", "Free some space."))
        }
        @if node.wall_clock_alarm {
            (plain("warn", "This node's clock is off by more than 30 seconds.", "Check NTP."))
        }
        @if node.ledger_id.is_empty() {
            (plain("warn", "This node has no ledger yet.", "An operator must start all nodes."))
        } @else if !node.charges_allowed && visit.ledger.replaced_by.is_none() {
            (banner("warn", "Charges are not allowed yet.",
                "An operator must first record the payments that billingd may not know.",
                button(visit, Action::Allow, "")))
        }
        @if node.grants_in_ms > 0 {
            (plain("warn", "No charge begins yet.",
                "Work from before the first start or restore must end. That takes up to five \
                 minutes."))
        }
        @for provider in &node.paused_providers {
            @let title = match provider.as_str() {
                ALL_PROVIDERS => "All charges are paused.".to_owned(),
                name => format!("Charges at {name} are paused."),
            };
            (banner("warn", &title, "Outcomes of earlier requests are still recorded.",
                button(visit, Action::Resume, provider)))
        }
    }
}

fn disk_runs_out(node: &GetStatusResponse) -> bool {
    node.disk_free_bytes < DISK_LOW_BYTES && (1..DAY_S).contains(&node.disk_full_in_s)
}

fn missing_voters(visit: &Visit<'_>) -> Html {
    let voters = visit.node.members.iter().filter(|member| member.voter);
    let all = voters.clone().count();
    let missing: Vec<String> = voters
        .filter(|voter| visit.reaches(voter.node_id) == Some(false))
        .map(|voter| format!("node {}", voter.node_id))
        .collect();
    if missing.is_empty() {
        return html! {};
    }
    let reached = all - missing.len();
    let needed = all / 2 + 1;
    let title = format!("This node does not reach {}.", missing.join(" or "));
    let text = format!(
        "It reaches {reached} of {all} voters, and billingd needs {needed}. \
         Restart no other node, and tell your operator."
    );
    let tone = if reached < needed { "bad" } else { "warn" };
    banner(tone, &title, &text, html! {})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_of_writing_on_a_large_disk_raises_no_banner() {
        let runs_out = |free_gib: u64, disk_full_in_s| {
            disk_runs_out(&GetStatusResponse {
                disk_free_bytes: free_gib << 30,
                disk_full_in_s,
                ..Default::default()
            })
        };
        assert!(!runs_out(73, 7_200));
        assert!(runs_out(2, 7_200));
        assert!(!runs_out(2, 0));
    }
}
