//! The nodes and the leases, as this node sees them.

use axum::response::Response;
use billing_explain::text::{bytes, clean, counted, grouped, span, tenths_of_ms};
use billing_proto::v1;
use maud::{Html, html};
use tonic::Status;

use super::layout;
use super::parts::{PAGE_ROWS, empty, fact, pager};
use crate::visit::{Visit, invoice_url};

/// Renders `/cluster`: the members, this node's figures, and one page of leases.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let request = v1::ListLeasesRequest {
        page_size: PAGE_ROWS,
        page_token: visit.query.get("page").to_owned(),
        stale_ok: true,
        ..Default::default()
    };
    let page = visit.api.leases().list_leases(request).await?.into_inner();
    let node = &visit.node;
    let content = html! {
        div.heading { h1 { "System" } }
        div.columns { (members(visit)) (this_node(node)) }
        section.card {
            h2 { "Leases " span.count { (grouped(node.leases)) } }
            p.note {
                (counted(node.sessions, "open session")) ", "
                (counted(node.waiters, "waiting request"))
            }
            @if page.leases.is_empty() {
                (empty("No leases.", "A worker or an application holds one while it charges."))
            } @else {
                table {
                    thead { tr { th { "Invoice" } th { "Holder" } th.number { "Ends in" } } }
                    tbody {
                        @for lease in &page.leases {
                            @let id = &lease.invoice_id;
                            tr data-key=(id) {
                                th scope="row" { a href=(invoice_url(id)) { (id) } }
                                td { (clean(&lease.holder)) }
                                td.number { (span(lease.expires_in_ms)) }
                            }
                        }
                    }
                }
            }
            (pager(visit, "/cluster", &[], &page.next_page_token))
        }
    };
    Ok(layout::live(visit, "System", content))
}

fn members(visit: &Visit<'_>) -> Html {
    let node = &visit.node;
    let leads = node.role() == v1::NodeRole::Leader;
    html! {
        section.card {
            h2 { "Nodes " span.count { (node.members.len()) } }
            p.note {
                @if leads { "Lag counts the committed log entries that a node has not confirmed." }
                @else { "Only the leader's page shows how far each node lags." }
            }
            table {
                thead { tr { th { "Node" } th { "Role" } th { "Contact" } } }
                tbody {
                    @for member in &node.members {
                        tr data-key=(member.node_id) {
                            th scope="row" {
                                "Node " (member.node_id) small { (clean(&member.client_address)) }
                            }
                            td {
                                @if member.node_id == node.leader_id && visit.is_current {
                                    span.badge.good { "Leader" }
                                } @else if member.voter { span.badge { "Voter" } }
                                @else { span.badge { "Learner" } }
                            }
                            @let lag = node.committed_index.saturating_sub(member.matched_index);
                            td {
                                @match visit.reaches(member.node_id) {
                                    _ if member.node_id == node.node_id => "This node",
                                    Some(true) => "Reachable",
                                    Some(false) => span.badge.bad { "Unreachable" },
                                    None => "Not known yet",
                                }
                                @if leads { small { "Lag " (grouped(lag)) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn this_node(node: &v1::GetStatusResponse) -> Html {
    let free = bytes(node.disk_free_bytes);
    let size = bytes(node.disk_size_bytes);
    html! {
        section.card {
            h2 { "This is node " (node.node_id) }
            dl.facts {
                (fact("Version", &node.version))
                (fact("Raft term", &grouped(node.term)))
                (fact("Applied entries", &grouped(node.applied_index)))
                (fact("Data", &bytes(node.data_bytes)))
                @if node.disk_size_bytes > 0 { (fact("Free space", &format!("{free} of {size}"))) }
                @if node.fsync_p50_us > 0 {
                    (fact("Disk sync, median", &tenths_of_ms(node.fsync_p50_us)))
                    (fact("Disk sync, p99", &tenths_of_ms(node.fsync_p99_us)))
                }
            }
        }
    }
}
