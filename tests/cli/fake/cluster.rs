//! The fake cluster service: the health of the nodes, and the answers to membership changes.

use billing_core::{
    MembershipReason,
    limits::{SESSIONS_OPEN_MAX, WAITERS_PER_INVOICE_MAX},
};

use super::*;

/// The last index of the leader's log.
const LOG_END: u64 = 12_346;
/// The entries that a joining node copies between two status requests.
const ENTRIES_COPIED_PER_STATUS: u64 = 4_000;
/// The time on the tests' wall clock.
const NOW_MS: u64 = 1_795_366_800_000;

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
pub fn backup_parts() -> Vec<v1::BackupResponse> {
    use billing_core::{
        Actor, AmountMinor, Bootstrap, ClusterTime, Command, Config, Currency, CustomerId,
        InvoiceId, Ledger, LedgerId, Priority, Stamp, SubmitInvoice, WallTime,
    };
    let bootstrap = Bootstrap {
        ledger_id: LedgerId::new("demo").expect("an id"),
        no_prior_charges: true,
    };
    let submit = SubmitInvoice {
        invoice: InvoiceId::new("inv-7").expect("an id"),
        customer: CustomerId::new("cus-0042").expect("an id"),
        amount: AmountMinor::new(1_250).expect("a sum"),
        currency: Currency::try_from("EUR".to_owned()).expect("a currency"),
        due_at: None,
        priority: Priority::new(0).expect("none"),
    };
    let mut ledger = Ledger::new(Config::default());
    for command in [
        Command::Bootstrap(bootstrap),
        Command::SubmitInvoice(submit),
    ] {
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: 1_000,
            wall: WallTime(NOW_MS),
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
        wall_time: Some(timestamp(WallTime(NOW_MS))),
        node_id: 1,
        version: billing_env::VERSION.to_owned(),
        state_hash: ledger.state_hash().to_vec(),
        ..Default::default()
    });
    let chunk = composer.chunk(bytes);
    vec![first, chunk, composer.end()]
}

impl Node {
    fn member(&self, node_id: u64, address: &str, voter: bool) -> v1::Member {
        v1::Member {
            node_id,
            client_address: address.to_owned(),
            raft_address: address.replace(":71", ":72"),
            voter,
            // Only the leader knows how far each member's log matches.
            matched_index: if self.id == 1 && !self.script.leaderless {
                12_345
            } else {
                0
            },
        }
    }

    /// All members, except a joining node.
    fn members(&self) -> Vec<v1::Member> {
        let nodes = self.script.nodes.iter().zip(1..);
        let mut members: Vec<_> = nodes
            .map(|(address, id)| self.member(id, address, true))
            .collect();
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
                version: "0.5.0".into(),
                format: 2,
                release: 3,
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
        let last = self.id == self.script.nodes.len() as u64;
        let mut members = self.members();
        let status_requests = self.status_requests.fetch_add(1, Ordering::Relaxed);
        if !self.script.lagging_learner {
            let joining = self.member(9, "127.0.0.1:7109", false);
            members.extend(self.script.joining_node.then_some(v1::Member {
                matched_index: (status_requests * ENTRIES_COPIED_PER_STATUS).min(LOG_END),
                ..joining
            }));
        }
        let leads = self.id == 1 && !self.script.leaderless;
        let healthy = v1::GetStatusResponse {
            node_id: self.id,
            ledger_id: "demo".into(),
            role: if leads {
                v1::NodeRole::Leader
            } else {
                v1::NodeRole::Follower
            }
            .into(),
            term: 3,
            leader_id: u64::from(!self.script.leaderless),
            leader_address: if self.script.leaderless {
                String::new()
            } else {
                "127.0.0.1:7101".into()
            },
            members,
            last_log_index: LOG_END,
            committed_index: 12_345,
            applied_index: 12_345,
            snapshot_index: 10_000,
            cluster_time_ms: 3_723_000,
            state_hash: if self.script.faulty && last {
                vec![9; 16]
            } else {
                vec![7; 16]
            },
            state_hash_index: 10_000,
            charges_allowed: true,
            invoices: vec![
                count(v1::InvoiceStatus::Pending, 12),
                count(v1::InvoiceStatus::Paid, 988),
            ],
            leases: 4,
            sessions: 2,
            wall_clock_alarm: self.script.faulty && last,
            charge_alarms: 0,
            version: "0.1.0".into(),
            format: 1,
            paused_providers: Vec::new(),
            wall_time: Some(timestamp(WallTime(NOW_MS))),
            fsync_p50_us: 900,
            fsync_p99_us: 4_200,
            first_log_index: 7_001,
            data_bytes: 3_500_000,
            waiters: 1,
            release: 2,
            release_in_use: 2,
            disk_free_bytes: 40 << 30,
            disk_size_bytes: 64 << 30,
            disk_full_in_s: 0,
            disk_full: false,
            grants_in_ms: 0,
            pending_retries: 0,
            not_ready: match status_requests < self.script.not_ready_answers {
                true => "the cluster is not bootstrapped yet".into(),
                false => String::new(),
            },
        };
        if self.script.unhealthy {
            self.with_problems(healthy)
        } else {
            healthy
        }
    }
}

