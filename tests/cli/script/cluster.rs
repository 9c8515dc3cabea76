//! The answers about the cluster: the health of the nodes, membership changes, audit log, backups.

use billing_core::{
    Actor, Bootstrap, Command, Config, Ledger, LedgerId,
    MembershipReason::{self, EvenVoters, IdUsed, Lags, NotAMember, WrongRole},
    Stamp, SubmitInvoice,
    limits::{RELEASE, SESSIONS_OPEN_MAX, WAITERS_PER_INVOICE_MAX},
};

use super::*;

/// The last index of the leader's log.
const LOG_END: u64 = 12_346;
/// The entries that a joining node copies between two status requests.
const ENTRIES_COPIED_PER_STATUS: u64 = 4_000;

fn not_changed(node: u64, reason: MembershipReason, detail: &str) -> Status {
    refused(&Rejection::MembershipRefused {
        node,
        reason,
        detail: detail.to_owned(),
    })
}

fn count(status: v1::InvoiceStatus, count: u64) -> v1::StatusCount {
    v1::StatusCount {
        status: status.into(),
        count,
    }
}

/// A backup of a ledger with one invoice.
fn backup_parts((header_days, entry_days): (u64, u64)) -> Vec<v1::BackupResponse> {
    let ahead = |days: u64| WallTime(NOW_MS + days * 86_400_000);
    let bootstrap = Bootstrap {
        ledger_id: LedgerId::new("demo").expect("an id"),
        no_prior_charges: true,
    };
    let invoice = state("inv-7").invoice;
    let submit =
        SubmitInvoice::try_from(v1::SubmitInvoicesRequest { invoice }).expect("an invoice");
    let mut ledger = Ledger::new(Config::default());
    for command in [
        Command::Bootstrap(bootstrap),
        Command::SubmitInvoice(submit),
    ] {
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: 1_000,
            wall: ahead(entry_days),
            wall_jumped_ms: 0,
        };
        let applied = ledger.apply(stamp, &[(Actor::ledger(), command)]);
        assert!(applied.results.iter().all(Result::is_ok));
    }
    let mut bytes = Vec::new();
    ledger.write_to(&mut bytes).expect("memory");
    let (mut composer, first) = billing_proto::backup::Composer::begin(v1::BackupHeader {
        ledger_format: u32::from(Ledger::FORMAT),
        ledger_id: "demo".to_owned(),
        applied_index: LOG_END,
        cluster_time_ms: 1_000,
        wall_time: Some(timestamp(ahead(header_days))),
        node_id: 1,
        version: "0.1.0".to_owned(),
        state_hash: ledger.state_hash().to_vec(),
        ..Default::default()
    });
    let chunk = composer.chunk(bytes);
    vec![first, chunk, composer.end()]
}

impl Node {
    fn member(&self, node_id: u64, address: &str, voter: bool) -> v1::Member {
        // Only the leader knows how far each member's log matches.
        let leads = self.id == 1 && !self.script.leaderless;
        v1::Member {
            node_id,
            client_address: address.to_owned(),
            raft_address: address.replace(":71", ":72"),
            voter,
            matched_index: if leads { 12_345 } else { 0 },
        }
    }

    /// All members, except a joining node.
    fn members(&self) -> Vec<v1::Member> {
        let mut members: Vec<_> = self
            .script
            .nodes
            .iter()
            .zip(1..)
            .map(|(address, id)| self.member(id, address, true))
            .collect();
        if self.script.upgrade_waits {
            members.push(self.member(4, "127.0.0.1:7104", false));
        }
        if self.script.lagging_learner {
            members.push(v1::Member {
                matched_index: if self.id == 1 { 4_000 } else { 0 },
                ..self.member(4, "127.0.0.1:7104", false)
            });
        }
        members
    }

    /// Adds problems to a healthy status, different ones on each node.
    fn with_problems(&self, healthy: v1::GetStatusResponse) -> v1::GetStatusResponse {
        match self.id {
            1 => v1::GetStatusResponse {
                charges_allowed: false,
                grants_in_ms: 240_000,
                charge_alarms: 2,
                paused_providers: vec!["*".into(), "stripe".into()],
                invoices: vec![
                    count(v1::InvoiceStatus::InDoubt, 3),
                    count(v1::InvoiceStatus::Review, 3),
                ],
                sessions: SESSIONS_OPEN_MAX as u64 - 1,
                waiters: WAITERS_PER_INVOICE_MAX as u64,
                first_log_index: 1,
                last_log_index: 3_000_000,
                committed_index: 3_000_000,
                applied_index: 3_000_000,
                snapshot_index: 0,
                data_bytes: 7 << 30,
                disk_free_bytes: 3 << 30,
                disk_full_in_s: 5 * 60 * 60,
                ..healthy
            },
            2 => v1::GetStatusResponse {
                wall_time: Some(timestamp(WallTime(NOW_MS + 5_500))),
                fsync_p50_us: 35_000,
                fsync_p99_us: 250_000,
                disk_free_bytes: 20 << 20,
                disk_full: true,
                version: "9.0.0".into(),
                format: 2,
                release: RELEASE + 1,
                term: 4,
                ..healthy
            },
            _ => v1::GetStatusResponse {
                wall_time: Some(timestamp(WallTime(NOW_MS - 40_200))),
                fsync_p50_us: 0,
                fsync_p99_us: 0,
                wall_clock_alarm: true,
                ..healthy
            },
        }
    }

    fn status(&self) -> v1::GetStatusResponse {
        let faulty = self.script.faulty && self.id == self.script.nodes.len() as u64;
        let mut members = self.members();
        let status_requests = self.status_requests.fetch_add(1, Ordering::Relaxed);
        if self.script.joining_node {
            members.push(v1::Member {
                matched_index: (status_requests * ENTRIES_COPIED_PER_STATUS).min(LOG_END),
                ..self.member(9, "127.0.0.1:7109", false)
            });
        }
        let (role, leader_id, leader_address) = match (self.script.leaderless, self.id) {
            (true, _) => (v1::NodeRole::Follower, 0, ""),
            (false, 1) => (v1::NodeRole::Leader, 1, "127.0.0.1:7101"),
            (false, _) => (v1::NodeRole::Follower, 1, "127.0.0.1:7101"),
        };
        let healthy = v1::GetStatusResponse {
            node_id: self.id,
            ledger_id: "demo".into(),
            role: role.into(),
            term: 3,
            leader_id,
            leader_address: leader_address.into(),
            members,
            last_log_index: LOG_END,
            committed_index: 12_345,
            applied_index: 12_345,
            snapshot_index: 10_000,
            cluster_time_ms: 3_723_000,
            state_hash: vec![if faulty { 9 } else { 7 }; 16],
            state_hash_index: 10_000,
            charges_allowed: true,
            invoices: vec![
                count(v1::InvoiceStatus::Pending, 12),
                count(v1::InvoiceStatus::Paid, 988),
            ],
            leases: 4,
            sessions: 2,
            wall_clock_alarm: faulty,
            version: billing_env::VERSION.into(),
            format: 1,
            wall_time: Some(timestamp(WallTime(NOW_MS))),
            fsync_p50_us: 900,
            fsync_p99_us: 4_200,
            first_log_index: 7_001,
            data_bytes: 3_500_000,
            waiters: 1,
            release: RELEASE,
            release_in_use: RELEASE,
            disk_free_bytes: 40 << 30,
            disk_size_bytes: 64 << 30,
            not_ready: if status_requests < self.script.not_ready_answers {
                "the cluster is not bootstrapped yet".into()
            } else {
                String::new()
            },
            ..Default::default()
        };
        if self.script.unhealthy {
            self.with_problems(healthy)
        } else if self.script.old_nodes {
            v1::GetStatusResponse {
                version: "0.7.0".into(),
                release: 7,
                release_in_use: 7,
                ..healthy
            }
        } else if self.script.upgrade_waits {
            v1::GetStatusResponse {
                release_in_use: 7,
                ..healthy
            }
        } else {
            healthy
        }
    }
}