#[tonic::async_trait]
impl ClusterService for Node {
    answers! {
        get_status(GetStatusRequest) -> GetStatusResponse, |node, _| Ok(node.status());

        force_release(ForceReleaseRequest) -> ForceReleaseResponse, |_, request| {
            scripted_error(&request.invoice_id)?;
            let was_leased = request.invoice_id != "inv-free";
            let status = match was_leased {
                true => v1::InvoiceStatus::InDoubt,
                false => v1::InvoiceStatus::Pending,
            };
            Ok(v1::ForceReleaseResponse { was_leased, status: status.into() })
        };

        pause_provider(PauseProviderRequest) -> PauseProviderResponse, |_, _| {
            Ok(v1::PauseProviderResponse {})
        };

        allow_charges(AllowChargesRequest) -> AllowChargesResponse, |_, _| {
            Ok(v1::AllowChargesResponse {})
        };

        add_learner(AddLearnerRequest) -> AddLearnerResponse, |node, request| {
            let id = request.node_id;
            if node.members().iter().any(|member| member.node_id == id) {
                return Err(not_changed(id, MembershipReason::IdUsed, "its id was used before"));
            }
            Ok(v1::AddLearnerResponse { last_log_index: LOG_END, ..Default::default() })
        };

        promote_member(PromoteMemberRequest) -> PromoteMemberResponse, |node, request| {
            let v1::PromoteMemberRequest { node_id, replaces, allow_even } = request;
            if node_id == 4 {
                let lag = "its log lacks 8346 entries";
                return Err(not_changed(node_id, MembershipReason::Lags, lag));
            }
            if replaces == 0 && !allow_even {
                let even = "4 voters tolerate no more failures than 3";
                return Err(not_changed(node_id, MembershipReason::EvenVoters, even));
            }
            let mut members = node.members();
            members.retain(|member| member.node_id != replaces);
            members.push(node.member(node_id, "127.0.0.1:7109", true));
            Ok(v1::PromoteMemberResponse { members })
        };

        remove_member(RemoveMemberRequest) -> RemoveMemberResponse, |node, request| {
            let v1::RemoveMemberRequest { node_id, allow_even } = request;
            let mut members = node.members();
            let before = members.len();
            members.retain(|member| member.node_id != node_id);
            if members.len() == before {
                let unknown = "it does not belong";
                return Err(not_changed(node_id, MembershipReason::NotAMember, unknown));
            }
            if !allow_even {
                let even = "2 voters tolerate no failure";
                return Err(not_changed(node_id, MembershipReason::EvenVoters, even));
            }
            Ok(v1::RemoveMemberResponse { members })
        };

        transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse, |_, request| {
            match request.node_id {
                4 => Err(not_changed(4, MembershipReason::WrongRole, "it is a learner")),
                3 => Err(outcome_unknown("the old leader ended before it answered")),
                0 => Ok(v1::TransferLeaderResponse { leader_id: 2 }),
                leader_id => Ok(v1::TransferLeaderResponse { leader_id }),
            }
        };

        get_identity(GetIdentityRequest) -> GetIdentityResponse, |_, _| Ok(Default::default());

        take_snapshot(TakeSnapshotRequest) -> TakeSnapshotResponse, |node, _| match node.id {
            3 => Err(not_applied("the node is stopping")),
            _ => Ok(v1::TakeSnapshotResponse { index: LOG_END, bytes: 187_654_321 }),
        };
    }

    type ReadAuditLogStream = BoxStream<'static, Result<v1::ReadAuditLogResponse, Status>>;

    async fn read_audit_log(
        &self,
        request: Request<v1::ReadAuditLogRequest>,
    ) -> Answer<Self::ReadAuditLogStream> {
        let v1::ReadAuditLogRequest { from_index, limit } = request.into_inner();
        let mut records = records(6, self.script.forged_record);
        records.retain(|record| record.index >= from_index);
        if limit > 0 {
            records.truncate(limit as usize);
        }
        let records = records.into_iter().map(|record| {
            Ok(v1::ReadAuditLogResponse {
                record: Some(record),
            })
        });
        Ok(Response::new(futures::stream::iter(records).boxed()))
    }

    type BackupStream = BoxStream<'static, Result<v1::BackupResponse, Status>>;

    async fn backup(
        &self,
        _: Request<v1::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        let mut parts = backup_parts();
        if self.script.faulty {
            parts.pop();
        }
        let parts = parts.into_iter().map(Ok);
        Ok(Response::new(Box::pin(futures::stream::iter(parts))))
    }
}