pub(super) fn answer(answers: &mut Answers<Node>) {
    answers.unary(|node, _: v1::GetStatusRequest| Ok(node.status()));
    answers.unary(|node, _: v1::GetLedgerRequest| {
        Ok(v1::GetLedgerResponse {
            release: if node.script.old_nodes || node.script.upgrade_waits {
                7
            } else {
                RELEASE
            },
            has_test_attempts: true,
            ..Default::default()
        })
    });
    answers.unary(|_, request: v1::ForceReleaseRequest| {
        scripted_error(&request.invoice_id)?;
        let was_leased = request.invoice_id != "inv-free";
        let status = if was_leased {
            v1::InvoiceStatus::InDoubt
        } else {
            v1::InvoiceStatus::Pending
        };
        Ok(v1::ForceReleaseResponse {
            was_leased,
            status: status.into(),
        })
    });
    answers.unary(|_, _: v1::PauseProviderRequest| Ok(v1::PauseProviderResponse {}));
    answers.unary(|_, _: v1::AllowChargesRequest| Ok(v1::AllowChargesResponse {}));
    answers.unary(|node, request: v1::AddLearnerRequest| {
        let id = request.node_id;
        if node.members().iter().any(|member| member.node_id == id) {
            return Err(not_changed(id, IdUsed, "its id was used before"));
        }
        Ok(v1::AddLearnerResponse {
            last_log_index: LOG_END,
            ..Default::default()
        })
    });
    answers.unary(|node, request: v1::PromoteMemberRequest| {
        let node_id = request.node_id;
        let replaces = request.replaces;
        if node_id == 4 {
            let lag = "its log lacks 8346 entries";
            return Err(not_changed(node_id, Lags, lag));
        }
        if replaces == 0 && !request.allow_even {
            let even = "4 voters tolerate no more failures than 3";
            return Err(not_changed(node_id, EvenVoters, even));
        }
        let mut members = node.members();
        members.retain(|member| member.node_id != replaces);
        members.push(node.member(node_id, "127.0.0.1:7109", true));
        Ok(v1::PromoteMemberResponse { members })
    });
    answers.unary(|node, request: v1::RemoveMemberRequest| {
        let node_id = request.node_id;
        let mut members = node.members();
        let before = members.len();
        members.retain(|member| member.node_id != node_id);
        if members.len() == before {
            let unknown = "it does not belong";
            return Err(not_changed(node_id, NotAMember, unknown));
        }
        if !request.allow_even {
            let even = "2 voters tolerate no failure";
            return Err(not_changed(node_id, EvenVoters, even));
        }
        Ok(v1::RemoveMemberResponse { members })
    });
    answers.unary(|_, request: v1::TransferLeaderRequest| {
        let leader_id = match request.node_id {
            4 => return Err(not_changed(4, WrongRole, "it is a learner")),
            3 => return Err(outcome_unknown("the old leader ended before it answered")),
            0 => 2,
            node_id => node_id,
        };
        Ok(v1::TransferLeaderResponse { leader_id })
    });
    answers.unary(|_, _: v1::ListWorkersRequest| Ok(v1::ListWorkersResponse::default()));
    answers.unary(|_, _: v1::GetIdentityRequest| Ok(v1::GetIdentityResponse::default()));
    answers.unary(|node, _: v1::TakeSnapshotRequest| match node.id {
        3 => Err(not_applied("the node is stopping")),
        _ => Ok(v1::TakeSnapshotResponse {
            index: LOG_END,
            bytes: 187_654_321,
        }),
    });
    answers.server_streaming(|node, request: v1::ReadAuditLogRequest| {
        let mut records = records(6, node.script.forged_record);
        records.retain(|record| record.index >= request.from_index);
        if request.limit > 0 {
            records.truncate(request.limit as usize);
        }
        let response = |record| Ok(v1::ReadAuditLogResponse { record });
        Ok(stream::iter(records).map(Some).map(response).boxed())
    });
    answers.server_streaming(|node, _: v1::BackupRequest| {
        let mut parts = backup_parts(node.script.backup_days_ahead);
        if node.script.faulty {
            parts.pop();
        }
        let pause = node.script.backup_pause;
        let late = move |part| async move {
            tokio::time::sleep(pause).await;
            Ok(part)
        };
        let rest = stream::iter(parts.split_off(1)).then(late);
        Ok(stream::iter(parts).map(Ok).chain(rest).boxed())
    });
}
